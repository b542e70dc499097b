package broker

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
)

// The committer is the goroutine that makes ordered appends durable, by group commit: it takes everything that the sequencer has queued and
// passes it to a writer, and the next group gathers meanwhile. An item is one append or other change of the log's state. Durable items are
// then published to readers (publish).
//
// A checkpoint bounds the replay after a restart. It has four steps: requestCheckpoint asks for it, writeOutLoop prepares it by starting the
// writeback of segments, the committer freezes the durable state between two writes of the journal, and the flusher saves
// it.

// idleDelay is how long the committer is idle before it calls writer.idle.
const idleDelay = 100 * time.Millisecond

const (
	// checkpointFiles is how many journal files a restart would have to replay when a checkpoint is requested. The journal's syncs take
	// twice as long while the disk writes segments, so the value lets a burst of appends fit between two checkpoints.
	checkpointFiles = 8
	// spareFiles is how many journal files are kept for recycling (1 GiB). A burst fills another checkpointFiles while a checkpoint is
	// prepared, and creating new files costs a fifth of the throughput.
	spareFiles = 2 * checkpointFiles
	// batchWork is the fixed cost of replaying one batch, expressed as the bytes that could be replayed in the same time.
	batchWork = 512
)

// replayWork estimates the cost of replaying an append at a restart, in bytes.
func replayWork(e *log.Entry, size int64) int64 { return size + batchWork*int64(1+len(e.Batches)) }

// writer makes what the committer has gathered durable: in the journal of a single node, or on a majority of members.
type writer interface {
	// write takes over the first n items, which were queued under the leadership l, and ensures that each is published or refused. An error
	// stops the log.
	write(items []*item, l *leadership) (n int, err error)
	// idle is called once after each burst, and finish after the last write of a clean end.
	idle() error
	finish() error
}

// commitLoop is the committer's goroutine. It returns when ctx ends, failed is closed, or the writer fails.
func (b *Broker) commitLoop(ctx context.Context, failed <-chan struct{}, w writer) error {
	idle := time.NewTimer(idleDelay)
	defer idle.Stop()
	for {
		wrote, err := b.commitQueued(w, failed)
		if err != nil {
			return err
		}
		b.startPreparedCheckpoint()
		if wrote {
			idle.Reset(idleDelay)
		}
		select {
		case <-b.sequencer.wake:
		case <-idle.C:
			if err := w.idle(); err != nil {
				return err
			}
		case <-ctx.Done():
			b.sequencer.close(errs.New(errs.Unavailable, "the log is stopping"))
			if _, err := b.commitQueued(w, nil); err != nil {
				return err
			}
			return w.finish()
		case <-failed:
			return nil
		}
	}
}

// commitQueued writes the queued appends, as many at a time as fit, until the sequencer's queue is empty.
func (b *Broker) commitQueued(w writer, failed <-chan struct{}) (wrote bool, err error) {
	items, l := b.sequencer.take()
	for len(items) > 0 {
		wrote = true
		n, err := w.write(items, l)
		if err != nil {
			return true, err
		}
		b.startPreparedCheckpoint() // so that continuous writes do not postpone a checkpoint
		if items = items[n:]; len(items) == 0 {
			items, l = b.sequencer.take()
		}
		select {
		case <-failed:
			b.refuse(items, errs.New(errs.Unavailable, "the log has stopped"))
			return true, nil
		default:
		}
	}
	return wrote, nil
}

// publish shows durable items to readers, and then completes their tickets. The caller holds publishing.
func (b *Broker) publish(items []*item) {
	b.durable.commit(items)
	last := uint64(0)
	for _, it := range items {
		last = max(last, it.entry.Position.Sequence)
		for _, ev := range it.events {
			b.pins.applyHoldEvent(ev)
		}
		it.complete(nil)
	}
	b.sequencer.markDurable(last)
	for _, it := range items {
		b.notify.Send(&it.entry)
		b.replayBacklog.Add(replayWork(&it.entry, it.size))
		b.recentBytes.Add(it.size)
	}
	b.flusher.poke()
}

// requestCheckpoint asks for a checkpoint of what is durable now, or later.
func (b *Broker) requestCheckpoint() {
	if b.checkpointRequested.CompareAndSwap(false, true) {
		b.checkpointRequests <- struct{}{}
	}
}

// startPreparedCheckpoint freezes the state for the checkpoint that writeOutLoop has prepared, if any, and hands it to the flusher. It requests a
// checkpoint when a restart would have enough to replay.
func (b *Broker) startPreparedCheckpoint() {
	if b.checkpointPrepared.CompareAndSwap(true, false) {
		b.checkpointRequested.Store(false) // a later request needs a new checkpoint, because this one may lack its appends
		waiters := b.flusher.takeWaiters() // before the state is frozen, so that it includes every append that they have seen
		if b.rollWanted.Swap(false) {
			_ = b.journal.Roll() // the file stays in use, and the next write reports an error that is final
		}
		b.publishing.Lock()
		c := b.freezeCheckpoint()
		c.waiters = waiters
		b.flusher.queueCheckpoint(c)
		b.replayBacklog.Store(0)
		b.publishing.Unlock()
	}
	b.checkpointIfDue()
}

func (b *Broker) checkpointIfDue() {
	if b.replayBacklog.Load() >= checkpointFiles*int64(b.opts.JournalFileSize) {
		b.requestCheckpoint()
	}
}

// freezeCheckpoint freezes the durable state, and returns it as a checkpoint with the matching place in the journal.
func (b *Broker) freezeCheckpoint() *checkpoint {
	c := &checkpoint{}
	if b.member != nil {
		c.member = &membership{Checkpoint: b.member.node.Checkpoint(b.member.lastCompleteIndex)}
		c.place = c.member.Place
	} else {
		c.place = b.journal.End()
	}
	b.durable.mu.Lock()
	defer b.durable.mu.Unlock()
	s := b.durable.mu.state
	c.sequence, c.state, c.dropped = s.sequence, s.freeze(), slices.Clone(s.dropped)
	return c
}

// revert resets the sequencer to the durable state, after a full disk or a new leader has refused items. Everything queued fails too.
func (b *Broker) revert(items []*item, cause error) {
	b.durable.mu.Lock()
	s := b.durable.mu.state.clone()
	b.durable.mu.Unlock()
	b.sequencer.revert(s, cause, func(queued []*item) { b.refuse(append(items, queued...), cause) })
}

func (b *Broker) refuse(items []*item, cause error) {
	for _, it := range items {
		b.budget.release(it.size)
		it.complete(cause)
	}
}

// isOutOfResources reports whether err is a full disk or a lack of file descriptors. The operation can then be undone and retried.
func isOutOfResources(err error) bool {
	// A failed sync (Unavailable) never counts, whatever its cause, because the state of the file is unknown afterwards.
	return vfs.Scarce(err) && !errs.Is(err, errs.Unavailable)
}
