package route

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/statistics"
	"github.com/miracledb/miracledb/sql/temporary"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// Options are the parts of the server that queries read.
type Options struct {
	Log       log.Log
	Catalog   *catalog.Catalog
	Tables    *temporary.Tables
	Temporary *temporary.Store // rows of temporary tables, which Tables reads too
	Views     *heap.Store      // rows of materialized views
	Versions  *views.Latest[*version.Version]
	Sequencer *txn.Sequencer
	Circuits  Circuits
	// Engine is the analytical engine. Without it, every query goes to the row executor.
	Engine *duck.Engine
	Clock  clock.Clock
	// Codec returns a record codec of a stream, for the caller alone.
	Codec func(*catalog.Relation) (*ingest.Codec, error)
	// WaitApplied waits until the tables' heap has applied p.
	WaitApplied func(ctx context.Context, p log.Position) error
	// AwaitStores calls wait, a function that blocks until the stores have applied something. If they cannot proceed because the disk is
	// full, it ends the wait with an error.
	AwaitStores func(ctx context.Context, wait func(context.Context) error) error
	// Indexed reports whether a heap has all entries of an index.
	Indexed func(in heap.Reader, rel *catalog.Relation, index delta.RelationID) bool
	// ViewQuery binds the query of a materialized view.
	ViewQuery func(*catalog.Relation, *catalog.Snapshot) (plan.Node, error)
	// MergedQuery returns a query that computes a materialized view over sharded streams by merging the partial results that the shards
	// maintain for it (stages.go).
	MergedQuery func(*catalog.Relation, *catalog.Snapshot) (plan.Node, error)
	// HistoryStart returns the oldest time that miracledb.as_of may name. The zero time allows any that the stores have. It may be nil.
	HistoryStart func() time.Time
	// Frozen says that the log never grows.
	Frozen bool
	// QueryMemory is how much memory the row executor may use for one statement before it writes temporary files to Spill.
	QueryMemory limit.Bytes
	Spill       *spill.Space
	// Memory is the memory pool that all statements share, or nil for no limit.
	Memory *limit.Pool
	// Shards is nil outside a sharded cluster. Standby says that another node writes the log.
	Shards  *dist.Cluster
	Standby bool
}

// Circuits is what queries need from server/runner, which maintains the materialized views.
type Circuits interface {
	// Explain describes how a view is maintained; ok is false when it is not running.
	Explain(id delta.RelationID) (text string, ok bool)
	// Mirror requests that a copy of the view is kept in the column store, from the newest version on.
	Mirror(ctx context.Context, id delta.RelationID) error
}

// Version is the state of all stores at one Position. It stays readable until its holder releases it.
type Version = *views.Held[*version.Version]

// Stores is what the queries of all sessions share.
type Stores struct {
	o          Options
	images     imageCache
	statistics *statistics.Cache
	// spillSlots is a semaphore for the scans that copy a row group to a file. Running more of them than there are cores would only take more
	// memory.
	spillSlots chan struct{}
	// applied caches a Position that the tables are known to have reached. Queries check it first, to avoid the mutex that
	// Options.WaitApplied takes.
	applied atomic.Pointer[log.Position]
	sharded atomic.Pointer[shardedStreams]
	mu      struct {
		sync.Mutex
		exported map[string]Version
		exports  int
	}
}

// New returns the Stores of a server.
func New(o Options) *Stores {
	return &Stores{o: o, images: imageCache{maxImageBytes: o.Memory.Limit() / imageShare}, statistics: statistics.NewCache(o.Catalog), spillSlots: make(chan struct{}, workers.Cores())}
}

// Forget frees what is cached of a dropped temporary table.
func (d *Stores) Forget(table delta.RelationID) {
	d.images.forget(table)
	d.statistics.Forget(table)
}

// Analyze discards the cached planner statistics, so that later queries sample their relations again.
func (d *Stores) Analyze() { d.statistics.ForgetAll() }

// Estimate is about how many rows a relation has.
func (d *Stores) Estimate(rel *catalog.Relation) int64 {
	switch {
	case rel.Kind == catalog.Table, rel.Kind == catalog.Rejected:
		return d.tableStats(rel).Rows
	case rel.Kind == catalog.MaterializedView && !rel.AppendOnly:
		return d.o.Views.Stats(rel.ID).Rows
	case rel.OnlyAdds():
		if h, ok := d.o.Versions.NewestWith(rel.ID); ok {
			defer func() { _ = h.Release() }()
			return h.Value.ColumnSize(rel.ID).Rows
		}
	}
	return 0
}

// Size is about how many bytes a relation's rows take.
func (d *Stores) Size(rel *catalog.Relation) int64 {
	switch {
	case rel.Kind == catalog.Table, rel.Kind == catalog.Rejected:
		return d.tableStats(rel).Bytes
	case rel.Kind == catalog.MaterializedView && !rel.AppendOnly:
		return d.o.Views.Stats(rel.ID).Bytes
	case rel.OnlyAdds():
		if h, ok := d.o.Versions.NewestWith(rel.ID); ok {
			defer func() { _ = h.Release() }()
			// An append-only view with indexes has a second copy of its rows in the views' heap, which counts too.
			return h.Value.ColumnSize(rel.ID).Bytes + d.o.Views.Stats(rel.ID).Bytes
		}
	}
	return 0
}

// statsWait bounds how long a request for a table's size waits for acknowledged commits to be applied. The size is only an estimate, so a
// stale one is acceptable.
const statsWait = time.Second

// tableStats counts a table's rows and bytes, acknowledged commits included.
func (d *Stores) tableStats(rel *catalog.Relation) heap.Stats {
	d.awaitSizes(context.Background(), rel)
	return d.o.Tables.Stats(rel.ID)
}

func (d *Stores) awaitSizes(ctx context.Context, tables ...*catalog.Relation) {
	if !d.o.Sequencer.Behind() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, statsWait)
	defer cancel()
	_ = d.o.Sequencer.AwaitAcknowledged(ctx, tables...)
}
