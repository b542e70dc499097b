package maintain

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// The rows of streams and append-only views expire only on an order in the log (tick.Orders), which the node that writes the log appends. A
// new view is computed from the rows that are left, so every member, replay and restore must remove the same rows at the same Position.
// This file has three jobs:
//
//   - It decides which rows expire (findExpirable). A single node appends the order with orderExpiration. In a cluster the order is part
//     of a shared cut, an append at which all members end a tick (cuts.go).
//   - It carries out the order when its tick (a batch of appends) is applied: orderedExpirations reads it, passViewExpirations hands it to
//     the views whose own rows expire, and noteExpiredInputs tells the views whose input rows expire.
//   - It lets a transaction that commits a definition keep rows from expiring (HoldRows).

// orderExpiration appends an order to the log if rows are due to expire, and reports whether it has done so. It is for a node outside a
// cluster.
func (c *source) orderExpiration(ctx context.Context, now time.Time) bool {
	if c.o.Order == nil || c.isReplaying.Load() || c.isCutPending() {
		return false
	}
	orders := tick.Orders{Expire: c.findExpirable(now)}
	if len(orders.Expire) == 0 {
		return false
	}
	var err error
	c.cuts.pending, err = c.o.Order(ctx, orders)
	return err == nil // The log has reported a failure, and the next heartbeat tries again.
}

// findExpirable decides which rows expire at the time now. It returns, for each relation with such rows, the instant in Unix microseconds
// up to which they expire. Only the node that writes the log decides this, because only it knows which rows the publications have yet to
// read.
func (c *source) findExpirable(now time.Time) map[delta.RelationID]int64 {
	orders := map[delta.RelationID]int64{}
	for _, rel := range c.time.expiring {
		// The relation is skipped while the column store has yet to apply some of its changes. Horizon is the cutoff that its retention gives.
		if c.columns.IsBehind(rel.ID) {
			continue
		}
		until := rel.Horizon(now)
		// If the log has appends that are not applied yet, only rows from before the last applied tick may expire. The column store has not seen
		// the later rows, so it cannot tell whether a reader still needs them.
		if c.pos != c.o.Log.End() {
			until = min(until, c.moment.Now.UnixMicro()-1)
		}
		// If the relation is a view that is behind, only rows from before the time that it has reached may expire. The column store has not seen
		// the rows that the view has yet to emit.
		if at, isBehind := c.o.scheduler.findTimeIfBehind(rel.ID); isBehind {
			until = min(until, at.UnixMicro()-1)
		}
		// A view that is behind may yet stop, and must then find the events that it has not taken.
		if at, isBehind := c.o.scheduler.findTimeOfReaders(rel.ID); isBehind {
			until = min(until, at.UnixMicro()-1)
		}
		until, due := c.findExpirableInShards(rel, until, now)
		if !due || c.o.scheduler.isNeededForFill(rel.ID, c.cuts.members.Saved) {
			continue
		}
		if !c.o.isExpirySuspended(rel.Timing, now) {
			orders[rel.ID] = until
		}
	}
	return orders
}

// findTimeIfBehind returns the time of the last tick that a view has processed. isBehind is false, and the time zero, if the view has no
// ticks left to process.
func (s *scheduler) findTimeIfBehind(id delta.RelationID) (_ time.Time, isBehind bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.mu.byID[id]
	if k == nil || !k.scheduled.Awake() {
		return time.Time{}, false
	}
	return k.from.Moment.Now, true
}

// findTimeOfReaders is findTimeIfBehind for the view that is furthest behind among those that take the events of a relation.
func (s *scheduler) findTimeOfReaders(id delta.RelationID) (oldest time.Time, isBehind bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for reader := range s.mu.plan.Readers(id) {
		k := reader.Value
		if !reader.Awake() || k.isBackfill() || k.isRecomputed || k.from == nil {
			continue
		}
		if at := k.from.Moment.Now; !isBehind || at.Before(oldest) {
			oldest, isBehind = at, true
		}
	}
	return oldest, isBehind
}

// orderedExpirations returns the expirations that the leader has ordered for a tick. Each is limited by the current retention, which may have
// grown since the leader decided.
func orderedExpirations(t *tick.Tick) (changes []columnar.RelationChange) {
	for id, until := range t.Orders.Expire {
		if rel, ok := t.Catalog.ByID(id); ok && rel.Retention > 0 {
			changes = append(changes, columnar.RelationChange{Relation: id, Time: t.Moment.Now.UnixMicro(), Expire: min(until, rel.Horizon(t.Moment.Now))})
		}
	}
	return changes
}

// expiredInput is a tick in which rows of a relation expire.
type expiredInput struct {
	tick schedule.Tick
	id   delta.RelationID
}

// noteExpiredInputs finds the relations whose rows expire in the newest tick f, and records that tick in the task of each view that reads
// one of them. The caller holds the mutex.
func (s *scheduler) noteExpiredInputs(f *frame) {
	for id := range f.Orders.Expire {
		for reader := range s.mu.plan.Readers(id) {
			reader.Value.expiredInputs = append(reader.Value.expiredInputs, expiredInput{f.number, id})
		}
	}
}

// isNeededForFill reports whether the rows of a relation must not expire yet, because a view may still be computed from them. That is so
// if a view that reads the relation has yet to be computed. It is also so if such a view's definition is in no checkpoint yet, because a
// replay would compute the view again. savedEverywhere is tick.Members.Saved. A member that has not saved the view would have to stop all its
// views until it has: see awaitSaved.
func (s *scheduler) isNeededForFill(id delta.RelationID, savedEverywhere log.Position) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for reader := range s.mu.plan.Readers(id) {
		k := reader.Value
		// A view awaits its computation from all input rows (its fill) if it has not stopped (Program) but has no state (Running). A view without
		// an incremental form (isRecomputed) does not count. k.Fill is set for a backfill, which computes a view before its definition commits.
		awaitsFill := !k.Latest().Running && k.Latest().Program != nil && !k.isRecomputed && !k.Latest().Waits
		if k.isBackfill() || awaitsFill || k.unsavedDefinition != 0 {
			return true
		}
		if rel, ok := s.mu.newest.Catalog.ByID(k.id); ok && !savedEverywhere.IsZero() && savedEverywhere.Less(rel.Since) {
			return true
		}
	}
	return false
}

// Saved returns a Position up to which this node has applied all definitions of views, and needs no old rows to compute those views again.
// It never waits, so a member can call it while it answers the leader.
func (r *Views) Saved() log.Position { return *r.source.saved.Load() }

// findSaved computes the result of Saved.
func (s *scheduler) findSaved() log.Position {
	s.mu.Lock()
	defer s.mu.Unlock()
	saved := s.mu.newest.At
	for _, before := range s.mu.unsaved {
		if before.Less(saved) {
			saved = before
		}
	}
	return saved
}

// isExpirySuspended reports whether expiration is paused for a relation with the retention in t. The pause lasts for one retention period
// after a point-in-time restore or a jump of the clock.
func (o *options) isExpirySuspended(t catalog.Timing, now time.Time) bool {
	return t.IsExpirySuspended(o.Log.History().RetentionSuspendedSince(), now)
}

// passViewExpirations takes the expirations of append-only views out of changes, and queues them for those views' tasks, which apply them
// in a step. It returns the remaining expirations.
func (c *source) passViewExpirations(changes []columnar.RelationChange) []columnar.RelationChange {
	return slices.DeleteFunc(changes, func(change columnar.RelationChange) bool {
		rel, ok := c.catalog.ByID(change.Relation)
		if ok && rel.AppendOnly {
			c.pending.expirations = append(c.pending.expirations, change)
		}
		return ok && rel.AppendOnly
	})
}

// definitionHolds counts, for each relation, the open transactions that keep its rows from expiring (HoldRows). Such a transaction
// commits a definition that relies on which of the rows have expired.
type definitionHolds struct {
	mu     sync.Mutex
	counts map[delta.RelationID]int
}

func (h *definitionHolds) add(id delta.RelationID, n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.counts == nil {
		h.counts = map[delta.RelationID]int{}
	}
	h.counts[id] += n
	if h.counts[id] == 0 {
		delete(h.counts, id)
	}
}

// list returns a hold on all rows of each relation that a transaction keeps from expiring. The hold's Position is zero, which stands for
// all rows. If id is not 0, list considers only that relation.
func (h *definitionHolds) list(id delta.RelationID) (holds []views.HistoryHold) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for held := range h.counts {
		if id == 0 || id == held {
			holds = append(holds, views.HistoryHold{Relation: held})
		}
	}
	return holds
}

// HoldRows keeps the rows of a relation from expiring until release is called. It first waits until any expiration order that was
// submitted earlier is in the log.
func (r *Views) HoldRows(ctx context.Context, id delta.RelationID) (release func(), err error) {
	c := r.source
	c.time.holds.add(id, 1)
	release = func() { c.time.holds.add(id, -1) }
	var last *log.Ticket
	err = r.runInSource(ctx, func(context.Context) error {
		if c.isCutPending() {
			last = c.cuts.pending
		}
		return nil
	})
	if last != nil {
		err = last.Wait(ctx)
	}
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}
