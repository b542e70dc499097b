package write

import (
	"bytes"
	"context"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/txn"
)

// Truncate removes all rows of a table, whose ACCESS EXCLUSIVE lock the transaction holds. It neither checks foreign keys nor performs
// their ON DELETE actions. The committed rows are only hidden: DeleteTruncated writes their tombstones.
func (t *Table) Truncate(ctx context.Context) error {
	err := t.tx.Each(t.Relation.ID, func(c txn.Change) error {
		if c.New == nil {
			return nil
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		return t.write(txn.Change{Relation: t.Relation, Key: c.Key, Old: c.New})
	})
	t.tx.Truncate(t.Relation)
	return err
}

// DeleteTruncated deletes the rows that Truncate has hidden and that the transaction has not written again. It comes after End, right
// before the commit. The table's lock covers the rows.
func (t *Transaction) DeleteTruncated(ctx context.Context) error {
	for _, id := range t.tx.TakeTruncated() {
		rel, ok := t.o.Catalog().ByID(id)
		if !ok {
			continue // dropped or rewritten since
		}
		table := &Table{Statement: t.Statement(SQL), Relation: rel}
		err := table.scan(ctx, rel, true, func(key []byte, r row.Row) error {
			return table.write(txn.Change{Relation: rel, Key: bytes.Clone(key), Old: r})
		})
		if err != nil {
			return err
		}
	}
	return nil
}
