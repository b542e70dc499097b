package view

import (
	"cmp"
	"context"
	"sync/atomic"
)

// The circuits of all views share one pool of memory, and each view has an account in it for its state and for the working memory of its
// step. This file keeps the account up to date, publishes its sizes for the scheduler, and decides what a step does when the pool is empty
// (tryFreeMemory). The scheduler calls Evict, Suspend and StopForMemory to free memory.

// updateAccount records the view's memory use at the end of a step: it returns the step's working memory to the pool that all views
// share, and charges the pool with the new size of the state. It reports whether the state of all views fits into the pool.
func (v *view) updateAccount() (fits bool) {
	v.recentWorkMemory = max(v.account.Work(), v.recentWorkMemory/2)
	v.account.SetWork(0)
	return v.account.SetState(v.memory())
}

// release deletes the view's evicted state, frees its buffers, and returns its memory to the pool. It leaves the circuit itself alone.
func (v *view) release() {
	v.closeStore()
	v.releaseMemory()
}

func (v *view) releaseMemory() {
	v.pending.Close()
	v.pending = nil
	v.faults.close()
	v.account.Close()
}

// memoryUse is what other goroutines know of a task's memory, as of its last step. The sizes are in bytes.
type memoryUse struct {
	// State is the size of the state in memory. Evictable is how much Evict would free, and Releasable how much Suspend would free.
	// Resident is what would remain after Suspend. Worked estimates the working memory of recent steps.
	// Loaded is the size that the state had when it was loaded from a checkpoint.
	State, Evictable, Releasable, Resident, Worked, Loaded atomic.Int64
	// Evicted is set if some of the state is on disk. Spared is set if the view is among the last to be stopped for lack of memory.
	// Partitioned is set if some operator's state is large enough to be divided into partitions by key.
	Evicted, Spared, Partitioned atomic.Bool
	// needsSmallTicks is set while the view is counted in mergeLimiter.smallStepViews, and so limits how many appends one step may merge.
	// Only the goroutine that owns the task uses this field.
	needsSmallTicks bool
}

// noteMemory publishes the view's memory use in k.Memory, for other goroutines. The status has sizes too, and is refreshed on request.
func (k *Task) noteMemory() {
	k.status.stale.Store(true)
	m, v := &k.Memory, cmp.Or(k.v, &view{phase: stopped})
	m.State.Store(int64(v.account.State()))
	m.Evictable.Store(int64(v.evictableBytes()))
	releasable := v.releasableBytes()
	m.Releasable.Store(int64(releasable))
	m.Resident.Store(int64(v.account.State() - releasable))
	m.Worked.Store(int64(v.recentWorkMemory))
	m.Loaded.Store(int64(v.loadedSize))
	m.Evicted.Store(v.store != nil)
	m.Spared.Store(v.account.Spared)
	m.Partitioned.Store(v.isRunning() && len(v.program.Partitioned()) > 0)
	if small := v.needsSmallTicks(); small != m.needsSmallTicks {
		m.needsSmallTicks = small
		k.o.Merging.countSmall(small)
	}
}

// tryFreeMemory tries to free memory for a step that has run out of it, and reports whether the step should ask the pool again. It first
// evicts the state of an idle view to disk, and otherwise waits for another step to end. If neither helps, a backfill or a verification
// gives up. A view that serves queries exceeds the pool if tryExceedPool allows that. Failing that, it tries again for as long as some
// other step is still working, and so may yet free memory.
func (v *view) tryFreeMemory(ctx context.Context) (again bool) {
	// The watchdog's timer is paused until the function returns, so that the wait does not count as a stalled step.
	defer v.watchedStep.Pause()()
	s := v.o.Neighbours
	if s.EvictIdle() {
		return true
	}
	if v.gaveUpOnMemory {
		return false
	}
	ended, isLast := s.AwaitOtherStep(ctx, v.task != nil)
	switch {
	case ended:
		return true
	case v.role != serving:
		// If other steps were working and none ended in time, later shortages do not wait again.
		v.gaveUpOnMemory = !isLast
		return false
	}
	if v.tryExceedPool(isLast) {
		return true
	}
	return !isLast && ctx.Err() == nil
}

// tryExceedPool allows the running step to exceed the memory pool, provided that the step would fit if it ran alone. The permission is the
// account's flag Spared, under which a request for memory fails only if this view alone exceeds the pool. tryExceedPool reports whether it
// has newly set the flag, and so returns false if the flag is set already.
//
// Once the pool is exceeded by a quarter, the permission is given only if isLast is true, which means that all other steps are waiting
// for memory. Those steps would otherwise get their memory only when this step fails.
func (v *view) tryExceedPool(isLast bool) bool {
	a := &v.account
	// room is the part of the pool that is left for working memory: the pool's size minus the state of all views, which counts only up to
	// MaxState. Excess is negative while that state is below MaxState.
	room := a.Pool.Size - a.Pool.MaxState() - min(a.Pool.Excess(), 0)
	if a.Spared || a.Work() >= room {
		return false
	}
	if !isLast && a.Pool.Used() > a.Pool.Size+a.Pool.Size/4 {
		return false
	}
	a.Spared = true // runGuarded resets this when the work ends.
	return true
}

// fitState publishes the task's memory use, and then has the scheduler evict state to disk until the state of all views fits into memory.
func (k *Task) fitState() {
	k.noteMemory()
	k.scheduler.FitState()
}

// Evict moves the view's state to disk. If that fails, the view stops.
func (k *Task) Evict() {
	defer k.noteMemory()
	if k.v == nil || k.v.evictableBytes() == 0 {
		return
	}
	if err := k.v.evict(); err != nil {
		k.stopView(err)
	}
}

// Suspend moves the view's state to disk, however small it is, and closes the on-disk store to free that store's memory too. The next
// step must then reopen the store. If the suspension fails, the view stops.
func (k *Task) Suspend() {
	defer k.noteMemory()
	if k.v == nil || k.v.releasableBytes() == 0 {
		return
	}
	if err := k.v.suspend(); err != nil {
		k.stopView(err)
	}
}

// StopForMemory stops the view because the state of all views is too large.
func (k *Task) StopForMemory() {
	defer k.noteMemory()
	if k.v != nil {
		k.stopView(k.o.Memory.Exhausted("the view's state", k.v.account.State()))
	}
}
