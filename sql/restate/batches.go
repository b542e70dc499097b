package restate

import (
	"context"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/arrays"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/ingest"
)

// This file decodes whole batches of records into columns, as their arrival has. That is several times as fast as a record at a time, and
// settles most events. It only saves work: records.fill defines the result, and reads whatever the columns leave open.

// minBatchRecords is the fewest records for which columns are built.
const minBatchRecords = 4

// decodedBatch is the last batch that was decoded. It covers the offsets in [first, end).
type decodedBatch struct {
	partition  int32
	first, end int64
	// rows has the records that are events under the new definition, and offsets has their offsets.
	rows    arrow.Record
	offsets []int64
}

// decodeAll returns the columns Reread as some stored events would get them if they arrived now, or nil if that is not known of all.
func (x *records) decodeAll(ctx context.Context, events arrow.Record) ([]arrow.Array, error) {
	if min(x.partition, x.offset) < 0 || events.Column(x.partition).NullN()+events.Column(x.offset).NullN() > 0 {
		return nil, nil
	}
	partitions, offsets := events.Column(x.partition).(*array.Int32).Int32Values(), events.Column(x.offset).(*array.Int64).Int64Values()
	runs := make([][]arrow.Array, len(x.Reread))
	for i := 0; i < len(offsets); {
		if err := x.decodeBatch(ctx, partitions[i], offsets[i]); err != nil {
			return nil, err
		}
		from, found := slices.BinarySearch(x.batch.offsets, offsets[i])
		if !found || !x.hasRecord(partitions[i], offsets[i]) {
			return nil, nil
		}
		to := from
		for i < len(offsets) && to < len(x.batch.offsets) && partitions[i] == x.batch.partition && offsets[i] == x.batch.offsets[to] {
			i, to = i+1, to+1
		}
		for n, column := range x.Reread {
			runs[n] = append(runs[n], array.NewSlice(x.batch.rows.Column(column), int64(from), int64(to)))
		}
	}
	columns := make([]arrow.Array, len(runs))
	for n := range runs {
		var err error
		if columns[n], err = arrays.Concatenate(runs[n]); err != nil {
			return nil, err
		}
	}
	return columns, nil
}

// decodeBatch makes x.batch that of an offset. It has no rows if the batch is small or gone.
func (x *records) decodeBatch(ctx context.Context, partition int32, offset int64) error {
	if b := &x.batch; b.partition == partition && b.first <= offset && offset < b.end {
		return nil
	}
	x.batch = decodedBatch{}
	c := x.cursorOf(partition)
	if found, err := c.seek(ctx, offset); !found || c.reader.Batch().Count < minBatchRecords {
		return err
	}
	stored, rows := c.reader.Batch(), row.NewBuilder(nil, x.After.RowSchema())
	defer rows.Release()
	rows.Reserve(int(stored.Count))
	if _, err := x.whole.DecodeColumns(rows, stored.Bytes, ingest.Place{Topic: x.After.Topic, Partition: partition}); err != nil {
		return err
	}
	rec := rows.NewRecord()
	x.batch = decodedBatch{partition, stored.BaseOffset, c.reader.Offset(), rec, rec.Column(x.offset).(*array.Int64).Int64Values()}
	return nil
}

// peekFields returns row i of a result of decodeAll in the form of ingest.Rereader.Read. It returns nil if a value that differs from the
// event's may stand for an absent field.
func (x *records) peekFields(columns []arrow.Array, i int, event row.Row, p *Program) row.Row {
	for n, column := range x.Reread {
		c := &x.After.Columns[column]
		v := row.PeekArrow(columns[n], i, c.Type)
		if mayBeAbsent := v.IsNull() || c.Default != "" || c.Const != nil; mayBeAbsent && p.differs(column, event[column], v) {
			return nil
		}
		x.fields[column] = v
	}
	return x.fields
}
