package worker

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/miracledb/miracledb/sql/duck/internal/wire"
)

// Loading waits until it pays, takes the newest segments that fit, and a table over the budget goes once no query holds it.
func TestColumnCacheBudget(t *testing.T) {
	r, dir := wire.Relation{ID: 1, Columns: make([]wire.Column, 2)}, t.TempDir()
	for _, name := range []string{"9", "10", "11"} {
		r.Segments = append(r.Segments, wire.Segment{Path: filepath.Join(dir, name), Rows: 1000})
		if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, misses := newColumnCache(2500*rawValueBytes), []miss{{r, r.Segments, []int{0}}}
	if c.charge(misses, time.Millisecond); c.next() != nil {
		t.Fatal("one quick query loads a table")
	}
	c.charge(misses, time.Second)
	table := c.next()
	table.bytes = c.budget + 1
	c.publish(table)
	if other, _ := c.acquire(r, []int{1}); other[2].table != nil {
		t.Error("a column that was never read is cached")
	}
	places, release := c.acquire(r, []int{0})
	if places[0].table != nil || places[1] != (place{table, 0}) || places[2] != (place{table, 1}) {
		t.Errorf("places %v, want the two newest segments", places)
	}
	if len(c.evict()) != 0 {
		t.Error("a table is dropped under its query")
	}
	if release(); len(c.evict()) != 1 || len(c.mu.places) != 0 {
		t.Error("a table over the budget stays")
	}
}
