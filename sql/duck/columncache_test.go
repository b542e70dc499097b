package duck

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/row"
)

// Cached columns give each snapshot its own segments and deletions, and go when their files have gone.
func TestColumnCache(t *testing.T) {
	dir := t.TempDir()
	e := start(t, Options{Directories: []string{dir}})
	var g []Segment
	for i, name := range []string{"8", "9", "10", "11"} {
		g = append(g, Segment{Path: filepath.Join(dir, name+".parquet"), Rows: 3000})
		writeSegment(t, g[i].Path, int64(i)*3000, int64(i+1)*3000)
	}
	source := func(segments ...Segment) *Source { return &Source{ID: 1, Columns: testColumns, Segments: segments} }
	readUntilCached := func(s *Source, rows string) {
		t.Helper()
		q := sqlText("select (select sum(estimated_size)::bigint from duckdb_tables()), max(c0 + c1 + c2), max(c3) from %s t", []Scan{{0, []int{0, 1, 2, 3}}}, row.Int8)
		for deadline := time.Now().Add(time.Minute); ; {
			got, err := all(t.Context(), e, q, s)
			if err == nil && got[0] == rows {
				return
			}
			if time.Now().After(deadline) {
				t.Fatalf("cached rows: %v, %v, want %s", got, err, rows)
			}
		}
	}
	readUntilCached(source(g[:3]...), "9000")
	for _, s := range g[:3] { // from here on only the cache has their rows
		if err := os.Truncate(s.Path, 0); err != nil {
			t.Fatal(err)
		}
	}
	readUntilCached(source(g[:3]...), "9000")
	check(t, e, "all", source(g[:3]...), ids(0, 9000))
	check(t, e, "a hole", source(g[0], g[2]), slices.Concat(ids(0, 3000), ids(6000, 9000)))
	partly := g[1]
	partly.Deleted = Deleted{bitmap(0, 1, 2999), 3}
	check(t, e, "expired rows", source(partly, g[2]), ids(3002, 9000, 5999))
	for _, s := range g[:2] {
		if err := os.Remove(s.Path); err != nil {
			t.Fatal(err)
		}
	}
	writeSegment(t, g[2].Path, 6000, 9000)
	check(t, e, "a new segment", source(g[2:]...), ids(6000, 12000))
	readUntilCached(source(g[2:]...), "6000")
	check(t, e, "after eviction", source(g[2:]...), ids(6000, 12000))
}
