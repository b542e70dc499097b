package heap

import (
	"bytes"

	"github.com/cockroachdb/pebble/v2"
)

// Commits take turns, and Pebble orders the keys of a batch during its turn: by a search of the memtable for each key that does not follow
// the previous one, or by sorting a batch that is too large for a memtable. A batch with many keys therefore sorts them before its turn.
const (
	minPresortKeys = 8192
	// Ascending runs of at least minFastRunKeys keys on average enter a memtable quickly.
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
	if !arePoints || descents == 0 {
		return nil
	}
	hasLongRuns := descents < count/minFastRunKeys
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

// eachWrite calls visit with each key that b sets, and with a nil value for each that it deletes. It returns false at any other operation.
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
