package maintain

import "time"

// A step rewrites each row of a view that its events touch, however many events touch that row. A fast view would take a burst of events
// in many small steps, and write intermediate states that nobody reads. During a burst, the steps that are not quick therefore
// linger, as a Kafka producer does, and then process all waiting ticks together. The wait ends as soon as a query or a subscriber needs a
// view that is not up to date, so it delays neither.

// maxLinger is the longest time for which steps are delayed in order to merge more ticks. A pause of this length between ticks also ends
// a burst.
const maxLinger = 200 * time.Millisecond

// burst describes the current series of ticks that have followed each other within maxLinger. records counts their log records.
type burst struct {
	records  int64
	lastTick time.Time
	// ended is nil unless steps are being delayed, and is closed at the end of that delay.
	ended chan struct{}
}

// linger is called after a tick with the given number of records has been added. It delays steps, so that they merge more ticks,
// once enough records have arrived without a break. The caller holds the mutex.
func (s *scheduler) linger(records int64) {
	l, now := &s.mu.burst, time.Now()
	if now.Sub(l.lastTick) > maxLinger {
		l.records = 0
	}
	l.records += records
	l.lastTick = now
	// Steps are not delayed after a SQL commit, because commits get steps of their own anyway. Nor are they delayed during a backfill,
	// because a statement is waiting for it.
	if s.mu.newest.hasCommits || len(s.mu.backfills) > 0 {
		s.endLinger()
		return
	}
	if l.ended != nil || l.records < s.o.LargeTick || s.mu.plan.IsIdle() {
		return
	}
	s.mu.plan.Withhold(s.mu.plan.Newest())
	ended, missed := make(chan struct{}), s.o.Versions.NextMiss()
	l.ended = ended
	go s.timeLinger(ended, missed)
}

// timeLinger lets the delayed steps begin after maxLinger, or as soon as a query has to wait for a view. It does nothing if ended is closed
// first.
func (s *scheduler) timeLinger(ended, missed <-chan struct{}) {
	select {
	case <-time.After(maxLinger):
	case <-missed:
	case <-ended:
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.startLingeringSteps()
}

// startLingeringSteps immediately starts the steps that linger has delayed, if there are any. The caller holds the mutex.
func (s *scheduler) startLingeringSteps() {
	if s.mu.burst.ended != nil {
		s.endLinger()
		s.dispatch()
	}
}

// endLinger ends the delay that linger has imposed on steps, so that the next call of dispatch starts them. The caller holds the
// mutex.
func (s *scheduler) endLinger() {
	if l := &s.mu.burst; l.ended != nil {
		close(l.ended)
		l.ended = nil
		s.mu.plan.Release()
	}
}
