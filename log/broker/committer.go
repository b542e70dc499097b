package broker

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
)

// The committer is the goroutine that makes ordered appends durable, by group commit. It takes all items (appends and other changes of the log's
// state) that the sequencer has queued, and passes them to a writer, while the next group gathers. Once the items are durable, publish makes them
// visible to readers.
//
// A checkpoint bounds the replay after a restart. It has four steps:
//
//  1. requestCheckpoint asks for it.
//  2. writeOutLoop prepares it by writing back the segments' dirty pages.
//  3. The committer freezes (copies) the durable state between two writes of the journal.
//  4. The flusher, which writes the segments, syncs them and saves that state.

// idleDelay is how long the committer is idle before it calls writer.idle.
const idleDelay = 100 * time.Millisecond

const (
	// checkpointFiles is the amount of journal to replay, in files, at which a checkpoint is requested. The journal's syncs take twice as long
	// while the disk writes segments, so the value is large enough for a burst of appends to fit between two checkpoints.
	checkpointFiles = 8
	// spareFiles is how many released journal files are kept for reuse (1 GiB by default), because creating new files costs a fifth of the
	// throughput. A burst of appends fills checkpointFiles files before a checkpoint is requested, and as many again while the checkpoint is
	// prepared.
	spareFiles = 2 * checkpointFiles
	// batchWork is the fixed cost of replaying one batch, expressed as the bytes that could be replayed in the same time.
	batchWork = 512
	// uncachedWork is the further cost of replaying a byte that is not in the page cache. It shortens the replay by making checkpoints more
	// frequent, which costs little, because segments that are written past the cache are on the disk already.
	uncachedWork = 3
)

// replayWork estimates the cost of replaying an append at a restart, in bytes.
func replayWork(e *log.Entry, size int64) int64 { return size + batchWork*int64(1+len(e.Batches)) }

// writer makes groups of ordered appends durable: in the journal of a single node, or on a majority of a cluster's members.
type writer interface {
	// write takes responsibility for the first n items, and ensures that each is either made durable and visible to readers, or refused. l is the
	// term as leader in which the items were queued. An error stops the log.
	write(items []*item, l *leadership) (n int, err error)
	// idle is called once when writes have paused for idleDelay. finish is called after the last write of a clean shutdown.
	idle() error
	finish() error
}

// commitLoop is the group commit loop: it passes the queued appends to w. It returns when ctx ends, the channel failed is closed, or w fails.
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
			// The queue is drained before the stop. With a nil channel for failed, only an error of the writer interrupts that.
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
		b.startPreparedCheckpoint() // This runs after each write, so that continuous writes do not postpone a checkpoint.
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

// publish makes durable appends and state changes visible to readers, and then completes their tickets. The caller holds b.publishing.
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

// requestCheckpoint asks for a checkpoint that includes at least everything that is durable at the call. It does not wait for the checkpoint.
func (b *Broker) requestCheckpoint() {
	if b.checkpointRequested.CompareAndSwap(false, true) {
		b.checkpointRequests <- struct{}{}
	}
}

// startPreparedCheckpoint begins the requested checkpoint, if writeOutLoop has finished writing back segments for it: it copies the durable state,
// and queues the copy for the flusher to save. It also requests a checkpoint if a restart would have too much to replay.
func (b *Broker) startPreparedCheckpoint() {
	if b.checkpointPrepared.CompareAndSwap(true, false) {
		b.checkpointRequested.Store(false) // A later request needs a new checkpoint, because this one may lack the requester's appends.
		waiters := b.flusher.takeWaiters() // The waiters are taken before the state is copied, so the copy has every append that they have seen.
		// shrinkJournal asks for a new journal file, on a single node only, so that this checkpoint can release the current one.
		if b.rollWanted.Swap(false) {
			_ = b.journal.Roll() // If Roll fails, the current file stays in use. The next write reports the error if it is permanent.
		}
		b.publishing.Lock()
		c := b.freezeCheckpoint()
		c.waiters = waiters
		b.flusher.queueCheckpoint(c)
		b.replayBacklog.Store(0)
		b.flusher.uncachedBacklog.Store(0)
		b.publishing.Unlock()
	}
	b.checkpointIfDue()
}

func (b *Broker) checkpointIfDue() {
	if b.replayBacklog.Load()+uncachedWork*b.flusher.uncachedBacklog.Load() >= checkpointFiles*int64(b.opts.JournalFileSize) {
		b.requestCheckpoint()
	}
}

// freezeCheckpoint returns a checkpoint with a copy-on-write copy of the durable state, and the place in the journal from which to replay after it.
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

// revert fails items with cause, after a full disk or a new leader has kept them from becoming durable. It also fails everything that was queued
// after them, and resets the sequencer, which has already applied them, to the durable state.
func (b *Broker) revert(items []*item, cause error) {
	b.durable.mu.Lock()
	s := b.durable.mu.state.clone()
	b.durable.mu.Unlock()
	b.sequencer.revert(s, cause, func(queued []*item) { b.refuse(append(items, queued...), cause) })
}

func (b *Broker) refuse(items []*item, cause error) {
	for _, it := range items {
		b.budget.release(it.budgeted())
		it.complete(cause)
	}
}

// isOutOfResources reports whether err is a full disk or a lack of file descriptors. The operation can then be undone and retried.
func isOutOfResources(err error) bool {
	// A failed sync (Unavailable) never counts, whatever its cause, because the state of the file is unknown afterwards.
	return vfs.Scarce(err) && !errs.Is(err, errs.Unavailable)
}
