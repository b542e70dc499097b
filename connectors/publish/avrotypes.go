package publish

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/hamba/avro/v2"

	"github.com/miracledb/miracledb/connectors/nested"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/schema"
)

// This file writes and reads the Avro schemas of published records, and says which changes of a field's type keep its meaning.

// avroNames has the Avro type of each primitive kind, or its logical type.
var avroNames = map[nested.Kind]string{
	nested.Text: "string", nested.JSON: "string", nested.Bool: "boolean", nested.Int32: "int", nested.Int64: "long", nested.Float32: "float",
	nested.Float64: "double", nested.Binary: "bytes", nested.Date: "date", nested.Time: "time-micros", nested.Timestamp: "local-timestamp-micros",
	nested.TimestampTZ: "timestamp-micros", nested.UUID: "uuid",
}

// avroLogicalTypes maps the logical types among avroNames to the types that encode them.
var avroLogicalTypes = map[string]string{"date": "int", "time-micros": "long", "local-timestamp-micros": "long", "timestamp-micros": "long", "uuid": "string"}

var (
	// avroPromotions lists, for each primitive type, the other types as which its values can be read without changing their meaning.
	avroPromotions = map[string][]string{"int": {"long", "float", "double"}, "long": {"float", "double"}, "float": {"double"}, "uuid": {"string"}}
	// avroNarrower lists, for each primitive type, the narrower types whose values it represents exactly.
	avroNarrower = map[string][]string{"long": {"int"}, "double": {"int", "float"}, "string": {"uuid"}}
)

var (
	avroLanguage = newAvroLanguage(func(*nested.Type) bool { return false })
	// flatAvroLanguage is that of keys, whose bytes must not change, and of the publications of earlier releases.
	flatAvroLanguage = newAvroLanguage(isTextIfFlat)
)

func newAvroLanguage(isText func(*nested.Type) bool) *language {
	return &language{
		schemaType: schema.Avro,
		typeOf: func(sql row.Type) fieldType {
			t := nested.Of(sql).WithTexts(nested.Numeric)
			if isText(t) {
				t = t.WithTexts(t.Kind)
			}
			return avroFieldType(t, false)
		},
		widens: func(from, to fieldType) bool { return avroWidens(from.logical, to.logical) },
		keep: func(past, next fieldType) fieldType {
			return avroFieldType(keepAvroTypes(past.logical, next.logical), next.orText)
		},
		write: avroSchema,
		read:  avroFields,
	}
}

// isTextIfFlat reports whether flatAvroLanguage has a string instead of a type.
func isTextIfFlat(t *nested.Type) bool { return mayLack(t) || t.SQL.OID == row.Oid }

// mayLack reports whether a column's type can have values that its field holds only as text. An infinite date or timestamp that is a whole
// column is written as the limit of its integer instead.
func mayLack(t *nested.Type) bool {
	return t.Kind == nested.Decimal || t.Kind == nested.List || t.Kind == nested.Struct
}

func avroFieldType(t *nested.Type, orText bool) fieldType {
	return fieldType{typ: describeAvro(t), logical: t, orText: orText && mayLack(t)}
}

// describeAvro returns fieldType.typ.
func describeAvro(t *nested.Type) string {
	switch t.Kind {
	case nested.Decimal:
		return fmt.Sprintf("decimal(%d,%d)", t.Precision, t.Scale)
	case nested.List:
		return "array<" + describeAvro(t.Element) + ">"
	case nested.Struct:
		fields := make([]string, len(t.Fields))
		for i, f := range t.Fields {
			fields[i] = f.Name + " " + describeAvro(f.Type)
		}
		return "record<" + strings.Join(fields, ", ") + ">"
	}
	return cmp.Or(avroNames[t.Kind], "unknown")
}

// avroWidens reports whether values of one type keep their meaning when they are read as another. Avro's own rules ignore a decimal's scale.
func avroWidens(from, to *nested.Type) bool {
	switch {
	case from.Kind == nested.Decimal && to.Kind == nested.Decimal:
		return from.Scale == to.Scale && from.Precision <= to.Precision
	case from.Kind == nested.List && to.Kind == nested.List:
		return avroWidens(from.Element, to.Element)
	case from.Kind == nested.Struct && to.Kind == nested.Struct:
		return !slices.ContainsFunc(to.Fields, func(f nested.Field) bool { return from.Field(f.Name) != nil && !avroWidens(from.Field(f.Name), f.Type) })
	}
	was, is := avroNames[from.Kind], avroNames[to.Kind]
	return was != "" && was == is || slices.Contains(avroPromotions[was], is)
}

// keepAvroTypes returns next with the past type in each place where that is wider, and holds all values exactly.
func keepAvroTypes(past, next *nested.Type) *nested.Type {
	out := *next
	switch {
	case past == nil:
	case past.Kind == nested.List && next.Kind == nested.List:
		out.Element = keepAvroTypes(past.Element, next.Element)
	case past.Kind == nested.Struct && next.Kind == nested.Struct:
		out.Fields = slices.Clone(next.Fields)
		for i, f := range next.Fields {
			out.Fields[i].Type = keepAvroTypes(past.Field(f.Name), f.Type)
		}
	case past.Kind == nested.Decimal && next.Kind == nested.Decimal:
		if past.Scale >= next.Scale && past.Precision-past.Scale >= next.Precision-next.Scale {
			out.Precision, out.Scale = past.Precision, past.Scale
		}
	case past.Kind == nested.Text && isTextIfFlat(next), slices.Contains(avroNarrower[avroNames[past.Kind]], avroNames[next.Kind]):
		out = nested.Type{Kind: past.Kind, SQL: next.SQL}
	}
	return &out
}

// continueStrings keeps what the newest versions of a subject's Avro fields have as strings. A consumer expects them whatever the
// compatibility level, and the registry would refuse a union that loses a branch. The fields of the lacking columns get such a branch.
func (h *history) continueStrings(fields []field, lacking []string) {
	for i, f := range fields {
		if f.logical == nil || !isTextIfFlat(f.logical) {
			continue
		}
		past := slices.DeleteFunc(h.matching(f), func(p pastField) bool { return p.deleted })
		t := f.logical
		if len(past) > 0 && past[0].logical.Kind == nested.Text {
			t = t.WithTexts(t.Kind)
		}
		fields[i].fieldType = avroFieldType(t, slices.Contains(lacking, f.column) || len(past) > 0 && past[0].orText)
	}
}

// avroSchema makes every field optional, so that adding and dropping columns is compatible in both directions.
func avroSchema(topic, name string, fields []field) string {
	texts := make([]string, len(fields))
	for i, f := range fields {
		// The field's note marks JSON that is a whole column.
		typ, note := `"string"`, ""
		if f.logical.Kind != nested.JSON {
			typ = writeAvroType(f.logical, avroName(topic), f.name)
		}
		if f.orText {
			typ += "," + writeTextBranch(f)
		}
		if f.isNoted() {
			note = fmt.Sprintf(",%q:%s", schema.AvroColumnProperty, row.AppendJSONString(nil, f.column))
		}
		if f.isJSON {
			note += fmt.Sprintf(",%q:true", schema.AvroJSONProperty)
		}
		texts[i] = writeAvroField(f.name, typ, note)
	}
	return writeAvroRecord(name, avroName(topic), texts)
}

// writeTextBranch returns the type of a field's textBranch. A decimal gets an enum: a reader with the earlier schema would promote a string
// to bytes, and take "NaN" for a number.
func writeTextBranch(f field) string {
	if f.logical.Kind == nested.Decimal {
		return fmt.Sprintf(`{"type":"enum","name":%q,"symbols":["NaN"]}`, f.name+"_enum")
	}
	return `"string"`
}

func writeAvroField(name, typ, note string) string {
	return fmt.Sprintf(`{"name":%q,"type":["null",%s],"default":null%s}`, name, typ, note)
}

func writeAvroRecord(name, namespace string, fields []string) string {
	return fmt.Sprintf(`{"type":"record","name":%q,"namespace":%q,"fields":[%s]}`, name, namespace, strings.Join(fields, ","))
}

// writeAvroType returns the schema of a field's values. A record is named after the path to its field, and not after its SQL type: readers
// compare the names, and a type can be renamed or occur twice.
func writeAvroType(t *nested.Type, namespace, field string) string {
	switch name := avroNames[t.Kind]; {
	case t.Kind == nested.Decimal:
		return fmt.Sprintf(`{"type":"bytes","logicalType":"decimal","precision":%d,"scale":%d}`, t.Precision, t.Scale)
	case t.Kind == nested.List:
		return `{"type":"array","items":["null",` + writeAvroType(t.Element, namespace, field) + `]}`
	case t.Kind == nested.Struct:
		return writeAvroRecord(field+"_record", namespace, writeAvroAttributes(t, namespace+"."+field))
	case t.Kind == nested.JSON:
		return fmt.Sprintf(`{"type":"string",%q:true}`, schema.AvroNestedJSONProperty)
	case avroLogicalTypes[name] != "":
		return fmt.Sprintf(`{"type":%q,"logicalType":%q}`, avroLogicalTypes[name], name)
	default:
		return strconv.Quote(name)
	}
}

// writeAvroAttributes spells out the characters that a name must not have, so that a field's name stands for one attribute in all versions.
func writeAvroAttributes(t *nested.Type, namespace string) (texts []string) {
	taken := map[string]bool{}
	for _, f := range t.Fields {
		taken[f.Name] = true
	}
	for _, f := range t.Fields {
		name, note := notInAvroName.ReplaceAllStringFunc(f.Name, func(s string) string { return fmt.Sprintf("_x%X", []rune(s)[0]) }), ""
		if name != f.Name {
			for taken[name] {
				name += "_"
			}
			taken[name] = true
			note = fmt.Sprintf(",%q:%s", schema.AvroAttributeProperty, row.AppendJSONString(nil, f.Name))
		}
		texts = append(texts, writeAvroField(name, writeAvroType(f.Type, namespace, name), note))
	}
	return texts
}

var notInAvroName = regexp.MustCompile(`^([0-9])|[^A-Za-z0-9_]`)

func avroName(name string) string { return notInAvroName.ReplaceAllString(name, "_$1") }

func avroFields(s *schema.Schema, _ string) (fields []field) {
	record, ok := s.Avro.(*avro.RecordSchema)
	if !ok {
		return nil
	}
	notes := s.Notes()
	for _, f := range record.Fields() {
		branches := nonNullBranches(f.Type())
		orText := len(branches) == 2 && (branches[1].Type() == avro.String || branches[1].Type() == avro.Enum) && mayLack(readAvroType(branches[:1]))
		if orText {
			branches = branches[:1]
		}
		t := avroFieldType(readAvroType(branches), orText)
		if t.logical.Kind == 0 {
			t.typ = primitiveName(branches)
		}
		column := notes[f.Name()].Column
		fields = append(fields, field{column: cmp.Or(column, f.Name()), name: f.Name(), noted: column != "", fieldType: t})
	}
	return fields
}

func nonNullBranches(s avro.Schema) []avro.Schema {
	branches := []avro.Schema{s}
	if union, ok := s.(*avro.UnionSchema); ok {
		branches = slices.Clone(union.Types())
	}
	return slices.DeleteFunc(branches, func(b avro.Schema) bool { return b.Type() == avro.Null })
}

// primitiveName returns the name of the only branch's type, or of its logical type. It is "" unless that is primitive.
func primitiveName(branches []avro.Schema) string {
	if len(branches) != 1 {
		return ""
	}
	switch primitive, ok := branches[0].(*avro.PrimitiveSchema); {
	case !ok:
		return ""
	case primitive.Logical() != nil:
		return string(primitive.Logical().Type())
	default:
		return string(primitive.Type())
	}
}

// readAvroType is the inverse of writeAvroType. A reference to a named type is foreign, so a recursive schema ends.
func readAvroType(branches []avro.Schema) *nested.Type {
	t := &nested.Type{}
	if len(branches) != 1 {
		return t
	}
	switch s := branches[0].(type) {
	case *avro.ArraySchema:
		t.Kind, t.Element = nested.List, readAvroType(nonNullBranches(s.Items()))
	case *avro.RecordSchema:
		t.Kind = nested.Struct
		for _, f := range s.Fields() {
			attribute, _ := f.Prop(schema.AvroAttributeProperty).(string)
			t.Fields = append(t.Fields, nested.Field{Name: cmp.Or(attribute, f.Name()), Type: readAvroType(nonNullBranches(f.Type()))})
		}
	case *avro.PrimitiveSchema:
		if d, ok := s.Logical().(*avro.DecimalLogicalSchema); ok && d.Precision() <= nested.MaxPrecision {
			t.Kind, t.Precision, t.Scale = nested.Decimal, int32(d.Precision()), int32(d.Scale())
		}
		for kind, name := range avroNames {
			if kind != nested.JSON && name == primitiveName(branches) {
				t.Kind = kind
			}
		}
	}
	return t
}
