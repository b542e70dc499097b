package heap

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// A reader that is far behind needs the past of its own relations only. Those relations keep undo records below the store's floor.

// metaKept is the key of the stored floors.kept: for each relation, its id and a Position.
var metaKept = []byte{spaceMeta, 'k'}

// floors are the Positions up to which undo records are removed. The map is never changed once it is shared.
type floors struct {
	all delta.Position
	// kept has the relations whose floor is lower.
	kept map[delta.RelationID]delta.Position
}

func (f floors) of(rel delta.RelationID) delta.Position {
	if at, isKept := f.kept[rel]; isKept {
		return at
	}
	return f.all
}

// raisedTo returns the floors that follow f when others are wanted. No floor moves back.
func (f floors) raisedTo(wanted floors) floors {
	next := floors{all: maxPosition(f.all, wanted.all), kept: map[delta.RelationID]delta.Position{}}
	for rel, at := range wanted.kept {
		if at = maxPosition(at, f.of(rel)); at.Less(next.all) {
			next.kept[rel] = at
		}
	}
	return next
}

// releasesAnyOf reports whether f no longer keeps a relation that earlier floors do.
func (f floors) releasesAnyOf(earlier floors) bool {
	for rel := range earlier.kept {
		if _, isKept := f.kept[rel]; !isKept {
			return true
		}
	}
	return false
}

func (f floors) encodeKept() (b []byte) {
	for _, rel := range slices.Sorted(maps.Keys(f.kept)) {
		b = f.kept[rel].AppendBinary(binary.BigEndian.AppendUint32(b, uint32(rel)))
	}
	return b
}

func readKept(r pebble.Reader) (map[delta.RelationID]delta.Position, error) {
	const size = 4 + delta.PositionSize
	b, _, err := get(r, nil, metaKept)
	if err != nil {
		return nil, err
	}
	if len(b)%size != 0 {
		return nil, errs.New(errs.Corrupt, "heap: the floors of relations have %d bytes", len(b))
	}
	kept := map[delta.RelationID]delta.Position{}
	for one := range slices.Chunk(b, size) {
		if kept[delta.RelationID(binary.BigEndian.Uint32(one))], err = delta.DecodePosition(one[4:]); err != nil {
			return nil, err
		}
	}
	return kept, nil
}

// KeepUndo declares that the past of some relations is needed after a Position, whatever SetUndoFloor says. It replaces the earlier
// declaration, and must precede the SetUndoFloor that would pass those Positions. In a store with marks, they are kept too.
func (s *Store) KeepUndo(after map[delta.RelationID]delta.Position, hasMarks bool) {
	kept := maps.Clone(after)
	for rel, at := range after {
		if !hasMarks {
			break
		}
		kept[unknownIntervalsOf(rel)] = at
		if first, ok := kept[marksRelation]; !ok || at.Less(first) {
			kept[marksRelation] = at
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.wanted.kept = kept
}

// inlineKept moves the blocks that relations keep below the floor from files into Pebble, so that those files can be removed. files must have
// been sealed after the floors were read.
func (s *Store) inlineKept(f floors, files map[undoFileID]undoExtent) (err error) {
	s.mu.RLock()
	done := s.mu.inlined
	s.mu.RUnlock()
	for rel, at := range f.kept {
		span := undoBounds(rel, maxPosition(at, done), maxPosition(f.all, done))
		for from := span.LowerBound; from != nil; {
			if from, err = s.inlineUndo(files, from, span.UpperBound); err != nil {
				return err
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.inlined = maxPosition(s.mu.inlined, f.all)
	return nil
}
