package ingest

import (
	"math"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log/record"
)

// Readable is record.Readable as a value; nil is NULL.
func Readable(b []byte) row.Value {
	if b == nil {
		return row.Null
	}
	return row.NewText(record.Readable(b))
}

// RawRow is the row of a record in a topic without a schema: catalog.RawColumns.
func RawRow(partition int32, r record.Record) (row.Row, error) {
	headers, err := headersValue(r.Headers)
	if err != nil {
		return nil, err
	}
	return row.Row{Readable(r.Key), Readable(r.Value), headers, row.NewInt(int64(partition)), row.NewInt(r.Offset),
		RecordTime(r.Timestamp)}, nil
}

// RecordTime returns a record's timestamp for a column that cannot be NULL. A producer can send any number, so one beyond the year 9999 or
// before the year 1 becomes an infinity.
func RecordTime(ms int64) row.Value {
	switch {
	case ms > maxTimestamp:
		return row.NewTimestamp(math.MaxInt64)
	case ms < minTimestamp:
		return row.NewTimestamp(math.MinInt64)
	}
	return row.NewTimestamp(ms * 1000)
}
