package schedule

import "github.com/miracledb/miracledb/internal/delta"

// A task, which computes one view, is parked when its next step waits for the schedule's caller (the driver) and not for another task.
// There are two causes: a table has yet to supply its changes (MarkPending), or the driver delays steps so that they take more
// ticks at once (Withhold). Supply and Release put all parked tasks back into the queue, where Next examines them again.

// MarkPending records that the changes of the tables in the newest tick are not available yet. Their readers take that tick only after Supply.
func (s *Schedule[T]) MarkPending(tables []delta.RelationID) {
	for _, id := range tables {
		s.pendingTicks[id] = append(s.pendingTicks[id], s.newest)
	}
}

// Supply records that the changes of each of the tables have become available, for the oldest tick that MarkPending has marked for that table.
func (s *Schedule[T]) Supply(tables []delta.RelationID) {
	for _, id := range tables {
		s.pendingTicks[id] = s.pendingTicks[id][1:]
		if len(s.pendingTicks[id]) == 0 {
			delete(s.pendingTicks, id)
		}
	}
	s.unpark()
}

// Withhold delays, until Release, each step that is not quick and whose first tick is at or after the given tick. The delayed steps can then
// cover more ticks at once.
func (s *Schedule[T]) Withhold(first Tick) { s.withheldFrom = first }

// Release lets the steps that Withhold has delayed run.
func (s *Schedule[T]) Release() {
	s.withheldFrom = never
	s.unpark()
}

func (s *Schedule[T]) unpark() {
	s.ready = append(s.ready, s.parked...)
	s.parked = nil
}

func (s *Schedule[T]) isWithheld(step Step[T]) bool {
	// step.From+1 is the step's first tick.
	return step.From+1 >= s.withheldFrom && step.Queue.Class != Quick
}

// FindPendingTable returns a table that the awake task t reads, and whose changes are not available yet (see MarkPending). It returns 0 if
// there is none, or if the task is running a step or is claimed.
func (s *Schedule[T]) FindPendingTable(t *Task[T]) delta.RelationID {
	if t.busy {
		return 0
	}
	return s.findPendingTable(Step[T]{Task: t, From: t.at, To: s.newest})
}

// findPendingTable returns a table whose changes the step needs and that are not available yet (see MarkPending), or 0 if there is none.
func (s *Schedule[T]) findPendingTable(step Step[T]) delta.RelationID {
	for in := range s.InputsOf(step) {
		if ticks := s.pendingTicks[in.Relation]; len(ticks) > 0 && ticks[0] <= step.To {
			return in.Relation
		}
	}
	return 0
}
