package schemachange

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
)

// Each statement of a transaction starts from the definitions that the earlier ones have left. The runner never sees those: it compares the
// committed definition of a relation with the transaction's last one. This file keeps that comparison right across several statements.

// isCommitted reports whether a relation's id existed before the transaction.
func (s *Changer) isCommitted(rel *catalog.Relation) bool {
	_, ok := s.db.o.Catalog.Current().ByID(rel.ID)
	return ok
}

// committedID returns the id under which the stores have a relation, or 0 if the transaction has created it.
func (s *Changer) committedID(rel *catalog.Relation) delta.RelationID {
	if s.isCommitted(rel) {
		return rel.ID
	}
	return rel.Replaces
}

// keepDistinct gives a materialized view another Generation if the transaction has changed its rows, and next would equal the committed
// definition again. The same text may mean something else by now, as when two columns have exchanged their names. next may be nil.
func (s *Changer) keepDistinct(next *catalog.Relation) {
	if next == nil || next.Kind != catalog.MaterializedView {
		return
	}
	committed, isCommitted := s.db.o.Catalog.Current().ByID(next.ID)
	old, exists := s.snapshot().ByID(next.ID)
	if !isCommitted || !exists {
		return
	}
	isUnchanged := next.SameRows(old) && old.SameRows(committed)
	if next.SameRows(committed) && !isUnchanged {
		next.Generation = old.Generation + 1
	}
}
