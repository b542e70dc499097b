package broker

import (
	"math"
	"slices"
	"sort"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/aborted"
	"github.com/miracledb/miracledb/log/segment"
)

// abortedRoom is about how many aborted transactions are listed at once.
const abortedRoom = 2048

// Aborted: see log.Log.
func (b *Broker) Aborted(p log.Partition, from, to int64) (txns []log.AbortedTxn, upTo int64, err error) {
	return b.abortedIn(p, from, to, abortedRoom)
}

// abortedIn lists aborted transactions with records from one offset to before another: those beside segments, then those in the
// state.
func (d *durable) abortedIn(p log.Partition, from, to int64, room int) (txns []log.AbortedTxn, upTo int64, err error) {
	for {
		repairs := d.repairs.Load()
		txns, upTo, err = d.abortedNow(p, from, to, room)
		if d.repairs.Load() == repairs {
			return txns, upTo, err
		}
		// The state may have been asked before it held all, and the files when they were given up.
	}
}

func (d *durable) abortedNow(p log.Partition, from, to int64, room int) (txns []log.AbortedTxn, upTo int64, err error) {
	d.mu.RLock()
	ps := d.mu.state.partitions[p]
	if ps == nil {
		d.mu.RUnlock()
		return nil, to, nil
	}
	// The state's first: what leaves it meanwhile is beside segments already.
	recent, q := ps.aborted, aborted.NewQuery(max(from, ps.forgotten), to, room)
	var store *segment.Store
	if v := d.mu.partitions[p]; v != nil && !ps.allAborted {
		store = v.store
	}
	d.mu.RUnlock()
	if store != nil {
		before := int64(math.MaxInt64)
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

// hasAborted reports whether a record of a producer is of a transaction that was aborted. It repairs what is damaged, which
// takes as long as reading the partition: under a lock, use entryAborted.
func (b *Broker) hasAborted(p log.Partition, producer, offset int64) (bool, error) {
	if producer < 0 {
		return false, nil
	}
	txns, _, err := b.abortedIn(p, offset, offset+1, math.MaxInt)
	return slices.ContainsFunc(txns, func(t log.AbortedTxn) bool { return t.Producer == producer }), err
}

// forgotten is the offset below which the aborted transactions of a partition that ended have been forgotten in this run.
func (d *durable) forgotten(p log.Partition) int64 {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if ps := d.mu.state.partitions[p]; ps != nil {
		return ps.forgotten
	}
	return 0
}

// keepAborted moves the aborted transactions that ended in what segments have from the state to stand beside those: in new files
// when the state holds all of them.
func (f *flusher) keepAborted(p log.Partition, store *segment.Store) error {
	end := store.End()
	var txns []aborted.Txn
	anew := false
	f.durable.mu.RLock()
	if ps := f.durable.mu.state.partitions[p]; ps != nil {
		anew = ps.allAborted
		for i := range ps.aborted {
			if ps.aborted[i].Last < end {
				txns = append(txns, ps.aborted[i].Txn)
			}
		}
	}
	f.durable.mu.RUnlock()
	if anew {
		f.given = append(f.given, store.Aborted().Renew().Remove)
	}
	n, err := store.Aborted().Append(txns)
	if n > 0 {
		f.durable.dropAborted(p, txns[n-1].Last, anew)
	} else if anew && err == nil {
		f.durable.dropAborted(p, -1, anew)
	}
	return err
}

// dropAborted lets the state go of the aborted transactions that ended at or below an offset: they are beside segments. When it has
// come to hold all meanwhile, that is in files that are damaged, and it keeps them.
func (d *durable) dropAborted(p log.Partition, through int64, anew bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if ps := d.mu.state.partitions[p]; ps != nil && ps.allAborted == anew {
		ps.dropAborted(sort.Search(len(ps.aborted), func(i int) bool { return ps.aborted[i].Last > through }))
		ps.allAborted = false
	}
}

// touchAborted has the next flush look at all partitions with aborted transactions in the state.
func (f *flusher) touchAborted() {
	for p, ps := range f.durable.mu.state.partitions {
		if store := f.stores[p]; store != nil && len(ps.aborted) > 0 {
			f.touched[p] = store
		}
	}
}

// forgetAborted lets the aborted transactions beside segments go that the state has forgotten. Replay forgets them again when
// the process ends before the snapshot.
func (f *flusher) forgetAborted() error {
	for p, store := range f.stores {
		if f.durable.allAborted(p) {
			if err := f.keepAborted(p, store); err != nil {
				return err
			}
		}
		if gone := store.Aborted().Forget(f.durable.forgotten(p)); len(gone) > 0 {
			f.given = append(f.given, gone.Remove)
		}
	}
	return nil
}
