package schedule

import (
	"slices"
	"sort"

	"github.com/miracledb/miracledb/internal/delta"
)

// Class says how long a step is expected to take.
type Class uint8

// These are the classes of steps.
const (
	Quick Class = iota
	Medium
	Slow
)

// Queue names the queue in which a step waits for its turn. The queues take turns, so the many views of one busy table delay a view of
// another table no more than a single view would. All quick steps share the zero Queue, which comes first.
type Queue struct {
	Class Class
	// Origin is the table or stream whose changes have caused the step.
	Origin delta.RelationID
}

// waiting has the tasks in one queue, in the order of their ranks.
type waiting[T any] struct {
	queue Queue
	tasks []*Task[T]
}

func (s *Schedule[T]) enqueue(t *Task[T]) {
	if !t.queued {
		t.queued = true
		s.ready = append(s.ready, t)
	}
}

// push lets a step that is not quick wait in its queue.
func (s *Schedule[T]) push(step Step[T]) {
	t, queue := step.Task, step.Queue
	t.waitsIn = queue
	if s.options.Rank != nil {
		t.rank = s.options.Rank(step)
	}
	i := slices.IndexFunc(s.queues, func(w waiting[T]) bool { return w.queue == queue })
	if i < 0 {
		i = len(s.queues)
		s.queues = append(s.queues, waiting[T]{queue: queue})
	}
	tasks := s.queues[i].tasks
	place := sort.Search(len(tasks), func(n int) bool { return tasks[n].rank > t.rank })
	s.queues[i].tasks = slices.Insert(tasks, place, t)
}

// pop removes the first task from the first queue for which hasRoom is true, and moves that queue to the back. The task is nil if there is none.
func (s *Schedule[T]) pop(hasRoom func(Queue) bool) (*Task[T], Queue) {
	if len(s.ready) > 0 && hasRoom(Queue{}) {
		t := s.ready[0]
		s.ready = s.ready[1:]
		return t, Queue{}
	}
	i := slices.IndexFunc(s.queues, func(w waiting[T]) bool { return hasRoom(w.queue) })
	if i < 0 {
		return nil, Queue{}
	}
	first := s.queues[i]
	s.queues = slices.Delete(s.queues, i, i+1)
	if len(first.tasks) > 1 {
		s.queues = append(s.queues, waiting[T]{first.queue, first.tasks[1:]})
	}
	first.tasks[0].waitsIn = Queue{}
	return first.tasks[0], first.queue
}

// WaitsIn returns the queue in which the task waits for its turn. ok is false if there is none, or if the task's next step may be quick.
func (t *Task[T]) WaitsIn() (queue Queue, ok bool) { return t.waitsIn, t.waitsIn != Queue{} }

// Waiting reports whether a task waits in the queue of quick steps, and whether one waits in another queue.
func (s *Schedule[T]) Waiting() (quick, other bool) { return len(s.ready) > 0, len(s.queues) > 0 }

// chooseQueue returns the queue of a step that has left step.Queue. A step only moves to a slower class, so it waits in each at most once.
func (s *Schedule[T]) chooseQueue(step Step[T]) Queue {
	if step.Queue.Class == Slow {
		return step.Queue
	}
	if needed := s.options.Classify(step); needed.Class > step.Queue.Class {
		return needed
	}
	return step.Queue
}

// Next begins a step and returns it, or reports false if no step can run now. hasRoom says from which queues the caller accepts a step. If the
// step ends at a tick that Options.StopAfter has returned, StopAfter must keep returning that tick until the caller calls Finish.
func (s *Schedule[T]) Next(hasRoom func(Queue) bool) (Step[T], bool) {
	for {
		t, queue := s.pop(hasRoom)
		if t == nil {
			return Step[T]{}, false
		}
		// The task can leave the queue. If it is busy because of a Claim, Unclaim queues it again.
		if !t.awake || t.busy {
			t.queued = false
			continue
		}
		step := Step[T]{Task: t, From: t.at, To: s.findEnd(t), Queue: queue}
		// t.queued stays set until the step begins, also while the task waits for another task or is parked.
		if other := s.findBlocker(step); other != nil {
			other.blocked = append(other.blocked, t)
			continue
		}
		if s.findPendingTable(step) != 0 {
			s.parked = append(s.parked, t)
			continue
		}
		step.Queue = s.chooseQueue(step)
		switch {
		case s.isWithheld(step):
			s.parked = append(s.parked, t)
		case step.Queue != queue:
			s.push(step)
		default:
			t.busy, t.queued = true, false
			return step, true
		}
	}
}
