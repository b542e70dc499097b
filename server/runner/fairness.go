package runner

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// The log accepts records faster than the applier stores them, and the applier takes the appends of all relations in one order. One fast
// producer could thus put seconds of work ahead of every other write. So while other relations are written and the stores have readers, a
// producer that has many unapplied records waits for the applier. Otherwise the log absorbs the burst, and the applier takes it in fewer,
// larger ticks.
const (
	// maxUnappliedRecords is how many unapplied records a relation may have without its producers waiting.
	maxUnappliedRecords = 4096
	// maxFairnessWait bounds the wait of one append, because the applier may be waiting itself, for disk space or at the start.
	maxFairnessWait = 200 * time.Millisecond
	// fairnessWindow is how recent both a read and a write of another relation must be for a producer to be slowed down.
	fairnessWindow = 10 * time.Second
)

type fairness struct {
	// wasRead is set by each reader, and cleared when a producer notices it.
	wasRead atomic.Bool

	mu struct {
		sync.Mutex
		lastRead time.Time
		// newest is the relation that was written last, at newestAt. othersAt is the last write of any other.
		newest             delta.RelationID
		newestAt, othersAt time.Time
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

// NoteReader says that a client reads the stores, or waits for them. Fast producers may then be slowed down for fairnessWindow. It also ends
// the pause in which the applier gathers small commits, and gives Go spare threads during long work.
func (r *Runner) NoteReader() {
	if f := &r.fairness; !f.wasRead.Load() { // A store by every reader would move the flag between the cores' caches.
		f.wasRead.Store(true)
	}
	workers.NoteRequest()
	r.Hurry()
}

// isAhead reports whether a relation has more than maxUnappliedRecords after the Position applied.
func (f *fairness) isAhead(id delta.RelationID, applied log.Position) bool {
	s := &f.mu
	s.Lock()
	defer s.Unlock()
	for len(s.unapplied) > 0 && s.unapplied[0].ticket.IsSettledAt(applied) {
		done := s.unapplied[0]
		s.unapplied = s.unapplied[1:]
		s.records[done.relation] -= done.records
		if s.records[done.relation] == 0 {
			delete(s.records, done.relation)
		}
	}
	return s.records[id] > maxUnappliedRecords
}

// noteWrites is called by the applier with the appends that it has read.
func (f *fairness) noteWrites(snap *catalog.Snapshot, entries []log.Entry) {
	now := time.Now()
	for i := range entries {
		for _, b := range entries[i].Batches {
			if rel, ok := snap.ByTopic(b.Partition.Topic); ok && rel.IsTableOrStream() {
				f.noteWrite(rel.ID, now)
			}
		}
	}
}

func (f *fairness) noteWrite(id delta.RelationID, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if id != f.mu.newest {
		f.mu.newest, f.mu.othersAt = id, f.mu.newestAt
	}
	f.mu.newestAt = now
}

// mayDelayOthers reports whether a backlog of a relation could delay other clients: within fairnessWindow, another relation was written and the
// stores were read.
func (f *fairness) mayDelayOthers(id delta.RelationID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.wasRead.Swap(false) {
		f.mu.lastRead = time.Now()
	}
	written := f.mu.newestAt
	if id == f.mu.newest {
		written = f.mu.othersAt
	}
	return max(time.Since(f.mu.lastRead), time.Since(written)) < fairnessWindow
}

func (f *fairness) noteProduced(a producedAppend) {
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
	if !f.mayDelayOthers(id) {
		return submit(a)
	}
	r.awaitTurn(ctx, id)
	records := countRecords(a)
	t, err := submit(a)
	if err == nil {
		f.noteProduced(producedAppend{id, records, t})
	}
	return t, err
}

// awaitTurn waits while a relation is far ahead of the applier, for at most maxFairnessWait.
func (r *Runner) awaitTurn(ctx context.Context, id delta.RelationID) {
	deadline := time.Now().Add(maxFairnessWait)
	for {
		r.mu.Lock()
		applied, changed := r.mu.applied, r.mu.changed
		r.mu.Unlock()
		if !r.fairness.isAhead(id, applied) {
			return
		}
		r.Hurry()
		workers.NoteLong() // The load keeps every core busy, so the other clients' requests would wait for a thread at each hand-over.
		select {
		case <-changed:
		case <-time.After(time.Until(deadline)):
			return
		case <-ctx.Done():
			return
		}
	}
}
