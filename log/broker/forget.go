package broker

import (
	"slices"

	"github.com/miracledb/miracledb/log"
)

// A partition's list of aborted transactions (aborted.go) would grow without bound. This file drops, or "forgets", the transactions whose
// records compaction or retention has removed, and decides below which offset a partition's files may be removed.

// dropCompactedAborted drops the aborted transactions of which compaction has left no record, as Kafka's cleaner drops them from the transaction index.
// That is safe only if no reader can see those records again:
//   - A new reader cannot, because the entries in memory begin after them.
//   - A reader after a restart cannot, because a snapshot names the compacted segments and the trimmed key index.
//   - A read in progress can, but it called log.Log.Aborted first and still has the old list.
func (c *cleaner) dropCompactedAborted() error {
	b := c.broker
	for p, one := range b.flusher.cleanedTo() {
		below := min(one.below, b.durable.tailBegin(p))
		known, _, err := b.abortedIn(p, 0, below, 1) // The oldest transaction shows whether there is anything to drop.
		if err != nil {
			return err
		}
		// A key index that was created after the snapshot may have indexed their records from memory.
		if _, present := b.keys.get(p); len(known) > 0 && known[0].Last < below && present == one.keys {
			b.durable.forgetAborted(p, below)
			b.requestCheckpoint() // the checkpoint removes them from the disk
		}
	}
	return nil
}

// dropExpiredAborted drops a cluster member's aborted transactions from their list once they lie below a start offset that its readers have
// passed. A single node does not need it, because it drops them as soon as a start offset moves.
func (c *cleaner) dropExpiredAborted() {
	b := c.broker
	for p, start := range b.startsAtLowestPin() {
		if b.durable.abortedFloor(p) < start {
			b.copyAbortedToKeyIndex(p, start)
			b.durable.forgetAborted(p, start)
		}
	}
}

// startsAtLowestPin returns the offset below which each partition's files may go. On a single node that is its start. On a cluster member it is
// the start that the partition had at the lowest pin, not counting backups. The leader moves the start without regard to this member's
// readers, which may lag, and a relation that was declared before the move still reads the records below it.
func (b *Broker) startsAtLowestPin() map[log.Partition]int64 {
	pin, pinned := b.pins.lowestExceptBackups()
	d := b.durable
	d.mu.RLock()
	defer d.mu.RUnlock()
	starts := map[log.Partition]int64{}
	for p, ps := range d.mu.state.partitions {
		if ps.start > 0 {
			starts[p] = ps.start
		}
	}
	if b.member == nil || !pinned {
		return starts
	}
	// Undo the moves after the pin, newest first. ahead has the partitions whose last move before the pin is still to be found.
	ahead := map[log.Partition]bool{}
	for _, m := range slices.Backward(d.mu.state.history.Moves) {
		switch {
		case m.After > pin.Sequence:
			ahead[m.Partition] = true
			delete(starts, m.Partition)
		case len(ahead) == 0:
			return starts
		case ahead[m.Partition]:
			delete(ahead, m.Partition)
			starts[m.Partition] = m.Start
		}
	}
	return starts
}

// removableBelow returns the offset below which each partition's files may be removed. On a cluster member that is no further than
// dropExpiredAborted has come, because it must first copy the aborted transactions into the key index.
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
