package ingest

import (
	"bytes"
	"fmt"
	"maps"
	"strings"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file decodes one produced record under the current mapping rules. internal/row/mapping maps the value's fields to columns. This file
// adds the rest: the primary key from the record's key, tombstones, defaults, row ids, generated columns and constraints.
//
// A relation may be declared over a topic that has records already (predatesRelation). Those records are read more leniently, because SQL may
// have written them for an earlier table: JSON is accepted in any format, and any UUID as a row id.

// mappingDecoder decodes records under the mapping rules from version 1 on: see docs/guides/records.md.
type mappingDecoder struct {
	*Codec
	values *mapping.Mapper
	block  *blockReader  // nil until a batch is read in blocks
	keys   *mapping.Keys // of a keyed relation
	// metadata is nil unless the relation is a stream with columns that come from outside the value. keyColumns reads those of the key.
	metadata   *Metadata
	keyColumns *mapping.Keys
	// keyDefault is the default of a keyed stream's key column. It applies only to records without a record key.
	keyDefault row.Value
	// decodeLine reads a value of the formats text and csv, and is nil for the others.
	decodeLine func([]byte) (mapping.Record, error)
	// valueSchemas and keySchemas find the readers of records that name a schema.
	valueSchemas, keySchemas schemaReaders
	notNull                  []int
	// provisional is set once a record's meaning could change with a schema that is not registered yet.
	provisional bool
	// rawKeys gives the other reading of a key, and is nil if the table's keys have one. isTextKey is hasTextKey, maySettle is MaySettleKeys,
	// and evidence is that of the current batch: see keyforms.go.
	rawKeys              *mapping.Keys
	isTextKey, maySettle bool
	evidence             KeyEvidence
	keyFormat            string // the option
	// leavesDefaults is set while a statement will compute the defaults that are not constant. Their columns keep missingValue.
	leavesDefaults bool
}

func newMappingDecoder(c *Codec, defaults row.Row, w Writers) *mappingDecoder {
	rel := c.Relation
	o := mapping.Options{Relation: rel.Options, Defaults: defaults, RowID: c.rowID >= 0, Released: rel.Mapping < catalog.TextSemantics, Session: c.session}
	o.Replica = rel.Kind == catalog.Table && rel.Mapping >= catalog.ExactSemantics
	m := &mappingDecoder{Codec: c, keyFormat: rel.Options[mapping.KeyFormat]}
	for i, col := range rel.Columns {
		o.Columns = append(o.Columns, col.Options)
		if col.NotNull {
			m.notNull = append(m.notNull, i)
		}
		if c.system.has(i) {
			o.Columns[i] = c.system.options(i)
		}
		if col.Generated != "" {
			o.Generated = append(o.Generated, i)
		}
	}
	m.values = mapping.New(c.schema, o)
	switch rel.Options["format"] {
	case "text":
		m.decodeLine = m.values.Text
	case "csv":
		m.decodeLine = m.values.CSV
	}
	if m.metadata = MetadataOf(rel); m.metadata.HasKey() {
		for _, i := range m.metadata.keySchema.Key { // to the reader of keys they are ordinary columns
			o.Columns[i] = maps.Clone(o.Columns[i])
			delete(o.Columns[i], mapping.Metadata)
			delete(o.Columns[i], mapping.MetadataDefault)
		}
		m.keyColumns = mapping.NewKeys(m.metadata.keySchema, o)
		m.keySchemas = schemaReaders{writers: w, mapper: m.keyColumns.Mapper}
	}
	if m.metadata.isKeyOf(rel.Events) {
		m.keyDefault = defaults[rel.Events.Key]
	}
	m.valueSchemas = schemaReaders{writers: w, mapper: m.values, readsNotes: rel.Mapping >= catalog.WatermarkSemantics}
	if rel.Keyed() && c.rowID < 0 {
		m.keys = mapping.NewKeys(c.schema, o)
		m.keySchemas = schemaReaders{writers: w, mapper: m.keys.Mapper}
	}
	if hasTwoReadings(rel) && m.keys.Format == "auto" {
		o.Relation = maps.Collect(maps.All(rel.Options))
		o.Relation[mapping.KeyFormat] = rawFormat(rel)
		m.rawKeys, m.isTextKey, m.maySettle = mapping.NewKeys(c.schema, o), hasTextKey(rel), MaySettleKeys(rel)
	}
	return m
}

// predatesRelation reports whether the records of an append are older than the declaration that reads them.
func (m *mappingDecoder) predatesRelation(at Place) bool {
	return !at.Position.IsZero() && at.Position.Less(m.Relation.Since)
}

// begin prepares for the records of one append. Records that are older than the relation take effect with its declaration, so they may use
// the schemas registered until then.
func (m *mappingDecoder) begin(at Place) {
	before := at.Position
	if m.predatesRelation(at) {
		before = m.Relation.Since
	}
	m.valueSchemas.begin(before)
	m.keySchemas.begin(before)
	m.provisional, m.evidence = false, KeyEvidence{}
	m.values.TakeUnfilled()
}

// read maps a record's value and metadata into memory that the next call reuses.
func (m *mappingDecoder) read(r *record.Record, partition int32, anyJSON bool) (mapping.Record, error) {
	out, err := m.decodeValue(r, anyJSON)
	if err == nil && m.metadata != nil {
		err = m.fillMetadata(out.Row, r, partition)
	}
	return out, err
}

// decodeValue maps a record's value. anyJSON accepts JSON, as SQL writes it, also when the format is Avro or Protobuf.
func (m *mappingDecoder) decodeValue(r *record.Record, anyJSON bool) (out mapping.Record, err error) {
	for _, column := range m.nowDefaults {
		m.values.SetDefault(column.index, column.at(r.Timestamp))
	}
	if e := m.Relation.Events; m.metadata.isKeyOf(e) && r.Key != nil {
		m.values.SetDefault(e.Key, row.Null)
	} else if !m.keyDefault.IsNull() {
		m.values.SetDefault(e.Key, m.keyDefault)
	}
	if b := m.block; b != nil && b.current >= 0 {
		out = b.values.Record(b.current)
	} else {
		out, err = m.mapValue(r, anyJSON)
	}
	m.provisional = m.provisional || out.Unmatched
	if e := m.Relation.Events; e != nil && err == nil && m.format == schema.Protobuf && isFramed(r.Value) {
		clearUnsent(&out.Row[e.Key], r.Key != nil)
		if e.ID >= 0 { // else all events without an id would be duplicates of each other
			clearUnsent(&out.Row[e.ID], true)
		}
	}
	return out, err
}

func isFramed(value []byte) bool {
	_, _, framed := schema.Frame(value)
	return framed
}

// mapValue has the Mapper read a record's value in the relation's format.
func (m *mappingDecoder) mapValue(r *record.Record, anyJSON bool) (out mapping.Record, err error) {
	_, payload, framed := schema.Frame(r.Value)
	switch {
	case m.decodeLine != nil:
		return m.decodeLine(r.Value)
	case m.format == "" && framed: // written by a JSON Schema serializer, whose schema is not needed
		if out, err = m.values.JSON(payload); err != nil && !bytes.HasPrefix(payload, []byte("{")) {
			err = errs.New(errs.Invalid, "the record begins with a schema id and is not JSON: declare format = 'avro' or 'protobuf'")
		}
		return out, err
	case m.format == "" || anyJSON && !framed:
		return m.values.JSON(r.Value)
	}
	w, payload, err := m.valueSchemas.find(r.Value, m.format)
	if err != nil {
		return out, err
	}
	return w.Decode(payload)
}

// clearUnsent sets an empty key or event id to NULL, and also a zero if zeroToo is set, because Protobuf reads an absent field as such a
// value.
func clearUnsent(v *row.Value, zeroToo bool) {
	k := v.Kind()
	isEmpty := (k == row.KindText || k == row.KindBytes) && v.Str() == ""
	isZero := k == row.KindInt && v.Int() == 0
	if isEmpty || (isZero && zeroToo) {
		*v = row.Null
	}
}

// decodeFast is a faster decode for a stream without checks, generated columns or computed defaults, and a record without headers. The next
// call reuses the row's memory.
func (m *mappingDecoder) decodeFast(r *record.Record, at Place) (row.Row, string) {
	v, err := m.read(r, at.Partition, m.predatesRelation(at))
	if err != nil {
		return nil, validText(err.Error())
	}
	for _, i := range m.notNull {
		if v.Row[i].IsNull() {
			return nil, m.Invalid(v.Row)
		}
	}
	return v.Row, ""
}

// decode reads one record. It returns its row, with only the key columns for a delete, or the reason why it is rejected.
func (m *mappingDecoder) decode(r record.Record, at Place) (_ row.Row, _ outcome, reason string) {
	original, retried := m.retriedFrom(r) // retried says that r is a copy of a rejected record, which Retry has appended.
	if retried && m.predatesRelation(at) {
		if m.keys == nil || !hasHeader(r, rewrittenHeader) {
			return nil, skipsRecord, "" // The relation reads the original too, so this copy would be a duplicate.
		}
		retried = false // This copy is needed after all: ALTER TABLE has rewritten the older row after the original.
	}
	if retried {
		m.noteRetried(original)
		at.Partition, r.Offset = original.Partition, original.Offset // so that the copy gets the same row id as the original would
	}
	into, deleted, reason := m.decodeChange(r, at, retried || m.predatesRelation(at))
	if reason == "" && !deleted {
		if err := m.rules.Generate(into); err != nil {
			reason = err.Error()
		} else {
			reason = m.Invalid(into)
		}
	}
	if deleted {
		return into, deletesRow, validText(reason)
	}
	return into, writesRow, validText(reason)
}

// decodeChange is decode before generated columns and constraints.
func (m *mappingDecoder) decodeChange(r record.Record, at Place, anyJSON bool) (into row.Row, deleted bool, reason string) {
	m.generatedRowID, m.omitted = false, ""
	if reason := rejectedByWriter(r); reason != "" {
		return nil, false, reason
	}
	if into = m.scratchRow; into == nil {
		into = make(row.Row, len(m.schema.Columns))
	} else {
		clear(into)
	}
	if r.Value == nil {
		key := r.Key
		if m.keys != nil && m.keys.Format == "auto" {
			key = tombstoneKey(r)
		}
		return into, true, m.fillTombstoneKey(into, key, at)
	}
	v, err := m.read(&r, at.Partition, anyJSON)
	if err != nil {
		return nil, false, err.Error()
	}
	copy(into, v.Row)
	m.omitted = v.Omitted
	for i := 0; m.scratchRow == nil && i < len(into); i++ {
		into[i] = row.Own(into[i])
	}
	for _, h := range r.Headers {
		if string(h.Key) == jsonNullHeader {
			setJSONNull(m.schema, into, string(h.Value))
		}
	}
	// Without a record key, the statement computes or checks the primary key too.
	if m.leavesDefaults && m.keys != nil && !v.Delete && (r.Key == nil || m.keys.Format == "none") {
		return into, false, ""
	}
	for _, i := range m.Relation.Key {
		if m.lacks(into[i]) {
			into[i] = row.Null // the record's key may have it
		}
	}
	for _, i := range m.volatileDefaults {
		if m.lacks(into[i]) && !m.leavesDefaults {
			if isNow(m.Relation.Columns[i].Default) {
				return nil, false, "column \"" + m.schema.Columns[i].Name + "\" is missing and cannot hold the record's timestamp"
			}
			if catalog.CalledIn(m.Relation.Columns[i].Default) != nil {
				return nil, false, "column \"" + m.schema.Columns[i].Name + "\" is missing and its default calls a function, which only SQL does"
			}
			return nil, false, "column \"" + m.schema.Columns[i].Name + "\" is missing and its default is volatile"
		}
	}
	if m.keys != nil {
		reason = m.fillPrimaryKey(into, r.Key)
	} else if m.rowID >= 0 && into[m.rowID].IsNull() {
		into[m.rowID], m.generatedRowID = rowIDFromOffset(at, r.Offset), true
	}
	return into, v.Delete, reason
}

// fillTombstoneKey fills the key of the row that a null value deletes.
func (m *mappingDecoder) fillTombstoneKey(into row.Row, key []byte, at Place) string {
	switch {
	case !m.Relation.Keyed():
		return "null value in an append-only relation"
	case key == nil:
		return "a delete (null value) without a key"
	case m.keys != nil:
		return m.fillPrimaryKey(into, key)
	}
	// SQL deletes a row without a primary key by its row id. Row ids are UUIDs of version 7 or 8, except those that ALTER TABLE has
	// generated.
	id, err := row.ParseText(row.T(row.UUID), string(key))
	isRowID := err == nil && (m.predatesRelation(at) || hasRowIDVersion(id))
	if !isRowID {
		return "a delete (null value) in a table without a primary key"
	}
	into[m.rowID] = id
	return ""
}

func hasRowIDVersion(uuid row.Value) bool {
	version := uuid.UUID()[6] >> 4
	return version == 7 || version == 8
}

// fillPrimaryKey completes the primary key from the record's key, and returns the reason to reject the record, or "". If the value has the whole
// primary key, the record's key may be unreadable, since it may only serve to choose the partition. A record whose key names another row is
// rejected.
func (m *mappingDecoder) fillPrimaryKey(into row.Row, key []byte) string {
	valueHasKey := !m.hasNullKey(into)
	if key == nil || m.keys.Format == "none" {
		for _, i := range m.Relation.Key {
			if into[i].IsNull() {
				return "no key, and no \"" + m.schema.Columns[i].Name + "\" in the value"
			}
		}
		return ""
	}
	if !valueHasKey && m.isKeyOfNull(key) {
		return "neither the key nor the value has \"" + m.schema.Columns[m.Relation.Key[0]].Name + "\""
	}
	values, guessed, err := m.keyValues(m.keys, key)
	if m.rawKeys != nil {
		parsed := row.Null
		if err == nil {
			parsed = values[0]
		}
		if reason := m.keyFormFault(key, into[m.Relation.Key[0]], parsed); reason != "" {
			return reason
		}
	}
	if err != nil {
		if valueHasKey && m.keys.Format == "auto" {
			return ""
		}
		return fmt.Sprintf("the key cannot be read as the primary key (see key_format): %v", err)
	}
	for n, i := range m.Relation.Key {
		switch {
		case into[i].IsNull():
			into[i] = row.Own(values[n])
		case row.CompareTyped(m.schema.Columns[i].Type, into[i], values[n]) == 0:
		case guessed && valueHasKey:
			return ""
		default:
			return "the key and the value disagree about \"" + m.schema.Columns[i].Name + "\" (see key_format)"
		}
	}
	return ""
}

// isKeyOfNull reports whether a key is what a publication writes for NULL, in a primary key whose type would take those bytes for a value.
func (m *mappingDecoder) isKeyOfNull(key []byte) bool {
	if len(m.Relation.Key) > 1 || m.keys.Format != "auto" || m.Relation.Mapping < catalog.WatermarkSemantics {
		return false
	}
	switch column := m.schema.Columns[m.Relation.Key[0]]; column.Type.OID {
	case row.JSONB:
		return string(key) == "{"+string(row.AppendJSONString(nil, column.Name))+":null}"
	case row.Bytea:
		if _, _, framed := schema.Frame(key); framed {
			w, payload, err := m.keySchemas.find(key, "")
			return err == nil && w != nil && m.keys.IsNull(w, payload)
		}
	}
	return false
}

// keyValues reads a key with or without a schema. guessed says that its encoding was inferred from its bytes, so it may have been misread.
func (m *mappingDecoder) keyValues(keys *mapping.Keys, key []byte) (values row.Row, guessed bool, err error) {
	if _, _, framed := schema.Frame(key); !framed || keys.Format != "auto" {
		return keys.Decode(key)
	}
	w, payload, err := m.keySchemas.find(key, "")
	if err == nil && w == nil {
		return keys.Decode(payload) // by a JSON Schema serializer
	}
	var r mapping.Record
	if err == nil {
		r, err = keys.Framed(w, payload)
	}
	if err != nil {
		m.provisional = true
		if values, ok := keys.Guess(key); ok { // a binary long of 2^24 or more can begin like a schema id
			return values, true, nil
		}
	}
	return r.Row, false, err
}

// validText replaces the bytes that a text column cannot hold, because a reason may quote the record's bytes.
func validText(reason string) string {
	if reason == "" {
		return ""
	}
	return strings.ReplaceAll(strings.ToValidUTF8(reason, "\uFFFD"), "\x00", "\uFFFD")
}
