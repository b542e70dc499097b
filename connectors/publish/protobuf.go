package publish

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

const protobufTimestamp = "google.protobuf.Timestamp"

// protobufTypes are the Protobuf types of SQL types. All other types are strings in PostgreSQL's text form.
var protobufTypes = map[row.OID]string{
	row.Bool: "bool", row.Int2: "int32", row.Int4: "int32", row.Int8: "int64", row.Float4: "float", row.Float8: "double", row.Bytea: "bytes",
	row.TimestampTZ: protobufTimestamp,
}

var protobufLanguage = &language{
	schemaType: schema.Protobuf,
	typeOf:     func(t row.Type) fieldType { return fieldType{typ: cmp.Or(protobufTypes[t.OID], "string")} },
	widens:     protobufWidens,
	keep: func(past, next fieldType) fieldType {
		if protobufWidens(next, past) {
			return past
		}
		return next
	},
	write: protobufSchema,
	read:  protobufFields,
}

func protobufWidens(from, to fieldType) bool { return from.typ == "int32" && to.typ == "int64" }

// protobufEncoder writes keys and values in Confluent's wire format.
type protobufEncoder struct {
	keys, values protobufMessage
	scratch      []byte
}

// protobufMessage is a registered message.
type protobufMessage struct {
	id     int32
	fields []protobufField
}

// protobufField is the field of the column that a row has at index.
type protobufField struct {
	*catalog.Column
	index  int
	number protowire.Number
}

func newProtobuf(ctx context.Context, t *target, topic string) (*protobufEncoder, error) {
	both := subject{language: protobufLanguage, topic: topic}
	keys, values, err := t.registerSchemas(ctx, both, both)
	if err != nil {
		return nil, err
	}
	r := t.records
	// among lists the columns of the rows from which the message is encoded.
	message := func(s registered, columns, among []int) protobufMessage {
		m := protobufMessage{id: s.id}
		for n, i := range columns {
			m.fields = append(m.fields, protobufField{&r.Relation.Columns[i], slices.Index(among, i), protowire.Number(s.fields[n].number)})
		}
		return m
	}
	return &protobufEncoder{keys: message(keys, r.Key, visibleColumns(r.Relation)), values: message(values, r.Value, r.Value)}, nil
}

// protobufSchema makes every field optional, so that NULL differs from zero. A comment notes a field's column.
func protobufSchema(topic, name string, fields []field) string {
	var imports, body string
	for _, f := range fields {
		typ, option, note := f.typ, "", ""
		if typ == protobufTimestamp {
			imports, typ = "import \"google/protobuf/timestamp.proto\";\n", "."+typ
		}
		if f.isNoted() {
			note = fmt.Sprintf(" // column %q", f.column)
		}
		if f.isJSON {
			body += schema.ProtobufJSONComment
			option = schema.ProtobufJSONOption
		}
		body += fmt.Sprintf("  optional %s %s = %d%s;%s\n", typ, f.name, f.number, option, note)
	}
	return fmt.Sprintf("syntax = \"proto3\";\npackage %s;\n%smessage %s {\n%s}\n", avroName(topic), imports, name, body)
}

func protobufFields(s *schema.Schema, name string) (fields []field) {
	message := s.File.Messages().ByName(protoreflect.Name(name))
	if message == nil {
		return nil
	}
	notes := s.Notes()
	for i := range message.Fields().Len() {
		d := message.Fields().Get(i)
		f := field{name: string(d.Name()), number: int(d.Number()), fieldType: fieldType{typ: d.Kind().String()}}
		f.column, f.noted = cmp.Or(notes[f.name].Column, f.name), notes[f.name].Column != ""
		if d.Message() != nil {
			f.typ = string(d.Message().FullName())
		}
		fields = append(fields, f)
	}
	return fields
}

func (e *protobufEncoder) key(dst []byte, r row.Row) ([]byte, error) {
	r = slices.Clone(r)
	for _, f := range e.keys.fields {
		r[f.index] = jsonrow.Canonical(f.Type, r[f.index])
	}
	return e.message(dst, &e.keys, r)
}

func (e *protobufEncoder) value(dst []byte, c *feed.Change, _ int64) ([]byte, error) {
	if c.After == nil {
		return nil, nil
	}
	return e.message(dst, &e.values, c.After)
}

func (e *protobufEncoder) message(dst []byte, m *protobufMessage, r row.Row) (_ []byte, err error) {
	dst = append(schema.AppendFrame(dst, m.id), 0) // the schema's first message
	for _, f := range m.fields {
		v := r[f.index]
		if v.IsNull() {
			continue
		}
		switch f.Type.OID {
		case row.Bool, row.Int2, row.Int4, row.Int8:
			dst = protowire.AppendVarint(protowire.AppendTag(dst, f.number, protowire.VarintType), uint64(v.Int()))
			continue
		case row.Float4:
			dst = protowire.AppendFixed32(protowire.AppendTag(dst, f.number, protowire.Fixed32Type), math.Float32bits(float32(v.Float())))
			continue
		case row.Float8:
			dst = protowire.AppendFixed64(protowire.AppendTag(dst, f.number, protowire.Fixed64Type), math.Float64bits(v.Float()))
			continue
		case row.TimestampTZ:
			at := timestamppb.New(time.UnixMicro(v.Int()))
			if e.scratch, err = (proto.MarshalOptions{}).MarshalAppend(e.scratch[:0], at); err != nil || !at.IsValid() {
				return nil, errs.SQL(codes.DatetimeFieldOverflow, "column %q has %s, and Protobuf's Timestamp has the years 1 to 9999", f.Name, v.Text(f.Type))
			}
		default:
			e.scratch = ingest.AppendBare(e.scratch[:0], f.Type, v)
		}
		dst = protowire.AppendBytes(protowire.AppendTag(dst, f.number, protowire.BytesType), e.scratch)
	}
	return dst, nil
}
