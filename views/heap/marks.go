package heap

import (
	"encoding/binary"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// A mark records that the store's state at a Position is exact, so that the past can be read there. The store of materialized views needs
// marks because one of its batches covers many appends, and the views were never computed at the Positions in between. Replicas may end their
// batches at different Positions, so a mark also says whether the other replicas have that state.

// marksRelation is a relation id that no real relation has. Marks, which record the readable Positions, are stored as its undo records, so
// that they are removed together with the other undo records of their time.
const marksRelation delta.RelationID = 0

// Mark describes a Position at which the store's state was computed, and can therefore be read. The zero Mark means that every replica has
// computed all relations at that Position.
type Mark struct {
	// Local is set if other replicas may not have computed their state at this Position.
	Local bool
	// Exempt has the relations that other replicas may not have computed at this Position. They have computed all other relations.
	Exempt []delta.RelationID
	// Stale has the relations whose rows were out of date in this store at this Position. Only earlier releases wrote it; Batch.NoteUnknown
	// has replaced it.
	Stale []delta.RelationID
}

// The zero Mark is encoded as the byte 0. Any other Mark is encoded as the byte 1, one of these constants, and the relation ids of Mark.Stale
// or Mark.Exempt in four bytes each.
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

// Mark records that the store's state at the batch's Position is exact, and may be read later. A store needs this record if each of its
// batches combines several appends into one change. Its past is then exact only at the ends of batches, because the changes since a Position
// inside a batch include the whole batch. The ends must be recorded, because a replay after a crash may end its batches elsewhere.
func (b *Batch) Mark(m Mark) error {
	// The mark is counted and registered like an undo record, so that the removal of old undo records includes it.
	b.undoRecords++
	b.undoRelations[marksRelation] = nil
	return b.fail(b.b.Set(appendUndoKey(nil, marksRelation, b.pos, nil), m.encode(), nil))
}

// Marked returns what Batch.Mark has recorded at pos. found is false if nothing was recorded, or if the record has been removed together with
// old undo records. The zero Position, before the first append, always counts as marked.
func (s *Store) Marked(pos delta.Position) (m Mark, found bool, err error) {
	b, found, err := get(s.db, nil, appendUndoKey(nil, marksRelation, pos, nil))
	if found {
		m, err = decodeMark(b)
	}
	return m, found || pos.IsZero(), err
}

// LastMark returns the newest Position at or before pos at which all replicas have computed the store's state, and the Mark recorded there.
// Errors: NotFound if the retained history has no such Position.
func (s *Snapshot) LastMark(pos delta.Position) (delta.Position, Mark, error) {
	at, m, err := s.findMark(delta.Position{}, pos, true)
	if err == nil && at.IsZero() {
		return pos, m, errs.New(errs.NotFound, "history thinned: nothing is known of position %v", pos)
	}
	return at, m, err
}

// NextMark returns the oldest Position at or after pos at which all replicas have computed the store's state, and the Mark recorded there.
// The Position is zero if there is none.
func (s *Snapshot) NextMark(pos delta.Position) (delta.Position, Mark, error) {
	if s.pos.Less(pos) {
		return delta.Position{}, Mark{}, nil
	}
	return s.findMark(pos, s.pos, false)
}

// findMark returns the first Mark in [from, to] that all replicas share (one that is not Local), together with its Position. If the argument
// last is true, it returns the last such Mark instead. The Position is zero if there is none.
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
