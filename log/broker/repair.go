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

// abortedIn lists the aborted transactions with records in the offsets [from, upTo). upTo is less than to if the list has reached the approximate
// limit given by the parameter room. Unlike durable.abortedIn, it rebuilds the partition's index of aborted transactions if that is damaged.
func (b *Broker) abortedIn(p log.Partition, from, to int64, room int) (txns []log.AbortedTxn, upTo int64, err error) {
	if txns, upTo, err = b.durable.abortedIn(p, from, to, room); !errs.Is(err, errs.Corrupt) {
		return txns, upTo, err
	}
	b.repairing.Lock()
	defer b.repairing.Unlock()
	txns, upTo, damage := b.durable.abortedIn(p, from, to, room)
	if !errs.Is(damage, errs.Corrupt) {
		return txns, upTo, damage // Another reader has rebuilt the index meanwhile.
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

// repairAborted rebuilds a partition's list of aborted transactions by reading all its records. The whole list stays in memory until the flusher
// has written it to new index files.
func (b *Broker) repairAborted(p log.Partition) error {
	known := abortedRecords{open: map[int64]log.AbortedTxn{}}
	for {
		b.durable.mu.RLock()
		ps := b.durable.mu.state.partitions[p]
		if ps == nil {
			b.durable.mu.RUnlock()
			return nil // The partition was dropped.
		}
		start := ps.start
		rebuilt := partitionState{next: ps.next, open: maps.Clone(ps.open)} // This private copy receives the rebuilt list.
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
	open  map[int64]log.AbortedTxn // by producer, the transaction whose marker the scan has not reached yet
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

// addTo adds the collected aborted transactions to ps. It also adds each transaction that has no marker although ps does not list it as open. A
// restore has aborted such a transaction without writing a marker.
func (k *abortedRecords) addTo(ps *partitionState) {
	for _, t := range k.ended {
		// The last argument is the sequence of the marker's append. It is 0 because only the sequencer's copy of the state uses it.
		ps.abort(t.Producer, t.First, t.Last, 0)
	}
	for producer, t := range k.open {
		if _, ongoing := ps.open[producer]; !ongoing {
			ps.abort(producer, t.First, t.Last, 0)
		}
	}
	ps.sortAborted()
}

// setAborted installs the complete list of a partition's aborted transactions in memory. The parameter known has those that were rebuilt from the
// records below known.next, and the later ones are already in memory. It returns false if the segments extend beyond known.next, because the
// flusher may then have moved some later transactions from memory to the damaged files. The caller must then read further records and try again.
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

// allAborted reports whether all aborted transactions of a partition are held in memory, because their index on disk is damaged.
func (d *durable) allAborted(p log.Partition) bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	ps := d.mu.state.partitions[p]
	return ps != nil && ps.allAborted
}
