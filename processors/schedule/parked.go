package schedule

import "github.com/miracledb/miracledb/internal/delta"

// A task, which computes one view, is parked when its next step waits for the schedule's caller (the driver) and not for another task.
// There are two causes: a table has yet to supply its changes (MarkPending), or the driver delays the slow steps so that they take more
// ticks at once (Withhold). Supply and Release put all parked tasks back into the queue, where Next examines them again.

// MarkPending records that the changes of the tables in the newest tick are not available yet. Their readers take that tick only after Supply.
func (s *Schedule[T]) MarkPending(tables []delta.RelationID) {
	for _, id := range tables {
		s.pendingTicks[id] = append(s.pendingTicks[id], s.newest)
	}
}

// Supply records that each of the tables has delivered the changes of its oldest pending tick.
func (s *Schedule[T]) Supply(tables []delta.RelationID) {
	for _, id := range tables {
		s.pendingTicks[id] = s.pendingTicks[id][1:]
		if len(s.pendingTicks[id]) == 0 {
			delete(s.pendingTicks, id)
		}
	}
	s.unpark()
}

// Withhold delays every slow step that would begin with the tick first or a later tick, until Release.
func (s *Schedule[T]) Withhold(first Tick) { s.withheldFrom = first }

// Release ends Withhold.
func (s *Schedule[T]) Release() {
	s.withheldFrom = never
	s.unpark()
}

func (s *Schedule[T]) unpark() {
	s.ready = append(s.ready, s.parked...)
	s.parked = nil
}

func (s *Schedule[T]) isWithheld(step Step[T]) bool {
	return step.From+1 >= s.withheldFrom && (step.Slow || s.options.IsSlow(step))
}

// FindPendingTable returns a table that has yet to supply changes which an awake task lacks, or 0 if there is none or the task is busy.
func (s *Schedule[T]) FindPendingTable(t *Task[T]) delta.RelationID {
	if t.busy {
		return 0
	}
	return s.findPendingTable(Step[T]{Task: t, From: t.at, To: s.newest})
}

// findPendingTable returns a table that has yet to supply changes which a step needs, or 0.
func (s *Schedule[T]) findPendingTable(step Step[T]) delta.RelationID {
	for in := range s.InputsOf(step) {
		if ticks := s.pendingTicks[in.Relation]; len(ticks) > 0 && ticks[0] <= step.To {
			return in.Relation
		}
	}
	return 0
}
