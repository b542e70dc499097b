package external

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
)

// CatchUp: see log.SharedLog. Without topics, one that cannot be read is left to its alarm.
func (l *Log) CatchUp(ctx context.Context, topics ...log.TopicID) error {
	if err := l.catchUp(ctx, topics); err != nil {
		return err
	}
	// The cluster acknowledges a commit before it has written the markers.
	var open []int64
	l.mu.RLock()
	for p, ps := range l.mu.Partitions {
		for producer := range ps.Open {
			if len(topics) == 0 || slices.Contains(topics, p.Topic) {
				open = append(open, producer)
			}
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
	return l.catchUp(ctx, topics)
}

func (l *Log) catchUp(ctx context.Context, topics []log.TopicID) error {
	goals := map[log.Partition]int64{}
	for left := l.scanner.of(topics...); len(left) > 0; {
		_ = l.scanner.poll(ctx, left)
		if ctx.Err() != nil {
			return canceled(ctx)
		}
		var again []*scan
		for _, c := range left {
			in := l.scanner.state(c)
			switch lasting := l.unreadable(c.topic, in.err); {
			case lasting != nil && len(topics) > 0:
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
		select {
		case <-changed:
		case <-ctx.Done():
			return canceled(ctx)
		}
	}
}
