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

// Current locks the row at key in order to change it, and gives its newest version. It fails with 40001 if the transaction's snapshot has
// another version. A row that does not exist is not locked.
func (t *Table) Current(ctx context.Context, key []byte, strength plan.LockStrength) (row.Row, bool, error) {
	v, err := t.tx.Lock(ctx, t.Relation, key, txn.ToWrite(strength), t.wait)
	if err != nil {
		return nil, false, err
	}
	r, err := v.Row(t.Relation)
	return r, v.Exists, err
}

// LockSeen is Current for a row that a statement has read as seen.
func (t *Table) LockSeen(ctx context.Context, key []byte, seen row.Row, sight txn.Sight, strength plan.LockStrength) (txn.Locked, error) {
	return t.tx.LockSeen(ctx, t.Relation, key, seen, sight, txn.ToWrite(strength), t.wait)
}

// Conflict says what Insert does when the new row has a key that is taken.
type Conflict struct {
	// Columns is the unique key that may be taken, in any order; nil: each.
	Columns []int
	// Resolve gives what the row that is there becomes; nil: it stays as it is. A nil Resolve leaves every row as it is.
	Resolve func(old, excluded row.Row) (row.Row, error)
}

// takes reports whether a conflict on these columns is the one that is meant.
func (c *Conflict) takes(columns []int) bool {
	if c == nil || c.Columns == nil {
		return c != nil
	}
	missing := func(in []int) func(int) bool { return func(i int) bool { return !slices.Contains(in, i) } }
	return len(c.Columns) == len(columns) && !slices.ContainsFunc(c.Columns, missing(columns))
}

// Insert adds a row, whose generated columns it fills; conflict says what to do when its key is there (nil: 23505). It gives the row as it is afterwards, nil
// when nothing was done.
func (t *Table) Insert(ctx context.Context, r row.Row, conflict *Conflict) (row.Row, error) {
	if proceed, err := t.fireBefore(nil, nil, r); !proceed {
		return nil, err
	}
	if err := t.validate(r); err != nil {
		return nil, err
	}
	return t.insert(ctx, r, conflict)
}

// InsertAll is Insert of many rows without a conflict clause. It keeps their values but not their memory, which the caller may use again.
// n counts the inserted rows, so rs[n] is the one that broke a constraint.
func (t *Table) InsertAll(ctx context.Context, rs []row.Row) (n int, err error) {
	if t.Fires() {
		return t.insertFiring(ctx, rs)
	}
	var invalid error // the rows before an invalid one may fail first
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

// Load is the fast way of InsertAll alone, for a caller that knows of many rows to come. It inserts all rows or none (ok is false).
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
	if !bytes.Equal(next, key) {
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

// lockToRemove raises the lock of a row that gives up a key, so that it waits for the rows that refer to it.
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

func (t *Table) remove(ctx context.Context, c txn.Change) error {
	for x, entry := range rows.Unique(t.Relation, c.Old) { // whoever wants the entry waits for the transaction's end
		if err := t.tx.LockEntry(ctx, x.ID, entry, t.wait); err != nil {
			return err
		}
	}
	t.removes = true
	return t.write(c)
}

// write notes a change with the transaction.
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
