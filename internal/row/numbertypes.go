package row

import (
	"encoding/binary"
	"fmt"
	"math"
	"strconv"

	"github.com/apache/arrow/go/v17/arrow"
)

func init() {
	register(Descriptor{OID: Bool, Kind: KindBool, sqlName: "boolean", JSON: JSONBool, Traits: native &^ ArrowOrder,
		text: plainText(parseBool, func(dst []byte, v Value) []byte { return append(dst, "ft"[v.n]) }),
		binary: binaryCodec{
			func(_ Type, b []byte) (Value, error) { return NewBool(b[0] != 0), nil },
			func(dst []byte, _ Type, v Value) []byte { return append(dst, byte(v.n)) }},
		arrow: arrowAs(arrow.FixedWidthTypes.Boolean), Samples: []string{"f", "t"}})

	register(integer(Int2, 16, arrow.PrimitiveTypes.Int16, JSONNumber, "smallint"))
	register(integer(Int4, 32, arrow.PrimitiveTypes.Int32, JSONNumber, "integer", "int"))
	register(integer(Int8, 64, arrow.PrimitiveTypes.Int64, JSONWideNumber, "bigint"))

	register(identifier(Oid, native&^ArrowOrder))
	register(identifier(XID, ArrowEquality))
	register(identifier(CID, 0))
	for _, oid := range []OID{RegProc, RegProcedure, RegOper, RegOperator, RegClass, RegType, RegNamespace, RegRole} {
		d := identifier(oid, NamesObject)
		d.text = textCodec{parseObject, appendObject}
		register(d)
	}

	register(Descriptor{OID: Float4, Kind: KindFloat, sqlName: "real", JSON: JSONNumber, Traits: native,
		text: floatText(32, 6, "real"), binary: binaryCodec{receiveFloat4, sendFloat4}, arrow: arrowAs(arrow.PrimitiveTypes.Float32),
		Samples: []string{"-Infinity", "-3.4028235e+38", "0", "1e-45", "1.1", "Infinity", "NaN"}})
	register(Descriptor{OID: Float8, Kind: KindFloat, sqlName: "double precision", aliases: []string{"float"}, JSON: JSONNumber, Traits: native,
		text: floatText(64, 15, "double precision"), binary: binaryCodec{receiveFloat8, sendFloat8}, arrow: arrowAs(arrow.PrimitiveTypes.Float64),
		Samples: []string{"-Infinity", "-1.7976931348623157e+308", "0", "5e-324", "0.1", "Infinity", "NaN"}})

	// Executors decide by the modifier whether a numeric is a decimal, so it has none of their traits.
	register(Descriptor{OID: Numeric, Kind: KindNumeric, aliases: []string{"decimal", "dec"}, JSON: JSONWideNumber, Traits: Portable,
		text: textCodec{
			func(f Format, _ Type, s string) (Value, error) { return f.Growth.parseNumeric(s) },
			func(_ Format, dst []byte, _ Type, v Value) []byte { return v.AppendNumeric(dst) }},
		binary: binaryCodec{parseNumericBinary, func(dst []byte, _ Type, v Value) []byte { return appendNumericBinary(dst, v) }},
		arrow:  numericArrow,
		modifier: &modifier{
			func(_ OID, mods []int32) (Type, error) { return numericModifiers(mods) },
			numericName,
			func(t Type, v Value, _ bool) (Value, error) { return applyNumeric(t, v) }},
		Samples: []string{"-Infinity", "-123456789012345678901234567890.000000000000000000001", "0", "0.0001", "1.500", "9223372036854775808", "Infinity", "NaN"}})
}

// IntegerRange bounds the values of an integer type; oid and its aliases are unsigned.
func IntegerRange(oid OID) (least, most int64) {
	switch oid {
	case Int2:
		return math.MinInt16, math.MaxInt16
	case Int4:
		return math.MinInt32, math.MaxInt32
	case Int8:
		return math.MinInt64, math.MaxInt64
	}
	return 0, math.MaxUint32
}

func appendInteger(dst []byte, v Value) []byte { return strconv.AppendInt(dst, v.n, 10) }

// integer describes a signed integer type.
func integer(oid OID, bits int, dt arrow.DataType, form JSONForm, name string, aliases ...string) Descriptor {
	least, most := IntegerRange(oid)
	return Descriptor{OID: oid, Kind: KindInt, sqlName: name, aliases: aliases, JSON: form, Traits: native,
		text:   plainText(func(s string) (Value, error) { return parseInt(s, bits, name) }, appendInteger),
		binary: bigEndian(bits, true), arrow: arrowAs(dt),
		Samples: []string{strconv.FormatInt(least, 10), "-1", "0", "258", strconv.FormatInt(most, 10)}}
}

// identifier describes oid or another unsigned type of 32 bits.
func identifier(oid OID, traits Traits) Descriptor {
	return Descriptor{OID: oid, Kind: KindInt, JSON: JSONNumber, Traits: traits, text: plainText(parseOID, appendInteger),
		binary: bigEndian(32, false), arrow: arrowAs(arrow.PrimitiveTypes.Int64), Samples: []string{"7", "2147483648", "4294967295"}}
}

// bigEndian makes the binary codec of a KindInt with so many bits.
func bigEndian(bits int, signed bool) binaryCodec {
	unused := 64 - bits
	return binaryCodec{
		func(_ Type, b []byte) (Value, error) {
			var word [8]byte
			copy(word[:], b)
			u := binary.BigEndian.Uint64(word[:])
			if signed {
				return NewInt(int64(u) >> unused), nil
			}
			return NewInt(int64(u >> unused)), nil
		},
		func(dst []byte, _ Type, v Value) []byte {
			return binary.BigEndian.AppendUint64(dst, uint64(v.n)<<unused)[:len(dst)+bits/8]
		},
	}
}

func parseObject(f Format, t Type, s string) (Value, error) {
	if f.Objects == nil {
		return parseOID(s)
	}
	n, err := f.Objects.ObjectID(t.OID, s)
	return NewInt(n), err
}

func appendObject(f Format, dst []byte, t Type, v Value) []byte {
	if f.Objects == nil {
		return appendInteger(dst, v)
	}
	return append(dst, f.Objects.ObjectName(t.OID, v.n)...)
}

// floatText makes the codec of a float that is written with an exponent from 10^whole on.
func floatText(bits, whole int, name string) textCodec {
	return textCodec{
		func(_ Format, _ Type, s string) (Value, error) { return parseFloat(s, bits, name) },
		func(f Format, dst []byte, t Type, v Value) []byte {
			if f.Style.Digits > 0 {
				return appendRounded(dst, v.Float(), t.OID, int(f.Style.Digits))
			}
			return appendFloat(dst, v.Float(), bits, whole)
		},
	}
}

func receiveFloat4(_ Type, b []byte) (Value, error) {
	return NewFloat(float64(math.Float32frombits(binary.BigEndian.Uint32(b)))), nil
}

func sendFloat4(dst []byte, _ Type, v Value) []byte {
	return binary.BigEndian.AppendUint32(dst, math.Float32bits(float32(v.Float())))
}

func receiveFloat8(_ Type, b []byte) (Value, error) {
	return NewFloat(math.Float64frombits(binary.BigEndian.Uint64(b))), nil
}

func sendFloat8(dst []byte, _ Type, v Value) []byte {
	if v.IsNaN() {
		return binary.BigEndian.AppendUint64(dst, 0x7ff8<<48)
	}
	return binary.BigEndian.AppendUint64(dst, uint64(v.n))
}

// numericArrow is decimal128 where that holds every value, with NaN as the least 128-bit number, and the text form otherwise.
func numericArrow(t Type) arrow.DataType {
	if p, s, ok := isDecimal(t); ok {
		return &arrow.Decimal128Type{Precision: p, Scale: s}
	}
	return arrowText(t)
}

func numericName(t Type) string {
	if p, s, ok := t.PrecisionScale(); ok {
		return fmt.Sprintf("numeric(%d,%d)", p, s)
	}
	return "numeric"
}
