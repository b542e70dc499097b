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

// Current locks the row at key and gives its newest version.
func (t *Table) Current(ctx context.Context, key []byte, strength plan.LockStrength) (row.Row, bool, error) {
	encoded, own, ok, err := t.tx.Lock(ctx, t.Relation.ID, key, strength, t.wait)
	if err != nil || !ok || own != nil {
		return own, ok, err
	}
	r, err := rows.Decode(t.Relation, encoded)
	return r, true, err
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
	if err := t.validate(r); err != nil {
		return nil, err
	}
	return t.insert(ctx, r, conflict)
}

// InsertAll is Insert of many rows without a conflict clause. It keeps their values but not their memory, which the caller may use again.
// n counts the inserted rows, so rs[n] is the one that broke a constraint.
func (t *Table) InsertAll(ctx context.Context, rs []row.Row) (n int, err error) {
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
	if hasDeferrable(t.Relation) || slices.ContainsFunc(rs, func(r row.Row) bool { return t.validate(r) != nil }) {
		return false, nil
	}
	return t.tx.Load(t.Relation, t.Relation.Indexes, rs)
}

// hasDeferrable reports whether a table has a deferrable unique constraint, whose values may collide for a while.
func hasDeferrable(rel *catalog.Relation) bool {
	return slices.ContainsFunc(rel.Indexes, func(x catalog.Index) bool { return x.Deferrable })
}

// insert adds a row that is valid by itself.
func (t *Table) insert(ctx context.Context, r row.Row, conflict *Conflict) (row.Row, error) {
	if !t.Relation.Keyed() {
		return r, t.write(txn.Change{Relation: t.Relation, New: r})
	}
	key := rows.Key(nil, t.Relation, r)
	old, exists, err := t.Current(ctx, key, plan.ForNoKeyUpdate)
	if err != nil {
		return nil, err
	}
	if exists {
		if !conflict.takes(t.Relation.Key) {
			return nil, duplicate(t.Relation, t.Relation.KeyName, t.Relation.Key, r)
		}
		return t.resolve(ctx, conflict, key, old, r)
	}
	for locked := []byte(nil); ; {
		x, other, err := t.taken(ctx, nil, r, key)
		switch {
		case err != nil:
			return nil, err
		case x == nil:
			return r, t.write(txn.Change{Relation: t.Relation, Key: key, New: r})
		case !conflict.takes(x.Columns):
			return nil, duplicate(t.Relation, x.Name, x.Columns, r)
		case locked != nil && bytes.Equal(other, locked):
			return t.resolve(ctx, conflict, other, old, r)
		}
		// It may have been replaced until its lock was granted: look again.
		if old, _, err = t.Current(ctx, other, plan.ForNoKeyUpdate); err != nil {
			return nil, err
		}
		locked = other
	}
}

// resolve changes the row at key, in whose way another one was.
func (t *Table) resolve(ctx context.Context, c *Conflict, key []byte, old, excluded row.Row) (row.Row, error) {
	if c.Resolve == nil {
		return nil, nil
	}
	if t.tx.Touched(t.Relation.ID, key, t.before) {
		return nil, errs.SQL(codes.CardinalityViolation, "ON CONFLICT DO UPDATE command cannot affect row a second time").
			WithHint("Ensure that no rows proposed for insertion within the same command have duplicate constrained values.")
	}
	next, err := c.Resolve(old, excluded)
	if err != nil || next == nil {
		return nil, err
	}
	return next, t.Update(ctx, key, old, next)
}

// Update replaces the row at key, whose newest version is old.
func (t *Table) Update(ctx context.Context, key []byte, old, r row.Row) error {
	if err := t.validate(r); err != nil {
		return err
	}
	next := rows.Key(nil, t.Relation, r)
	if !bytes.Equal(next, key) {
		if _, _, err := t.Current(ctx, key, plan.ForUpdate); err != nil {
			return err
		}
		_, exists, err := t.Current(ctx, next, plan.ForNoKeyUpdate)
		if err != nil {
			return err
		}
		if exists {
			return duplicate(t.Relation, t.Relation.KeyName, t.Relation.Key, r)
		}
		if err := t.remove(ctx, txn.Change{Relation: t.Relation, Key: key, Old: old, Moved: r}); err != nil {
			return err
		}
		old = nil
	}
	x, _, err := t.taken(ctx, old, r, next)
	if err != nil {
		return err
	}
	if x != nil {
		return duplicate(t.Relation, x.Name, x.Columns, r)
	}
	return t.write(txn.Change{Relation: t.Relation, Key: next, Old: old, New: r})
}

// Delete removes the row at key, whose newest version is old.
func (t *Table) Delete(ctx context.Context, key []byte, old row.Row) error {
	return t.remove(ctx, txn.Change{Relation: t.Relation, Key: key, Old: old})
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
