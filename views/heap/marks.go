package heap

import (
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// A mark records a Position at which the store's state is known, so that readers of the past can use it. The heap of views needs marks
// because one of its batches covers many appends, and the views were never computed at the Positions in between.

// marksRelation is the pseudo-relation under whose undo keys the marks are stored, so that they are removed with the undo records.
const marksRelation delta.RelationID = 0

// Mark describes a Position at which a store's state is known. The zero Mark is one that every replica has.
type Mark struct {
	// Local says that other replicas may not know the state there.
	Local bool
	// Exempt are the relations whose state other replicas may not know at this Position, although they know that of all other relations.
	Exempt []delta.RelationID
	// Stale are the relations whose rows were out of date in this store. Only earlier releases wrote it; Batch.NoteUnknown has replaced it.
	Stale []delta.RelationID
}

// The zero Mark is encoded as the byte 0. Any other is the byte 1, one of these kinds, and the ids in four bytes each.
const (
	markStale = iota
	markLocal
	markExempt
)

func (m Mark) encode() []byte {
	b, ids := []byte{1, markStale}, m.Stale
	switch {
	case m.Local:
		b[1] = markLocal
	case len(m.Exempt) > 0:
		b[1], ids = markExempt, m.Exempt
	case len(m.Stale) == 0:
		return []byte{0}
	}
	for _, id := range ids {
		b = binary.BigEndian.AppendUint32(b, uint32(id))
	}
	return b
}

func decodeMark(b []byte) (m Mark, err error) {
	if len(b) == 1 && b[0] == 0 {
		return m, nil
	}
	if len(b)%4 != 2 || b[0] != 1 || b[1] > markExempt {
		return m, errs.New(errs.Corrupt, "heap: a mark of %d bytes is damaged", len(b))
	}
	var ids []delta.RelationID
	for id := range slices.Chunk(b[2:], 4) {
		ids = append(ids, delta.RelationID(binary.BigEndian.Uint32(id)))
	}
	if b[1] == markExempt {
		return Mark{Exempt: ids}, nil
	}
	return Mark{Local: b[1] == markLocal, Stale: ids}, nil
}

// Mark records that the store's state is known at the batch's Position. A store whose batches cover several appends needs this record.
// Changes from a Position inside a batch include the whole batch, so only the ends of batches are exact, and a replay after a crash may end
// its batches elsewhere.
func (b *Batch) Mark(m Mark) error {
	b.undoRecords++
	b.undoRelations[marksRelation] = nil
	return b.fail(b.b.Set(appendUndoKey(nil, marksRelation, b.pos, nil), m.encode(), nil))
}

// Marked returns the mark at pos. found is false if there is no mark, or if it has been removed with the undo records. The zero Position,
// before the first append, always counts as marked.
func (s *Store) Marked(pos delta.Position) (m Mark, found bool, err error) {
	b, found, err := get(s.db, nil, appendUndoKey(nil, marksRelation, pos, nil))
	if found {
		m, err = decodeMark(b)
	}
	return m, found || pos.IsZero(), err
}

// LastMark returns the newest Position at or before pos at which all replicas know the store's state, and its Mark. Errors: NotFound when
// none is kept.
func (s *Snapshot) LastMark(pos delta.Position) (delta.Position, Mark, error) {
	at, m, err := s.findMark(delta.Position{}, pos, true)
	if err == nil && at.IsZero() {
		return pos, m, errs.New(errs.NotFound, "history thinned: nothing is known of position %v", pos)
	}
	return at, m, err
}

// NextMark returns the oldest Position at or after pos at which all replicas know the store's state, and its Mark. The Position is zero if
// there is none.
func (s *Snapshot) NextMark(pos delta.Position) (delta.Position, Mark, error) {
	if s.pos.Less(pos) {
		return delta.Position{}, Mark{}, nil
	}
	return s.findMark(pos, s.pos, false)
}

// findMark returns the first mark in [from, to] that is not Local, or the last if last is set. at is zero if there is none.
func (s *Snapshot) findMark(from, to delta.Position, last bool) (at delta.Position, m Mark, err error) {
	lo, hi := appendUndoKey(nil, marksRelation, from, nil), appendUndoKey(nil, marksRelation, nextPosition(to), nil)
	it, err := s.s.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return at, m, wrap("read marks", err)
	}
	defer it.Close()
	first, next := it.First, it.Next
	if last {
		first, next = it.Last, it.Prev
	}
	for ok := first(); ok; ok = next() {
		if m, err = decodeMark(it.Value()); err != nil {
			return at, m, err
		}
		if !m.Local {
			at, err = undoPosition(it.Key())
			return at, m, err
		}
	}
	return at, Mark{}, wrap("read marks", it.Error())
}
