package iceberg

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"

	ice "github.com/apache/iceberg-go"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
)

// column is a visible column of a relation and its field.
type column struct {
	catalog.Column
	place int // in the relation's stored rows
	field ice.NestedField
	// fresh says that the table does not have the field yet, and retyped that it replaces one of another type.
	fresh, retyped bool
}

// layout is the schema that a table must have for a definition of its relation.
type layout []column

// layoutOf keeps the ids of the fields that still mean the same. ids are those of the relation's columns by place; nil: names decide.
func layoutOf(rel *catalog.Relation, current *ice.Schema, ids map[int]int, lastID int) (l layout) {
	for place, c := range rel.Columns {
		if c.Hidden {
			continue
		}
		old, found := current.FindFieldByID(ids[place])
		if ids == nil {
			i := slices.IndexFunc(current.Fields(), func(f ice.NestedField) bool { return f.Name == c.Name })
			if found = i >= 0; found {
				old = current.Field(i)
			}
		}
		f := ice.NestedField{ID: old.ID, Name: c.Name, Type: typeOf(c.Type), Doc: c.Comment}
		kept := found && holds(old.Type, f.Type)
		if !kept {
			lastID++
			f.ID = lastID
		}
		if list, ok := f.Type.(*ice.ListType); ok && kept {
			list.ElementID = old.Type.(*ice.ListType).ElementID
		} else if ok {
			lastID++
			list.ElementID = lastID
		}
		l = append(l, column{Column: c, place: place, field: f, fresh: !kept, retyped: found && !kept})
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
	renamed := slices.Clone(l)
	for i, c := range l {
		if !plainName.MatchString(c.Name) {
			renamed[i].field.Name = fmt.Sprint("_", c.field.ID)
		}
	}
	return renamed.schema(0)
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
	text := l.ids()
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
