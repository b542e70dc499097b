package maintain

import (
	"time"

	"github.com/miracledb/miracledb/processors/schedule"
)

// visit is a function that each view runs, with the state that it has at one frame (the end of a tick). A checkpoint uses visits to save
// all views at one Position. A task that is behind runs the function in its step to that frame. An idle task has that state already, and is
// not woken, because its readers would then have to wait for it. Its next owner runs the function instead: visitIdle, or a step if that
// comes first.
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

// beginVisit adds a frame at which the task of each view calls do. The previous visit must have ended. The caller holds the mutex.
func (s *scheduler) beginVisit(do func(*task)) *visit {
	v := &visit{do: do, remaining: 1, done: make(chan struct{})} // This call counts too, so that done is closed even without views.
	defer v.countDown()
	s.repeatFrame(v, nil)
	v.tick = s.mu.plan.Newest()
	for k := range s.eachAwake { // A view that is dropped must have finished too.
		if k.Fill == nil {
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

// visitIdle claims each of the idle tasks in turn and runs the visit for it, unless a step of the task has taken the visit over.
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

// doVisit does the work that was due while the task was idle.
func (k *task) doVisit(v *visit) {
	v.do(k)
	k.s.mu.Lock()
	defer k.s.mu.Unlock()
	v.countDown()
}

// passVisit counts the task as done with its pending visit if its step, which has ended at the tick at, has reached the visit's tick, or if
// the task has become idle. The caller holds the mutex.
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
