package tick

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// Options are the log, the stores, the callbacks and the settings that both stages of the runner share. Its methods retry the writes that fail
// for lack of disk space or file descriptors.
type Options struct {
	// Stopping is canceled when the runner stops. runner.Open sets it.
	Stopping context.Context
	FS       vfs.FS
	Dir      string // the folder of the checkpoints
	Log      log.Log
	Catalog  *catalog.Catalog
	Tables   *heap.Store // the rows of tables, and rejected records
	Views    *heap.Store // rows of materialized views
	Columnar *columnar.Store
	Mirrors  *columnar.Store // copies by column of the views that DuckDB, the analytical engine, reads
	Versions *views.Latest[*version.Version]
	Clock    clock.Clock
	Spill    *spill.Space // for temporary data that outgrows memory

	// Codec returns a record codec for one version of a table or stream. Each call returns a codec that no other caller shares.
	Codec func(*catalog.Relation) (*ingest.Codec, error)
	// Compile compiles a materialized view's query against a catalog. If the view cannot be maintained incrementally, the program calls the
	// function query to compute the whole result.
	Compile func(rel *catalog.Relation, snap *catalog.Snapshot, query ivm.Query) (*ivm.Program, error)

	// Replicated says that other members of a cluster apply the same log and must compute the same results. The runner then appends to the log
	// only while this member leads, through the handle that it receives in Lead.
	Replicated bool
	// Frozen says that a Replicated log never grows, and ends at the same Position on all members. Its end then counts as a shared cut, which
	// is a Position at which all members compute their views.
	Frozen bool
	// Shard is the node's shard. If the shard resulted from splitting a larger shard, Split says from which shard its stores were copied.
	Shard log.Shard
	Split log.Split
	// MarkTime appends a record with the current time to the log, and does not wait for it. Circuits read no clock, so such records advance
	// their time while nobody writes. freesSpace says that the record lets data expire; it is then appended even on a full disk. MarkTime
	// is for a log that is not Replicated, and is nil if another node writes the log.
	MarkTime func(ctx context.Context, freesSpace bool) error
	// Order appends a record with Orders, such as which rows expire, to a log that is not Replicated. It does not wait for the append. If
	// Order is nil, this node decides no expiration itself, and only carries out the Orders that it reads from the log.
	Order func(context.Context, Orders) (*log.Ticket, error)

	// Applied is called after each tick with the Position up to which the rows of tables have been written.
	Applied func(log.Position)
	// Defined is called for every change of a definition, before the change takes effect.
	Defined func(before, after *catalog.Relation)
	// Rejected is called with the number of records that a table or stream has rejected. Broken is called when a view stops with an error.
	// hasPast says that the view may have rows that cannot be computed from its current inputs.
	Rejected func(rel *catalog.Relation, records int)
	Broken   func(view *catalog.Relation, hasPast bool, cause error)
	// Cascaded, unless it is nil, is called before the applier commits a row that the topic of its table lacks.
	Cascaded func(table delta.RelationID)
	// Damaged, unless it is nil, is called when a view finds damage in its checkpoint or in its state on disk.
	Damaged func(err error)
	// Delayed is called when an operation fails for lack of file descriptors or disk space, and will be retried.
	Delayed func(err error)

	// LargeTick is the number of records from which an append counts as large, so that its changes are not held in memory. The default is
	// 100,000.
	LargeTick int64
	// SlowRows is the number of rows above which a commit is applied in the background. The default is txn.SlowRows.
	SlowRows int
	// Pace is how long the applier pauses while no reader waits, so that small writes accumulate and form one tick. It applies to SQL commits,
	// and to records of topics without a table or keyed stream. On a follower it applies to all appends. The default is 20 ms.
	Pace time.Duration

	// A checkpoint is due after CheckpointInterval or CheckpointRecords, whichever comes first. The defaults are 30 s and a million.
	CheckpointInterval time.Duration
	CheckpointRecords  int64
	// Window is how long undo records are kept for subscribers and for queries of the past. The default is an hour.
	Window time.Duration
	// Holders registers everything that still needs old data, such as log records and undo records. The runner registers its own needs
	// there too, and removes the history that no holder needs.
	Holders *views.Holders
	// ResumePositions has, for each relation in a publication, the Positions from which the publication resumes sending that relation's
	// changes, and under the id 0 those of the replication slots. A replay ends a tick at each of these Positions.
	ResumePositions map[delta.RelationID][]log.Position

	// Memory is the pool that the state and the steps of all views share. If it is nil, there is no limit.
	Memory *limit.Pool
	// EvictAlways moves all state of views to disk after every step, and suspends the stores of that state at each checkpoint. It is for
	// tests.
	EvictAlways bool
	// ChangeMemory limits the memory of the changes that wait for views. The default depends on Memory.
	ChangeMemory limit.Bytes
	// MaxBacklog is the size of one relation's waiting changes, in memory or on disk, beyond which writers wait for the view that lacks them.
	// The default is 4 GiB.
	MaxBacklog limit.Bytes
	// BeforeStep, unless it is nil, is called before a view takes a step or loads its state, and before a background write of a table or
	// stream. Tests use it to slow down that work.
	BeforeStep func(context.Context, delta.RelationID)
	// Sizes are the thresholds at which circuits divide their work. The default depends on Memory.
	Sizes circuit.Sizes
	// AskMembers returns what the members of a cluster have last reported to the leader. It may be nil.
	AskMembers func() Members
	// RecoveryPatience is how long a starting server waits for its views to recover before it serves the tables without them. 0 means that
	// it waits until the views have recovered.
	RecoveryPatience time.Duration
	// WithoutViews runs no view, and leaves their rows and checkpoints for a later start. It is for repairs (view/repair.go).
	WithoutViews bool
	// Rebuild says from which source the missing stores are computed. With any value other than FromLog, Dir has no checkpoint.
	Rebuild Rebuild
}

// Members is what the leader of a cluster takes into account of all members, itself included.
type Members struct {
	// AwaitCuts says that a reader on some member waits for a shared cut, a Position at which all members compute their views. The leader then
	// appends such cuts more often.
	AwaitCuts bool
	// Saved is the lowest result of maintain.Views.Saved among the members, or zero if none has reported one.
	Saved log.Position
}

// Rebuild says how a starting server computes the stores that are missing from its data directory, other than the heap of tables.
type Rebuild uint8

const (
	// FromLog replays the whole log.
	FromLog Rebuild = iota
	// ViewsFromTables replays the log only to bring the existing stores up to date, and computes all views from their inputs' stored rows.
	ViewsFromTables
	// ColumnsFromTables is ViewsFromTables that also fills an empty column store. It reads the rows of streams from the log, and the rows of
	// tables from the heap.
	ColumnsFromTables
)

// MayFollow reports whether another node may be the one that writes the log. If so, this node cannot rely on appending a record itself, for
// example in order to get a new tick.
func (o *Options) MayFollow() bool { return o.Replicated || o.MarkTime == nil }

// RetryWhile calls do until it succeeds, or fails with an error for which isRetryable returns false. It is for temporary shortages, such as of file
// descriptors or disk space. It reports the first failure to Delayed.
func (o *Options) RetryWhile(ctx context.Context, isRetryable func(error) bool, do func() error) error {
	for isReported := false; ; isReported = true {
		err := do()
		if err == nil || !isRetryable(err) {
			return err
		}
		if !isReported {
			o.ReportDelay(err)
		}
		if !clock.Sleep(ctx, retryAfter) {
			return ctx.Err()
		}
	}
}

// RetryOnShortage runs a write that must not fail on a full disk. It waits for space until the runner stops.
func (o *Options) RetryOnShortage(write func() error) error {
	return o.RetryWhile(o.Stopping, vfs.Scarce, write)
}

// RetryColumnWrite calls write again for as long as the column store lacks file descriptors or disk space.
func (o *Options) RetryColumnWrite(ctx context.Context, write func() error) error {
	isRetryable := func(err error) bool { return errs.Is(err, errs.Unavailable) && o.Columnar.Stopped() == nil }
	return o.RetryWhile(ctx, isRetryable, write)
}

// ReportDelay reports the failure of an operation that will be retried.
func (o *Options) ReportDelay(err error) {
	if o.Delayed != nil {
		o.Delayed(err)
	}
}

// ReportDamage reports damage in the state of a view.
func (o *Options) ReportDamage(err error) {
	if o.Damaged != nil {
		o.Damaged(err)
	}
}

// IgnoreShortage returns the error of a flush or a checkpoint, unless its cause is a lack of file descriptors or disk space. It reports such a
// shortage to Delayed and returns nil, because the data on disk is still consistent and the next start only has more to replay.
func (o *Options) IgnoreShortage(err error) error {
	if vfs.Scarce(err) && o.Columnar.Stopped() == nil {
		o.ReportDelay(err)
		return nil
	}
	return err
}

// retryAfter is the pause before RetryWhile tries again.
const retryAfter = time.Second

// ScratchName is the folder beside the checkpoints that holds evicted state and unfinished checkpoints. It is emptied at each start.
const ScratchName = "scratch"

// RetryingSpill returns the space for the temporary data of work that must not fail on a full disk. Its writes wait for space until the
// runner stops.
func (o *Options) RetryingSpill() *spill.Space {
	return o.Spill.With(spill.Terms{Retry: o.RetryOnShortage})
}

// Tally returns a spill.Tally, a multiset that can spill to disk, in the space of RetryingSpill.
func (o *Options) Tally() *spill.Tally { return o.RetryingSpill().NewTally() }

// ScratchDir returns a new random path inside the folder ScratchName. It creates no file.
func (o *Options) ScratchDir() string { return o.FS.PathJoin(o.Dir, ScratchName, rand.Text()) }
