package exchange

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// Each shard computes its share of a view in internal views, called parts. Their rows are committed to the log as rows of a table of
// partial results: (the part's id, a key, the encoded row). This file encodes and writes those rows.

// partialRow is a row of a table of partial results, which holds the rows that the shards have computed for views: see
// docs/internals/format/external.md.
type partialRow struct {
	table *catalog.Relation
	part  int64
	key   []byte
	// row is empty for a delete.
	row []byte
	// partition is part of the primary key of the sharded table of partial results. It is 0 in the unsharded table.
	partition int32
}

// keyBytes is the length of the prefix of a row's key that appendKey keeps as it is.
const keyBytes = 32

// appendKey appends the value that a shard's row has in the column "key" of the table of partial results. The value has three fields: the
// row's key, the shard's number, and the row's number among equal rows. The bytes of a long key after keyBytes are replaced by a hash. The
// encoding preserves the order of the aggregate groups, so new time buckets go to the end of the table.
func appendKey(key []byte, shard int, change feed.ShardChange) []byte {
	key = append(key, change.Key[:min(len(change.Key), keyBytes)]...)
	if len(change.Key) > keyBytes {
		sum := sha256.Sum256(change.Key)
		key = append(key, sum[:16]...)
	}
	// The shard's number takes the upper 16 bits, and the row's number the lower 48.
	return binary.BigEndian.AppendUint64(key, uint64(shard)<<48|uint64(change.N))
}

// decodePartial decodes a row of a table of partial results from the heap's encoding.
func decodePartial(table *catalog.Relation, stored []byte) (partialRow, error) {
	r, err := rows.Decode(table, stored)
	if err != nil {
		return partialRow{}, err
	}
	p := partialRow{table: table, part: r[0].Int(), key: []byte(r[1].Str()), row: []byte(r[2].Str())}
	if column, sharded := table.ShardKey(); sharded {
		p.partition = int32(r[column].Int())
	}
	return p, nil
}

// appendValues appends to r the values of p, in the order of its table's columns. Only the sharded table has a column for the partition.
func (p partialRow) appendValues(r row.Row) row.Row {
	r = append(r, row.NewInt(p.part), row.NewBytes(p.key), row.NewBytes(p.row))
	if len(r) < len(p.table.Columns) {
		r = append(r, row.NewInt(int64(p.partition)))
	}
	return r
}

// put writes a row of a table of partial results, or deletes it if p.row is empty. It does not read the stored row, which may be on another
// shard. A transaction puts each key only once.
func (c *copier) put(p partialRow) error {
	c.values = p.appendValues(c.values[:0])
	c.key = rows.Key(c.key[:0], p.table, c.values)
	change := txn.Change{Relation: p.table, Key: c.key}
	if len(p.row) > 0 {
		change.New = c.values
	} else {
		change.Old = c.values
	}
	c.rowsWritten += 1 + len(p.row)/rowBytes
	return c.tx.Write(change)
}

// putIfChanged calls put unless the stored row is the same, so that an idle database writes nothing. p must belong to the unsharded table of
// partial results, which this node can read locally.
func (c *copier) putIfChanged(p partialRow) error {
	stored, found, err := c.Tables.Get(p.table.ID, rows.Key(nil, p.table, p.appendValues(nil)))
	if err != nil {
		return err
	}
	if found {
		old, err := decodePartial(p.table, stored)
		if err != nil || bytes.Equal(old.row, p.row) {
			return err
		}
	}
	return c.put(p)
}

func (c *copier) remove(p partialRow) error {
	p.row = nil
	return c.put(p)
}
