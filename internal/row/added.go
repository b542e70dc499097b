package row

import "slices"

// A composite type can gain attributes while its values are stored, and those values stay as they are. An encoded row from before then has
// too few fields, which Widen supplies. The stored text of a value leaves out the added attributes at its end that are NULL, so that equal
// values have the same text in the column store, whenever they were written.

// HasAddedField reports whether a field, at any level, is Added.
func (t Type) HasAddedField() bool { return t.shape != nil && t.shape.added }

// UsesComposite reports whether t is the composite type or an array of it, or has such a field.
func (t Type) UsesComposite(oid OID) bool {
	fields, _ := t.Fields()
	return t.Composite() == oid || slices.ContainsFunc(fields, func(f Field) bool { return f.Type.UsesComposite(oid) })
}

// WithAttributes returns t with other fields in a composite type, wherever t has that.
func (t Type) WithAttributes(oid OID, fields []Field) Type {
	if !t.UsesComposite(oid) {
		return t
	}
	if t.Composite() != oid {
		attributes := fields
		fields = slices.Clone(t.shape.fields)
		for i := range fields {
			fields[i].Type = fields[i].Type.WithAttributes(oid, attributes)
		}
	}
	t.shape = intern(fields, t.shape.relation, t.shape.composite)
	return t
}

// Widen returns a value with NULL in the attributes that its type has gained since it was written. v is not changed.
func Widen(t Type, v Value) Value {
	if !t.HasAddedField() || v.kind != KindRecord && v.kind != KindList {
		return v
	}
	var list []Value
	if v.kind == KindList { // Its elements are records, or lists in an array of several dimensions.
		list = make([]Value, len(v.List()))
		for i, element := range v.List() {
			list[i] = Widen(t, element)
		}
	} else {
		list = make([]Value, len(t.shape.fields))
		for i := range copy(list, v.List()) {
			list[i] = Widen(t.shape.fields[i].Type, list[i])
		}
	}
	v.list = &list
	return v
}

// storedFields returns the fields of a record that its stored text has.
func storedFields(fields []Field, v Value) []Field {
	for n := len(fields); n > 0 && fields[n-1].Added && v.List()[n-1].IsNull(); n-- {
		fields = fields[:n-1]
	}
	return fields
}
