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

// maxAbortedPerQuery is the approximate limit on the aborted transactions that one call of Broker.Aborted returns.
const maxAbortedPerQuery = 2048

// Aborted implements log.Log. It lists the aborted transactions with records in the offsets [from, upTo). upTo is less than to if there are too
// many for one call.
func (b *Broker) Aborted(p log.Partition, from, to int64) (txns []log.AbortedTxn, upTo int64, err error) {
	return b.abortedIn(p, from, to, maxAbortedPerQuery)
}

// abortedIn lists the aborted transactions with records in the offsets [from, upTo): first those in the index on disk, then the recent ones in
// memory. upTo is less than to if the list has reached the approximate limit given by the parameter room.
func (d *durable) abortedIn(p log.Partition, from, to int64, room int) (txns []log.AbortedTxn, upTo int64, err error) {
	for {
		repairs := d.repairs.Load()
		txns, upTo, err = d.queryAborted(p, from, to, room)
		if d.repairs.Load() == repairs {
			return txns, upTo, err
		}
		// A damaged index of aborted transactions was rebuilt during the query, so the query is repeated. It may have read the list in memory
		// before the rebuild filled that list, and the index files after they were discarded.
	}
}

// queryAborted is one attempt of abortedIn. Its result may be incomplete if the partition's index of aborted transactions is rebuilt meanwhile.
func (d *durable) queryAborted(p log.Partition, from, to int64, room int) (txns []log.AbortedTxn, upTo int64, err error) {
	d.mu.RLock()
	ps := d.mu.state.partitions[p]
	if ps == nil {
		d.mu.RUnlock()
		return nil, to, nil
	}
	// The list in memory is read before the index on disk. A transaction that the flusher moves from memory to disk meanwhile is then not missed.
	recent, q := ps.aborted, aborted.NewQuery(max(from, ps.abortedFloor), to, room)
	// While allAborted is set, the index on disk is damaged and the list in memory is complete. store then stays nil, and the disk is not read.
	var store *segment.Store
	if v := d.mu.partitions[p]; v != nil && !ps.allAborted {
		store = v.store
	}
	d.mu.RUnlock()
	if store != nil {
		// The index on disk is read only up to the first transaction that is in memory, so that no transaction is listed twice.
		before := int64(math.MaxInt64)
		if len(recent) > 0 {
			before = recent[0].Last
		}
		if err := store.Aborted().Collect(q, before); err != nil {
			if d.store(p) == nil {
				return nil, to, nil // The partition was dropped during the query.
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

// hasAborted reports whether a producer's record belongs to an aborted transaction. If the index of aborted transactions is damaged, it rebuilds
// that index, which takes as long as reading the partition. A caller that holds a lock must therefore use entryAborted, which never rebuilds.
func (b *Broker) hasAborted(p log.Partition, producer, offset int64) (bool, error) {
	if producer < 0 {
		return false, nil
	}
	txns, _, err := b.abortedIn(p, offset, offset+1, math.MaxInt)
	return slices.ContainsFunc(txns, func(t log.AbortedTxn) bool { return t.Producer == producer }), err
}

// abortedFloor returns the offset below which a partition lists no aborted transactions, because their records are gone. It reflects only
// the removals since the log was opened.
func (d *durable) abortedFloor(p log.Partition) int64 {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if ps := d.mu.state.partitions[p]; ps != nil {
		return ps.abortedFloor
	}
	return 0
}

// flushAborted moves aborted transactions from memory to the partition's index on disk, once their abort markers are in segments. If that index was
// damaged and has been rebuilt in memory (partitionState.allAborted), the transactions go into new index files.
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
	// Renew starts an empty index, and returns the damaged files. They are deleted once the next snapshot is durable.
	if rebuilt {
		f.obsolete = append(f.obsolete, store.Aborted().Renew().Remove)
	}
	n, err := store.Aborted().Append(txns)
	if n > 0 {
		f.durable.dropAborted(p, txns[n-1].Last, rebuilt)
	} else if rebuilt && err == nil {
		f.durable.dropAborted(p, -1, rebuilt) // With the offset -1, dropAborted removes no transaction, and only clears the flag allAborted.
	}
	return err
}

// dropAborted removes from memory the aborted transactions that ended at or below an offset, because the index on disk has received them. rebuilt
// is the value of partitionState.allAborted that the caller saw. If a repair has set that flag since, the index files are damaged, and the
// transactions stay in memory.
func (d *durable) dropAborted(p log.Partition, through int64, rebuilt bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ps := d.mu.state.partitions[p]; ps != nil && ps.allAborted == rebuilt {
		ps.dropAborted(sort.Search(len(ps.aborted), func(i int) bool { return ps.aborted[i].Last > through }))
		ps.allAborted = false
	}
}

// touchAborted makes the next flush visit every partition that has aborted transactions in memory, so that they move to the index on disk.
func (f *flusher) touchAborted() {
	for p, ps := range f.durable.mu.state.partitions {
		if store := f.stores[p]; store != nil && len(ps.aborted) > 0 {
			f.touched[p] = store
		}
	}
}

// forgetAborted removes from the on-disk indexes of aborted transactions those transactions whose records are gone. The removal becomes durable
// with the next snapshot. If the process ends before then, the removal is repeated after the restart.
func (f *flusher) forgetAborted() error {
	for p, store := range f.stores {
		// A list that was rebuilt in memory is written to new index files first, so that the snapshot does not name the damaged ones.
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
