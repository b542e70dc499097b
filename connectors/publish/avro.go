package publish

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	"github.com/hamba/avro/v2"

	"github.com/miracledb/miracledb/connectors/feed"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/internal/schema"
)

// avroTypes are the Avro types that hold every value of a SQL type. All other types are strings in PostgreSQL's text form: an Avro decimal has no
// NaN, and an Avro array has a fixed number of dimensions.
var avroTypes = map[row.OID]string{
	row.Bool: "boolean", row.Int2: "int", row.Int4: "int", row.Int8: "long", row.Float4: "float", row.Float8: "double", row.Bytea: "bytes",
	row.Date: "date", row.Time: "time-micros", row.Timestamp: "local-timestamp-micros", row.TimestampTZ: "timestamp-micros", row.UUID: "uuid",
}

// avroLogicalTypes maps the logical types among avroTypes to the types that encode them.
var avroLogicalTypes = map[string]string{"date": "int", "time-micros": "long", "local-timestamp-micros": "long", "timestamp-micros": "long", "uuid": "string"}

var avroLanguage = &language{
	schemaType: schema.Avro,
	typeOf:     func(oid row.OID) string { return cmp.Or(avroTypes[oid], "string") },
	widens:     map[string][]string{"int": {"long", "float", "double"}, "long": {"float", "double"}, "float": {"double"}, "uuid": {"string"}},
	holds:      map[string][]string{"long": {"int"}, "double": {"int", "float"}, "string": {"uuid"}},
	write:      avroSchema,
	read:       avroFields,
}

// avroEncoder writes keys and values in Confluent's wire format.
type avroEncoder struct {
	keys, values   *row.Schema
	keyID, valueID int32
	valueFields    []field
	text           []byte
}

func newAvro(ctx context.Context, t *target, topic string) (*avroEncoder, error) {
	keys, values, err := t.registerSchemas(ctx, avroLanguage, topic)
	return &avroEncoder{keys: t.keySchema, values: t.valueSchema, keyID: keys.id, valueID: values.id, valueFields: values.fields}, err
}

// avroSchema makes every field optional, so that adding and dropping columns is compatible in both directions.
func avroSchema(topic, name string, fields []field) string {
	texts := make([]string, len(fields))
	for i, f := range fields {
		typ, note := strconv.Quote(f.typ), ""
		if encoded := avroLogicalTypes[f.typ]; encoded != "" {
			typ = fmt.Sprintf(`{"type":%q,"logicalType":%q}`, encoded, f.typ)
		}
		if f.isNoted() {
			note = fmt.Sprintf(",%q:%s", schema.AvroColumnProperty, row.AppendJSONString(nil, f.column))
		}
		if f.isJSON {
			note += fmt.Sprintf(",%q:true", schema.AvroJSONProperty)
		}
		texts[i] = fmt.Sprintf(`{"name":%q,"type":["null",%s],"default":null%s}`, f.name, typ, note)
	}
	return fmt.Sprintf(`{"type":"record","name":%q,"namespace":%q,"fields":[%s]}`, name, avroName(topic), strings.Join(texts, ","))
}

func avroFields(s *schema.Schema, _ string) (fields []field) {
	record, ok := s.Avro.(*avro.RecordSchema)
	if !ok {
		return nil
	}
	notes := s.Notes()
	for _, f := range record.Fields() {
		column := notes[f.Name()].Column
		fields = append(fields, field{column: cmp.Or(column, f.Name()), name: f.Name(), noted: column != "", typ: avroTypeName(f.Type())})
	}
	return fields
}

// avroTypeName returns field.typ for a primitive type, which may be optional.
func avroTypeName(s avro.Schema) string {
	if union, ok := s.(*avro.UnionSchema); ok && union.Nullable() {
		_, i := union.Indices()
		s = union.Types()[i]
	}
	primitive, ok := s.(*avro.PrimitiveSchema)
	switch {
	case !ok || primitive.Type() == avro.Null:
		return ""
	case primitive.Logical() != nil:
		return string(primitive.Logical().Type())
	}
	return string(primitive.Type())
}

var notInAvroName = regexp.MustCompile(`^([0-9])|[^A-Za-z0-9_]`)

func avroName(name string) string { return notInAvroName.ReplaceAllString(name, "_$1") }

func (e *avroEncoder) key(dst []byte, r row.Row) ([]byte, error) {
	dst = schema.AppendFrame(dst, e.keyID)
	for _, i := range e.keys.Key {
		t := e.keys.Columns[i].Type
		dst = e.field(dst, t, jsonrow.Canonical(t, r[i]))
	}
	return dst, nil
}

func (e *avroEncoder) value(dst []byte, c *feed.Change, _ int64) ([]byte, error) {
	if c.After == nil {
		return nil, nil
	}
	dst = schema.AppendFrame(dst, e.valueID)
	for i, v := range c.After {
		t := e.values.Columns[i].Type
		if e.valueFields[i].typ == "double" { // The other widened types have the same encoding as the narrower types.
			if !v.IsNull() && (t.OID == row.Int2 || t.OID == row.Int4) {
				v = row.NewFloat(float64(v.Int()))
			}
			t = row.T(row.Float8)
		}
		dst = e.field(dst, t, v)
	}
	return dst, nil
}

// field appends the branch of the union and the value (Avro specification, "Binary encoding").
func (e *avroEncoder) field(dst []byte, t row.Type, v row.Value) []byte {
	if v.IsNull() {
		return binary.AppendVarint(dst, 0)
	}
	dst = binary.AppendVarint(dst, 1)
	switch t.OID {
	case row.Bool:
		return append(dst, byte(v.Int()))
	case row.Int2, row.Int4, row.Int8, row.Date, row.Time, row.Timestamp, row.TimestampTZ:
		return binary.AppendVarint(dst, v.Int())
	case row.Float4:
		return binary.LittleEndian.AppendUint32(dst, math.Float32bits(float32(v.Float())))
	case row.Float8:
		return binary.LittleEndian.AppendUint64(dst, math.Float64bits(v.Float()))
	case row.Bytea:
		e.text = append(e.text[:0], v.Str()...)
	default:
		e.text = row.AppendText(e.text[:0], t, v)
	}
	return append(binary.AppendVarint(dst, int64(len(e.text))), e.text...)
}
