package heap

import (
	"bytes"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/spill"
)

// This file lists every change of a relation's rows, each with its old and its new row. The store keeps only undo records, which have the
// row before a change. The row after the change is therefore taken from the key's next undo record, or from the current state if the key
// has not changed again.

// History calls fn for every change of rel after from, up to the Position of snap, ordered by Position and then by key. Unlike Changes, it
// reports each intermediate version of a row. A history larger than Options.Batch is prepared on disk. fn may keep the bytes. Errors:
// NotFound when the past is no longer kept, and what fn returns.
func (s *Store) History(snap *Snapshot, rel delta.RelationID, from delta.Position, fn func(delta.Position, Difference) error) (err error) {
	snap, err = snap.snapshotFor(rel)
	if err != nil {
		return err
	}
	if err := snap.checkUndoRetained(from); err != nil {
		return err
	}
	if err := snap.checkNotErased(metaChangesFrom, rel, from); err != nil || !from.Less(snap.pos) {
		return err
	}
	it, err := snap.s.NewIter(undoBounds(rel, from, snap.pos))
	if err != nil {
		return wrap("read undo", err)
	}
	next := &successors{spillingMap{store: s, memory: map[string][]byte{}}}
	defer func() { err = errors.Join(err, wrap("read undo", it.Close()), next.close()) }()
	if err := next.link(it); err != nil {
		return err
	}
	var undoKey []byte
	return s.scanUndo(it, func(pos delta.Position, key, old []byte) error {
		undoKey = appendUndoKey(undoKey[:0], rel, pos, key)
		d := Difference{Key: bytes.Clone(key), Old: bytes.Clone(old)}
		record, changedAgain, err := next.get(undoKey)
		if changedAgain {
			_, _, d.New, err = splitUndo(undoKey, record)
		} else if err == nil {
			d.New, _, err = snap.Get(rel, key)
		}
		if err != nil || d.isEmpty() {
			return err
		}
		return fn(pos, d)
	})
}

// successors maps an undo record to the next one of the same row. An undo record holds only the row before a change, so its successor holds the row
// after that change.
type successors struct{ spillingMap }

// mapEntryBytes is what a map in memory takes beside a key and its value.
const mapEntryBytes = 64

// spillingMap is a map that moves to disk when it outgrows a batch.
type spillingMap struct {
	store  *Store
	memory map[string][]byte
	size   int
	disk   *spill.Map // nil until memory is full
}

// link fills the map by reading the undo records backwards. Meanwhile it keeps the record that it has last read for each row under the
// row's own key.
func (n *successors) link(it *pebble.Iterator) error {
	if !it.First() {
		return wrap("read undo", it.Error())
	}
	first := bytes.Clone(it.Key()[:min(undoSize, len(it.Key()))]) // The keys of the earliest append begin with this.
	if it.Last() && bytes.HasPrefix(it.Key(), first) {
		return nil // all records are of one append, which has one record per row
	}
	var rowKey, undoKey []byte
	visit := func(_ delta.Position, key, old []byte) error {
		rowKey = append(append(rowKey[:0], spaceRow), key...)
		later, found, err := n.get(rowKey)
		if found {
			undoKey = append(append(undoKey[:0], it.Key()[:undoSize]...), key...)
			err = n.put(undoKey, later)
		}
		if err == nil && !bytes.HasPrefix(it.Key(), first) { // A record of the earliest append is the successor of none.
			err = n.put(rowKey, appendUndoValue(nil, old))
		}
		return err
	}
	for ; it.Valid(); it.Prev() {
		if err := n.store.visitUndo(it, visit); err != nil {
			return err
		}
	}
	return wrap("read undo", it.Error())
}

func (n *spillingMap) get(key []byte) (value []byte, found bool, err error) {
	if value, found = n.memory[string(key)]; found || n.disk == nil {
		return value, found, nil
	}
	return n.disk.Get(key)
}

func (n *spillingMap) put(key, value []byte) (err error) {
	n.memory[string(key)] = value
	if n.size += len(key) + len(value) + mapEntryBytes; n.size < int(n.store.opts.Batch) {
		return nil
	}
	return n.spill()
}

func (n *spillingMap) spill() (err error) {
	if n.disk == nil {
		if n.disk, err = n.store.opts.Spill.NewMap(); err != nil {
			return err
		}
	}
	for key, value := range n.memory {
		if err := n.disk.Put([]byte(key), value); err != nil {
			return err
		}
	}
	clear(n.memory)
	n.size = 0
	return n.disk.Commit()
}

func (n *spillingMap) close() error {
	if n.disk == nil {
		return nil
	}
	return n.disk.Close()
}
