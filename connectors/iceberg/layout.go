package iceberg

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"

	ice "github.com/apache/iceberg-go"

	"github.com/miracledb/miracledb/connectors/nested"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// column is a visible column of a relation and its field.
type column struct {
	catalog.Column
	place   int // in the relation's stored rows
	logical *nested.Type
	field   ice.NestedField
	// fresh says that the table does not have the field yet, and retyped that it replaces one of another type.
	fresh, retyped bool
}

// layout is the schema that a table must have for a definition of its relation.
type layout []column

// layoutOf keeps the ids of the fields that still mean the same. ids are those of the relation's columns by place; nil: names decide.
// properties are the table's.
func layoutOf(rel *catalog.Relation, properties ice.Properties, current *ice.Schema, ids map[int]int, lastID int) (l layout) {
	for place, c := range rel.Columns {
		if c.Hidden {
			continue
		}
		old, _ := current.FindFieldByID(ids[place])
		if ids == nil {
			old = findField(current.Fields(), c.Name)
		}
		logical := logicalType(c.Type, properties[structsProperty] == "true")
		retyped := old.Type != nil && !holds(old.Type, logical)
		if retyped {
			old = ice.NestedField{}
		}
		f := fieldOf(c.Name, logical, old, &lastID)
		f.Doc = c.Comment
		l = append(l, column{Column: c, place: place, logical: logical, field: f, fresh: old.Type == nil, retyped: retyped})
	}
	return l
}

func (l layout) schema(id int) *ice.Schema {
	fields := make([]ice.NestedField, len(l))
	for i, c := range l {
		fields[i] = c.field
	}
	return ice.NewSchema(id, fields...)
}

var plainName = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_]*$`)

// fileSchema is the schema inside data files. Readers go by field id, and the library's statistics need names without punctuation.
func (l layout) fileSchema() *ice.Schema {
	return ice.NewSchema(0, withPlainNames(l.schema(0).Fields())...)
}

func withPlainNames(fields []ice.NestedField) []ice.NestedField {
	fields = slices.Clone(fields)
	for i, f := range fields {
		if !plainName.MatchString(f.Name) {
			fields[i].Name = fmt.Sprint("_", f.ID)
		}
		switch t := f.Type.(type) {
		case *ice.ListType:
			fields[i].Type = &ice.ListType{ElementID: t.ElementID, Element: withPlainNames([]ice.NestedField{t.ElementField()})[0].Type}
		case *ice.StructType:
			fields[i].Type = &ice.StructType{FieldList: withPlainNames(t.FieldList)}
		}
	}
	return fields
}

// ids is the value of fieldsProperty.
func (l layout) ids() string {
	ids := map[int]int{}
	for _, c := range l {
		ids[c.place] = c.field.ID
	}
	text, _ := json.Marshal(ids) // numbers only
	return string(text)
}

// signature differs between two layouts unless a mirror's files and index serve both.
func (l layout) signature() string {
	text := l.ids() + l.renamedLabels()
	for _, c := range l {
		if c.Type.HasAddedField() {
			text += fmt.Sprintf(" %d:%d", c.place, countAttributes(c.Type))
		}
	}
	return text
}

func countAttributes(t row.Type) (n int) {
	fields, _ := t.Fields()
	for _, f := range fields {
		n += 1 + countAttributes(f.Type)
	}
	return n
}

// renamedLabels lists the present names of the enum labels that have had others.
func (l layout) renamedLabels() (text string) {
	for _, c := range l {
		c.Type.MapEnums(func(t row.Type) row.Type {
			if e := t.Enum(); e != nil {
				for _, label := range e.Labels {
					if len(label.Former) > 0 {
						text += fmt.Sprintf(" %d=%q", label.Number, label.Name)
					}
				}
			}
			return t
		})
	}
	return text
}
