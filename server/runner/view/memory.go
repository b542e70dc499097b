package view

import (
	"cmp"
	"context"
	"sync/atomic"
)

// The circuits of all views share one pool of memory, and each view has an account in it for its state and for the working memory of its
// step. This file keeps the account up to date, publishes its sizes for the scheduler, and decides what a step does when the pool is empty
// (tryFreeMemory). The scheduler calls Evict, Suspend and StopForMemory to free memory.

// updateAccount ends a step: it frees the working memory in the view's account, and records the size of the view's state. It
// reports whether the state of all views fits into the pool.
func (v *view) updateAccount() (fits bool) {
	v.recentWorkMemory = max(v.account.Work(), v.recentWorkMemory/2)
	v.account.SetWork(0)
	return v.account.SetState(v.memory())
}

// release frees everything that the view holds apart from its circuit, and returns its memory to the pool.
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
	// Worked estimates the working memory of recent steps.
	// Loaded is the size that the state had when it was loaded from a checkpoint.
	State, Evictable, Releasable, Worked, Loaded atomic.Int64
	// Evicted says that some state is on disk. Spared says that the view is the last to be stopped for lack of memory. Partitioned says that
	// the circuit has partitioned operators.
	Evicted, Spared, Partitioned atomic.Bool
	// needsSmallTicks says that the view is counted in mergeLimiter.smallStepViews. Only the goroutine that owns the task uses this field.
	needsSmallTicks bool
}

// noteMemory publishes the view's memory use in k.Memory, for other goroutines.
func (k *Task) noteMemory() {
	m, v := &k.Memory, cmp.Or(k.v, &view{phase: stopped})
	m.State.Store(int64(v.account.State()))
	m.Evictable.Store(int64(v.evictableBytes()))
	m.Releasable.Store(int64(v.releasableBytes()))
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

// tryFreeMemory tries to free memory for a step that has run out of it, and reports whether the step should ask the pool again. It first moves
// idle state to disk, and then waits for another step to end. If neither helps, a backfill or a verification gives up. A view that serves
// queries exceeds the pool if it may, or else tries again for as long as some other step is not waiting for memory.
func (v *view) tryFreeMemory(ctx context.Context) (again bool) {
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
		v.gaveUpOnMemory = !isLast
		return false
	}
	if v.tryExceedPool(isLast) {
		return true
	}
	return !isLast && ctx.Err() == nil
}

// tryExceedPool lets a step exceed the pool if the step would fit when it ran alone, and reports whether it has done so. It refuses if the step
// may exceed the pool already. Once the pool is exceeded by a quarter, it allows only the last step that could still run (isLast), because
// the other steps would otherwise get their memory only when that step fails.
func (v *view) tryExceedPool(isLast bool) bool {
	a := &v.account
	room := a.Pool.Size - a.Pool.MaxState() - min(a.Pool.Excess(), 0) // what the views' state leaves for working memory
	if a.Spared || a.Work() >= room {
		return false
	}
	if !isLast && a.Pool.Used() > a.Pool.Size+a.Pool.Size/4 {
		return false
	}
	a.Spared = true // until runGuarded returns
	return true
}

// fitState publishes the task's memory use, and then evicts state until that of all views fits.
func (k *Task) fitState(isSlow bool) {
	k.noteMemory()
	k.scheduler.FitState(isSlow)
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

// Suspend frees all memory of the view that can move to disk, even if its next step must read that back. If that fails, the view stops.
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
