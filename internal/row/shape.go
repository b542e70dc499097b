package row

import (
	"encoding/json"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"weak"
)

// The type of a record has its fields, and so has the type of an array of records. Where records of different fields meet in one column,
// as in a UNION, the column's type has none, and each value names its own: see WithOwnFields.

// Field is one field of a record.
type Field struct {
	Name string `json:"name"`
	Type Type   `json:"type"`
	// Collation is that of a text or an array of texts; "" is the default.
	Collation string `json:"collation,omitempty"`
	// Added is set for an attribute that a composite type has gained while it was in use: see added.go.
	Added bool `json:"added,omitempty"`
}

// shape is the fields of a record type. Shapes are interned, so types compare with ==.
type shape struct {
	id     int64
	fields []Field
	// relation is set for the row type of a table or view, and for a composite type.
	relation bool
	// composite is set for a type that has a name.
	composite compositeName
	// depth and the flags summarize the fields at all levels, which may share shapes and so be too many to visit.
	depth                                int
	enums, arrays, collated, open, added bool
}

// opaque is the shape of a column of records that an earlier release stored without their fields. Its values are texts.
var opaque = &shape{}

var shapes = struct {
	sync.RWMutex
	byKey map[string]weak.Pointer[shape]
	byID  map[int64]weak.Pointer[shape]
	last  int64
}{byKey: map[string]weak.Pointer[shape]{}, byID: map[int64]weak.Pointer[shape]{}}

// RecordOf returns the type of an anonymous record.
func RecordOf(fields []Field) Type {
	return Type{OID: Record, shape: intern(fields, false, compositeName{})}
}

// RelationRecordOf returns the type of a whole row of a table or view, which PostgreSQL would name after the relation.
func RelationRecordOf(fields []Field) Type {
	return Type{OID: Record, shape: intern(fields, true, compositeName{})}
}

func intern(fields []Field, relation bool, composite compositeName) *shape {
	s := &shape{fields: slices.Clone(fields), relation: relation, composite: composite, depth: 1}
	text := fmt.Appendf(nil, "%t %d %q", relation, composite.OID, composite.Name)
	for _, f := range fields {
		text = fmt.Appendf(text, " %q %d %d %p %p %q %t", f.Name, f.Type.OID, f.Type.Mod, f.Type.enum, f.Type.shape, f.Collation, f.Added)
		s.depth = max(s.depth, f.Type.Nesting()+1)
		s.enums = s.enums || f.Type.EnumOID() != 0 || f.Type.hasEnumField()
		s.arrays = s.arrays || KindOf(f.Type.OID) == KindList || f.Type.shape != nil && f.Type.shape.arrays
		s.collated = s.collated || f.Collation != "" || f.Type.HasCollatedField()
		s.open = s.open || f.Type.Open()
		s.added = s.added || f.Added || f.Type.HasAddedField()
	}
	key := string(text)
	shapes.Lock()
	defer shapes.Unlock()
	if known := shapes.byKey[key].Value(); known != nil {
		return known
	}
	shapes.last++
	s.id = shapes.last
	p := weak.Make(s)
	shapes.byKey[key], shapes.byID[s.id] = p, p
	runtime.AddCleanup(s, func(id int64) {
		shapes.Lock()
		defer shapes.Unlock()
		delete(shapes.byID, id)
		if shapes.byKey[key] == p {
			delete(shapes.byKey, key)
		}
	}, s.id)
	return s
}

// HoldsRecords reports whether t is a record or an array of records.
func (t Type) HoldsRecords() bool { return t.OID == Record || t.OID == RecordArray }

// Fields returns the fields of a record type, or of the elements of an array of records. They must not be changed.
func (t Type) Fields() (fields []Field, known bool) {
	if t.shape == nil || t.shape == opaque {
		return nil, false
	}
	return t.shape.fields, true
}

// OfRelation reports whether t, or its element, is from RelationRecordOf.
func (t Type) OfRelation() bool { return t.shape != nil && t.shape.relation }

// Open reports whether t holds records, at any level, whose fields only the values know.
func (t Type) Open() bool { return t.HoldsRecords() && (t.shape == nil || t.shape.open) }

// Nesting is the number of levels of records in t.
func (t Type) Nesting() int {
	if t.shape == nil {
		return 0
	}
	return t.shape.depth
}

// HasCollatedField reports whether a field, at any level, has a collation.
func (t Type) HasCollatedField() bool { return t.shape != nil && t.shape.collated }

// hasEnumField reports whether t has a field of an enum type, at any level.
func (t Type) hasEnumField() bool { return t.shape != nil && t.shape.enums }

// SameFields reports whether two types have the same fields, or both have none.
func (t Type) SameFields(other Type) bool {
	a, b := t.shape, other.shape
	if a == b || a == nil || b == nil {
		return a == b
	}
	// Shapes are interned, so two of them can describe one type only through versions of an enum or of a named composite type.
	mayBeVersions := a.enums && b.enums || a.composite.OID != 0
	if !mayBeVersions || a.relation != b.relation || a.composite.OID != b.composite.OID {
		return false
	}
	return slices.EqualFunc(a.fields, b.fields, func(x, y Field) bool {
		return x.Name == y.Name && x.Collation == y.Collation && x.Type.Same(y.Type)
	})
}

// MapEnums returns t with f applied to each enum or array of enums that t is or has as a field.
func (t Type) MapEnums(f func(Type) Type) Type {
	switch {
	case t.EnumOID() != 0:
		return f(t)
	case !t.hasEnumField():
		return t
	}
	fields := slices.Clone(t.shape.fields)
	for i := range fields {
		fields[i].Type = fields[i].Type.MapEnums(f)
	}
	t.shape = intern(fields, t.shape.relation, t.shape.composite)
	return t
}

// AppendEnums appends each enum or array of enums that t is or has as a field.
func (t Type) AppendEnums(list []Type) []Type {
	if t.EnumOID() != 0 {
		return append(list, t)
	}
	if t.hasEnumField() {
		for _, f := range t.shape.fields {
			list = f.Type.AppendEnums(list)
		}
	}
	return list
}

// UsesEnum reports whether t is the enum or an array of it, or has such a field.
func (t Type) UsesEnum(oid OID) bool {
	if t.EnumOID() == oid {
		return true
	}
	return t.hasEnumField() && slices.ContainsFunc(t.shape.fields, func(f Field) bool { return f.Type.UsesEnum(oid) })
}

// WithOwnFields returns v, a record of type t, with the id of t's fields in it, so that FieldsOf finds them without t. The id is valid only
// in this process, and while t is in use.
func WithOwnFields(t Type, v Value) Value {
	if v.kind == KindRecord && t.shape != nil {
		v.n = t.shape.id
	}
	return v
}

// FieldsOf returns one Field for each field of v, a record of type t. Fields that neither knows have the widest type of their kind.
func FieldsOf(t Type, v Value) []Field {
	s := t.shape
	if v.n != 0 {
		shapes.RLock()
		s = shapes.byID[v.n].Value()
		shapes.RUnlock()
	}
	if s != nil && len(s.fields) == len(v.List()) {
		return s.fields
	}
	fields := make([]Field, len(v.List()))
	for i, x := range v.List() {
		fields[i] = Field{Name: FieldName(i), Type: x.Type()}
	}
	return fields
}

// FieldName is the name of field i of ROW(...).
func FieldName(i int) string { return "f" + strconv.Itoa(i+1) }

// storedType is a Type as the catalog stores it.
type storedType struct {
	OID       OID
	Mod       int32
	Fields    []Field       `json:",omitzero"`
	Relation  bool          `json:",omitempty"`
	Composite compositeName `json:",omitzero"`
}

// MarshalJSON writes the type with its fields.
func (t Type) MarshalJSON() ([]byte, error) {
	s := storedType{OID: t.OID, Mod: t.Mod, Relation: t.OfRelation()}
	if fields, known := t.Fields(); known {
		s.Fields, s.Composite = append([]Field{}, fields...), t.shape.composite
	}
	return json.Marshal(s)
}

// UnmarshalJSON is the inverse of MarshalJSON. Enums are not bound.
func (t *Type) UnmarshalJSON(b []byte) error {
	var s storedType
	if err := json.Unmarshal(b, &s); err != nil {
		return err
	}
	*t = (Type{OID: s.OID, Mod: s.Mod})
	switch {
	case s.Fields != nil:
		t.shape = intern(s.Fields, s.Relation, s.Composite)
	case t.HoldsRecords():
		t.shape = opaque
	}
	return nil
}
