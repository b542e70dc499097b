package ingest

import (
	"context"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
	"github.com/miracledb/miracledb/internal/row/schemarow"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
)

// This file is version 0 of the rules that map records to rows (catalog.Relation.Mapping); mapped.go has the current ones. Only a replay of
// old definitions uses it. It must never change, because a replay must give the same rows and faults as the release that first read the
// records.

// legacyText is the text format of version 0. It accepts the output of every release, so Committed uses it for SQL's records too.
var legacyText = row.Format{Released: true}

// legacyDecoder reads records by version 0.
type legacyDecoder struct {
	*Codec
	json *jsonrow.Decoder
	key  *jsonrow.KeyDecoder // of a keyed relation
	// valueSchemas reads values that name a schema, and keySchemas such keys.
	valueSchemas, keySchemas *legacySchemaReaders
}

func newLegacyDecoder(c *Codec, opts jsonrow.Options, w Writers) *legacyDecoder {
	// Columns that are filled in after decoding may be missing in a record, so their NOT NULL is checked later.
	filled := *c.schema
	filled.Columns = append([]row.Column(nil), c.schema.Columns...)
	for _, list := range [][]int{c.volatileDefaults, c.Relation.Key} {
		for _, i := range list {
			filled.Columns[i].NotNull = false
		}
	}
	for _, g := range c.rules.Generated {
		filled.Columns[g.Column].NotNull = false
	}
	r := &legacyDecoder{Codec: c, json: jsonrow.NewDecoder(&filled, opts), valueSchemas: newLegacySchemaReaders(w, &filled, opts)}
	if c.Relation.Keyed() {
		r.key = jsonrow.NewKeyDecoder(c.schema, legacyText)
		r.keySchemas = newLegacySchemaReaders(w, r.key.Schema(), jsonrow.Options{Format: legacyText})
	}
	return r
}

// decodeFast is a faster decode for a stream without checks, generated columns or computed defaults, and a record without headers. The next
// call reuses the row's memory.
func (c *legacyDecoder) decodeFast(r *record.Record, at Place) (row.Row, string) {
	borrowed, err := c.decodeValue(r.Value, at, r.Timestamp)
	if err != nil {
		return nil, err.Error()
	}
	return borrowed, ""
}

// decode reads one record: the row (for a tombstone only its key columns), or the reason why it is rejected.
func (c *legacyDecoder) decode(r record.Record, at Place) (row.Row, string) {
	c.generatedRowID = false
	if reason := rejectedByWriter(r); reason != "" {
		return nil, reason
	}
	if r.Value == nil {
		if !c.Relation.Keyed() {
			return nil, "null value in an append-only relation"
		}
		if r.Key == nil {
			return nil, "a delete (null value) without a key"
		}
		return c.withKey(make(row.Row, len(c.schema.Columns)), r.Key, at, true)
	}
	borrowed, err := c.decodeValue(r.Value, at, r.Timestamp)
	if err != nil {
		return nil, err.Error()
	}
	into := make(row.Row, len(borrowed))
	for i, v := range borrowed {
		into[i] = row.Own(v)
	}
	for _, h := range r.Headers {
		if string(h.Key) == jsonNullHeader {
			setJSONNull(c.schema, into, string(h.Value))
		}
	}
	for _, i := range c.volatileDefaults {
		if into[i].Kind() == missingValue.Kind() {
			return nil, "column \"" + c.schema.Columns[i].Name + "\" is missing and its default is volatile"
		}
	}
	if c.rowID >= 0 && into[c.rowID].IsNull() && r.Key == nil {
		into[c.rowID], c.generatedRowID = rowIDFromOffset(at, r.Offset), true
	}
	if c.Relation.Keyed() && (r.Key != nil || c.hasNullKey(into)) {
		var reason string
		if into, reason = c.withKey(into, r.Key, at, false); reason != "" {
			return nil, reason
		}
	}
	if err := c.rules.Generate(into); err != nil {
		return nil, err.Error()
	}
	return into, c.Invalid(into)
}

// withKey fills the primary key from the record's key. A value that names another key than the record's key is rejected.
func (c *legacyDecoder) withKey(into row.Row, key []byte, at Place, tombstone bool) (row.Row, string) {
	if key == nil {
		for _, i := range c.Relation.Key {
			if into[i].IsNull() {
				return nil, "no key, and no \"" + c.schema.Columns[i].Name + "\" in the value"
			}
		}
		return into, ""
	}
	vals, err := c.keyValues(key, at)
	if err != nil {
		if !tombstone && !c.hasNullKey(into) {
			return into, "" // the key has an unknown format, but the value has the whole primary key
		}
		return nil, err.Error()
	}
	for n, i := range c.Relation.Key {
		if into[i].IsNull() {
			into[i] = cloneValue(vals[n])
		} else if row.CompareTyped(c.schema.Columns[i].Type, into[i], vals[n]) != 0 {
			return nil, "the key and the value disagree about \"" + c.schema.Columns[i].Name + "\""
		}
	}
	return into, ""
}

// cloneValue copies a value that aliases a record's bytes.
func cloneValue(v row.Value) row.Value {
	if v.Kind() == row.KindText {
		return row.NewText(strings.Clone(v.Str()))
	}
	r, _, err := row.DecodeRow(row.EncodeRow(nil, row.Row{v}), nil, nil)
	if err != nil || len(r) != 1 {
		return v // not reached: what was encoded decodes
	}
	return r[0]
}

// payloadDecoder reads payloads as rows.
type payloadDecoder interface {
	Decode(payload []byte) (row.Row, error)
	SetDefault(i int, v row.Value)
}

// legacySchemaReaders reads values in the wire format of Confluent's clients: a schema id, then a payload that was written with that schema.
type legacySchemaReaders struct {
	writers  Writers
	schema   *row.Schema
	opts     jsonrow.Options
	decoders map[writerKey]payloadDecoder
	// registryErr is the error of reading the registry's log. No record can be accepted or rejected then.
	registryErr error
}

func newLegacySchemaReaders(w Writers, s *row.Schema, opts jsonrow.Options) *legacySchemaReaders {
	return &legacySchemaReaders{writers: w, schema: s, opts: opts, decoders: map[writerKey]payloadDecoder{}}
}

// find returns the decoder and the payload of a frame. The schema must be of type want, unless that is "".
func (f *legacySchemaReaders) find(value []byte, want schema.Type, at log.Position) (payloadDecoder, []byte, error) {
	id, payload, ok := schema.Frame(value)
	if !ok {
		return nil, nil, errs.SQL(codes.InvalidBinaryRepresentation, "the record does not begin with a schema id (byte 0 and four bytes of id)")
	}
	if f.writers == nil {
		return nil, nil, errs.SQL(codes.InvalidBinaryRepresentation, "schema id %d cannot be looked up", id)
	}
	c, known, err := f.writers.Writer(context.Background(), id, at)
	if err != nil {
		f.registryErr = err
		return nil, nil, err
	}
	if !known {
		return nil, nil, errs.SQL(codes.InvalidBinaryRepresentation, "schema id %d is not registered", id)
	}
	if want != "" && c.Type != want {
		return nil, nil, errs.SQL(codes.InvalidBinaryRepresentation, "schema id %d is of type %s, not %s", id, c.Type, want)
	}
	x, _ := c.Schema()
	if err := c.ReleasedFault(); err != nil {
		return nil, nil, errs.SQL(codes.InvalidBinaryRepresentation, "schema id %d cannot be read: %v", id, err)
	}
	key := writerKey{id: id}
	var indexes []int32
	if c.Type == schema.Protobuf {
		rest := payload
		if indexes, payload, err = schema.Indexes(payload); err != nil {
			return nil, nil, err
		}
		key.message = string(rest[:len(rest)-len(payload)])
	}
	if d := f.decoders[key]; d != nil {
		return d, payload, nil
	}
	d, err := f.compile(x, indexes)
	if err != nil {
		return nil, nil, err
	}
	if len(f.decoders) >= maxWriters {
		clear(f.decoders)
	}
	f.decoders[key] = d
	return d, payload, nil
}

func (f *legacySchemaReaders) compile(x *schema.Schema, indexes []int32) (payloadDecoder, error) {
	switch x.Type {
	case schema.Avro:
		return schemarow.NewAvro(f.schema, f.opts, x)
	case schema.Protobuf:
		m, err := x.Message(indexes)
		if err != nil {
			return nil, err
		}
		return schemarow.NewProtobuf(f.schema, f.opts, m), nil
	}
	return jsonrow.NewDecoder(f.schema, f.opts), nil
}

// decodeValue decodes a record's value. JSON may be prefixed with a schema id, as Confluent's JSON Schema serializers write it. That schema is
// ignored.
func (c *legacyDecoder) decodeValue(value []byte, at Place, timestamp int64) (row.Row, error) {
	d, payload := payloadDecoder(c.json), value
	if c.format != "" {
		var err error
		if d, payload, err = c.valueSchemas.find(value, c.format, at.Position); err != nil {
			return nil, err
		}
	} else if _, rest, ok := schema.Frame(value); ok {
		payload = rest
	}
	for _, column := range c.nowDefaults {
		d.SetDefault(column.index, column.at(timestamp))
	}
	return d.Decode(payload)
}

// keyValues decodes a record's key: in any spelling of JSON, or with a schema id in front.
func (c *legacyDecoder) keyValues(key []byte, at Place) (row.Row, error) {
	if _, _, ok := schema.Frame(key); !ok {
		return c.key.Decode(key)
	}
	d, payload, err := c.keySchemas.find(key, "", at.Position)
	if err != nil {
		return nil, err
	}
	if j, ok := d.(*jsonrow.Decoder); ok && j != nil {
		return c.key.Decode(payload)
	}
	return d.Decode(payload)
}
