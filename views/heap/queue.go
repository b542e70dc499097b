package heap

import (
	"bytes"
	"errors"
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
)

// A queue is an index whose entries are added in ascending order, and soon removed in that order (TrimIndex, DropIndex). Pebble would compress
// and compact them in vain, so large entries go to files outside it (undofile.go). Such a file is garbage once its last entry of each queue is gone.

// endless is the Position of a file of queues' entries, which no floor of undo records reaches.
var endless = delta.Position{Epoch: math.MaxUint32, Sequence: math.MaxUint64}

// Enqueue is SetIndex for the next entry of a queue. entry has at most 128 bytes, and value begins with a zero byte, which tells it from a
// reference. Only EachQueued reads such a value.
func (b *Batch) Enqueue(queue delta.RelationID, entry, value []byte) error {
	if !b.store.opts.UndoInFiles || b.spilled != nil || len(value) < minUndoFileBlockBytes {
		return b.SetIndex(queue, entry, value)
	}
	key := b.fullKey(spaceIndex, queue, entry)
	b.pendingBytes += len(value)
	b.ensureOverlayEntry(key).value = b.pendingQueued.add(key, len(value), func(room []byte) int { return copy(room, value) })
	return b.afterWrite(nil)
}

// EachQueued visits the values of a queue from an entry on, each of which is valid only during the call. Errors: Corrupt, and those of visit.
func EachQueued(from Reader, queue delta.RelationID, lower []byte, visit func(value []byte) error) (err error) {
	// Only a snapshot keeps the files of the entries that are removed meanwhile.
	if live, ok := from.(interface{ newestState() readState }); ok {
		held := live.newestState().store.db.NewSnapshot()
		defer func() { err = errors.Join(err, held.Close()) }()
	}
	it := from.IndexScan(queue, lower, nil, false)
	for err == nil && it.Next() {
		var value []byte
		if value, err = it.base.state.store.resolve(it.value); err != nil {
			err = wrap("read a queue", err)
		} else {
			err = visit(value)
		}
	}
	return errors.Join(err, it.Err(), it.Close())
}

func (b *Batch) newestState() readState { return b.store.newestState() }

// withEnds returns the last Pebble key of each queue, among earlier such keys and later ones. It changes neither list.
func withEnds(ends, later [][]byte) [][]byte {
	ends = slices.Clone(ends)
	for _, key := range later {
		ends = append(slices.DeleteFunc(ends, func(end []byte) bool { return bytes.HasPrefix(end, key[:prefixSize]) }), key)
	}
	return ends
}

// findDequeued returns those sealed files of queues' entries to which no entry refers any more.
func (s *Store) findDequeued(sealed map[undoFileID]undoExtent) (map[undoFileID]undoExtent, error) {
	files := map[undoFileID]undoExtent{}
	for id, e := range sealed {
		if e.ends == nil {
			continue
		}
		// A commit appends its frames before Pebble has their keys, which arrive together with the file's extent.
		stored, _, err := get(s.db, nil, id.key())
		isUsed := !bytes.Equal(stored, e.encode())
		for i := 0; i < len(e.ends) && !isUsed && err == nil; i++ {
			_, isUsed, err = get(s.db, nil, e.ends[i])
		}
		if err != nil {
			return nil, err
		}
		if !isUsed {
			files[id] = e
		}
	}
	return files, nil
}

// listQueued returns the ranges of Pebble keys that may refer to some files of queues' entries.
func listQueued(files map[undoFileID]undoExtent) (spans []span) {
	for _, e := range files {
		for _, end := range e.ends {
			spans = append(spans, span{end[:prefixSize], slices.Concat(end, []byte{0})})
		}
	}
	return mergeOverlapping(spans)
}
