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
	// Weight is set instead of Row in a relation without a key: it is added to the multiplicity of the row Key.
	Weight int64
}

// Edit writes edits of a relation.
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

// Rewrite is a faster Edit for edits that are sorted by key and have each key once. For a relation with a key, the caller supplies the Old
// rows, which saves reading them. For a relation without a key, Rewrite sets them. It falls back to Edit if the batch may have written some
// of the keys, so the pieces of a large change should ascend. Undo records and rows are written as two sorted runs, which a memtable inserts
// with little searching.
func (b *Batch) Rewrite(rel delta.RelationID, edits []Edit) error {
	if len(edits) == 0 {
		return nil
	}
	// highest is the greatest key that earlier calls have written, or nil if the batch has written to rel in another way.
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

// rewrite is Rewrite of keys that the batch has not written, and whose Old rows are known.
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
		if b.b.Empty() { // it has spilled
			from = b.b.Len()
		}
	}
	if from < b.b.Len() { // The rows are not in b.overlay yet. The run locates them in the Pebble batch, in case they are read.
		b.runs[rel] = append(b.runs[rel], rowRun{from: from, to: b.b.Len(), at: b.pos})
	}
	b.addStats(rel, total, grown)
	return nil
}

// metaStage, followed by a relation's id, is the key that marks the relation's rows as written ahead of its definition: see Store.Stage.
var metaStage = []byte{spaceMeta, 'g'}

func metaKey(name []byte, rel delta.RelationID) []byte {
	return binary.BigEndian.AppendUint32(bytes.Clone(name), uint32(rel))
}

// Stage writes rows of a relation whose definition is not committed yet. It may be called from any goroutine, concurrently with the store's
// batches. Each key occurs in edits once. The rows count as inserted at since, which must be the same in every call. Adopt or Unstage ends
// the staging.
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
			err = errors.Join(out.Set(pebbleKey, value, nil), out.Set(undo, []byte{undoAbsentTag}, nil))
		}
		if err != nil {
			return wrap("stage", err)
		}
	}
	// The marker key is part of every write, so the batch that removes it cannot reach the disk before any of them.
	err := errors.Join(out.Set(metaKey(metaStage, rel), nil, nil), out.Set(metaKey(metaStats, rel), stats.append(nil), nil))
	if err == nil {
		err = s.apply(out)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.stats[rel], s.mu.lastChange[rel] = stats, since
	return wrap("stage", err)
}

// applyTo returns the value that the edit leaves in place of old, or nil if it leaves none, and the change in the number of rows. The value of
// a row with a weight is appended to buf.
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

// Adopt takes over the rows that Store.Stage has written ahead of a relation's definition. They become ordinary rows when the batch
// commits.
func (b *Batch) Adopt(rel delta.RelationID) error {
	b.undoRelations[rel] = nil // Stage has written undo records, which must be removed in time like any others.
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

// UnstageAll removes the rows and index entries that were written ahead of definitions which a crash has kept from taking effect.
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
