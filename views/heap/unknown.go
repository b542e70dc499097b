package heap

import (
	"errors"
	"math"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// The past of a relation is computed from its undo records, the previous values of its rows. That works only at Positions at which the
// relation was up to date. A slow view may go from Position 10 to 20 in one step, although the store has marked 15 as readable, and a
// stopped view is out of date for a while. This file records such intervals, so that a reader of the past can tell that the rows are
// unknown there. Each interval is stored as an undo record of a pseudo-relation, under the Position of the interval's end, so that it is
// removed with the other undo records of that time.

// unknownIntervalsOf returns the id of the pseudo-relation that has the intervals of rel.
func unknownIntervalsOf(rel delta.RelationID) delta.RelationID { return rel | 1<<29 }

// openEnd is the end of an interval that still lasts. It is later than any append, so the removal of old undo records never reaches it.
var openEnd = delta.Position{Epoch: math.MaxUint32, Sequence: math.MaxUint64 - 1}

// Unknown is an interval in which the undo records do not give a relation's rows.
type Unknown struct {
	// After is the last Position before the interval.
	After delta.Position
	Cause Cause
}

// Cause says why rows are unknown. A greater Cause is a worse one.
type Cause uint8

const (
	// Passed means that the relation was not computed at the Positions in the interval, and its changes are all stored at the end of the
	// interval.
	Passed Cause = 1 + iota
	// Stale means that the relation was computed from an input that was out of date.
	Stale
	// Lost means that the relation was not maintained, and the state that it was computed with is lost.
	Lost
)

// encode begins with undoRowTag, so that the record has the form of an undo record.
func (u Unknown) encode() []byte {
	return append(u.After.AppendBinary([]byte{undoRowTag}), byte(u.Cause))
}

func decodeUnknown(b []byte) (u Unknown, err error) {
	if len(b) != delta.PositionSize+2 {
		return u, errs.New(errs.Corrupt, "heap: the record of an unknown interval has %d bytes", len(b))
	}
	u.Cause = Cause(b[len(b)-1])
	u.After, err = delta.DecodePosition(b[1:])
	return u, err
}

// NoteUnknown records an interval in which the relation's rows are unknown, and that ends before the batch's Position.
func (b *Batch) NoteUnknown(rel delta.RelationID, u Unknown) error {
	return b.putUnknown(rel, b.pos, u)
}

// BeginUnknown records an interval that lasts until EndUnknown.
func (b *Batch) BeginUnknown(rel delta.RelationID, u Unknown) error {
	return b.putUnknown(rel, openEnd, u)
}

// EndUnknown ends the interval u, which BeginUnknown has recorded, before the batch's Position.
func (b *Batch) EndUnknown(rel delta.RelationID, u Unknown) error {
	if err := b.fail(b.b.Delete(appendUndoKey(nil, unknownIntervalsOf(rel), openEnd, nil), nil)); err != nil {
		return err
	}
	return b.NoteUnknown(rel, u)
}

func (b *Batch) putUnknown(rel delta.RelationID, end delta.Position, u Unknown) error {
	b.undoRecords++
	b.undoRelations[unknownIntervalsOf(rel)] = nil
	return b.fail(b.b.Set(appendUndoKey(nil, unknownIntervalsOf(rel), end, nil), u.encode(), nil))
}

// DropUnknown removes all intervals of a relation.
func (b *Batch) DropUnknown(rel delta.RelationID) error {
	lo, hi := bounds(spaceUndo, unknownIntervalsOf(rel), nil, nil)
	return b.fail(b.b.DeleteRange(lo, hi, nil))
}

// OpenUnknown returns the interval that BeginUnknown has recorded and that has not ended, or nil.
func (s *Store) OpenUnknown(rel delta.RelationID) (*Unknown, error) {
	value, found, err := s.get(nil, appendUndoKey(nil, unknownIntervalsOf(rel), openEnd, nil))
	if !found {
		return nil, err
	}
	u, err := decodeUnknown(value)
	return &u, err
}

// FindUnknown returns the interval around pos in which the relation's rows are unknown, or nil if they are known there. m is the Mark at
// pos.
func (s *Store) FindUnknown(rel delta.RelationID, pos delta.Position, m Mark) (*Unknown, error) {
	return findUnknown(s.db, rel, pos, m)
}

// FindUnknown is Store.FindUnknown as of the snapshot.
func (s *Snapshot) FindUnknown(rel delta.RelationID, pos delta.Position, m Mark) (*Unknown, error) {
	return findUnknown(s.s, rel, pos, m)
}

func findUnknown(g getter, rel delta.RelationID, pos delta.Position, m Mark) (_ *Unknown, err error) {
	if slices.Contains(m.Stale, rel) {
		return &Unknown{Cause: Lost}, nil
	}
	_, hi := bounds(spaceUndo, unknownIntervalsOf(rel), nil, nil)
	it, err := g.NewIter(&pebble.IterOptions{LowerBound: appendUndoKey(nil, unknownIntervalsOf(rel), nextPosition(pos), nil), UpperBound: hi})
	if err != nil {
		return nil, wrap("read marks", err)
	}
	defer func() { err = errors.Join(err, wrap("read marks", it.Close())) }()
	if !it.First() {
		return nil, nil
	}
	u, err := decodeUnknown(it.Value())
	if err != nil || !u.After.Less(pos) {
		return nil, err
	}
	return &u, nil
}

// WasLost reports whether a relation has an interval with the Cause Lost that ends after pos.
func (s *Store) WasLost(rel delta.RelationID, pos delta.Position) (lost bool, err error) {
	_, hi := bounds(spaceUndo, unknownIntervalsOf(rel), nil, nil)
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: appendUndoKey(nil, unknownIntervalsOf(rel), nextPosition(pos), nil), UpperBound: hi})
	if err != nil {
		return false, wrap("read marks", err)
	}
	for ok := it.First(); ok && err == nil && !lost; ok = it.Next() {
		var u Unknown
		u, err = decodeUnknown(it.Value())
		lost = u.Cause == Lost
	}
	return lost, errors.Join(err, wrap("read marks", it.Close()))
}

// MarksAfter returns all Positions after pos that Batch.Mark has recorded as readable.
func (s *Store) MarksAfter(pos delta.Position) (list []delta.Position, err error) {
	_, hi := bounds(spaceUndo, marksRelation, nil, nil)
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: appendUndoKey(nil, marksRelation, nextPosition(pos), nil), UpperBound: hi})
	if err != nil {
		return nil, wrap("read marks", err)
	}
	for ok := it.First(); ok && err == nil; ok = it.Next() {
		pos, err = undoPosition(it.Key())
		list = append(list, pos)
	}
	return list, errors.Join(err, wrap("read marks", it.Close()))
}
