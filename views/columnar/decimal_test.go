package columnar

import (
	"os"
	"slices"
	"testing"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/decimal128"

	"github.com/miracledb/miracledb/internal/vfs"
)

// The store is of an earlier release. It has two decimal columns of 16 bytes, and the second has both signs.
func TestUnsignedBoundsAreRewritten(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/unsigned-bounds")); err != nil {
		t.Fatal(err)
	}
	for _, suspect := range [][]int{{1}, nil} {
		s := openStore(t, Options{Dir: dir, FS: vfs.Default, SmallRows: 1})
		snap, err := s.Snapshot()
		if err != nil {
			t.Fatal(err)
		}
		rel, _ := snap.Relation(1)
		if got := rel.NaNColumns(rel.Segments[0]); !slices.Equal(got, suspect) {
			t.Errorf("columns %v are kept from the engine, want %v", got, suspect)
		}
		var values []decimal128.Num
		err = rel.Read(t.Context(), nil, func(rec arrow.Record) error {
			values = append(values, rec.Column(1).(*array.Decimal128).Values()...)
			return nil
		})
		if err != nil || !slices.Equal(values, []decimal128.Num{decimal128.FromI64(-7), decimal128.FromI64(3)}) {
			t.Errorf("%v, %v", values, err)
		}
		snap.Close()
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}
