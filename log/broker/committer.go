package broker

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
)

// idleMark is how long the committer is idle before it tells its writer.
const idleMark = 100 * time.Millisecond

const (
	// checkpointFiles is how many journal files' worth of work a restart may have, see replayWork, before a checkpoint is prepared. While the
	// disk writes segments the journal's syncs take twice as long: a burst that fits between two checkpoints is not held up.
	checkpointFiles = 8
	// spareFiles are kept for recycling, 1 GiB: a burst fills as many again while a checkpoint is prepared, and new files cost a fifth of the throughput.
	spareFiles = 2 * checkpointFiles
	// batchWork is how many bytes a restart replays in the time that it takes for a batch.
	batchWork = 512
)

// replayWork is what a restart has to do for an append, in bytes.
func replayWork(e *log.Entry, size int64) int64 { return size + batchWork*int64(1+len(e.Batches)) }

// writer makes what the committer has gathered durable: in the journal of a single node, or on a majority of members.
type writer interface {
	// write takes over the first n items, and has them published or refused. An error stops the log.
	write(items []*item, l *leadership) (n int, err error)
	// idle is called once after each burst, and finish after the last write of a clean end.
	idle() error
	finish() error
}

// commitLoop is the committer: it gives what waits to the writer. While that works, the next group gathers.
func (b *Broker) commitLoop(ctx context.Context, failed <-chan struct{}, w writer) error {
	idle := time.NewTimer(idleMark)
	defer idle.Stop()
	for {
		wrote, err := b.commitQueued(w, failed)
		if err != nil {
			return err
		}
		b.checkpointWanted()
		if wrote {
			idle.Reset(idleMark)
		}
		select {
		case <-b.sequence.wake:
		case <-idle.C:
			if err := w.idle(); err != nil {
				return err
			}
		case <-ctx.Done():
			b.sequence.close(errs.New(errs.Unavailable, "the log is stopping"))
			if _, err := b.commitQueued(w, nil); err != nil {
				return err
			}
			return w.finish()
		case <-failed:
			return nil
		}
	}
}

// commitQueued writes until nothing waits.
func (b *Broker) commitQueued(w writer, failed <-chan struct{}) (wrote bool, err error) {
	for items, l := b.sequence.take(); len(items) > 0; wrote = true {
		n, err := w.write(items, l)
		if err != nil {
			return true, err
		}
		b.checkpointWanted() // writes without a pause do not hold it up
		if items = items[n:]; len(items) == 0 {
			items, l = b.sequence.take()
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
			b.pins.follow(ev)
		}
		it.complete(nil)
	}
	b.sequence.done(last)
	for _, it := range items {
		b.notify.Send(&it.entry)
		b.unsaved.Add(replayWork(&it.entry, it.size))
		b.written.Add(it.size)
	}
	b.flusher.poke()
}

// requestCheckpoint asks for a checkpoint of what is durable now, or later.
func (b *Broker) requestCheckpoint() {
	if b.wanted.CompareAndSwap(false, true) {
		b.due <- struct{}{}
	}
}

// checkpointWanted begins the checkpoint that was prepared, and asks for one when a restart would have enough to do.
func (b *Broker) checkpointWanted() {
	if b.prepared.CompareAndSwap(true, false) {
		b.wanted.Store(false)              // who asks from here on wants what the cut may not have
		waiters := b.flusher.takeWaiters() // before the cut, which then has what they have seen
		if b.rollWanted.Swap(false) {
			_ = b.journal.Roll() // the file stays in use, and the next write reports an error that is final
		}
		b.publishing.Lock()
		c := b.cut()
		c.waiters = waiters
		b.flusher.checkpoint(c)
		b.unsaved.Store(0)
		b.publishing.Unlock()
	}
	b.checkpointIfDue()
}

func (b *Broker) checkpointIfDue() {
	if b.unsaved.Load() >= checkpointFiles*int64(b.opts.JournalFileSize) {
		b.requestCheckpoint()
	}
}

// cut takes the durable state, with the place in the journal that it stands for: what a checkpoint will save.
func (b *Broker) cut() *checkpoint {
	c := &checkpoint{}
	if b.member != nil {
		c.member = &membership{Checkpoint: b.member.node.Checkpoint(b.member.whole)}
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

// revert undoes what the sequencer ordered and a full disk or a new leader refused.
func (b *Broker) revert(items []*item, cause error) {
	b.durable.mu.Lock()
	s := b.durable.mu.state.clone()
	b.durable.mu.Unlock()
	b.sequence.revert(s, cause, func(queued []*item) { b.refuse(append(items, queued...), cause) })
}

func (b *Broker) refuse(items []*item, cause error) {
	for _, it := range items {
		b.budget.release(it.size)
		it.complete(cause)
	}
}

// noRoom says that err is a full disk or the want of a file descriptor: what was begun is taken back, and may be begun again.
func noRoom(err error) bool {
	// A failed sync is no full disk, whatever its cause: what it left behind is not known.
	return vfs.Scarce(err) && !errs.Is(err, errs.Unavailable)
}
