package external

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/log"
)

// The writer does not fetch the records that producers write to a sharded topic. It asks for the partitions' stable offsets, and an
// append names the new ranges.
const (
	// rangeEvery is the time between two such questions.
	rangeEvery = 50 * time.Millisecond
	// A step of a view costs each shard as much as the groups that it changes, however few of the records that shard has. So above 100,000
	// records a second the writer makes fewer, larger appends: it asks again after offsetPause for each new offset, up to longestRangePause.
	offsetPause, longestRangePause = 10 * time.Microsecond, 500 * time.Millisecond
	// rangeBytes is roughly how much one append assigns to each shard. The size of records is learned from those that this node reads, and
	// firstOffsets is the bound until then.
	rangeBytes   = int64(8 * limit.MiB)
	firstOffsets = 512
	leastOffsets = 8
	mostOffsets  = 1 << 16
	// rangesAhead bounds the appends of a backlog that this node has not read, since its own writes wait behind them.
	rangesAhead = 3
)

// ranger holds the stable offsets of sharded topics for the writer.
type ranger struct {
	// read is how far this node has read the log: the highest sequence that was passed to ReadFrom.
	read atomic.Uint64
	// waits is set while the writer is rangesAhead appends ahead, and waits for read to rise.
	waits atomic.Bool
	// awaited counts the statements of this node that wait for ranges, and so end a longer pause.
	awaited atomic.Int32
	mu      struct {
		sync.Mutex
		stable map[log.Partition]int64
		epochs map[log.Partition]int64 // the ref.epoch of stable
		sizes  map[log.TopicID]int64   // bytes of an offset
		faults map[log.TopicID]rangeFault
		// held are the stable offsets that a transaction has kept below the end for longer than markerWait.
		held map[log.Partition]int64
	}
}

type rangeFault struct {
	err   error
	since time.Time
}

func (r *ranger) init() {
	r.mu.stable, r.mu.sizes, r.mu.faults, r.mu.held = map[log.Partition]int64{}, map[log.TopicID]int64{}, map[log.TopicID]rangeFault{}, map[log.Partition]int64{}
	r.mu.epochs = map[log.Partition]int64{}
}

// hasRanges reports whether appends name ranges of a topic. Only this log writes an internal topic, so each of its records has an append.
func hasRanges(t log.Topic) bool { return t.Sharded && !t.Internal }

// ranged returns those of some topics that have ranges; without topics, all.
func (l *Log) ranged(ids ...log.TopicID) (out []log.Topic) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	for id, t := range l.mu.topics.ByID {
		if hasRanges(*t) && (len(ids) == 0 || slices.Contains(ids, id)) {
			out = append(out, *t)
		}
	}
	return out
}

func (l *Log) isRanged(id log.TopicID) bool {
	t, _ := l.TopicByID(id)
	return hasRanges(t)
}

// Holds reports whether this node's entries have the records of a partition.
func (l *Log) Holds(p log.Partition) bool {
	if l.opts.Shard.Holds(p.Index) {
		return true
	}
	t, _ := l.TopicByID(p.Topic)
	return !t.Sharded
}

// offsetLister asks for one kind of offset of all partitions of some topics.
type offsetLister func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error)

// listOffsets returns an offset of each partition that the cluster has of a topic.
func (l *Log) listOffsets(ctx context.Context, t log.Topic, list offsetLister) (map[log.Partition]int64, error) {
	b, err := l.binding(log.Partition{Topic: t.ID})
	if err == nil {
		err = l.unreadable(b, nil)
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	all, err := list(ctx, b.Name)
	out := map[log.Partition]int64{}
	for index, o := range all[b.Name] {
		if o.Err == nil {
			out[log.Partition{Topic: t.ID, Index: index}] = o.Offset
		}
	}
	if err = cmp.Or(err, all.Error()); isUnknown(err) {
		signal(l.look)
	}
	return out, cmp.Or(l.unreadable(b, err), err)
}

// watchRanges follows the stable offsets until ctx ends.
func (l *Log) watchRanges(ctx context.Context) {
	for next := time.Now(); clock.Sleep(ctx, rangeEvery); {
		if time.Now().Before(next) && l.ranger.awaited.Load() == 0 {
			continue
		}
		topics, offsets := l.ranged(), int64(0)
		list := l.listTogether(ctx, topics)
		for _, t := range topics {
			found, err := l.findRanges(ctx, t, list)
			offsets += found
			l.ranger.fail(t.ID, err)
		}
		next = time.Now().Add(min(time.Duration(offsets)*offsetPause, longestRangePause))
	}
}

// listTogether asks for the stable offsets of several topics in one request, and returns a lister of that answer. After any fault
// the lister asks for each topic alone, so that a topic fails alone.
func (l *Log) listTogether(ctx context.Context, topics []log.Topic) offsetLister {
	ask := l.cluster.admin.ListCommittedOffsets
	var names []string
	for _, t := range topics {
		if b, err := l.binding(log.Partition{Topic: t.ID}); err == nil {
			names = append(names, b.Name)
		}
	}
	l.ranger.mu.Lock()
	failing := slices.ContainsFunc(topics, func(t log.Topic) bool { return l.ranger.mu.faults[t.ID].err != nil })
	l.ranger.mu.Unlock()
	if failing || len(names) < 2 {
		return ask
	}
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	all, err := ask(ctx, names...)
	if err != nil || all.Error() != nil {
		return ask
	}
	return func(context.Context, ...string) (kadm.ListedOffsets, error) { return all, nil }
}

// findRanges sends the writer the stable offsets of a topic's partitions, and returns how many offsets have no Position yet.
// Partitions that answer do not wait for the others.
func (l *Log) findRanges(ctx context.Context, t log.Topic, list offsetLister) (offsets int64, _ error) {
	var listed kadm.ListedOffsets
	stable, fault := l.listOffsets(ctx, t, func(ctx context.Context, topics ...string) (_ kadm.ListedOffsets, err error) {
		listed, err = list(ctx, topics...)
		return listed, err
	})
	b, _ := l.binding(log.Partition{Topic: t.ID}) // Without one, nothing is listed.
	epochs := map[log.Partition]int64{}
	for p, offset := range stable {
		ps, _, err := l.state(p)
		if err == nil && offset > ps.Ranged {
			epochs[p] = max(int64(listed[b.Name][p.Index].LeaderEpoch)+1, 0)
			err = l.checkRanged(ctx, p, b, &ps, epochs[p])
			fault = cmp.Or(fault, err)
		}
		if offset < ps.Ranged {
			fault = errs.New(errs.Unavailable, "partition %d has lost its records from offset %d on, and new ones below offset %d are not read", p.Index, offset, ps.Ranged)
		}
		if err != nil || offset <= ps.Ranged {
			delete(stable, p)
		} else {
			offsets += offset - ps.Ranged
		}
	}
	if len(stable) == 0 {
		return 0, fault
	}
	if err := l.awaitsGrowth(ctx, t); err != nil {
		return 0, err
	}
	if l.opts.Ranging != nil {
		if err := l.opts.Ranging(ctx, t.ID, l.defined()); err != nil {
			return 0, err
		}
	}
	l.ranger.mu.Lock()
	defer l.ranger.mu.Unlock()
	maps.Copy(l.ranger.mu.stable, stable)
	maps.Copy(l.ranger.mu.epochs, epochs)
	signal(l.queue.wake)
	return offsets, fault
}

// checkRanged raises an alarm if a partition has lost offsets that appends have named, although producers have used them again. That needs
// another leader epoch than that of the last range.
func (l *Log) checkRanged(ctx context.Context, p log.Partition, b binding, ps *partition, epoch int64) error {
	if ps.RangedEpoch == 0 || ps.RangedEpoch == epoch {
		return nil
	}
	broker, err := l.cluster.leader(ctx, place{b.Name, p.Index})
	if err != nil {
		return err
	}
	got, err := l.cluster.fetchAfter(ctx, l.cluster.client, broker, []ask{{b, p.Index, ps.Ranged, 1}}, []int32{int32(ps.RangedEpoch - 1)}, readUncommitted, 0)
	switch {
	case err != nil:
		return err
	case errors.Is(got[0].err, kerr.OffsetOutOfRange): // The reader of the range reports what retention has removed.
		return nil
	case got[0].err != nil:
		l.cluster.forget(b.Name)
		return got[0].err
	case got[0].diverged < 0 || got[0].diverged >= ps.Ranged:
		return nil
	}
	return l.RaiseLoss(ctx, p.Topic, describeLostTail(p.Index, b.Name, got[0].diverged, ps.Ranged))
}

// awaitsGrowth fails while the cluster has more partitions of a topic than the log. Producers may have placed the records that were just
// listed by the new number, so the definition must come first.
func (l *Log) awaitsGrowth(ctx context.Context, t log.Topic) error {
	b, err := l.binding(log.Partition{Topic: t.ID})
	if err != nil || l.opts.Grown == nil {
		return err
	}
	d, err := l.cluster.find(ctx, b.Name)
	if err == nil && d.partitions > t.Partitions {
		signal(l.look)
		return errs.New(errs.Unavailable, "its %d partitions are not declared yet", d.partitions)
	}
	return err
}

func (r *ranger) fail(topic log.TopicID, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if before, failed := r.mu.faults[topic]; err == nil {
		delete(r.mu.faults, topic)
	} else if failed {
		r.mu.faults[topic] = rangeFault{err, before.since}
	} else {
		r.mu.faults[topic] = rangeFault{err, time.Now()}
	}
}

// fault returns why a topic's ranges have not been found for some time.
func (r *ranger) fault(t log.Topic) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if f, ok := r.mu.faults[t.ID]; ok && time.Since(f.since) > answerTime {
		return errs.New(errs.Unavailable, "new records of topic %s cannot be read: %w", t.Name, f.err).WithHint("Check its brokers and ACLs.")
	}
	return nil
}

// measured notes the size of some offsets of a topic. Larger records count at once.
func (r *ranger) measured(topic log.TopicID, bytes, offsets int64) {
	if bytes == 0 {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.sizes[topic] = max(bytes/offsets, r.mu.sizes[topic]*3/4, 1)
}

// takeRanges returns the ranges of one append, and whether more are left. Each partition of a backlog advances by the same fraction, which
// keeps their times close.
func (l *Log) takeRanges() (refs []ref, more bool) {
	r, shards := &l.ranger, max(l.opts.Shard.Count, 1)
	r.mu.Lock()
	defer r.mu.Unlock()
	// load is how many appends each shard's new offsets would fill, and most is the highest load. Every range is divided by most.
	load, most := map[log.Shard]float64{}, 1.0
	for p, stable := range r.mu.stable {
		ps, _, err := l.state(p)
		if err != nil || stable <= ps.Ranged {
			delete(r.mu.stable, p)
			delete(r.mu.epochs, p)
			continue
		}
		offsets, shard := int64(firstOffsets), log.ShardOf(p.Index, shards)
		if size := r.mu.sizes[p.Topic]; size > 0 {
			offsets = min(max(rangeBytes/size, leastOffsets), mostOffsets)
		}
		load[shard] += float64(stable-ps.Ranged) / float64(offsets)
		refs = append(refs, ref{kind: refRange, partition: p, base: ps.Ranged, count: stable - ps.Ranged, epoch: r.mu.epochs[p]})
		most = max(most, load[shard])
	}
	for i := range refs {
		refs[i].count = max(int64(float64(refs[i].count)/most), 1)
	}
	slices.SortFunc(refs, func(a, b ref) int {
		return cmp.Or(slices.Compare(a.partition.Topic[:], b.partition.Topic[:]), cmp.Compare(a.partition.Index, b.partition.Index))
	})
	return refs, most > 1
}

// orderRanges assigns one Position to the new ranges, and reports whether there were any.
func (w *writer) orderRanges() bool {
	read := w.log.ranger.read.Load()
	w.backlog = slices.DeleteFunc(w.backlog, func(sequence uint64) bool { return sequence <= read })
	w.log.ranger.waits.Store(len(w.backlog) >= rangesAhead)
	if len(w.backlog) >= rangesAhead {
		return false
	}
	refs, more := w.log.takeRanges()
	if len(refs) == 0 {
		return false
	}
	e := &log.Entry{}
	for _, r := range refs {
		e.Batches = append(e.Batches, log.PartitionBatch{Partition: r.partition})
	}
	w.order(e, refs, nil)
	if more {
		w.backlog = append(w.backlog, w.sequence)
	}
	return true
}

// These are the values of the parameter backlog. It says whether to wait for a partition that is still reading the records from before
// its topic was declared.
const (
	withBacklog    = true
	withoutBacklog = false
)

// catchUpRanges waits until appends name what producers have committed to sharded topics. With strict, an unreadable topic is an error.
func (l *Log) catchUpRanges(ctx context.Context, topics []log.Topic, strict, backlog bool) error {
	goals := map[log.Partition]int64{}
	for _, t := range topics {
		for {
			some, err := l.rangeGoals(ctx, t)
			maps.Copy(goals, some)
			if err == nil || !l.isRanged(t.ID) {
				break
			}
			if errs.Is(err, errs.NotFound) || errs.Is(err, errs.Denied) {
				if strict {
					return err
				}
				break
			}
			if !clock.Sleep(ctx, faultPause) {
				return canceled(ctx)
			}
		}
	}
	return l.awaitRanges(ctx, goals, backlog)
}

// awaitRanges waits until appends name all offsets below some goals, and removes the goals that are reached.
func (l *Log) awaitRanges(ctx context.Context, goals map[log.Partition]int64, backlog bool) error {
	l.ranger.awaited.Add(1)
	defer l.ranger.awaited.Add(-1)
	for {
		l.mu.RLock()
		maps.DeleteFunc(goals, func(p log.Partition, goal int64) bool {
			isTopicGone := l.mu.topics.ByID[p.Topic] == nil || l.mu.gone[p.Topic] != nil
			if isTopicGone || goal == 0 {
				return true
			}
			ps := l.mu.Partitions[p]
			if ps == nil {
				return false
			}
			isInBacklog := ps.Ranged < ps.Adopted // Some records from before the topic's declaration are not named yet.
			return ps.Ranged >= goal || isInBacklog && !backlog
		})
		changed, stopped := l.mu.changed, l.mu.stopped
		l.mu.RUnlock()
		if len(goals) == 0 || stopped != nil {
			return stopped
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return canceled(ctx)
		}
	}
}

// rangeGoals returns the offsets that a topic's partitions must reach to have all acknowledged records. An open transaction keeps the stable
// offset below a partition's end. It may be about to commit, as the writer's own are, so rangeGoals waits for it for up to markerWait.
func (l *Log) rangeGoals(ctx context.Context, t log.Topic) (map[log.Partition]int64, error) {
	ends, err := l.listOffsets(ctx, t, l.cluster.admin.ListEndOffsets)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(ends, func(p log.Partition, end int64) bool { ps, _, _ := l.state(p); return end <= ps.Ranged })
	for began := time.Now(); len(ends) > 0; clock.Sleep(ctx, retryPause) {
		stable, err := l.listOffsets(ctx, t, l.cluster.admin.ListCommittedOffsets)
		if err != nil {
			return nil, err
		}
		if l.ranger.settle(ends, stable, time.Since(began)) {
			break
		}
	}
	return ends, nil
}

// settle lowers ends to the stable offsets and returns true, unless an open transaction is still worth waiting for.
func (r *ranger) settle(ends, stable map[log.Partition]int64, waited time.Duration) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for p, end := range ends {
		if stable[p] >= end || waited >= markerWait {
			continue
		}
		// A transaction that has outlasted an earlier wait gets only a short one.
		held, known := r.mu.held[p]
		hasOutlastedWait := known && held == stable[p]
		if !hasOutlastedWait || waited < 2*rangeEvery {
			return false
		}
	}
	for p, end := range ends {
		delete(r.mu.held, p)
		if stable[p] < end {
			ends[p], r.mu.held[p] = stable[p], stable[p]
		}
	}
	return true
}
