package expiry

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/server/runner/apply"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// This file expires two kinds of failures: rejected records, which could not enter their table or stream, and faults, which are rows on
// which a view's query has failed. Both expire with the retention of their stream. The rejected records of a table expire when its topic
// gives up their records. The writer, which is the node that leads, decides when. It appends that decision to the log as an "order"
// (tick.Orders), so that every member and every replay removes the same failures.

const (
	// outlivedEvery is how often the writer looks for relations that are due.
	outlivedEvery = 250 * time.Millisecond
	// The failures of a relation are examined outlivedSteps times within its retention, and at most once a second. Each such step reads all
	// faults of a view.
	outlivedSteps = 32
	// longestRejectedStep bounds the time between two steps of a table or stream, so that one step has few rejected records to remove.
	longestRejectedStep = time.Minute
)

// FailureOptions are what ExpireFailures needs.
type FailureOptions struct {
	// Log is the node's log, and Writer the handle of the term in which it leads.
	Log, Writer   log.Log
	Catalog       *catalog.Catalog
	Tables, Views *heap.Store
	Runner        *runner.Runner
	Clock         clock.Clock
	// Shard is the part of the sharded streams that the stores have.
	Shard log.Shard
	// TableLogRetention is how long the topics of tables keep records. Zero means for ever.
	TableLogRetention time.Duration
	// WithoutViews says that no view is computed, so that nothing may be ordered.
	WithoutViews bool
}

// failureExpiry is the state with which one term's writer orders the expirations.
type failureExpiry struct {
	FailureOptions
	// visited has the time of each relation's last step.
	visited map[delta.RelationID]time.Time
	// expiring caches the relations whose failures expire, so that other relations cost nothing. It is valid for the catalog in the field
	// of.
	of       *catalog.Snapshot
	expiring []*catalog.Relation
}

func (x *failureExpiry) listExpiring(snap *catalog.Snapshot) []*catalog.Relation {
	if x.of != snap {
		x.of = snap
		x.expiring = slices.DeleteFunc(snap.WithInternal(), func(r *catalog.Relation) bool { return x.timingOf(snap, r).Retention <= 0 })
	}
	return x.expiring
}

// timingOf returns the retention of a relation's failures.
func (x *failureExpiry) timingOf(snap *catalog.Snapshot, rel *catalog.Relation) catalog.Timing {
	switch rel.Kind {
	case catalog.Stream:
		return rel.Timing
	case catalog.Table:
		return catalog.Timing{Retention: x.TableLogRetention}
	}
	return catalog.Timing{Retention: snap.FaultRetention(rel)}
}

// ExpireFailures orders the expiration of rejected records and faults until ctx ends.
func ExpireFailures(ctx context.Context, o FailureOptions) error {
	x := failureExpiry{FailureOptions: o}
	for clock.Sleep(ctx, outlivedEvery) {
		if o.WithoutViews {
			continue
		}
		now := o.Clock.Now()
		if orders := x.decide(now); orders.ExpiresFailures() {
			_ = x.order(ctx, orders, now) // the log has reported why, and the next step tries again
		}
	}
	return nil
}

// order appends the orders, and waits until the tables have applied them.
func (x *failureExpiry) order(ctx context.Context, orders tick.Orders, now time.Time) error {
	ticket, err := orders.Submit(ctx, x.Writer, now)
	if err != nil {
		return err
	}
	if err := ticket.Wait(ctx); err != nil {
		return err
	}
	return x.Runner.WaitApplied(ctx, ticket.Position)
}

// decide returns the orders that are due. The writer does not have the stores of other shards, so it assumes that they have something to expire.
func (x *failureExpiry) decide(now time.Time) tick.Orders {
	orders := tick.Orders{Rejected: map[delta.RelationID]map[int32]int64{}, Faults: map[delta.RelationID]int64{}}
	snap := x.Catalog.Current()
	suspendedSince := x.Log.History().RetentionSuspendedSince()
	visited := map[delta.RelationID]time.Time{}
	for _, rel := range x.listExpiring(snap) {
		timing := x.timingOf(snap, rel)
		step := timing.Retention / outlivedSteps
		if rel.Kind != catalog.MaterializedView {
			step = min(step, longestRejectedStep)
		}
		if timing.IsExpirySuspended(suspendedSince, now) {
			continue
		}
		if last := x.visited[rel.ID]; now.Sub(last) < max(step, time.Second) {
			visited[rel.ID] = last
			continue
		}
		visited[rel.ID] = now
		elsewhere := !x.Shard.Whole() && snap.Sharded(rel)
		if rel.Kind == catalog.MaterializedView {
			if elsewhere || x.Views.Stats(version.FaultsOf(rel.ID)).Rows > 0 {
				orders.Faults[rel.ID] = timing.Horizon(now)
			}
			continue
		}
		if ends, isBehind := x.findOutlived(snap, rel, time.UnixMicro(timing.Horizon(now)), elsewhere); len(ends) > 0 {
			orders.Rejected[rel.ID] = ends
			if isBehind {
				delete(visited, rel.ID) // The next call goes on with this relation, without waiting for a step.
			}
		}
	}
	x.visited = visited
	return orders
}

// findOutlived returns the offsets below which a relation has rejected records that expire. isBehind says that this node has more such
// records than one order removes. elsewhere says that other shards may have some, so no partition is left out for being empty here.
func (x *failureExpiry) findOutlived(snap *catalog.Snapshot, rel *catalog.Relation, horizon time.Time, elsewhere bool) (ends map[int32]int64, isBehind bool) {
	rejected, ok := snap.RejectedOf(rel.ID)
	if !ok || !elsewhere && x.Tables.Stats(rejected.ID).Rows == 0 {
		return nil, false
	}
	topic, _ := x.Log.TopicByID(rel.Topic)
	if rel.Kind == catalog.Stream {
		ends = x.findArrived(rel, topic, horizon)
	} else if rejected.Mapping >= catalog.RecordSemantics { // Otherwise it may hold committed rows that are still to be repaired.
		ends = x.findCut(rel, topic, horizon)
	}
	var found apply.Expiring
	for _, i := range slices.Sorted(maps.Keys(ends)) {
		before := len(found.Keys)
		_ = found.Add(x.Tables, rejected, i, ends[i]) // the store has reported its damage
		if !elsewhere && len(found.Keys) == before {
			delete(ends, i)
		}
	}
	return ends, found.IsFull()
}

// findArrived returns the offsets below which the records of a relation arrived before a horizon.
func (x *failureExpiry) findArrived(rel *catalog.Relation, topic log.Topic, horizon time.Time) map[int32]int64 {
	at, err := x.Log.PositionAt(horizon)
	if err != nil || at.IsZero() {
		return nil
	}
	// The records that a topic had before its relation was declared count as having arrived with the declaration, as its rows do.
	if rel.Starts != nil && at.Less(x.Catalog.Reshaped(rel)) {
		return nil
	}
	ends := map[int32]int64{}
	startsThen, startsNow := findStarts(x.Log.History(), topic.ID, at)
	for i := range topic.Partitions {
		end, err := x.Log.EndAt(log.Partition{Topic: topic.ID, Index: i}, at)
		if end <= startsNow[i] { // the log no longer knows when these records arrived, but it knows when they left
			end = startsThen[i]
		}
		if err == nil && end > 0 {
			ends[i] = end
		}
	}
	return ends
}

// findCut is findArrived without the records that the topic still has, and that retry_rejected can therefore repair.
func (x *failureExpiry) findCut(table *catalog.Relation, topic log.Topic, horizon time.Time) map[int32]int64 {
	ends := x.findArrived(table, topic, horizon)
	for i, end := range ends {
		bounds, _ := x.Log.Bounds(log.Partition{Topic: topic.ID, Index: i}) // They are zero for a dropped topic.
		ends[i] = min(end, bounds.Start)
	}
	return ends
}

// findStarts returns the first offsets of a topic's partitions at a Position and now. Both are empty if the history does not reach that far.
func findStarts(h log.History, topic log.TopicID, at log.Position) (then, now map[int32]int64) {
	then, now = map[int32]int64{}, map[int32]int64{}
	for _, m := range h.Moves {
		if m.Partition.Topic != topic || h.MovesCut.After > at.Sequence {
			continue
		}
		now[m.Partition.Index] = m.Start
		if m.After <= at.Sequence {
			then[m.Partition.Index] = m.Start
		}
	}
	return then, now
}
