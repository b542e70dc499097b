package schedule

import "github.com/miracledb/miracledb/internal/delta"

// Owe says that the changes which some tables have in the newest tick are not known yet. Their readers take that tick after Supply.
func (s *Schedule[T]) Owe(tables []delta.RelationID) {
	for _, id := range tables {
		s.owed[id] = append(s.owed[id], s.newest)
	}
}

// Supply ends the earliest Owe of each table.
func (s *Schedule[T]) Supply(tables []delta.RelationID) {
	for _, id := range tables {
		s.owed[id] = s.owed[id][1:]
		if len(s.owed[id]) == 0 {
			delete(s.owed, id)
		}
	}
	s.unpark()
}

// Withhold keeps the heavy steps from beginning with a tick or a later one, until Release.
func (s *Schedule[T]) Withhold(first Tick) { s.withheld = first }

// Release ends Withhold.
func (s *Schedule[T]) Release() {
	s.withheld = never
	s.unpark()
}

func (s *Schedule[T]) unpark() {
	s.ready = append(s.ready, s.parked...)
	s.parked = nil
}

func (s *Schedule[T]) isWithheld(step Step[T]) bool {
	return step.From+1 >= s.withheld && (step.Heavy || s.o.IsHeavy(step))
}

func (s *Schedule[T]) isOwed(step Step[T]) bool {
	for in := range s.InputsOf(step) {
		if ticks := s.owed[in.Relation]; len(ticks) > 0 && ticks[0] <= step.To {
			return true
		}
	}
	return false
}
