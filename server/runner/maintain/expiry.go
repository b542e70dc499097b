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
// In a cluster the order is part of a shared cut (cuts.go).

// orderExpiration appends an order if rows are due to expire on a node outside a cluster, and reports whether it has done so.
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

// findExpirable is the leader's decision on which rows expire at the time now. It returns, for each relation with such rows, the instant in Unix
// microseconds up to which they expire. The leader decides because only it knows what publications have yet to read.
func (c *source) findExpirable(now time.Time) map[delta.RelationID]int64 {
	orders := map[delta.RelationID]int64{}
	for _, rel := range c.time.expiring {
		if c.columns.IsBehind(rel.ID) {
			continue
		}
		until := rel.Horizon(now)
		if c.pos != c.o.Log.End() { // The column store has not seen the later rows, so it cannot tell whether a reader still needs them.
			until = min(until, c.moment.Now.UnixMicro()-1)
		}
		if at, isBehind := c.o.scheduler.findTimeIfBehind(rel.ID); isBehind { // Nor has it seen the rows that a view has yet to emit.
			until = min(until, at.UnixMicro()-1)
		}
		until, due := c.findExpirableInShards(rel, until, now)
		if !due || c.o.scheduler.isNeededForFill(rel.ID) {
			continue
		}
		if !c.o.isExpirySuspended(rel.Timing, now) {
			orders[rel.ID] = until
		}
	}
	return orders
}

// findTimeIfBehind returns the time that a view has reached, if it has ticks left to take.
func (s *scheduler) findTimeIfBehind(id delta.RelationID) (_ time.Time, isBehind bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	k := s.mu.byID[id]
	if k == nil || !k.scheduled.Awake() {
		return time.Time{}, false
	}
	return k.from.Moment.Now, true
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

// noteExpiredInputs tells the readers of each relation whose rows expire in the newest tick. The caller holds the mutex.
func (s *scheduler) noteExpiredInputs(f *frame) {
	for id := range f.Orders.Expire {
		for reader := range s.mu.plan.Readers(id) {
			reader.Value.expiredInputs = append(reader.Value.expiredInputs, expiredInput{f.number, id})
		}
	}
}

// isNeededForFill reports whether a relation is read by a view that has yet to be computed, or whose definition is in no checkpoint
// yet. The relation's rows must not expire meanwhile, because the view is computed from them, now or in a replay.
func (s *scheduler) isNeededForFill(id delta.RelationID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for reader := range s.mu.plan.Readers(id) {
		k := reader.Value
		awaitsFill := !k.Latest().Running && k.Latest().Program != nil && !k.isRecomputed
		if k.Fill != nil || awaitsFill || k.unsavedDefinition != 0 {
			return true
		}
	}
	return false
}

// isExpirySuspended reports whether less than one retention period has passed since a restore to the past or a jump of the clock.
func (o *options) isExpirySuspended(t catalog.Timing, now time.Time) bool {
	return t.IsExpirySuspended(o.Log.History().RetentionSuspendedSince(), now)
}

// passViewExpirations hands the expirations of append-only views to their tasks, and returns the other changes.
func (c *source) passViewExpirations(changes []columnar.RelationChange) []columnar.RelationChange {
	return slices.DeleteFunc(changes, func(change columnar.RelationChange) bool {
		rel, ok := c.catalog.ByID(change.Relation)
		if ok && rel.AppendOnly {
			c.pending.expirations = append(c.pending.expirations, change)
		}
		return ok && rel.AppendOnly
	})
}

// definitionHolds counts, for each relation, the open transactions whose definitions rely on which of its rows have expired.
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

// list holds all rows of each relation, which the zero Position stands for.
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

// HoldRows keeps the rows of a relation from expiring until release is called. It returns when all earlier orders are in the log.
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
