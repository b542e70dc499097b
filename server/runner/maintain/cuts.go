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

// The members of a cluster divide the log into ticks (batches of appends) independently, but a subscriber must be able to resume on any of
// them. They therefore agree on shared cuts, which are appends at which every member ends a tick. Any append to catalog.TimeTopic or to the
// catalog is a cut, and this file has the leader append cuts regularly (appendCutIfDue). A cut in catalog.TimeTopic also carries the leader's
// decisions (tick.Orders), such as which rows expire, so that all members act alike.
//
// A view processes one or more ticks in a step, and must end a step at each cut, unless the cut's orders exempt the view as too slow. A full
// cut is one that exempts no view.
const (
	// cutEvery is the usual minimum time between two shared cuts, the appends at which all members end a tick. Each cut costs a log record
	// and a step of every changed view. The shorter awaitedCutEvery therefore applies only while appends arrive and some reader waits for
	// cuts.
	cutEvery        = 100 * time.Millisecond
	awaitedCutEvery = 20 * time.Millisecond
	// cutSpacingFactor lets a slow view catch up on every member. The shared cuts at which the view must end a step are cutSpacingFactor
	// times the duration of its step apart. The leader exempts the view from the cuts in between (exempt.go).
	cutSpacingFactor = 2
	// maxExpiryDelay bounds how long slow views can delay the expiration of rows. Rows expire only at a shared cut at which every view ends a
	// step, so the leader forces such a cut once the last one is this old.
	maxExpiryDelay = time.Minute
	// idleCutEvery is how often the leader appends a shared cut to an idle log. A member that has lost a view's state needs a tick in which
	// to compute the view again.
	idleCutEvery = 10 * time.Second
)

// term holds the handle through which this node appends to the log during one term as leader.
type term struct{ log log.Log }

// sharedCutState is the state with which a leader appends shared cuts, the appends at which all members of a cluster end a tick.
type sharedCutState struct {
	// isWanted is set when another shared cut is needed. That is so if the last tick did not end at a cut that applies to all views, or if
	// the passing of time alone changes a view.
	isWanted bool
	// pending is the log's ticket for the last cut that this node submitted, and pendingTerm is the leadership term in which it did so.
	pending     *log.Ticket
	pendingTerm *term
	// submittedAt and appliedAt are the times at which a cut was last submitted to the log and last applied. lastFullCutAt is the submission
	// time of the last cut that exempted no slow view.
	submittedAt, appliedAt, lastFullCutAt time.Time
	// exemptSince has an entry for each slow view that was exempt from ending a step at the last cut. The value is the time of the last cut
	// that applied to the view.
	exemptSince map[delta.RelationID]time.Time
	// members caches the result of Options.AskMembers.
	members tick.Members
	// expiredUntil has, for each relation, the instant up to which the latest order in the log (tick.Orders.Expire) expires its rows.
	expiredUntil map[delta.RelationID]int64
}

// Lead is called when this node becomes the leader of a cluster, with the handle through which it appends to the log in that term. It is
// called with nil when the node becomes a follower.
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
	orders.InCluster = true
	return orders.Submit(ctx, in.log, o.Clock.Now())
}

// noteTick updates the state after a tick has been applied. Another shared cut is wanted unless the tick ended at one that exempts no
// view.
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

// isCutPending reports whether this node has submitted a shared cut or an expiration order to the log that has neither been applied nor
// failed.
func (c *source) isCutPending() bool {
	last := c.cuts.pending
	return last != nil && c.pos.Less(last.Position) && log.Failed(last) == nil
}

// appendCutIfDue appends a shared cut, at which all members end a tick, if this node is the leader and a cut is wanted. If it is too
// early for the cut, it returns how long to wait. Otherwise it returns 0.
func (c *source) appendCutIfDue(ctx context.Context) (wait time.Duration) {
	cuts, in := &c.cuts, c.o.term.Load()
	if in == nil || !cuts.isWanted {
		return 0
	}
	if cuts.pendingTerm == in && c.isCutPending() {
		return 0
	}
	interval := cutEvery
	// c.moment.Shared is false if other appends have been applied since the last cut.
	if cuts.members.AwaitCuts && !c.moment.Shared {
		interval = awaitedCutEvery
	}
	if since := time.Since(cuts.submittedAt); since < interval {
		return interval - since
	}
	// slow has the views that may be exempted from this cut. blocking is the duration of the longest step among the slow views that cannot be
	// exempted. The cuts are spaced so that those views keep up.
	slow, blocking := c.o.scheduler.findSlowViews(interval)
	if wait = cutSpacingFactor*blocking - time.Since(cuts.submittedAt); wait > 0 {
		return min(wait, interval)
	}
	orders := tick.Orders{Expire: c.findExpirable(c.o.Clock.Now())}
	// Rows may expire only at a cut at which every view ends a step. A cut that exempts slow views therefore postpones the expiration, and
	// after maxExpiryDelay no view is exempted.
	if len(orders.Expire) > 0 && time.Since(cuts.lastFullCutAt) >= maxExpiryDelay {
		slow = nil
	}
	if exempt := cuts.exemptFromNext(slow, time.Now()); len(exempt) > 0 {
		orders = tick.Orders{Exempt: exempt}
	}
	cuts.pendingTerm = in
	// The error is ignored, because the log has reported it and a later call tries again.
	cuts.pending, _ = c.o.submitCut(ctx, in, orders)
	return 0
}
