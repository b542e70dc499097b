package mapping

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
)

// maxSurveyed bounds the fields that a survey lists: PostgreSQL's limit of columns, less one for a key.
const maxSurveyed = 1599

// Survey finds the columns that the records of a topic would fill. It should see the newest records first: their names win.
type Survey struct {
	// Mapper compiles the readers of records that have a schema.
	*Mapper
	Fields []*Surveyed
	// Envelope is the value of that option for the records, "" when they have none. Key names the fields of their keys.
	Envelope string
	Key      []string
	// Overflowed is set when there were more fields than a table has columns.
	Overflowed bool

	byName map[string]*Surveyed
	// bare counts the keys without fields. last has the text of each scalar field of the last value, with which its key is compared.
	bare int
	last map[*Surveyed]string
}

// Surveyed is one field.
type Surveyed struct {
	Name string
	// Type is zero while the field was always null.
	Type row.Type
	// Unit is set when the name is a time's, and every value looks like a time since 1970 in that unit.
	Unit   string
	valued bool // it has had a value other than null
	// equalKeys counts the records whose key is this field's value.
	equalKeys int
}

// NewSurvey returns an empty survey.
func NewSurvey() *Survey {
	return &Survey{Mapper: New(&row.Schema{}, Options{}), byName: map[string]*Surveyed{}, last: map[*Surveyed]string{}}
}

// open returns a value or key without Kafka Connect's wrapper, and leaves its marks in s.outer. w is nil for JSON.
func (s *Survey) open(w *Writer, payload []byte) (d datum, wrapped bool, err error) {
	if w != nil {
		d, err = w.open(payload)
	} else if d, err = jsonObject(payload); err == nil {
		s.begin(len(payload))
	}
	s.outer.has = 0
	if err == nil && d.hasFields() {
		err = s.match(&d, &s.outer)
	}
	if err != nil || !isConnect(&d, &s.outer) {
		return d, false, err
	}
	d, err = s.connectPayload(&s.outer)
	s.outer.has = 0
	if err == nil && d.hasFields() {
		err = s.match(&d, &s.outer)
	}
	return d, true, err
}

// Value adds a record's value. w is nil for JSON.
func (s *Survey) Value(w *Writer, payload []byte) error {
	clear(s.last)
	d, wrapped, err := s.open(w, payload)
	if err != nil {
		return err
	}
	if wrapped && s.Envelope == "" {
		s.Envelope = "connect"
	}
	if operation(&s.outer) != "" {
		s.Envelope, d = "debezium", *s.outer.get(markAfter)
		if isDocument(&d) {
			s.Key = []string{"_id"}
			d, err = jsonObject([]byte(text(&d)))
			d.format = formatMongo
		}
	} else if s.outer.get(markDeleted).kind != kindAbsent {
		s.Envelope = "debezium"
	}
	switch {
	case err != nil || d.isNull():
		return err
	case !d.hasFields():
		s.note("value", nil, typeOf(&d))
		return nil
	case w != nil && w.top.kind == kindUnion:
		s.Schema(w)
	case d.shape != nil:
		s.shape(d.shape)
	}
	return s.members(&d, func(f *field, name string, v datum) error {
		one := s.byName[name]
		if f == nil && v.shape == nil || one == nil && f == nil {
			one = s.note(name, nil, typeOf(&v))
		}
		if one != nil {
			s.last[one] = cmp.Or(text(&v), numberText(&v))
			one.noteUnit(&v)
		}
		return nil
	})
}

func (f *Surveyed) noteUnit(v *datum) {
	if v.isNull() || f.valued && f.Unit == "" {
		return
	}
	unit := epochUnit(f.Name, v)
	if f.valued && unit != f.Unit {
		unit = ""
	}
	f.Unit, f.valued = unit, true
}

// Schema adds what a registered schema says without a record.
func (s *Survey) Schema(w *Writer) {
	for _, top := range append([]*shape{w.top}, w.top.branches...) {
		after := slices.IndexFunc(top.fields, func(f field) bool { return f.name == "after" })
		if after >= 0 && slices.ContainsFunc(top.fields, func(f field) bool { return f.name == "op" }) {
			s.Envelope, top = "debezium", nonNull(top.fields[after].shape)
		}
		s.shape(top)
	}
}

// KeySchema adds what the registered schema of the keys says.
func (s *Survey) KeySchema(w *Writer) {
	for _, f := range w.top.fields {
		s.keyField(f.name, shapeType(f.shape))
	}
}

func (s *Survey) keyField(name string, t row.Type) {
	if slices.Equal(s.Key, []string{"_id"}) || slices.Contains(s.Key, name) || strings.HasPrefix(name, "__dbz__") {
		return
	}
	if s.byName[name] != nil || s.note(name, nil, t) != nil {
		s.Key = append(s.Key, name)
	}
}

// RecordKey adds the key of the record whose value was added last. w is nil for a key without a schema.
func (s *Survey) RecordKey(w *Writer, key []byte) {
	d, _, err := s.open(w, key)
	if err == nil && d.hasFields() {
		_ = s.members(&d, func(_ *field, name string, v datum) error { s.keyField(name, typeOf(&v)); return nil })
		return
	}
	if len(s.last) == 0 {
		return
	}
	forms := []string{cmp.Or(text(&d), numberText(&d), string(bytes.Trim(key, `"`)))}
	// The key may also be a big-endian integer from Kafka's IntegerSerializer or LongSerializer.
	if len(key) == 4 || len(key) == 8 {
		n := int64(int8(key[0]))
		for _, b := range key[1:] {
			n = n<<8 | int64(b)
		}
		forms = append(forms, strconv.FormatInt(n, 10))
	}
	s.bare++
	for f, value := range s.last {
		if slices.Contains(forms, value) {
			f.equalKeys++
		}
	}
}

// BareKey returns the field that every key without fields equals, nil when there is none. some is false when there were no such keys.
func (s *Survey) BareKey() (f *Surveyed, some bool) {
	for _, f := range s.Fields {
		if s.bare > 0 && f.equalKeys == s.bare {
			return f, true
		}
	}
	return nil, s.bare > 0
}

func (s *Survey) shape(record *shape) {
	for i := range record.fields {
		s.note(record.fields[i].name, record.fields[i].aliases, shapeType(record.fields[i].shape))
	}
}

// note widens a field's type. It returns nil for a field that gets no column.
func (s *Survey) note(name string, aliases []string, t row.Type) *Surveyed {
	f := s.byName[name]
	for i := 0; f == nil && i < len(aliases); i++ {
		f = s.byName[aliases[i]]
	}
	if f == nil {
		if name == "__deleted" {
			return nil
		}
		if len(s.Fields) >= maxSurveyed {
			s.Overflowed = true
			return nil
		}
		f = &Surveyed{Name: strings.Clone(name)}
		s.byName[f.Name], s.Fields = f, append(s.Fields, f)
	}
	f.Type = wider(f.Type, t)
	return f
}

// wider returns a type that takes the values of both.
func wider(a, b row.Type) row.Type {
	if a.OID == 0 || b.OID == 0 || a == b {
		return cmp.Or(a, b)
	}
	for _, order := range [][]row.OID{{row.Int2, row.Int4, row.Int8, row.Float4, row.Float8, row.Numeric}, {row.Date, row.Timestamp, row.TimestampTZ}} {
		if i, j := slices.Index(order, a.OID), slices.Index(order, b.OID); i >= 0 && j >= 0 {
			if oid := order[max(i, j)]; oid != row.Float4 {
				return row.T(oid)
			}
			return row.T(row.Float8)
		}
	}
	needsJSONB := func(oid row.OID) bool { return oid == row.JSONB || oid == row.Bytea || row.IsArray(oid) }
	if needsJSONB(a.OID) || needsJSONB(b.OID) {
		return row.T(row.JSONB)
	}
	return row.T(row.Text)
}

func nonNull(s *shape) *shape {
	for _, b := range s.branches {
		if !s.several && b.kind != kindNull {
			return b
		}
	}
	return s
}

// maxPrecision is that of PostgreSQL's numeric(p,s).
const maxPrecision = 1000

// shapeType is the column type of a schema's type.
func shapeType(s *shape) (t row.Type) {
	switch {
	case s == nil || s.kind == kindNull:
		return t
	case s.meaning == decimal && isNumericModifier(s.precision, s.scale):
		return row.NumericType(s.precision, s.scale)
	case s.as != 0:
		return row.T(s.as)
	case s.kind == kindScalar:
		return row.T(s.oid)
	case s.kind == kindUnion:
		for _, b := range s.branches {
			t = wider(t, shapeType(b))
		}
		return t
	case s.kind == kindList:
		if e := shapeType(s.items); e.OID != row.JSONB && !row.IsArray(e.OID) {
			if info, ok := row.Info(e.OID); ok {
				return row.Type{OID: info.Array, Mod: e.Mod}
			}
		}
	}
	return row.T(row.JSONB)
}

// isNumericModifier reports whether a decimal's precision and scale can be declared as numeric(precision, scale).
func isNumericModifier(precision, scale int32) bool {
	return precision > 0 && precision <= maxPrecision && scale >= 0 && scale <= precision
}

var stringTypes = []struct {
	oid  row.OID
	form *regexp.Regexp
}{
	{row.Date, regexp.MustCompile(`^\d{4}-\d\d-\d\d$`)},
	{row.Timestamp, regexp.MustCompile(`^\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?$`)},
	{row.TimestampTZ, regexp.MustCompile(`^\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d(:?\d\d)?)$`)},
	{row.UUID, regexp.MustCompile(`^[0-9a-fA-F]{8}(-[0-9a-fA-F]{4}){3}-[0-9a-fA-F]{12}$`)},
}

// typeOf is the column type of one value.
func typeOf(d *datum) row.Type {
	switch {
	case d.shape != nil:
		return shapeType(d.shape)
	case d.isNull():
		return row.Type{}
	case d.isStructure():
		return row.T(row.JSONB)
	case d.kind == kindScalar:
		return row.T(d.oid)
	case d.kind == kindNumber:
		if _, err := strconv.ParseInt(view(d.raw), 10, 64); err == nil {
			return row.T(row.Int8)
		}
		return row.T(row.Numeric) // JSON's numbers are decimal
	}
	for _, t := range stringTypes {
		if s := text(d); t.form.MatchString(s) {
			if _, err := row.ParseText(row.T(t.oid), s); err == nil {
				return row.T(t.oid)
			}
		}
	}
	return row.T(row.Text)
}

var (
	// timeName matches a word of a time in snake or camel case: event_time and createdAt, but not timeout or update_count.
	timeName = regexp.MustCompile(`(?i:timestamp|(^|[^a-z])(time|date|datetime|epoch|ts|at)($|[^a-z]))|[a-z](Time|Date|Epoch|Ts|At)($|[^a-z])`)
	// unitSuffixes are how a name says its unit.
	unitSuffixes = map[string]*regexp.Regexp{
		"seconds":      regexp.MustCompile(`(?i:_(s|secs?|seconds))$|(Secs?|Seconds)$`),
		"milliseconds": regexp.MustCompile(`(?i:_(ms|millis))$|(Ms|Millis)$`),
		"microseconds": regexp.MustCompile(`(?i:_(us|micros))$|(Us|Micros)$`),
		"nanoseconds":  regexp.MustCompile(`(?i:_(ns|nanos))$|(Ns|Nanos)$`),
	}
)

// epochUnit guesses the unit of a field that is named like a time and holds a whole number. It is the unit in which the number lies between
// 2001 and 2286. The result is "" if there is none, or if the name ends in another unit.
func epochUnit(name string, d *datum) string {
	s := numberText(d)
	if d.meaning() != plain || !isDecimalText(s) || strings.ContainsAny(s, ".-") || !timeName.MatchString(name) {
		return ""
	}
	unit := map[int]string{10: "seconds", 13: "milliseconds", 16: "microseconds", 19: "nanoseconds"}[len(s)]
	for named, suffix := range unitSuffixes {
		if named != unit && suffix.MatchString(name) {
			return "" // a duration, such as response_time_ns
		}
	}
	return unit
}
