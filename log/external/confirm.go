package external

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// A follower learns of appends only by reading __commits. This file lets it wait until it has everything that was acknowledged before a
// call, by the writer to its sessions or by the cluster to producers, so that a read on the follower misses no completed write.

const (
	// probeBytes is how much a follower fetches of a partition beyond what is ordered, to pass the writer's markers and aborted records.
	probeBytes = 4 << 10
	// probePause is the time between two such fetches while a caller waits.
	probePause = 50 * time.Millisecond
)

// Confirm implements log.Replicated. Records that the cluster has acknowledged to producers count too, so while there are some, it
// waits for the writer. Only a relation that is still reading the records from before its declaration is left out.
func (f *Follower) Confirm(ctx context.Context) (log.Position, error) {
	if err := f.ConfirmCommits(ctx); err != nil {
		return log.Position{}, err
	}
	const strict = false // A topic that cannot be read is skipped.
	scans := slices.DeleteFunc(f.scanner.of(), func(c *scan) bool {
		ps, _, _ := f.state(c.partition)
		return ps.Mark < ps.Adopted // Records from before the declaration are still being ordered.
	})
	err := f.catchUpWith(ctx, scans, strict)
	if err == nil {
		err = f.catchUpRanges(ctx, f.ranged(), strict, withoutBacklog)
	}
	return f.End(), err
}

// CatchUp: see log.SharedLog. It also waits for the appends that the writer has acknowledged.
func (f *Follower) CatchUp(ctx context.Context, topics ...log.TopicID) error {
	if err := f.ConfirmCommits(ctx); err != nil {
		return err
	}
	return f.Log.CatchUp(ctx, topics...)
}

// ConfirmCommits waits until the follower has read __commits as far as that was acknowledged before the call.
func (f *Follower) ConfirmCommits(ctx context.Context) error {
	for f.scanner.poll(ctx, []*scan{f.commits}) != nil {
		if err := f.failed(); err != nil {
			return err
		}
		if !clock.Sleep(ctx, faultPause) {
			return canceled(ctx)
		}
	}
	goal, pause := f.scanner.state(f.commits).high, faultPause
	if !f.follows.Load() { // a Member that writes does not read its own markers, but may have a successor
		goal, pause = min(goal, f.scanner.watched()), retryPause
	}
	for {
		f.mu.RLock()
		offset, changed, stopped := f.mu.Offset, f.mu.changed, f.mu.stopped
		f.mu.RUnlock()
		if offset >= goal || stopped != nil {
			return stopped
		}
		select {
		case <-changed:
		case <-time.After(pause):
			if f.follows.Load() {
				goal = f.withoutOpenTransaction(ctx, goal)
			}
		case <-ctx.Done():
			return canceled(ctx)
		}
	}
}

// withoutOpenTransaction lowers an end of __commits to the first record of a transaction that was not acknowledged. A writer that is
// killed leaves one, until it is back or the cluster times it out. Without Describe on the transactional id, the end stays.
func (f *Follower) withoutOpenTransaction(ctx context.Context, end int64) int64 {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	id := f.opts.transactionalID()
	all, err := f.cluster.admin.DescribeTransactions(ctx, id)
	if err != nil || all[id].Err != nil || all[id].State != "Ongoing" { // an earlier transaction has all its markers by then
		return end
	}
	stable, err := f.stableCommits(ctx)
	alone := true
	if err == nil {
		err = f.cluster.each(ctx, f.commits.topic, 0, stable, end, func(b record.Batch) { alone = alone && b.ProducerID == all[id].ProducerID })
	}
	if err != nil || !alone {
		return end
	}
	return min(stable, end)
}

// stableCommits returns the offset of __commits below which all transactions have ended.
func (l *Log) stableCommits(ctx context.Context) (int64, error) {
	all, err := l.cluster.admin.ListCommittedOffsets(ctx, l.commits.topic.Name)
	stable, ok := all.Lookup(l.commits.topic.Name, 0)
	if err = cmp.Or(err, all.Error()); err == nil && !ok {
		err = kerr.UnknownTopicOrPartition
	}
	return stable.Offset, err
}

// probed handles a follower's fetch from an offset, and keeps none of its records. It moves the scan past the writer's own batches, and
// stops at the first batch of another producer, which only the writer can order.
func (s *scanner) probed(c *scan, from int64, got fetched) error {
	if got.err != nil && !errors.Is(got.err, kerr.OffsetOutOfRange) {
		return got.err
	}
	l, next := s.log, from
	if c != l.commits {
		batches, _ := wholeBatches(got.data) // the writer reports damage
		for _, b := range batches {
			if b.BaseOffset > next || b.BaseOffset < c.adopted || !l.ours(b) {
				break
			}
			next = max(next, b.LastOffset()+1)
		}
		l.cut(c.partition, got.start)
		l.mu.Lock()
		if ps := l.mu.Partitions[c.partition]; ps != nil && next > ps.scanned {
			ps.scanned = next
			l.changedLocked()
		}
		l.mu.Unlock()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c.err, c.high, c.fetched = nil, max(c.high, got.end), max(c.fetched, next)
	return nil
}

// skip advances a follower's scans past the offsets that __commits has named, and the scan of __commits past what was read.
func (s *scanner) skip(scanned map[log.Partition]int64, commits int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for p, next := range scanned {
		if c := s.mu.scans[p]; c != nil {
			c.fetched = max(c.fetched, next)
		}
	}
	s.log.commits.fetched, s.log.commits.err = commits, nil
}
