package catalog

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
)

// This file resolves the OIDs of composite types: those of CREATE TYPE … AS, and the row types of relations. A row type's OID is computed
// from its relation's OID. The OID of a composite type or an enum is even, and the next odd number is its array type.

// IsComposite reports whether the type was created by CREATE TYPE … AS (…).
func (t *UserType) IsComposite() bool { return t.Fields != nil }

// RowType returns the composite type of the relation's visible columns.
func (r *Relation) RowType() row.Type {
	var fields []row.Field
	for i := range r.Columns {
		if c := &r.Columns[i]; !c.Hidden {
			fields = append(fields, row.Field{Name: c.Name, Type: c.Type, Collation: c.Collation})
		}
	}
	return row.CompositeOf(row.CompositeOID(uint32(r.OID())), r.Name, fields)
}

// HasRowType reports whether the relation's name is also that of a type.
func (r *Relation) HasRowType() bool {
	return r.Kind != Sequence && r.Kind != Rejected && r.Kind != Raw
}

// RelationOfType returns the relation whose row type, or the array of whose row type, has the OID. It returns nil if there is none. A table
// that got another OID when an earlier release rewrote it is also returned for its earlier row types, which stored routines may have.
func (s *Snapshot) RelationOfType(oid TypeRef) *Relation {
	for id := delta.RelationID(row.CompositeClass(oid)); id != 0; id = s.successors.at(id) {
		if r, ok := s.ByOID(id); ok {
			return r
		}
	}
	return nil
}

// UserTypeOf returns the user-defined type that has the OID, or whose array type has it. It returns nil if there is none.
func (s *Snapshot) UserTypeOf(oid TypeRef) *UserType {
	if row.CompositeClass(oid) != 0 || row.T(oid).EnumOID() != 0 {
		oid &^= 1
	}
	return s.types[delta.RelationID(oid)]
}

// ResolveType returns the type of the values of a type of pg_type. For a domain that is its base type.
func (s *Snapshot) ResolveType(oid TypeRef) row.Type {
	var t row.Type
	if u := s.UserTypeOf(oid); u != nil {
		t = s.enums.Bind(u.Type())
		if u.Domain != nil {
			return t
		}
	} else if r := s.RelationOfType(oid); r != nil {
		t = r.RowType()
	} else {
		return row.T(oid)
	}
	if oid&1 == 1 {
		return t.Array()
	}
	return t
}

// CurrentType returns the present OID of a type. It differs from oid only for the row type, or its array, of a relation that an earlier
// release has rewritten.
func (s *Snapshot) CurrentType(oid TypeRef) TypeRef {
	if r := s.RelationOfType(oid); r != nil {
		return row.CompositeOID(uint32(r.OID())) | oid&1
	}
	return oid
}
