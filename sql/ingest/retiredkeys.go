package ingest

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// When ALTER TABLE writes all rows again, the consumers of the table's topic must lose the keys that no row has any more. The tombstones of
// those keys have retiredHeader. They are of the table's previous definition, under which a key may have had other columns, so they change no row.

// RetiredKey returns the row of RawRecords that is the tombstone of a table's row, in a topic with n partitions.
func RetiredKey(table *catalog.Relation, old row.Row, n int32, timestamp int64) (row.Row, error) {
	s := recordLayoutOf(table)
	key, err := appendKey(nil, s.schema, s.keyFormat, old)
	if err != nil {
		return nil, err
	}
	headers := append(withTextKey(withValues(nil, s.headerKeyColumns, old), key), flagHeader(retiredHeader))
	return RawRecord(log.Partition{Topic: table.Topic, Index: PartitionBy(s.partitioner, key, n)}, timestamp, append([]byte{}, key...), nil, headers), nil
}

func isRetired(r *record.Record) bool { return r.Value == nil && hasHeader(*r, retiredHeader) }
