package catalog

import (
	"slices"
	"sort"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
)

// Erasure records that a key was erased from a table or keyed stream. It commits together with the deletion of the key's rows, and contains
// none of their data.
type Erasure struct {
	log.Erased
	ID   delta.RelationID `json:"id"`
	Role string           `json:"role"`
	// Former are the digests of the key under the types that its columns had earlier, for a restore to that time. An earlier key that
	// cannot name the row has a digest of its definition instead.
	Former []log.KeyDigest `json:"former,omitempty"`
	// Rows counts the removed rows, and Rejected are the removed rejected records.
	Rows     int64        `json:"rows"`
	Rejected OffsetRanges `json:"rejected,omitempty"`
	// Views are the materialized views that the same append recomputes.
	Views     []delta.RelationID `json:"views,omitempty"`
	Unreached []Copy             `json:"unreached,omitempty"`
	// Skipped is set if a restore by an earlier release could not repeat the erasure, because the topic had no relation with a key.
	// Such a record removes nothing. It keeps a later start from erasing the rows that the key has got since.
	Skipped bool `json:"skipped,omitempty"`

	// At is the Position of the record, and Of the relation's definition there. A Catalog sets them.
	At log.Position `json:"-"`
	Of *Relation    `json:"-"`
	// RejectedIn is the relation of the Rejected records, or 0. It keeps its id when a later rewrite gives Of another one.
	RejectedIn delta.RelationID `json:"-"`
}

// Listed returns the entries by which the log's own list of erasures (log.Erasures) records this erasure, one for each digest of the key.
func (e *Erasure) Listed() []log.Erased {
	list := []log.Erased{e.Erased}
	for _, digest := range e.Former {
		list = append(list, log.Erased{Topic: e.Topic, Digest: digest, Time: e.Time})
	}
	return list
}

// NoteUnreached adds a copy to Unreached, unless it is listed or has no name.
func (e *Erasure) NoteUnreached(kind, name string) {
	if c := (Copy{Kind: kind, Name: name}); name != "" && !slices.Contains(e.Unreached, c) {
		e.Unreached = append(e.Unreached, c)
	}
}

// QueryHistory is the kind of the Copy that the texts of statements over HTTP are.
const QueryHistory = "query history"

// Copy is a place that an erasure cannot reach, and that may still have data of the erased key.
type Copy struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
}

// ErasableKey returns the columns by which a relation's rows are erased, or nil if they cannot be erased.
func (r *Relation) ErasableKey() []int {
	switch {
	case r.Events != nil:
		return []int{r.Events.Key}
	case r.Kind == Table && r.HasVisibleKey() && !r.Temporary():
		return r.Key
	}
	return nil
}

// SkippedErasures returns the erasures that restores could not repeat. The caller must not change the list.
func (c *Catalog) SkippedErasures() []*Erasure {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clip(c.mu.skippedErasures)
}

// Erasures returns all erasures that were not skipped, in the order of the log. The caller must not change the list.
func (c *Catalog) Erasures() []*Erasure {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clip(c.mu.erasures)
}

// SplitErasures divides Erasures into those up to a Position and those after it.
func (c *Catalog) SplitErasures(at log.Position) (upTo, after []*Erasure) {
	all := c.Erasures()
	n := sort.Search(len(all), func(i int) bool { return at.Less(all[i].At) })
	return all[:n], all[n:]
}

// ErasedKeys has the Position of the last erasure of each key.
type ErasedKeys map[log.KeyDigest]log.Position

// locate sets the fields that follow from the place of the erasure's record.
func (e *Erasure) locate(s *Snapshot, at log.Position) {
	e.At, e.Of = at, s.byTopic.at(e.Topic)
	if e.Of == nil {
		return
	}
	if rejected, ok := s.RejectedOf(e.Of.ID); ok {
		e.RejectedIn = rejected.ID
	}
}

// KeysByRelation groups erasures by the definitions under which they were made.
func KeysByRelation(erasures []*Erasure) map[*Relation]ErasedKeys {
	groups := map[*Relation]ErasedKeys{}
	for _, e := range erasures {
		if groups[e.Of] == nil {
			groups[e.Of] = ErasedKeys{}
		}
		groups[e.Of][e.Digest] = e.At
	}
	return groups
}

// Changes reports whether a record defines a relation, or erases a key from it.
func (s *Snapshot) Changes(r *Record, id delta.RelationID) bool {
	if r.Erasure == nil {
		return r.ID == id
	}
	erased, ok := s.ByTopic(r.Erasure.Topic)
	return ok && erased.ID == id
}
