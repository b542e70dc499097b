package row

import (
	"cmp"
	"fmt"
	"math"
	"strings"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/decimal128"
	"github.com/apache/arrow/go/v17/arrow/memory"
)

// TypeKey is the key of the Arrow field metadata that holds a column's PostgreSQL type as "oid:typmod".
const TypeKey = "pgtype"

// decimalNaN stands for NaN in a decimal128 column: the one value that no precision can hold. (numeric(p,s) has NaN, but no
// infinities.)
var decimalNaN = decimal128.New(math.MinInt64, 0)

// IsDecimalNaN reports whether a value of a decimal128 column is numeric's NaN.
func IsDecimalNaN(d decimal128.Num) bool { return d == decimalNaN }

// isDecimal reports whether numerics of type t are held as decimal128: a precision up to 38 and a scale within it.
func isDecimal(t Type) (precision, scale int32, ok bool) {
	p, s, ok := t.PrecisionScale()
	return p, s, ok && p <= 38 && s >= 0 && s <= p
}

// ArrowType is how a column of type t is held in Arrow. Pseudo-types are held in their text form.
func ArrowType(t Type) arrow.DataType {
	if d := Describe(t.OID); d != nil {
		return d.arrow(t)
	}
	return arrowText(t)
}

// BeforeKey is the metadata key of Column.Before: the value that a column has in the rows that were stored before it was added.
const BeforeKey = "before"

// ArrowField is a column as an Arrow field; its metadata keeps the PostgreSQL type (TypeKey) and what older rows have
// (BeforeKey).
func ArrowField(c Column) arrow.Field {
	keys, values := []string{TypeKey}, []string{fmt.Sprintf("%d:%d", c.Type.OID, c.Type.TypMod())}
	if c.Before != nil {
		keys, values = append(keys, BeforeKey), append(values, *c.Before)
	}
	return arrow.Field{Name: c.Name, Type: ArrowType(c.Type), Nullable: !c.NotNull, Metadata: arrow.NewMetadata(keys, values)}
}

// Absent returns a column's values for n rows that were stored before the column was added: the value under BeforeKey, or else NULL. bind
// binds an enum to a catalog; it may be nil.
func Absent(f arrow.Field, n int, bind func(Type) Type) (arrow.Array, error) {
	text, has := f.Metadata.GetValue(BeforeKey)
	t, known := FieldType(f)
	if !has || !known {
		return array.MakeArrayOfNull(memory.DefaultAllocator, f.Type, n), nil
	}
	if t.HoldsRecords() { // the field does not describe them, and a column holds their stored text
		t = T(Text)
	} else if bind != nil {
		t = bind(t)
	}
	v, err := ParseStored(t, text)
	if err != nil {
		return nil, err
	}
	b := array.NewBuilder(memory.DefaultAllocator, f.Type)
	defer b.Release()
	b.Reserve(n)
	for range n {
		Append(b, t, v)
	}
	return b.NewArray(), nil
}

// ArrowSchema is s as an Arrow schema of the same columns.
func ArrowSchema(s *Schema) *arrow.Schema {
	fields := make([]arrow.Field, len(s.Columns))
	for i, c := range s.Columns {
		fields[i] = ArrowField(c)
	}
	return arrow.NewSchema(fields, nil)
}

// FieldType returns the PostgreSQL type of an Arrow field: from its metadata, else the nearest to its Arrow type; false: there
// is none.
func FieldType(f arrow.Field) (Type, bool) {
	if text, ok := f.Metadata.GetValue(TypeKey); ok {
		var oid OID
		var mod int32
		if n, _ := fmt.Sscanf(text, "%d:%d", &oid, &mod); n == 2 {
			return T(oid).WithTypMod(mod), true
		}
	}
	switch dt := f.Type.(type) {
	case *arrow.BooleanType:
		return T(Bool), true
	case *arrow.Int8Type, *arrow.Int16Type, *arrow.Uint8Type:
		return T(Int2), true
	case *arrow.Int32Type, *arrow.Uint16Type:
		return T(Int4), true
	case *arrow.Int64Type, *arrow.Uint32Type:
		return T(Int8), true
	case *arrow.Float32Type:
		return T(Float4), true
	case *arrow.Float64Type:
		return T(Float8), true
	case *arrow.Decimal128Type:
		return NumericType(dt.Precision, dt.Scale), true
	case *arrow.StringType:
		return T(Text), true
	case *arrow.BinaryType:
		return T(Bytea), true
	case *arrow.FixedSizeBinaryType:
		return T(UUID), dt.ByteWidth == 16
	case *arrow.Date32Type:
		return T(Date), true
	case *arrow.Time64Type:
		return T(Time), dt.Unit == arrow.Microsecond
	case *arrow.TimestampType:
		if dt.TimeZone != "" {
			return T(TimestampTZ), dt.Unit == arrow.Microsecond
		}
		return T(Timestamp), dt.Unit == arrow.Microsecond
	case *arrow.MonthDayNanoIntervalType:
		return T(Interval), true
	}
	return Type{}, false
}

// FromArrowSchema is the inverse of ArrowSchema, without a key; false: a field has no PostgreSQL type.
func FromArrowSchema(s *arrow.Schema) (*Schema, bool) {
	out := &Schema{Columns: make([]Column, s.NumFields())}
	for i, f := range s.Fields() {
		t, ok := FieldType(f)
		if !ok {
			return nil, false
		}
		out.Columns[i] = Column{Name: f.Name, Type: t, NotNull: !f.Nullable}
		if text, ok := f.Metadata.GetValue(BeforeKey); ok {
			out.Columns[i].Before = &text
		}
	}
	return out, true
}

// ToDecimal128 is a numeric as a decimal128 of the given scale, rounded half away from zero; ok is false beyond 38 digits and
// for the infinities.
func ToDecimal128(v Value, scale int32) (d decimal128.Num, ok bool) {
	if v.kind == KindInt {
		v = NumericFromInt(v.n)
	}
	if v.s == "NaN" {
		return decimalNaN, true
	}
	if v.s == "" {
		if v.a == scale {
			return decimal128.FromI64(v.n), true
		}
		if n, ok := roundSmall(v.n, v.a, scale); ok {
			return decimal128.FromI64(n), true
		}
	}
	if v.IsInf() != 0 {
		return d, false
	}
	r := RoundNumeric(v, scale)
	if r.s == "" {
		return decimal128.FromI64(r.n), true
	}
	neg, text := strings.HasPrefix(r.s, "-"), strings.TrimLeft(r.s, "-0.")
	digits := 0
	ten := decimal128.FromI64(10)
	for i := range len(text) {
		if text[i] == '.' {
			continue
		}
		digits++
		if digits > 38 {
			return d, false
		}
		d = d.Mul(ten).Add(decimal128.FromI64(int64(text[i] - '0')))
	}
	if neg {
		d = d.Negate()
	}
	return d, true
}

// FromDecimal128 is the inverse of ToDecimal128.
func FromDecimal128(d decimal128.Num, scale int32) Value {
	hi, lo := d.HighBits(), d.LowBits()
	if hi == int64(lo)>>63 {
		return NewNumeric(int64(lo), scale)
	}
	if d == decimalNaN {
		return NumericNaN
	}
	neg := d.Sign() < 0
	return numericFromDigits(neg, d.Abs().BigInt().Append(nil, 10), scale)
}

// monthDayNano is an interval in Arrow's form.
func monthDayNano(v Value) arrow.MonthDayNanoInterval {
	months, days, micros := v.Interval()
	return arrow.MonthDayNanoInterval{Months: months, Days: days, Nanoseconds: arrowNanoseconds(micros)}
}

// mostArrowMicros is the longest time part that Arrow's nanoseconds can hold: 292 years.
const mostArrowMicros = math.MaxInt64 / 1000

// arrowNanoseconds encodes an interval's time part without loss. The nth value beyond mostArrowMicros is the nth number that is not a
// multiple of 1,000; there are exactly as many of both.
func arrowNanoseconds(micros int64) int64 {
	if -mostArrowMicros <= micros && micros <= mostArrowMicros {
		return micros * 1000
	}
	sign := int64(cmp.Compare(micros, 0))
	n := micros - sign*mostArrowMicros
	return n + (n-sign)/999
}

// arrowMicros is the inverse of arrowNanoseconds.
func arrowMicros(nanos int64) int64 {
	if nanos%1000 == 0 {
		return nanos / 1000
	}
	return nanos - nanos/1000 + int64(cmp.Compare(nanos, 0))*mostArrowMicros
}
