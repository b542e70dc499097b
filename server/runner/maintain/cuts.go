package maintain

import (
	"context"
	"maps"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
)

// The members of a cluster divide the log into ticks independently, but a subscriber must be able to resume on any of them. A shared cut is
// therefore an append at which every member ends a tick: an append to catalog.TimeTopic or to the catalog. The leader appends cuts
// regularly. A cut in catalog.TimeTopic also carries the leader's decisions (tick.Orders), such as which rows expire, so that all members
// act alike.
const (
	// cutEvery is the least time between two cuts that the leader appends. Each costs a record and a step of the changed views, so they come
	// as often as awaitedCutEvery only while appends arrive and some reader waits for them.
	cutEvery        = 100 * time.Millisecond
	awaitedCutEvery = 20 * time.Millisecond
	// cutSpacingFactor spaces out the cuts at which a slow view must end a step: they are cutSpacingFactor times the duration of its step apart, so that
	// the view catches up on every member. The leader exempts the view from the cuts in between (exempt.go).
	cutSpacingFactor = 2
	// maxExpiryDelay is how long rows that are due to expire wait for a cut that exempts no view. They can expire only at such a cut.
	maxExpiryDelay = time.Minute
	// idleCutEvery is how often an idle leader appends a cut: a member computes a view that it has lost only in a tick.
	idleCutEvery = 10 * time.Second
)

// term holds the handle through which this node appends to the log during one term as leader.
type term struct{ log log.Log }

// sharedCutState is what a leader needs to append cuts.
type sharedCutState struct {
	// isWanted is set when the last tick did not end at a cut for all views, or when the passing of time alone changes a view.
	isWanted bool
	// pending is the last cut that was submitted, and pendingTerm is the term in which it was submitted.
	pending     *log.Ticket
	pendingTerm *term
	// submittedAt and appliedAt are the times at which a cut was last submitted and last applied. lastFullCutAt is when the last cut was submitted that
	// all views must compute, even the slow ones.
	submittedAt, appliedAt, lastFullCutAt time.Time
	// exemptSince has, for each slow view that the last cut has exempted, the time of its own last cut.
	exemptSince map[delta.RelationID]time.Time
	// areAwaited is the last result of Options.AreCutsAwaited.
	areAwaited bool
	// expiredUntil has the last tick.Orders.Expire of each relation.
	expiredUntil map[delta.RelationID]int64
}

// Lead tells the views of a replicated database that this node leads, and gives them the log's handle for that term. A nil handle means that
// the node follows.
func (r *Views) Lead(handle log.Log) {
	if handle == nil {
		r.o.term.Store(nil)
	} else {
		r.o.term.Store(&term{handle})
	}
}

// Follows reports whether another node writes the log.
func (r *Views) Follows() bool { return r.o.MayFollow() && r.o.term.Load() == nil }

// Replicated reports whether other members compute the same relations.
func (r *Views) Replicated() bool { return r.o.Replicated }

// submitCut appends a shared cut (a Position at which all members end a tick) with the leader's decisions, and does not wait for it.
func (o *options) submitCut(ctx context.Context, in *term, orders tick.Orders) (*log.Ticket, error) {
	if in == nil {
		return nil, errs.New(errs.Unavailable, "appending a shared cut: %w", log.ErrNotLeader)
	}
	return orders.Submit(ctx, in.log, o.Clock.Now())
}

// noteTick records a finished tick.
func (c *sharedCutState) noteTick(t *tick.Tick) {
	if c.expiredUntil == nil {
		c.expiredUntil = map[delta.RelationID]int64{}
	}
	maps.Copy(c.expiredUntil, t.Orders.Expire)
	c.isWanted = !t.Moment.Shared || len(t.Orders.Exempt) > 0
	if t.Moment.Shared {
		c.appliedAt = time.Now()
	}
}

// isCutPending reports whether the last cut that this node has submitted is still on its way to the source.
func (c *source) isCutPending() bool {
	last := c.cuts.pending
	return last != nil && c.pos.Less(last.Position) && log.Failed(last) == nil
}

// appendCutIfDue appends a shared cut, at which all members end a tick, if this node leads and one is wanted. If it is too early for that, it returns
// how long to wait.
func (c *source) appendCutIfDue(ctx context.Context) (wait time.Duration) {
	cuts, in := &c.cuts, c.o.term.Load()
	if in == nil || !cuts.isWanted {
		return 0
	}
	if cuts.pendingTerm == in && c.isCutPending() {
		return 0
	}
	interval := cutEvery
	if cuts.areAwaited && !c.moment.Shared {
		interval = awaitedCutEvery
	}
	if since := time.Since(cuts.submittedAt); since < interval {
		return interval - since
	}
	slow, blocking := c.o.scheduler.findSlowViews(interval)
	if wait = cutSpacingFactor*blocking - time.Since(cuts.submittedAt); wait > 0 {
		return min(wait, interval)
	}
	orders := tick.Orders{Expire: c.findExpirable(c.o.Clock.Now())}
	if len(orders.Expire) > 0 && time.Since(cuts.lastFullCutAt) >= maxExpiryDelay {
		slow = nil
	}
	if exempt := cuts.exemptFromNext(slow, time.Now()); len(exempt) > 0 {
		orders = tick.Orders{Exempt: exempt}
	}
	cuts.pendingTerm = in
	cuts.pending, _ = c.o.submitCut(ctx, in, orders) // the log has reported why, and a later call tries again
	return 0
}
