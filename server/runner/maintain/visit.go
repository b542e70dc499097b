package maintain

import (
	"time"

	"github.com/miracledb/miracledb/processors/schedule"
)

// visit is a function that each view runs on the state that it has at the end of one tick. A checkpoint uses visits to save all views at
// one Position. A task that is behind runs the function in its step to that tick. An idle task has the right state already, and is not
// woken, because queries of its view would then have to wait for it. The function is run for an idle task by visitIdle, or at the start
// of the task's next step if that comes first.
type visit struct {
	tick schedule.Tick
	do   func(*task)
	// remaining counts the tasks that have yet to do the work. done is closed when none is left. The scheduler's mutex guards remaining.
	remaining int
	done      chan struct{}
}

func (v *visit) countDown() {
	v.remaining--
	if v.remaining == 0 {
		close(v.done)
	}
}

// beginVisit adds a tick without changes, at which the task of each view calls the function do. The previous visit must have ended. The
// caller holds the mutex.
func (s *scheduler) beginVisit(do func(*task)) *visit {
	// remaining starts at 1 and is decremented when this method returns, so that done is closed even if there are no views.
	v := &visit{do: do, remaining: 1, done: make(chan struct{})}
	defer v.countDown()
	s.repeatFrame(v, nil)
	v.tick = s.mu.plan.Newest()
	// The tasks that are behind include those of dropped views, which must have finished their last steps too.
	for k := range s.eachAwake {
		if !k.isBackfill() {
			k.visitAhead = v
			v.remaining++
		}
	}
	var idle []*task
	for _, k := range s.mu.byID {
		if !k.scheduled.Awake() {
			k.visitDue = v
			idle = append(idle, k)
			v.remaining++
		}
	}
	if s.mu.started {
		s.workers.Go(func() { s.visitIdle(v, idle) })
	}
	s.dispatch()
	return v
}

// visitIdle runs the function of v for each of the idle tasks in turn, with exclusive use of the task. It skips a task whose next step
// has already taken over that work.
func (s *scheduler) visitIdle(v *visit, idle []*task) {
	for _, k := range idle {
		claimed := false
		err := s.await(s.ctx, func() bool {
			claimed = k.visitDue == v && s.claimLocked(k)
			if claimed {
				k.visitDue = nil
			}
			return k.visitDue != v
		})
		if err != nil {
			return
		}
		if claimed {
			k.doVisit(v)
			s.unclaim(k)
		}
	}
}

// doVisit runs the function of v for a task that was idle when the visit began, and counts the task as done.
func (k *task) doVisit(v *visit) {
	v.do(k)
	k.s.mu.Lock()
	defer k.s.mu.Unlock()
	v.countDown()
}

// passVisit is called when a step of the task has ended at the given tick. It counts the task as done with its pending visit (see the
// type visit) if the step has reached the visit's tick, or if the task has no ticks left. The caller holds the mutex.
func (k *task) passVisit(at schedule.Tick) {
	if v := k.visitAhead; v != nil && (v.tick <= at || !k.scheduled.Awake()) {
		k.visitAhead = nil
		v.countDown()
	}
}

// IsCheckpointBlocked reports whether a checkpoint is waiting for a view that has been behind for longer than a second.
func (r *Views) IsCheckpointBlocked() bool {
	s, now := r.o.scheduler, r.o.Clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := range s.eachAwake {
		isVisited := k.visitAhead != nil || k.visitDue != nil
		if isVisited && !k.behindSince.IsZero() && now.Sub(k.behindSince) > time.Second {
			return true
		}
	}
	return false
}
