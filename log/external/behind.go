package external

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/log"
)

// Producers write to the cluster whether or not the writer keeps up, and a record gets its commit time only when it is ordered. A reader of
// the log would so take an outage, or a partition whose records wait, for silence of the producers. The writer therefore appends the batch
// of Options.WhileBehind before it lets such time show in the commit times.
const (
	// shortestDelay is how long records may wait before the writer counts as behind.
	shortestDelay = time.Second
	// behindEvery is the time between two batches of Options.WhileBehind.
	behindEvery = 250 * time.Millisecond
)

// delays is what a writer knows of its own lag. Its times are those of the machine.
type delays struct {
	roundBegan, marked time.Time
	// latestTime, unless it is 0, bounds the commit times of the round, which may stall at any point. Its own appends were submitted
	// before that time. The next round accounts for the rest.
	latestTime int64
}

// markDelay begins a round. It commits the batch of Options.WhileBehind if records may have been waiting.
func (w *writer) markDelay(ctx context.Context) error {
	if w.log.opts.WhileBehind == nil {
		return nil
	}
	now, previous := time.Now(), w.delays.roundBegan
	w.delays.roundBegan = now
	hasStalled := !previous.IsZero() && now.Sub(previous) >= shortestDelay
	if w.delays.latestTime != 0 {
		w.delays.latestTime = w.log.opts.Clock.Now().Add(shortestDelay).UnixNano()
	}
	if !hasStalled && now.Sub(w.delays.marked) < behindEvery {
		return nil
	}
	w.delays.marked, w.delays.latestTime = now, 0
	name, batch := w.log.opts.WhileBehind(w.log.opts.Clock.Now())
	topic, exists := w.log.Topic(name)
	if batch == nil || !exists {
		return nil
	}
	w.delays.latestTime = w.log.opts.Clock.Now().Add(shortestDelay).UnixNano()
	if !hasStalled && !w.log.scanner.hasWaited(now.Add(-shortestDelay)) {
		return nil
	}
	return w.appendFirst(ctx, log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic.ID}, Batch: batch}}})
}

// appendFirst commits one append ahead of the queue. If the cluster refuses it, the next round counts as stalled.
func (w *writer) appendFirst(ctx context.Context, a log.Append) error {
	it, err := inspect(a)
	if err != nil {
		return err
	}
	it.ctx, it.answered = ctx, make(chan struct{})
	if ready, err := w.prepare(ctx, it); err != nil || !ready {
		return nil // The topic is not usable yet, so no definition can rely on it.
	}
	if err := w.write(ctx, []*item{it}); err != nil {
		w.delays.roundBegan = w.delays.roundBegan.Add(-shortestDelay)
		return w.abort(ctx, err)
	}
	return w.commit(ctx)
}

// hasWaited reports whether a partition may have records from before a time that are not ordered.
func (s *scanner) hasWaited(since time.Time) bool {
	for _, c := range s.of() {
		a, ok, in := s.head(c)
		if s.log.unreadable(c.topic, in.err) == nil && (in.current.Before(since) || ok && a.at.Before(since)) {
			return true
		}
	}
	return false
}
