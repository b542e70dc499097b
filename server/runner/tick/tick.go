package tick

import (
	"context"
	"slices"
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
//
// The changes of tables are normally in Edits, and the rows of streams are in Streams. Changes that do not fit in memory are left out: Large
// then lists the tables, and Parts reads the rows of the streams. Deferred describes the changes that are still being written in the
// background. Deltas is filled after the applier has passed the tick on.
type Tick struct {
	From, To log.Position
	// Deltas has the changes as Arrow records. JoinStreams adds one entry for each changed stream. The Edits of a table are decoded and added
	// later, and only if a view reads the table.
	Deltas map[delta.RelationID]delta.Delta
	// Edits has the row changes of tables, including the tables of rejected records, in their order. The rows are encoded as in the heap.
	Edits map[delta.RelationID][]heap.Edit
	// Streams has the rows of each stream as a list of Arrow records, until JoinStreams moves them to Deltas. A record may be a row.Loan,
	// whose buffers JoinStreams gives back to their builder for reuse.
	Streams map[delta.RelationID][]arrow.Record
	// Appends says, for each stream, which of its rows came from which append.
	Appends map[delta.RelationID][]columnar.Append
	// Large lists the tables whose changes do not fit in memory. Those changes are not in Edits, and must be read from the heap's undo
	// records.
	Large []*catalog.Relation
	// Parts replaces Streams if the streams' rows do not fit in memory, and is otherwise nil. It reads the rows from the log, and yields
	// them piece by piece. Such a tick has one append.
	// InParts lists the streams for which Parts may yield rows.
	Parts   func(ctx context.Context, yield func(stream delta.RelationID, deltas changes.Deltas) error) error
	InParts []*catalog.Relation
	// PartsBytes is the size of the log records that the function Parts keeps in memory.
	PartsBytes int64
	// Deferred describes the changes of this tick that the applier writes to the heap in a background job, or is nil if there are none. The
	// writes of a table, or of a stream's rejected records, move to the background after a large append, until they have caught up.
	Deferred *DeferredWrite
	// IsLong says that reading Parts or writing Deferred has no bound on its duration, as for a very large commit or a new index.
	IsLong bool
	// Catalog is the catalog at To. Changed lists the definitions that the tick changes. Only its last append can change any.
	Catalog *catalog.Snapshot
	Changed []Definition
	// Erasures are the tick's catalog records that erase all data of a key. OnlyErases says that each other catalog record of the tick defines
	// a materialized view.
	Erasures   []*catalog.Erasure
	OnlyErases bool
	// Restatements change the stored events of streams, in their order and before the tick's own rows.
	Restatements []*catalog.Restatement
	// Declared says that the tick creates a relation over an existing topic, and has read rows from that topic's earlier records. Retention
	// may remove those records before a replay needs them, so the rows must be durable before anybody reads them.
	Declared bool
	// Tables is a snapshot of the tables at To. It is nil during a replay in which the heap is already past the tick.
	Tables  *heap.Snapshot
	Records int64
	// Merged says that the rows come from several appends.
	Merged bool
	// Began is the time of the first append.
	Began time.Time
	// CellStart is the start of the time interval (see columnar.StartOfCell) that contains all of the tick's appends, or 0 if no view's rows
	// expire. Rows that arrive in the same interval expire together. A row of an append-only view gets its time from its step, and a replay
	// may end its steps elsewhere. The row still expires at the same time, provided that no step spans two intervals.
	CellStart int64
	// Span says whether a view may merge the tick with its neighbors. Moment has the tick's time, and the facts from which views compute their
	// watermarks.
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
	// Keys are the relations under which the job is queued, so that their later jobs wait for it. They are Relations, plus the tables for
	// which the job only builds an index.
	Keys []delta.RelationID
	// Declared says that a new relation gets rows from the records that its topic already had: see Tick.Declared.
	Declared bool
	// Job performs the write. Edits and Large have the same meaning as in a Tick, and are set when Job has succeeded.
	Job   *workers.Job
	Edits map[delta.RelationID][]heap.Edit
	Large []*catalog.Relation
	// Written is the heap's background batch. Its snapshot keeps the undo records of the tables in Large readable until Release is called,
	// even if a table is dropped meanwhile.
	Written *heap.Background
	Release func()
}

// Definition is the change of one relation's definition. Before is nil for a new relation, and After is nil for a dropped relation.
type Definition struct{ Before, After *catalog.Relation }

// NeedsAtOnce reports whether a relation's rows in this tick must be stored together with the tick's catalog changes, and so cannot be written
// in the background. That is so in three cases:
//
//   - The tick changes the relation's Generation or its number of columns.
//   - The relation existed before and is not a table, and the tick changes more of its definition than its privileges.
//   - The tick restates the relation, or has Declared set.
func (t *Tick) NeedsAtOnce(id delta.RelationID) bool {
	isNew := false
	for _, d := range t.Changed {
		// The cases without a body are changes that allow a background write: drops, changes of other relations, and changes of privileges.
		switch {
		case d.After == nil || d.After.ID != id:
		case d.Before == nil:
			isNew = true
		case d.After.Kind == catalog.Rejected: // The columns of rejected records never change.
		case d.After.DiffersOnlyInAccess(d.Before):
		case !isNew && d.After.Kind != catalog.Table:
			return true
		case d.Before.Generation != d.After.Generation || len(d.Before.Columns) != len(d.After.Columns):
			return true
		}
	}
	return t.Declared || t.Restates(id)
}

// Restates reports whether the tick changes the stored events of a stream.
func (t *Tick) Restates(id delta.RelationID) bool {
	return slices.ContainsFunc(t.Restatements, func(r *catalog.Restatement) bool { return r.After.ID == id })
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

// Changes gathers the changed rows of one relation, with their weights, while a tick is being built.
type Changes struct {
	Rel     *catalog.Relation
	Rows    *row.Builder
	weights []int64
	// hasWeights is set once a row has a weight other than +1. Until then weights stays empty.
	hasWeights bool
	decoder    EditDecoder
	// Appends says which of a stream's rows came from which append. Growing is set while the applier is in an append that may add rows to the
	// stream (see apply/appends.go).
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

// Add adds one row with its weight, which is +1 for an insert and -1 for a delete.
func (c *Changes) Add(r row.Row, weight int64) {
	// At the first weight other than +1, the earlier rows get their explicit weights.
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
