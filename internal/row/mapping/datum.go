package mapping

import (
	"bytes"
	"strings"
	"unicode/utf8"
	"unsafe"

	"github.com/jeroenrinzema/psql-wire/codes"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
)

// kind is the form of a datum or shape.
type kind uint8

const (
	kindAbsent kind = iota
	kindNull
	kindScalar
	kindNumber // of JSON: raw is its text
	kindString // of JSON: raw is its text, with the quotes
	kindRecord
	kindMap
	kindList
	kindUnion // of shapes only
)

// format says how a datum's bytes are opened.
type format uint8

const (
	formatJSON  format = iota
	formatMongo        // MongoDB's extended JSON
	formatAvro
	formatProtobuf
)

// datum is one value of a record. It refers to the record's bytes. Nothing but its framing is checked until a column needs it.
type datum struct {
	kind   kind
	format format
	// branch is set for a value of an Avro union with several branches besides null.
	branch bool
	oid    row.OID   // of a scalar
	value  row.Value // of a scalar
	raw    []byte
	shape  *shape // nil: JSON without a schema
}

func scalar(oid row.OID, v row.Value) datum {
	return datum{kind: kindScalar, format: formatAvro, oid: oid, value: v}
}

func (d *datum) isJSON() bool      { return d.format == formatJSON || d.format == formatMongo }
func (d *datum) isNull() bool      { return d.kind == kindNull || d.kind == kindAbsent }
func (d *datum) hasFields() bool   { return d.kind == kindRecord || d.kind == kindMap }
func (d *datum) isStructure() bool { return d.hasFields() || d.kind == kindList }

// isSame reports whether two values are written alike.
func (d *datum) isSame(other *datum) bool {
	return d.kind == other.kind && d.oid == other.oid && bytes.Equal(d.raw, other.raw) && (d.kind != kindScalar || row.Compare(d.value, other.value) == 0)
}

// meaning is the datum's logical type.
func (d *datum) meaning() meaning {
	if d.shape == nil {
		return plain
	}
	return d.shape.meaning
}

// shape is a type of the writer's schema.
type shape struct {
	kind kind
	oid  row.OID // of a scalar, before its logical type is applied
	name string
	logical
	fields   []field
	items    *shape   // of a list or map
	branches []*shape // of a union
	symbols  map[int64]string

	avro avroType
	size int // of Avro's fixed
	// several is set for a union with several branches besides null.
	several bool

	byName map[string]*field // of Kafka Connect's struct

	proto   protoreflect.Kind
	wire    protowire.Type   // of the items of a list or map
	number  protowire.Number // of the field that a list or map is
	numbers map[protowire.Number]int
	// packed compiles the messages that a google.protobuf.Any holds.
	packed *protobufCompiler
}

// field is a field of a record's shape.
type field struct {
	name string
	// aliases are its names in other versions of the schema.
	aliases []string
	// column is the name of the column from which the field was published, or "". isNameTaken says that name is the column of another field.
	column      string
	isNameTaken bool
	shape       *shape
	// binding is cached here: a shape belongs to one Mapper.
	binding binding
	bound   bool

	// Of Protobuf: absent is the datum of a field that a message lacks, and oneof counts its oneof from 1.
	absent datum
	oneof  int
	number protowire.Number
	wire   protowire.Type
}

// visit receives a member of a structure. f is nil where no schema describes the member, and name is "" in a list.
type visit func(f *field, name string, d datum) error

// members calls fn with the fields of a record, the entries of a map or the items of a list.
func (m *Mapper) members(d *datum, fn visit) error {
	switch d.format {
	case formatAvro:
		return m.avroMembers(d, fn)
	case formatProtobuf:
		return m.protobufMembers(d, fn)
	}
	return jsonMembers(d, fn)
}

// pick returns the fields of a record that have one or two given names, in that order.
func (m *Mapper) pick(d *datum, names ...string) (picked [2]datum, err error) {
	err = m.members(d, func(_ *field, name string, v datum) error {
		for i := range names {
			if name == names[i] {
				picked[i] = v
			}
		}
		return nil
	})
	return picked, err
}

// enter counts one more level of nesting. The caller undoes it.
func (m *Mapper) enter() error {
	m.depth++
	if m.depth > limit.JSONDepth {
		return errs.SQL(codes.StatementTooComplex, "the record is nested more than %d deep", limit.JSONDepth)
	}
	return nil
}

// checkText refuses what no text can be.
func checkText(s string) error {
	switch {
	case !utf8.ValidString(s):
		return errs.SQL(codes.CharacterNotInRepertoire, "a string of the record is not valid UTF-8")
	case strings.IndexByte(s, 0) >= 0:
		return errs.SQL(codes.CharacterNotInRepertoire, "invalid byte sequence for encoding \"UTF8\": 0x00")
	}
	return nil
}

func view(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

func invalid(format string, args ...any) error {
	return errs.SQL(codes.InvalidTextRepresentation, format, args...)
}

func malformed(format string, args ...any) error {
	return errs.SQL(codes.InvalidBinaryRepresentation, format, args...)
}
