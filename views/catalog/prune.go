package catalog

import (
	"maps"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
)

// The catalog's topic keeps every version of every object, so it would grow forever under a load that creates and drops tables. Pruning
// forgets the dropped objects that nothing needs any more: one Prune record lists them, and carries the few facts that must outlive their
// records.

// pruneID is the id of the records that have a Prune. No object has it.
const pruneID delta.RelationID = 1

// Prune replaces all earlier records of some dropped objects, and all earlier Prunes. A Catalog that has applied it has the same state
// whether or not it has read those records, so compaction can remove them.
type Prune struct {
	IDs []delta.RelationID `json:"ids"`
	// Until is a Position by which all of the objects were dropped. It never moves back from one Prune to the next.
	Until log.Position `json:"until"`
	// Next is Snapshot.NextID.
	Next delta.RelationID `json:"next"`
	// Vacated are the names that stopped naming a relation by Until, through a drop, rename or rewrite, and that a query of an existing
	// relation may look up.
	Vacated []VacatedName `json:"vacated,omitempty"`
	// SentTo is Catalog.SentTo, by the ids of the topics.
	SentTo map[string][]Copy `json:"sent_to,omitempty"`
	// Abandoned is Catalog.Abandoned.
	Abandoned []AbandonedRows `json:"abandoned,omitempty"`
}

// VacatedName says when a name last stopped naming a relation.
type VacatedName struct {
	Database delta.RelationID `json:"database,omitempty"`
	Schema   string           `json:"schema"`
	Name     string           `json:"name"`
	At       log.Position     `json:"at"`
}

// NewPrune returns the record that prunes what a Collector has found. The catalog must have applied all that the Collector has read.
func (c *Catalog) NewPrune(ids []delta.RelationID, until log.Position) *Record {
	c.mu.Lock()
	defer c.mu.Unlock()
	h, now := &c.mu.history, c.current.Load()
	p := &Prune{IDs: ids, Until: maxPosition(until, h.pruned), Next: now.nextID, SentTo: c.listSent(), Abandoned: c.listAbandoned()}
	inUse := map[string]bool{}
	for r := range now.byID.all() {
		inUse[r.Name] = true
	}
	for n, at := range h.vacated {
		if inUse[n.relation] && !p.Until.Less(at) {
			p.Vacated = append(p.Vacated, VacatedName{n.database, n.schema, n.relation, at})
		}
	}
	return &Record{ID: pruneID, Prune: p}
}

// CountDropped returns how many drops the catalog has applied since it was created.
func (c *Catalog) CountDropped() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.dropCount
}

// CountPrunes returns how many Prunes the snapshot has applied.
func (s *Snapshot) CountPrunes() int { return s.prunes }

// IsPruned reports whether a committed definition is of a relation that was dropped and then pruned. Version no longer knows such a relation.
func (s *Snapshot) IsPruned(r *Relation) bool {
	return !r.Since.IsZero() && r.Since.Less(s.position) && !r.Temporary() && s.Version(r.ID) == 0
}

func (s *Snapshot) withPrune(p *Prune) *Snapshot {
	n := s.clone()
	n.prunes++
	n.nextID = max(n.nextID, p.Next)
	for _, id := range p.IDs {
		n.versions.delete(id)
		n.successors.delete(id)
		n.enums.byOID.delete(row.OID(id))
		n.enums.committed.Delete(row.OID(id))
	}
	return n
}

func (h *history) prune(p *Prune) {
	h.pruned = p.Until
	for _, id := range p.IDs {
		delete(h.reshaped, id)
		delete(h.retyped, id)
	}
	maps.DeleteFunc(h.vacated, func(_ qualifiedName, at log.Position) bool { return !p.Until.Less(at) })
	for _, v := range p.Vacated {
		key := qualifiedName{v.Database, v.Schema, v.Name}
		h.vacated[key] = maxPosition(h.vacated[key], v.At)
	}
}

func maxPosition(a, b log.Position) log.Position {
	if a.Less(b) {
		return b
	}
	return a
}

// Pruned has, for each pruned object, the offset of the batch that prunes it.
type Pruned map[delta.RelationID]int64

// Add records the Prune of the batch at an offset.
func (p Pruned) Add(prune *Prune, offset int64) {
	for _, id := range prune.IDs {
		p[id] = max(p[id], offset)
	}
}

// Covers reports whether an object's record in the batch at an offset is pruned. A record after the prune belongs to another object: the
// ids of types are random, so an id can recur.
func (p Pruned) Covers(id delta.RelationID, offset int64) bool { return offset < p[id] }
