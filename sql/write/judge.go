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

// This file checks the constraints that relate several rows: FOREIGN KEY and deferrable UNIQUE. To judge changes is to check these
// constraints against the rows as they are now. That happens at the end of a statement (ending.go), at SET CONSTRAINTS, and for deferred
// constraints at the end of the transaction. A due function selects the constraints for each of these occasions.

// EndWithoutActions is End without triggers and without the ON DELETE and ON UPDATE actions of foreign keys: a row that refers to a removed
// row is always a violation. No constraint is deferred.
func (s *Statement) EndWithoutActions(ctx context.Context) error {
	if err := s.awaitDefinitions(ctx); err != nil || !s.related() {
		return err
	}
	s.withoutActions = true
	return s.judge(ctx, func(bool, bool, delta.RelationID) bool { return true })
}

// related reports whether a changed table has a foreign key, is referenced by one, or has a deferrable unique constraint.
func (s *Statement) related() bool {
	if s.all {
		return true
	}
	for _, rel := range s.tables {
		if len(rel.ForeignKeys) > 0 || s.o.Catalog().IsReferredTo(rel.ID) || hasDeferrable(rel) {
			return true
		}
	}
	return false
}

// Timing is the state of SET CONSTRAINTS. A copy stays valid, so that a savepoint can restore it.
type Timing struct {
	// modes says, for each constraint that SET CONSTRAINTS has named, whether it is deferred. all applies to the other constraints, and is
	// nil if they keep their declared timing.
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

// Defer is SET CONSTRAINTS. A nil list means ALL. Constraints that become immediate are checked at once, and stay deferred if one is
// violated.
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

// End checks the deferred constraints. It must be called before the commit.
func (t *Transaction) End(ctx context.Context) error {
	if !t.putOff {
		return nil
	}
	if st := t.StatementSince(0); len(t.skipped) > 0 {
		st.withoutActions = true
		if err := st.judge(ctx, func(_, _ bool, id delta.RelationID) bool { return slices.Contains(t.skipped, id) }); err != nil {
			return err
		}
	}
	// This includes deferrable constraints that are immediate by now, because a rollback to a savepoint may have restored rows from when they
	// were deferred.
	return t.StatementSince(0).judge(ctx, func(deferrable, _ bool, _ delta.RelationID) bool { return deferrable })
}

// Deferring reports whether a check of the transaction's changes to a table may be waiting for its end.
func (t *Transaction) Deferring(table delta.RelationID) bool { return t.putOff && t.tx.Changed(table) }

// due reports whether a constraint is to be checked now.
type due func(deferrable, deferred bool, id delta.RelationID) bool

// judge checks the FOREIGN KEY and deferrable UNIQUE constraints that now selects and that the statement's changes may have violated.
func (s *Statement) judge(ctx context.Context, now due) error {
	j := judging{now: now}
	return s.tx.Since(s.before, func(changes []txn.Change) error { return s.judgeSome(ctx, changes, &j) })
}

// judging is the state of one pass of checks over a statement's changes.
type judging struct {
	now due
	// unique are the indexes that this pass has checked.
	unique []delta.RelationID
	// moved is the old row of the previous change, if that has given it another primary key. The next change stores it under that key.
	moved row.Row
}

// judgeSome checks the FOREIGN KEY and deferrable UNIQUE constraints of one batch of a statement's changes.
func (s *Statement) judgeSome(ctx context.Context, changes []txn.Change, pass *judging) error {
	now := pass.now
	if ctx.Err() != nil {
		return ctx.Err()
	}
	for i := range changes {
		c := &changes[i]
		if err := s.checkParents(ctx, c, pass.moved, now); err != nil {
			return err
		}
		pass.moved = nil
		if c.Moved != nil {
			pass.moved = c.Old
		}
		for j := range c.Relation.Indexes {
			x := &c.Relation.Indexes[j]
			if !x.Unique || !x.Deferrable || c.New == nil {
				continue
			}
			isChecked := slices.Contains(pass.unique, x.ID)
			if isChecked || !now(true, x.Deferred, x.ID) {
				continue
			}
			pass.unique = append(pass.unique, x.ID)
			if err := s.checkUnique(ctx, c.Relation, x); err != nil {
				return err
			}
		}
	}
	return s.eachReference(ctx, changes, func(ref reference) error { return s.checkUnreferenced(ctx, changes, ref, now) })
}

// checkParents fails if a changed row refers to a row that does not exist. moved is the row's old version if its key has changed, or nil.
func (s *Statement) checkParents(ctx context.Context, c *txn.Change, moved row.Row, now due) error {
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
		err := s.checkParent(ctx, c.Relation, fk, r, c.Old)
		mayAwaitCascade := s.unsettled > 0 && errs.Is(err, errs.Constraint)
		if mayAwaitCascade && (keepsReference(fk, c.Old, r) || keepsReference(fk, moved, r)) {
			s.postponed = true // The parent is gone, and its cascade to this row is still to come.
		} else if s.ParentsMayFollow && errs.Is(err, errs.Constraint) {
			s.awaitsParents = true
		} else if err != nil {
			return err
		}
	}
	return nil
}

// CheckParents fails if a row still lacks the parent that its statement has let follow: see Statement.ParentsMayFollow.
func (t *Transaction) CheckParents(ctx context.Context) error {
	if !t.awaitsParents {
		return nil
	}
	s := t.StatementSince(0)
	immediate := func(deferrable, deferred bool, id delta.RelationID) bool {
		return !deferrable || !t.defers(id, deferred)
	}
	return t.tx.Since(0, func(changes []txn.Change) (err error) {
		for i := 0; i < len(changes) && err == nil; i++ {
			change := changes[i]
			change.Old = nil // an update that keeps the reference is checked too
			err = s.checkParents(ctx, &change, nil, immediate)
		}
		return err
	})
}

// keepsReference reports whether a row has the same values in the columns of a foreign key as old, which may be nil.
func keepsReference(fk *catalog.ForeignKey, old, r row.Row) bool {
	return old != nil && !slices.ContainsFunc(fk.Columns, func(i int) bool { return i >= len(old) || row.Compare(old[i], r[i]) != 0 })
}

// checkUnique fails if a row that the statement has written shares its value in a unique index with another row.
func (s *Statement) checkUnique(ctx context.Context, rel *catalog.Relation, x *catalog.Index) error {
	if s.before < s.tx.Count()-s.before { // the statement made most of the changes, so one pass over all costs less than sorting them
		seen := map[string]bool{}
		return s.tx.Each(rel.ID, func(c txn.Change) error {
			return s.checkUniqueValue(ctx, rel, x, c.New, func(entry []byte) (bool, error) {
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
				err = s.checkUniqueValue(ctx, rel, x, s.tx.Last(&changes[i]), shared)
			}
		}
		return err
	})
}

// checkUniqueValue fails if another row has the value of r in a unique index. r may be nil. shared answers that question for the
// transaction's own rows.
func (s *Statement) checkUniqueValue(ctx context.Context, rel *catalog.Relation, x *catalog.Index, r row.Row, shared func(entry []byte) (bool, error)) error {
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

// checkUnreferenced fails if a child row still refers to a key that the changes have removed from the parent, and that no other row has
// taken.
func (s *Statement) checkUnreferenced(ctx context.Context, changes []txn.Change, ref reference, now due) error {
	keys := lostKeys(changes, ref)
	for key, c := range keys {
		if a := action(ref.fk, c.New); !s.withoutActions && (a == catalog.Cascade || a == catalog.SetNull) {
			delete(keys, key) // CASCADE or SET NULL has left no row that refers to it
			continue
		}
		there, err := s.parentHasKey(ctx, ref, []byte(key))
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
	return s.eachChild(ctx, ref, keys, func(key []byte, c txn.Change) error { return s.refuse(ctx, ref, key, c) })
}

// parentHasKey reports whether some row of the parent now has a key that a changed row has lost.
func (s *Statement) parentHasKey(ctx context.Context, ref reference, key []byte) (bool, error) {
	if ref.fk.Index == 0 { // It is a primary key, which only this transaction can have reused, because it holds the row's lock.
		r, _ := s.tx.Own(ref.parent.ID, key)
		return r != nil, nil
	}
	_, found, err := s.holder(ctx, ref.parent, ref.fk.Index, key)
	return found, err
}
