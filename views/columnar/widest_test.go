package columnar

import (
	"slices"
	"strings"
	"testing"

	"github.com/parquet-go/parquet-go/format"

	"github.com/miracledb/miracledb/internal/vfs"
)

// A repeated value counts for each row, also in a file that does not state its decoded size.
func TestWidestCountsRepeatedValues(t *testing.T) {
	const rows = 3000
	for _, width := range []int64{2000, maxBoundBytes + 1} {
		rec, fs := record(slices.Repeat([]string{strings.Repeat("x", int(width))}, rows), make([]int64, rows)), vfs.NewMem()
		s, err := openSegment(fs, "s", writeSegment(t, fs, "s", rec), rec.Schema())
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range []string{"a new file", "an older file"} {
			if n, bytes := sumWidest(s.widest()[0]); n != sealRows || bytes != sealRows*width {
				t.Errorf("%s has %d bytes in %d values of %d", file, bytes, n, width)
			}
			s.pq.Metadata().RowGroups[0].Columns[0].MetaData.SizeStatistics = format.SizeStatistics{}
		}
	}
}
