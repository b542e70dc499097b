package tick

import (
	"context"
	"time"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// Tick has the changes that the appends after From, up to and including To, have made.
type Tick struct {
	From, To log.Position
	// Deltas has one entry per changed stream. The Edits that views read are decoded and added later.
	Deltas map[delta.RelationID]delta.Delta
	// Edits has the changes of tables and rejected relations, in their order, with the rows as the heap stores them.
	Edits map[delta.RelationID][]heap.Edit
	// Streams has the rows of streams, in pieces, until JoinStreams moves them to Deltas. A piece may be a row.Loan, whose buffers
	// JoinStreams gives back to their builder for reuse.
	Streams map[delta.RelationID][]arrow.Record
	// Appends divides the rows of a stream's delta among the appends that brought them.
	Appends map[delta.RelationID][]columnar.Append
	// Large lists the keyed tables whose changes do not fit in memory and are stored only in the heap.
	Large []*catalog.Relation
	// Parts replaces Streams if the streams' rows do not fit in memory, and is otherwise nil. It reads the rows from the log, and yields
	// them piece by piece. Such a tick has one append.
	// InParts lists the streams for which Parts may yield rows.
	Parts   func(ctx context.Context, yield func(stream delta.RelationID, deltas changes.Deltas) error) error
	InParts []*catalog.Relation
	// PartsBytes is the size of the records that Parts keeps in memory.
	PartsBytes int64
	// Deferred is the part of the tick that is written in the background. It is nil unless the tick may change a table, or a stream's rejected
	// records, whose writes have moved to the background because of a large append.
	Deferred *DeferredWrite
	// IsLong says that reading Parts or writing Deferred has no bound on its duration, as for a very large commit or a new index.
	IsLong bool
	// Catalog is the catalog at To. Changed lists the definitions that the tick changes. Only its last append can change any.
	Catalog *catalog.Snapshot
	Changed []Definition
	// Erasures are the erasures among the tick's catalog records. OnlyErases says that all its other catalog records define materialized views.
	Erasures   []*catalog.Erasure
	OnlyErases bool
	// Declared says that a new relation got rows from the records that its topic already had. Nothing keeps those records in the log for a
	// replay, so the rows must be durable before anybody reads them.
	Declared bool
	// Tables is a snapshot of the tables at To. It is nil during a replay in which the heap is already past the tick.
	Tables  *heap.Snapshot
	Records int64
	// Merged says that the rows come from several appends.
	Merged bool
	// Began is the time of the first append.
	Began time.Time
	// CellStart is the columnar.StartOfCell of the times of all appends, or 0 if no append-only view has a retention. The rows of such a view
	// are dated by their step, which differs in a replay. They still expire alike if no step leaves its cell.
	CellStart int64
	// Span says whether a view may merge the tick with its neighbors. Moment has the tick's time, and what the views' watermarks need.
	Span   Span
	Moment ivm.Moment
	// Orders are the decisions that the log's writer has recorded in the tick's last append, such as which rows expire.
	Orders Orders
}

// Overhead estimates the memory of a tick without rows.
const Overhead = 1 << 10

// DeferredWrite is the part of a tick that the applier writes in the background.
type DeferredWrite struct {
	// Relations lists the relations that the background write may change. Bytes estimates the memory that the write holds.
	Relations []delta.RelationID
	Bytes     int64
	// Keys are what the write is queued under: Relations, and the tables for which it only fills an index. Later jobs of these wait for it.
	Keys []delta.RelationID
	// Declared says that a new relation gets rows from the records that its topic already had: see Tick.Declared.
	Declared bool
	// Edits and Large are as in a Tick. They are set when Job has succeeded.
	Job   *workers.Job
	Edits map[delta.RelationID][]heap.Edit
	Large []*catalog.Relation
	// Written is the heap's background batch. Its snapshot keeps the undo records of the tables in Large readable until Release is called,
	// even if a table is dropped meanwhile.
	Written *heap.Background
	Release func()
}

// Definition is one change of the catalog.
type Definition struct{ Before, After *catalog.Relation }

// NeedsAtOnce reports whether a relation's rows in this tick must be stored together with the tick's catalog changes, and so cannot be
// written in the background. They must if the tick changes the relation's generation or number of columns, or alters an existing relation
// other than a table beyond its privileges. They also must in any tick that is Declared.
func (t *Tick) NeedsAtOnce(id delta.RelationID) bool {
	isNew := false
	for _, d := range t.Changed {
		switch {
		case d.After == nil || d.After.ID != id:
		case d.Before == nil:
			isNew = true
		case d.After.Kind == catalog.Rejected: // Its columns never change.
		case d.After.DiffersOnlyInAccess(d.Before):
		case !isNew && d.After.Kind != catalog.Table:
			return true
		case d.Before.Generation != d.After.Generation || len(d.Before.Columns) != len(d.After.Columns):
			return true
		}
	}
	return t.Declared
}

// Release releases the tick's deltas and its snapshots.
func (t *Tick) Release() {
	for _, d := range t.Deltas {
		d.Release()
	}
	if t.Tables != nil {
		_ = t.Tables.Close()
	}
	if t.Deferred != nil {
		t.Deferred.Release()
	}
}

// Changes gathers the delta of one relation.
type Changes struct {
	Rel     *catalog.Relation
	Rows    *row.Builder
	weights []int64
	// hasWeights is set once a row has a weight other than +1. Until then weights stays empty.
	hasWeights bool
	decoder    EditDecoder
	// Appends divides a stream's rows among their appends. Growing says that the current append may add rows: see apply/appends.go.
	Appends []columnar.Append
	Growing bool
	// pieces are finished records that precede Rows. rowsInPieces is their number of rows.
	pieces       []arrow.Record
	rowsInPieces int
	Active       bool // the applier has used these Changes in the current tick
}

func NewChanges(rel *catalog.Relation) *Changes {
	return &Changes{Rel: rel, Rows: row.NewBuilder(nil, rel.RowSchema())}
}

// Add notes one row.
func (c *Changes) Add(r row.Row, weight int64) {
	if weight != 1 && !c.hasWeights {
		c.hasWeights = true
		for range c.Rows.Len() {
			c.weights = append(c.weights, 1)
		}
	}
	c.Rows.AppendRow(r)
	if c.hasWeights {
		c.weights = append(c.weights, weight)
	}
}

// Delta returns the rows gathered so far as a delta, and empties c.
func (c *Changes) Delta(from, to log.Position) delta.Delta {
	d := delta.Delta{Relation: c.Rel.ID, From: from, To: to, Rows: c.Rows.NewRecord(), Weights: c.weights}
	c.weights, c.hasWeights = nil, false
	return d
}
