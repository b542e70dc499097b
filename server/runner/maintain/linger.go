package maintain

import "time"

// A step rewrites each row of a view that its events touch, however many events touch that row. A fast view would take a burst of events in
// many small steps, and write intermediate states that nobody reads. During such a load the steps that are expected to be slow
// therefore linger, as a Kafka producer does, and then take all the waiting ticks together. The wait ends as soon as a reader finds a view
// missing from its version, so it delays no subscriber and no statement.

// maxLinger bounds the wait. A longer time without ticks ends a load.
const maxLinger = 200 * time.Millisecond

// burst describes the ticks that have followed each other without a break.
type burst struct {
	records  int64
	lastTick time.Time
	// ended exists while the steps linger, and is closed at the end of that wait.
	ended chan struct{}
}

// linger is called after a tick with the given number of records has been added. It delays the slow steps, so that they merge more ticks,
// once enough records have arrived without a break. The caller holds the mutex.
func (s *scheduler) linger(records int64) {
	l, now := &s.mu.burst, time.Now()
	if now.Sub(l.lastTick) > maxLinger {
		l.records = 0
	}
	l.records += records
	l.lastTick = now
	// Lingering is pointless for SQL commits, which get steps of their own, and would delay the statement that waits for a backfill.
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

// startLingeringSteps ends the lingering and starts the withheld steps at once. The caller holds the mutex.
func (s *scheduler) startLingeringSteps() {
	if s.mu.burst.ended != nil {
		s.endLinger()
		s.dispatch()
	}
}

// endLinger lets the next dispatch begin the steps that linger. The caller holds the mutex.
func (s *scheduler) endLinger() {
	if l := &s.mu.burst; l.ended != nil {
		close(l.ended)
		l.ended = nil
		s.mu.plan.Release()
	}
}
