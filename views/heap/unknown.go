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
// relation was up to date. A slow view may go from Position 10 to 20 in one step, although the store has marked 15 as readable, and a stopped
// view is out of date for a while. This file records such intervals, so that a reader of the past can tell that the relation's rows cannot be
// reconstructed there. They are called unknown intervals, and exclude both of their ends.
//
// Each interval is stored as an undo record of a pseudo-relation, under the Position of the interval's end, so that it is removed with the
// other undo records of that time. NoteUnknown records an interval that has ended. BeginUnknown and EndUnknown record one whose end is not
// known at first.

// unknownIntervalsOf returns the id of a pseudo-relation whose undo records list the intervals in which the past rows of rel cannot be
// reconstructed.
func unknownIntervalsOf(rel delta.RelationID) delta.RelationID { return rel | 1<<29 }

// openEnd is the Position under which an interval is stored while it has not ended. It is later than any append, so the removal of old undo
// records never reaches it.
var openEnd = delta.Position{Epoch: math.MaxUint32, Sequence: math.MaxUint64 - 1}

// Unknown describes an interval of Positions at which a relation's past rows cannot be reconstructed, because the relation was not up to date
// there. The end of the interval is not a field, but a part of the key under which the Unknown is stored.
type Unknown struct {
	// After is the last Position before the interval.
	After delta.Position
	Cause Cause
}

// Cause says why a relation's past rows cannot be reconstructed in an interval. The values are ordered by severity, so max selects the worse
// of two.
type Cause uint8

const (
	// Passed means that the relation skipped the Positions in the interval. It was computed only at the interval's end, where all its changes
	// are stored.
	Passed Cause = 1 + iota
	// Stale means that the relation was computed from an input that was out of date.
	Stale
	// Lost means that the view was not maintained in the interval, and that the operator state from which it was computed is lost.
	Lost
)

// encode returns the stored form of u. It begins with undoRowTag, so that the code which reads undo records accepts it as one.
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

// NoteUnknown records that the past rows of rel cannot be reconstructed at the Positions after u.After and before the batch's Position,
// because the relation was not up to date there. At the batch's Position the rows can be read again.
func (b *Batch) NoteUnknown(rel delta.RelationID, u Unknown) error {
	return b.putUnknown(rel, b.pos, u)
}

// BeginUnknown records that the rows of rel are not up to date at any Position after u.After, so that its past cannot be read there. The
// interval lasts until EndUnknown is called.
func (b *Batch) BeginUnknown(rel delta.RelationID, u Unknown) error {
	return b.putUnknown(rel, openEnd, u)
}

// EndUnknown ends the interval that BeginUnknown has begun, in which the past rows of rel cannot be read. It stores the interval as u. The
// rows can be read again from the batch's Position on.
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

// DropUnknown deletes all records of the intervals in which the past rows of rel cannot be reconstructed.
func (b *Batch) DropUnknown(rel delta.RelationID) error {
	lo, hi := bounds(spaceUndo, unknownIntervalsOf(rel), nil, nil)
	return b.fail(b.b.DeleteRange(lo, hi, nil))
}

// OpenUnknown returns the interval that BeginUnknown has begun for rel, if EndUnknown has not ended it, and otherwise nil. While such an
// interval lasts, the relation's rows are not up to date.
func (s *Store) OpenUnknown(rel delta.RelationID) (*Unknown, error) {
	value, found, err := s.get(nil, appendUndoKey(nil, unknownIntervalsOf(rel), openEnd, nil))
	if !found {
		return nil, err
	}
	u, err := decodeUnknown(value)
	return &u, err
}

// FindUnknown returns nil if the rows that rel had at pos can be reconstructed. Otherwise it returns the interval around pos in which the
// relation was not up to date. m must be the Mark at pos, because earlier releases listed such relations in Mark.Stale.
func (s *Store) FindUnknown(rel delta.RelationID, pos delta.Position, m Mark) (*Unknown, error) {
	return findUnknown(s.db, rel, pos, m)
}

// FindUnknown is like Store.FindUnknown, but sees only the intervals that were recorded when the snapshot was taken.
func (s *Snapshot) FindUnknown(rel delta.RelationID, pos delta.Position, m Mark) (*Unknown, error) {
	return findUnknown(s.s, rel, pos, m)
}

func findUnknown(g getter, rel delta.RelationID, pos delta.Position, m Mark) (_ *Unknown, err error) {
	if slices.Contains(m.Stale, rel) {
		return &Unknown{Cause: Lost}, nil
	}
	// The intervals are stored by their ends. The first one that ends after pos contains pos if it also begins before pos.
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

// WasLost reports whether a view has been unmaintained, with its state lost (the Cause Lost), in an interval that ends after pos.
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
