package broker

import (
	"slices"

	"github.com/miracledb/miracledb/log"
)

// A partition's list of aborted transactions (aborted.go) would grow without bound. This file drops, or "forgets", the transactions whose
// records compaction or retention has removed, and decides below which offset a partition's files may be removed.

// dropCompactedAborted forgets the aborted transactions whose records compaction has all removed, as Kafka's cleaner drops them from the
// transaction index. That is safe only if no reader can take those records for committed ones:
//   - A new reader cannot see them, because the batches that are cached in memory begin after them.
//   - A reader after a restart cannot see them, because a durable snapshot names the compacted segments and the trimmed key index.
//   - A read in progress can see them, but it has called log.Log.Aborted first, and so still has the old list.
func (c *cleaner) dropCompactedAborted() error {
	b := c.broker
	for p, one := range b.flusher.cleanedTo() {
		below := min(one.below, b.durable.tailBegin(p))
		known, _, err := b.abortedIn(p, 0, below, 1) // The oldest transaction shows whether there is anything to drop.
		if err != nil {
			return err
		}
		// The key index must be the one that the last snapshot has. An index that was created since may have got the aborted records from memory.
		if _, present := b.keys.get(p); len(known) > 0 && known[0].Last < below && present == one.keys {
			b.durable.forgetAborted(p, below)
			b.requestCheckpoint() // The checkpoint removes the forgotten transactions from the disk.
		}
	}
	return nil
}

// dropExpiredAborted forgets a cluster member's aborted transactions once they lie below their partition's start offset, and the member's own
// readers have passed the moment at which that offset moved. A single node does not need this, because it forgets them as soon as a start offset
// moves.
func (c *cleaner) dropExpiredAborted() {
	b := c.broker
	for p, start := range b.startsAtLowestPin() {
		if b.durable.abortedFloor(p) < start {
			b.copyAbortedToKeyIndex(p, start)
			b.durable.forgetAborted(p, start)
		}
	}
}

// startsAtLowestPin returns the offset below which no reader needs each partition's records. On a single node that is the partition's start offset.
// On a cluster member it is the start offset as of the lowest Position at which a reader other than a backup has pinned the whole log. The leader moves start offsets
// without regard to this member's readers, which may lag. A table or stream that was declared before a move still reads the records below the new
// start.
func (b *Broker) startsAtLowestPin() map[log.Partition]int64 {
	pin := b.pins.lowest(pinScope{withoutBackups: true})
	d := b.durable
	d.mu.RLock()
	defer d.mu.RUnlock()
	starts := map[log.Partition]int64{}
	for p, ps := range d.mu.state.partitions {
		if ps.start > 0 {
			starts[p] = ps.start
		}
	}
	if b.member == nil || pin.holder == "" {
		return starts
	}
	// The loop undoes the moves of start offsets that came after the pin, newest first. The map ahead has the partitions whose last move before the
	// pin is still to be found.
	ahead := map[log.Partition]bool{}
	for _, m := range slices.Backward(d.mu.state.history.Moves) {
		switch {
		case m.After > pin.sequence():
			ahead[m.Partition] = true
			delete(starts, m.Partition)
		// All later moves are undone, and no partition still needs an earlier one. The older history can be skipped.
		case len(ahead) == 0:
			return starts
		case ahead[m.Partition]:
			delete(ahead, m.Partition)
			starts[m.Partition] = m.Start
		}
	}
	return starts
}

// removableBelow returns the offset below which each partition's files may be removed. On a cluster member that offset stays at or below the point
// up to which dropExpiredAborted has run, because that function must first copy the aborted transactions into the key index.
func (b *Broker) removableBelow() map[log.Partition]int64 {
	starts := b.startsAtLowestPin()
	if b.member != nil {
		for p, start := range starts {
			starts[p] = min(start, b.durable.abortedFloor(p))
		}
	}
	return starts
}

func (d *durable) forgetAborted(p log.Partition, below int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	abortedForgotten{p, below}.apply(d.mu.state)
}

// tailBegin returns the first offset of a partition that readers get from memory, or its next offset if memory has none of its records.
func (d *durable) tailBegin(p log.Partition) int64 {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if v := d.mu.partitions[p]; v != nil && len(v.tail) > 0 {
		return v.tail[0].base
	}
	return d.mu.state.next(p)
}
