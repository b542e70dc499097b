package tick

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// Tick is what the appends in (from, to] did.
type Tick struct {
	From, To log.Position
	// Deltas has one entry per changed table, stream and rejected relation.
	Deltas map[delta.RelationID]delta.Delta
	// Keys holds the heap key of each row of a table's delta.
	Keys map[delta.RelationID][][]byte
	// Appends divides the rows of a stream's delta among the appends that brought them.
	Appends map[delta.RelationID][]columnar.Append
	// Large are the keyed tables whose changes are in the heap alone: too many for memory. The tick is one append.
	Large []*catalog.Relation
	// Bulk is that append, when SQL has committed it in pieces: its rows of streams are in the log alone.
	Bulk log.Entry
	// Catalog is the catalog at to; changed lists what its records did, which only the last append of a tick has.
	Catalog *catalog.Snapshot
	Changed []Definition
	// Declared says that a relation got rows from the history of its topic. No pin keeps those records for a replay.
	Declared bool
	// Tables is the heap of tables at to; nil when the heap was ahead of the tick (replay).
	Tables  *heap.Snapshot
	Records int64
	// Merged says that several appends have brought the rows.
	Merged bool
	Moment ivm.Moment
	// Orders are those of the shared cut at which the tick ends.
	Orders Orders
}

// Definition is one change of the catalog.
type Definition struct{ Before, After *catalog.Relation }

func (t *Tick) Release() {
	for _, d := range t.Deltas {
		d.Release()
	}
	if t.Tables != nil {
		_ = t.Tables.Close()
	}
}

// Changes gathers the delta of one relation.
type Changes struct {
	Rel     *catalog.Relation
	Rows    *row.Builder
	weights []int64
	Keys    [][]byte // of a keyed relation
	// retracts is set once a row has another weight than +1: until then weights are all +1 and not kept.
	retracts bool
	Decoded  row.Row // scratch
	// Appends and growing are a stream's: see streamappends.go.
	Appends []columnar.Append
	Growing bool
	Active  bool // the applier has asked for it in the current tick
}

func NewChanges(rel *catalog.Relation) *Changes {
	return &Changes{Rel: rel, Rows: row.NewBuilder(nil, rel.RowSchema())}
}

// Add notes one row; key is its heap key, nil for an append-only relation.
func (c *Changes) Add(key []byte, r row.Row, weight int64) {
	if weight != 1 && !c.retracts {
		c.retracts = true
		for range c.Rows.Len() {
			c.weights = append(c.weights, 1)
		}
	}
	c.Rows.AppendRow(r)
	if key != nil {
		c.Keys = append(c.Keys, key)
	}
	if c.retracts {
		c.weights = append(c.weights, weight)
	}
}

// Change notes that a row became another; nil: there is none.
func (c *Changes) Change(key []byte, before, now row.Row) {
	if before != nil {
		c.Add(key, before, -1)
	}
	if now != nil {
		c.Add(key, now, 1)
	}
}

func (c *Changes) Delta(from, to log.Position) delta.Delta {
	d := delta.Delta{Relation: c.Rel.ID, From: from, To: to, Rows: c.Rows.NewRecord(), Weights: c.weights}
	c.weights, c.retracts, c.Keys = nil, false, nil
	return d
}

// TakeAppends moves the appends of a stream's rows to the tick.
func (t *Tick) TakeAppends(c *Changes) {
	if len(c.Appends) == 0 {
		return
	}
	if t.Appends == nil {
		t.Appends = map[delta.RelationID][]columnar.Append{}
	}
	t.Appends[c.Rel.ID], c.Appends = c.Appends, nil
}
