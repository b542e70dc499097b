package duck

import (
	"math"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/parquet-go/parquet-go"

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
	readFromCacheAlone(t, e, source(g[:3]...), "9000")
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
	readUntilCached(t, e, source(g[2:]...), "6000")
	check(t, e, "after eviction", source(g[2:]...), ids(6000, 12000))
}

// readUntilCached reads all columns until the cache has a number of rows.
func readUntilCached(t *testing.T, e *Engine, s *Source, rows string) {
	t.Helper()
	q := sqlText("select (select sum(estimated_size)::bigint from duckdb_tables()), max(c0 + c1 + c2), max(c3) from %s t", []Scan{{Relation: 0, Columns: []int{0, 1, 2, 3}}}, row.Int8)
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

// readFromCacheAlone reads until queries of s need none of its files, and leaves these empty.
func readFromCacheAlone(t *testing.T, e *Engine, s *Source, rows string) {
	t.Helper()
	// The scan stands in a string, so the answer tells what the engine put there.
	q := sqlText("select $$%s$$ like '% cached%'", []Scan{{Relation: 0, Columns: []int{0, 1, 2, 3}}}, row.Bool)
	deadline := time.Now().Add(time.Minute)
	for cached := []string(nil); !slices.Equal(cached, []string{"t"}); {
		readUntilCached(t, e, s, rows)
		var err error
		if cached, err = all(t.Context(), e, q, s); err != nil || time.Now().After(deadline) {
			t.Fatal("the scan is not cached:", err)
		}
	}
	for _, g := range s.Segments {
		if err := os.Truncate(g.Path, 0); err != nil {
			t.Fatal(err)
		}
	}
}

func TestCachedZerosKeepTheirSign(t *testing.T) {
	dir, rows := t.TempDir(), make([]testRow, 6000)
	for i := range 1000 {
		rows[5000+i].X = math.Copysign(0, -1)
	}
	s := &Source{ID: 1, Columns: testColumns, Segments: []Segment{{Path: filepath.Join(dir, "1.parquet"), Rows: 6000}}}
	if err := parquet.WriteFile(s.Segments[0].Path, rows); err != nil {
		t.Fatal(err)
	}
	e := start(t, Options{Directories: []string{dir}})
	readFromCacheAlone(t, e, s, "6000")
	got, err := all(t.Context(), e, sqlText("select count(*) filter (signbit(c2)) from %s t", []Scan{{Relation: 0, Columns: []int{2}}}, row.Int8), s)
	if err != nil || got[0] != "1000" {
		t.Errorf("negative zeros: %v, %v, want 1000", got, err)
	}
}

func TestIntervalsInSegments(t *testing.T) {
	type stored struct{ Span [16]byte }
	dir := t.TempDir()
	s := &Source{Columns: []row.Column{{Name: "Span", Type: row.T(row.Interval)}}, Segments: []Segment{{Path: filepath.Join(dir, "1.parquet"), Rows: 1}}}
	if err := parquet.WriteFile(s.Segments[0].Path, []stored{{[16]byte{0: 2, 4: 3, 8: 1000 % 256, 9: 1000 / 256}}}); err != nil {
		t.Fatal(err)
	}
	got, err := all(t.Context(), start(t, Options{Directories: []string{dir}}), sqlText("select c0 from %s t", []Scan{{Relation: 0, Columns: []int{0}}}, row.Interval), s)
	if err != nil || got[0] != "2 mons 3 days 00:00:00.000001" {
		t.Errorf("got %q, %v", got, err)
	}
}
