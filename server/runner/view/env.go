package view

import (
	"cmp"
	"context"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/server/runner/watchdog"
)

// A Task maintains one materialized view. This file has everything outside the view that a task may use: the stores and buffers that all
// views share (Env), the scheduler (Place), and the other tasks (Neighbours).

// Env is what the tasks of all views share.
type Env struct {
	tick.Options
	tick.Replay
	Neighbours Neighbours
	Changes    *changes.Buffer
	Store      *viewstore.Store
	Watch      *watchdog.Watchdog
	Merging    mergeLimiter
	// UnsavedRecords counts the log records and input rows that a restart would read again, because no checkpoint covers them yet.
	UnsavedRecords atomic.Int64

	storeCache storeCache
	routes     routes
	// repaired says that the server has run with --without-views since the newest checkpoint.
	repaired bool
	// stops has the Positions at which views had stopped before they were replaced. A replay must stop them there again (stops.go).
	stops map[delta.RelationID][]recordedStop
	// replayEnd is where the log ended at the start. It is zero on a replicated node.
	replayEnd log.Position
}

// Open initializes the rest of an Env whose fields Options, Replay and Neighbours the caller has set.
func (o *Env) Open() (err error) {
	o.Watch = watchdog.New(o.Log)
	o.Merging.start(o.Memory)
	o.Changes = changes.New(changes.Options{Memory: cmp.Or(int64(o.ChangeMemory), o.QueueBytes()), Spill: o.Spill, Retry: o.RetryOnShortage})
	if o.Store, err = viewstore.Open(&o.Options); err != nil {
		return err
	}
	return o.noteRepair()
}

// SharedMemory returns how much of the views' memory pool belongs to no single view. That is the cache for state that was evicted to
// disk.
func (o *Env) SharedMemory() limit.Bytes { return o.storeCache.size() }

// Place is a task's handle on the scheduler. The task calls it during its steps.
type Place interface {
	// NoteCompiled tells the scheduler that the task has compiled a Definition. isRecomputed is true if the view has no incremental form.
	NoteCompiled(isRecomputed bool)
	// LetGo lets the task's input views take their next steps. Until then, an input view whose state the task inspects waits for the task.
	LetGo()
	// IsNewest reports whether a tick is the newest.
	IsNewest(schedule.Tick) bool
	// FitState evicts operator state of any view, this one included, to disk until the state of all views fits into memory. If that is
	// impossible, it stops a view.
	FitState()
	// FitStateAfterStep is FitState for the end of a step, and may leave the work to another goroutine. isSlow says that the step was not
	// expected to be quick, so that it is worth making room for the next one in advance.
	FitStateAfterStep(isSlow bool)
}

// Neighbours is a task's access to the tasks of all views.
type Neighbours interface {
	// Find returns the task of a view in the newest catalog, or nil. List returns all tasks, each after the tasks of its input views.
	Find(delta.RelationID) *Task
	List() []*Task
	// NeedsRoom reports whether the next steps may need more memory than is free.
	NeedsRoom() bool
	// EvictIdle moves the largest state that is not in use to disk, and reports whether there was any.
	EvictIdle() bool
	// AwaitOtherStep waits a limited time for another view's step to end, which may free memory. inStep says that the caller is itself one
	// of the running steps. ended reports that a step has ended, and isLast that all other steps are waiting for memory too.
	AwaitOtherStep(ctx context.Context, inStep bool) (ended, isLast bool)
}
