package maintain

import (
	"cmp"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
)

// The state of all views shares one pool. A task that finds the pool short claims the tasks with the most state, and evicts it. When nothing
// more can be evicted, one view stops.

// reliefPatience is how long a step that lacks memory waits for other steps before it considers overdrawing the pool.
const reliefPatience = 3 * time.Second

// A view whose state is at most 1/smallShare of the pool is not stopped while a larger view keeps running.
const smallShare = 64

// memoryUse is what other goroutines know of a task's memory, as of its last step.
type memoryUse struct {
	state, evictable, worked, loaded atomic.Int64
	evicted, spared, partitioned     atomic.Bool
	// needsSmallTicks belongs to the task's owner.
	needsSmallTicks bool
}

// noteMemory updates k.memory.
func (k *task) noteMemory() {
	m, v := &k.memory, cmp.Or(k.v, &view{broken: errStopped})
	m.state.Store(int64(v.account.State()))
	m.evictable.Store(int64(v.evictable()))
	m.worked.Store(int64(v.worked))
	m.loaded.Store(int64(v.loaded))
	m.evicted.Store(v.store != nil)
	m.spared.Store(v.account.Spared)
	m.partitioned.Store(v.isRunning() && len(v.program.Partitioned()) > 0)
	if small := v.needsSmallTicks(); small != m.needsSmallTicks {
		m.needsSmallTicks = small
		k.o.merging.countSmall(small)
	}
}

// fitState evicts state to disk until the state in memory fits into the pool, and then stops the views that chooseVictim selects. Unless the
// caller isHeavy, it leaves it to the larger views to make room in advance.
func (k *task) fitState(isHeavy bool) {
	k.noteMemory()
	pool, s := k.o.Memory, k.s
	for pool != nil && pool.Used() > pool.Size/2 && (isHeavy || s.hasMostEvictable(k)) && s.needsRoom() && s.evictLargest(k) {
	}
	for pool != nil && pool.Used() > pool.MaxState() {
		all := k.o.storeCache.size() // backfills are not counted, because they check their own memory
		for _, other := range *s.tasks.Load() {
			all += limit.Bytes(other.memory.state.Load())
		}
		if all <= pool.MaxState() {
			return
		}
		if s.evictLargest(k) {
			continue
		}
		// A task in a step comes here itself, and may have state to evict.
		victim := s.chooseVictim(all)
		if victim == nil || len(s.byEvictable()) > 0 || !s.withTask(victim, k, func() {
			victim.stopView(pool.Exhausted("the view's state", victim.v.account.State()))
		}) {
			return
		}
	}
}

// withTask calls do as the owner of a task with a view, and reports false if somebody else has the task. self is the caller's task, or nil.
func (s *scheduler) withTask(k, self *task, do func()) bool {
	if k != self {
		if !s.tryClaim(k) {
			return false
		}
		defer s.unclaim(k)
	}
	if k.v != nil {
		do()
	}
	k.noteMemory()
	return true
}

// byEvictable returns the tasks that have evictable state, the largest first.
func (s *scheduler) byEvictable() []*task {
	sizes := map[*task]int64{}
	list := slices.DeleteFunc(slices.Clone(*s.tasks.Load()), func(k *task) bool {
		sizes[k] = k.memory.evictable.Load()
		return sizes[k] == 0
	})
	slices.SortStableFunc(list, func(a, b *task) int { return cmp.Compare(sizes[b], sizes[a]) })
	return list
}

func (s *scheduler) hasMostEvictable(k *task) bool {
	own := k.memory.evictable.Load()
	return own > 0 && !slices.ContainsFunc(*s.tasks.Load(), func(other *task) bool { return other.memory.evictable.Load() > own })
}

// evictLargest moves the state of the largest view that is not in use to disk, and reports whether there was such a view. If the eviction
// fails, that view stops. self is the caller's task if its circuit is not running, or nil.
func (s *scheduler) evictLargest(self *task) bool {
	return slices.ContainsFunc(s.byEvictable(), func(k *task) bool {
		return s.withTask(k, self, func() {
			if k.v.evictable() == 0 {
				return
			}
			if err := k.v.evict(); err != nil {
				k.stopView(err)
			}
		})
	})
}

// needsRoom reports whether the next steps may need more memory than the pool has free. That is assumed whenever a view
// has evicted state, which its steps must read back.
func (s *scheduler) needsRoom() bool {
	var work int64
	for _, k := range *s.tasks.Load() {
		work += k.memory.worked.Load()
		if k.memory.evicted.Load() {
			return true
		}
	}
	return s.o.Memory.Used()+3*limit.Bytes(work) > s.o.Memory.Size
}

// chooseVictim returns the view to stop because the state of all views, whose total size is all, is too large. It
// returns nil when no view should be stopped. It prefers the largest view that can be computed again.
//
// A spared view may not be computable again, so it may use the whole pool. It is never stopped for the state that it
// was loaded with: starting the server with too small a budget must not destroy it.
func (s *scheduler) chooseVictim(all limit.Bytes) *task {
	pool, largest, sizes := s.o.Memory, slices.Clone(*s.tasks.Load()), map[*task]limit.Bytes{}
	for _, k := range largest {
		sizes[k] = limit.Bytes(k.memory.state.Load())
	}
	slices.SortStableFunc(largest, func(a, b *task) int { return cmp.Compare(sizes[b], sizes[a]) })
	var last *task
	for _, k := range largest {
		switch state, loaded := sizes[k], limit.Bytes(k.memory.loaded.Load()); {
		case state == 0:
		case !k.memory.spared.Load() && (k == largest[0] || state > pool.Size/smallShare):
			return k
		case last == nil && all > pool.Size && state > pool.Size/smallShare && state > loaded+loaded/4:
			last = k
		}
	}
	return last
}

// relieve tries to free memory for a step of the view that has run out of it. It reports whether the step should ask the pool again.
func (v *view) relieve(ctx context.Context) (again bool) {
	defer v.watched.pause()()
	s := v.o.scheduler
	if s.evictLargest(nil) {
		return true
	}
	if v.unrelieved {
		return false
	}
	ended, isLast := s.awaitOtherStep(ctx, v.task != nil)
	switch {
	case ended:
		return true
	case v.beside:
		v.unrelieved = !isLast
		return false
	}
	return v.overdraw() || !isLast && ctx.Err() == nil
}

// awaitOtherStep waits up to reliefPatience for the end of a step or a claim, which may free memory. isLast says that all other steps are
// waiting for memory too. inStep says that the caller is among the running steps.
func (s *scheduler) awaitOtherStep(ctx context.Context, inStep bool) (ended, isLast bool) {
	own := 0
	if inStep {
		own = 1
	}
	s.mu.Lock()
	if len(s.mu.running)+s.mu.claims <= s.mu.starved+own {
		s.mu.Unlock()
		return false, true
	}
	s.mu.starved += own
	next := s.nextEnd()
	s.mu.Unlock()
	select {
	case <-next:
		ended = true
	case <-time.After(reliefPatience):
	case <-ctx.Done():
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.starved -= own
	return ended, false
}

// overdraw spares a step that would fit if it ran alone, unless the pool is far exceeded.
func (v *view) overdraw() bool {
	a := &v.account
	if a.Spared || a.Work() >= a.Pool.Size-a.Pool.MaxState() || a.Pool.Used() > a.Pool.Size+a.Pool.Size/4 {
		return false
	}
	a.Spared = true // until runGuarded returns
	return true
}

// admit reserves memory for the view's checkpoint, evicting other views if necessary, and reports whether the checkpoint
// should be loaded. It should if it fits, or if the view is spared and so cannot do without it.
func (k *task) admit(size limit.Bytes) bool {
	v := k.v
	for !v.account.SetState(size) && k.s.evictLargest(nil) {
	}
	if v.account.SetState(size) || k.isSpared(v) {
		return true
	}
	// Any other view is computed again from its inputs, and can evict state while that happens.
	if v.rel.Final || v.rel.Temporal || k.o.Replicated {
		k.stopView(k.o.Memory.Exhausted("the view's state", size))
	}
	v.account.SetState(0)
	return false
}
