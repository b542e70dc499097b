package mapping

import (
	"fmt"
	"math"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/row"
)

// wellKnownTypes are the messages that stand for one value. All others, such as google.type.LatLng, are objects.
var wellKnownTypes = map[protoreflect.FullName]logical{
	"google.protobuf.Timestamp":   {meaning: secondsAndNanos, as: row.TimestampTZ, standard: true},
	"google.protobuf.Duration":    {meaning: secondsAndNanos, as: row.Interval, standard: true},
	"google.protobuf.DoubleValue": {meaning: wrapper, as: row.Float8, standard: true},
	"google.protobuf.FloatValue":  {meaning: wrapper, as: row.Float4, standard: true},
	"google.protobuf.Int64Value":  {meaning: wrapper, as: row.Int8, standard: true},
	"google.protobuf.UInt64Value": {meaning: wrapper, as: row.Numeric, standard: true},
	"google.protobuf.Int32Value":  {meaning: wrapper, as: row.Int4, standard: true},
	"google.protobuf.UInt32Value": {meaning: wrapper, as: row.Int8, standard: true},
	"google.protobuf.BoolValue":   {meaning: wrapper, as: row.Bool, standard: true},
	"google.protobuf.StringValue": {meaning: wrapper, as: row.Text, standard: true},
	"google.protobuf.BytesValue":  {meaning: wrapper, as: row.Bytea, standard: true},
	"google.protobuf.Struct":      {meaning: wrapper, as: row.JSONB, standard: true},
	"google.protobuf.ListValue":   {meaning: wrapper, as: row.JSONB, standard: true},
	"google.protobuf.Value":       {meaning: wrapper, as: row.JSONB, standard: true},
	"google.protobuf.Any":         {meaning: anyMessage, as: row.JSONB},
	"google.type.Date":            {meaning: civil, as: row.Date},
	"google.type.TimeOfDay":       {meaning: civil, as: row.Time},
	"google.type.DateTime":        {meaning: civil, as: row.TimestampTZ},
	"google.type.Decimal":         {meaning: wrapper, as: row.Numeric},
	"google.type.Money":           {meaning: money, as: row.JSONB},
	"confluent.type.Decimal":      {meaning: variableDecimal, as: row.Numeric},
}

// wellKnown returns the one value that a message of wellKnownTypes stands for.
func (m *Mapper) wellKnown(d datum) (out datum, err error) {
	l := &d.shape.logical
	if l.meaning == wrapper {
		return m.unwrap(d)
	}
	var offset, zone datum
	n := map[string]int64{}
	err = m.members(&d, func(_ *field, name string, v datum) error {
		n[name] = v.value.Int()
		switch name {
		case "utc_offset":
			offset = v
		case "time_zone":
			zone = v
		}
		return nil
	})
	if err != nil {
		return out, err
	}
	if n["nanos"] > 999_999_999 || n["nanos"] < -999_999_999 {
		return out, invalid("%s has %d nanoseconds", d.shape.name, n["nanos"])
	}
	out = scalar(l.as, row.Null)
	switch l.meaning {
	case secondsAndNanos:
		if n["seconds"] > math.MaxInt64/2_000_000 || n["seconds"] < math.MinInt64/2_000_000 {
			return out, outOfRange(l.as, fmt.Sprint(n["seconds"], " s"))
		}
		out.value, err = epoch(l.as, microseconds, n["seconds"]*1_000_000+n["nanos"]/1000)
		return out, err
	case money:
		return moneyAmount(n["units"], n["nanos"])
	}
	date := fmt.Sprintf("%04d-%02d-%02d", n["year"], n["month"], n["day"])
	clock := fmt.Sprintf("%02d:%02d:%02d.%06d", n["hours"], n["minutes"], n["seconds"], n["nanos"]/1000)
	s := map[row.OID]string{row.Date: date, row.Time: clock, row.TimestampTZ: date + " " + clock}[l.as]
	suffix, err := m.zoneText(&offset, &zone)
	if err != nil {
		return out, err
	}
	if suffix == "" && l.as == row.TimestampTZ {
		out.oid = row.Timestamp
	}
	out.value, err = m.format().ParseText(row.T(out.oid), s+suffix)
	return out, err
}

// unwrap returns the field that is set, with its own logical type applied.
func (m *Mapper) unwrap(d datum) (datum, error) {
	defer func() { m.depth-- }()
	if err := m.enter(); err != nil {
		return datum{}, err
	}
	out := datum{kind: kindNull}
	if err := m.members(&d, func(_ *field, _ string, v datum) error { out = v; return nil }); err != nil {
		return out, err
	}
	if d.shape.as == row.Numeric && out.oid == row.Text {
		v, err := m.format().ParseText(row.T(row.Numeric), out.value.Str())
		return scalar(row.Numeric, v), err
	}
	if k := out.meaning(); k == wrapper || k == jsonNull {
		return m.typed(&out)
	}
	return out, nil
}

// zoneText is the offset or zone of a google.type.DateTime, as it follows a time in PostgreSQL's input.
func (m *Mapper) zoneText(offset, zone *datum) (string, error) {
	if zone.kind == kindRecord {
		f, err := m.pick(zone, "id")
		if err == nil {
			err = checkText(text(&f[0]))
		}
		return " " + text(&f[0]), err
	}
	if offset.kind != kindRecord {
		return "", nil
	}
	f, err := m.pick(offset, "seconds")
	sign, s := '+', f[0].value.Int()
	if s < 0 {
		sign, s = '-', -s
	}
	return fmt.Sprintf("%c%02d:%02d:%02d", sign, s/3600, s/60%60, s%60), err
}

// moneyAmount is the amount of a google.type.Money, without its currency.
func moneyAmount(units, nanos int64) (datum, error) {
	if units > 0 && nanos < 0 || units < 0 && nanos > 0 {
		return datum{}, invalid("the units and nanos of google.type.Money have different signs")
	}
	sign := ""
	if units == 0 && nanos < 0 {
		sign = "-"
	}
	v, err := row.NumericFromString(fmt.Sprintf("%s%d.%09d", sign, units, max(nanos, -nanos)))
	return scalar(row.Numeric, row.TrimNumeric(v)), err
}

// appendAny writes a google.protobuf.Any. Its value is an object where the writer's schema defines the message, and bytes otherwise.
func (m *Mapper) appendAny(c *column, d datum) error {
	defer func() { m.depth-- }()
	if err := m.enter(); err != nil {
		return err
	}
	f, err := m.pick(&d, "type_url", "value")
	if err != nil {
		return err
	}
	url, compiler := text(&f[0]), d.shape.packed
	name := protoreflect.FullName(url[strings.LastIndexByte(url, '/')+1:])
	if md := findMessage(compiler.file, name, map[string]bool{}); md != nil {
		f[1] = datum{kind: kindRecord, format: formatProtobuf, raw: f[1].raw, shape: compiler.message(md)}
	}
	for i, before := range []string{`{"type_url":`, `,"value":`} {
		m.arena = append(m.arena, before...)
		if err := m.appendJSON(c, &f[i]); err != nil {
			return err
		}
	}
	m.arena = append(m.arena, '}')
	return nil
}
