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

// This file applies backpressure to fast producers. The log accepts records faster than the applier writes them to the stores, and the applier
// processes the appends of all relations in one order. One fast producer could thus put seconds of work ahead of every other write. A producer
// with many unapplied records therefore waits for the applier, but only while other relations are being written and the stores have readers.
// Its large batches are then written in the background, one at a time. At other times the log absorbs the burst, and the applier processes it
// in fewer, larger ticks.
const (
	// maxUnappliedCost is how much a relation's unapplied records may cost without its producers waiting: see apply.Applier.RecordCost.
	maxUnappliedCost = 4 << 20
	// maxFairnessWait bounds how long one append waits for the applier, because the applier itself may be blocked, by a full disk or during
	// the server's start.
	maxFairnessWait = 200 * time.Millisecond
	// A producer is slowed down only if, within the last fairnessWindow, a client has read the stores and another relation has been written.
	fairnessWindow = 10 * time.Second
	// A stream's events cost so little that several batches may be unapplied, which saves syncs. While another relation was written within
	// busyWindow, the latency of those writes matters more, and each record costs at least busyCost.
	busyWindow = time.Second
	busyCost   = 1024
)

// fairness tracks the recent reads and writes, and each relation's unapplied records, from which AdmitFairly decides whether a producer waits.
type fairness struct {
	// wasRead is set whenever a client reads the stores. mayDelayOthers clears it, and records the time in lastRead.
	wasRead atomic.Bool
	// findJobs is maintain.Views.FindAwaited.
	findJobs func([]*catalog.Record, []delta.RelationID) []*workers.Job
	// costOf is apply.Applier.RecordCost.
	costOf func(log.TopicID) int64

	mu struct {
		sync.Mutex
		lastRead time.Time
		// newest is the relation that was written last, at the time newestAt. othersAt is the time of the last write to any other relation.
		newest             delta.RelationID
		newestAt, othersAt time.Time
		// unapplied are the producers' appends that the applier has yet to apply, oldest first. cost sums their costs for each
		// relation.
		unapplied []producedAppend
		cost      map[delta.RelationID]int64
	}
}

type producedAppend struct {
	relation delta.RelationID
	cost     int64
	ticket   *log.Ticket
}

// NoteReader records that a client reads the stores, or waits for them. Fast producers may then be slowed down for fairnessWindow. It also
// ends the pause in which the applier lets small commits accumulate, and gives the Go scheduler extra threads while long computations run.
func (r *Runner) NoteReader() {
	if f := &r.fairness; !f.wasRead.Load() { // Writing the flag on every call would make the cores contend for its cache line.
		f.wasRead.Store(true)
	}
	workers.NoteRequest()
	r.Hurry()
}

// isAhead reports whether a relation's unapplied records cost more than maxUnappliedCost. applied is the applier's Position.
func (f *fairness) isAhead(id delta.RelationID, applied log.Position) bool {
	s := &f.mu
	s.Lock()
	defer s.Unlock()
	for len(s.unapplied) > 0 && s.unapplied[0].ticket.IsSettledAt(applied) {
		done := s.unapplied[0]
		s.unapplied = s.unapplied[1:]
		s.cost[done.relation] -= done.cost
		if s.cost[done.relation] == 0 {
			delete(s.cost, done.relation)
		}
	}
	return s.cost[id] > maxUnappliedCost
}

// noteWrites records the current time as the last write of each table and stream that the entries write. The applier calls it with the appends
// that it has read.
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
	return max(time.Since(f.mu.lastRead), f.sinceOthersLocked(id)) < fairnessWindow
}

// sinceOthersLocked returns how long ago a relation other than id was written.
func (f *fairness) sinceOthersLocked(id delta.RelationID) time.Duration {
	if id == f.mu.newest {
		return time.Since(f.mu.othersAt)
	}
	return time.Since(f.mu.newestAt)
}

// estimateCost returns what an append to the relation id counts towards maxUnappliedCost.
func (f *fairness) estimateCost(id delta.RelationID, a log.Append) int64 {
	records, cost := countRecords(a), f.costOf(a.Batches[0].Partition.Topic)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.sinceOthersLocked(id) < busyWindow {
		cost = max(cost, busyCost)
	}
	return records * cost
}

// isContended reports whether mayDelayOthers holds for every relation, which is so if it holds for the one that was written last.
func (f *fairness) isContended() bool {
	f.mu.Lock()
	newest := f.mu.newest
	f.mu.Unlock()
	return f.mayDelayOthers(newest)
}

func (f *fairness) noteProduced(a producedAppend) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.mu.cost == nil {
		f.mu.cost = map[delta.RelationID]int64{}
	}
	f.mu.unapplied = append(f.mu.unapplied, a)
	f.mu.cost[a.relation] += a.cost
}

// AdmitFairly passes a producer's append for the table or stream id to submit. If the relation's unapplied records could delay other clients,
// it first waits for the applier and the relation's background jobs, for at most maxFairnessWait.
func (r *Runner) AdmitFairly(ctx context.Context, id delta.RelationID, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
	f := &r.fairness
	if !f.mayDelayOthers(id) {
		return submit(a)
	}
	cost := f.estimateCost(id, a)
	deadline := time.Now().Add(maxFairnessWait)
	r.awaitTurn(ctx, id, deadline)
	if cost > maxUnappliedCost {
		r.awaitJobs(ctx, id, deadline)
	}
	t, err := submit(a)
	if err == nil {
		f.noteProduced(producedAppend{id, cost, t})
	}
	return t, err
}

// awaitTurn waits while a relation's unapplied records cost more than maxUnappliedCost, until the deadline at the latest.
func (r *Runner) awaitTurn(ctx context.Context, id delta.RelationID, deadline time.Time) {
	for {
		r.mu.Lock()
		applied, changed := r.mu.applied, r.mu.changed
		r.mu.Unlock()
		if !r.fairness.isAhead(id, applied) {
			return
		}
		r.Hurry()
		// The producer's load keeps every core busy. Without extra threads, other clients' requests would wait for a thread whenever they pass
		// from one goroutine to another.
		workers.NoteLong()
		select {
		case <-changed:
		case <-time.After(time.Until(deadline)):
			return
		case <-ctx.Done():
			return
		}
	}
}

// awaitJobs waits for the background jobs that write a relation, until the deadline at the latest. A producer could otherwise add jobs so
// fast that the relation never catches up.
func (r *Runner) awaitJobs(ctx context.Context, id delta.RelationID, deadline time.Time) {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	_ = workers.WaitAll(ctx, r.fairness.findJobs(nil, []delta.RelationID{id})) // A job that fails stops the Runner, which reports the error.
}
