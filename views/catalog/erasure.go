package catalog

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
)

// Erasure records that a key was erased from a table or keyed stream. It commits with the deletion of the key's rows, and holds no data of them.
type Erasure struct {
	log.Erased
	ID   delta.RelationID `json:"id"`
	Role string           `json:"role"`
	// Former are the digests of the key under the types that its columns had earlier, for a restore to that time.
	Former []log.KeyDigest `json:"former,omitempty"`
	// Rows counts the removed rows, and Rejected are the removed rejected records.
	Rows     int64        `json:"rows"`
	Rejected OffsetRanges `json:"rejected,omitempty"`
	// Views are the materialized views that the same append has computed again.
	Views     []delta.RelationID `json:"views,omitempty"`
	Unreached []Copy             `json:"unreached,omitempty"`

	// At is the Position of the record, and Of the relation's definition there. A Catalog sets them.
	At log.Position `json:"-"`
	Of *Relation    `json:"-"`
}

// Listed returns the erasure's entries in the log's list.
func (e *Erasure) Listed() []log.Erased {
	list := []log.Erased{e.Erased}
	for _, digest := range e.Former {
		list = append(list, log.Erased{Topic: e.Topic, Digest: digest, Time: e.Time})
	}
	return list
}

// noteLayout keeps the definitions by which a topic's records were read. The caller holds mu.
func (c *Catalog) noteLayout(r *Record, rel *Relation) {
	if r.Topic != nil && r.Topic.Dropped {
		id, _ := ParseTopicID(r.Topic.ID) // the log has checked it
		delete(c.mu.layouts, id)
	}
	if rel == nil || rel.Kind != Table && rel.Events == nil {
		return
	}
	if c.mu.layouts == nil {
		c.mu.layouts = map[log.TopicID][]*Relation{}
	}
	list := c.mu.layouts[rel.Topic]
	if n := len(list); n > 0 && list[n-1].ID != rel.ID && rel.Replaces == 0 { // a new declaration reads the whole topic again
		list = nil
	} else if n > 0 && sameLayout(list[n-1], rel) {
		return
	}
	c.mu.layouts[rel.Topic] = append(list, rel)
}

func sameLayout(a, b *Relation) bool {
	return a.ID == b.ID && maps.Equal(a.Options, b.Options) && slices.EqualFunc(a.Columns, b.Columns, func(x, y Column) bool {
		return x.Name == y.Name && x.Type == y.Type && maps.Equal(x.Options, y.Options)
	})
}

// Layouts returns the definitions by which the records of a table or keyed stream were read, oldest first. Each holds from its Since.
func (c *Catalog) Layouts(rel *Relation) []*Relation {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := slices.DeleteFunc(slices.Clone(c.mu.layouts[rel.Topic]), func(r *Relation) bool { return !rel.Since.IsZero() && rel.Since.Less(r.Since) })
	if len(list) == 0 {
		return []*Relation{rel}
	}
	return list
}

// Copy is a place that may keep data of an erased key.
type Copy struct {
	Kind string `json:"kind"`
	Name string `json:"name"`
}

// ErasableKey returns the columns by which a relation's rows are erased; nil: they cannot be.
func (r *Relation) ErasableKey() []int {
	switch {
	case r.Events != nil:
		return []int{r.Events.Key}
	case r.Kind == Table && r.HasVisibleKey() && !r.Temporary():
		return r.Key
	}
	return nil
}

// Erasures returns all erasures in the order of the log. The caller must not change the list.
func (c *Catalog) Erasures() []*Erasure {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clip(c.mu.erasures)
}

// ErasedKeys has the Position of the last erasure of each key.
type ErasedKeys map[log.KeyDigest]log.Position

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
