package write

import (
	"bytes"
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// Current locks the row at key in order to change it, and returns its newest version. It fails with 40001 if the transaction's snapshot has
// another version. A row that does not exist is not locked.
func (t *Table) Current(ctx context.Context, key []byte, strength plan.LockStrength) (row.Row, bool, error) {
	v, err := t.tx.Lock(ctx, t.Relation, key, txn.ToWrite(strength), t.wait)
	if err != nil {
		return nil, false, err
	}
	r, err := v.Row(t.Relation)
	return r, v.Exists, err
}

// LockSeen locks a row that a statement has read with the values seen, in order to change it. Unlike Current, it follows the row if a
// concurrent UPDATE has changed its primary key, and reports whether the row differs from seen.
func (t *Table) LockSeen(ctx context.Context, key []byte, seen row.Row, sight txn.ReadState, strength plan.LockStrength) (txn.Locked, error) {
	return t.tx.LockSeen(ctx, t.Relation, key, seen, sight, txn.ToWrite(strength), t.wait)
}

// Conflict is an ON CONFLICT clause: what Insert does when the new row has a key that is taken.
type Conflict struct {
	// Columns is the conflict target, in any order. If it is nil, the clause applies to every unique key.
	Columns []int
	// Predicates are the catalog.Index.Where of the partial indexes that belong to the target.
	Predicates []int
	// Resolve returns the new version of the existing row, or nil to leave it unchanged. A nil Resolve is DO NOTHING.
	Resolve func(old, excluded row.Row) (row.Row, error)
}

// takes reports whether the clause applies to a conflict on these columns. c may be nil.
func (c *Conflict) takes(columns []int) bool {
	if c == nil || c.Columns == nil {
		return c != nil
	}
	missing := func(in []int) func(int) bool { return func(i int) bool { return !slices.Contains(in, i) } }
	return len(c.Columns) == len(columns) && !slices.ContainsFunc(c.Columns, missing(columns))
}

// takesIndex is takes for a conflict in a unique index. Partial indexes may have the same columns, and differ in their predicates.
func (c *Conflict) takesIndex(x *catalog.Index) bool {
	if !c.takes(x.Columns) {
		return false
	}
	return c.Columns == nil || x.Where == 0 || slices.Contains(c.Predicates, x.Where)
}

// Insert adds a row, and fills its generated columns. If its key is taken, conflict says what to do, and a nil conflict fails with 23505.
// Insert returns the row as it is afterwards, or nil if nothing was written.
func (t *Table) Insert(ctx context.Context, r row.Row, conflict *Conflict) (row.Row, error) {
	return t.InsertChecked(ctx, r, conflict, nil)
}

// InsertChecked is like Insert, but lets check refuse the row once BEFORE triggers and generated columns have completed it. That precedes the
// search for a conflicting row. check may be nil.
func (t *Table) InsertChecked(ctx context.Context, r row.Row, conflict *Conflict, check func(row.Row) error) (row.Row, error) {
	if proceed, err := t.fireBefore(nil, nil, r); !proceed {
		return nil, err
	}
	if err := t.validate(r); err != nil {
		return nil, err
	}
	if check != nil {
		if err := check(r); err != nil {
			return nil, err
		}
	}
	return t.insert(ctx, r, conflict)
}

// InsertAll is Insert of many rows without a conflict clause. It keeps their values but not their memory, which the caller may use again.
// n counts the inserted rows, so rs[n] is the one that broke a constraint.
func (t *Table) InsertAll(ctx context.Context, rs []row.Row) (n int, err error) {
	if t.Fires() {
		return t.insertFiring(ctx, rs)
	}
	var invalid error // reported last, because an earlier row may fail on a duplicate key
	for i, r := range rs {
		if invalid = t.validate(r); invalid != nil {
			rs = rs[:i]
			break
		}
	}
	if invalid == nil && !hasDeferrable(t.Relation) {
		if ok, err := t.tx.InsertAll(t.Relation, rs); err != nil {
			return 0, err
		} else if ok {
			return len(rs), t.checkSize()
		}
	}
	for i, r := range rs {
		if _, err := t.insert(ctx, slices.Clone(r), nil); err != nil {
			return i, err
		}
	}
	return len(rs), invalid
}

// Load tries the batch insert of InsertAll, without its fallback to single rows. It is for a caller that expects many more rows. It inserts
// all rows or none (ok is false).
func (t *Table) Load(rs []row.Row) (ok bool, err error) {
	if t.Fires() || hasDeferrable(t.Relation) || slices.ContainsFunc(rs, func(r row.Row) bool { return t.validate(r) != nil }) {
		return false, nil
	}
	if ok, err := t.tx.InsertAll(t.Relation, rs); !ok || err != nil {
		return false, err
	}
	return true, t.checkSize()
}

// hasDeferrable reports whether a table has a deferrable unique constraint, whose values may collide for a while.
func hasDeferrable(rel *catalog.Relation) bool {
	return slices.ContainsFunc(rel.Indexes, func(x catalog.Index) bool { return x.Deferrable })
}

// Update replaces the row at key, whose newest version is old.
func (t *Table) Update(ctx context.Context, key []byte, old, r row.Row) error {
	if proceed, err := t.fireBefore(key, old, r); !proceed {
		return err
	}
	return t.fireAfter(old, r, t.update(ctx, key, old, r))
}

func (t *Table) update(ctx context.Context, key []byte, old, r row.Row) error {
	if err := t.validate(r); err != nil {
		return err
	}
	next := rows.Key(nil, t.Relation, r)
	if !bytes.Equal(next, key) { // A change of the primary key is a delete at the old key and an insert at the new one.
		if err := t.lockToRemove(ctx, key); err != nil {
			return err
		}
		if err := t.lockFreeKey(ctx, next, r); err != nil {
			return err
		}
		if err := t.remove(ctx, txn.Change{Relation: t.Relation, Key: key, Old: old, Moved: r}); err != nil {
			return err
		}
		old = nil
	}
	return t.place(ctx, next, old, r)
}

// lockToRemove upgrades the lock of a row that loses a key to FOR UPDATE, which waits for the transactions whose rows refer to it.
func (t *Table) lockToRemove(ctx context.Context, key []byte) error {
	_, err := t.tx.LockNewest(ctx, t.Relation.ID, key, txn.ToWrite(plan.ForUpdate), t.wait)
	return err
}

// Delete removes the row at key, whose newest version is old.
func (t *Table) Delete(ctx context.Context, key []byte, old row.Row) error {
	if proceed, err := t.fireBefore(key, old, nil); !proceed {
		return err
	}
	return t.fireAfter(old, nil, t.remove(ctx, txn.Change{Relation: t.Relation, Key: key, Old: old}))
}

// remove records a delete, after it has locked the row's values in unique indexes.
func (t *Table) remove(ctx context.Context, c txn.Change) error {
	for x, entry := range rows.Unique(t.Relation, c.Old) { // other writers of the value wait for this transaction's end
		if err := t.tx.LockEntry(ctx, x.ID, entry, t.wait); err != nil {
			return err
		}
	}
	t.removes = true
	return t.write(c)
}

// write adds a change to the transaction.
func (t *Table) write(c txn.Change) error {
	if err := t.tx.Write(c); err != nil {
		return err
	}
	return t.checkSize()
}

// checkSize fails when the transaction holds too much in memory.
func (t *Table) checkSize() error {
	if limit := t.db.o.MaxTransaction; t.tx.Size() > int64(limit) {
		return errs.SQL(codes.OutOfMemory, "the transaction has changed more than %v of rows", limit).
			WithHint("Commit in parts: COPY or INSERT fewer rows at a time.")
	}
	return nil
}
