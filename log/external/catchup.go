package external

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
)

// CatchUp waits until the records that other producers have written to the topics so far have Positions. Without arguments it covers all
// topics, and skips those that cannot be read, since they have an alarm.
func (l *Log) CatchUp(ctx context.Context, topics ...log.TopicID) error {
	strict := len(topics) > 0
	if err := l.catchUpWith(ctx, l.scanner.of(topics...), strict); err != nil {
		return err
	}
	return l.catchUpRanges(ctx, l.ranged(topics...), strict, withBacklog)
}

// catchUpWith is CatchUp for partitions. With strict, an unreadable partition is an error.
func (l *Log) catchUpWith(ctx context.Context, scans []*scan, strict bool) error {
	if err := l.catchUp(ctx, scans, strict); err != nil {
		return err
	}
	// The cluster acknowledges a commit before it has written the markers. So the open transactions that are committing get time to
	// finish, and the partitions are then read a second time.
	var open []int64
	l.mu.RLock()
	for _, c := range scans {
		if ps := l.mu.Partitions[c.partition]; ps != nil {
			open = slices.AppendSeq(open, maps.Keys(ps.Open))
		}
	}
	l.mu.RUnlock()
	if len(open) == 0 {
		return nil
	}
	for until := time.Now().Add(markerWait); time.Now().Before(until); clock.Sleep(ctx, backlogWait) {
		committing, err := l.cluster.admin.ListTransactions(ctx, open, []string{"PrepareCommit"})
		open = nil
		for _, t := range committing {
			open = append(open, t.ProducerID)
		}
		if err != nil || len(open) == 0 {
			break
		}
	}
	return l.catchUp(ctx, scans, strict)
}

// catchUp learns where the partitions end now, and waits until they are ordered that far. It retries the faults that may pass.
func (l *Log) catchUp(ctx context.Context, scans []*scan, strict bool) error {
	goals := map[log.Partition]int64{}
	for left := scans; len(left) > 0; {
		_ = l.scanner.poll(ctx, left) // Each scan keeps its own error.
		if ctx.Err() != nil {
			return canceled(ctx)
		}
		var again []*scan
		for _, c := range left {
			in := l.scanner.state(c)
			switch lasting := l.unreadable(c.topic, in.err); {
			case lasting != nil && strict:
				return lasting
			case in.err == nil:
				goals[c.partition] = in.goal()
			case lasting == nil && l.scanner.get(c.partition) != nil:
				again = append(again, c)
			}
		}
		if left = again; len(left) > 0 {
			clock.Sleep(ctx, faultPause)
		}
	}
	return l.awaitScanned(ctx, goals)
}

// awaitScanned waits until partitions are ordered up to offsets.
func (l *Log) awaitScanned(ctx context.Context, goals map[log.Partition]int64) error {
	var again <-chan time.Time
	for {
		l.mu.RLock()
		for p, goal := range goals {
			if ps := l.mu.Partitions[p]; ps == nil || ps.scanned >= goal || l.mu.gone[p.Topic] != nil {
				delete(goals, p)
			}
		}
		changed, stopped := l.mu.changed, l.mu.stopped
		l.mu.RUnlock()
		if len(goals) == 0 || stopped != nil {
			return stopped
		}
		if l.follows.Load() && again == nil {
			again = time.After(probePause)
		}
		select {
		case <-changed:
		case <-again: // The rest may be markers or aborted records of the writer, which a follower passes only by fetching them.
			again = nil
			_ = l.scanner.poll(ctx, slices.DeleteFunc(l.scanner.of(), func(c *scan) bool { return goals[c.partition] == 0 }))
		case <-ctx.Done():
			return canceled(ctx)
		}
	}
}
