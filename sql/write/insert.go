package write

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/rows"
)

// This file inserts one row, with or without ON CONFLICT. The row's primary key and unique values are locked before they are looked up, so
// the answer holds until the commit. After a wait for a lock, the conflicting row may have changed, and the upsert starts over.
// Each write passes its error through fireAfter, which queues the row's AFTER triggers if that error is nil.

// insert adds a row that has passed validate.
func (t *Table) insert(ctx context.Context, r row.Row, conflict *Conflict) (row.Row, error) {
	if t.Relation.Events != nil {
		return t.appendEvent(ctx, r, conflict)
	}
	if !t.Relation.Keyed() {
		return r, t.fireAfter(nil, r, t.write(txn.Change{Relation: t.Relation, New: r}))
	}
	key := rows.Key(nil, t.Relation, r)
	if conflict == nil {
		if err := t.lockFreeKey(ctx, key, r); err != nil {
			return nil, err
		}
		return r, t.fireAfter(nil, r, t.place(ctx, key, nil, r))
	}
	for {
		result, settled, err := t.upsert(ctx, key, r, conflict)
		if settled || err != nil {
			return result, err
		}
	}
}

// place writes r at a locked key, unless it collides with another row in a unique index. old is the row that it replaces, or nil.
func (t *Table) place(ctx context.Context, key []byte, old, r row.Row) error {
	var stack [4]claim
	claims, hit, err := t.lockEntries(ctx, stack[:0], old, r, key, nil)
	if err != nil {
		return err
	}
	if hit.index != nil {
		return t.duplicate(hit.index, r)
	}
	return t.writeClaiming(claims, txn.Change{Relation: t.Relation, Key: key, Old: old, New: r})
}

// lockFreeKey locks the primary key of a new row, and fails with 23505 if another row has it.
func (t *Table) lockFreeKey(ctx context.Context, key []byte, r row.Row) error {
	there, err := t.occupant(ctx, key)
	if err == nil && there.Exists {
		return t.duplicate(nil, r)
	}
	return err
}

// occupant returns the row at a key. If there is none, the key is locked. It waits for a transaction that is writing the row, but not for one
// that has only locked it.
func (t *Table) occupant(ctx context.Context, key []byte) (txn.Version, error) {
	const noWait = -1
	intent := txn.ToWrite(plan.ForNoKeyUpdate)
	v, err := t.tx.LockNewest(ctx, t.Relation.ID, key, intent, noWait)
	if err != txn.ErrLocked {
		return v, err
	}
	if v, err = t.tx.Peek(ctx, t.Relation.ID, key, t.wait); err != nil || v.Exists {
		return v, err
	}
	return t.tx.LockNewest(ctx, t.Relation.ID, key, intent, t.wait)
}

// upsert is one attempt to insert r or to resolve its conflict. settled is false if the conflicting row has changed meanwhile.
func (t *Table) upsert(ctx context.Context, key []byte, r row.Row, c *Conflict) (_ row.Row, settled bool, err error) {
	mark := t.tx.MarkLocks()
	defer t.tx.ForgetMark()
	byKey := c.takes(t.Relation.Key) // The clause applies to a conflict on the primary key.
	var there txn.Version
	if byKey && c.Resolve != nil {
		there, err = t.tx.LockNewest(ctx, t.Relation.ID, key, txn.ToWrite(plan.ForNoKeyUpdate), t.wait)
	} else {
		there, err = t.occupant(ctx, key)
	}
	if err != nil {
		return nil, false, err
	}
	if there.Exists && byKey {
		if c.Resolve == nil {
			t.tx.ReleaseLocks(mark)
		}
		return t.resolve(ctx, c, key, &there, r)
	}
	var stack [4]claim
	claims, hit, err := t.lockEntries(ctx, stack[:0], nil, r, nil, c)
	switch {
	case err != nil:
		return nil, false, err
	case hit.index != nil && c.takesIndex(hit.index):
		t.tx.ReleaseLocks(mark) // r is not inserted, so its keys stay free
		return t.resolveEntry(ctx, c, hit, r)
	case there.Exists:
		return nil, false, t.duplicate(nil, r)
	case hit.index != nil:
		return nil, false, t.duplicate(hit.index, r)
	}
	return r, true, t.fireAfter(nil, r, t.writeClaiming(claims, txn.Change{Relation: t.Relation, Key: key, New: r}))
}

// resolveEntry applies ON CONFLICT to a collision in a unique index, if the other row still has the entry.
func (t *Table) resolveEntry(ctx context.Context, c *Conflict, hit collision, r row.Row) (_ row.Row, settled bool, err error) {
	mark := t.tx.MarkLocks()
	defer t.tx.ForgetMark()
	var there txn.Version
	if c.Resolve == nil {
		there, err = t.tx.Peek(ctx, t.Relation.ID, hit.key, t.wait)
	} else {
		there, err = t.tx.LockNewest(ctx, t.Relation.ID, hit.key, txn.ToWrite(plan.ForNoKeyUpdate), t.wait)
	}
	if err != nil {
		return nil, false, err
	}
	other, err := there.Row(t.Relation)
	if err != nil {
		return nil, false, err
	}
	if !hasEntry(t.Relation, hit.index, other, hit.entry) {
		t.tx.ReleaseLocks(mark)
		return nil, false, nil
	}
	return t.resolve(ctx, c, hit.key, &there, r)
}

// resolve applies the conflict clause to the row at key, which conflicts with the proposed row excluded. For DO UPDATE that row is locked.
func (t *Table) resolve(ctx context.Context, c *Conflict, key []byte, there *txn.Version, excluded row.Row) (_ row.Row, settled bool, err error) {
	if err := t.tx.CheckVisible(t.Relation, key, there); err != nil {
		return nil, false, err
	}
	t.tx.ReadKey(t.Relation, key)
	if c.Resolve == nil { // DO NOTHING: the next statement must be able to see the row
		return nil, true, t.db.o.Sequencer.AwaitReadable(ctx, t.Relation.ID, key)
	}
	if t.tx.Touched(t.Relation.ID, key, t.before) {
		return nil, false, errs.SQL(codes.CardinalityViolation, "ON CONFLICT DO UPDATE command cannot affect row a second time").
			WithHint("Ensure that no rows proposed for insertion within the same command have duplicate constrained values.")
	}
	old, err := there.Row(t.Relation)
	if err != nil {
		return nil, false, err
	}
	changes := t.tx.Count()
	next, err := c.Resolve(old, excluded)
	if err != nil {
		return nil, false, err
	}
	if t.tx.Count() > changes && t.tx.Touched(t.Relation.ID, key, changes) {
		return nil, false, ErrTriggeredChange
	}
	if next == nil {
		return nil, true, t.db.o.Sequencer.AwaitReadable(ctx, t.Relation.ID, key)
	}
	skipped := t.Skipped
	err = t.Update(ctx, key, old, next)
	if t.Skipped > skipped { // A BEFORE trigger has canceled the update.
		next = nil
	}
	return next, true, err
}
