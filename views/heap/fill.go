package heap

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
)

// The entries of a new index are written in separate batches, so that the index may be of any size. Nothing reads it until its definition
// takes effect. Each of these batches sets a marker key, and the batch that applies the definition removes that key.

// fillBytes is about how much an EntryWriter writes at once. Commits wait for each such write.
const fillBytes = 512 << 10

// EntryWriter writes the entries of a new index, concurrently with the store's batches. One goroutine uses it at a time.
type EntryWriter struct {
	store     *Store
	index     delta.RelationID
	markerKey []byte
	// out is nil after a flush. It is indexed if the writer reads.
	out       *pebble.Batch
	reads     bool
	pebbleKey []byte
}

// StageIndex returns a writer for the entries of an index whose definition is not in the log yet. Batch.AdoptIndex or Discard ends the
// staging, and so does UnstageAll after a crash. Get may be called only if reads is true.
func (s *Store) StageIndex(index delta.RelationID, reads bool) *EntryWriter {
	return &EntryWriter{store: s, index: index, markerKey: metaKey(metaStagedIndex, index), reads: reads}
}

func (w *EntryWriter) batch() *pebble.Batch {
	if w.out == nil && w.reads {
		w.out = w.store.db.NewIndexedBatch()
	} else if w.out == nil {
		w.out = w.store.db.NewBatch()
	}
	return w.out
}

func (w *EntryWriter) keyOf(entry []byte) []byte {
	w.pebbleKey = appendKey(w.pebbleKey[:0], spaceIndex, w.index, entry)
	return w.pebbleKey
}

// Get returns the row key that an entry has.
func (w *EntryWriter) Get(entry []byte) (key []byte, found bool, err error) {
	return get(w.batch(), nil, w.keyOf(entry))
}

// Set writes an entry.
func (w *EntryWriter) Set(entry, key []byte) error {
	return wrap("fill", w.batch().Set(w.keyOf(entry), key, nil))
}

// Delete removes an entry.
func (w *EntryWriter) Delete(entry []byte) error {
	return wrap("fill", w.batch().Delete(w.keyOf(entry), nil))
}

// IsFull reports whether Flush is due.
func (w *EntryWriter) IsFull() bool { return w.out != nil && w.out.Len() >= fillBytes }

// Flush passes the changes to the store.
func (w *EntryWriter) Flush() error { return w.flush(nil) }

// flush is Flush that stores progress as the value of the marker key.
func (w *EntryWriter) flush(progress []byte) error {
	defer w.close()
	if err := w.batch().Set(w.markerKey, progress, nil); err != nil {
		return wrap("fill", err)
	}
	return wrap("fill", w.store.apply(w.out))
}

func (w *EntryWriter) close() {
	if w.out != nil {
		_ = w.out.Close() // it only frees memory
		w.out = nil
	}
}

// Discard removes all entries. The writer may begin again.
func (w *EntryWriter) Discard() error {
	w.close()
	defer w.close()
	lo, hi := bounds(spaceIndex, w.index, nil, nil)
	if err := errors.Join(w.batch().DeleteRange(lo, hi, nil), w.out.Delete(w.markerKey, nil)); err != nil {
		return wrap("unstage", err)
	}
	return wrap("unstage", w.store.apply(w.out))
}

// AdoptIndex takes over the entries that the writer of StageIndex has written, which must have been flushed. They become ordinary entries
// when the batch commits.
func (b *Batch) AdoptIndex(index delta.RelationID) error {
	return b.fail(b.b.Delete(metaKey(metaStagedIndex, index), nil))
}

// Fill writes the entries of a new index for all rows of a relation, before b commits. entries computes the entries of one row. After a
// crash, the next Fill of the index resumes where the last one stopped, because the relation has the same rows then. b must not have
// written to the relation.
func (b *Batch) Fill(index, rel delta.RelationID, entries func(key, row []byte) ([][]byte, error)) error {
	w := &EntryWriter{store: b.store, index: index, markerKey: metaKey(metaFill, index)}
	defer w.close()
	from, found, err := b.store.get(nil, w.markerKey)
	if err != nil {
		return err
	}
	if found {
		from = append(bytes.Clone(from), 0) // The marker has the last key that was indexed, and this is the least key after it.
	}
	it := b.StoredRows(rel, from)
	defer func() { _ = it.Close() }()
	var last []byte
	for it.Next() {
		list, err := entries(it.Key(), it.Value())
		for i := 0; i < len(list) && err == nil; i++ {
			err = w.Set(list[i], it.Key())
		}
		last = append(last[:0], it.Key()...)
		if err == nil && w.IsFull() {
			err = w.flush(last)
		}
		if err != nil {
			return err
		}
	}
	if err := it.Err(); err != nil {
		return err
	}
	if w.out != nil {
		if err := w.flush(last); err != nil {
			return err
		}
	}
	return b.fail(b.b.Delete(w.markerKey, nil))
}
