package ingest

import (
	"bytes"
	"cmp"
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// Some keys of one column have two readings. The parsed reading is that of key_format auto: the four bytes 1234 are that number, and "ann"
// with its quotes is the text ann. The raw reading is that of key_format binary or string: 825373492, and a text with quotes. A table must
// not choose for each record, so the first produced key that shows its form decides.
//
// A decoder only collects what keys show (KeyEvidence). The writer of the log acts on it before the records get a Position, by giving the
// table a key_format, so a replay needs no state. It does so only when auto would misread a key, which spares most tables a redefinition.

// KeyForm is what some keys show of their producer.
type KeyForm uint8

const (
	// UnknownKeys show nothing.
	UnknownKeys KeyForm = iota
	// plainKeys are texts without quotes or braces, whose readings agree. They are raw keys, unless a quotedKeys follows.
	plainKeys
	// quotedKeys are texts in quotes where SQL and publications put them in quotes, which otherwise write plainKeys.
	quotedKeys
	parsedKeys
	rawKeys
)

// Then returns the form of keys of form f that are followed by keys of the form next.
func (f KeyForm) Then(next KeyForm) KeyForm {
	switch {
	case f == UnknownKeys, f == plainKeys && next == quotedKeys:
		return next
	case f == plainKeys && next > quotedKeys:
		return rawKeys
	}
	return f
}

// KeyEvidence is what the keys of some records show.
type KeyEvidence struct {
	// first is the form of the first key that shows one, and firstMarked that of the first such key that is not plain.
	first, firstMarked KeyForm
	hasRaw             bool
	// Doubts are the heap keys of the raw readings of the keys that have two readings, neither of which a value confirms.
	Doubts [][]byte
}

// Add appends the evidence of later records.
func (e *KeyEvidence) Add(later KeyEvidence) {
	e.first, e.firstMarked = cmp.Or(e.first, later.first), cmp.Or(e.firstMarked, later.firstMarked)
	e.hasRaw, e.Doubts = e.hasRaw || later.hasRaw, append(e.Doubts, later.Doubts...)
}

func (e *KeyEvidence) note(f KeyForm) {
	e.first, e.hasRaw = cmp.Or(e.first, f), e.hasRaw || f == rawKeys
	if f != plainKeys {
		e.firstMarked = cmp.Or(e.firstMarked, f)
	}
}

// After returns the form of a table's keys once these records have followed keys of an earlier form.
func (e *KeyEvidence) After(earlier KeyForm) KeyForm {
	return earlier.Then(e.first).Then(e.firstMarked)
}

// MaySettle reports whether some earlier keys would make the table need a key_format for these records.
func (e *KeyEvidence) MaySettle(table *catalog.Relation) bool {
	isUndecided := table.Options[mapping.KeyFormat] == mapping.UndecidedKeys
	return e.hasRaw || len(e.Doubts) > 0 || e.firstMarked != UnknownKeys && (hasTextKey(table) || isUndecided)
}

// Format returns the key_format that a table needs for these records, whose keys have that form together with the earlier ones. It is "" if
// the table reads them rightly as it is. rawRowExists reports whether one of Doubts is the key of a row.
func (e *KeyEvidence) Format(table *catalog.Relation, form KeyForm, rawRowExists func() (bool, error)) (string, error) {
	hasDoubts := len(e.Doubts) > 0
	switch raw := rawFormat(table); {
	case form == UnknownKeys && hasDoubts: // The parsed reading is that of SQL's own keys, and stands unless the other names a row.
		if exists, err := rawRowExists(); err != nil || !exists {
			return "", err
		}
		return mapping.UndecidedKeys, nil
	case (form == rawKeys || form == plainKeys && hasDoubts) && writesRawKeys(table):
		return raw, nil
	case form == rawKeys && hasDoubts:
		return mapping.UndecidedKeys, nil
	case form == quotedKeys: // Such keys are rare among plain ones, so a later sample could miss them.
		return mapping.ParsedKeys, nil
	case form == parsedKeys && (e.hasRaw || table.Options[mapping.KeyFormat] == mapping.UndecidedKeys):
		return mapping.ParsedKeys, nil
	}
	return "", nil
}

// MaySettleKeys reports whether a relation is a table that has yet to get the key_format of its producers.
func MaySettleKeys(rel *catalog.Relation) bool {
	format := rel.Options[mapping.KeyFormat]
	return hasTwoReadings(rel) && mapping.RecognizesKeys(format) && format != mapping.ParsedKeys
}

// hasTwoReadings reports whether a relation is a table whose keys may have a raw reading.
func hasTwoReadings(rel *catalog.Relation) bool {
	return rel.Kind == catalog.Table && len(rel.Key) == 1 && rows.RowIDColumn(rel) < 0 && !isJSON(rel.Columns[rel.Key[0]].Type)
}

// hasTextKey reports whether the two readings of most keys of a table agree.
func hasTextKey(table *catalog.Relation) bool {
	oid := table.Columns[table.Key[0]].Type.OID
	return row.KindOf(oid) == row.KindText || oid == row.Bytea || row.IsEnum(oid)
}

func rawFormat(table *catalog.Relation) string {
	if hasTextKey(table) && table.Columns[table.Key[0]].Type.OID != row.Bytea {
		return "string"
	}
	return "binary"
}

// writesRawKeys reports whether a table can have its rawFormat. SQL writes no date or time in binary.
func writesRawKeys(table *catalog.Relation) bool {
	numbers := []row.OID{row.Int2, row.Int4, row.Int8, row.Float4, row.Float8, row.Numeric}
	return hasTextKey(table) || slices.Contains(numbers, table.Columns[table.Key[0]].Type.OID)
}

// rawReading returns the raw reading of a key, which is valid until the next call, or NULL.
func (m *mappingDecoder) rawReading(key []byte) row.Value {
	if m.rawKeys == nil {
		return row.Null
	}
	// Two digits are not taken for a ShortSerializer's key where the column is wider.
	if len(key) == 2 && !m.isTextKey && m.keyType().OID != row.Int2 && isPrintable(key) {
		return row.Null
	}
	values, _, err := m.rawKeys.Decode(key)
	if err != nil {
		return row.Null
	}
	return values[0]
}

func (m *mappingDecoder) keyType() row.Type { return m.schema.Columns[m.Relation.Key[0]].Type }

func (m *mappingDecoder) isSameKey(a, b row.Value) bool {
	return !a.IsNull() && !b.IsNull() && row.CompareTyped(m.keyType(), a, b) == 0
}

func isPrintable(key []byte) bool {
	return !slices.ContainsFunc(key, func(c byte) bool { return c < ' ' || c > '~' })
}

// noteKey adds what the key of a record shows to the evidence of its batch.
func (m *mappingDecoder) noteKey(r *record.Record) {
	if !m.maySettle || r.Key == nil {
		return
	}
	// After a parsed key, only a binary one can still matter.
	const longestBinary = 16
	if f := m.evidence.firstMarked; f == rawKeys || f != UnknownKeys && (m.isTextKey || len(r.Key) > longestBinary || isPrintable(r.Key)) {
		return
	}
	form, doubt := m.examineKey(r)
	m.evidence.note(form)
	if doubt != nil {
		m.evidence.Doubts = append(m.evidence.Doubts, doubt)
	}
}

// examineKey returns the form that a record's key shows. If it has two readings and shows none, doubt is the heap key of the raw one.
func (m *mappingDecoder) examineKey(r *record.Record) (_ KeyForm, doubt []byte) {
	key, column := r.Key, m.Relation.Key[0]
	if hasHeader(*r, textKeyHeader) {
		return quotedKeys, nil
	}
	if m.isTextKey && len(key) > 0 && isPrintable(key[:1]) && bytes.IndexByte([]byte(`"{S \`), key[0]) < 0 {
		return plainKeys, nil
	}
	parsed, raw := row.Null, row.Own(m.rawReading(key))
	values, guessed, err := m.keyValues(m.keys, key)
	isBinary := err == nil && guessed && !mapping.LooksLikeStruct(key)
	if err == nil && !isBinary {
		parsed = row.Own(values[0])
	}
	id, _, framed := schema.Frame(key)
	switch {
	case m.isTextKey && m.isSameKey(parsed, raw):
		return plainKeys, nil
	case !parsed.IsNull() && (framed || raw.IsNull() && !m.isTextKey):
		return parsedKeys, nil
	case parsed.IsNull() && raw.IsNull():
		return UnknownKeys, nil
	}
	stated := row.Null
	if r.Value != nil {
		v, err := m.decodeValue(r, false)
		if err != nil {
			return UnknownKeys, nil
		}
		if !m.lacks(v.Row[column]) {
			stated = v.Row[column]
		}
	}
	named := make(row.Row, len(m.schema.Columns))
	switch mayAwaitSchema := framed && id != 0; {
	case m.isSameKey(stated, parsed), stated.IsNull() && raw.IsNull():
		named[column] = parsed
		if m.isTextKey && m.isKeyInFormat("", named, key) {
			return quotedKeys, nil
		}
		return parsedKeys, nil
	case m.isSameKey(stated, raw), stated.IsNull() && isBinary && !mayAwaitSchema:
		return rawKeys, nil
	case stated.IsNull() && !parsed.IsNull() && !m.isSameKey(parsed, raw):
		named[column] = raw
		return UnknownKeys, rows.Key(nil, m.Relation, named)
	}
	return UnknownKeys, nil
}

// TwoReadings begins the reason for which a table with mapping.UndecidedKeys rejects a record.
const TwoReadings = "the key has two readings"

// keyFormFault returns the reason why a table's key_format rejects a key, or "". stated is the primary key of the record's value, and parsed
// the key's parsed reading. Either may be NULL.
func (m *mappingDecoder) keyFormFault(key []byte, stated, parsed row.Value) string {
	switch format := m.keyFormat; {
	case m.values.Lenient:
	case format == mapping.ParsedKeys && parsed.IsNull() && m.isSameKey(stated, m.rawReading(key)):
		return "the key has another form than the earlier keys of the table (see key_format)"
	case format == mapping.UndecidedKeys && stated.IsNull() && !parsed.IsNull():
		_, _, framed := schema.Frame(key)
		if raw := m.rawReading(key); !framed && !raw.IsNull() && !m.isSameKey(parsed, raw) {
			return TwoReadings + ": set key_format to '" + mapping.ParsedKeys + "' or '" + rawFormat(m.Relation) + "'"
		}
	}
	return ""
}

// KeyEvidence returns what the keys of the last batch that was decoded, marked or judged show.
func (c *Codec) KeyEvidence() KeyEvidence {
	if c.decoder == nil {
		return KeyEvidence{}
	}
	return c.decoder.evidence
}

// keyTally counts stored keys by their form. An earlier release has accepted any mixture, so their order says little.
type keyTally struct {
	forms  [rawKeys + 1]int
	doubts int
}

func (t *keyTally) add(c *Codec, r *record.Record) {
	if c.decoder == nil || !c.decoder.maySettle || r.Key == nil {
		return
	}
	form, doubt := c.decoder.examineKey(r)
	t.forms[form]++
	if doubt != nil {
		t.doubts++
	}
}

func (t *keyTally) form() KeyForm {
	switch n := &t.forms; {
	case n[quotedKeys] > 0:
		return quotedKeys
	case n[parsedKeys] > 0 && n[parsedKeys] >= n[plainKeys]+n[rawKeys]:
		return parsedKeys
	case n[rawKeys] > 0:
		return rawKeys
	case n[plainKeys] > 0:
		return plainKeys
	}
	return UnknownKeys
}

// maxKeysSearched bounds the records among which StoredKeyForm looks for those of producers, while a produced batch waits.
const maxKeysSearched = 100_000

// StoredKeyForm returns the form of the newest keys that producers have written to the topic of a codec's table.
func (c *Codec) StoredKeyForm(ctx context.Context, l log.Log) (KeyForm, error) {
	topic, _ := l.TopicByID(c.Relation.Topic)
	var tally keyTally
	c.begin(Place{})
	for back := int64(sampleRecords); ; back = maxKeysSearched {
		for i := range topic.Partitions {
			if err := c.tallyProduced(ctx, l, log.Partition{Topic: topic.ID, Index: i}, max(back/int64(topic.Partitions), 4), &tally); err != nil {
				return UnknownKeys, err
			}
		}
		if form := tally.form(); form != UnknownKeys || back == maxKeysSearched {
			return form, c.takeRegistryErr()
		}
	}
}

// tallyProduced counts the keys of producers among the last records of a partition.
func (c *Codec) tallyProduced(ctx context.Context, l log.Log, p log.Partition, last int64, tally *keyTally) error {
	bounds, err := l.Bounds(p)
	if err != nil {
		return err
	}
	reader, err := record.ReadCommittedFrom(l, p, bounds.Stable-last)
	if err != nil {
		return err
	}
	for reader.Next(ctx) {
		effect, err := effectOf(ctx, l, p, reader)
		if err == nil && !effect.BySQL {
			err = c.it.EachInPlace(reader.Batch().Bytes, func(_ int32, r *record.Record) error {
				tally.add(c, r)
				return nil
			})
		}
		if err != nil {
			return err
		}
	}
	return reader.Err()
}
