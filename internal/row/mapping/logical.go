package mapping

import (
	"encoding/binary"
	"math"
	"math/big"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
)

// meaning is how a logical type is computed from the value that carries it.
type meaning uint8

const (
	plain           meaning = iota
	moment                  // a number of units
	symbol                  // the number of a Protobuf enum's value
	decimal                 // bytes of an unscaled integer
	bigDecimal              // Avro's: bytes with an unscaled integer and a scale
	variableDecimal         // a record of the two
	avroDuration
	fixedUUID
	jsonText
	// Messages of Protobuf: wellknown.go.
	wrapper // its one field that is set
	jsonNull
	anyMessage
	secondsAndNanos
	civil
	money
)

// logical is a logical type: a type such as a date or decimal that a schema lays over a plain value, which is said to carry it.
type logical struct {
	meaning meaning
	// as is the type of its values. A string that PostgreSQL reads as that type needs no meaning.
	as               row.OID
	unit             unit
	precision, scale int32
	// standard is set if JSON columns get the logical value by default, and for a moment text columns too. Otherwise they get the value
	// that carries it.
	standard bool
}

// appliesTo reports whether a column that is not JSON takes the logical value, or the value that carries it.
func (l *logical) appliesTo(c *column) bool {
	switch l.meaning {
	case moment:
		return !isNumber(c.kind) && (l.standard || c.kind != row.KindText)
	case symbol:
		return c.kind != row.KindInt
	case bigDecimal, fixedUUID:
		return c.kind != row.KindBytes
	case jsonText, anyMessage:
		return false
	}
	return true
}

// typed applies a datum's logical type. A JSON string has been unquoted.
func (m *Mapper) typed(d *datum) (out datum, err error) {
	l, isBytes := &d.shape.logical, d.oid == row.Bytea
	out = scalar(l.as, row.Null)
	switch {
	case l.meaning == moment && d.value.Kind() == row.KindInt:
		out.value, err = epoch(l.as, l.unit, d.value.Int())
	case l.meaning == moment && numberText(d) != "":
		out.value, err = parseEpoch(l.as, l.unit, numberText(d))
	case l.meaning == symbol && d.shape.symbols[d.value.Int()] != "":
		out = scalar(row.Text, row.NewText(d.shape.symbols[d.value.Int()]))
	case l.meaning == decimal && isBytes:
		out.value, err = m.decimalValue(d.value.Str(), int64(l.scale))
	case l.meaning == bigDecimal && isBytes:
		out.value, err = m.avroBigDecimal([]byte(d.value.Str()))
	case l.meaning == variableDecimal && d.kind == kindRecord:
		return m.variableDecimal(*d)
	case l.meaning == avroDuration && len(d.value.Str()) == 12:
		b := []byte(d.value.Str())
		months, days, millis := binary.LittleEndian.Uint32(b), binary.LittleEndian.Uint32(b[4:]), binary.LittleEndian.Uint32(b[8:])
		if months > math.MaxInt32 || days > math.MaxInt32 {
			return out, outOfRange(row.Interval, "the duration")
		}
		out.value = row.NewInterval(int32(months), int32(days), int64(millis)*1000)
	case l.meaning == fixedUUID && len(d.value.Str()) == 16:
		out.value = row.NewUUID([16]byte([]byte(d.value.Str())))
	case l.meaning == jsonNull:
		return datum{kind: kindNull}, nil
	case l.meaning >= wrapper && d.kind == kindRecord: // one of Protobuf's well-known messages
		return m.wellKnown(*d)
	default: // The value cannot carry this logical type, so it stays as it is.
		out = *d
		out.shape = nil
		if d.isStructure() {
			out.shape = d.shape
		}
	}
	return out, err
}

const (
	// maxScale is PostgreSQL's largest numeric scale.
	maxScale = 16383
	// maxDecimal bounds the bytes of a decimal: ten times the digits of the largest double.
	maxDecimal = 1280
)

// decimalValue is unscaled within the record's allowance.
func (m *Mapper) decimalValue(b string, scale int64) (row.Value, error) {
	v, err := unscaled(b, scale)
	if err == nil {
		err = m.growth.Parsed(row.T(row.Numeric), v, len(b))
	}
	return v, err
}

// unscaled reads a big-endian two's complement integer and shifts it by a scale.
func unscaled(b string, scale int64) (row.Value, error) {
	if len(b) > maxDecimal || scale > maxScale || scale < -maxScale {
		return row.Null, errs.SQL(codes.NumericValueOutOfRange, "a decimal of %d bytes with scale %d is out of range", len(b), scale)
	}
	n := new(big.Int).SetBytes([]byte(b))
	if len(b) > 0 && b[0] >= 0x80 {
		n.Sub(n, new(big.Int).Lsh(big.NewInt(1), uint(len(b))*8))
	}
	if n.IsInt64() && scale >= 0 {
		return row.NewNumeric(n.Int64(), int32(scale)), nil
	}
	return row.NumericFromString(n.String() + "e" + strconv.FormatInt(-scale, 10))
}

// avroBigDecimal reads the bytes of Avro's big-decimal: the unscaled integer as Avro bytes, and the scale as an Avro int.
func (m *Mapper) avroBigDecimal(b []byte) (row.Value, error) {
	r := avroReader{b: b}
	integer := r.take(r.long())
	scale := r.long()
	if r.err != nil || len(r.b) > 0 {
		return row.Null, malformed("invalid big-decimal")
	}
	return m.decimalValue(view(integer), scale)
}

// variableDecimal reads Debezium's VariableScaleDecimal, or Confluent's Decimal message.
func (m *Mapper) variableDecimal(d datum) (datum, error) {
	f, err := m.pick(&d, "value", "scale")
	if err != nil {
		return datum{}, err
	}
	b := f[0].value
	if f[0].kind == kindString {
		b, err = fromBase64(text(&f[0]))
	}
	scale, scaleErr := strconv.ParseInt(numberText(&f[1]), 10, 32)
	if err != nil || scaleErr != nil || b.Kind() != row.KindBytes {
		return datum{}, invalid("a decimal needs the fields \"scale\" and \"value\"")
	}
	v, err := m.decimalValue(b.Str(), scale)
	return scalar(row.Numeric, v), err
}
