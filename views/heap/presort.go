package heap

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"
)

// Commits run one at a time, and Pebble orders the keys of a batch during the commit. It searches the memtable for each key that does not
// follow the previous key, or sorts the whole batch if that is too large for a memtable. A batch with at least minPresortKeys keys may
// therefore sort them itself before it takes the commit lock, so that other commits wait less.
const (
	minPresortKeys = 8192
	// minFastRunKeys is the average length of a batch's ascending key sequences from which the batch enters a memtable quickly without
	// sorting.
	minFastRunKeys = 16
)

// presort replaces the batch's writes by the last write of each key, in key order, if that shortens its commit.
func (b *Batch) presort() error {
	count := int(b.b.Count())
	if count < minPresortKeys {
		return nil
	}
	var previous []byte
	descents := 0
	arePoints := eachWrite(b.b, func(key, _ []byte) {
		if bytes.Compare(previous, key) >= 0 {
			descents++
		}
		previous = key
	})
	// A batch with a range deletion cannot be reordered, and a batch without descents is already sorted.
	if !arePoints || descents == 0 {
		return nil
	}
	hasLongRuns := descents < count/minFastRunKeys
	// A Fullness below 1 means that the batch fits into a memtable.
	if hasLongRuns && b.Fullness() < 1 {
		return nil
	}
	writes := make([]Edit, 0, count)
	eachWrite(b.b, func(key, value []byte) { writes = append(writes, Edit{Key: key, Row: value}) })
	unsorted := b.b
	defer func() { _ = unsorted.Close() }()
	b.b = b.store.db.NewBatchWithSize(unsorted.Len())
	for same := range groupByKey(SortByKey(nil, writes), writes) {
		var err error
		if last := &writes[same[len(same)-1].Index]; last.Row == nil {
			err = b.b.Delete(last.Key, nil)
		} else {
			err = b.b.Set(last.Key, last.Row, nil)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// eachWrite calls visit with each key and value that b sets, and with a nil value for each key that b deletes. It stops and returns false at
// any other operation, such as a range deletion.
func eachWrite(b *pebble.Batch, visit func(key, value []byte)) bool {
	for r := b.Reader(); ; {
		kind, key, value, ok, err := r.Next()
		switch {
		case !ok:
			return err == nil
		case kind == pebble.InternalKeyKindSet:
			visit(key, nonNil(value))
		case kind == pebble.InternalKeyKindDelete:
			visit(key, nil)
		default:
			return false
		}
	}
}
