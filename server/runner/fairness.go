package runner

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
)

// The log accepts records faster than the applier stores them, and the applier takes the appends of all relations in one order. One fast
// producer could thus put seconds of work ahead of every other write. So while the stores have readers, a producer that has many unapplied
// records waits for the applier. Without readers the log absorbs the burst, and the applier takes it in fewer, larger ticks.
const (
	// fairRecords is how many unapplied records a relation may have without its producers waiting.
	fairRecords = 4096
	// fairPatience bounds the wait of one append, because the applier may be waiting itself, for disk space or at the start.
	fairPatience = 200 * time.Millisecond
	// readersLast is how long after a read the stores count as having readers.
	readersLast = 10 * time.Second
)

type fairness struct {
	// wasRead is set by each reader, and cleared when a producer notices it.
	wasRead atomic.Bool

	mu struct {
		sync.Mutex
		lastRead time.Time
		// unapplied are the produced appends that the applier has not passed, and records sums them by relation.
		unapplied []producedAppend
		records   map[delta.RelationID]int64
	}
}

type producedAppend struct {
	relation delta.RelationID
	records  int64
	ticket   *log.Ticket
}

// NoteReader says that a client reads the stores, or waits for them. It includes Hurry.
func (r *Runner) NoteReader() {
	if f := &r.fairness; !f.wasRead.Load() { // A store by every reader would move the flag between the cores' caches.
		f.wasRead.Store(true)
	}
	r.Hurry()
}

// isAhead reports whether a relation has more than fairRecords after the Position applied.
func (f *fairness) isAhead(id delta.RelationID, applied log.Position) bool {
	s := &f.mu
	s.Lock()
	defer s.Unlock()
	for len(s.unapplied) > 0 && (!applied.Less(s.unapplied[0].ticket.Position) || log.Failed(s.unapplied[0].ticket) != nil) {
		done := s.unapplied[0]
		s.unapplied = s.unapplied[1:]
		s.records[done.relation] -= done.records
		if s.records[done.relation] == 0 {
			delete(s.records, done.relation)
		}
	}
	return s.records[id] > fairRecords
}

func (f *fairness) hasReaders() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.wasRead.Swap(false) {
		f.mu.lastRead = time.Now()
	}
	return time.Since(f.mu.lastRead) < readersLast
}

func (f *fairness) note(a producedAppend) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.records == nil {
		f.mu.records = map[delta.RelationID]int64{}
	}
	f.mu.unapplied = append(f.mu.unapplied, a)
	f.mu.records[a.relation] += a.records
}

// AdmitFairly submits a produced append of a table or stream, once it would not keep the writes of other relations waiting for long.
func (r *Runner) AdmitFairly(ctx context.Context, id delta.RelationID, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
	f := &r.fairness
	if !f.hasReaders() {
		return submit(a)
	}
	r.awaitTurn(ctx, id)
	records := countRecords(a)
	t, err := submit(a)
	if err == nil {
		f.note(producedAppend{id, records, t})
	}
	return t, err
}

// awaitTurn waits until a relation is no longer far ahead of the applier, for at most fairPatience.
func (r *Runner) awaitTurn(ctx context.Context, id delta.RelationID) {
	deadline := time.Now().Add(fairPatience)
	for {
		r.mu.Lock()
		applied, changed := r.mu.applied, r.mu.changed
		r.mu.Unlock()
		if !r.fairness.isAhead(id, applied) {
			return
		}
		r.Hurry()
		select {
		case <-changed:
		case <-time.After(time.Until(deadline)):
			return
		case <-ctx.Done():
			return
		}
	}
}
