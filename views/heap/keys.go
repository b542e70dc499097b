package heap

import (
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// The keyspaces of the one Pebble instance; docs/internals/format/heap.md draws them.
const (
	spaceRow   = 'd' // d relation key           -> row
	spaceIndex = 'i' // i index entry            -> primary key
	spaceMeta  = 'm' // m name -> metadata of the store
	spaceUndo  = 'u' // u relation position key  -> an undo record, which has the key's row before the append at that position
)

// The value of a single undo record begins with one of these bytes. The other first bytes are undoBlockTag and undoReferenceTag.
const (
	undoAbsentTag = 0 // The key had no row.
	undoRowTag    = 1 // The previous row follows.
)

const (
	prefixSize = 1 + 4                           // the keyspace and the id of a relation or index
	undoSize   = prefixSize + delta.PositionSize // what precedes the row's key in the key of an undo record
)

var (
	metaFormat   = []byte{spaceMeta, 'f'}
	metaPosition = []byte{spaceMeta, 'p'} // the Position that all relations have reached
	metaNewest   = []byte{spaceMeta, 'n'} // the Position, if not all relations have reached it: see ahead.go
	metaAhead    = []byte{spaceMeta, 'a'} // + relation -> its own Position
	metaReached  = []byte{spaceMeta, 'l'} // + relation -> a Position that it has reached without a write
	metaOmission = []byte{spaceMeta, 'o'} // + Omission.To -> its From and IDs
	metaFloor    = []byte{spaceMeta, 'u'} // the Position up to which undo records have been removed
	metaStats    = []byte{spaceMeta, 's'} // + relation -> rows, bytes
	metaFill     = []byte{spaceMeta, 'i'} // + index -> the key of the last row indexed so far, while the index is filled
	// metaStagedIndex + index says that the index has entries but no definition yet.
	metaStagedIndex = []byte{spaceMeta, 'x'}
)

// metaBounds returns the bounds of an iterator over the keys that begin with one of these names.
func metaBounds(name []byte) *pebble.IterOptions {
	return &pebble.IterOptions{LowerBound: name, UpperBound: []byte{spaceMeta, name[1] + 1}}
}

// undoBounds returns the bounds of an iterator over a relation's undo records for the appends in (from, to].
func undoBounds(rel delta.RelationID, from, to delta.Position) *pebble.IterOptions {
	return &pebble.IterOptions{
		LowerBound: appendUndoKey(nil, rel, nextPosition(from), nil),
		UpperBound: appendUndoKey(nil, rel, nextPosition(to), nil),
	}
}

// formatVersion is the first byte of the format record.
const formatVersion = 1

func appendPrefix(b []byte, space byte, id delta.RelationID) []byte {
	b = append(b, space)
	return binary.BigEndian.AppendUint32(b, uint32(id))
}

func appendKey(b []byte, space byte, id delta.RelationID, key []byte) []byte {
	return append(appendPrefix(b, space, id), key...)
}

func appendUndoKey(b []byte, id delta.RelationID, pos delta.Position, key []byte) []byte {
	return append(pos.AppendBinary(appendPrefix(b, spaceUndo, id)), key...)
}

// nextPosition returns the smallest position above p.
func nextPosition(p delta.Position) delta.Position {
	p.Sequence++
	if p.Sequence == 0 {
		p.Epoch++
	}
	return p
}

// bounds gives the absolute bounds of [lower, upper) inside a keyspace; nil means that end of the keyspace.
func bounds(space byte, id delta.RelationID, lower, upper []byte) (lo, hi []byte) {
	lo = appendKey(nil, space, id, lower)
	if upper != nil {
		return lo, appendKey(nil, space, id, upper)
	}
	if id == ^delta.RelationID(0) {
		return lo, []byte{space + 1}
	}
	return lo, appendPrefix(nil, space, id+1)
}

// relationOf reads the id after a keyspace byte.
func relationOf(key []byte) (delta.RelationID, error) {
	if len(key) < prefixSize {
		return 0, errs.New(errs.Corrupt, "heap: key %x is too short", key)
	}
	return delta.RelationID(binary.BigEndian.Uint32(key[1:])), nil
}

// splitUndo decodes a single undo record into its Position, the row's key and the previous row. old is nil if the key was absent.
func splitUndo(k, v []byte) (pos delta.Position, key, old []byte, err error) {
	if len(k) < undoSize || !isUndoValue(v) {
		return pos, nil, nil, errs.New(errs.Corrupt, "heap: undo record %x of %d bytes is damaged", k, len(v))
	}
	pos, err = delta.DecodePosition(k[prefixSize:])
	if err != nil {
		return pos, nil, nil, err
	}
	if v[0] == undoRowTag {
		old = v[1:]
	}
	return pos, k[undoSize:], old, nil
}

// undoPosition returns the Position in the key of an undo record.
func undoPosition(k []byte) (delta.Position, error) {
	pos, _, _, err := splitUndo(k, []byte{undoAbsentTag})
	return pos, err
}

// SplitWeight takes apart the value of a relation written by AddWeight.
func SplitWeight(value []byte) (weight int64, row []byte, err error) {
	w, n := binary.Varint(value)
	if n <= 0 {
		return 0, nil, errs.New(errs.Corrupt, "heap: a counted row of %d bytes has no count", len(value))
	}
	return w, value[n:], nil
}

// Stats is what the store counts per relation.
type Stats struct {
	Rows  int64 // a row with a weight counts that many times
	Bytes int64 // of keys and rows, before compression
}

func (s Stats) append(b []byte) []byte {
	return binary.AppendVarint(binary.AppendVarint(b, s.Rows), s.Bytes)
}

func decodeStats(b []byte) (Stats, error) {
	rows, n := binary.Varint(b)
	if n > 0 {
		if bytes, m := binary.Varint(b[n:]); m > 0 {
			return Stats{rows, bytes}, nil
		}
	}
	return Stats{}, errs.New(errs.Corrupt, "heap: statistics record of %d bytes is damaged", len(b))
}
