package session

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// Temporary tables, views and sequences are private to their session, and never enter the log. A transaction changes them like any other
// object. Its commit first removes those changes from the transaction (takeTemporary), then appends the other changes to the log, and finally
// applies the removed changes on this node alone (keepTemporary).

// temporaries are the session's temporary objects. records has the newest catalog record of each, which overlay adds to the shared catalog.
type temporaries struct {
	records []*catalog.Record
	// base and merged cache the last call of overlay: base is the shared catalog snapshot, and merged is that snapshot with records applied.
	base, merged *catalog.Snapshot
}

// overlay returns the catalog snapshot current with the session's temporary objects added. It returns the same pointer until either changes,
// because a cached plan is valid only for the snapshot against which it was made.
func (t *temporaries) overlay(current *catalog.Snapshot) *catalog.Snapshot {
	if len(t.records) == 0 {
		return current
	}
	if t.base != current {
		t.base, t.merged = current, current
		for _, r := range t.records {
			next, err := t.merged.With(r)
			if err != nil { // With fails only for a record with a topic, and temporary objects have no topics.
				panic(err)
			}
			t.merged = next
		}
	}
	return t.merged
}

func (t *temporaries) relation(id delta.RelationID) *catalog.Relation {
	for _, r := range t.records {
		if r.ID == id {
			return r.Relation
		}
	}
	return nil
}

// temporaryPart is the part of a transaction that changes temporary objects.
type temporaryPart struct {
	defined []*catalog.Record
	changed []txn.Change
}

// checkTemporaryRoom refuses the commit of new rows or indexes of temporary tables on a full disk.
func (s *Session) checkTemporaryRoom(p temporaryPart) error {
	addsRow := func(c txn.Change) bool { return c.New != nil }
	addsIndex := func(r *catalog.Record) bool {
		old := s.temporaries.relation(r.ID)
		return old != nil && r.Relation != nil && schemachange.HasOtherIndex(r.Relation, old)
	}
	if slices.ContainsFunc(p.changed, addsRow) || slices.ContainsFunc(p.defined, addsIndex) {
		return s.db.o.Temporary.CheckRoom()
	}
	return nil
}

// takeTemporary removes the changes of temporary objects from the transaction right before its commit, since they bypass the log. It returns
// them, adjusted for the ON COMMIT options of the temporary tables.
func (s *Session) takeTemporary() temporaryPart {
	var p temporaryPart
	if _, ok := s.snapshot().Namespace(catalog.TemporarySchema); !ok {
		// A session without the temporary schema has no temporary objects.
		return p
	}
	snap := s.snapshot()
	p.defined, p.changed = s.tx.TakeTemporary()
	for _, rel := range snap.Relations() {
		if !rel.Temporary() || rel.OnCommit == "" {
			continue
		}
		// With ON COMMIT DELETE ROWS or DROP, no row outlives its transaction, so none is stored.
		p.changed = slices.DeleteFunc(p.changed, func(c txn.Change) bool { return c.Relation.ID == rel.ID })
		if rel.OnCommit == catalog.OnCommitDrop {
			for _, view := range snap.Dependents(rel.ID) {
				p.defined = append(p.defined, &catalog.Record{ID: view.ID, Dropped: true})
			}
			p.defined = append(p.defined, &catalog.Record{ID: rel.ID, Dropped: true})
		}
	}
	return p
}

// keepTemporary applies the temporary part of a transaction once the transaction has committed.
func (s *Session) keepTemporary(p temporaryPart) error {
	t, store := &s.temporaries, s.db.o.Temporary
	t.base = nil // This invalidates the snapshot that overlay has cached.
	// The rows are written before the DDL is applied, because the old rows may violate a new unique index.
	if len(p.changed) > 0 {
		if err := store.Write(p.changed); err != nil {
			return err
		}
	}
	for i, r := range p.defined {
		if slices.ContainsFunc(p.defined[i+1:], func(later *catalog.Record) bool { return later.ID == r.ID }) {
			continue // Only the last definition of each object is applied.
		}
		old := t.relation(r.ID)
		at := slices.IndexFunc(t.records, func(have *catalog.Record) bool { return have.ID == r.ID })
		switch {
		case r.Dropped && at >= 0:
			t.records = slices.Delete(t.records, at, at+1)
			if old != nil {
				if err := s.db.dropTemporary(old); err != nil {
					return err
				}
			}
		case r.Dropped: // The transaction has both created and dropped the object.
		case at < 0:
			t.records = append(t.records, r)
		default:
			t.records[at] = r
		}
		if r.Relation != nil && r.Relation.Kind == catalog.Table {
			if err := store.Define(old, r.Relation); err != nil {
				return err
			}
		}
	}
	return nil
}

// dropTemporary removes all temporary objects of the session, without a transaction.
func (s *Session) dropTemporary() error {
	var tables []*catalog.Relation
	for _, r := range s.temporaries.records {
		if r.Relation != nil {
			tables = append(tables, r.Relation)
		}
	}
	s.temporaries = temporaries{}
	return s.db.dropTemporary(tables...)
}

// dropTemporary deletes the stored rows and the sequence counters of temporary relations.
func (d *Database) dropTemporary(list ...*catalog.Relation) error {
	var tables []*catalog.Relation
	for _, r := range list {
		switch r.Kind {
		case catalog.Table:
			d.stores.Forget(r.ID)
			tables = append(tables, r)
		case catalog.Sequence:
			d.counters.forget(r)
		}
	}
	if len(tables) == 0 {
		return nil
	}
	return d.o.Temporary.Drop(tables...)
}

// discardTemporary implements DISCARD TEMP. In a transaction block or a routine it runs as DDL, so that a rollback undoes it.
func (s *Session) discardTemporary(ctx context.Context) error {
	if !s.inExplicitBlock && !s.inRoutine() {
		return s.dropTemporary()
	}
	return s.changer.DropTemporary(ctx)
}
