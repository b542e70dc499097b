package write

import (
	"bytes"
	"cmp"
	"context"
	"errors"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/rows"
)

// Erase deletes the rows or events whose keys in the heap begin with prefix, and that erased selects. The transaction excludes other writers.
func (t *Table) Erase(ctx context.Context, prefix []byte, erased func(key []byte) bool) error {
	table := t.Relation.AsTable()
	remove := func(key []byte, old row.Row) error {
		if table.Events != nil {
			return t.write(txn.Change{Relation: table, Key: key, Old: old})
		}
		if _, _, err := t.Current(ctx, key, plan.ForUpdate); err != nil {
			return err
		}
		return t.Delete(ctx, key, old)
	}
	err := t.tx.Each(table.ID, func(c txn.Change) error {
		if c.New == nil || !erased(c.Key) {
			return nil
		}
		return remove(c.Key, c.New)
	})
	it := t.db.o.Tables.Scan(table.ID, prefix, nil, false)
	for err == nil && !t.tx.Truncated(table.ID) && it.Next() && bytes.HasPrefix(it.Key(), prefix) {
		if _, own := t.tx.Own(table.ID, it.Key()); !own && erased(it.Key()) {
			var old row.Row
			if old, err = rows.Decode(table, it.Value()); err == nil {
				err = remove(bytes.Clone(it.Key()), old)
			}
		}
		err = cmp.Or(err, ctx.Err())
	}
	closeErr := it.Close()
	return cmp.Or(err, closeErr)
}

// EndErasure is End for an erasure that is repeated after a restore. Rows may refer to the key that were gone when it was first erased.
// They do not keep it.
func (t *Table) EndErasure(ctx context.Context) error {
	t.Transaction.all = new(false) // no check waits for the commit
	err := t.End(ctx)
	if e, ok := errors.AsType[*errs.Error](err); ok && e.State == codes.ForeignKeyViolation {
		return nil
	}
	return err
}
