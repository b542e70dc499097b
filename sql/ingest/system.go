package ingest

import (
	"slices"
	"strconv"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// A stream can have hidden columns that say where each event is in the log: _partition, _offset, _timestamp and _position, called its
// place. A keyed stream also has _revision, the event's number within its key. This file fills those columns when a record is decoded.

// systemColumns are the indexes of a stream's hidden columns, each -1 if the stream lacks it. They do not come from the record's value. They
// are filled last, so that no constraint depends on them, and a record that was accepted before the append is accepted after it too.
type systemColumns struct{ revision, partition, offset, timestamp, position int }

// systemColumnsOf returns nil for a relation without such columns. rel may be nil.
func systemColumnsOf(rel *catalog.Relation) *systemColumns {
	if rel == nil || rel.Kind != catalog.Stream {
		return nil
	}
	s := systemColumns{rel.SystemColumn(catalog.SystemRevision), rel.SystemColumn(catalog.SystemPartition), rel.SystemColumn(catalog.SystemOffset),
		rel.SystemColumn(catalog.SystemTimestamp), rel.SystemColumn(catalog.SystemPosition)}
	if slices.Max(s.indexes()) < 0 {
		return nil
	}
	return &s
}

func (s *systemColumns) indexes() []int {
	return []int{s.revision, s.partition, s.offset, s.timestamp, s.position}
}

func (s *systemColumns) has(column int) bool { return s != nil && slices.Contains(s.indexes(), column) }

func (s *systemColumns) hasRevision() bool { return s != nil && s.revision >= 0 }

// hide keeps the columns out of the values that are encoded with a schema.
func (s *systemColumns) hide(schema *row.Schema) *row.Schema {
	for i := range schema.Columns {
		schema.Columns[i].Dropped = schema.Columns[i].Dropped || s.has(i)
	}
	return schema
}

// options returns the mapping options of a system column. Only the revision may come from a field of the value, as an INSERT may state it
// too.
func (s *systemColumns) options(column int) map[string]string {
	if column == s.revision {
		return map[string]string{mapping.MetadataDefault: "none"}
	}
	return map[string]string{mapping.Metadata: "none"}
}

// fill sets the columns of a record's row, or returns why the record is rejected.
func (s *systemColumns) fill(into row.Row, r *record.Record, at Place) (reason string) {
	if s == nil {
		return ""
	}
	set := func(column int, kind row.Kind, n int64) {
		if column >= 0 {
			into[column].SetNumber(kind, n)
		}
	}
	set(s.partition, row.KindInt, int64(at.Partition))
	set(s.offset, row.KindInt, r.Offset)
	set(s.position, row.KindInt, int64(at.Position.Sequence))
	set(s.timestamp, row.KindTimestamp, r.Timestamp*1000)
	if !hasTimestamp(r) {
		set(s.timestamp, row.KindNull, 0)
	}
	if s.revision < 0 || at.Position.IsZero() { // Before its append, a record has no revision yet.
		return ""
	}
	revision, err := strconv.ParseInt(string(lastHeader(r.Headers, revisionHeader)), 10, 64)
	if err != nil {
		return "the record was appended without a revision"
	}
	into[s.revision] = row.NewInt(revision)
	return ""
}

func hasTimestamp(r *record.Record) bool { return r.Timestamp >= 0 && r.Timestamp <= maxTimestamp }

// fillVectors is fill for a block of records in a stream without revisions.
func (s *systemColumns) fillVectors(columns []row.Vector, records []record.Record, at Place) {
	if s == nil {
		return
	}
	var absent [row.VectorRows]int64
	numbers := func(column int) *[row.VectorRows]int64 {
		if column < 0 {
			return &absent
		}
		columns[column].Nulls = 0
		return columns[column].Numbers
	}
	partitions, offsets, positions, timestamps := numbers(s.partition), numbers(s.offset), numbers(s.position), numbers(s.timestamp)
	for i := range records {
		r := &records[i]
		partitions[i], offsets[i], positions[i], timestamps[i] = int64(at.Partition), r.Offset, int64(at.Position.Sequence), r.Timestamp*1000
		if !hasTimestamp(r) && s.timestamp >= 0 {
			columns[s.timestamp].Nulls |= 1 << i
		}
	}
}

// WithPlaces returns the blocks of a COPY into a stream with their hidden columns filled. batches has one record for each row, in the same order.
func WithPlaces(rel *catalog.Relation, blocks []arrow.Record, batches []byte, at Place) ([]arrow.Record, error) {
	all := systemColumns{revision: -1, partition: 0, offset: 1, timestamp: 2, position: 3} // in the order of catalog.PlaceColumns
	places := row.NewBuilder(nil, (&catalog.Relation{Columns: catalog.PlaceColumns}).RowSchema())
	one := make(row.Row, len(catalog.PlaceColumns))
	defer places.Release()
	blocks = slices.DeleteFunc(slices.Clone(blocks), func(b arrow.Record) bool { return b.NumRows() == 0 })
	next := 0
	err := new(record.Iterator).Each(batches, func(_ int32, r record.Record) error {
		all.fill(one, &r, at)
		places.AppendRow(one)
		if next == len(blocks) || int64(places.Len()) < blocks[next].NumRows() {
			return nil
		}
		columns := slices.Clone(blocks[next].Columns())
		for n, filled := range places.NewRecord().Columns() {
			if i := rel.SystemColumn(catalog.PlaceColumns[n].Name); i >= 0 {
				columns[i] = filled
			}
		}
		blocks[next] = array.NewRecord(blocks[next].Schema(), columns, blocks[next].NumRows())
		next++
		return nil
	})
	if err == nil && (next < len(blocks) || places.Len() > 0) {
		err = errs.New(errs.Internal, "the records of a COPY into %q differ in number from its rows", rel.Name)
	}
	return blocks, err
}

// IsPlain reports whether the declared columns of a table or stream are complete before a row has a place in the log, and no constraint but the
// primary key relates the row to other rows.
func IsPlain(rel *catalog.Relation) bool {
	return rel.Events == nil && len(rel.Columns) > 0 && !rel.Constrained() && !rel.Temporary() && MetadataOf(rel) == nil
}
