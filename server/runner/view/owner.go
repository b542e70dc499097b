package view

import (
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file has the methods that the scheduler calls on a Task outside its steps: at the server's start and stop, and while the task is
// idle.

// NewTask returns a task without a view. It gets one from Open, from a Definition, or from Backfill.Begin.
func (o *Env) NewTask(place Place) *Task {
	k := &Task{o: o, scheduler: place}
	k.SetLatest(&Outcome{})
	return k
}

// Open compiles a view that exists when the server starts. The view is empty until Restore. SettleStart must follow each of the two.
func (k *Task) Open(rel *catalog.Relation, snap *catalog.Snapshot) error {
	k.v, k.catalog, k.isRecovering = &view{task: k}, snap, true
	if err := k.openStoredRows(rel); err != nil {
		return err
	}
	k.open(rel)
	k.SetLatest(&Outcome{Rel: rel, compiled: k.v.program})
	return nil
}

// SettleStart sets the Outcome and the State in t, which is a step without changes, so that queries and other views can use the view
// before its first real step. It is called after the view was opened, restored from a checkpoint or divided among shards.
func (k *Task) SettleStart(t *Step) (err error) {
	t.task = k
	k.classify(t.Frame.Catalog, t.Frame.Ordered)
	k.linkFinerTiers(t, k.v)
	if t.Outcome, err = k.describeOutcome(t); err != nil {
		return err
	}
	t.State = k.describeState(t.Outcome, t.Frame.Moment.Now)
	k.noteMemory()
	k.Describe()
	// After a shard split, the rows stay unpublished until the first step has committed their division (splitBatch).
	if k.splitBatch != nil {
		return nil
	}
	// The step has a version on a possible replica with nothing to replay, which serves queries before any further step.
	if err := k.publishRows(k.o.Stopping, t); err != nil || t.Version == nil {
		return err
	}
	return k.addToVersion(t)
}

// RunningProgram returns the view's program, or nil unless the view is running.
func (k *Task) RunningProgram() *ivm.Program {
	if k.v == nil || !k.v.isRunning() {
		return nil
	}
	return k.v.program
}

// Computed returns the Position at which the view was last computed from its inputs. It is zero if that has not happened since the server
// started.
func (k *Task) Computed() log.Position { return k.v.computedAt }

// NeedsTick reports whether the view needs a tick at the time now although no rows have arrived. For example, a view that has stopped
// between steps needs one, because only a step publishes the stop. A view that runs its whole query whenever time advances needs one only
// if isPauseOver is true, which lets the caller limit the rate. others gives access to the programs of the input views.
func (k *Task) NeedsTick(now time.Time, isPauseOver bool, others ivm.Running) bool {
	v := k.v
	switch {
	case v == nil:
		return false
	case k.hasUnreportedStop || k.isRetryDue(now) || k.loss.isUnsaved && !k.o.WithoutViews:
		return true
	}
	// The scheduler holds its mutex during this call, so the circuit must not wait for the disk.
	v.mustNotWait = true
	defer func() { v.mustNotWait = false }()
	if v.stopCause != nil || v.phase == waiting {
		return false
	}
	if needsFill := v.isEmpty() && !v.rel.Staged(); needsFill {
		return true
	}
	isRecomputeDue := v.program.ChangesWithClock && isPauseOver
	return isRecomputeDue || v.program.Due(now, others)
}

// Release frees the task's memory after its last step, and reports whether the task has a view. That view can still be saved in a
// checkpoint until Close is called.
func (k *Task) Release() bool {
	if k.splitBatch != nil {
		k.splitBatch.Discard()
		k.splitBatch = nil
	}
	_ = k.Fill.Discard() // The next start removes any rows of the backfill that remain.
	if k.v != nil {
		k.v.releaseMemory()
	}
	return k.v != nil
}

// Close deletes the state that the view has evicted to disk. It is called after Release.
func (k *Task) Close() { k.v.closeStore() }

// A mirror is a columnar copy of a view's rows for DuckDB, the analytical engine. A query that needs the mirror copies the rows in turns,
// which alternate with the view's steps. A turn lasts as long as the view's last step did, but at least minFillTurn and at most
// maxFillTurn, so that a busy view spends about equal time on steps and on copying.
const (
	minFillTurn = 5 * time.Millisecond
	maxFillTurn = 100 * time.Millisecond
)

// FillMirror copies more of the rows of the view id to its columnar copy, for a bounded time, and reports whether rows remain.
func (k *Task) FillMirror(id delta.RelationID, fill *viewstore.MirrorFill) bool {
	return k.v != nil && k.v.rel.ID == id && fill.Continue(k.rows, min(max(k.v.stats.lastStepTime, minFillTurn), maxFillTurn))
}
