package node

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file decides how long clients wait for stores and views that lag behind the log: at the start, before a commit that concerns a
// relation with unfinished background work, and when a producer writes faster than its records are applied.

// recoveryPatience returns how long a start waits for the views before it serves clients, or 0 if it waits until they have recovered. A
// rebuild or a repair waits, because it is incomplete without the views.
func (n *Node) recoveryPatience() time.Duration {
	if n.sandbox || n.config.WithoutViews {
		return 0
	}
	if n.acceptsLoss() || n.dir.Meta.Rebuilding || n.rebuildsFromTables() {
		return 0
	}
	return cmp.Or(n.config.RecoveryPatience, 3*time.Second)
}

// backlogPollInterval is how often a producer that waits for its relation checks again.
const backlogPollInterval = 10 * time.Millisecond

// awaitBehind implements txn.Options.AwaitBehind. It waits for the background jobs of the relations that a commit redefines or writes. It
// does not wait on a full disk, where those jobs cannot end.
func (n *Node) awaitBehind(ctx context.Context, records []*catalog.Record, written []delta.RelationID) error {
	ends := n.Runner.FindAwaited(records, written)
	for len(ends) > 0 && !n.disk.isFull() {
		select {
		case <-ends[0]:
			ends = ends[1:]
		case <-time.After(backlogPollInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// awaitViews implements txn.Options.AwaitViews.
func (n *Node) awaitViews(ctx context.Context, id delta.RelationID) error {
	return n.waitWhile(ctx, func() bool { return n.Runner.HasSlowView(id) })
}

// waitWhile delays a writer for as long as isBehind returns true. It does not wait on a full disk, where nothing can catch up and the log
// refuses the write.
func (n *Node) waitWhile(ctx context.Context, isBehind func() bool) error {
	for isBehind() && !n.disk.isFull() {
		if !clock.Sleep(ctx, backlogPollInterval) {
			return context.Cause(ctx)
		}
	}
	return nil
}

// newThrottle returns the hook that keeps producers from outrunning the relations which they write, and under --max-view-lag the views that
// are computed from those relations. No producer waits for any other relation.
func (n *Node) newThrottle() log.AdmissionHook {
	var throttles sync.Map // by relation
	// admit takes an append through the throttle of each of its relations in turn, and then submits it.
	var admit func(context.Context, []delta.RelationID, log.Append, func(log.Append) (*log.Ticket, error)) (*log.Ticket, error)
	admit = func(ctx context.Context, ids []delta.RelationID, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
		if len(ids) == 0 || n.config.MaxViewLag == 0 {
			return submit(a)
		}
		throttle, ok := throttles.Load(ids[0])
		if !ok {
			n.forgetDropped(&throttles)
			throttle, _ = throttles.LoadOrStore(ids[0], runner.NewThrottle(n.config.MaxViewLag, func() log.Position { return n.Runner.Taken(ids[0]) }, n.Runner.Hurry))
		}
		return throttle.(*runner.Throttle).Admit(ctx, a, func(a log.Append) (*log.Ticket, error) { return admit(ctx, ids[1:], a, submit) })
	}
	return func(ctx context.Context, a log.Append, submit func(log.Append) (*log.Ticket, error)) (*log.Ticket, error) {
		ids := n.findWritten(a)
		if err := n.waitWhile(ctx, func() bool { return slices.ContainsFunc(ids, n.Runner.NeedsBackpressure) }); err != nil {
			return nil, err
		}
		if len(ids) == 0 {
			return submit(a)
		}
		return admit(ctx, ids, a, func(a log.Append) (*log.Ticket, error) { return n.Runner.AdmitFairly(ctx, ids[0], a, submit) })
	}
}

// forgetDropped deletes the entries of dropped relations from a map whose keys are the ids of relations.
func (n *Node) forgetDropped(byRelation *sync.Map) {
	snap := n.Catalog.Current()
	for id := range byRelation.Range {
		if _, exists := snap.ByID(id.(delta.RelationID)); !exists {
			byRelation.Delete(id)
		}
	}
}

// findWritten returns the tables and streams that an append writes. They are sorted, so that two appends never wait for each other.
func (n *Node) findWritten(a log.Append) (ids []delta.RelationID) {
	for _, b := range a.Batches {
		if rel, ok := n.Catalog.Current().ByTopic(b.Partition.Topic); ok && rel.IsTableOrStream() {
			ids = append(ids, rel.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// maxReportedLag is how far a member's tables may be behind for the leader to consider its views. A member that applies nothing, as on a
// full disk, would otherwise keep rows from expiring on all members.
const maxReportedLag = 5 * time.Second

// askMembers implements runner.Options.AskMembers.
func (n *Node) askMembers() (all tick.Members) {
	if n.parts.Reports == nil {
		return all
	}
	for _, r := range n.parts.Reports() {
		all.AwaitCuts = all.AwaitCuts || r.AwaitsCuts
		counts := !r.Saved.IsZero() && r.Lag <= maxReportedLag
		if counts && (all.Saved.IsZero() || r.Saved.Less(all.Saved)) {
			all.Saved = r.Saved
		}
	}
	return all
}
