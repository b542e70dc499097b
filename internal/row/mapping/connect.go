package mapping

import (
	"encoding/json"
	"strconv"

	"github.com/miracledb/miracledb/internal/row"
)

// With schemas.enable=true, Kafka Connect's JsonConverter writes each record as {"schema": …, "payload": …}. This file compiles the schema
// part to a shape, by which the payload part is read.

// maxConnectSchemas bounds the schema parts that a mapper keeps compiled: each record brings its own.
const maxConnectSchemas = 16

// isConnect reports whether a record is what Kafka Connect's JsonConverter writes with schemas.enable=true.
func isConnect(d *datum, s *matched) bool {
	schema := s.get(markSchema)
	hasSchema := schema.kind == kindRecord || schema.kind == kindNull
	return d.format == formatJSON && s.fields == 2 && hasSchema && s.get(markPayload).kind != kindAbsent
}

// connectSchema is the schema part.
type connectSchema struct {
	Type, Name, Field string
	Parameters        map[string]string
	Fields            []connectSchema
	Items, Values     *connectSchema
}

// connectPayload returns the payload part with its shape.
func (m *Mapper) connectPayload(s *matched) (datum, error) {
	schema, payload := s.get(markSchema), *s.get(markPayload)
	if schema.kind == kindNull {
		return payload, nil
	}
	if payload.shape = m.connect[string(schema.raw)]; payload.shape != nil {
		return payload, nil
	}
	var c connectSchema
	if err := json.Unmarshal(schema.raw, &c); err != nil {
		return datum{}, invalid("the record's \"schema\" is not a schema of Kafka Connect")
	}
	if m.connect == nil || len(m.connect) >= maxConnectSchemas {
		m.connect = map[string]*shape{}
	}
	payload.shape = c.compile()
	m.connect[string(schema.raw)] = payload.shape
	return payload, nil
}

var connectTypes = map[string]row.OID{"int8": row.Int2, "int16": row.Int2, "int32": row.Int4, "int64": row.Int8, "float": row.Float4,
	"double": row.Float8, "boolean": row.Bool, "string": row.Text, "bytes": row.Bytea}

func (c *connectSchema) compile() *shape {
	if c == nil {
		return nil
	}
	s := &shape{kind: kindScalar, oid: connectTypes[c.Type], name: c.Name, logical: connectLogical(c.Name, c.Parameters)}
	switch c.Type {
	case "struct":
		s.kind, s.fields, s.byName = kindRecord, make([]field, len(c.Fields)), map[string]*field{}
		for i := range c.Fields {
			s.fields[i] = field{name: c.Fields[i].Field, shape: c.Fields[i].compile()}
			s.byName[c.Fields[i].Field] = &s.fields[i]
		}
	case "array":
		s.kind, s.items = kindList, c.Items.compile()
	case "map":
		s.kind, s.items = kindMap, c.Values.compile()
	}
	return s
}

// connectLogicals are the logical types of Kafka Connect and of Debezium, by the name that their schemas have in JSON and Avro.
var connectLogicals = map[string]logical{
	"org.apache.kafka.connect.data.Date":      {meaning: moment, as: row.Date, unit: days, standard: true},
	"org.apache.kafka.connect.data.Time":      {meaning: moment, as: row.Time, unit: milliseconds, standard: true},
	"org.apache.kafka.connect.data.Timestamp": {meaning: moment, as: row.TimestampTZ, unit: milliseconds, standard: true},
	"org.apache.kafka.connect.data.Decimal":   {meaning: decimal, as: row.Numeric, standard: true},
	"io.debezium.time.Date":                   {meaning: moment, as: row.Date, unit: days},
	"io.debezium.time.Time":                   {meaning: moment, as: row.Time, unit: milliseconds},
	"io.debezium.time.MicroTime":              {meaning: moment, as: row.Time, unit: microseconds},
	"io.debezium.time.NanoTime":               {meaning: moment, as: row.Time, unit: nanoseconds},
	"io.debezium.time.Timestamp":              {meaning: moment, as: row.Timestamp, unit: milliseconds},
	"io.debezium.time.MicroTimestamp":         {meaning: moment, as: row.Timestamp, unit: microseconds},
	"io.debezium.time.NanoTimestamp":          {meaning: moment, as: row.Timestamp, unit: nanoseconds},
	"io.debezium.time.MicroDuration":          {meaning: moment, as: row.Interval, unit: microseconds},
	"io.debezium.time.NanoDuration":           {meaning: moment, as: row.Interval, unit: nanoseconds},
	"io.debezium.time.ZonedTimestamp":         {as: row.TimestampTZ},
	"io.debezium.time.ZonedTime":              {as: row.TimeTZ},
	"io.debezium.time.Interval":               {as: row.Interval},
	"io.debezium.time.IsoDate":                {as: row.Date},
	"io.debezium.time.IsoTime":                {as: row.Time},
	"io.debezium.time.IsoTimestamp":           {as: row.Timestamp},
	"io.debezium.data.Uuid":                   {as: row.UUID},
	"io.debezium.data.Json":                   {meaning: jsonText, as: row.JSONB},
	"io.debezium.data.VariableScaleDecimal":   {meaning: variableDecimal, as: row.Numeric},
}

func connectLogical(name string, parameters map[string]string) logical {
	l := connectLogicals[name]
	if l.meaning == decimal {
		scale, err := strconv.ParseInt(parameters["scale"], 10, 32)
		if err != nil {
			return logical{}
		}
		precision, _ := strconv.ParseInt(parameters["connect.decimal.precision"], 10, 32)
		l.scale, l.precision = int32(scale), int32(precision)
	}
	return l
}
