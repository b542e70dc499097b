package nested

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
)

// Kind is a primitive type, or the constructor of a nested one. The zero Kind is a foreign type that no SQL type maps to.
type Kind uint8

// The kinds. Times count microseconds.
const (
	Text Kind = iota + 1
	JSON
	Bool
	Int32
	Int64
	Float32
	Float64
	Binary
	Date
	Time
	Timestamp
	TimestampTZ
	UUID
	Decimal
	// Numeric is a number whose type gives no scale, or more than MaxPrecision digits. It is a Decimal only to one who has seen all values.
	Numeric
	List
	Struct
)

const (
	// MaxPrecision is the number of digits of Iceberg's widest decimal, which is also the limit of Spark, Flink and DuckDB.
	MaxPrecision = 38
	// maxFields bounds the fields of one Type at all levels. Each level of a query's records can double them.
	maxFields = 100_000
)

// Type is what the values of a SQL type are written as. Every value, element and field may be NULL.
type Type struct {
	Kind Kind
	SQL  row.Type
	// Precision and Scale are those of a Decimal, with 0 <= Scale <= Precision.
	Precision, Scale int32
	// Element is that of a List, which has one dimension.
	Element *Type
	// Fields are those of a Struct. There is at least one, and their names differ.
	Fields []Field
}

// Field is an attribute of a composite type.
type Field struct {
	Name string
	*Type
}

var primitives = map[row.OID]Kind{
	row.JSON: JSON, row.JSONB: JSON, row.Bool: Bool, row.Int2: Int32, row.Int4: Int32, row.Int8: Int64, row.Oid: Int64, row.Float4: Float32, row.Float8: Float64,
	row.Bytea: Binary, row.Date: Date, row.Time: Time, row.Timestamp: Timestamp, row.TimestampTZ: TimestampTZ, row.UUID: UUID,
}

// Of returns the Type of a SQL type, which the caller may change. A domain has the SQL type of its base.
func Of(t row.Type) *Type {
	budget := maxFields
	if mapped := build(t, &budget); budget >= 0 {
		return mapped
	}
	return &Type{Kind: Text, SQL: t}
}

func build(t row.Type, budget *int) *Type {
	out := &Type{Kind: Text, SQL: t}
	fields, _ := t.Fields()
	switch {
	case primitives[t.OID] != 0:
		out.Kind = primitives[t.OID]
	case t.OID == row.Numeric:
		precision, scale, isBounded := t.PrecisionScale()
		precision = max(precision-min(scale, 0), scale) // PostgreSQL's scale may be negative, or above the precision.
		out.Kind = Numeric
		if isBounded && precision <= MaxPrecision {
			out.Kind, out.Precision, out.Scale = Decimal, precision, max(scale, 0)
		}
	case t.Element().OID != 0:
		out.Kind, out.Element = List, build(t.Element(), budget)
	case len(fields) > 0 && hasDistinctNames(fields):
		out.Kind = Struct
		*budget -= len(fields)
		for i := 0; i < len(fields) && *budget >= 0; i++ {
			out.Fields = append(out.Fields, Field{fields[i].Name, build(fields[i].Type, budget)})
		}
	}
	return out
}

func hasDistinctNames(fields []row.Field) bool {
	names := map[string]bool{}
	for _, f := range fields {
		names[f.Name] = true
	}
	return len(names) == len(fields)
}

// WithTexts returns a copy of t in which the given kinds are Text, at every level.
func (t *Type) WithTexts(kinds ...Kind) *Type {
	if slices.Contains(kinds, t.Kind) {
		return &Type{Kind: Text, SQL: t.SQL}
	}
	out := *t
	if t.Kind == List {
		out.Element = t.Element.WithTexts(kinds...)
	}
	out.Fields = slices.Clone(t.Fields)
	for i, f := range t.Fields {
		out.Fields[i].Type = f.WithTexts(kinds...)
	}
	return &out
}

// Field returns the type of a Struct's field, or nil.
func (t *Type) Field(name string) *Type {
	if i := slices.IndexFunc(t.Fields, func(f Field) bool { return f.Name == name }); i >= 0 {
		return t.Fields[i].Type
	}
	return nil
}

// Attribute returns the value of a Struct's field. A record that was stored before its type gained the attribute has NULL there.
func Attribute(record row.Value, i int) row.Value {
	if values := record.List(); i < len(values) {
		return values[i]
	}
	return row.Null
}

// Lacks describes the first part of a value that the type cannot hold exactly, as in "an infinity". It returns "" if there is none.
func (t *Type) Lacks(v row.Value) string {
	const microsPerDay = 86400e6
	if v.IsNull() {
		return ""
	}
	switch t.Kind {
	case Date, Timestamp, TimestampTZ, Decimal, Numeric:
		switch {
		case v.IsNaN():
			return "a decimal NaN"
		case v.IsInf() != 0:
			return "an infinity"
		case t.Kind == Decimal && !t.holdsDigits(v):
			return "more digits than its type"
		}
	case Time:
		if v.Int() >= microsPerDay {
			return "the time 24:00"
		}
	case List:
		for _, element := range v.List() {
			if element.Kind() == row.KindList && row.KindOf(t.Element.SQL.OID) != row.KindList { // An int2vector is a list too.
				return "an array of several dimensions"
			}
			if what := t.Element.Lacks(element); what != "" {
				return what
			}
		}
	case Struct:
		for i, f := range t.Fields {
			if what := f.Lacks(Attribute(v, i)); what != "" {
				return what
			}
		}
	}
	return ""
}

func (t *Type) holdsDigits(v row.Value) bool {
	d, ok := row.ToDecimal128(v, t.Scale)
	return ok && d.FitsInPrecision(t.Precision) && (v.Scale() <= t.Scale || row.Compare(row.RoundNumeric(v, t.Scale), v) == 0)
}

// Unscaled returns a value that a Decimal holds, times ten to its Scale, as the halves of a two's complement integer.
func (t *Type) Unscaled(v row.Value) (high int64, low uint64) {
	d, _ := row.ToDecimal128(v, t.Scale)
	return d.HighBits(), d.LowBits()
}
