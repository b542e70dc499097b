package heap

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// The undo records (previous rows) of keys that are written in ascending order are stored in blocks, because Pebble's cost is mostly per
// entry. A block is stored under the undo key of its first record. Its value is undoBlockTag, followed by each record as a pair of the
// row's key and the record's value. Blocks and single records of one append may overlap in their ranges of keys, but no key occurs twice.
const (
	undoBlockTag = 2
	// undoBlockBytes is the size at which a block of undo records is finished and a new one begins.
	undoBlockBytes = 32 << 10
	// maxKeptBlockBytes is the capacity above which the buffer for building a block is dropped instead of reused.
	maxKeptBlockBytes = 4 * undoBlockBytes
)

// undoWriter groups the undo records of one relation and one append into blocks, each of which is one Pebble entry. The keys must be added in
// ascending order.
type undoWriter struct {
	rel delta.RelationID
	pos delta.Position
	// put stores a key and a value in Pebble. It must copy its arguments.
	put        func(key, value []byte) error
	key, block []byte
	records    int
}

// newUndoWriter returns a writer for the batch's current append. It builds its blocks in buffer, which may be nil.
func (b *Batch) newUndoWriter(rel delta.RelationID, buffer []byte, put func(key, value []byte) error) undoWriter {
	return undoWriter{rel: rel, pos: b.pos, block: buffer, put: put}
}

// add adds the undo record of a key. old is the key's previous row, or nil if the key was absent.
func (w *undoWriter) add(key, old []byte) error {
	w.records++
	if w.records == 1 {
		w.key, w.block = appendUndoKey(w.key[:0], w.rel, w.pos, key), append(w.block[:0], undoBlockTag)
	}
	// The record's value is one tag byte, followed by the previous row.
	w.block = binary.AppendUvarint(binary.AppendUvarint(w.block, uint64(len(key))), uint64(1+len(old)))
	w.block = appendUndoValue(append(w.block, key...), old)
	if len(w.block) < undoBlockBytes {
		return nil
	}
	return w.flush()
}

// flush stores the records that were added since the last flush as one block. If there is only one record, it is stored without the framing
// of a block.
func (w *undoWriter) flush() error {
	records, value := w.records, w.block
	w.records = 0
	if records == 0 {
		return nil
	}
	if records == 1 {
		_, value, _ = decodePair(value[1:])
	}
	return w.put(w.key, value)
}

// appendUndoValue appends the value of an undo record. old is the previous row, or nil if the key was absent.
func appendUndoValue(b, old []byte) []byte {
	if old == nil {
		return append(b, undoAbsentTag)
	}
	return append(append(b, undoRowTag), old...)
}

// isUndoValue reports whether v has the form that appendUndoValue writes.
func isUndoValue(v []byte) bool {
	if len(v) == 1 && v[0] == undoAbsentTag {
		return true
	}
	return len(v) > 0 && v[0] == undoRowTag
}

// writeUndo writes the undo records of edits, which are in the order of their keys.
func (b *Batch) writeUndo(rel delta.RelationID, edits []Edit) error {
	w := b.newUndoWriter(rel, b.buffers.block, b.putUndo)
	for i := range edits {
		if err := w.add(edits[i].Key, edits[i].Old); err != nil {
			return err
		}
	}
	if cap(w.block) <= maxKeptBlockBytes {
		b.buffers.block = w.block
	}
	return w.flush()
}

// spillUndoBlock splits a block of undo records into single records, and puts them into the on-disk map of a batch that has outgrown memory.
// Batch.replace can then look up whether a key already has a record.
func (b *Batch) spillUndoBlock(k, block []byte) error {
	pebbleKey, value := bytes.Clone(k), []byte{opSet}
	return eachUndo(k, block, func(_ delta.Position, key, old []byte) error {
		pebbleKey, value = append(pebbleKey[:undoSize], key...), appendUndoValue(value[:1], old)
		return b.spilled.Put(pebbleKey, value)
	})
}

func isUndoBlock(k, v []byte) bool {
	return len(k) >= undoSize && k[0] == spaceUndo && len(v) > 1 && v[0] == undoBlockTag
}

// undoVisitor receives an undo record. old is nil if the key was absent. The bytes are valid only during the call.
type undoVisitor func(pos delta.Position, key, old []byte) error

// undoCursor points at one undo record in a Pebble entry, which is either a single record or a block of them. rest has the encoded records
// that follow in the block.
type undoCursor struct {
	pos            delta.Position
	key, old, rest []byte
}

// openUndo returns a cursor at the first undo record of the Pebble entry with the key k and the value v. Errors: Corrupt.
func openUndo(k, v []byte) (c undoCursor, err error) {
	if !isUndoBlock(k, v) {
		c.pos, c.key, c.old, err = splitUndo(k, v)
		return c, err
	}
	if c.pos, err = delta.DecodePosition(k[prefixSize:]); err == nil {
		c.rest = v[1:]
		err = c.advance()
	}
	return c, err
}

// advance moves the cursor to the next record of its block. There must be one.
func (c *undoCursor) advance() error {
	key, value, rest := decodePair(c.rest)
	if !isUndoValue(value) {
		return errs.New(errs.Corrupt, "heap: a block of undo records at %v is damaged", c.pos)
	}
	c.key, c.old, c.rest = key, nil, rest
	if value[0] == undoRowTag {
		c.old = value[1:]
	}
	return nil
}

// eachUndo visits the undo records of the Pebble entry with the key k and the value v, which is a single record or a block of them.
func eachUndo(k, v []byte, visit undoVisitor) error {
	c, err := openUndo(k, v)
	for ; err == nil; err = c.advance() {
		if err = visit(c.pos, c.key, c.old); err != nil || len(c.rest) == 0 {
			break
		}
	}
	return err
}

// scanUndo visits all undo records within the bounds of an iterator, ordered by Position and then by key. The blocks of one append may
// overlap in their ranges of keys, so it merges them.
func (s *Store) scanUndo(it *pebble.Iterator, visit undoVisitor) error {
	var open undoMerge
	for it.First(); it.Valid(); it.Next() {
		v, err := s.undoValue(it)
		if err != nil {
			return err
		}
		if isUndoBlock(it.Key(), v) {
			v = bytes.Clone(v) // The merge may still read the block after the iterator has moved on.
		}
		c, err := openUndo(it.Key(), v)
		if err == nil {
			err = open.visitBefore(&c, visit)
		}
		if err == nil {
			err = open.visit(c, visit)
		}
		if err != nil {
			return err
		}
	}
	if it.Error() != nil {
		return wrap("read undo", it.Error())
	}
	return open.visitBefore(nil, visit)
}

// undoMerge merges overlapping blocks of undo records of one append into key order. It has a cursor for each partly visited block, sorted so
// that the cursor with the lowest next key is last.
type undoMerge []undoCursor

// visit visits the record at the cursor c. If c's block has more records, it advances c and adds it to the merge.
func (m *undoMerge) visit(c undoCursor, visit undoVisitor) error {
	if err := visit(c.pos, c.key, c.old); err != nil || len(c.rest) == 0 {
		return err
	}
	err := c.advance()
	// The comparison is reversed, because the cursors are sorted in descending order of their keys.
	i, _ := slices.BinarySearchFunc(*m, c.key, func(other undoCursor, key []byte) int { return bytes.Compare(key, other.key) })
	*m = slices.Insert(*m, i, c)
	return err
}

// visitBefore visits, in key order, the merge's remaining records that precede the record at the cursor next. If next is nil, it visits all
// remaining records.
func (m *undoMerge) visitBefore(next *undoCursor, visit undoVisitor) error {
	for len(*m) > 0 {
		c := (*m)[len(*m)-1]
		if next != nil && next.pos == c.pos && bytes.Compare(next.key, c.key) < 0 {
			break
		}
		*m = (*m)[:len(*m)-1]
		if err := m.visit(c, visit); err != nil {
			return err
		}
	}
	return nil
}

// eraseUndo removes undo records from the Pebble entry at which the iterator is positioned. It adds writes to b that replace the entry by a
// copy without the records for which the function erased returns true. It returns the entry's Position if there are such records, and
// otherwise zero.
func (s *Store) eraseUndo(b *pebble.Batch, rel delta.RelationID, it *pebble.Iterator, erased func(delta.Position, []byte) bool) (at delta.Position, err error) {
	var kept []Edit
	err = s.visitUndo(it, func(pos delta.Position, key, old []byte) error {
		if erased(pos, key) {
			at = pos
		} else {
			kept = append(kept, Edit{Key: key, Old: old})
		}
		return nil
	})
	if err != nil || at.IsZero() {
		return at, err
	}
	w := undoWriter{rel: rel, pos: at, put: func(key, value []byte) error { return b.Set(key, value, nil) }}
	err = b.Delete(it.Key(), nil)
	for _, e := range kept {
		if err == nil {
			err = w.add(e.Key, e.Old)
		}
	}
	if err != nil {
		return at, err
	}
	return at, w.flush()
}

// decodePair decodes two varint lengths, followed by a key and a value of those lengths, and also returns the remaining bytes. key is nil if
// the encoding is damaged.
func decodePair(b []byte) (key, value, rest []byte) {
	k, n := binary.Uvarint(b)
	if n <= 0 {
		return nil, nil, nil
	}
	v, m := binary.Uvarint(b[n:])
	if left := uint64(len(b) - n - m); m <= 0 || k > left || v > left-k {
		return nil, nil, nil
	}
	b = b[n+m:]
	return b[:k:k], b[k : k+v : k+v], b[k+v:]
}
