package maintain

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/changes"
)

// The operator state of all views shares one pool of memory. After a step, fitState frees memory in three stages:
//
//  1. It evicts state to disk, beginning with the largest view that is not in a step (evictLargest).
//  2. It suspends views, which also moves small states to disk and closes their stores of evicted state (suspendFirst).
//  3. If suspending cannot free enough, it stops one view (chooseVictim).
//
// Each task publishes its sizes in k.Memory: State is its state in memory, Evictable is what an eviction would free, and Releasable is what
// a suspension would free. The state of all views may take MaxState, and the rest of the pool is for the working memory of steps. A step that
// runs out of memory uses EvictIdle, which evicts or suspends one view, and AwaitOtherStep. isMemoryShort tells the scheduler when
// to run fewer steps at once.

// memoryWaitTimeout is how long a step that lacks memory waits for other steps to free some, before it considers exceeding the pool's
// limit.
const memoryWaitTimeout = 3 * time.Second

// A view whose state is at most 1/smallShare of the memory pool is not stopped for lack of memory while a larger view keeps running.
const smallShare = 64

// FitState implements view.Place.
func (k *task) FitState() { k.s.fitState(k, true) }

// FitStateAfterStep implements view.Place. Evicting a large state takes seconds, for which the readers of a small view must not wait. Such a
// view leaves the work to a goroutine. If memory runs out meanwhile, the next steps wait for it: see EvictIdle.
func (k *task) FitStateAfterStep(isSlow bool) {
	s := k.s
	if s.o.Memory == nil || !s.isHalfFull() {
		return
	}
	if isLarge := k.Memory.Evictable.Load() > 0; isLarge || len(s.byEvictable()) == 0 {
		s.fitState(k, isSlow)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.isEvicting || !isSlow && s.o.Memory.Excess() <= 0 {
		return
	}
	s.mu.isEvicting = true
	s.workers.Go(func() {
		s.fitState(nil, isSlow)
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.isEvicting = false
		s.wakeWaiters()
	})
}

// fitState evicts state to disk until the state of all views fits into the memory pool. If that fails, it stops the views that
// chooseVictim selects. k is a task of which the caller has exclusive use, or nil. Once the pool is half full, fitState also evicts in
// advance, to make room for the next steps. If isSlow is false, it does so only if k has the most evictable state.
func (s *scheduler) fitState(k *task, isSlow bool) {
	pool := s.o.Memory
	if pool == nil {
		return
	}
	for s.isHalfFull() {
		mayEvictInAdvance := isSlow || k != nil && s.hasMostEvictable(k)
		if !mayEvictInAdvance || !s.NeedsRoom() || !s.evictLargest(k) {
			break
		}
	}
	for pool.Used() > pool.MaxState() {
		// all is the size of the shared cache plus the state of all views. Backfills publish no size, because they check their own memory.
		all := s.o.SharedMemory()
		resident := all
		for _, other := range *s.tasks.Load() {
			all += limit.Bytes(other.Memory.State.Load())
			resident += limit.Bytes(other.Memory.Resident.Load())
		}
		if all <= pool.MaxState() {
			return
		}
		if s.evictLargest(k) {
			continue
		}
		// Other workers suspend views meanwhile, which changes all but not resident. So only resident may decide that a view must stop.
		if resident <= pool.MaxState() {
			// The state of a task that is running a step cannot be moved from here. That task calls fitState itself after its step.
			list, _ := s.byReleasable()
			if !s.suspendFirst(list, k) {
				return
			}
			continue
		}
		victim := s.chooseVictim(all)
		// No view is stopped while some view still has state to evict, even if that view is in use at the moment.
		if victim == nil || len(s.byEvictable()) > 0 || !s.withTask(victim, k, victim.StopForMemory) {
			return
		}
	}
}

// isHalfFull reports whether the views use more than half of the memory pool, not counting the cache of evicted state on either side. If
// that cache counted as used, evictions would begin sooner and move little more than half as much each. That is costly, because each
// eviction adds a sorted run that the on-disk store must search and merge.
func (s *scheduler) isHalfFull() bool {
	return s.o.Memory.Used() > (s.o.Memory.Size+s.o.SharedMemory())/2
}

// isMemoryShort reports whether the pool is busy, which means that half of its working memory is taken, or whether the buffers of the running
// steps exceed a third of its size. The caller holds the mutex, as for estimateBuffers.
func (s *scheduler) isMemoryShort() bool {
	var buffers limit.Bytes
	for _, t := range s.mu.running {
		buffers += t.buffers
	}
	return s.o.Memory.Busy() || buffers > s.o.Memory.Limit()/3
}

// estimateBuffers estimates the memory that a step uses outside the memory pool, as four times the size of its input. One copy is
// the input itself, and three are the output: as Arrow columns, as encoded rows and in the write batch. The input counts only up to
// QueueBytes, because a larger input is processed in pieces. A quick step has so few rows that it counts as 0.
func (s *scheduler) estimateBuffers(next schedule.Step[*task]) limit.Bytes {
	const copies = 4
	if next.Queue.Class == schedule.Quick {
		return 0
	}
	var input int64
	for in := range s.mu.plan.InputsOf(next) {
		input += changes.SizeOf(s.o.Changes.Range(in.Relation, next.From, next.To))
	}
	return limit.Bytes(copies * min(input, s.o.QueueBytes()))
}

// withTask takes exclusive use of the task k, calls the function do, and gives the task back. If k is in use, it returns false without
// calling do. self is a task of which the caller already has exclusive use, or nil.
func (s *scheduler) withTask(k, self *task, do func()) bool {
	if k != self {
		if !s.tryClaim(k) {
			return false
		}
		defer s.unclaim(k)
	}
	do()
	return true
}

// bySize returns the tasks whose size is not zero, the largest first, and the sum of their sizes.
func (s *scheduler) bySize(sizeOf func(*task) int64) (list []*task, sum limit.Bytes) {
	sizes := map[*task]int64{}
	for _, k := range *s.tasks.Load() {
		if size := sizeOf(k); size > 0 {
			sizes[k] = size
			list = append(list, k)
			sum += limit.Bytes(size)
		}
	}
	slices.SortStableFunc(list, func(a, b *task) int { return cmp.Compare(sizes[b], sizes[a]) })
	return list, sum
}

func (s *scheduler) byEvictable() []*task {
	list, _ := s.bySize(func(k *task) int64 { return k.Memory.Evictable.Load() })
	return list
}

func (s *scheduler) byReleasable() ([]*task, limit.Bytes) {
	return s.bySize(func(k *task) int64 { return k.Memory.Releasable.Load() })
}

// suspendFirst moves all state of one view to disk (Task.Suspend). It chooses the first task in list that is not in use, and reports
// whether there was one.
func (s *scheduler) suspendFirst(list []*task, self *task) bool {
	return slices.ContainsFunc(list, func(k *task) bool { return s.withTask(k, self, k.Suspend) })
}

func (s *scheduler) hasMostEvictable(k *task) bool {
	own := k.Memory.Evictable.Load()
	return own > 0 && !slices.ContainsFunc(*s.tasks.Load(), func(other *task) bool { return other.Memory.Evictable.Load() > own })
}

// evictLargest moves the state of the largest view that is not in use to disk, and reports whether there was such a view. If the eviction
// fails, that view stops. self is the caller's task if its circuit is not running, or nil.
func (s *scheduler) evictLargest(self *task) bool {
	return slices.ContainsFunc(s.byEvictable(), func(k *task) bool { return s.withTask(k, self, k.Evict) })
}

// EvictIdle moves the state of one view that is not in use to disk, and reports whether there was such a view. It implements
// view.Neighbours.
func (s *scheduler) EvictIdle() bool {
	if s.evictLargest(nil) {
		return true
	}
	if s.o.Memory == nil {
		return false
	}
	// There is no point in sending all views to disk if one must be stopped anyway.
	excess := s.o.Memory.Excess()
	list, releasable := s.byReleasable()
	return excess > 0 && releasable >= excess && s.suspendFirst(list, nil)
}

// NeedsRoom reports whether the next steps may need more memory than the pool has free. That is assumed whenever a view
// has evicted state, which its steps must read back.
func (s *scheduler) NeedsRoom() bool {
	var work int64
	for _, k := range *s.tasks.Load() {
		work += k.Memory.Worked.Load()
		if k.Memory.Evicted.Load() {
			return true
		}
	}
	// work estimates the working memory of the views' recent steps, and three times that amount should be free.
	return s.o.Memory.Used()+3*limit.Bytes(work) > s.o.Memory.Size
}

// chooseVictim returns the task of the view to stop because the state of all views does not fit into memory, or nil if no view should be
// stopped. The parameter all is the total size of that state. It prefers the largest view that can be computed again.
//
// A view that is marked as Spared may be impossible to compute again, so it may use the whole pool. It is stopped only if its state has
// grown since it was loaded from a checkpoint, because starting the server with too little memory must not destroy it.
func (s *scheduler) chooseVictim(all limit.Bytes) *task {
	pool := s.o.Memory
	largest := slices.Clone(*s.tasks.Load())
	sizes := map[*task]limit.Bytes{}
	for _, k := range largest {
		sizes[k] = limit.Bytes(k.Memory.State.Load())
	}
	slices.SortStableFunc(largest, func(a, b *task) int { return cmp.Compare(sizes[b], sizes[a]) })
	var last *task // last is the view to stop if no view that can be computed again qualifies.
	for _, k := range largest {
		state, loaded := sizes[k], limit.Bytes(k.Memory.Loaded.Load())
		isLarge := state > pool.Size/smallShare
		hasGrownSinceLoad := state > loaded+loaded/4
		switch {
		case state == 0:
		case !k.Memory.Spared.Load() && (k == largest[0] || isLarge):
			return k
		case last == nil && all > pool.Size && isLarge && hasGrownSinceLoad:
			last = k
		}
	}
	return last
}

// AwaitOtherStep waits for up to memoryWaitTimeout until another step ends, which may free memory. If all other steps are waiting for
// memory too, it returns at once with isLast set. inStep is true if the caller is itself one of the running steps. It implements
// view.Neighbours.
func (s *scheduler) AwaitOtherStep(ctx context.Context, inStep bool) (ended, isLast bool) {
	own := 0
	if inStep {
		own = 1
	}
	s.mu.Lock()
	// Only a running step or a task in exclusive use (a claim) can free memory. There is none if all of them are waiting or are the caller.
	if len(s.mu.running)+s.mu.claims <= s.mu.stepsAwaitingMemory+own {
		s.mu.Unlock()
		return false, true
	}
	s.mu.stepsAwaitingMemory += own
	next := s.nextEnd()
	s.mu.Unlock()
	select {
	case <-next:
		ended = true
	case <-time.After(memoryWaitTimeout):
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.stepsAwaitingMemory -= own
	return ended, false
}
