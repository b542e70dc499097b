package buffer

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file encodes the records of a transaction's Buffer. A record begins with its kind, and with its owner, its number and the offset of
// its key's previous record as varints. The key, the old row, the new row and an optional moved row follow, each after its length.

// Change is one row's change: Old is nil for an insert, New for a delete. Key is the heap key of the row.
type Change struct {
	Relation *catalog.Relation
	Key      []byte
	Old, New row.Row
	// Moved is set when an UPDATE has changed the row's primary key. This change then deletes the old key, Moved is the new row, and a
	// separate change inserts it.
	Moved row.Row
}

// Record is a Change with its rows encoded. The rows may lack columns that were added to Relation since. Its bytes stay valid, and must not
// be changed.
type Record struct {
	Relation             *catalog.Relation
	Key, Old, New, Moved []byte
	// Number counts the changes before it.
	Number int

	kind byte
	// owner is the index in Buffer.definitions for a change. For a claim, which records that a row has taken a value of a unique index, it
	// is the index's id, and New is the row's key.
	owner            uint32
	offset, previous int64
}

// The kinds of records.
const (
	plainChange = iota
	// storedChange has exactly the heap's bytes as its old row.
	storedChange
	claim
)

// nowhere is the offset of a record that does not exist.
const nowhere = -1

// lengthBytes is the size of a field's length. It is fixed, so that a row can be encoded in place.
const lengthBytes = 4

func appendHeader(dst []byte, kind byte, owner uint32, number int, previous int64) []byte {
	dst = binary.AppendUvarint(append(dst, kind), uint64(owner))
	dst = binary.AppendUvarint(dst, uint64(number))
	return binary.AppendUvarint(dst, uint64(previous-nowhere))
}

func appendField(dst, field []byte) []byte {
	return append(binary.LittleEndian.AppendUint32(dst, uint32(len(field))), field...)
}

func appendRow(dst []byte, r row.Row) []byte {
	dst = appendField(dst, nil)
	if r == nil {
		return dst
	}
	start := len(dst)
	dst = row.EncodeRow(dst, r)
	binary.LittleEndian.PutUint32(dst[start-lengthBytes:], uint32(len(dst)-start))
	return dst
}

// fields is the unread part of a record. Its checksum has been verified if it comes from the disk.
type fields []byte

func (f *fields) number() uint64 {
	v, n := binary.Uvarint(*f)
	*f = (*f)[n:]
	return v
}

// next returns nil for a field that is empty, or left out at the end.
func (f *fields) next() (field []byte) {
	if len(*f) == 0 {
		return nil
	}
	end := lengthBytes + int(binary.LittleEndian.Uint32(*f))
	if end > lengthBytes {
		field = (*f)[lengthBytes:end:end]
	}
	*f = (*f)[end:]
	return field
}

// read fills r with the next record.
func (b *Buffer) read(from *spill.LogReader, r *Record) error {
	r.offset = from.Offset()
	data, err := from.Next()
	if err != nil {
		return err
	}
	f := fields(data[1:])
	r.kind = data[0]
	r.owner = uint32(f.number())
	r.Number = int(f.number())
	r.previous = int64(f.number()) + nowhere
	r.Key, r.Old, r.New, r.Moved = f.next(), f.next(), f.next(), f.next()
	r.Relation = nil
	if r.kind != claim {
		r.Relation = b.definitions[r.owner].rel
	}
	return nil
}

// changes reports whether the record is a change of a relation.
func (r *Record) changes(rel delta.RelationID) bool { return r.kind != claim && r.Relation.ID == rel }

// decode returns nil for a row that is absent.
func decode(rel *catalog.Relation, encoded []byte) (row.Row, error) {
	if encoded == nil {
		return nil, nil
	}
	return rows.Decode(rel, encoded)
}

// Row returns the new row, or nil for a delete.
func (r *Record) Row() (row.Row, error) { return decode(r.Relation, r.New) }

// change decodes the rows. They are copies, because a value that the caller keeps would otherwise keep a whole block of the Buffer's memory
// alive.
func (r *Record) change() (c Change, err error) {
	c = Change{Relation: r.Relation, Key: r.Key}
	if c.Old, err = decode(r.Relation, r.Old); err != nil {
		return c, err
	}
	if c.Moved, err = decode(r.Relation, r.Moved); err != nil {
		return c, err
	}
	c.New, err = r.Row()
	return c, err
}
