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

// The state of all views shares one pool of memory. A task that finds the pool short frees memory in three stages:
//
//  1. It evicts the state of the largest views that are not in a step to disk.
//  2. It suspends views, which also moves small states to disk and closes their stores of evicted state.
//  3. If suspending cannot free enough, it stops one view (chooseVictim).

// memoryWaitTimeout is how long a step that lacks memory waits for other steps before it considers overdrawing the pool.
const memoryWaitTimeout = 3 * time.Second

// A view whose state is at most 1/smallShare of the pool is not stopped while a larger view keeps running.
const smallShare = 64

// FitState evicts state to disk until the state in memory fits into the pool, and stops the views that chooseVictim selects if that fails.
// Once the pool is half full, it also evicts in advance to make room for the next steps. A caller whose step is expected to be quick
// (not isSlow) does that only if it has the most evictable state itself.
func (k *task) FitState(isSlow bool) {
	pool, s := k.s.o.Memory, k.s
	if pool == nil {
		return
	}
	for s.isHalfFull() {
		mayEvictInAdvance := isSlow || s.hasMostEvictable(k)
		if !mayEvictInAdvance || !s.NeedsRoom() || !s.evictLargest(k) {
			break
		}
	}
	for pool.Used() > pool.MaxState() {
		all := s.o.SharedMemory() // backfills are not counted, because they check their own memory
		for _, other := range *s.tasks.Load() {
			all += limit.Bytes(other.Memory.State.Load())
		}
		if all <= pool.MaxState() {
			return
		}
		if s.evictLargest(k) {
			continue
		}
		// The state of a task that is in a step is out of reach. That task calls FitState itself afterwards, and may have state to evict then.
		if list := s.findSuspendable(all - pool.MaxState()); list != nil {
			if !s.suspendFirst(list, k) {
				return
			}
			continue
		}
		victim := s.chooseVictim(all)
		if victim == nil || len(s.byEvictable()) > 0 || !s.withTask(victim, k, victim.StopForMemory) {
			return
		}
	}
}

// isHalfFull reports whether the views use half of the memory that the shared cache leaves them. If that cache counted as used, an eviction
// would move little more than half as much, and each one adds a sorted run that the store must search and merge.
func (s *scheduler) isHalfFull() bool {
	return s.o.Memory.Used() > (s.o.Memory.Size+s.o.SharedMemory())/2
}

// isMemoryShort reports whether the running steps have taken much of the memory. The caller holds the mutex, as for estimateBuffers.
func (s *scheduler) isMemoryShort() bool {
	var buffers limit.Bytes
	for _, t := range s.mu.running {
		buffers += t.buffers
	}
	return s.o.Memory.Busy() || buffers > s.o.Memory.Limit()/3
}

// estimateBuffers estimates a slow step's memory outside the pool as four times its input: the input itself, and the output as columns, as
// encoded rows and in the heap's batch. The input counts up to QueueBytes, because a larger one passes in pieces.
func (s *scheduler) estimateBuffers(next schedule.Step[*task]) limit.Bytes {
	const copies = 4
	if !next.Slow {
		return 0
	}
	var input int64
	for in := range s.mu.plan.InputsOf(next) {
		input += changes.SizeOf(s.o.Changes.Range(in.Relation, next.From, next.To))
	}
	return limit.Bytes(copies * min(input, s.o.QueueBytes()))
}

// withTask takes exclusive use of the task k, calls do and gives the task back. It reports false without calling do if k is in use. self is
// the caller's own task, which the caller has already, or nil.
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

// findSuspendable returns the tasks whose suspension frees memory, the largest first. It returns nil unless excess is positive and the tasks
// together can free that much, because a view that must stop anyway should not send all others to disk.
func (s *scheduler) findSuspendable(excess limit.Bytes) []*task {
	if excess <= 0 {
		return nil
	}
	list, sum := s.bySize(func(k *task) int64 { return k.Memory.Releasable.Load() })
	if sum < excess {
		return nil
	}
	return list
}

// suspendFirst suspends the first of some tasks that is not in use, and reports whether there was one.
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

// EvictIdle evicts or suspends one view that is not in use, and reports whether there was one. It implements view.Neighbours.
func (s *scheduler) EvictIdle() bool {
	if s.evictLargest(nil) {
		return true
	}
	return s.o.Memory != nil && s.suspendFirst(s.findSuspendable(s.o.Memory.Excess()), nil)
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
	return s.o.Memory.Used()+3*limit.Bytes(work) > s.o.Memory.Size
}

// chooseVictim returns the view to stop because the state of all views, whose total size is all, is too large. It
// returns nil when no view should be stopped. It prefers the largest view that can be computed again.
//
// A view that is marked as Spared may be impossible to compute again, so it may use the whole pool. It is never stopped for the state that it
// was loaded with: starting the server with too small a budget must not destroy it.
func (s *scheduler) chooseVictim(all limit.Bytes) *task {
	pool := s.o.Memory
	largest := slices.Clone(*s.tasks.Load())
	sizes := map[*task]limit.Bytes{}
	for _, k := range largest {
		sizes[k] = limit.Bytes(k.Memory.State.Load())
	}
	slices.SortStableFunc(largest, func(a, b *task) int { return cmp.Compare(sizes[b], sizes[a]) })
	var last *task // the Spared view that is stopped if no other can be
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

// AwaitOtherStep waits for up to memoryWaitTimeout until another step ends, which may free memory. It returns isLast at once if all other
// steps are waiting too. inStep says that the caller is one of the running steps. It implements view.Neighbours.
func (s *scheduler) AwaitOtherStep(ctx context.Context, inStep bool) (ended, isLast bool) {
	own := 0
	if inStep {
		own = 1
	}
	s.mu.Lock()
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
