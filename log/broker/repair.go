package broker

import (
	"context"
	"maps"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// A partition's aborted index is the files that list its aborted transactions. It is derived from the records, so the reader that finds it
// damaged rebuilds it. The rebuilt list goes into the state in memory, which answers all queries until the flusher has written it to new files.

// abortedIn lists about room aborted transactions with records in the offsets [from, to). Unlike durable.abortedIn, it repairs a damaged
// aborted index.
func (b *Broker) abortedIn(p log.Partition, from, to int64, room int) (txns []log.AbortedTxn, upTo int64, err error) {
	if txns, upTo, err = b.durable.abortedIn(p, from, to, room); !errs.Is(err, errs.Corrupt) {
		return txns, upTo, err
	}
	b.repairing.Lock()
	defer b.repairing.Unlock()
	txns, upTo, damage := b.durable.abortedIn(p, from, to, room)
	if !errs.Is(damage, errs.Corrupt) {
		return txns, upTo, damage // repaired meanwhile
	}
	if err := b.repairAborted(p); err != nil {
		return nil, from, errs.New(errs.Corrupt, "%w; they cannot be rebuilt: %w", damage, err)
	}
	if topic, ok := b.TopicByID(p.Topic); ok && b.opts.Repaired != nil {
		b.opts.Repaired(topic.Name, p.Index, damage)
	}
	b.requestCheckpoint() // the checkpoint writes the rebuilt list to the disk
	return b.durable.abortedIn(p, from, to, room)
}

// repairAborted reads all records of a partition, and has the state hold all its aborted transactions until the flusher has written
// them to new files.
func (b *Broker) repairAborted(p log.Partition) error {
	known := abortedRecords{open: map[int64]log.AbortedTxn{}}
	for {
		b.durable.mu.RLock()
		ps := b.durable.mu.state.partitions[p]
		if ps == nil {
			b.durable.mu.RUnlock()
			return nil // dropped
		}
		start := ps.start
		rebuilt := partitionState{next: ps.next, open: maps.Clone(ps.open)} // a private copy, which receives the list
		b.durable.mu.RUnlock()
		if err := known.read(b, p, max(start, known.next), rebuilt.next); err != nil {
			return err
		}
		known.addTo(&rebuilt)
		if b.durable.setAborted(p, &rebuilt) {
			return nil
		}
	}
}

// abortedRecords collects the aborted transactions that a scan of a partition's records finds. next is where the scan continues.
type abortedRecords struct {
	next  int64
	ended []log.AbortedTxn
	open  map[int64]log.AbortedTxn // by producer, up to its last record so far
}

func (k *abortedRecords) read(l log.Log, p log.Partition, from, to int64) error {
	r := record.NewReader(l, p, from, to)
	for r.Next(context.Background()) {
		b := r.Batch()
		switch {
		case b.Control():
			delete(k.open, b.ProducerID)
			if m, commit, ok := record.Marker(b, p); ok && !commit {
				k.ended = append(k.ended, log.AbortedTxn{Producer: m.Producer, First: m.First, Last: m.Marker})
			}
		case b.Transactional():
			t, begun := k.open[b.ProducerID]
			if !begun {
				t = log.AbortedTxn{Producer: b.ProducerID, First: b.BaseOffset}
			}
			t.Last = b.LastOffset()
			k.open[b.ProducerID] = t
		}
	}
	k.next = to
	return r.Err()
}

// addTo adds the collected transactions to ps. It also adds those that have no marker and are not open, because a restore has aborted them.
func (k *abortedRecords) addTo(ps *partitionState) {
	for _, t := range k.ended {
		ps.abort(t.Producer, t.First, t.Last, 0)
	}
	for producer, t := range k.open {
		if _, ongoing := ps.open[producer]; !ongoing {
			ps.abort(producer, t.First, t.Last, 0)
		}
	}
	ps.sortAborted()
}

// setAborted gives the state the complete list of a partition's aborted transactions: those in known, which were rebuilt from the
// records below known.next, and the later transactions that the state already has. It returns false if the segments extend beyond
// known.next, because the flusher may then have removed later transactions from the state. The caller must read on and try again.
func (d *durable) setAborted(p log.Partition, known *partitionState) (ok bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	ps := d.mu.state.partitions[p]
	if ps == nil {
		return true
	}
	if v := d.mu.partitions[p]; v != nil && v.store != nil && v.store.End() > known.next {
		return false
	}
	all := known.aborted
	for _, t := range ps.aborted {
		if t.Last >= known.next {
			all = append(all, t)
		}
	}
	ps.aborted, ps.allAborted = all, true
	d.repairs.Add(1)
	return true
}

// allAborted reports whether the state holds all aborted transactions of a partition, because their files are damaged.
func (d *durable) allAborted(p log.Partition) bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	ps := d.mu.state.partitions[p]
	return ps != nil && ps.allAborted
}
