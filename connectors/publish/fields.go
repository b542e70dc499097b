package publish

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/connectors/nested"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/schema"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file chooses the names, numbers and types of the fields in a published Avro or Protobuf schema. Old records stay in the topic, so a
// field must keep its meaning when columns are added, dropped, renamed or given another type. The choice therefore depends on all earlier
// versions of the schema's subject in the registry. A note is an annotation in a schema that names a field's column.

// field is a field of a published Avro record or Protobuf message.
type field struct {
	// column is the name of the column whose values the field has. noted says that the schema annotates the field with that name, which it
	// must if column differs from name.
	column, name string
	noted        bool
	// number is 0 in Avro, whose readers match fields by name.
	number int
	fieldType
	// isJSON says that the schema marks the field's strings as JSON.
	isJSON bool
}

// fieldType is the type of a field.
type fieldType struct {
	// typ describes the type, and is equal for equal types. It is "" for a type that only the registry can compare.
	typ string
	// logical is set in Avro. orText says that the field's union also has a textBranch, for the values that logical lacks.
	logical *nested.Type
	orText  bool
}

// matches reports whether a reader treats two fields as the same: by number in Protobuf, and by name in Avro.
func (f field) matches(other field) bool {
	return f.number == other.number && (f.number != 0 || f.name == other.name)
}

func (f field) isNoted() bool { return f.noted }

// language is what differs between the schemas of Avro and Protobuf.
type language struct {
	schemaType schema.Type
	typeOf     func(row.Type) fieldType
	// widens reports whether the values of one type can be read as another without changing their meaning.
	widens func(from, to fieldType) bool
	// keep returns the past type if that represents the values of the next one exactly, and otherwise the next.
	keep func(past, next fieldType) fieldType
	// write returns the schema of a topic's Key or Value, and read returns the fields of one.
	write func(topic, name string, fields []field) string
	read  func(s *schema.Schema, name string) []field
}

func (l *language) hasNumbers() bool { return l.schemaType == schema.Protobuf }

// pastField is a field of a subject's version.
type pastField struct {
	field
	version int32
	deleted bool
}

// history is the fields of all versions of a subject, from the newest version to the oldest, with the subject's compatibility level.
type history struct {
	*language
	fields []pastField
	level  schema.Level
}

// newest returns the fields of the newest version.
func (h *history) newest() (fields []field) {
	for _, past := range h.fields {
		if past.version == h.fields[0].version {
			fields = append(fields, past.field)
		}
	}
	return fields
}

// matching returns the past fields that a reader treats as the same field as f, the newest first.
func (h *history) matching(f field) (all []pastField) {
	for _, past := range h.fields {
		if past.matches(f) {
			all = append(all, past)
		}
	}
	return all
}

// misread returns the past fields whose values would get another meaning from the type of f. The registry cannot find these: it checks only
// that records can be decoded, and by default only the records of the newest version.
func (h *history) misread(f field) []pastField {
	all := h.matching(f)
	if len(all) > 0 && all[0].typ == f.typ {
		return nil // the type does not change now
	}
	forward := h.level == schema.Forward || h.level == schema.ForwardTransitive
	return slices.DeleteFunc(all, func(past pastField) bool {
		return past.typ == "" || past.typ == f.typ || h.widens(past.fieldType, f.fieldType) || forward && h.widens(f.fieldType, past.fieldType)
	})
}

// refusal returns a past field whose values f would misread, and which therefore forbids f. An operator can permit f by setting the
// compatibility level NONE, or by deleting the version.
func (h *history) refusal(f field) (_ pastField, refused bool) {
	for _, past := range h.misread(f) {
		if !past.deleted && h.level != schema.None {
			return past, true
		}
	}
	return pastField{}, false
}

func (h *history) refuses(f field) bool {
	_, refused := h.refusal(f)
	return refused
}

// keepWiderTypes gives each field whose new type would be refused its previous type, if that type can hold all the column's values.
func (h *history) keepWiderTypes(fields []field) {
	for i, f := range fields {
		if h.refuses(f) {
			fields[i].fieldType = h.keep(h.matching(f)[0].fieldType, f.fieldType)
		}
	}
}

// assignment finds the fields of some columns of a relation. A column keeps the name and the number that it has had in the subject, and a
// new column gets a name and a number that no other column has had.
type assignment struct {
	history
	relation *catalog.Relation
	// columns are indexes in relation.Columns. fields and inherited have an element for each of them.
	columns   []int
	fields    []field
	inherited []bool
}

// assignFields returns a field for each of the columns, which are indexes in rel.Columns.
func assignFields(h history, rel *catalog.Relation, columns []int) []field {
	a := &assignment{history: h, relation: rel, columns: columns, inherited: make([]bool, len(columns))}
	for _, i := range columns {
		a.fields = append(a.fields, field{column: rel.Columns[i].Name, fieldType: h.typeOf(rel.Columns[i].Type)})
	}
	a.inheritUnnoted()
	a.inheritByFormerName(true) // before another column can take the field along with the former name
	a.inheritByColumn(true)
	a.inheritByColumn(false)
	a.inheritByFormerName(false)
	if a.hasNumbers() {
		a.numberNewFields()
	}
	a.nameFields()
	return a.fields
}

// place returns the preferred field number of the nth column, which is the column's position in the relation, counted from 1.
func (a *assignment) place(n int) int { return a.columns[n] + 1 }

// inherit gives the nth column the number of a past field, and the given name. It does nothing if the column has inherited a field already,
// or if another column has that field.
func (a *assignment) inherit(n int, past field, name string) {
	if a.inherited[n] || slices.ContainsFunc(a.fields, past.matches) {
		return
	}
	f := a.fields[n]
	f.name, f.number = name, past.number
	if a.hasNumbers() && !a.refuses(f) && len(a.misread(f)) > 0 {
		return // a permitted change of type gets a new number, so that no reader mistakes the values
	}
	a.fields[n], a.inherited[n] = f, true
}

// inheritUnnoted matches columns with the fields of the newest version, if that version has no annotations (notes) of column names,
// although its fields may be named differently from their columns. Earlier releases wrote such versions, with the names and numbers that an
// empty history gives. If columns with colliding names have been added or dropped since, their names prove nothing, and they get new
// fields.
func (a *assignment) inheritUnnoted() {
	newest := a.newest()
	if len(newest) == 0 || slices.ContainsFunc(newest, field.isNoted) {
		return
	}
	plain := assignFields(history{language: a.language}, a.relation, a.columns)
	keepsPlaces := a.hasNumbers() && a.relation.IsTableOrStream()
	for n, f := range plain {
		for _, past := range newest {
			byPlace := keepsPlaces && past.number == f.number && past.stem() == avroName(f.column)
			byName := f.isNoted() && past.name == f.name && countAlike(newest, past) == countAlike(plain, f)
			if byName && keepsPlaces { // A column added after a drop has the dropped one's name, but not its position.
				byName = countAlike(plain, f) == 1 && !a.isPlaceOfDropped(past.number)
			}
			if (byPlace || byName) && !slices.ContainsFunc(a.matching(past), pastField.isNoted) {
				a.inherit(n, past, past.name)
			}
		}
	}
}

// stem returns a field's name without the suffix of its number, which is added to resolve a collision of names.
func (f field) stem() string { return strings.TrimSuffix(f.name, fmt.Sprint("_", f.number)) }

// fold removes underscores and case from a name, because the JSON name of a Protobuf field may lose them.
func fold(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "")) }

// countAlike counts the fields whose names may have collided with that of f.
func countAlike(fields []field, f field) (n int) {
	for _, other := range fields {
		if fold(other.stem()) == fold(f.stem()) {
			n++
		}
	}
	return n
}

// inheritByColumn gives each column the newest field that it has had. If atPlace is set, the field must have the column's type, and the
// column's position as its number. The reason is that where an earlier release has given a column several numbers, it has last written that
// number, which need not be in the newest version.
func (a *assignment) inheritByColumn(atPlace bool) {
	index := map[string]int{}
	for n, f := range a.fields {
		index[f.column] = n
	}
	for _, past := range a.history.fields {
		n, found := index[past.column]
		if !found || atPlace && (past.number != a.place(n) || past.typ != a.fields[n].typ) {
			continue
		}
		if !a.inherited[n] && !a.isOfAnotherColumn(n, past.field) {
			a.inherit(n, past.field, past.name)
		}
	}
}

// isOfAnotherColumn reports whether a past field, although it was written for the name of the nth column, now stands for another column.
func (a *assignment) isOfAnotherColumn(n int, past field) bool {
	if past.number == a.place(n) {
		return false
	}
	last := a.matching(past)[0].column
	if !a.hasNumbers() {
		return last != past.column
	}
	renamed := last != past.column && !slices.Contains(a.relation.Columns[a.columns[n]].Former, last)
	addedAgain := a.isPlaceOfDropped(past.number) && len(a.matching(field{number: a.place(n)})) == 0
	return renamed || addedAgain
}

func (a *assignment) isPlaceOfDropped(number int) bool {
	return number <= len(a.relation.Columns) && a.relation.Columns[number-1].Dropped
}

// inheritByFormerName lets a renamed column keep its number. With atPlace, that number must be the column's position, which proves that the
// field is its own.
func (a *assignment) inheritByFormerName(atPlace bool) {
	for n, i := range a.columns {
		former := a.relation.Columns[i].Former
		followsDropped := slices.ContainsFunc(a.relation.Columns[:i], func(c catalog.Column) bool { return c.Dropped })
		if followsDropped && len(a.matching(field{number: a.place(n)})) == 0 {
			continue // It may have been added under a dropped column's name.
		}
		for _, past := range a.history.fields {
			if past.number == 0 || atPlace && past.number != a.place(n) || !slices.Contains(former, past.column) {
				continue
			}
			if slices.Contains(former, a.matching(past.field)[0].column) {
				a.inherit(n, past.field, "")
			}
		}
	}
}

// Protobuf reserves these numbers for its implementations.
const firstReservedNumber, lastReservedNumber = 19000, 19999

// numberNewFields gives each field without a number its column's position or, if the subject has used that, the lowest number that is free.
func (a *assignment) numberNewFields() {
	used := map[int]bool{}
	for _, past := range a.history.fields {
		used[past.number] = true
	}
	for n := range a.fields {
		if a.fields[n].number == 0 && !used[a.place(n)] {
			a.fields[n].number, used[a.place(n)] = a.place(n), true
		}
	}
	next := 1
	for n := range a.fields {
		if a.fields[n].number != 0 {
			continue
		}
		for used[next] || next >= firstReservedNumber && next <= lastReservedNumber {
			next++
		}
		a.fields[n].number, used[next] = next, true
	}
}

// nameFields names the fields that have inherited no name. A name that is taken gets a suffix.
func (a *assignment) nameFields() {
	owners := map[string]string{} // the column for which each name is reserved
	if !a.hasNumbers() {
		for _, f := range a.fields {
			owners[f.column] = f.column
		}
	}
	for _, past := range slices.Backward(a.history.fields) {
		owners[past.name] = past.column
	}
	taken := map[string]bool{}
	name := func(f *field) {
		kept, suffix, key := f.name, "_", func() string { return f.name }
		if a.hasNumbers() {
			suffix, key = fmt.Sprint("_", f.number), func() string { return fold(f.name) }
		}
		if kept == "" {
			f.name = avroName(f.column)
		}
		for taken[key()] || f.name != kept && owners[f.name] != "" && owners[f.name] != f.column {
			f.name += suffix
		}
		taken[key()], f.noted = true, f.name != f.column
	}
	var unnamed []*field
	for n := range a.fields {
		if f := &a.fields[n]; f.name == "" {
			unnamed = append(unnamed, f)
		} else {
			name(f)
		}
	}
	for _, f := range unnamed {
		name(f)
	}
}
