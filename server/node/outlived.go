package node

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/apply"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// Rejected records and faults expire with their stream. The writer decides when, and appends an order, so that every member and every replay
// removes the same ones.

const (
	// outlivedEvery is how often the writer looks for relations that are due.
	outlivedEvery = 250 * time.Millisecond
	// A relation is due outlivedSteps times within its retention, and at most once a second. Each step reads all faults of a view.
	outlivedSteps = 32
	// longestRejectedStep keeps the rejected records of one step few.
	longestRejectedStep = time.Minute
)

// failureExpiry is the state with which one term's writer orders the expirations.
type failureExpiry struct {
	*Node
	// visited has the time of each relation's last step.
	visited map[delta.RelationID]time.Time
	// expiring are the relations of a catalog whose failures expire, so that other relations cost nothing.
	of       *catalog.Snapshot
	expiring []*catalog.Relation
}

func (x *failureExpiry) listExpiring(snap *catalog.Snapshot) []*catalog.Relation {
	if x.of != snap {
		x.of = snap
		x.expiring = slices.DeleteFunc(snap.WithInternal(), func(r *catalog.Relation) bool {
			return (r.Kind != catalog.Stream || r.Retention == 0) && snap.FaultRetention(r) == 0
		})
	}
	return x.expiring
}

// expireFailures runs until ctx ends.
func (n *Node) expireFailures(ctx context.Context, t *term) error {
	x := failureExpiry{Node: n}
	for clock.Sleep(ctx, outlivedEvery) {
		if n.config.WithoutViews || log.LevelOf(n.Log) < log.LevelOwnSettings { // an earlier release would ignore the orders
			continue
		}
		now := orSystem(n.config.Log.Clock).Now()
		if orders := x.decide(now); orders.ExpiresFailures() {
			_ = x.order(ctx, t, orders, now) // the log has reported why, and the next step tries again
		}
	}
	return nil
}

// order appends the orders, and waits until the tables have applied them.
func (x *failureExpiry) order(ctx context.Context, t *term, orders tick.Orders, now time.Time) error {
	topic, _ := t.log.Topic(catalog.TimeTopic)
	batch, err := orders.Batch(now)
	if err != nil {
		return err
	}
	ticket, err := t.log.Submit(ctx, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}, Reserve: true})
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
	snap, reprieve, visited := x.Catalog.Current(), x.Log.History().Reprieve(), map[delta.RelationID]time.Time{}
	for _, rel := range x.listExpiring(snap) {
		timing, step := rel.Timing, min(rel.Retention/outlivedSteps, longestRejectedStep)
		if rel.Kind != catalog.Stream {
			timing = catalog.Timing{Retention: snap.FaultRetention(rel)}
			step = timing.Retention / outlivedSteps
		}
		if timing.Retention == 0 || timing.Reprieved(reprieve, now) {
			continue
		}
		if last := x.visited[rel.ID]; now.Sub(last) < max(step, time.Second) {
			visited[rel.ID] = last
			continue
		}
		visited[rel.ID] = now
		elsewhere := !x.config.Shard.Whole() && snap.Sharded(rel)
		if rel.Kind != catalog.Stream {
			if elsewhere || x.Views.Stats(version.FaultsOf(rel.ID)).Rows > 0 {
				orders.Faults[rel.ID] = timing.Horizon(now)
			}
			continue
		}
		if ends, isBehind := x.findOutlived(snap, rel, time.UnixMicro(timing.Horizon(now)), elsewhere); len(ends) > 0 {
			orders.Rejected[rel.ID] = ends
			if isBehind {
				delete(visited, rel.ID)
			}
		}
	}
	x.visited = visited
	return orders
}

// findOutlived returns the offsets below which a stream has rejected records from before a horizon. isBehind says that this node has more
// of them than one order removes.
func (x *failureExpiry) findOutlived(snap *catalog.Snapshot, stream *catalog.Relation, horizon time.Time, elsewhere bool) (ends map[int32]int64, isBehind bool) {
	rejected, ok := snap.RejectedOf(stream.ID)
	if !ok || !elsewhere && x.Tables.Stats(rejected.ID).Rows == 0 {
		return nil, false
	}
	at, err := x.Log.PositionAt(horizon)
	// The records that a topic had before its stream was declared count as having arrived with the declaration, as its rows do.
	if err != nil || at.IsZero() || stream.Starts != nil && at.Less(x.Catalog.Reshaped(stream)) {
		return nil, false
	}
	topic, _ := x.Log.TopicByID(stream.Topic)
	ends = map[int32]int64{}
	var found apply.Expiring
	startsThen, startsNow := findStarts(x.Log.History(), topic.ID, at)
	for i := range topic.Partitions {
		end, err := x.Log.EndAt(log.Partition{Topic: topic.ID, Index: i}, at)
		if end <= startsNow[i] { // the log no longer knows when these records arrived, but it knows when they left
			end = startsThen[i]
		}
		if err != nil || end == 0 {
			continue
		}
		before := len(found.Keys)
		_ = found.Add(x.Tables, rejected, i, end) // the store has reported its damage
		if elsewhere || len(found.Keys) > before {
			ends[i] = end
		}
	}
	return ends, found.IsFull()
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
