package heap

import (
	"errors"
	"math"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/internal/vfs"
)

// This file reads the rows of an earlier Position. Each change leaves an undo record with the key's previous row. The earlier state is the
// snapshot's state, overlaid with the oldest undo record of each key that has changed since that Position.

// AsOf returns a snapshot of the state at an earlier Position, computed from undo records. When a relation is first read, the result gathers
// the earlier values of the rows that have changed since pos, on disk if they outgrow Options.Batch. The caller must close the result, which
// is valid until s is closed. Errors: NotFound if the undo records no longer reach back to pos.
func (s *Snapshot) AsOf(pos delta.Position) (*Snapshot, error) {
	if err := s.CheckPast(pos); err != nil {
		return nil, err
	}
	return &Snapshot{s: s.s, state: s.state, epoch: s.epoch, pos: s.pos, background: s.background, past: &past{base: s, at: pos}}, nil
}

// CheckPast returns the error that AsOf would return for pos, or nil if the state at pos can be read.
func (s *Snapshot) CheckPast(pos delta.Position) error {
	if s.past != nil {
		return errs.New(errs.Invalid, "heap: a snapshot in the past has no past of its own")
	}
	if s.pos.Less(pos) {
		return errs.New(errs.Invalid, "heap: position %v is after the snapshot's, %v", pos, s.pos)
	}
	return s.checkUndoRetained(marksRelation, pos) // Each relation is checked when it is read.
}

// past turns the snapshot base into a snapshot of the earlier Position at. It holds the earlier values of the rows that have changed in
// between. They are computed when their relation is first read.
type past struct {
	base *Snapshot
	at   delta.Position

	mu struct {
		sync.Mutex
		relations map[delta.RelationID]earlierRows
	}
}

// earlierRows has the values that a relation's changed rows had at an earlier Position, by Pebble key. If disk is nil, they are in memory,
// where nil means that the key was absent. Otherwise they are in disk, in the encoding that getSpilled reads.
type earlierRows struct {
	memory map[string][]byte
	disk   *spill.Map
}

// get returns the earlier row of a key, or nil if it had none. isChanged is false if the key has not changed since.
func (e earlierRows) get(pebbleKey []byte) (row []byte, isChanged bool, err error) {
	if e.disk == nil {
		row, isChanged = e.memory[string(pebbleKey)]
		return row, isChanged, nil
	}
	return getSpilled(e.disk, pebbleKey)
}

// relation returns the values that the changed rows of rel had at the Position p.at. It computes them at the first call, and caches them.
func (p *past) relation(rel delta.RelationID) (rows earlierRows, _ error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if rows, ok := p.mu.relations[rel]; ok {
		return rows, nil
	}
	// If a background batch was still writing the relation, snapshotFor waits for it, and returns the state that it has left.
	of, err := p.base.snapshotFor(rel)
	if err != nil {
		return rows, err
	}
	if err := of.checkUndoRetained(rel, p.at); err != nil {
		return rows, err
	}
	// An erasure may have deleted the undo records that the read needs. That error gets the SQLSTATE of "snapshot too old".
	if err := of.checkNotErased(metaRowsFrom, rel, p.at); err != nil {
		if e, ok := errors.AsType[*errs.Error](err); ok && e.Kind == errs.NotFound {
			e.State = errs.SnapshotTooOld
		}
		return rows, err
	}
	rows.memory, err = of.readEarlierRows(rel, p.at, of.pos, of.state.store.opts.Batch)
	if err == errUndoTooLarge {
		rows.memory = nil
		rows.disk, err = of.spillEarlierRows(rel, p.at)
	}
	// If the disk is full, the rows are read into memory without a limit. Recovery reads the past too, and must not fail for lack of space.
	if vfs.Scarce(err) {
		rows.memory, err = of.readEarlierRows(rel, p.at, of.pos, math.MaxInt64)
	}
	if err != nil {
		return rows, err
	}
	if p.mu.relations == nil {
		p.mu.relations = map[delta.RelationID]earlierRows{}
	}
	p.mu.relations[rel] = rows
	return rows, nil
}

// pastMemory is the memory of each on-disk map of earlier rows (earlierRows.disk). It is small, and is not taken from the shared memory pool
// for temporary data, because a SQL cursor may keep the map open.
const pastMemory = 4 * limit.MiB

// spillEarlierRows returns an on-disk map from each key of rel that has changed since the given Position to the row that the key had then.
func (s *Snapshot) spillEarlierRows(rel delta.RelationID, at delta.Position) (*spill.Map, error) {
	rows, err := s.state.store.opts.Spill.NewMapOf(pastMemory)
	if err != nil {
		return nil, err
	}
	var pebbleKey []byte
	err = s.eachChangedKey(rel, at, s.pos, func(key, then, _ []byte) error {
		pebbleKey = appendKey(pebbleKey[:0], spaceRow, rel, key)
		// An undo value needs no conversion for getSpilled, because its tags, undoAbsentTag and undoRowTag, equal opDelete and opSet.
		return rows.Put(pebbleKey, then)
	})
	if err == nil {
		err = rows.Commit()
	}
	if err != nil {
		return nil, errors.Join(err, rows.Close())
	}
	return rows, nil
}

func (p *past) close() (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, rows := range p.mu.relations {
		if rows.disk != nil {
			err = errors.Join(err, rows.disk.Close())
		}
	}
	p.mu.relations = nil
	return err
}
