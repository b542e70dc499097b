package heap

import (
	"bytes"
	"encoding/binary"
	"errors"

	"github.com/miracledb/miracledb/internal/delta"
)

// This file has three ways to write a list of changes to one relation. Batch.Edit takes them in any order. Batch.Rewrite is faster, but
// needs them sorted by key. Store.Stage writes outside any batch, for a view that is computed before its definition commits. Each way also
// writes undo records, which keep the previous rows for readers of the past.

// Edit is the change of one key.
type Edit struct {
	Key []byte
	// Row is the key's new row, or nil to delete the key.
	Row []byte
	// Old is the key's previous row, or nil if it had none. Batch.Edit ignores it.
	Old []byte
	// Weight is set instead of Row in a relation without a key. Key is then the whole encoded row, and Weight is added to the number of its
	// copies.
	Weight int64
}

// Edit applies edits to a relation one by one. They may be in any order.
func (b *Batch) Edit(rel delta.RelationID, edits []Edit) (err error) {
	for _, e := range edits {
		switch {
		case e.Weight != 0:
			_, _, err = b.AddWeight(rel, e.Key, e.Key, e.Weight)
		case e.Row == nil:
			_, _, err = b.Delete(rel, e.Key)
		default:
			_, _, err = b.Set(rel, e.Key, e.Row)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Rewrite is a faster form of Edit for edits that are sorted by key and have each key once. For a relation with a key, the caller supplies
// the Old rows, which saves reading them. For a relation without a key, Rewrite reads them itself. It writes first the undo records and then
// the rows, both in key order, so that the memtable inserts them with little searching.
//
// Rewrite falls back to Edit if the batch may already have written some of the keys. A caller that divides a large change among several calls
// should therefore make them in ascending key order.
func (b *Batch) Rewrite(rel delta.RelationID, edits []Edit) error {
	if len(edits) == 0 {
		return nil
	}
	// highest is the greatest key that earlier calls of Rewrite have written, or nil if the batch has written to rel in another way.
	if highest, again := b.undoRelations[rel]; again && (highest == nil || bytes.Compare(edits[0].Key, highest) <= 0) {
		return b.Edit(rel, edits)
	}
	if edits[0].Weight != 0 {
		if err := b.store.readWeightedRows(rel, edits); err != nil {
			return err
		}
	}
	return b.rewrite(rel, edits)
}

// rewrite is the fast path of Rewrite. The batch must not have written any of the keys, and each edit must have its Old row.
func (b *Batch) rewrite(rel delta.RelationID, edits []Edit) error {
	b.undoRelations[rel] = bytes.Clone(edits[len(edits)-1].Key)
	b.undoRecords += len(edits)
	if err := b.writeUndo(rel, edits); err != nil {
		return err
	}
	var buf []byte
	total, grown := int64(0), 0
	from := b.b.Len()
	for i := range edits {
		e := &edits[i]
		value, rows, err := e.applyTo(buf[:0], e.Old)
		if err != nil {
			return b.fail(err)
		}
		total += rows
		if e.Old != nil {
			grown -= len(e.Key) + len(e.Old)
		}
		// applyTo has built the value in buf, and may have grown it. The larger buffer is kept for the next edit.
		if e.Weight != 0 && value != nil {
			buf = value
		}
		if pebbleKey := b.fullKey(spaceRow, rel, e.Key); value == nil {
			err = b.b.Delete(pebbleKey, nil)
		} else {
			grown += len(e.Key) + len(value)
			err = b.b.Set(pebbleKey, value, nil)
		}
		if err := b.afterWrite(err); err != nil {
			return err
		}
		if b.b.Empty() { // The batch has just spilled to disk, which has emptied the Pebble batch.
			from = b.b.Len()
		}
	}
	// The rows are not in b.overlay, through which the batch reads its own writes. A rowRun records where they are in the Pebble batch, so
	// that a read can add them.
	if from < b.b.Len() {
		b.runs[rel] = append(b.runs[rel], rowRun{from: from, to: b.b.Len(), at: b.pos})
	}
	b.addStats(rel, total, grown)
	return nil
}

// metaStage is the prefix of a key that ends with a relation's id. The key exists while the relation has rows but no committed definition
// (see Store.Stage), so that the rows can be found and removed after a crash.
var metaStage = []byte{spaceMeta, 'g'}

func metaKey(name []byte, rel delta.RelationID) []byte {
	return binary.BigEndian.AppendUint32(bytes.Clone(name), uint32(rel))
}

// Stage writes rows of a relation whose definition is not committed yet, such as a new view during its backfill. It may be called from any
// goroutine, concurrently with the store's batches. Each key may occur in edits only once. The rows count as inserted at the Position since,
// which must be the same in every call. Batch.Adopt later makes the rows permanent, or Unstage removes them.
func (s *Store) Stage(rel delta.RelationID, since delta.Position, edits []Edit) error {
	out := s.db.NewBatch()
	defer func() { _ = out.Close() }()
	stats := s.Stats(rel)
	var pebbleKey, undo []byte
	for _, e := range edits {
		pebbleKey, undo = appendKey(pebbleKey[:0], spaceRow, rel, e.Key), appendUndoKey(undo[:0], rel, since, e.Key)
		old, found, err := s.get(nil, pebbleKey)
		if err != nil {
			return err
		}
		value, rows, err := e.applyTo(nil, old)
		if err != nil {
			return err
		}
		stats.Rows += rows
		if found {
			stats.Bytes -= int64(len(e.Key) + len(old))
		}
		if value == nil {
			err = out.Delete(pebbleKey, nil)
		} else {
			stats.Bytes += int64(len(e.Key) + len(value))
			// The undo record says that the key was absent before since, even if an earlier call has written the key.
			err = errors.Join(out.Set(pebbleKey, value, nil), out.Set(undo, []byte{undoAbsentTag}, nil))
		}
		if err != nil {
			return wrap("stage", err)
		}
	}
	// Every call writes the key that marks the rows as staged. The batch that later deletes that key therefore cannot reach the disk before
	// any of these writes.
	err := errors.Join(out.Set(metaKey(metaStage, rel), nil, nil), out.Set(metaKey(metaStats, rel), stats.append(nil), nil))
	if err == nil {
		err = s.apply(out)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.stats[rel], s.mu.lastChange[rel] = stats, since
	return wrap("stage", err)
}

// applyTo returns the value that the key has after the edit, given its stored value old, or nil if the edit deletes the key. rows is the
// change in the relation's number of rows. For an edit with a Weight, the value is built by appending to buf.
func (e *Edit) applyTo(buf, old []byte) (value []byte, rows int64, err error) {
	if e.Weight == 0 {
		if old != nil {
			rows--
		}
		if e.Row != nil {
			rows++
		}
		return e.Row, rows, nil
	}
	var weight int64
	if old != nil {
		weight, _, err = SplitWeight(old)
	}
	if weight += e.Weight; weight != 0 {
		value = append(binary.AppendVarint(buf, weight), e.Key...)
	}
	return value, e.Weight, err
}

// Adopt makes the rows that Store.Stage has written, before the relation's definition was committed, into ordinary rows. That takes effect
// when the batch commits.
func (b *Batch) Adopt(rel delta.RelationID) error {
	b.undoRelations[rel] = nil // Stage has written undo records. This entry makes the store remove them once they are obsolete.
	return b.fail(b.b.Delete(metaKey(metaStage, rel), nil))
}

// Unstage removes the rows that Stage has written for a relation whose definition did not commit. Its id may be used again.
func (s *Store) Unstage(rel delta.RelationID) error {
	out := s.db.NewBatch()
	defer func() { _ = out.Close() }()
	err := errors.Join(out.Delete(metaKey(metaStage, rel), nil), out.Delete(metaKey(metaStats, rel), nil))
	for _, space := range []byte{spaceRow, spaceUndo} {
		lo, hi := bounds(space, rel, nil, nil)
		err = errors.Join(err, out.DeleteRange(lo, hi, nil))
	}
	if err == nil {
		err = s.apply(out)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.stats, rel)
	return wrap("unstage", err)
}

// UnstageAll removes all rows and index entries that Stage and StageIndex have written and that no batch has adopted. They are left over when
// a crash keeps the definition of their relation or index from taking effect.
func (s *Store) UnstageAll() error {
	unstageIndex := func(index delta.RelationID) error { return s.StageIndex(index, false).Discard() }
	return errors.Join(s.unstageEach(metaStage, s.Unstage), s.unstageEach(metaStagedIndex, unstageIndex))
}

func (s *Store) unstageEach(mark []byte, unstage func(delta.RelationID) error) error {
	it, err := s.db.NewIter(metaBounds(mark))
	if err != nil {
		return wrap("unstage", err)
	}
	defer it.Close()
	for it.First(); it.Valid(); it.Next() {
		// relationOf expects one byte before the id, and the prefix mark has two.
		id, err := relationOf(it.Key()[1:])
		if err == nil {
			err = unstage(id)
		}
		if err != nil {
			return err
		}
	}
	return wrap("unstage", it.Error())
}
