package broker

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/log"
)

// This file detects that the process was paused, as in a suspended machine, and then appends the batch of Options.AfterPause. All writers
// wake at once after a pause, so only the sequencer, which orders all appends under one lock, can put that batch before theirs.
const (
	// pauseCheckInterval is how often an idle log reads its clock, and shortestPause is the time between two readings that counts as a pause.
	pauseCheckInterval = 250 * time.Millisecond
	shortestPause      = time.Second
)

// pauseDetector detects that the process was paused, from a long gap between two readings of the clock. The zero value detects nothing.
type pauseDetector struct {
	// mark returns the append to write first after a pause, or nil for none. While mark itself is nil, pauses are ignored.
	mark  func(s *state, now int64) *item
	last  int64 // the last reading, in Unix nanoseconds
	isDue bool  // a pause has ended, and its append is not queued yet
}

func (p *pauseDetector) note(now int64) {
	if p.mark != nil && now-p.last >= int64(shortestPause) {
		p.isDue = true
	}
	p.last = now
}

// noteRefusal lets the time in which a full disk refuses appends count as a pause.
func (q *sequencer) noteRefusal() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.pauses.isDue = q.mu.pauses.mark != nil
}

// watchPauses reads the clock every pauseCheckInterval until ctx ends, so that an idle period without appends is not taken for a pause of the
// process.
func (b *Broker) watchPauses(ctx context.Context) {
	if b.opts.AfterPause == nil {
		return
	}
	q := b.sequencer
	for {
		q.mu.Lock()
		q.mu.pauses.note(q.clock.Now().UnixNano())
		// Setting mark enables detection. That follows the first reading, so that the server's start does not count as a pause.
		q.mu.pauses.mark = b.markPause
		q.mu.Unlock()
		if !clock.Sleep(ctx, pauseCheckInterval) {
			return
		}
	}
}

func (b *Broker) markPause(s *state, now int64) *item {
	name, batch := b.opts.AfterPause(time.Unix(0, now))
	topic, exists := s.topics.Names[name]
	if batch == nil || !exists {
		return nil
	}
	it, err := parseAppend(log.Append{Batches: []log.PartitionBatch{{Partition: log.Partition{Topic: topic}, Batch: batch}}})
	if err != nil {
		return nil
	}
	b.budget.forceAcquire(it.size)
	return it
}

// commitTimeLocked returns the commit time of the next append. If the process was paused, it first queues the batch of Options.AfterPause.
func (q *sequencer) commitTimeLocked() int64 {
	s, p := q.mu.state, &q.mu.pauses
	p.note(q.clock.Now().UnixNano())
	now := max(p.last, s.time)
	if !p.isDue {
		return now
	}
	p.isDue = false
	if it := p.mark(s, now); it != nil {
		it.assignPosition(s, now)
		it.ticket = log.NewTicket(log.Appended{Position: it.entry.Position, Time: it.entry.Time})
		q.applyLocked(it)
		q.queueLocked(it)
	}
	return now
}
