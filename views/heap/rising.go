package heap

import (
	"cmp"

	"github.com/miracledb/miracledb/internal/delta"
)

// A batch that applies many changes must read the previous value of each key. If the keys are sorted, one Pebble iterator (a probe) finds
// them more cheaply than separate reads do. This file reads that way, and looks at the batch's own writes and the row cache first.

// readsBeforeProbe is the number of keys that an ascendingReader reads by point lookups. For more keys, opening an iterator is likely to pay
// off.
const readsBeforeProbe = 4

// ascendingReader reads keys in ascending order, and sees the writes of its batch. It adds nothing to the row cache, which is reserved for
// the rows that SQL statements read.
type ascendingReader struct {
	batch *Batch
	space byte
	id    delta.RelationID
	reads int
	probe *probe
}

func (b *Batch) newAscendingReader(space byte, id delta.RelationID) ascendingReader {
	// Some of the batch's writes may not be in b.overlay yet, which is the map through which the method read sees them.
	b.addRunsToOverlay(id)
	return ascendingReader{batch: b, space: space, id: id}
}

// read returns the value of a key, or nil if there is none. The caller may keep the value.
func (r *ascendingReader) read(key []byte) (value []byte, err error) {
	b := r.batch
	pebbleKey := b.fullKey(r.space, r.id, key)
	r.reads++
	// The code below does not see the writes that a batch has spilled to disk, so such a batch always uses point lookups.
	if r.reads <= readsBeforeProbe || b.spilled != nil {
		value, _, err = b.read(pebbleKey)
		return value, err
	}
	if w := b.overlay[string(pebbleKey)]; w != nil {
		return w.value, nil
	}
	// The probe has passed the last stored key, so this key and all later ones are absent.
	if r.probe != nil && r.probe.exhausted {
		return nil, nil
	}
	if value, known := b.store.rowCache.get(nil, pebbleKey, newestEpoch); known {
		return value, nil
	}
	if r.probe == nil {
		p, err := newProbe(b.store.db, r.space, r.id)
		if err != nil {
			return nil, err
		}
		r.probe = p
	}
	return r.probe.read(key)
}

func (r *ascendingReader) close() error {
	if r.probe == nil {
		return nil
	}
	return r.probe.close()
}

// LookUp reads the current value of each edit's key, and sees the batch's own writes. It reads from the given index, or from the rows of rel
// if index is 0. It calls fn once for each distinct key, in key order. The argument same identifies the edits that have the key, and value is
// nil if the key is absent.
func (b *Batch) LookUp(rel, index delta.RelationID, edits []Edit, fn func(same []SortKey, value []byte)) error {
	space := byte(spaceRow)
	if index != 0 {
		space, rel = spaceIndex, index
	}
	r := b.newAscendingReader(space, rel)
	for same := range groupByKey(SortByKey(nil, edits), edits) {
		value, err := r.read(edits[same[0].Index].Key)
		if err != nil {
			closeErr := r.close()
			return cmp.Or(err, closeErr)
		}
		fn(same, value)
	}
	return r.close()
}
