package mapping

import (
	"encoding/base64"
	"slices"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/jsonrow"
)

// An envelope is a record that wraps the row: Kafka Connect's {"schema", "payload"}, or Debezium's change event with "op" and the row
// images "before" and "after". Debezium can also send a flat row with the field "__deleted". The names of such fields are called marks.

// enveloped maps a record that has at least one mark. If the relation has a column for the envelope's own field, the record is stored as it
// is, unless the relation's option "envelope" says otherwise.
func (m *Mapper) enveloped(d *datum, s *matched) (Record, error) {
	forced := m.envelope == "debezium"
	if isConnect(d, s) && (m.envelope != "auto" || !m.hasColumn("payload")) {
		payload, err := m.connectPayload(s)
		if err != nil {
			return Record{}, err
		}
		if payload.isNull() {
			return m.deletion(nil)
		}
		if !payload.hasFields() {
			return m.single(payload)
		}
		if err := m.match(&payload, s); err != nil {
			return Record{}, err
		}
	}
	if op := operation(s); op != "" && (forced || !m.storesEnvelope(s)) {
		return m.change(op, s)
	}
	if m.isBareTruncate(s) {
		return m.change("t", s)
	}
	deleted := s.get(markDeleted)
	mayDelete := deleted.kind != kindAbsent && len(m.schema.Key) > 0
	isFlattened := mayDelete && (forced || !m.hasColumn("__deleted"))
	if isFlattened {
		m.isChange = true
		if deleted.oid == row.Bool && deleted.value.Bool() || text(deleted) == "true" {
			return m.deletion(s)
		}
		if err := m.refusePlaceholders(s); err != nil {
			return Record{}, err
		}
	}
	if err := m.refuseUnknownEnvelope(s); err != nil {
		return Record{}, err
	}
	return m.flattened(s, forced || isFlattened)
}

// flattened maps a record that is its own row. isChange says that Debezium has sent it.
func (m *Mapper) flattened(s *matched, isChange bool) (Record, error) {
	r, err := m.plain(s)
	if isChange {
		m.isChange, r.Omitted = true, s.omitted
		m.noteUnfilled(s)
	}
	return r, err
}

// TakeIsChange reports whether a record since its last call was Debezium's change of rows, whether or not it fitted.
func (m *Mapper) TakeIsChange() bool {
	isChange := m.isChange
	m.isChange = false
	return isChange
}

// TakeUnfilled returns the columns for which Debezium's last new row has no field, not even a null one. hasRow is false if no record since its
// last call had such a row. It leaves out the columns of the key and those from metadata. The next record overwrites the list. changedAt is
// the source's time of that change in Unix milliseconds, or 0 if the record lacks it.
func (m *Mapper) TakeUnfilled() (columns []int, changedAt int64, hasRow bool) {
	hasRow, changedAt = m.hasImage, m.changedAt
	m.hasImage, m.changedAt = false, 0
	return m.unfilled, changedAt, hasRow
}

func (m *Mapper) noteUnfilled(image *matched) {
	m.hasImage, m.unfilled = true, m.unfilled[:0]
	if image.filled >= m.visible {
		return
	}
	ranks := slices.Clone(image.ranks)
	for _, s := range []*shape{image.shape, m.outer.shape} { // Protobuf leaves out the fields that are null.
		for i := 0; s != nil && i < len(s.fields); i++ {
			if b := m.bind(&s.fields[i], s.fields[i].name); b.rank != rankNone {
				ranks[b.column] = b.rank
			}
		}
	}
	for i, c := range m.schema.Columns {
		if ranks[i] == rankNone && !c.Dropped && !m.metadata[i] && !slices.Contains(m.schema.Key, i) {
			m.unfilled = append(m.unfilled, i)
		}
	}
}

// isBareTruncate reports whether a record is a truncate event without its null row images, which Protobuf and some converters leave out.
func (m *Mapper) isBareTruncate(s *matched) bool {
	isStored := m.envelope != "debezium" && (m.storesEnvelope(s) || m.hasColumn("op"))
	if !m.replica || text(s.get(markOp)) != "t" || isStored {
		return false
	}
	connector, _ := m.readSource(s)
	return connector != ""
}

// readSource returns the name of the connector that has written an envelope, and the time of its change. Each is zero if it is missing.
func (m *Mapper) readSource(envelope *matched) (connector string, changedAt int64) {
	if source := envelope.get(markSource); source.kind == kindRecord {
		if f, err := m.pick(source, "connector", "ts_ms"); err == nil {
			changedAt, _ = strconv.ParseInt(numberText(&f[1]), 10, 64)
			return text(&f[0]), changedAt
		}
	}
	return "", 0
}

// storesEnvelope reports whether the relation's columns describe a change event itself, and not the row inside it.
func (m *Mapper) storesEnvelope(s *matched) bool {
	return s.own != 0 || m.hasColumn("after") || m.hasColumn("before")
}

// text returns a string datum's text, and "" for anything else.
func text(d *datum) string {
	switch {
	case d.kind == kindString:
		s, _ := jsonrow.Unquote(d.raw)
		return s
	case d.kind == kindScalar && d.oid == row.Text:
		return d.value.Str()
	}
	return ""
}

// operation returns the op of Debezium's envelope, and "" for another record.
func operation(s *matched) string {
	before, after := s.get(markBefore), s.get(markAfter)
	if before.kind == kindAbsent && after.kind == kindAbsent {
		return ""
	}
	for _, image := range []*datum{before, after} {
		if !image.isNull() && !image.hasFields() && !isDocument(image) {
			return ""
		}
	}
	if op := text(s.get(markOp)); len(op) == 1 && strings.Contains("crudtm", op) {
		return op
	}
	return ""
}

// isDocument reports whether a row image is MongoDB's: a JSON object in a string.
func isDocument(image *datum) bool { return strings.HasPrefix(text(image), "{") }

// change maps Debezium's envelope.
func (m *Mapper) change(op string, envelope *matched) (Record, error) {
	stream := len(m.schema.Key) == 0
	m.isChange = op != "m"
	switch {
	case op == "t":
		return Record{}, invalid("%s is not applied: run TRUNCATE here", TruncateEvent)
	case op == "m":
		return Record{}, invalid("Debezium's message event has no row")
	case m.rowID && (op == "u" || op == "d"):
		return Record{}, errNoKey
	}
	// A publication writes values as a table's own topic has them.
	connector, changedAt := m.readSource(envelope)
	m.conventions, m.changedAt = envelope.get(markSource).shape != nil || connector != "miracledb", changedAt
	before, after, s := envelope.get(markBefore), envelope.get(markAfter), &m.inner
	isBeforeStored := op == "d" && stream && m.hasColumn("op")
	if m.Strict && (!envelope.get(markUpdate).isNull() || !before.isNull() && !isBeforeStored && (m.matchImage(before, s) != nil || m.exceedsKey(s))) {
		return Record{}, ErrUnknownField
	}
	if op == "d" {
		if before.isNull() {
			return m.deletion(nil)
		}
		if !isBeforeStored {
			if err := m.matchImage(before, s); err != nil {
				return Record{}, err
			}
			return m.deletion(s)
		}
		after = before // the stream records changes, and this one's row is the deleted one
	}
	if after.isNull() {
		return Record{}, invalid("Debezium's event has no \"after\": let the connector send whole rows")
	}
	if err := m.matchImage(after, s); err != nil {
		return Record{}, err
	}
	if err := m.refusePlaceholders(s); err != nil {
		return Record{}, err
	}
	// Columns that the image lacks, such as op or ts_ms, are filled from the envelope. That is skipped for MongoDB's documents, which may
	// lack any field.
	for i := 0; i < len(s.ranks) && envelope.filled > 0 && after.hasFields(); i++ {
		if s.ranks[i] == rankNone && envelope.ranks[i] != rankNone {
			s.columns[i], s.ranks[i] = envelope.columns[i], envelope.ranks[i]
			s.filled++
		}
	}
	r, err := m.plain(s)
	if after.hasFields() { // MongoDB's documents have any fields.
		r.Omitted = s.omitted
		m.noteUnfilled(s)
	}
	if err == nil && op == "u" && !stream && !before.isNull() {
		err = m.sameKey(before)
	}
	return r, err
}

var errNoKey = invalid("the record updates or deletes a row, and the table has no primary key")

func (m *Mapper) matchImage(image *datum, s *matched) error {
	if image.hasFields() {
		return m.match(image, s)
	}
	d, err := jsonObject([]byte(text(image)))
	if err != nil {
		return err
	}
	d.format = formatMongo
	return m.match(&d, s)
}

// sameKey refuses an update that would leave the row behind under its old key. Debezium sends a delete and an insert when the key that
// it knows changes.
func (m *Mapper) sameKey(before *datum) error {
	s := &m.inner
	if err := m.matchImage(before, s); err != nil {
		return err
	}
	for _, i := range m.schema.Key {
		if s.ranks[i] == rankNone || m.values[i].IsNull() {
			continue
		}
		old, err := m.convert(&m.columns[i], &s.columns[i])
		if err == nil && !old.IsNull() && row.CompareTyped(m.columns[i].typ, old, m.values[i]) != 0 {
			return invalid("the update changes \"%s\" of the primary key: name that key in the connector's message.key.columns", m.schema.Columns[i].Name)
		}
	}
	return nil
}

// exceedsKey reports whether an old row has a value beyond its primary key. The relation may never have had that row.
func (m *Mapper) exceedsKey(old *matched) bool {
	for i, r := range old.ranks {
		if r != rankNone && !old.columns[i].isNull() && !slices.Contains(m.schema.Key, i) {
			return true
		}
	}
	return old.hasUnknown
}

// deletion is a delete of the row that s names; nil leaves that to the record's key. Debezium fills the other columns with placeholders.
func (m *Mapper) deletion(s *matched) (Record, error) {
	switch {
	case len(m.schema.Key) == 0:
		return Record{}, invalid("a delete in an append-only relation")
	case m.rowID:
		return Record{}, errNoKey
	case m.Strict && s != nil && m.exceedsKey(s):
		return Record{}, ErrUnknownField
	}
	clear(m.values)
	for _, i := range m.schema.Key {
		if s != nil && s.ranks[i] != rankNone {
			if err := m.set(i, &s.columns[i]); err != nil {
				return Record{}, err
			}
		}
	}
	return Record{Row: m.values, Delete: true, Unmatched: m.unmatched}, nil
}

// unavailable is what Debezium sends for a large value that an update left unchanged.
const unavailable = "__debezium_unavailable_value"

// placeholders are its forms as text, as base64, and in an array of integers or UUIDs.
var placeholders = []string{unavailable, base64.StdEncoding.EncodeToString([]byte(unavailable)),
	"[95,95,100,101,98,101,122,105,117,109,95,117,110,97,118,97,105,108,97,98,108,101,95,118,97,108,117,101]",
	`["` + unavailable + `"]`, `{"` + unavailable + `":"` + unavailable + `"}`, `["b68a35a7-17ad-35b3-af2a-ae46edb4545a"]`}

// placeholderBytes bounds the length of a placeholder, white space included.
const placeholderBytes = 512

func isPlaceholder(form string) bool {
	if len(form) < len(unavailable) || len(form) >= placeholderBytes {
		return false
	}
	if form[0] == '[' || form[0] == '{' {
		form = strings.Join(strings.Fields(form), "")
	}
	return slices.Contains(placeholders, form)
}

// refusePlaceholders refuses a row in which a placeholder would replace a stored value.
func (m *Mapper) refusePlaceholders(s *matched) error {
	for i := range s.columns {
		if s.ranks[i] == rankNone {
			continue
		}
		d := &s.columns[i]
		form := text(d)
		if d.oid == row.Bytea {
			form = d.value.Str()
		} else if from := len(m.arena); d.isStructure() && len(d.raw) < placeholderBytes && m.appendJSON(&column{}, d) == nil {
			form = view(m.arena[from:])
		}
		if isPlaceholder(form) {
			return m.inColumn(i, invalid("Debezium sent a placeholder for an unchanged value: set REPLICA IDENTITY FULL on the source table"))
		}
	}
	return nil
}

// refuseUnknownEnvelope refuses another tool's envelope whose metadata happens to fill a column. The row inside would be stored as NULLs.
func (m *Mapper) refuseUnknownEnvelope(s *matched) error {
	if s.filled >= m.visible {
		return nil
	}
	for _, name := range [...]string{"data", "payload", "after"} {
		d := *s.get(markNames[name])
		if !d.isStructure() || m.hasColumn(name) {
			continue
		}
		if list := d; list.kind == kindList { // The last row of a list stands for all.
			d = datum{}
			_ = m.members(&list, func(_ *field, _ string, v datum) error { d = v; return nil })
		}
		if !d.hasFields() || m.match(&d, &m.inner) != nil || m.inner.filled < s.filled {
			continue
		}
		for i, r := range m.inner.ranks {
			if r != rankNone && s.ranks[i] == rankNone {
				return invalid("the row is inside the field \"%s\" of an unknown envelope; envelope = 'none' reads the outer fields", name)
			}
		}
	}
	return nil
}

// TruncateEvent begins the reason for which such an event is rejected, in earlier releases too.
const TruncateEvent = "Debezium's truncate event"
