package runner

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// lagPoll is how often a waiting producer checks whether the views have caught up.
const lagPoll = 5 * time.Millisecond

// Throttle bounds the lag of the views of one relation by delaying the relation's producers. It limits the backlog of unprocessed records to
// the number that the views have processed in the last lag/2. A limit on the backlog's age alone would not be enough: by the time the oldest
// record is too old, a fast producer has added hours of work.
type Throttle struct {
	lag time.Duration
	// published returns the Position of the views.
	published func() log.Position
	// hurry is called while a producer waits: see Runner.Hurry.
	hurry func()

	mu struct {
		sync.Mutex
		// waiting are the admitted appends that the views have not processed, and taken are the appends that the views processed recently.
		// waitingRecords and takenRecords count the records in each list.
		waiting, taken               []admittedAppend
		waitingRecords, takenRecords int64
	}
}

type admittedAppend struct {
	ticket  *log.Ticket
	records int64
	// at is the time of admission while the append is in Throttle's list waiting. In the list taken, it is the time at which the views were
	// seen to have processed the append.
	at time.Time
}

// NewThrottle returns a Throttle for an allowed lag.
func NewThrottle(lag time.Duration, published func() log.Position, hurry func()) *Throttle {
	return &Throttle{lag: lag, published: published, hurry: hurry}
}

// Admit is a log.AdmissionHook that waits for the views.
func (t *Throttle) Admit(ctx context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (ticket *log.Ticket, err error) {
	records := countRecords(a)
	for !t.reserve(records, time.Now()) {
		t.hurry()
		if !clock.Sleep(ctx, lagPoll) {
			return nil, ctx.Err()
		}
	}
	defer func() { t.noteSubmitted(ticket, records, time.Now()) }()
	return submit(a)
}

func countRecords(a log.Append) (n int64) {
	for _, pb := range a.Batches {
		for b := range record.Batches(pb.Batch) { // The batches have been validated, so errors are ignored.
			n += int64(b.Count)
		}
	}
	return n
}

// reserve adds an append's records to the backlog, and reports whether it could. It refuses if the backlog is as large as the views' recent
// throughput, or if its oldest append has waited longer than the allowed lag.
func (t *Throttle) reserve(records int64, now time.Time) bool {
	published, s := t.published(), &t.mu
	s.Lock()
	defer s.Unlock()
	for len(s.waiting) > 0 && s.waiting[0].ticket.IsSettledAt(published) {
		// Only producers call reserve, so after they have paused it is unknown when the views processed the append. The views are assumed to
		// have taken no longer than the allowed lag.
		takenAt := slices.MinFunc([]time.Time{now, s.waiting[0].at.Add(t.lag)}, time.Time.Compare)
		done := admittedAppend{records: s.waiting[0].records, at: takenAt}
		s.waiting = s.waiting[1:]
		s.waitingRecords -= done.records
		s.taken = append(s.taken, done)
		s.takenRecords += done.records
	}
	for len(s.taken) > 0 && now.Sub(s.taken[0].at) > t.lag/2 {
		s.takenRecords -= s.taken[0].records
		s.taken = s.taken[1:]
	}
	// The limit is at least 1, so that an empty backlog admits an append even if the views have processed nothing recently.
	isFull := s.waitingRecords >= max(s.takenRecords, 1)
	isOverdue := len(s.waiting) > 0 && now.Sub(s.waiting[0].at) > t.lag
	if isFull || isOverdue {
		return false
	}
	s.waitingRecords += records
	return true
}

// noteSubmitted records the outcome of an append for which reserve has succeeded. ticket is nil if the append was refused.
func (t *Throttle) noteSubmitted(ticket *log.Ticket, records int64, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if ticket == nil {
		t.mu.waitingRecords -= records
	} else {
		t.mu.waiting = append(t.mu.waiting, admittedAppend{ticket, records, now})
	}
}
