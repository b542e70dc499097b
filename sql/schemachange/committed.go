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

// alignWithCommitted makes next, a new definition of a materialized view, equal to the committed one (Relation.SameRows) exactly if no
// statement of the transaction has changed the view's rows. next may be nil.
func (s *Changer) alignWithCommitted(next *catalog.Relation) {
	if next == nil || next.Kind != catalog.MaterializedView {
		return
	}
	committed, isCommitted := s.db.o.Catalog.Current().ByID(next.ID)
	old, exists := s.snapshot().ByID(next.ID)
	if !isCommitted || !exists {
		return
	}
	isUnchanged := next.SameRows(old) && old.SameRows(committed)
	switch looksUnchanged := next.SameRows(committed); {
	case looksUnchanged && !isUnchanged: // The text may mean something else by now, as when two columns have exchanged their names.
		next.Generation = old.Generation + 1
	case isUnchanged && !looksUnchanged: // A replacement repeats the text that a rename has given the view.
		next.Respelled = old.Respelled
	}
}
