package broker

import (
	"math"
	"slices"
	"sort"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/aborted"
	"github.com/miracledb/miracledb/log/segment"
)

// Readers of committed records need the list of a partition's aborted transactions. The recent ones are in memory, in partitionState.aborted.
// Once the flusher has written an abort marker to a segment, it moves the transaction to the partition's aborted index (log/aborted), a set
// of files next to the segments. This file merges both sources for readers, and has the flusher's side of the move. repair.go rebuilds a
// damaged aborted index, and forget.go decides when transactions leave the list.

// maxAbortedPerQuery is about how many aborted transactions are listed at once.
const maxAbortedPerQuery = 2048

// Aborted: see log.Log.
func (b *Broker) Aborted(p log.Partition, from, to int64) (txns []log.AbortedTxn, upTo int64, err error) {
	return b.abortedIn(p, from, to, maxAbortedPerQuery)
}

// abortedIn lists about room aborted transactions with records in [from, to): first from the aborted index, then from the state.
func (d *durable) abortedIn(p log.Partition, from, to int64, room int) (txns []log.AbortedTxn, upTo int64, err error) {
	for {
		repairs := d.repairs.Load()
		txns, upTo, err = d.queryAborted(p, from, to, room)
		if d.repairs.Load() == repairs {
			return txns, upTo, err
		}
		// A repair ran meanwhile. The query may have read the state before the repair filled it, and the files after they were discarded.
	}
}

func (d *durable) queryAborted(p log.Partition, from, to int64, room int) (txns []log.AbortedTxn, upTo int64, err error) {
	d.mu.RLock()
	ps := d.mu.state.partitions[p]
	if ps == nil {
		d.mu.RUnlock()
		return nil, to, nil
	}
	// The state is read first, because a transaction that leaves it meanwhile is already in the aborted index.
	recent, q := ps.aborted, aborted.NewQuery(max(from, ps.abortedFloor), to, room)
	var store *segment.Store
	if v := d.mu.partitions[p]; v != nil && !ps.allAborted {
		store = v.store
	}
	d.mu.RUnlock()
	if store != nil {
		before := int64(math.MaxInt64) // The aborted index is read only up to the first transaction in recent, so that none comes twice.
		if len(recent) > 0 {
			before = recent[0].Last
		}
		if err := store.Aborted().Collect(q, before); err != nil {
			if d.store(p) == nil {
				return nil, to, nil // dropped meanwhile
			}
			return nil, from, err
		}
	}
	for i := sort.Search(len(recent), func(i int) bool { return recent[i].Last >= from }); i < len(recent); i++ {
		if !q.Add(recent[i].Txn) {
			break
		}
	}
	txns, upTo = q.Answer()
	return txns, upTo, nil
}

// hasAborted reports whether a producer's record belongs to an aborted transaction. It repairs a damaged aborted index, which takes as long
// as reading the partition, so a caller that holds a lock must use entryAborted.
func (b *Broker) hasAborted(p log.Partition, producer, offset int64) (bool, error) {
	if producer < 0 {
		return false, nil
	}
	txns, _, err := b.abortedIn(p, offset, offset+1, math.MaxInt)
	return slices.ContainsFunc(txns, func(t log.AbortedTxn) bool { return t.Producer == producer }), err
}

// abortedFloor returns the offset below which a partition's aborted transactions have been dropped from its list since the last start, because
// their records are gone.
func (d *durable) abortedFloor(p log.Partition) int64 {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if ps := d.mu.state.partitions[p]; ps != nil {
		return ps.abortedFloor
	}
	return 0
}

// flushAborted moves the aborted transactions whose markers are in segments from the state to the aborted index. After a repair, the state
// holds all of them (allAborted), and they go into new files.
func (f *flusher) flushAborted(p log.Partition, store *segment.Store) error {
	end := store.End()
	var txns []aborted.Txn
	rebuilt := false
	f.durable.mu.RLock()
	if ps := f.durable.mu.state.partitions[p]; ps != nil {
		rebuilt = ps.allAborted
		for i := range ps.aborted {
			if ps.aborted[i].Last < end {
				txns = append(txns, ps.aborted[i].Txn)
			}
		}
	}
	f.durable.mu.RUnlock()
	if rebuilt {
		f.obsolete = append(f.obsolete, store.Aborted().Renew().Remove)
	}
	n, err := store.Aborted().Append(txns)
	if n > 0 {
		f.durable.dropAborted(p, txns[n-1].Last, rebuilt)
	} else if rebuilt && err == nil {
		f.durable.dropAborted(p, -1, rebuilt) // This drops nothing, and only clears allAborted.
	}
	return err
}

// dropAborted removes from the state the aborted transactions that ended at or below an offset, because the aborted index now has them.
// rebuilt is the value of allAborted that the caller saw. If a repair has set it since, the files are damaged and the state keeps its list.
func (d *durable) dropAborted(p log.Partition, through int64, rebuilt bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ps := d.mu.state.partitions[p]; ps != nil && ps.allAborted == rebuilt {
		ps.dropAborted(sort.Search(len(ps.aborted), func(i int) bool { return ps.aborted[i].Last > through }))
		ps.allAborted = false
	}
}

// touchAborted makes the next flush visit every partition that has aborted transactions in the state.
func (f *flusher) touchAborted() {
	for p, ps := range f.durable.mu.state.partitions {
		if store := f.stores[p]; store != nil && len(ps.aborted) > 0 {
			f.touched[p] = store
		}
	}
}

// forgetAborted removes from the aborted indexes the transactions that are no longer listed because their records are gone. If the process
// ends before the snapshot, they are dropped again after the restart.
func (f *flusher) forgetAborted() error {
	for p, store := range f.stores {
		if f.durable.allAborted(p) {
			if err := f.flushAborted(p, store); err != nil {
				return err
			}
		}
		if gone := store.Aborted().Forget(f.durable.abortedFloor(p)); len(gone) > 0 {
			f.obsolete = append(f.obsolete, gone.Remove)
		}
	}
	return nil
}
