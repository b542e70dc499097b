package maintain

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// A shared cut is an append to catalog.TimeTopic or to the catalog. Every member of a replicated database ends a tick there.
const (
	// cutEvery is the least time between two cuts that the leader appends.
	cutEvery = 100 * time.Millisecond
	// After a cut, the leader waits cutPause times the duration of the cut's tick, so that a lagging member can catch up.
	cutPause = 4
	// idleCutEvery is how often an idle leader appends a cut: a member computes a view that it has lost only in a tick.
	idleCutEvery = 10 * time.Second
)

// term holds the log's handle of one leadership.
type term struct{ log log.Log }

// cutting is what a leader needs to append cuts.
type cutting struct {
	// wanted is set when the view maintainer is not at a cut, or when the passing of time alone changes a view.
	wanted bool
	// pending is the last cut that was submitted, in the term of.
	pending *log.Ticket
	of      *term
	// submitted and applied are when the last cut was; took has the durations of the last two ticks at cuts.
	submitted, applied time.Time
	took               [2]time.Duration
	// expired has the last tick.Orders.Expire of each relation.
	expired map[delta.RelationID]int64
}

// Lead gives the runner of a replicated database the handle of the term in which this node leads; nil: it follows.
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

// submit appends a cut, and does not wait for it.
func (o *options) submit(ctx context.Context, in *term, orders tick.Orders) (*log.Ticket, error) {
	topic, ok := o.Log.Topic(catalog.TimeTopic)
	if in == nil || !ok {
		return nil, errs.New(errs.Unavailable, "appending a shared cut: %w", log.ErrNotLeader)
	}
	batch, err := orders.Batch(o.Clock.Now())
	if err != nil {
		return nil, err
	}
	// On a full disk a cut may expire rows, and subscribers wait for it.
	return in.log.Submit(ctx, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}, Reserve: orders.Backfill == nil})
}

// noteTick records a finished tick and its duration.
func (c *cutting) noteTick(t *tick.Tick, took time.Duration) {
	if c.expired == nil {
		c.expired = map[delta.RelationID]int64{}
	}
	maps.Copy(c.expired, t.Orders.Expire)
	if c.wanted = !t.Moment.Shared; t.Moment.Shared {
		c.applied, c.took = time.Now(), [2]time.Duration{c.took[1], took}
	}
}

// cut appends a cut if this node leads and one is wanted. If it is too early for that, it returns how long to wait.
func (mt *maintainer) cut(ctx context.Context) (wait time.Duration) {
	c, in := &mt.cuts, mt.o.term.Load()
	if in == nil || !c.wanted || c.pending != nil && c.of == in && mt.pos.Less(c.pending.Position) && log.Failed(c.pending) == nil {
		return 0
	}
	if wait = max(cutEvery, cutPause*min(c.took[0], c.took[1])) - time.Since(c.submitted); wait > 0 {
		return wait
	}
	c.submitted, c.of = time.Now(), in
	c.pending, _ = mt.o.submit(ctx, in, tick.Orders{Expire: mt.expirable(mt.o.Clock.Now())}) // the log has reported why, and the next beat tries again
	return 0
}

// expirable is the leader's decision which rows of streams expire at a time. Only the leader knows what publications have yet to read.
func (mt *maintainer) expirable(now time.Time) map[delta.RelationID]int64 {
	orders := map[delta.RelationID]int64{}
	for _, rel := range mt.time.expiring {
		until := rel.Horizon(now)
		if mt.pos != mt.o.Log.End() { // the column store cannot tell whether later rows are held
			until = min(until, mt.time.moment.Now.UnixMicro()-1)
		}
		if until, due := mt.expirableInShards(rel, until, now); due && !mt.backfillReads(rel.ID) && !rel.Reprieved(mt.o.Log.History().Reprieve(), now) {
			orders[rel.ID] = until
		}
	}
	return orders
}

// orderedExpirations are the expirations of a tick in a replicated database. A retention may have grown since the leader decided.
func orderedExpirations(t *tick.Tick) (changes []columnar.RelationChange) {
	for id, until := range t.Orders.Expire {
		if rel, ok := t.Catalog.ByID(id); ok && rel.Retention > 0 {
			changes = append(changes, columnar.RelationChange{Relation: id, Time: t.Moment.Now.UnixMicro(), Expire: min(until, rel.Horizon(t.Moment.Now))})
		}
	}
	return changes
}

// markOf describes the end of a tick in a replicated database. A view is stale unless it and the views that it reads have taken the tick.
func (mt *maintainer) markOf(t *tick.Tick) heap.Mark {
	m := heap.Mark{Local: !t.Moment.Shared}
	for _, v := range mt.views { // a view comes after those that it reads
		if !v.synced && !awaitsParts(v, t) || v.broken != nil || v.pending != nil || slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool { return !m.Covers(id) }) {
			m.Stale = append(m.Stale, v.rel.ID)
		}
	}
	return m
}
