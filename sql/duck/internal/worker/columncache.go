package worker

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/sql/duck/internal/wire"
)

const (
	// loadFixed and loadPerValue estimate the processor time of loading a table, as measured on TPC-H and on flights.
	loadFixed    = 20 * time.Millisecond
	loadPerValue = 100 * time.Nanosecond
	// rawValueBytes is about what a value takes while it is loaded, before its table is compressed.
	rawValueBytes = 12
	// sweepEvery is how often the caches drop what nobody reads any more.
	sweepEvery = 10 * time.Second
	// hotFor is how long after its last use a table keeps its place against others, and a demand is remembered.
	hotFor = 5 * time.Minute
)

// columnCache keeps columns that are read often as DuckDB's own tables. These are faster to scan than Parquet, and they have
// the minimums, maximums and distinct counts from which DuckDB plans joins.
//
// A table holds all rows of some segments and never changes. Each query picks its snapshot's segments and deletions out of
// it, so no write has to invalidate anything. Segments are loaded once the queries that read them from Parquet have taken as
// long as loading them will: a single query pays nothing, and loading at most doubles the work.
type columnCache struct {
	budget int64
	wake   chan struct{}

	mu struct {
		sync.Mutex
		tables  []*columnTable
		places  map[string]place   // by a segment's path
		demands map[uint64]*demand // by relation
	}
}

// columnTable is some columns of some segments of one relation, oldest segment first.
type columnTable struct {
	name     string // of its database
	relation wire.Relation
	columns  []int
	bytes    int64
	users    int
	used     time.Time
}

// place is a segment's table and its number among the table's segments.
type place struct {
	table *columnTable
	index int
}

// demand is what queries have read of a relation from Parquet, and how long they took.
type demand struct {
	relation wire.Relation // without rows
	columns  map[int]bool
	segments map[string]wire.Segment
	rows     int64
	spent    time.Duration
	used     time.Time
}

func newColumnCache(budget int64) *columnCache {
	c := &columnCache{budget: budget, wake: make(chan struct{}, 1)}
	c.mu.places, c.mu.demands = map[string]place{}, map[uint64]*demand{}
	return c
}

// has reports whether the table has these columns as r defines them.
func (t *columnTable) has(r wire.Relation, columns []int) bool {
	return !slices.ContainsFunc(columns, func(k int) bool {
		return !slices.Contains(t.columns, k) || t.relation.Columns[k] != r.Columns[k]
	})
}

// acquire gives the place of each of r's segments, without a table where the columns are not cached. The tables stay until
// release is called.
func (c *columnCache) acquire(r wire.Relation, columns []int) (places []place, release func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	places = make([]place, len(r.Segments))
	now := time.Now()
	for i, s := range r.Segments {
		if p := c.mu.places[s.Path]; p.table != nil && p.table.has(r, columns) {
			places[i], p.table.used = p, now
			p.table.users++
		}
	}
	return places, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, p := range places {
			if p.table != nil {
				p.table.users--
			}
		}
	}
}

// miss is a part of a scan that was read from Parquet.
type miss struct {
	relation wire.Relation
	segments []wire.Segment
	columns  []int
}

// charge adds the time of one query to the demand for each relation in which it missed.
func (c *columnCache) charge(misses []miss, took time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	charged := map[*demand]bool{}
	for _, m := range misses {
		if m.relation.ID == 0 || len(m.columns) == 0 || c.budget <= 0 || shadowsPlace(m.relation) {
			continue
		}
		d := c.demandFor(m.relation)
		charged[d] = true
		for _, k := range m.columns {
			d.columns[k] = true
		}
		for _, s := range m.segments {
			d.add(s)
		}
	}
	for d := range charged {
		d.spent, d.used = d.spent+took, time.Now()
		if c.due(d) {
			select {
			case c.wake <- struct{}{}:
			default:
			}
		}
	}
}

// shadowsPlace reports whether a file has a column named file_index or file_row_number, which hides DuckDB's own column of that name.
func shadowsPlace(r wire.Relation) bool {
	return slices.ContainsFunc(r.Segments, func(s wire.Segment) bool { return slices.ContainsFunc(s.Columns, wire.IsPlaceColumn) })
}

// demandFor begins a demand with the columns that the relation's hot tables have. The lock is held.
func (c *columnCache) demandFor(r wire.Relation) *demand {
	d := c.mu.demands[r.ID]
	if d == nil || !slices.Equal(d.relation.Columns, r.Columns) {
		d = &demand{relation: wire.Relation{ID: r.ID, Columns: r.Columns}, columns: map[int]bool{}, segments: map[string]wire.Segment{}}
		c.mu.demands[r.ID] = d
		for _, t := range c.tablesOf(d.relation) {
			for _, k := range t.columns {
				d.columns[k] = true
			}
		}
	}
	return d
}

// tablesOf are the hot tables of a relation under this definition, oldest first. The lock is held.
func (c *columnCache) tablesOf(r wire.Relation) []*columnTable {
	return slices.DeleteFunc(slices.Clone(c.mu.tables), func(t *columnTable) bool {
		return t.relation.ID != r.ID || !slices.Equal(t.relation.Columns, r.Columns) || time.Since(t.used) > hotFor
	})
}

func (d *demand) add(s wire.Segment) {
	if _, known := d.segments[s.Path]; !known {
		s.Deleted = ""
		d.segments[s.Path] = s
		d.rows += s.Rows
	}
}

// due reports whether the queries of a demand have taken as long as loading its table will.
func (c *columnCache) due(d *demand) bool {
	values := min(d.rows*int64(len(d.columns)), c.budget/rawValueBytes)
	return d.spent >= loadFixed+time.Duration(values)*loadPerValue
}

// next takes a demand that is due and gives the table to load for it; nil: there is none. The table takes in the relation's newest
// tables that are not much larger, so a growing relation has a logarithmic number of them.
func (c *columnCache) next() *columnTable {
	c.mu.Lock()
	defer c.mu.Unlock()
	room := c.budget
	for _, t := range c.mu.tables {
		if time.Since(t.used) <= hotFor {
			room -= t.bytes
		}
	}
	for id, d := range c.mu.demands {
		if !c.due(d) {
			continue
		}
		delete(c.mu.demands, id)
		most := room / int64(rawValueBytes*len(d.columns))
		for _, older := range slices.Backward(c.tablesOf(d.relation)) {
			serving := c.serving(older)
			if rows := rowsOf(serving); rows > 2*d.rows || d.rows+rows > most {
				break
			}
			for _, s := range serving {
				d.add(s)
			}
		}
		t := &columnTable{relation: d.relation, columns: slices.Sorted(maps.Keys(d.columns))}
		if t.relation.Segments = d.newest(most); len(t.relation.Segments) > 0 {
			return t
		}
	}
	return nil
}

// newest gives the newest segments that still exist, up to a number of rows, oldest first. File names end in a rising number.
func (d *demand) newest(rows int64) []wire.Segment {
	all := slices.SortedFunc(maps.Values(d.segments), func(a, b wire.Segment) int {
		return cmp.Or(cmp.Compare(len(a.Path), len(b.Path)), cmp.Compare(a.Path, b.Path))
	})
	all = slices.DeleteFunc(all, func(s wire.Segment) bool { return removed(s.Path) })
	from := len(all)
	for ; from > 0 && all[from-1].Rows <= rows; from-- {
		rows -= all[from-1].Rows
	}
	return all[from:]
}

func removed(path string) bool {
	_, err := os.Stat(path)
	return os.IsNotExist(err)
}

func rowsOf(segments []wire.Segment) (rows int64) {
	for _, s := range segments {
		rows += s.Rows
	}
	return rows
}

// serving are the segments that queries read from t. The lock is held.
func (c *columnCache) serving(t *columnTable) []wire.Segment {
	return slices.DeleteFunc(slices.Clone(t.relation.Segments), func(s wire.Segment) bool { return c.mu.places[s.Path].table != t })
}

// publish makes queries use a table that is loaded.
func (c *columnCache) publish(t *columnTable) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t.used = time.Now()
	c.mu.tables = append(c.mu.tables, t)
	for i, s := range t.relation.Segments {
		c.mu.places[s.Path] = place{t, i}
	}
	delete(c.mu.demands, t.relation.ID) // it is of queries that ran during the load
}

// evict stops the use of tables whose rows are mostly expired, rewritten or in newer tables, and of the least recently used ones
// over the budget. It gives those among them that no query holds.
func (c *columnCache) evict() (unused []*columnTable) {
	c.mu.Lock()
	paths := slices.Collect(maps.Keys(c.mu.places))
	c.mu.Unlock()
	gone := slices.DeleteFunc(paths, func(path string) bool { return !removed(path) })
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, path := range gone {
		delete(c.mu.places, path)
	}
	maps.DeleteFunc(c.mu.demands, func(_ uint64, d *demand) bool { return time.Since(d.used) > hotFor })
	room := c.budget
	for _, t := range slices.SortedFunc(slices.Values(c.mu.tables), func(a, b *columnTable) int { return b.used.Compare(a.used) }) {
		serving := c.serving(t)
		if t.bytes <= room && 2*rowsOf(serving) >= rowsOf(t.relation.Segments) {
			room -= t.bytes
			continue
		}
		for _, s := range serving {
			delete(c.mu.places, s.Path)
		}
		if t.users == 0 {
			unused = append(unused, t)
		}
	}
	c.mu.tables = slices.DeleteFunc(c.mu.tables, func(t *columnTable) bool { return slices.Contains(unused, t) })
	return unused
}
