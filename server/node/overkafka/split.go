package overkafka

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/node/datadir"
	"github.com/miracledb/miracledb/server/node/mode"
	"github.com/miracledb/miracledb/server/node/shardset"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/server/runner/exchange"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// To reshard, the operator starts a second set of nodes with more shards. Each new shard (a child) starts from a snapshot of its parent,
// the old shard that has all its partitions, and the runner divides the stores. A log.Split identifies that snapshot.
// State that belongs to no partition goes to one of the parent's children, so all children must start from the same snapshot. The parent
// keeps that snapshot for them, and a property of the log says which one counts.
const (
	// splitMethod answers a splitRequest as clone.Method does, and recordSplitMethod has the writer store one.
	splitMethod       = "node.Split"
	recordSplitMethod = "node.RecordSplit"
	// splitsProperty, followed by a number of shards, lists the log.Splits of that set.
	splitsProperty = "kafka/splits/"
	// keepSplit is how long a parent keeps a snapshot for a set that stays incomplete.
	keepSplit = 24 * time.Hour
	// recordPatience is how long a child waits for a writer.
	recordPatience = time.Minute
)

// splitRequest names the new set by its number of shards, and the snapshot that the child wants. A zero Split accepts any snapshot.
type splitRequest struct {
	Count int32     `json:"count"`
	Split log.Split `json:"split,omitzero"`
}

// keptSplits are a parent's snapshots, by the number of shards of the new set.
type keptSplits struct {
	sync.Mutex
	of map[int32]*keptSplit
}

type keptSplit struct {
	snapshot *datadir.Snapshot
	clone    datadir.Clone
	asked    time.Time
	senders  int
	// check verifies the files once for all children. Two checks at a time would fail on the lock of a heap.
	check func() error
}

// sendSplit answers splitMethod.
func (k *kafkaShard) sendSplit(ctx context.Context, body []byte, send func([]byte) error) error {
	var request splitRequest
	if err := json.Unmarshal(body, &request); err != nil {
		return err
	}
	if err := log.Recovering(k.Ready); err != nil {
		return err
	}
	kept, err := k.keepSplit(ctx, request)
	if err != nil {
		return err
	}
	defer func() {
		k.splits.Lock()
		defer k.splits.Unlock()
		kept.senders--
	}()
	lent := *kept.snapshot
	lent.Close = func() error { return nil } // a child that stalls must not take it from its siblings
	both, ctx := errgroup.WithContext(ctx)
	both.Go(kept.check)
	both.Go(func() error { return k.set.Clones.SendFiles(ctx, &lent, kept.clone, send, func() {}) })
	return both.Wait()
}

func (k *kafkaShard) keepSplit(ctx context.Context, request splitRequest) (*keptSplit, error) {
	k.splits.Lock()
	defer k.splits.Unlock()
	kept := k.splits.of[request.Count]
	if !request.Split.At.IsZero() && (kept == nil || kept.clone.Split != request.Split) {
		return nil, errs.New(errs.NotFound, "it does not have the snapshot from which the other new shards have started")
	}
	if kept == nil {
		s, c, err := k.takeClone(ctx, true)
		if err != nil {
			return nil, err
		}
		c.Split = log.Split{Parent: k.Shard, At: s.From.Position, Until: c.At}
		if c.Split.Uneven, err = k.Runner.CheckSplit(ctx); err != nil {
			return nil, errors.Join(err, s.Close())
		}
		kept = &keptSplit{snapshot: s, clone: c, check: sync.OnceValue(func() error { return s.CheckAll(context.WithoutCancel(ctx)) })}
		k.splits.of[request.Count] = kept
	}
	kept.asked = time.Now()
	kept.senders++
	return kept, nil
}

// oldestKept lowers a Position to that of the oldest snapshot, whose children need Kafka's records from there on.
func (s *keptSplits) oldestKept(at log.Position) log.Position {
	s.Lock()
	defer s.Unlock()
	for _, kept := range s.of {
		if kept.clone.Split.At.Less(at) {
			at = kept.clone.Split.At
		}
	}
	return at
}

// removeUnneeded removes the snapshots from which no further child will start. These include one that has failed its check: no child
// has started from it, and the next one gets a new snapshot.
func (s *keptSplits) removeUnneeded(members []log.ShardMember) {
	s.Lock()
	defer s.Unlock()
	for count, kept := range s.of {
		if kept.senders > 0 {
			continue
		}
		checkErr := kept.check() // Each sender has waited for the check, so this only returns its result.
		if checkErr != nil || shardset.IsComplete(members, count) || time.Since(kept.asked) > keepSplit {
			_ = kept.snapshot.Close() // The next start removes what is left.
			delete(s.of, count)
		}
	}
}

// watchSplits removes the snapshots that no child needs, and stops a node whose stores do not fit those of its siblings.
func (k *kafkaShard) watchSplits(ctx context.Context) error {
	for clock.Sleep(ctx, shardset.ReportEvery) {
		if err := k.checkSplit(k.Catalog); err != nil {
			return err
		}
		k.splits.removeUnneeded(k.set.Members())
	}
	return nil
}

func splitsOf(p *log.Properties, count int32) (list []log.Split) {
	_ = json.Unmarshal(p.Values[splitsProperty+strconv.Itoa(int(count))], &list) // a set without splits has no property
	return list
}

// recordedSplit returns the Split that the log has for this node's shard; zero: none.
func (k *kafkaShard) recordedSplit() log.Split {
	for _, s := range splitsOf(k.Log.Properties(), k.Shard.Count) {
		if s.Parent.Contains(k.Shard) {
			return s
		}
	}
	return log.Split{}
}

// recordSplit stores a child's Split in the log, in place of those that overlap it. It then appends a shared cut, a Position at which all
// members compute their views, and returns it. That lets the child pass log.Split.Until before it publishes a version.
func (k *kafkaShard) recordSplit(ctx context.Context, body []byte) ([]byte, error) {
	var r splitRequest
	if err := json.Unmarshal(body, &r); err != nil {
		return nil, err
	}
	if err := log.Recovering(k.Ready); err != nil {
		return nil, err
	}
	l := k.Term().Log
	err := l.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		others := slices.DeleteFunc(splitsOf(p, r.Count), func(s log.Split) bool { return overlap(s, r.Split) })
		list, err := json.Marshal(append(others, r.Split))
		before, _ := strconv.Atoi(string(p.Values[shardedProperty])) // A database that is not marked yet has level 0.
		level := max(before, levelOfStages, neededLevel(k.Catalog.Current()))
		return map[string][]byte{splitsProperty + strconv.Itoa(int(r.Count)): list, shardedProperty: []byte(strconv.Itoa(level))}, err
	})
	if err != nil {
		return nil, err
	}
	at, err := exchange.AppendCut(ctx, l, time.Now(), tick.Orders{})
	if err != nil {
		return nil, err
	}
	return json.Marshal(at)
}

// overlap reports whether the children of two Splits may have the same state. The zero Split overlaps all others.
func overlap(a, b log.Split) bool { return a.Parent == b.Parent || a.Parent.Count != b.Parent.Count }

// findConflict returns a view of which shards with two Splits together would have some rows twice, or not at all; nil: there is none.
func findConflict(c *catalog.Catalog, a, b log.Split) *catalog.Relation {
	if a == b || !overlap(a, b) {
		return nil
	}
	snap := c.Current()
	for _, rel := range snap.WithInternal() {
		inherits := func(s log.Split) bool { return s.Uneven && !s.At.Less(c.Created(rel)) }
		lacksShardKey := rel.Spread != nil && rel.Spread.Partitions == 0
		isInherited := lacksShardKey && (inherits(a) || inherits(b))
		if isInherited && (rel.DefinedByPast() || snap.FindExpiringInput(rel) != nil) {
			return rel
		}
	}
	return nil
}

// checkSplit fails if this node's stores conflict with a Split that the log has for its set.
func (k *kafkaShard) checkSplit(c *catalog.Catalog) error {
	for _, recorded := range splitsOf(k.Log.Properties(), k.Shard.Count) {
		if view := findConflict(c, recorded, k.split); view != nil {
			return errs.New(errs.Invalid, "the shards of this set have divided the state of materialized view %q at position %v, and shard %v on this node has not started from there",
				view.Name, recorded.At, k.Shard).
				WithHint("Start it on an empty directory beside a replica, or on a restored backup. While the old shards run, you can also start the whole new set again on empty directories.")
		}
	}
	return nil
}

// checkRunning fails if a Split conflicts with that of a running node of this node's set, which would have to stop.
func (k *kafkaShard) checkRunning(ctx context.Context, split log.Split, others []log.ShardMember) error {
	definitions, err := k.latestCatalog()
	for _, m := range others {
		if err != nil || m.Shard.Count != k.Shard.Count {
			continue
		}
		asking, cancel := context.WithTimeout(ctx, shardset.SilentAfter)
		report, silence := k.set.Ask(asking, m.Member)
		cancel()
		if silence != nil {
			continue
		}
		if view := findConflict(definitions, split, report.Split); view != nil {
			err = errs.New(errs.Conflict, "shard %v has started from another state of materialized view %q, and must start again on an empty directory",
				m.Shard, view.Name)
		}
	}
	return err
}

// latestCatalog reads the definitions at the log's end, which the stores may be far behind.
func (k *kafkaShard) latestCatalog() (*catalog.Catalog, error) {
	return mode.ReadCatalog(k.Log, k.Log.End())
}

// settleSplit loads the Split from which the stores began, and fails if it conflicts with the log's. It runs before the stores open.
func (k *kafkaShard) settleSplit() error {
	k.split = k.Dir.Meta.Split
	if splitsOf(k.Log.Properties(), k.Shard.Count) == nil {
		return nil
	}
	c, err := k.latestCatalog()
	if err != nil {
		return err
	}
	return k.checkSplit(c)
}

// dropUnfinishedSplit empties a directory that has stopped before its first checkpoint after a split, or has lost its stores since.
func (k *kafkaShard) dropUnfinishedSplit() error {
	if k.Dir.Meta.Split.At.IsZero() {
		return nil
	}
	at, err := checkpoint.FindPosition(k.Dir.FS, k.Dir.Join("circuits"))
	switch whole := !slices.ContainsFunc(datadir.StoreFolders, func(folder string) bool { return !k.Dir.Has(folder) }); {
	case whole && (err != nil || k.Dir.Meta.Split.Until.Less(at)):
		return err
	case k.Dir.Has("tables") && (!whole || at != k.Dir.Meta.Split.At):
		return errs.New(errs.Corrupt, "the data directory %s lacks a store or its checkpoint, and has begun with the stores of shard %v", k.Dir.Path, k.Dir.Meta.Split.Parent).
			WithHint("Start on an empty directory beside a replica, or on a restored backup.")
	}
	if err := k.Dir.RemoveStores(datadir.StoreFolders...); err != nil {
		return err
	}
	k.Dir.Meta.Split = log.Split{}
	return k.Dir.WriteMeta()
}

// splitFromParent fills an empty directory from a parent. Without one that can give its stores, the node reads Kafka from the beginning.
func (k *kafkaShard) splitFromParent(ctx context.Context, others []log.ShardMember) error {
	own := k.Shard
	parents := slices.DeleteFunc(slices.Clone(others), func(m log.ShardMember) bool { return m.Shard == own || !m.Shard.Contains(own) })
	if len(parents) == 0 {
		return nil
	}
	log.SortShardMembers(parents) // siblings that start together ask the same node
	var failure error
	// The snapshot from which the siblings have started is tried first, and then any.
	for _, split := range slices.Compact([]log.Split{k.recordedSplit(), {}}) {
		request, _ := json.Marshal(splitRequest{own.Count, split}) // numbers
		for _, parent := range parents {
			var c *datadir.Clone
			if c, failure = k.set.Clones.PullBy(ctx, parent.Member, splitMethod, request); failure == nil {
				failure = k.checkRunning(ctx, c.Split, others)
			}
			if failure == nil {
				return k.installSplit(ctx, c)
			}
			k.Logger.Warn("a larger shard does not give its stores", "shard", parent.Shard.String(), "node", parent.Addresses.Cluster, "error", failure)
		}
	}
	k.incompleteLogHint = fmt.Sprintf("Shard %v has not given its stores: %v. Remove the cause, and start this node again. %s", parents[0].Shard, failure, k.incompleteLogHint)
	removeAllErr := k.Dir.FS.RemoveAll(k.Dir.Join(datadir.CloneFolder))
	return cmp.Or(ctx.Err(), removeAllErr)
}

func (k *kafkaShard) installSplit(ctx context.Context, c *datadir.Clone) (err error) {
	if !c.Shard.Contains(k.Shard) || c.Origin != k.Dir.Meta.Origin {
		return errs.New(errs.Invalid, "the stores of shard %v of %s do not contain this node's", c.Shard, c.Origin.Log)
	}
	for began := time.Now(); time.Since(began) < recordPatience && ctx.Err() == nil; clock.Sleep(ctx, shardset.ReportEvery) {
		var others []log.ShardMember
		others, err = k.member.Others(ctx)
		for _, m := range others { // Only the writer can record the Split, so the call fails on the others.
			asking, cancel := context.WithTimeout(ctx, recordPatience/4)
			err = k.set.Call(asking, m.Member, recordSplitMethod, splitRequest{k.Shard.Count, c.Split}, &c.At)
			cancel()
			if err == nil {
				return k.install(ctx, c)
			}
		}
	}
	return errs.New(errs.Unavailable, "no writer has recorded the start of shard %v: %v", k.Shard, cmp.Or(err, ctx.Err()))
}
