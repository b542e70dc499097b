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
	// task is nil for a view that no task runs, as when it is computed only for a verification or a dry run.
	task    *Task
	o       *Env
	rel     *catalog.Relation
	schema  *row.Schema
	program *ivm.Program
	inputs  []delta.RelationID
	stats   *stepStats
	// definitions are the catalog entries of the relations that the query reads, as they were when the program was compiled.
	definitions []*catalog.Relation
	// compiledFrom is the view's own definition as it was when the program was compiled. The query text in rel may differ, because renaming
	// an object that the query uses rewrites that text.
	compiledFrom *catalog.Relation
	compiledIn   *catalog.Snapshot
	phase        lifePhase
	role         role
	// hasRun is set once the circuit has had its state, and stays set after a stop.
	hasRun bool
	// fillReason is the reason why the circuit had to be computed from all input rows. keptStoredRows is set if that computation kept stored
	// rows instead of computing them again.
	fillReason     fillReason
	keptStoredRows bool
	// keepsClosedWindows matters only for a view with emit = 'on_window_close'. It is set if the stored rows are closed windows, which must
	// be kept when the circuit is computed from its inputs.
	keepsClosedWindows bool
	// discardsRows is set if the stored rows come from a replaced query that kept no results of expired input. Nothing has checked that such
	// rows are valid for the new query, so they are discarded when the new circuit is computed, just as a backfill discards them.
	discardsRows bool
	// definedAt is the Position of the tick in which a new definition emptied the circuit.
	definedAt log.Position
	// lossInFill is what the computation from the inputs has found to be missing. acceptsLoss is set from a definition WITH (discard_expired)
	// until that computation has ended.
	lossInFill  ivm.Loss
	acceptsLoss bool
	// sharedFillAt is the Position of the tick in which the view is computed from its inputs because its definition, or that of an input, has
	// changed. All members of a cluster compute the view in that tick. In contrast, a member that has lost the state computes it alone.
	sharedFillAt log.Position
	// computedAt is the Position at which the view was last computed from its inputs, or zero if that has not happened since the server
	// started.
	computedAt log.Position
	// keepsHistory caches preservesHistory: the view has rows that may not be computable from its inputs again.
	keepsHistory bool
	// keepsExpiredGroups caches mustKeepExpiredGroups.
	keepsExpiredGroups bool
	// hasOrderedReader is set when a temporal join or a view with emit = 'on_window_close' reads the view, directly or not.
	hasOrderedReader bool
	// pending buffers output that has not been written yet, and can spill to disk. It has either the output of a large step, or a newly
	// computed result minus the stored rows. It is nil when the stored rows agree with the circuit, as they do between the steps of a
	// committed view.
	pending *viewstore.Difference
	// stopCause is the reason why the view has stopped, and nil in all other phases.
	stopCause error
	// isRetryScheduled is set if another attempt to compute the stopped view is scheduled: see retryLater.
	isRetryScheduled bool
	// faults buffers the changes to the view's faults (rows on which its query fails) until the step stores them. When failsOnFault is set,
	// the first such row makes the circuit fail instead.
	faults       pendingFaults
	failsOnFault bool
	// hadFaults is set when the view that this view replaces had rows on which its query failed, and did not skip them.
	hadFaults bool
	// savedTimes is the encoding of the watermarks (ivm.Progress.Times) that was last stored with the view's rows.
	savedTimes []byte
	// reading gives access to all rows of the inputs. It is set while the circuit is computed from those rows, and during each step of a view
	// without an incremental form.
	reading *viewstore.Reading
	// drafts has the inputs that a backfill must not read as they are committed (drafts.go).
	drafts map[delta.RelationID]*draft

	// recentWorkMemory estimates the working memory of recent steps.
	recentWorkMemory limit.Bytes
	// gaveUpOnMemory is set once a backfill or a verification has waited in vain for other steps to free memory. It does not wait again.
	gaveUpOnMemory bool
	// mustNotWait is set during Task.NeedsTick, which the scheduler calls with its mutex held. A read of evicted state whose store is closed
	// then fails with errSuspended instead of waiting for the disk.
	mustNotWait bool
	// account tracks the memory of the circuit's state and of the running step. loadedSize is the size of the state when it
	// was loaded from a checkpoint.
	account    limit.Account
	loadedSize limit.Bytes
	// watchedStep is the watchdog's handle on the running step, or else on the last step. The watchdog can cancel a step that is too slow.
	watchedStep *watchdog.Step
	// store has the state that the circuit has evicted. It is nil until the circuit first needs the disk.
	store *lsm.Map
	// stateVersion grows whenever the circuit's state may have changed, so that a checkpoint can reuse the file of an unchanged view.
	stateVersion int64
	// savedReclaims is the value that store.Reclaims had at the last checkpoint. If the value has changed since, the store has freed disk
	// space, and Save must not reuse the last checkpoint's files, which would keep that space taken.
	savedReclaims int64
	// state describes the view to queries. It is the last result of describeState, which reuses it while nothing changes.
	state *version.State
	// classifiedCatalog is the last catalog that classify has seen, and checkedProgram is the last program that checkInputs has accepted.
	classifiedCatalog *catalog.Snapshot
	checkedProgram    *ivm.Program

	stepState
}

// stepState has an argument for the next call of the view's circuit (appends), and the results of the last call (the other fields).
type stepState struct {
	// appends is the number of appends to streams that the step merges. The limit on the size of the step's output is multiplied by it.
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

// needsStepTo reports whether the view is running and its circuit has yet to reach the given Position.
func (v *view) needsStepTo(to log.Position) bool {
	return v.isRunning() && v.program.Circuit.Position().Less(to)
}

// isRecomputed reports whether the view has no incremental form, so that each step runs its whole query.
func (v *view) isRecomputed() bool { return v.program.Class == ivm.Recompute }

// skip moves the circuit to the given Position without running it, for a tick that has no rows for the view. It returns false if the
// circuit must run nevertheless, as when the tick's time changes the result.
func (v *view) skip(m *ivm.Moment, to log.Position) bool {
	if !v.program.Skip(m, to) {
		return false
	}
	// The estimate of working memory decays in a skipped step, as it does in updateAccount after any other step.
	v.recentWorkMemory /= 2
	// A view that depends on the time, as through now(), has a new state even without rows.
	if v.program.Clocked() {
		v.stateVersion++
	}
	return true
}

// setMoment gives the program the time and the options of its next step or fill.
func (v *view) setMoment(m ivm.Moment) {
	v.program.At(m, v.rel.Timing)
	v.program.KeepExpiredGroups(v.keepsExpiredGroups)
}

// step runs the circuit on the deltas, and sets v.out and v.stepErr.
func (v *view) step(ctx context.Context, deltas map[delta.RelationID]delta.Delta, to log.Position, m ivm.Moment) {
	v.account.ResetPeak()
	v.stepErr = v.runGuarded(ctx, func(ctx context.Context) (err error) {
		if err := v.convertDrafts(ctx, deltas); err != nil {
			return err
		}
		if m.Ahead = v.role == backfilling; m.Ahead {
			m.Catalog = v.compiledIn
		}
		// m.Shared marks a step that all members of a cluster take. It is cleared for the steps of a backfill (m.Ahead) and for the step that
		// commits the view's definition (sharedFillAt), because a member that has run no backfill does not take those steps.
		m.Shared = m.Shared && !m.Ahead && v.sharedFillAt != to
		// For the same steps, an event on which the query fails is not kept for a corrected query.
		m.AwaitsCorrection = v.awaitsCorrection() && !m.Ahead && v.sharedFillAt != to
		v.setMoment(m)
		v.out, err = v.program.Circuit.Step(v.withOverflow(ctx), deltas, to)
		return err
	})
	v.peak = v.account.Peak()
	if v.stepErr != nil {
		return
	}
	// The peak also covers the encoding of the output for the key-value store, which follows the circuit's step.
	if !v.rel.AppendOnly {
		v.peak = max(v.peak, v.account.Work()+viewstore.EncodingBytes(v.out))
	}
	if mayHaveNewState := len(deltas) > 0 || v.out.Len() > 0 || v.program.Timed(); mayHaveNewState {
		v.stateVersion++
	}
}
