package write

import (
	"context"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// EndWithoutActions is End that changes no further row: one that refers to a removed row is a violation, whatever its foreign key's action
// is. No constraint is deferred.
func (s *Statement) EndWithoutActions(ctx context.Context) error {
	if err := s.db.o.Sequencer.Current(ctx, 0); err != nil || !s.related() {
		return err
	}
	s.inert = true
	return s.judge(ctx, func(bool, bool, delta.RelationID) bool { return true })
}

// related reports whether a changed table has constraints that hold for several rows together.
func (s *Statement) related() bool {
	if s.all {
		return true
	}
	for _, rel := range s.tables {
		if len(rel.ForeignKeys) > 0 || len(s.o.Catalog().Referring(rel.ID)) > 0 || hasDeferrable(rel) {
			return true
		}
	}
	return false
}

// Timing is what SET CONSTRAINTS has said. A copy stays valid, so that a savepoint can restore it.
type Timing struct {
	// modes says whether single constraints are deferred, and all says so for the other constraints; nil: as they were declared.
	modes map[delta.RelationID]bool
	all   *bool
}

// defers reports whether a deferrable constraint waits for the transaction's end.
func (t *Transaction) defers(id delta.RelationID, deferred bool) bool {
	if mode, ok := t.modes[id]; ok {
		return mode
	}
	if t.all != nil {
		return *t.all
	}
	return deferred
}

// Defer is SET CONSTRAINTS, for all of them when there is no list. Those that no longer wait are judged at once; when one does not hold, they wait on.
func (t *Transaction) Defer(ctx context.Context, list []delta.RelationID, deferred bool) error {
	before := t.Timing
	if list == nil {
		t.all, t.modes = &deferred, nil
	} else {
		t.modes = maps.Clone(t.modes)
		if t.modes == nil {
			t.modes = map[delta.RelationID]bool{}
		}
		for _, id := range list {
			t.modes[id] = deferred
		}
	}
	if deferred || !t.putOff {
		return nil
	}
	err := t.StatementSince(0).judge(ctx, func(deferrable, deferred bool, id delta.RelationID) bool {
		return deferrable && !t.defers(id, deferred)
	})
	if err != nil {
		t.Timing = before
	}
	return err
}

// End judges the constraints that have waited for the transaction's end. It comes before the commit.
func (t *Transaction) End(ctx context.Context) error {
	if !t.putOff {
		return nil
	}
	if st := t.StatementSince(0); len(t.skipped) > 0 {
		st.inert = true
		if err := st.judge(ctx, func(_, _ bool, id delta.RelationID) bool { return slices.Contains(t.skipped, id) }); err != nil {
			return err
		}
	}
	// Also those that are immediate by now: a rollback to a savepoint may have restored rows from when they were deferred.
	return t.StatementSince(0).judge(ctx, func(deferrable, _ bool, _ delta.RelationID) bool { return deferrable })
}

// Deferring reports whether a check of the transaction's changes to a table may be waiting for its end.
func (t *Transaction) Deferring(table delta.RelationID) bool { return t.putOff && t.tx.Changed(table) }

// due tells whether a constraint is to be judged now.
type due func(deferrable, deferred bool, id delta.RelationID) bool

// judge holds the rows as they are now against the constraints that are due, of those that the statement's changes can have broken.
func (s *Statement) judge(ctx context.Context, now due) error {
	j := judging{now: now}
	return s.tx.Since(s.before, func(changes []txn.Change) error { return s.judgeSome(ctx, changes, &j) })
}

// judging is the state of one pass of checks over a statement's changes.
type judging struct {
	now due
	// unique are the indexes that were looked at.
	unique []delta.RelationID
	// moved is the old row of the previous change, if that has given it another primary key. The next change stores it under that key.
	moved row.Row
}

// judgeSome judges some of a statement's changes.
func (s *Statement) judgeSome(ctx context.Context, changes []txn.Change, pass *judging) error {
	now := pass.now
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for i := range changes {
		c := &changes[i]
		if err := s.allReferred(ctx, c, pass.moved, now); err != nil {
			return err
		}
		pass.moved = nil
		if c.Moved != nil {
			pass.moved = c.Old
		}
		for j := range c.Relation.Indexes {
			x := &c.Relation.Indexes[j]
			if !x.Unique || !x.Deferrable || c.New == nil || slices.Contains(pass.unique, x.ID) || !now(true, x.Deferred, x.ID) {
				continue
			}
			pass.unique = append(pass.unique, x.ID)
			if err := s.distinct(ctx, c.Relation, x); err != nil {
				return err
			}
		}
	}
	return s.referred(ctx, changes, func(ref reference) error { return s.unreferenced(ctx, changes, ref, now) })
}

// allReferred fails when a changed row refers to one that is not there. moved is what the row was under another key, or nil.
func (s *Statement) allReferred(ctx context.Context, c *txn.Change, moved row.Row, now due) error {
	if len(c.Relation.ForeignKeys) == 0 || c.New == nil {
		return nil
	}
	r := s.tx.Last(c) // it may have changed again
	if r == nil {
		return nil
	}
	for j := range c.Relation.ForeignKeys {
		fk := &c.Relation.ForeignKeys[j]
		if !now(fk.Deferrable, fk.Deferred, fk.ID) {
			continue
		}
		err := s.refers(ctx, c.Relation, fk, r, c.Old)
		if s.unsettled > 0 && errs.Is(err, errs.Constraint) && (keepsReference(fk, c.Old, r) || keepsReference(fk, moved, r)) {
			s.postponed = true // The parent has gone, and its action is still to come.
		} else if err != nil {
			return err
		}
	}
	return nil
}

// keepsReference reports whether a row has the same values in the columns of a foreign key as old, which may be nil.
func keepsReference(fk *catalog.ForeignKey, old, r row.Row) bool {
	return old != nil && !slices.ContainsFunc(fk.Columns, func(i int) bool { return i >= len(old) || row.Compare(old[i], r[i]) != 0 })
}

// distinct fails when one of the rows that the statement has written shares its value in a unique index with another row.
func (s *Statement) distinct(ctx context.Context, rel *catalog.Relation, x *catalog.Index) error {
	if s.before < s.tx.Count()-s.before { // a pass over all changes costs less than their sort
		seen := map[string]bool{}
		return s.tx.Each(rel.ID, func(c txn.Change) error {
			return s.alone(ctx, rel, x, c.New, func(entry []byte) (bool, error) {
				again := seen[string(entry)]
				seen[string(entry)] = true
				return again, nil
			})
		})
	}
	frozen := s.tx.Freeze()
	defer frozen.Close()
	shared := func(entry []byte) (bool, error) {
		n := 0
		err := frozen.Table(rel).Lookup(x, entry, func([]byte) error { n++; return nil })
		return n > 1, err
	}
	return s.tx.Since(s.before, func(changes []txn.Change) (err error) {
		for i := 0; i < len(changes) && err == nil; i++ {
			if changes[i].Relation.ID == rel.ID {
				err = s.alone(ctx, rel, x, s.tx.Last(&changes[i]), shared)
			}
		}
		return err
	})
}

// alone fails when another row has the value of r, which may be nil, in a unique index. shared reports that for the transaction's own rows.
func (s *Statement) alone(ctx context.Context, rel *catalog.Relation, x *catalog.Index, r row.Row, shared func(entry []byte) (bool, error)) error {
	if r == nil {
		return nil
	}
	entry, ok := rows.Entry(rel, x, r)
	if !ok {
		return nil
	}
	key, taken, err := s.tx.Entry(ctx, x.ID, entry)
	if err != nil {
		return err
	}
	if taken {
		_, changed := s.tx.Own(rel.ID, key)
		taken = !changed
	}
	if taken { // a commit that the heap lacks may have freed the entry
		taken, err = s.holds(ctx, rel, x, key, entry)
	}
	if err == nil && !taken {
		taken, err = shared(entry)
	}
	if err == nil && taken {
		return duplicate(rel, x.Name, x.Columns, r)
	}
	return err
}

// unreferenced fails when a row refers to a key that changes have taken from the parent for good.
func (s *Statement) unreferenced(ctx context.Context, changes []txn.Change, ref reference, now due) error {
	keys := lost(changes, ref)
	for key, c := range keys {
		if a := action(ref.fk, c.New); !s.inert && (a == catalog.Cascade || a == catalog.SetNull) {
			delete(keys, key) // none refers to it any more
			continue
		}
		there, err := s.there(ctx, ref, []byte(key))
		if err != nil {
			return err
		}
		if there {
			delete(keys, key)
		}
	}
	if len(keys) == 0 || !now(ref.fk.Deferrable, ref.fk.Deferred, ref.fk.ID) {
		return nil
	}
	return s.children(ctx, ref, keys, func(key []byte, c txn.Change) error { return s.refuse(ctx, ref, key, c) })
}

// there reports whether a row of the parent has a key that another one has given up.
func (s *Statement) there(ctx context.Context, ref reference, key []byte) (bool, error) {
	if ref.fk.Index == 0 {
		r, _ := s.tx.Own(ref.parent.ID, key)
		return r != nil, nil
	}
	_, found, err := s.holder(ctx, ref.parent, ref.fk.Index, key)
	return found, err
}
