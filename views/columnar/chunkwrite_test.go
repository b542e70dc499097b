package columnar

import (
	"cmp"
	"fmt"
	"io"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"

	"github.com/miracledb/miracledb/internal/vfs"
)

// parquet-go's own writer gets the rows of a segment, and must arrive at the same description of each column.
func TestChunksAreDescribedAsByParquetGo(t *testing.T) {
	random, fs := rand.New(rand.NewPCG(7, 1)), vfs.NewMem()
	for _, n := range []int64{1, 1, 1, 2, 3, 9, 1500, sampleRows + 1} {
		rec := randomRecord(random, everyType, int(n)+3).NewSlice(3, n+3)
		s, err := openSegment(fs, "s", writeSegment(t, fs, "s", rec), everyType)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := s.readGroup(s.pq.RowGroups()[0], allColumns(everyType)); err != nil || !array.RecordEqual(got, rec) {
			t.Fatalf("other rows are read: %v", err)
		}
		schema, _ := parquetSchema(everyType, func(int) bool { return false })
		w := parquet.NewWriter(io.Discard, schema)
		_, err = parquet.CopyRows(struct{ parquet.RowWriter }{w}, struct{ parquet.RowReader }{s.pq.RowGroups()[0].Rows()})
		if err := cmp.Or(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		describe := func(m format.ColumnMetaData) string {
			return fmt.Sprint(m.PathInSchema, m.Type, m.NumValues, m.Statistics.NullCount, m.Statistics.MinValue, m.Statistics.MaxValue)
		}
		for i, c := range s.pq.Metadata().RowGroups[0].Columns {
			if got, want := describe(c.MetaData), describe(w.File().Metadata().RowGroups[0].Columns[i].MetaData); got != want {
				t.Errorf("%d rows: %s, want %s", n, got, want)
			}
		}
	}
}

// The last pages have the least value, and no value at all.
func TestChunkOfSeveralPages(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "s", Type: arrow.BinaryTypes.String, Nullable: true}}, nil)
	b, fs := array.NewRecordBuilder(memory.DefaultAllocator, schema), vfs.NewMem()
	for i := range sampleRows {
		b.Field(0).(*array.StringBuilder).Append(fmt.Sprintf("%0256d", sampleRows-i))
	}
	b.Field(0).AppendNulls(10)
	rec := b.NewRecord()
	s, err := openSegment(fs, "s", writeSegment(t, fs, "s", rec), schema)
	if err != nil {
		t.Fatal(err)
	}
	got, err := s.readGroup(s.pq.RowGroups()[0], []int{0})
	bounds := s.pq.Metadata().RowGroups[0].Columns[0].MetaData.Statistics
	if err != nil || !array.RecordEqual(got, rec) || string(bounds.MinValue)+string(bounds.MaxValue) != fmt.Sprintf("%0256d%0256d", 1, sampleRows) {
		t.Errorf("%v: from %s to %s", err, bounds.MinValue, bounds.MaxValue)
	}
}

func TestFooterHasNoCopyOfALongValue(t *testing.T) {
	schema := arrow.NewSchema([]arrow.Field{{Name: "s", Type: arrow.BinaryTypes.String}}, nil)
	b, fs := array.NewRecordBuilder(memory.DefaultAllocator, schema), vfs.NewMem()
	b.Field(0).(*array.StringBuilder).AppendValues([]string{"a", strings.Repeat("z", 1<<20)}, nil)
	rec := b.NewRecord()
	size := writeSegment(t, fs, "s", rec)
	s, err := openSegment(fs, "s", size, schema)
	if err != nil {
		t.Fatal(err)
	}
	got, err := s.readGroup(s.pq.RowGroups()[0], []int{0})
	bounds := s.pq.Metadata().RowGroups[0].Columns[0].MetaData.Statistics
	if err != nil || !array.RecordEqual(got, rec) || size > 10_000 || bounds.MinValue != nil || bounds.MaxValue != nil {
		t.Errorf("%v: the file has %d bytes, and its bounds %d and %d", err, size, len(bounds.MinValue), len(bounds.MaxValue))
	}
}
