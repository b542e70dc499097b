package mapping

import (
	"bytes"
	"encoding/base64"
	"strconv"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
)

// jsonDatum returns the datum of a JSON value whose syntax has been checked. s is its shape in Kafka Connect's schema, or nil.
func jsonDatum(raw []byte, f format, s *shape) datum {
	d := datum{format: f, raw: raw, shape: s}
	switch raw[0] {
	case '"':
		d.kind = kindString
	case '{':
		d.kind = kindRecord
		if f == formatMongo {
			return mongoValue(d)
		}
	case '[':
		d.kind = kindList
	case 'n':
		d.kind = kindNull
	case 't', 'f':
		d.kind, d.oid, d.value = kindScalar, row.Bool, row.NewBool(raw[0] == 't')
	default:
		d.kind = kindNumber
	}
	return d
}

func jsonMembers(d *datum, fn visit) error {
	return jsonrow.Members(d.raw, func(name string, value []byte) error {
		var s *shape
		if d.shape != nil {
			s = d.shape.items
			if d.shape.byName[name] != nil {
				s = d.shape.byName[name].shape
			}
		}
		return fn(nil, name, jsonDatum(value, d.format, s))
	})
}

// unquoted replaces a JSON string by its text, or by its bytes where the schema says that it holds bytes.
func unquoted(d *datum) (datum, error) {
	s, err := jsonrow.Unquote(d.raw)
	out := datum{kind: kindScalar, format: d.format, oid: row.Text, value: row.NewText(s), shape: d.shape}
	if err == nil && d.shape != nil && d.shape.oid == row.Bytea {
		out.oid = row.Bytea
		out.value, err = fromBase64(s)
	}
	return out, err
}

func fromBase64(s string) (row.Value, error) {
	b, err := base64.StdEncoding.DecodeString(s)
	if err != nil {
		if b, err = base64.RawStdEncoding.DecodeString(s); err != nil {
			return row.Null, invalid("invalid base64: %.64q", s)
		}
	}
	return row.NewBytes(b), nil
}

var mongoDate = &shape{kind: kindScalar, oid: row.Int8, logical: logical{meaning: moment, as: row.TimestampTZ, unit: milliseconds, standard: true}}

// mongoValue returns the scalar that an object of MongoDB's extended JSON stands for, in its strict, relaxed or canonical form. Any other
// object is returned as it is.
func mongoValue(d datum) datum {
	if !bytes.HasPrefix(bytes.TrimLeft(d.raw[1:], " \t\r\n"), []byte(`"$`)) {
		return d
	}
	f := map[string]datum{}
	if jsonMembers(&d, func(_ *field, name string, v datum) error { f[name] = v; return nil }) != nil {
		return d
	}
	for _, name := range []string{"$oid", "$uuid", "$symbol"} {
		if v := f[name]; v.kind == kindString {
			return v
		}
	}
	for _, name := range []string{"$numberInt", "$numberLong", "$numberDouble", "$numberDecimal"} {
		if v := f[name]; v.kind == kindString {
			if n, err := (row.Format{Growth: new(row.RecordGrowth(len(d.raw)))}).ParseText(row.T(row.Numeric), text(&v)); err == nil {
				return scalar(row.Numeric, n)
			}
		}
	}
	if v, ok := f["$date"]; ok { // ISO 8601, which every version of the rules reads alike
		if t, err := (row.Format{Released: true}).ParseText(row.T(row.TimestampTZ), text(&v)); err == nil {
			return scalar(row.TimestampTZ, t)
		}
		if n, err := strconv.ParseInt(numberText(&v), 10, 64); err == nil {
			return datum{kind: kindScalar, format: formatAvro, oid: row.Int8, value: row.NewInt(n), shape: mongoDate}
		}
	}
	if v, ok := f["$binary"]; ok {
		if inner := v; inner.kind == kindRecord {
			_ = jsonMembers(&inner, func(_ *field, name string, x datum) error { f[name] = x; return nil })
			v = f["base64"]
		}
		if b, err := fromBase64(text(&v)); err == nil && v.kind == kindString {
			return scalar(row.Bytea, b)
		}
	}
	return d
}
