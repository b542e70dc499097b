package publish

import (
	"encoding/base64"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/cockroachdb/apd/v3"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
)

// This file writes SQL values and their schemas as Kafka Connect does, for publications with Debezium's types. Consumers that were built for
// Debezium's PostgreSQL connector can then read the records.

// connectType is how Debezium's PostgreSQL connector and Kafka Connect's JsonConverter write a SQL type.
type connectType struct {
	// schema is the JSON members of the type's schema, without "optional" and "field".
	schema string
	// value appends a value that is not NULL.
	value func(dst []byte, v row.Value) []byte
}

// Debezium's numbers for the infinite timestamps, and the length of its month in microseconds.
const (
	debeziumInfinity         = 9223372036825200000
	debeziumNegativeInfinity = -9223372036832400000
	dayMicros                = 86400_000_000
	monthMicros              = dayMicros * 36525 / 1200
)

func named(base, name string) string {
	return `"type":"` + base + `","name":"` + name + `","version":1`
}

func appendInt(dst []byte, v row.Value) []byte { return strconv.AppendInt(dst, v.Int(), 10) }

// connectTypeOf follows Debezium's defaults. decimals is its decimal.handling.mode.
func connectTypeOf(t row.Type, decimals string) connectType {
	text := func(dst []byte, v row.Value) []byte { return row.AppendJSONString(dst, v.Text(t)) }
	if element := t.Element(); element.OID != 0 {
		return connectArray(connectTypeOf(element, decimals))
	}
	switch t.OID {
	case row.Bool:
		return connectType{`"type":"boolean"`, func(dst []byte, v row.Value) []byte { return strconv.AppendBool(dst, v.Bool()) }}
	case row.Int2:
		return connectType{`"type":"int16"`, appendInt}
	case row.Int4:
		return connectType{`"type":"int32"`, appendInt}
	case row.Int8:
		return connectType{`"type":"int64"`, appendInt}
	case row.Float4:
		return connectType{`"type":"float"`, func(dst []byte, v row.Value) []byte { return appendFloat(dst, v.Float(), 32) }}
	case row.Float8:
		return connectType{`"type":"double"`, func(dst []byte, v row.Value) []byte { return appendFloat(dst, v.Float(), 64) }}
	case row.Numeric:
		return connectDecimal(t, decimals)
	case row.Bytea:
		return connectType{`"type":"bytes"`, func(dst []byte, v row.Value) []byte { return appendBase64(dst, []byte(v.Str())) }}
	case row.Date, row.Time, row.TimeTZ, row.Timestamp, row.TimestampTZ, row.Interval:
		return connectTime(t)
	case row.UUID:
		return connectType{named("string", "io.debezium.data.Uuid"), text}
	case row.JSON, row.JSONB:
		return connectType{named("string", "io.debezium.data.Json"), text}
	}
	return connectType{`"type":"string"`, text}
}

// connectArray writes the elements of all dimensions as one list, because a schema has a fixed number of dimensions and a SQL array does not.
func connectArray(element connectType) connectType {
	var elements func(dst []byte, v row.Value) []byte
	elements = func(dst []byte, v row.Value) []byte {
		for i, e := range v.List() {
			if i > 0 {
				dst = append(dst, ',')
			}
			if e.Kind() == row.KindList {
				dst = elements(dst, e)
			} else {
				dst = element.nullable(dst, e)
			}
		}
		return dst
	}
	return connectType{`"type":"array","items":{` + element.schema + `,"optional":true}`,
		func(dst []byte, v row.Value) []byte { return append(elements(append(dst, '['), v), ']') }}
}

func (t connectType) nullable(dst []byte, v row.Value) []byte {
	if v.IsNull() {
		return append(dst, "null"...)
	}
	return t.value(dst, v)
}

func appendBase64(dst, b []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), b), '"')
}

func appendFloat(dst []byte, f float64, bits int) []byte {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return row.AppendJSONString(dst, row.NewFloat(f).Text(row.T(row.Float8)))
	}
	return strconv.AppendFloat(dst, f, 'g', -1, bits)
}

func connectDecimal(t row.Type, mode string) connectType {
	precision, scale, fixed := t.PrecisionScale()
	switch {
	case mode == "string":
		return connectType{`"type":"string"`, func(dst []byte, v row.Value) []byte { return row.AppendJSONString(dst, v.Text(t)) }}
	case mode == "double":
		return connectType{`"type":"double"`, func(dst []byte, v row.Value) []byte { return appendFloat(dst, v.NumericFloat(), 64) }}
	case fixed:
		return connectType{named("bytes", "org.apache.kafka.connect.data.Decimal") + fmt.Sprintf(`,"parameters":{"scale":"%d","connect.decimal.precision":"%d"}`, scale, precision),
			func(dst []byte, v row.Value) []byte { return appendUnscaled(dst, v, scale) }}
	}
	return connectType{named("struct", "io.debezium.data.VariableScaleDecimal") +
		`,"fields":[{"type":"int32","optional":false,"field":"scale"},{"type":"bytes","optional":false,"field":"value"}]`,
		func(dst []byte, v row.Value) []byte {
			if v.IsNaN() || v.IsInf() != 0 {
				return append(dst, "null"...)
			}
			return append(appendUnscaled(fmt.Appendf(dst, `{"scale":%d,"value":`, v.Scale()), v, v.Scale()), '}')
		}}
}

// appendUnscaled writes v * 10^scale as Java's BigInteger.toByteArray does. A decimal has neither NaN nor infinities: they are null.
func appendUnscaled(dst []byte, v row.Value, scale int32) []byte {
	if v.IsNaN() || v.IsInf() != 0 {
		return append(dst, "null"...)
	}
	var d apd.Decimal
	v.Decimal(&d)
	n, shift := d.Coeff.MathBigInt(), int64(d.Exponent+scale)
	if power := new(big.Int).Exp(big.NewInt(10), big.NewInt(max(shift, -shift)), nil); shift < 0 {
		n.Quo(n, power)
	} else {
		n.Mul(n, power)
	}
	negative := d.Negative && n.Sign() != 0
	if negative { // -n is the complement of n - 1
		n.Sub(n, big.NewInt(1))
	}
	b := n.FillBytes(make([]byte, n.BitLen()/8+1))
	for i := 0; negative && i < len(b); i++ {
		b[i] = ^b[i]
	}
	return appendBase64(dst, b)
}

// connectTime returns the type for a date, time or interval, as with Debezium's time.precision.mode = adaptive and interval.handling.mode =
// numeric.
func connectTime(t row.Type) connectType {
	digits := 6
	if t.TypMod() >= 0 && t.OID != row.Interval {
		digits = int(t.TypMod())
	}
	number := func(base, name string, divisor, lowest, highest int64) connectType {
		return connectType{named(base, "io.debezium.time."+name), func(dst []byte, v row.Value) []byte {
			return strconv.AppendInt(dst, [...]int64{lowest, v.Int() / divisor, highest}[v.IsInf()+1], 10)
		}}
	}
	switch {
	case t.OID == row.Date:
		return number("int32", "Date", 1, math.MinInt32, math.MaxInt32)
	case t.OID == row.Time && digits <= 3:
		return number("int32", "Time", 1000, 0, 0)
	case t.OID == row.Time:
		return number("int64", "MicroTime", 1, 0, 0)
	case t.OID == row.Timestamp && digits <= 3:
		return number("int64", "Timestamp", 1000, debeziumNegativeInfinity, debeziumInfinity)
	case t.OID == row.Timestamp:
		return number("int64", "MicroTimestamp", 1, debeziumNegativeInfinity, debeziumInfinity)
	case t.OID == row.TimeTZ:
		return connectType{named("string", "io.debezium.time.ZonedTime"), func(dst []byte, v row.Value) []byte {
			return time.UnixMicro(v.Int()+int64(v.West())*1e6).UTC().AppendFormat(dst, `"15:04:05.999999Z"`)
		}}
	case t.OID == row.Interval:
		return connectType{named("int64", "io.debezium.time.MicroDuration"), appendDuration}
	}
	layout := strings.TrimSuffix("-01-02T15:04:05."+strings.Repeat("0", digits), ".") + `Z"`
	return connectType{named("string", "io.debezium.time.ZonedTimestamp"), func(dst []byte, v row.Value) []byte {
		if v.IsInf() != 0 {
			return row.AppendJSONString(dst, v.Text(t))
		}
		at, year := time.UnixMicro(v.Int()).UTC(), `"%04d`
		if at.Year() < 0 || at.Year() > 9999 {
			year = `"%+05d`
		}
		return at.AppendFormat(fmt.Appendf(dst, year, at.Year()), layout)
	}}
}

// appendDuration writes microseconds, or null when they do not fit in 64 bits.
func appendDuration(dst []byte, v row.Value) []byte {
	months, days, micros := v.Interval()
	n := big.NewInt(micros)
	n.Add(n, new(big.Int).Mul(big.NewInt(int64(months)), big.NewInt(monthMicros)))
	n.Add(n, new(big.Int).Mul(big.NewInt(int64(days)), big.NewInt(dayMicros)))
	if !n.IsInt64() {
		return append(dst, "null"...)
	}
	return n.Append(dst, 10)
}

// connectRows writes rows of one schema in Debezium's types.
type connectRows struct {
	schema   *row.Schema
	types    []connectType
	decimals string
	// names has each column's name as a JSON string. all lists the indexes of all columns.
	names []string
	all   []int
}

func newConnectRows(s *row.Schema, decimals string) *connectRows {
	c := &connectRows{schema: s, decimals: decimals}
	for i, column := range s.Columns {
		c.types, c.names, c.all = append(c.types, connectTypeOf(column.Type, decimals)), append(c.names, string(row.AppendJSONString(nil, column.Name))), append(c.all, i)
	}
	return c
}

// object appends some columns of a row.
func (c *connectRows) object(dst []byte, r row.Row, columns []int) []byte {
	dst = append(dst, '{')
	for n, i := range columns {
		if n > 0 {
			dst = append(dst, ',')
		}
		dst = c.types[i].nullable(append(append(dst, c.names[i]...), ':'), r[i])
	}
	return append(dst, '}')
}

// key appends the key columns of a row. The converters of Kafka Connect read a record by its schema, and ignore a further field.
func (c *connectRows) key(dst []byte, r row.Row) []byte {
	isAmbiguous := func(i int) bool { return isLossy(c.schema.Columns[i].Type, r[i], c.decimals) }
	return jsonrow.DistinguishKey(c.object(dst, r, c.schema.Key), c.schema, r, isAmbiguous)
}

// isLossy reports whether a value is written like another value of its type, or like NULL. Of the values that are written alike, at most
// one is not lossy.
func isLossy(t row.Type, v row.Value, decimals string) bool {
	switch {
	case v.IsNull():
		return false
	case t.Element().OID != 0:
		return slices.ContainsFunc(v.List(), func(e row.Value) bool { return e.Kind() == row.KindList || isLossy(t.Element(), e, decimals) })
	case t.OID == row.TimeTZ:
		return v.West() != 0 || v.Int() == dayMicros
	case t.OID == row.Interval:
		months, _, _ := v.Interval()
		return months != 0 || string(appendDuration(nil, v)) == "null"
	case t.OID != row.Numeric || decimals == "string":
		return false
	case v.IsNaN() || v.IsInf() != 0:
		return decimals != "double"
	}
	return decimals == "double" && strconv.FormatFloat(v.NumericFloat(), 'f', -1, 64) != row.TrimNumeric(v).Text(t)
}

// fields returns the schemas of some columns. Only the key of a table is required: other columns may have been NULL in an earlier change.
func (c *connectRows) fields(columns []int) string {
	list := make([]string, len(columns))
	for n, i := range columns {
		column := c.schema.Columns[i]
		required := column.NotNull && slices.Contains(c.schema.Key, i) && column.Type.OID != row.Numeric && column.Type.OID != row.Interval
		list[n] = fmt.Sprintf(`{%s,"optional":%t,"field":%s}`, c.types[i].schema, !required, c.names[i])
	}
	return strings.Join(list, ",")
}

// schemaName returns a schema's name. It is a valid Avro name too, because a pipeline may convert the records to Avro later.
func schemaName(topic, last string) string {
	parts := strings.Split(topic, ".")
	for i := range parts {
		parts[i] = avroName(parts[i])
	}
	return strings.Join(append(parts, last), ".")
}

func plainFields(kind string, names ...string) (out string) {
	for _, name := range names {
		out += `{"type":"` + kind + `","optional":false,"field":"` + name + `"},`
	}
	return out
}

// keySchema and valueSchema return the text that precedes the payload of a record.
func (c *connectRows) keySchema(topic string, tagged bool) string {
	fields := c.fields(c.schema.Key)
	if tagged {
		fields += "," + strings.TrimSuffix(plainFields("string", tagField), ",")
	}
	return `{"schema":{"type":"struct","fields":[` + fields + `],"optional":false,"name":"` + schemaName(topic, "Key") + `"},"payload":`
}

func (c *connectRows) valueSchema(topic string) string {
	image := `{"type":"struct","fields":[` + c.fields(c.all) + `],"optional":true,"name":"` + schemaName(topic, "Value") + `","field":`
	source := plainFields("string", "connector", "name", "db", "schema", "table") + plainFields("int64", "ts_ms", "lsn") + plainFields("string", "position", "snapshot")
	return `{"schema":{"type":"struct","fields":[` + image + `"before"},` + image + `"after"},{"type":"struct","fields":[` + strings.TrimSuffix(source, ",") +
		`],"optional":false,"name":"miracledb.Source","field":"source"},` + plainFields("string", "op") + `{"type":"int64","optional":true,"field":"ts_ms"}],"optional":false,"name":"` +
		schemaName(topic, "Envelope") + `","version":1},"payload":`
}
