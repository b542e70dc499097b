package node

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
	"github.com/miracledb/miracledb/server/runner"
	"github.com/miracledb/miracledb/server/runner/apply"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/server/runner/exchange"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// A shard of a larger set starts from a snapshot of its parent, the shard that has all its partitions, and the runner divides the stores.
// State that belongs to no partition goes to one of the parent's children, so all children must start from the same snapshot. The parent
// keeps that snapshot for them, and a property of the log says which one counts.
const (
	// splitMethod answers a splitRequest as cloneMethod does, and recordSplitMethod has the writer store one.
	splitMethod       = "node.Split"
	recordSplitMethod = "node.RecordSplit"
	// splitsProperty, followed by a number of shards, lists the log.Splits of that set.
	splitsProperty = "kafka/splits/"
	// keepSplit is how long a parent keeps a snapshot for a set that stays incomplete.
	keepSplit = 24 * time.Hour
	// recordPatience is how long a child waits for a writer.
	recordPatience = time.Minute
)

// splitRequest names a set of shards, and the Split that it must have; zero: any.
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
	snapshot *Snapshot
	clone    clone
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
	if err := log.Recovering(k.ready); err != nil {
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
	both.Go(func() error { return k.set.sendFiles(ctx, &lent, kept.clone, send, func() {}) })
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
		s, c, err := k.takeClone(ctx)
		if err != nil {
			return nil, err
		}
		c.Split = log.Split{Parent: k.config.Shard, At: s.From.Position, Until: c.At}
		if c.Split.Uneven, err = k.Runner.CheckSplit(ctx); err != nil {
			return nil, errors.Join(err, s.Close())
		}
		c.Checked = true
		kept = &keptSplit{snapshot: s, clone: c, check: sync.OnceValue(func() error { return s.checkFiles(context.WithoutCancel(ctx), everyFile) })}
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

// watchSplits removes the snapshots that no child needs, and stops a node whose stores do not fit those of its siblings.
func (k *kafkaShard) watchSplits(ctx context.Context) error {
	for clock.Sleep(ctx, reportEvery) {
		if err := k.checkSplit(k.Catalog); err != nil {
			return err
		}
		members := k.set.shardMembers()
		k.splits.Lock()
		for count, kept := range k.splits.of {
			if kept.senders == 0 && (isComplete(members, count) || time.Since(kept.asked) > keepSplit) {
				_ = kept.snapshot.Close() // the next start removes what is left
				delete(k.splits.of, count)
			}
		}
		k.splits.Unlock()
	}
	return nil
}

func splitsOf(p *log.Properties, count int32) (list []log.Split) {
	_ = json.Unmarshal(p.Values[splitsProperty+strconv.Itoa(int(count))], &list) // a set without splits has no property
	return list
}

// recordedSplit returns the Split that the log has for this node's shard; zero: none.
func (k *kafkaShard) recordedSplit() log.Split {
	for _, s := range splitsOf(k.Log.Properties(), k.config.Shard.Count) {
		if s.Parent.Contains(k.config.Shard) {
			return s
		}
	}
	return log.Split{}
}

// recordSplit answers recordSplitMethod. The shared cut lets the child pass log.Split.Until before it publishes a version.
func (k *kafkaShard) recordSplit(ctx context.Context, body []byte) ([]byte, error) {
	var r splitRequest
	if err := json.Unmarshal(body, &r); err != nil {
		return nil, err
	}
	if err := log.Recovering(k.ready); err != nil {
		return nil, err
	}
	l := k.term().log
	err := l.ChangeProperties(ctx, func(p *log.Properties) (map[string][]byte, error) {
		others := slices.DeleteFunc(splitsOf(p, r.Count), func(s log.Split) bool { return overlap(s, r.Split) })
		list, err := json.Marshal(append(others, r.Split))
		return map[string][]byte{splitsProperty + strconv.Itoa(int(r.Count)): list, shardedProperty: []byte(strconv.Itoa(max(levelOfStages, neededLevel(k.Catalog.Current()))))}, err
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
		if rel.Spread != nil && rel.Spread.Partitions == 0 && (inherits(a) || inherits(b)) &&
			(rel.DefinedByPast() || snap.Outlived(rel) != nil) {
			return rel
		}
	}
	return nil
}

// checkSplit fails if this node's stores conflict with a Split that the log has for its set.
func (k *kafkaShard) checkSplit(c *catalog.Catalog) error {
	for _, recorded := range splitsOf(k.Log.Properties(), k.config.Shard.Count) {
		if view := findConflict(c, recorded, k.split); view != nil {
			return errs.New(errs.Invalid, "the shards of this set have divided the state of materialized view %q at position %v, and shard %v on this node has not started from there",
				view.Name, recorded.At, k.config.Shard).
				WithHint("Start it on an empty directory beside a replica, or on a restored backup. While the old shards run, you can also start the whole new set again on empty directories.")
		}
	}
	return nil
}

// checkRunning fails if a Split conflicts with that of a running node of this node's set, which would have to stop.
func (k *kafkaShard) checkRunning(ctx context.Context, split log.Split, others []log.ShardMember) error {
	definitions, err := k.latestCatalog()
	for _, m := range others {
		var report shardReport
		asking, cancel := context.WithTimeout(ctx, silentAfter)
		if err == nil && m.Shard.Count == k.config.Shard.Count && k.set.call(asking, m.Member, reportMethod, nil, &report) == nil {
			if view := findConflict(definitions, split, report.Split); view != nil {
				err = errs.New(errs.Conflict, "shard %v has started from another state of materialized view %q, and must start again on an empty directory",
					m.Shard, view.Name)
			}
		}
		cancel()
	}
	return err
}

// latestCatalog reads the definitions at the log's end, which the stores may be far behind.
func (k *kafkaShard) latestCatalog() (*catalog.Catalog, error) {
	c := newCatalog()
	return c, apply.ReadCatalog(&runner.Options{Log: k.Log, Catalog: c}, k.Log.End())
}

// settleSplit follows cloneShard, before the stores open.
func (k *kafkaShard) settleSplit() error {
	k.split = k.dir.meta.Split
	if splitsOf(k.Log.Properties(), k.config.Shard.Count) == nil {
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
	if k.dir.meta.Split.At.IsZero() {
		return nil
	}
	at, err := checkpoint.FindPosition(k.dir.fs, k.dir.dir("circuits"))
	switch whole := !slices.ContainsFunc(storeFolders, func(folder string) bool { return !k.dir.has(folder) }); {
	case whole && (err != nil || k.dir.meta.Split.Until.Less(at)):
		return err
	case k.dir.has("tables") && (!whole || at != k.dir.meta.Split.At):
		return errs.New(errs.Corrupt, "the data directory %s lacks a store or its checkpoint, and has begun with the stores of shard %v", k.dir.path, k.dir.meta.Split.Parent).
			WithHint("Start on an empty directory beside a replica, or on a restored backup.")
	}
	if err := k.removeStores(storeFolders...); err != nil {
		return err
	}
	k.dir.meta.Split = log.Split{}
	return k.dir.writeMeta()
}

// splitFromParent fills an empty directory from a parent. Without one that can give its stores, the node reads Kafka from the beginning.
func (k *kafkaShard) splitFromParent(ctx context.Context, others []log.ShardMember) error {
	own := k.config.Shard
	parents := slices.DeleteFunc(slices.Clone(others), func(m log.ShardMember) bool { return m.Shard == own || !m.Shard.Contains(own) })
	if len(parents) == 0 || slices.ContainsFunc(others, func(m log.ShardMember) bool { return m.Level < log.LevelChecked }) {
		return nil
	}
	log.SortShardMembers(parents) // siblings that start together ask the same node
	var failure error
	for _, split := range slices.Compact([]log.Split{k.recordedSplit(), {}}) {
		request, _ := json.Marshal(splitRequest{own.Count, split}) // numbers
		for _, parent := range parents {
			var c *clone
			if c, failure = k.set.pull(ctx, parent.Member, splitMethod, request); failure == nil {
				failure = k.checkRunning(ctx, c.Split, others)
			}
			if failure == nil {
				return k.installSplit(ctx, c)
			}
			k.slog.Warn("a larger shard does not give its stores", "shard", parent.Shard.String(), "node", parent.Addresses.Cluster, "error", failure)
		}
	}
	k.incompleteLogHint = fmt.Sprintf("Shard %v has not given its stores: %v. Remove the cause, and start this node again. %s", parents[0].Shard, failure, k.incompleteLogHint)
	removeAllErr := k.dir.fs.RemoveAll(k.dir.dir(cloneFolder))
	return cmp.Or(ctx.Err(), removeAllErr)
}

func (k *kafkaShard) installSplit(ctx context.Context, c *clone) (err error) {
	if !c.Shard.Contains(k.config.Shard) || c.Origin != k.dir.meta.origin {
		return errs.New(errs.Invalid, "the stores of shard %v of %s do not contain this node's", c.Shard, c.Origin.Log)
	}
	for began := time.Now(); time.Since(began) < recordPatience && ctx.Err() == nil; clock.Sleep(ctx, reportEvery) {
		var others []log.ShardMember
		others, err = k.member.Others(ctx)
		for _, m := range others { // only the writer can
			asking, cancel := context.WithTimeout(ctx, recordPatience/4)
			err = k.set.call(asking, m.Member, recordSplitMethod, splitRequest{k.config.Shard.Count, c.Split}, &c.At)
			cancel()
			if err == nil {
				return k.install(ctx, c)
			}
		}
	}
	return errs.New(errs.Unavailable, "no writer has recorded the start of shard %v: %v", k.config.Shard, cmp.Or(err, ctx.Err()))
}

// awaitsPublications reports whether a publication still needs changes of a sharded view that only this shard's parent has.
func (n *Node) awaitsPublications(split log.Split) bool {
	if split.At.IsZero() {
		return false
	}
	snap, first := n.Catalog.Current(), log.Position{Epoch: split.Until.Epoch, Sequence: split.Until.Sequence + 1}
	return len(snap.Members(func(m *catalog.Member) bool {
		rel, ok := snap.ByID(m.Relation)
		return ok && rel.Spread != nil && rel.Spread.Partitions == 0 && m.Since.Less(first) && n.publisher.Awaits(snap, rel.ID, first) != nil
	})) > 0
}
