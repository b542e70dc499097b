package heap

import (
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// This file defines the layout of the store's Pebble keys, and encodes and decodes them. Relation ids are big-endian, so the keys of one
// relation or index are contiguous. An undo record holds the row that a key had before an append changed it.

// The first byte of each Pebble key selects one of these keyspaces. The comments give each key's parts and its value, and
// docs/internals/format/heap.md has the details.
const (
	spaceRow   = 'd' // d relation key           -> row
	spaceIndex = 'i' // i index entry            -> primary key
	spaceMeta  = 'm' // m name -> metadata of the store
	spaceUndo  = 'u' // u relation position key  -> an undo record, which has the key's row before the append at that position
)

// The value of a single undo record begins with one of these bytes. A value in the undo keyspace may instead begin with undoBlockTag, for a
// block of records, or with undoReferenceTag, for a pointer to a block in a separate file.
const (
	undoAbsentTag = 0 // The key had no row.
	undoRowTag    = 1 // The previous row follows.
)

const (
	prefixSize = 1 + 4                           // the keyspace and the id of a relation or index
	undoSize   = prefixSize + delta.PositionSize // what precedes the row's key in the key of an undo record
)

// These are the keys of the store's metadata. In the comments, "+ relation" means that the key continues with a relation's id, and the value
// follows "->".
var (
	metaFormat   = []byte{spaceMeta, 'f'}
	metaPosition = []byte{spaceMeta, 'p'} // the Position that all relations have reached
	metaNewest   = []byte{spaceMeta, 'n'} // the store's Position, if some relations have not reached it (ahead.go)
	metaAhead    = []byte{spaceMeta, 'a'} // + relation -> the Position that the relation has reached by a batch from BeginFor
	metaReached  = []byte{spaceMeta, 'l'} // + relation -> a Position that it has reached without a write
	metaOmission = []byte{spaceMeta, 'o'} // + Omission.To -> the From and IDs of an unfinished background write
	metaFloor    = []byte{spaceMeta, 'u'} // the Position up to which undo records have been removed
	metaStats    = []byte{spaceMeta, 's'} // + relation -> rows, bytes
	metaFill     = []byte{spaceMeta, 'i'} // + index -> the key of the last row indexed so far, while the index is filled
	// metaStagedIndex, followed by an index's id, is a key that exists while the index has entries but no committed definition.
	metaStagedIndex = []byte{spaceMeta, 'x'}
)

// metaBounds returns the bounds of an iterator over the metadata keys that begin with name, which is a two-byte prefix such as metaStats.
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

// bounds returns the Pebble keys that bound the range [lower, upper) of one relation or index in a keyspace. A nil bound leaves that end of
// the relation or index open.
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

// relationOf returns the id of the relation or index in a Pebble key, which follows the key's first byte.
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
	// splitUndo also validates a value, so it gets a valid one that is otherwise unused.
	pos, _, _, err := splitUndo(k, []byte{undoAbsentTag})
	return pos, err
}

// SplitWeight decodes a value that Batch.AddWeight has stored into the number of the row's copies (its weight) and the row.
func SplitWeight(value []byte) (weight int64, row []byte, err error) {
	w, n := binary.Varint(value)
	if n <= 0 {
		return 0, nil, errs.New(errs.Corrupt, "heap: a counted row of %d bytes has no count", len(value))
	}
	return w, value[n:], nil
}

// Stats has the number and the size of a relation's rows.
type Stats struct {
	Rows  int64 // In a relation without a key, each copy of a row counts.
	Bytes int64 // This is the size of the keys and rows before compression.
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
