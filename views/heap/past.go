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

// AsOf returns the state at an earlier Position, computed from undo records. For each relation that is read, it gathers the rows that have
// changed since pos, on disk if they outgrow Options.Batch. The caller must close the result, which is valid until s is closed.
// Errors: NotFound if pos is below the floor of the undo records.
func (s *Snapshot) AsOf(pos delta.Position) (*Snapshot, error) {
	if err := s.CheckPast(pos); err != nil {
		return nil, err
	}
	return &Snapshot{s: s.s, state: s.state, epoch: s.epoch, pos: s.pos, background: s.background, past: &past{base: s, at: pos}}, nil
}

// CheckPast returns the error that AsOf would.
func (s *Snapshot) CheckPast(pos delta.Position) error {
	if s.past != nil {
		return errs.New(errs.Invalid, "heap: a snapshot in the past has no past of its own")
	}
	if s.pos.Less(pos) {
		return errs.New(errs.Invalid, "heap: position %v is after the snapshot's, %v", pos, s.pos)
	}
	return s.checkUndoRetained(pos)
}

// past holds the rows at an earlier Position that differ from a snapshot. They are computed when a relation is first read.
type past struct {
	base *Snapshot
	at   delta.Position

	mu struct {
		sync.Mutex
		relations map[delta.RelationID]earlierRows
	}
}

// earlierRows are a relation's rows at an earlier Position, by Pebble key. Either memory has them, with nil for a key that was absent, or
// disk has them in the form of a spilled batch.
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

// relation returns the earlier rows of rel.
func (p *past) relation(rel delta.RelationID) (rows earlierRows, _ error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if rows, ok := p.mu.relations[rel]; ok {
		return rows, nil
	}
	of, err := p.base.snapshotFor(rel)
	if err != nil {
		return rows, err
	}
	if err := of.checkUndoRetained(p.at); err != nil { // The snapshot of a background batch may have a later floor.
		return rows, err
	}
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
	if vfs.Scarce(err) { // Recovery reads the past too, and must not fail for lack of space.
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

// pastMemory is the memory of one earlierRows.disk. It is small and outside the pool of temporary data, because a cursor may keep it open.
const pastMemory = 4 * limit.MiB

// spillEarlierRows returns a map on disk with the rows at a Position of the keys that have changed since.
func (s *Snapshot) spillEarlierRows(rel delta.RelationID, at delta.Position) (*spill.Map, error) {
	rows, err := s.state.store.opts.Spill.NewMapOf(pastMemory)
	if err != nil {
		return nil, err
	}
	var pebbleKey []byte
	err = s.eachChangedKey(rel, at, s.pos, func(key, then, _ []byte) error {
		pebbleKey = appendKey(pebbleKey[:0], spaceRow, rel, key)
		return rows.Put(pebbleKey, then) // An undo value has the form of a spilled write: its tags equal opDelete and opSet.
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
