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
// reports each intermediate version of a row. It uses the disk if its working data exceeds Options.Batch. fn may keep the bytes. Errors:
// NotFound if the past at from is no longer stored, and what fn returns.
func (s *Store) History(snap *Snapshot, rel delta.RelationID, from delta.Position, fn func(delta.Position, Difference) error) (err error) {
	snap, err = snap.snapshotFor(rel)
	if err != nil {
		return err
	}
	if err := snap.checkUndoRetained(rel, from); err != nil {
		return err
	}
	if err := snap.checkNotErased(metaChangesFrom, rel, from); err != nil || !from.Less(snap.pos) {
		return err
	}
	it, err := snap.s.NewIter(undoBounds(rel, from, snap.pos))
	if err != nil {
		return wrap("read undo", err)
	}
	next := &successors{spillingMap: spillingMap{store: s, memory: map[string][]byte{}}}
	current := currentRows{snap: snap, rel: rel}
	defer func() { err = errors.Join(err, wrap("read undo", it.Close()), next.close(), current.close()) }()
	if err = next.link(it); errors.Is(err, errManyRows) { // Most rows of a long history change once, and need no entry.
		if err := next.close(); err != nil {
			return err
		}
		next.spillingMap = spillingMap{store: s, memory: map[string][]byte{}}
		if next.repeated, err = s.findRepeated(it); err == nil {
			err = next.link(it)
		}
	}
	if err != nil {
		return err
	}
	var undoKey []byte
	return s.scanUndo(it, func(pos delta.Position, key, old []byte) error {
		undoKey = appendUndoKey(undoKey[:0], rel, pos, key)
		d := Difference{Key: bytes.Clone(key), Old: bytes.Clone(old)}
		record, changedAgain, err := next.after(undoKey, key)
		if changedAgain {
			// The next undo record of the key has the row that this change left.
			_, _, d.New, err = splitUndo(undoKey, record)
		} else if err == nil {
			d.New, err = current.read(pos, key)
		}
		if err != nil || d.isEmpty() {
			return err
		}
		return fn(pos, d)
	})
}

// currentRows reads the rows of a snapshot for the undo records of one append after the other. The keys of an append ascend, so many of them
// share a probe.
type currentRows struct {
	snap  *Snapshot
	rel   delta.RelationID
	at    delta.Position
	reads int
	probe *probe
}

// historyReadsBeforeProbe is higher than readsBeforeProbe, because the row cache has the rows of most small commits.
const historyReadsBeforeProbe = 64

// read returns the row with a key, or nil. The caller may keep it.
func (c *currentRows) read(at delta.Position, key []byte) (row []byte, err error) {
	if at != c.at {
		if err := c.close(); err != nil {
			return nil, err
		}
		c.at, c.reads = at, 0
	}
	c.reads++
	if c.reads <= historyReadsBeforeProbe || c.snap.past != nil {
		row, _, err = c.snap.Get(c.rel, key)
		return row, err
	}
	if c.probe == nil {
		p, err := newProbe(c.snap.s, spaceRow, c.rel)
		if err != nil {
			return nil, err
		}
		c.probe = p
	}
	return c.probe.read(key)
}

func (c *currentRows) close() error {
	if c.probe == nil {
		return nil
	}
	err := c.probe.close()
	c.probe = nil
	return err
}

// successors maps the key of an undo record to the value of the next undo record of the same row. An undo record holds only the row before a
// change, so the next record is needed for the row after that change.
type successors struct {
	spillingMap
	repeated *repeatedKeys
}

// errManyRows ends a link without a filter once its map takes 1/unfilteredShare of Options.Batch.
var errManyRows = errors.New("the history has many rows")

const unfilteredShare = 8

// after returns the successor of the undo record of a row's key.
func (n *successors) after(undoKey, key []byte) (record []byte, found bool, err error) {
	if !n.repeated.mayHave(key) {
		return nil, false, nil
	}
	return n.get(undoKey)
}

// mapEntryBytes is the approximate memory that an entry of a Go map takes, apart from the bytes of its key and value.
const mapEntryBytes = 64

// spillingMap is a map that moves its entries to disk whenever they exceed Options.Batch.
type spillingMap struct {
	store  *Store
	memory map[string][]byte
	size   int
	disk   *spill.Map // nil until memory is full
}

// link maps each undo record within the iterator's bounds to the next record of the same row. It reads the records from newest to oldest. The
// same map also holds, under each row's key, the record that was read last for that row, which is the successor of the next one to be read.
func (n *successors) link(it *pebble.Iterator) error {
	if !it.First() {
		return wrap("read undo", it.Error())
	}
	first := bytes.Clone(it.Key()[:min(undoSize, len(it.Key()))]) // This prefix is common to the undo keys of the earliest append.
	if it.Last() && bytes.HasPrefix(it.Key(), first) {
		return nil // All records belong to one append, which has one record per row, so no record has a successor.
	}
	var rowKey, undoKey []byte
	visit := func(_ delta.Position, key, old []byte) error {
		if n.repeated == nil && (n.disk != nil || n.size > int(n.store.opts.Batch)/unfilteredShare) {
			return errManyRows
		}
		if !n.repeated.mayHave(key) {
			return nil
		}
		// The prefix spaceRow keeps the rows' keys apart from the undo keys in the same map.
		rowKey = append(append(rowKey[:0], spaceRow), key...)
		later, found, err := n.get(rowKey)
		if found {
			undoKey = append(append(undoKey[:0], it.Key()[:undoSize]...), key...)
			err = n.put(undoKey, later)
		}
		// A record of the earliest append has no predecessor, so it need not be remembered.
		if err == nil && !bytes.HasPrefix(it.Key(), first) {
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
