package catalog

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
)

// UserType is a type that a user made: an enum, a domain or a composite type. Its id is its OID.
type UserType struct {
	ID delta.RelationID `json:"-"`
	// Database is the type's database, or 0 for DatabaseName.
	Database delta.RelationID `json:"database,omitempty"`
	Schema   string           `json:"schema"`
	Name     string           `json:"name"`
	Comment  string           `json:"comment,omitempty"`
	// Labels are those of an enum, in their order.
	Labels []row.Label `json:"labels,omitempty"`
	// Fields are those of a composite type, and nil for any other.
	Fields []row.Field `json:"fields,omitzero"`
	// Domain is set for a domain.
	Domain *Domain `json:"domain,omitempty"`
	// StoredName is an enum's name before its first rename: see row.Enum.
	StoredName string `json:"stored_name,omitempty"`
	// Locale is set for a collation, which is stored like a domain of text but is not a type: see collation.go.
	Locale string `json:"locale,omitempty"`
	Access

	enum *row.Enum // set by the snapshot
}

// Type is the type of its values.
func (t *UserType) Type() row.Type {
	if t.Domain != nil {
		return t.Domain.Base
	}
	if t.IsComposite() {
		return row.CompositeOf(t.OID(), t.Name, t.Fields)
	}
	return t.enum.Type()
}

// EnumType returns an enum, even a dropped one, as a type without privileges or a schema. It returns nil if there is no such enum.
func (e Enums) EnumType(oid row.OID) *UserType {
	enum := e.Lookup(oid)
	if enum == nil {
		return nil
	}
	return &UserType{ID: delta.RelationID(oid), Name: enum.Name, Labels: enum.Labels, enum: enum}
}

// Domain is a base type with constraints. A column of a domain has the type Base, and a copy of the domain's constraints.
type Domain struct {
	Base row.Type `json:"base"`
	// Of is the domain on which this domain is based, if any. Checks and NotNull include the constraints of Of.
	Of      delta.RelationID `json:"of,omitempty"`
	NotNull bool             `json:"not_null,omitempty"`
	// InheritsNotNull is set if only Of has declared NotNull, which therefore ends when Of drops it.
	InheritsNotNull bool `json:"inherits_not_null,omitempty"`
	// Default and Const are as in Column.
	Default string  `json:"default,omitempty"`
	Const   *string `json:"const,omitempty"`
	// Collation is the collation of a column of the domain that specifies none.
	Collation string `json:"collation,omitempty"`
	// Checks are evaluated on a row with one column, named value.
	Checks []Check `json:"checks,omitempty"`
}

// OID is the type's OID.
func (t *UserType) OID() row.OID { return row.OID(t.ID) }

// Word returns the noun that messages use for the type.
func (t *UserType) Word() string {
	if t.Locale != "" {
		return "collation"
	}
	if t.Domain != nil {
		return "domain"
	}
	return "type"
}

// applyType applies the record of a type to s, which must be the caller's own copy.
func (s *Snapshot) applyType(r *Record) {
	s.types = maps.Clone(s.types)
	if s.types == nil {
		s.types = map[delta.RelationID]*UserType{}
	}
	if r.Dropped {
		delete(s.types, r.ID)
		return
	}
	s.types[r.ID] = r.Type
	if r.Type.Domain != nil {
		s.enums.bindDomain(r.Type)
		return
	}
	r.Type.ID = r.ID
	if r.Type.IsComposite() { // the id of its pg_class entry comes from the catalog's counter
		s.nextID = max(s.nextID, delta.RelationID(row.CompositeClass(r.Type.OID()))+1)
		return
	}
	s.applyEnum(r.Type, r.Version)
}

// Types lists the types that users made, by id.
func (s *Snapshot) Types() []*UserType {
	return slices.DeleteFunc(s.TypesAndCollations(), func(t *UserType) bool { return t.Locale != "" })
}

// TypesAndCollations lists the types and collations that users created, by id.
func (s *Snapshot) TypesAndCollations() []*UserType {
	list := slices.SortedFunc(maps.Values(s.types), func(a, b *UserType) int { return int(int64(a.ID) - int64(b.ID)) })
	if s.scoped {
		list = slices.DeleteFunc(list, func(t *UserType) bool { return t.Database != s.database })
	}
	return list
}

// Type finds a user's type by schema and name.
func (s *Snapshot) Type(schema, name string) (*UserType, bool) {
	for _, t := range s.types {
		if t.Name == name && t.Schema == schema && t.Database == s.database && t.Locale == "" {
			return t, true
		}
	}
	return nil, false
}

// TypeByID finds a user's type by its OID.
func (s *Snapshot) TypeByID(oid row.OID) (*UserType, bool) {
	t, ok := s.types[delta.RelationID(oid)]
	return t, ok
}

// ColumnDomain is a column's copy of its domain's name and constraints.
type ColumnDomain struct {
	ID      delta.RelationID `json:"id"`
	Name    string           `json:"name"`
	NotNull bool             `json:"not_null,omitempty"`
	Checks  []Check          `json:"checks,omitempty"`
	// Default says that the column's default is the domain's.
	Default bool `json:"default,omitempty"`
	// NullDefault is set when the column says DEFAULT NULL, which overrides the domain's default.
	NullDefault bool `json:"null_default,omitempty"`
}

// DomainID returns the OID for a new domain, made from 29 random bits.
func DomainID(random uint32) delta.RelationID { return 1<<29 | delta.RelationID(random&(1<<29-1)) }

// AdmitsTheSame reports whether two versions of a type have as many labels, and the same constraints.
func (t *UserType) AdmitsTheSame(next *UserType) bool {
	if t.Domain == nil {
		return len(t.Labels) == len(next.Labels)
	}
	sameCondition := func(a, b Check) bool { return a.Expr == b.Expr }
	return t.Domain.NotNull == next.Domain.NotNull && slices.EqualFunc(t.Domain.Checks, next.Domain.Checks, sameCondition)
}

// NamedAs returns a copy of a type with the names that it and its labels had in an earlier version.
func (t *UserType) NamedAs(earlier *UserType) *UserType {
	named := *t
	named.Schema, named.Name, named.Labels = earlier.Schema, earlier.Name, slices.Clone(t.Labels)
	for _, was := range earlier.Labels {
		if i := slices.IndexFunc(named.Labels, func(l row.Label) bool { return l.Number == was.Number }); i >= 0 {
			named.Labels[i].Name = was.Name
		}
	}
	return &named
}

// RenamedSince returns the earlier versions of the types that have got other names, or other names for their labels.
func (s *Snapshot) RenamedSince(earlier *Snapshot) map[delta.RelationID]*UserType {
	renamed := maps.Clone(earlier.types)
	maps.DeleteFunc(renamed, func(id delta.RelationID, was *UserType) bool {
		is := s.types[id]
		return is == nil || is.Schema == was.Schema && is.Name == was.Name && !hasChangedLabel(was.Labels, is.Labels)
	})
	return renamed
}
