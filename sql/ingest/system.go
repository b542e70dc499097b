package ingest

import (
	"slices"
	"strconv"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// systemColumns are the places of a stream's hidden columns; -1: it lacks the column. No record's value has them. They are filled last,
// so that no constraint depends on them, and a record that was accepted before the append is accepted after it too.
type systemColumns struct{ revision, partition, offset, timestamp, position int }

// systemColumnsOf returns nil for a relation without such columns. rel may be nil.
func systemColumnsOf(rel *catalog.Relation) *systemColumns {
	if rel == nil || rel.Kind != catalog.Stream {
		return nil
	}
	s := systemColumns{rel.SystemColumn(catalog.SystemRevision), rel.SystemColumn(catalog.SystemPartition), rel.SystemColumn(catalog.SystemOffset),
		rel.SystemColumn(catalog.SystemTimestamp), rel.SystemColumn(catalog.SystemPosition)}
	if slices.Max(s.places()) < 0 {
		return nil
	}
	return &s
}

func (s *systemColumns) places() []int {
	return []int{s.revision, s.partition, s.offset, s.timestamp, s.position}
}

func (s *systemColumns) has(column int) bool { return s != nil && slices.Contains(s.places(), column) }

// hide keeps the columns out of the values that are encoded with a schema.
func (s *systemColumns) hide(schema *row.Schema) *row.Schema {
	for i := range schema.Columns {
		schema.Columns[i].Dropped = schema.Columns[i].Dropped || s.has(i)
	}
	return schema
}

// options returns the options of one of the columns for the mapping. A field of the value may state the revision, as an INSERT may.
func (s *systemColumns) options(column int) map[string]string {
	if column == s.revision {
		return map[string]string{mapping.MetadataDefault: "none"}
	}
	return map[string]string{mapping.Metadata: "none"}
}

// fill sets the columns of a record's row, or returns why the record is a fault.
func (s *systemColumns) fill(into row.Row, r *record.Record, at Place) (reason string) {
	if s == nil {
		return ""
	}
	set := func(column int, v row.Value) {
		if column >= 0 {
			into[column] = v
		}
	}
	set(s.partition, row.NewInt(int64(at.Partition)))
	set(s.offset, row.NewInt(r.Offset))
	set(s.position, row.NewInt(int64(at.Position.Sequence)))
	if set(s.timestamp, row.Null); 0 <= r.Timestamp && r.Timestamp <= maxTimestamp {
		set(s.timestamp, row.NewTimestamp(r.Timestamp*1000))
	}
	if s.revision < 0 || at.Position.IsZero() {
		return ""
	}
	revision, err := strconv.ParseInt(string(lastHeader(r.Headers, revisionHeader)), 10, 64)
	if err != nil {
		return "the record was appended without a revision"
	}
	into[s.revision] = row.NewInt(revision)
	return ""
}

// IsPlain reports whether the rows of a table or stream are complete before they have a place in the log, and no constraint but the primary key
// relates them to other rows.
func IsPlain(rel *catalog.Relation) bool {
	return rel.Events == nil && len(rel.Columns) > 0 && !rel.Constrained() && !rel.Temporary() && MetadataOf(rel) == nil && systemColumnsOf(rel) == nil
}
