package columnar

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"
	"github.com/parquet-go/parquet-go/format"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/internal/vfs"
)

// integerRecord has each value as a bigint, and its low half as an integer.
func integerRecord(rows int, value func(i int) (v int64, valid bool)) arrow.Record {
	b := array.NewRecordBuilder(memory.DefaultAllocator, arrow.NewSchema([]arrow.Field{
		{Name: "wide", Type: arrow.PrimitiveTypes.Int64, Nullable: true}, {Name: "narrow", Type: arrow.PrimitiveTypes.Int32, Nullable: true}}, nil))
	for i := range rows {
		v, valid := value(i)
		b.Field(0).(*array.Int64Builder).AppendValues([]int64{v}, []bool{valid})
		b.Field(1).(*array.Int32Builder).AppendValues([]int32{int32(v)}, []bool{valid})
	}
	return b.NewRecord()
}

func TestRunsAndConsecutiveIntegersTakeLittleSpace(t *testing.T) {
	const rows, batch = 100_000, 700
	for name, value := range map[string]func(i int) int{
		"partition": func(i int) int { return i / batch % 6 },
		"offset":    func(i int) int { return i/batch%6*1e6 + i },
		"position":  func(i int) int { return 1e9 + i/batch },
		"timestamp": func(i int) int { return 17e14 + i/200*1000 },
	} {
		rec := integerRecord(rows, func(i int) (int64, bool) { return int64(value(i)), true })
		if size := writeSegment(t, vfs.NewMem(), "s", rec); size > rows/10 {
			t.Errorf("%s: %d bytes for %d rows", name, size, rows)
		}
	}
}

// The first rows choose differences. Later rows have differences of every width, a row group of nulls, and a row group of one value.
func TestDifferencesOfEveryWidthAreReadBack(t *testing.T) {
	random, wide, narrow := rand.New(rand.NewPCG(3, 1)), int64(0), int64(0)
	rec := integerRecord(3*rowGroupRows+1, func(i int) (int64, bool) {
		v := int64(i)
		if i%97 == 5 || i/rowGroupRows == 2 {
			return 0, false
		} else if i >= sampleRows {
			v = int64(random.Uint64()) >> (i / 500 % 64)
		}
		wide, narrow = wide+v%int64(i+2), narrow+int64(int32(v))%int64(i+2)
		return v, true
	})
	path := filepath.Join(t.TempDir(), "s.parquet")
	s, err := openSegment(vfs.Default, path, writeSegment(t, vfs.Default, path, rec), rec.Schema())
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	for _, c := range s.pq.Metadata().RowGroups[0].Columns {
		if !slices.Contains(c.MetaData.Encoding, format.DeltaBinaryPacked) {
			t.Errorf("%s is encoded as %v", c.MetaData.PathInSchema, c.MetaData.Encoding)
		}
	}
	err = s.read([]int{0, 1}, func(first int64, got arrow.Record) error {
		if !array.RecordEqual(got, rec.NewSlice(first, first+got.NumRows())) {
			t.Errorf("other rows are read from %d", first)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	const script = `import duckdb, sys
print(*duckdb.execute("select sum(wide % (file_row_number + 2)), sum(narrow % (file_row_number + 2)) from read_parquet(?, file_row_number=true)", sys.argv[1:]).fetchone())`
	out, err := exec.Command(testenv.PythonVenv(t, testenv.PythonDuckDB...), "-c", script, path).CombinedOutput()
	if want := fmt.Sprint(wide, narrow); err != nil || strings.TrimSpace(string(out)) != want {
		t.Errorf("DuckDB: %s, want %s: %v", out, want, err)
	}
}
