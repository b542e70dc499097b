package heap

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
)

// This file writes the entries of a new index. They go into Pebble batches of their own, so that the index may be of any size. Nothing reads
// the index until its definition takes effect. Each of those batches sets a marker key, which shows after a crash that the index is
// unfinished. The batch that applies the definition deletes that key.
//
// There are two ways to build an index. StageIndex writes the entries before the definition is in the log, and a crash discards them.
// Batch.Fill writes them while the definition is being applied, and resumes after a crash.

// fillBytes is the approximate size of each write of a new index's entries. It is small, because commits wait for each such write.
const fillBytes = 512 << 10

// EntryWriter writes the entries of a new index, concurrently with the store's batches. One goroutine uses it at a time.
type EntryWriter struct {
	store     *Store
	index     delta.RelationID
	markerKey []byte
	// out has the unflushed entries, and is nil after a flush. If the field reads is set, it is an indexed batch, so that Get sees those
	// entries.
	out       *pebble.Batch
	reads     bool
	pebbleKey []byte
}

// StageIndex returns a writer for the entries of an index whose definition is not in the log yet. Batch.AdoptIndex later makes the entries
// permanent. EntryWriter.Discard removes them, and so does UnstageAll after a crash. The writer's Get method may be called only if the
// argument reads is true.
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

// Get returns the primary key to which an index entry points. It sees the writer's unflushed entries too.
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

// IsFull reports whether the writer has buffered so many entries that the caller should call Flush.
func (w *EntryWriter) IsFull() bool { return w.out != nil && w.out.Len() >= fillBytes }

// Flush writes the buffered entries to the store. It does not make them durable.
func (w *EntryWriter) Flush() error { return w.flush(nil) }

// flush writes the buffered entries to the store, together with the key that marks the index as unfinished. progress becomes that key's
// value, from which Batch.Fill resumes after a crash.
func (w *EntryWriter) flush(progress []byte) error {
	defer w.close()
	if err := w.batch().Set(w.markerKey, progress, nil); err != nil {
		return wrap("fill", err)
	}
	return wrap("fill", w.store.apply(w.out))
}

func (w *EntryWriter) close() {
	if w.out != nil {
		_ = w.out.Close() // Closing a Pebble batch only frees its memory.
		w.out = nil
	}
}

// Discard removes all entries of the index, both buffered and written. The writer may then be used to build the index again.
func (w *EntryWriter) Discard() error {
	w.close()
	defer w.close()
	lo, hi := bounds(spaceIndex, w.index, nil, nil)
	if err := errors.Join(w.batch().DeleteRange(lo, hi, nil), w.out.Delete(w.markerKey, nil)); err != nil {
		return wrap("unstage", err)
	}
	return wrap("unstage", w.store.apply(w.out))
}

// AdoptIndex makes the entries that were written through StageIndex into ordinary index entries when the batch commits. The caller must have
// flushed the EntryWriter.
func (b *Batch) AdoptIndex(index delta.RelationID) error {
	return b.fail(b.b.Delete(metaKey(metaStagedIndex, index), nil))
}

// Fill writes the entries of a new index for all rows of a relation, before b commits. The function entries computes the index entries of one
// row. b must not have written to the relation. After a crash, the replay calls Fill again with the relation in the same state, so that call
// resumes where the earlier one stopped.
func (b *Batch) Fill(index, rel delta.RelationID, entries func(key, row []byte) ([][]byte, error)) error {
	w := &EntryWriter{store: b.store, index: index, markerKey: metaKey(metaFill, index)}
	defer w.close()
	from, found, err := b.store.get(nil, w.markerKey)
	if err != nil {
		return err
	}
	if found {
		// The marker's value is the last row key that was indexed before a crash. Appending a zero byte gives the next possible key.
		from = append(bytes.Clone(from), 0)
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
