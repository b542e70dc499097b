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

// Options are the parts that a Runner drives.
type Options struct {
	// Stopping ends when the runner stops. runner.Open sets it.
	Stopping context.Context
	FS       vfs.FS
	Dir      string // of checkpoints
	Log      log.Log
	Catalog  *catalog.Catalog
	Tables   *heap.Store // rows of tables and rejected relations
	Views    *heap.Store // rows of materialized views
	Columnar *columnar.Store
	Mirrors  *columnar.Store // columns of the views that the analytical engine reads
	Versions *views.Latest[*version.Version]
	Clock    clock.Clock
	Spill    *spill.Space // of tallies

	// Codec gives a record codec of one version of a table or stream, for the caller alone.
	Codec func(*catalog.Relation) (*ingest.Codec, error)
	// Compile compiles a materialized view's query against a catalog; query runs a whole query for a view that has no
	// incremental form.
	Compile func(rel *catalog.Relation, snap *catalog.Snapshot, query ivm.Query) (*ivm.Program, error)

	// Replicated says that other members apply the same log and must give the same answers. The runner then appends only through the handle
	// that Lead gives it.
	Replicated bool
	// Frozen says that a Replicated log never grows, and ends at the same Position on all members. Its end then counts as a shared cut.
	Frozen bool
	// Shard is the node's, and Split says from which larger shard its stores have come.
	Shard log.Shard
	Split log.Split
	// MarkTime submits an event that carries the time into a log that is not Replicated, and does not wait for it; nil: another node writes the log.
	// An event that frees space is appended on a full disk too.
	MarkTime func(ctx context.Context, freesSpace bool) error

	// Applied is told the Position of the tables' heap after each tick.
	Applied func(log.Position)
	// Defined is told every change of a definition, before it takes effect.
	Defined func(before, after *catalog.Relation)
	// Rejected is told how many records could not enter a relation; Broken that a view is no longer maintained, with its
	// version.State.HasPast.
	Rejected func(rel *catalog.Relation, records int)
	Broken   func(view *catalog.Relation, hasPast bool, cause error)
	// Delayed is told what fails for want of file descriptors or space and is tried again.
	Delayed func(err error)

	// LargeTick is how many records take effect with an append whose changes are not held in memory; 0: 100,000.
	LargeTick int64
	// Pace is how long small commits, and the records of topics without a schema, gather for one tick while nobody waits for them; 0: 20 ms.
	Pace time.Duration

	// CheckpointInterval and CheckpointRecords say when a checkpoint is due, whichever comes first; 0: 30 s, a million.
	CheckpointInterval time.Duration
	CheckpointRecords  int64
	// Window is how long undo records are kept for subscriptions and as-of; 0: 1 h.
	Window time.Duration
	// Holders has the other readers that need history. The runner adds its own holds, and removes what nobody needs.
	Holders *views.Holders
	// Cuts are the Positions from which the members of publications go on: a replay ends a tick at each.
	Cuts map[delta.RelationID][]log.Position

	// Memory is what the state and the steps of all views share; nil: there is no limit.
	Memory *limit.Pool
	// EvictAlways moves all state of views to disk after every step, and suspends their stores at each checkpoint. It is for tests.
	EvictAlways bool
	// ChangeMemory is how much of the changes that wait for views stays in memory; 0: as suits Memory.
	ChangeMemory limit.Bytes
	// BeforeStep, unless it is nil, is called before each step of a view, or of a table that is behind. It lets tests make them slow.
	BeforeStep func(context.Context, delta.RelationID)
	// Sizes say when circuits divide their work; zero: as suits Memory.
	Sizes circuit.Sizes
	// OlderMembers reports whether checkpoints must stay readable for a release that knows fewer partitioned operators. It may be nil.
	OlderMembers func() bool
	// RecoveryPatience is how long a start keeps the tables waiting for the views; 0: until they have recovered.
	RecoveryPatience time.Duration
	// WithoutViews runs no view, and leaves their rows and checkpoints for a later start: see view/repair.go.
	WithoutViews bool
	// Rebuild says what missing stores are computed from. Unless it is FromLog, Dir has no checkpoint.
	Rebuild Rebuild
}

// Rebuild is how a start replaces the stores that are missing beside the heap of tables.
type Rebuild uint8

const (
	// FromLog replays the whole log.
	FromLog Rebuild = iota
	// ViewsFromTables replays what the stores that exist lack, and computes all views from their inputs.
	ViewsFromTables
	// ColumnsFromTables also fills an empty column store: streams from the log, and tables from their heap.
	ColumnsFromTables
)

// MayFollow reports whether another node may be the one that writes the log. No append then comes for this node's sake.
func (o *Options) MayFollow() bool { return o.Replicated || o.MarkTime == nil }

// Patient does again what fails for want of what others may give back any moment, as again tells of an error.
func (o *Options) Patient(ctx context.Context, again func(error) bool, do func() error) error {
	for told := false; ; told = true {
		err := do()
		if err == nil || !again(err) {
			return err
		}
		if !told {
			o.ReportDelay(err)
		}
		if !clock.Sleep(ctx, retryAfter) {
			return ctx.Err()
		}
	}
}

// RetryScarce runs a write that must not fail on a full disk. It waits for space until the runner stops.
func (o *Options) RetryScarce(write func() error) error {
	return o.Patient(o.Stopping, vfs.Scarce, write)
}

// RetryColumnWrite calls write again for as long as the column store lacks file descriptors or disk space.
func (o *Options) RetryColumnWrite(ctx context.Context, write func() error) error {
	again := func(err error) bool { return errs.Is(err, errs.Unavailable) && o.Columnar.Stopped() == nil }
	return o.Patient(ctx, again, write)
}

// ReportDelay reports a fault after which the same is tried again.
func (o *Options) ReportDelay(err error) {
	if o.Delayed != nil {
		o.Delayed(err)
	}
}

// retryAfter is how long what failed for want of descriptors or space waits.
const retryAfter = time.Second

// ScratchName is the folder beside the checkpoints for evicted state and unfinished checkpoints. A start empties it.
const ScratchName = "scratch"

// Tally returns a tally for work that must not fail on a full disk. The tally waits for space until the runner stops.
func (o *Options) Tally() *spill.Tally {
	return o.Spill.With(spill.Terms{Retry: o.RetryScarce}).NewTally()
}

// ScratchDir returns a new name in the scratch folder.
func (o *Options) ScratchDir() string { return o.FS.PathJoin(o.Dir, ScratchName, rand.Text()) }

// DatedLog is a log that knows the time of each append.
type DatedLog interface {
	TimeOf(log.Position) (time.Time, error)
}
