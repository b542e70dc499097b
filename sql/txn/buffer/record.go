package buffer

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file encodes the records of a transaction's Buffer. A record begins with one byte for its kind. Three varints follow: Record.owner,
// Record.Number, and the offset of the previous record of the same key. Then come the key, the old row, the new row and optionally Change.Moved,
// each preceded by its length.

// Change is a change of one row. Old is nil for an insert, and New is nil for a delete. Key is the row's encoded primary key.
type Change struct {
	Relation *catalog.Relation
	Key      []byte
	Old, New row.Row
	// Moved is set when an UPDATE has changed the row's primary key. This change then deletes the old key, Moved is the new row, and a
	// separate change inserts it.
	Moved row.Row
}

// Record is a Change whose rows are still encoded. The rows may lack columns that were added to Relation after the change. The byte slices stay
// valid after further calls to the Buffer, and must not be modified.
type Record struct {
	Relation             *catalog.Relation
	Key, Old, New, Moved []byte
	// Number is the number of changes that the transaction had made before this record.
	Number int

	kind byte
	// owner says what the record belongs to. For a change of a row, it is an index into Buffer.definitions. For a claim, which records that a row
	// has taken a value of a unique index, it is the id of that unique index. A claim has the value in Key, and the row's key in New.
	owner            uint32
	offset, previous int64
}

// The kinds of records.
const (
	plainChange = iota
	// storedChange is a change whose old row has exactly the bytes that the table has stored for the committed row.
	storedChange
	claim
)

// nowhere is the offset of a record that does not exist.
const nowhere = -1

// lengthBytes is the size of the length that precedes each field of a record. It is fixed, so that a row can be encoded directly into the record
// and its length filled in afterwards.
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

// fields is the part of an encoded record that has not been parsed yet. Its methods do not validate it, because a record from disk has passed
// its checksum.
type fields []byte

func (f *fields) number() uint64 {
	v, n := binary.Uvarint(*f)
	*f = (*f)[n:]
	return v
}

// next consumes one length-prefixed field and returns it. It returns nil for an empty field, and at the end of the record.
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

// decode decodes a row of a relation. It returns nil if encoded is nil, as the old row of an insert is.
func decode(rel *catalog.Relation, encoded []byte) (row.Row, error) {
	if encoded == nil {
		return nil, nil
	}
	return rows.Decode(rel, encoded)
}

// Row returns the new row, or nil for a delete.
func (r *Record) Row() (row.Row, error) { return decode(r.Relation, r.New) }

// change decodes the record into a Change. Its rows are copies, because a value that the caller keeps would otherwise keep a whole block of the
// Buffer's memory alive.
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
