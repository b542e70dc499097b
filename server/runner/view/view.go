package view

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/server/runner/watchdog"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// view is the runtime state of one materialized view. Only one goroutine uses it at a time.
type view struct {
	// task is nil for a view that is only verified.
	task    *Task
	o       *Env
	rel     *catalog.Relation
	schema  *row.Schema
	program *ivm.Program
	inputs  []delta.RelationID
	stats   *stepStats
	// definitions are the versions of the relations that the program was compiled with.
	definitions []*catalog.Relation
	// compiledFrom is the definition that the program was compiled from. A rename may have given rel another text since.
	compiledFrom *catalog.Relation
	phase        lifePhase
	role         role
	// fillReason is the reason why the circuit was empty. keptStoredRows is set when filling the circuit kept stored rows
	// instead of computing them.
	fillReason     fillReason
	keptStoredRows bool
	// keepsClosedWindows is set when the stored rows, if the view has emit = 'on_window_close', are closed windows that filling the circuit must
	// keep.
	keepsClosedWindows bool
	// discardsRows is set when the stored rows come from a replaced query that preserved no history. Nothing has checked that such rows are
	// valid for the new query, so filling the circuit does not keep them, just as a backfill does not.
	discardsRows bool
	// definedAt is the Position of the tick in which a new definition emptied the circuit. mayLackInput is set when the stored
	// rows that were kept may lack some input: see mayMissInput.
	definedAt    log.Position
	mayLackInput bool
	// sharedFillAt is the Position of the tick in which a new definition, of this view or of an input, has the view computed from its inputs. All
	// members of a cluster compute it in that tick, whereas a lost state is computed again by one member alone.
	sharedFillAt log.Position
	// computedAt is the Position of the tick in which the view was last computed since the start.
	computedAt log.Position
	// keepsHistory caches preservesHistory: the view has rows that may not be computable from its inputs again.
	keepsHistory bool
	// hasOrderedReader is set when a temporal join or a view with emit = 'on_window_close' reads the view, directly or not.
	hasOrderedReader bool
	// pending is the circuit's result minus the stored rows. It is nil when the two agree, as they do between ticks.
	pending *viewstore.Difference
	// stopCause is the reason why the view has stopped, and nil in all other phases.
	stopCause        error
	isRetryScheduled bool // another attempt to compute the stopped view is scheduled: see retryLater
	// faults holds the changes to the view's faults (rows on which its query fails) that are not in the heap yet. When failsOnFault is set, the
	// first fault makes the circuit fail instead.
	faults       pendingFaults
	failsOnFault bool
	// hadFaults is set when the view that this view replaces had rows on which its query failed, and did not skip them.
	hadFaults bool
	// savedTimes is the encoding of the watermarks (ivm.Progress.Times) that was last stored with the view's rows.
	savedTimes []byte
	// reading is what the query of a view without an incremental form reads while its circuit runs.
	reading *viewstore.Reading

	// recentWorkMemory estimates the working memory of recent steps.
	recentWorkMemory limit.Bytes
	// gaveUpOnMemory is set once a backfill or a verification has waited in vain for other steps to free memory. It does not ask again.
	gaveUpOnMemory bool
	// lacksExpired is set when the view has lost its state, and was computed again from inputs that have lost rows.
	lacksExpired bool
	// mustNotWait is set while the scheduler calls NeedsTick with its mutex held. A read of suspended state then fails with errSuspended
	// instead of waiting for the disk.
	mustNotWait bool
	// account tracks the memory of the circuit's state and of the running step. loadedSize is the size of the state when it
	// was loaded from a checkpoint.
	account    limit.Account
	loadedSize limit.Bytes
	// watchedStep is the running step, or else the last one.
	watchedStep *watchdog.Step
	// store has the state that the circuit has evicted. It is nil until the circuit first needs the disk.
	store *lsm.Map
	// stateVersion grows whenever the circuit's state may have changed, so that a checkpoint can reuse the file of an unchanged view.
	stateVersion int64
	// savedReclaims is the value of store.Reclaims at the last checkpoint. If it has changed, the store has freed disk space, and Save must
	// not reuse the old files.
	savedReclaims int64
	// state is the last result of describeState.
	state *version.State
	// classifiedCatalog is the last catalog that classify has seen, and checkedProgram is the last program that checkInputs has accepted.
	classifiedCatalog *catalog.Snapshot
	checkedProgram    *ivm.Program

	stepState
}

// stepState has the arguments of a view's next step, and the result of its last.
type stepState struct {
	// appends counts the appends that have brought rows of streams. The bound on the size of a change holds for each append.
	appends int

	out     delta.Delta
	stepErr error
	// peak is the most working memory that the step has used.
	peak limit.Bytes
}

// hasSameRowsAs reports whether the definition rel is of this view and yields the same rows as the view's current
// definition.
func (v *view) hasSameRowsAs(rel *catalog.Relation) bool {
	return v.rel.ID == rel.ID && v.rel.SameRows(rel)
}

// needsStepTo reports whether the view is running and its circuit has yet to apply the tick that ends at the Position to.
func (v *view) needsStepTo(to log.Position) bool {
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
	v.recentWorkMemory /= 2 // as updateAccount does
	if v.program.Clocked() {
		v.stateVersion++
	}
	return true
}

// step runs the circuit on the deltas, and sets v.out and v.stepErr.
func (v *view) step(ctx context.Context, deltas map[delta.RelationID]delta.Delta, to log.Position, m ivm.Moment) {
	v.account.ResetPeak()
	v.stepErr = v.runGuarded(ctx, func(ctx context.Context) (err error) {
		m.Ahead = v.role == backfilling
		// Shared marks a step that all members of a cluster take. The steps of a backfill and the step of the view's definition do not
		// qualify, because a member that has run no backfill does not take them.
		m.Shared = m.Shared && !m.Ahead && v.sharedFillAt != to
		m.AwaitsCorrection = v.awaitsCorrection() && !m.Ahead && v.sharedFillAt != to
		v.program.At(m, v.rel.Timing)
		v.out, err = v.program.Circuit.Step(v.withOverflow(ctx), deltas, to)
		return err
	})
	v.peak = v.account.Peak()
	if v.stepErr != nil {
		return
	}
	if !v.rel.AppendOnly {
		v.peak = max(v.peak, v.account.Work()+viewstore.EncodingBytes(v.out))
	}
	if mayHaveNewState := len(deltas) > 0 || v.out.Len() > 0 || v.program.Timed(); mayHaveNewState {
		v.stateVersion++
	}
}
