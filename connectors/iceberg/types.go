package iceberg

import (
	"fmt"
	"slices"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/decimal128"
	"github.com/apache/arrow-go/v18/arrow/extensions"
	ice "github.com/apache/iceberg-go"

	"github.com/miracledb/miracledb/internal/row"
)

// maxPrecision is that of Iceberg's decimal.
const maxPrecision = 38

// primitives are the types that Iceberg has. It has time too, but Spark refuses a table with such a column.
var primitives = map[row.OID]ice.Type{
	row.Bool: ice.PrimitiveTypes.Bool, row.Int2: ice.PrimitiveTypes.Int32, row.Int4: ice.PrimitiveTypes.Int32, row.Int8: ice.PrimitiveTypes.Int64,
	row.Oid: ice.PrimitiveTypes.Int64, row.Float4: ice.PrimitiveTypes.Float32, row.Float8: ice.PrimitiveTypes.Float64, row.Bytea: ice.PrimitiveTypes.Binary,
	row.Date: ice.PrimitiveTypes.Date, row.Timestamp: ice.PrimitiveTypes.Timestamp, row.TimestampTZ: ice.PrimitiveTypes.TimestampTz, row.UUID: ice.PrimitiveTypes.UUID,
}

// typeOf returns the Iceberg type of a column, without a list's element id. Types that Iceberg lacks are strings in PostgreSQL's text form.
func typeOf(t row.Type) ice.Type {
	if row.IsArray(t.OID) {
		return &ice.ListType{Element: typeOf(t.Element())}
	}
	if known, ok := primitives[t.OID]; ok {
		return known
	}
	if t.OID == row.Numeric {
		precision, scale, ok := t.PrecisionScale()
		if precision = max(precision-min(scale, 0), scale); ok && precision <= maxPrecision {
			return ice.DecimalTypeOf(int(precision), int(max(scale, 0)))
		}
	}
	return ice.PrimitiveTypes.String
}

// holds reports whether a field's files stay readable when it gets the type next.
func holds(field, next ice.Type) bool {
	switch a := field.(type) {
	case *ice.ListType:
		b, ok := next.(*ice.ListType)
		return ok && holds(a.Element, b.Element)
	case ice.DecimalType:
		b, ok := next.(ice.DecimalType)
		return ok && a.Scale() == b.Scale() && a.Precision() <= b.Precision()
	}
	return field.Equals(next)
}

// lacks describes a value that the builder's type cannot hold; "" for any other.
func lacks(b array.Builder, v row.Value) string {
	switch b := b.(type) {
	case *array.Date32Builder, *array.TimestampBuilder, *array.Decimal128Builder:
		if v.IsNaN() {
			return "a decimal NaN"
		} else if v.IsInf() != 0 {
			return "an infinity"
		}
	case *array.ListBuilder:
		if slices.ContainsFunc(v.List(), func(e row.Value) bool { return e.Kind() == row.KindList }) {
			return "an array of several dimensions"
		}
		for _, e := range v.List() {
			if what := lacks(b.ValueBuilder(), e); what != "" {
				return what
			}
		}
	}
	return ""
}

// appendValue appends a value that the builder's type can hold, and returns about how many bytes it takes.
func appendValue(b array.Builder, t row.Type, v row.Value) (size int) {
	if v.IsNull() {
		b.AppendNull()
		return 8
	}
	switch b := b.(type) {
	case *array.BooleanBuilder:
		b.Append(v.Bool())
	case *array.Int32Builder:
		b.Append(int32(v.Int()))
	case *array.Int64Builder:
		b.Append(v.Int())
	case *array.Float32Builder:
		b.Append(float32(v.Float()))
	case *array.Float64Builder:
		b.Append(v.Float())
	case *array.Date32Builder:
		b.Append(arrow.Date32(v.Int()))
	case *array.TimestampBuilder:
		b.Append(arrow.Timestamp(v.Int()))
	case *array.Decimal128Builder:
		d, _ := row.ToDecimal128(v, b.Type().(*arrow.Decimal128Type).Scale) // the column's type bounds it
		b.Append(decimal128.New(d.HighBits(), d.LowBits()))
	case *extensions.UUIDBuilder:
		b.AppendBytes(v.UUID())
	case *array.BinaryBuilder:
		b.AppendString(v.Str())
		size = len(v.Str())
	case *array.StringBuilder:
		text := v.Str()
		if t.OID != row.Text {
			text = v.Text(t)
		}
		b.Append(text)
		size = len(text)
	case *array.ListBuilder:
		b.Append(true)
		for _, e := range v.List() {
			size += appendValue(b.ValueBuilder(), t.Element(), e)
		}
	default:
		panic(fmt.Sprintf("iceberg: no conversion to %T", b))
	}
	return size + 8
}

// copyValue is appendValue for a value that was read back from a data file.
func copyValue(b array.Builder, from arrow.Array, i int) (size int) {
	if from.IsNull(i) {
		b.AppendNull()
		return 8
	}
	switch b := b.(type) {
	case *array.BooleanBuilder:
		b.Append(from.(*array.Boolean).Value(i))
	case *array.Int32Builder:
		b.Append(from.(*array.Int32).Value(i))
	case *array.Int64Builder:
		b.Append(from.(*array.Int64).Value(i))
	case *array.Float32Builder:
		b.Append(from.(*array.Float32).Value(i))
	case *array.Float64Builder:
		b.Append(from.(*array.Float64).Value(i))
	case *array.Date32Builder:
		b.Append(from.(*array.Date32).Value(i))
	case *array.TimestampBuilder:
		b.Append(from.(*array.Timestamp).Value(i))
	case *array.Decimal128Builder:
		b.Append(from.(*array.Decimal128).Value(i))
	case *extensions.UUIDBuilder:
		if extension, ok := from.(array.ExtensionArray); ok {
			from = extension.Storage()
		}
		b.AppendBytes([16]byte(from.(*array.FixedSizeBinary).Value(i)))
	case *array.BinaryBuilder:
		b.Append(from.(*array.Binary).Value(i))
		size = from.(*array.Binary).ValueLen(i)
	case *array.StringBuilder:
		b.Append(from.(*array.String).Value(i))
		size = from.(*array.String).ValueLen(i)
	case *array.ListBuilder:
		b.Append(true)
		list := from.(*array.List)
		for e, end := list.ValueOffsets(i); e < end; e++ {
			size += copyValue(b.ValueBuilder(), list.ListValues(), int(e))
		}
	default:
		panic(fmt.Sprintf("iceberg: no conversion to %T", b))
	}
	return size + 8
}
