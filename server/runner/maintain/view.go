package maintain

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// view is the runtime state of one materialized view. Only one goroutine uses it at a time.
type view struct {
	// task is nil for a view that is only verified.
	task    *task
	o       *options
	rel     *catalog.Relation
	schema  *row.Schema
	program *ivm.Program
	inputs  []delta.RelationID
	flow    *flow
	// definitions are the versions of the relations that the program was compiled with.
	definitions []*catalog.Relation
	// compiled is the definition that the program was compiled from. A rename may have given rel another text since.
	compiled *catalog.Relation
	// synced is false until the circuit has been filled or restored.
	synced bool
	// origin is the reason why the circuit was empty. continued is set when filling the circuit kept stored rows
	// instead of computing them.
	origin    origin
	continued bool
	// keepsClosed is set when the stored rows, if the view is final, are closed windows that filling the circuit must keep.
	keepsClosed bool
	// defined is the Position of the tick in which a new definition emptied the circuit. missed is set when the stored
	// rows that were kept may lack some input: see mayMissInput.
	defined log.Position
	missed  bool
	// agreed is the Position of the tick in which all members of a cluster compute the view.
	agreed log.Position
	// computed is the Position of the tick in which the view was last computed since the start.
	computed log.Position
	// history caches preservesHistory: the view has rows that may not be computable from its inputs again.
	history bool
	// hasOrderedReader is set when a final view or a temporal join reads the view, directly or not.
	hasOrderedReader bool
	// pending is the circuit's result minus the stored rows. It is nil when the two agree, as they do between ticks.
	pending *difference
	// broken is the reason why the view has stopped and is no longer maintained. Its stored rows stay as they were.
	broken  error
	retries bool // see retryLater
	// faults holds the changes to the view's faults that are not in the heap yet. When strict is set, the first fault
	// makes the circuit fail instead.
	faults newFaults
	strict bool
	// hadFaults is set when the view that this view replaces had faults and did not skip them.
	hadFaults bool
	// reading is what the query of a recomputed view reads while its circuit runs.
	reading *reading

	// worked estimates the working memory of recent steps.
	worked limit.Bytes
	// beside is set for a view that serves no query: that of a backfill, or of Verify.
	beside bool
	// unrelieved is set once such a view has waited in vain for other steps to free memory. It does not ask
	// again.
	unrelieved bool
	// ahead is set while the view's definition is not in the log yet.
	ahead bool
	// account tracks the memory of the circuit's state and of the running step. loaded is the size of the state when it
	// was loaded from a checkpoint.
	account limit.Account
	loaded  limit.Bytes
	// watched is the running step, or else the last one.
	watched *watchedStep
	// store has the state that the circuit has evicted; nil while all of it fits into memory.
	store *lsm.Map
	// edition grows whenever the circuit's state may have changed.
	edition int64
	// state is the last result of describeState.
	state *version.State
	// classified is the catalog for which classify has run, and checked the program for which checkInputs has.
	classified *catalog.Snapshot
	checked    *ivm.Program
	// awaitsParts is set for a second stage whose parts have not arrived yet.
	awaitsParts bool

	stepping
	// edits is a change encoded for the heap; its keys and rows point into encoded.
	edits, unsorted []heap.Edit
	encoded         [][]byte
	order           []heap.SortKey
	// origins has, for each edit that adds rows, the index of its row in the delta.
	origins []int
}

// stepping has the arguments of a view's next step, and the result of its last.
type stepping struct {
	// appends counts the appends that have brought rows of streams. The bound on the size of a change holds for each append.
	appends int

	out    delta.Delta
	failed error
	// inEdits says that view.edits holds out. peak is the most working memory that the step has used.
	inEdits bool
	peak    limit.Bytes
}

// open compiles a definition into v. The circuit is empty. A query that does not compile leaves the view broken.
func (v *view) open(o *options, rel *catalog.Relation, snap *catalog.Snapshot) *view {
	v.reset(o, rel)
	v.definitions, v.compiled = appendDefinitionsRead(nil, rel, snap), rel
	v.broken = errs.Guard(func() (err error) {
		if v.program, err = o.Compile(rel, snap, v.query); err != nil {
			return err
		}
		v.inputs = v.program.Circuit.Inputs()
		if err = v.useDisk(); err == nil && o.Replicated { // the view may be older than the cluster
			return v.program.Replicable()
		}
		return err
	})
	return v
}

// reset frees the view's state and makes v a view of the definition rel that has no circuit yet.
func (v *view) reset(o *options, rel *catalog.Relation) {
	v.release()
	*v = view{task: v.task, o: o, rel: rel, schema: rel.RowSchema(), flow: &flow{}, history: v.history, hasOrderedReader: v.hasOrderedReader,
		account: limit.Account{Pool: o.Memory, Spared: v.history}}
}

// computes reports whether the definition rel is of this view and yields the same rows as the view's current
// definition.
func (v *view) computes(rel *catalog.Relation) bool {
	return v.rel.ID == rel.ID && v.rel.SameRows(rel)
}

// isRunning reports whether the view is maintained and its circuit has its state.
func (v *view) isRunning() bool { return v.synced && v.broken == nil }

// isDue reports whether the view is running and its circuit has yet to apply the tick that ends at the Position to.
func (v *view) isDue(to log.Position) bool {
	return v.isRunning() && v.program.Circuit.Position().Less(to)
}

// isRecomputed reports whether the view has no incremental form, so that each step runs its whole query.
func (v *view) isRecomputed() bool { return v.program.Class == ivm.Recompute }

// skip advances the view over a tick that has no rows for it, without a step. It reports false if the tick needs a step
// nevertheless.
func (v *view) skip(m *ivm.Moment, to log.Position) bool {
	if !v.program.Skip(m, to) {
		return false
	}
	v.worked /= 2 // as settle does
	if v.program.Clocked() {
		v.edition++
	}
	return true
}

// step runs the circuit on the deltas, and sets v.out and v.failed. If encode is set, it also encodes the output unless
// that exceeds encodedAtOnce.
func (v *view) step(ctx context.Context, deltas map[delta.RelationID]delta.Delta, to log.Position, m ivm.Moment, encode bool) {
	v.account.ResetPeak()
	v.inEdits = false
	v.failed = v.runGuarded(ctx, func(ctx context.Context) (err error) {
		m.Ahead = v.ahead
		// Steps up to the view's definition are not shared, because a member without a backfill does not take them.
		m.Shared = m.Shared && !v.ahead && v.agreed != to
		v.program.At(m, v.rel.Timing)
		if v.out, err = v.program.Circuit.Step(v.withOverflow(ctx), deltas, to); err != nil || !encode || v.rel.AppendOnly {
			return err
		}
		if size := encodingBytes(v.out); size <= v.o.encodedAtOnce() {
			if err = processors.MeterOf(ctx).Take(int(size)); err == nil {
				v.encode(v.out)
				v.inEdits = true
			}
		}
		return err
	})
	v.peak = v.account.Peak()
	if v.failed == nil && (len(deltas) > 0 || v.out.Len() > 0 || v.program.Timed()) {
		v.edition++
	}
}

// write applies v.edits to the view's rows and indexes in the heap. It relies on each row that the circuit retracts
// being the stored row.
func (v *view) write(b *heap.Batch) error {
	if err := b.Rewrite(v.rel.ID, v.edits); err != nil || len(v.rel.Indexes) == 0 {
		return err
	}
	return v.writeIndexes(b)
}
