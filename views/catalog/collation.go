package catalog

import (
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
)

// A user's collation is stored as a UserType with a Locale. It therefore has an owner, a schema and a history like a type, but its name
// does not conflict with the names of types. Columns, plans and stored expressions refer to it as "LOCALE@ID", which says how to sort
// without a catalog.

// NewCollation returns the definition of a collation.
func NewCollation(schema, name, locale string) *UserType {
	return &UserType{Schema: schema, Name: name, Locale: locale, Domain: &Domain{Base: row.T(row.Text)}}
}

// CollationName is how columns and plans spell a user's collation.
func (t *UserType) CollationName() string {
	return t.Locale + "@" + strconv.FormatUint(uint64(t.ID), 10)
}

// CollationID returns the id in a CollationName; 0 for a built-in collation.
func CollationID(name string) delta.RelationID {
	_, id, _ := strings.Cut(name, "@")
	n, err := strconv.ParseUint(id, 10, 32)
	if err != nil {
		return 0
	}
	return delta.RelationID(n)
}

// Collation finds a user's collation by schema and name.
func (s *Snapshot) Collation(schema, name string) (*UserType, bool) {
	for _, t := range s.types {
		if t.Name == name && t.Schema == schema && t.Database == s.database && t.Locale != "" {
			return t, true
		}
	}
	return nil, false
}

// CollationOf finds a user's collation by its CollationName.
func (s *Snapshot) CollationOf(name string) (*UserType, bool) {
	t, ok := s.types[CollationID(name)]
	return t, ok && t.CollationName() == name
}

// CollationPath returns the schema and name by which SQL knows a column's collation.
func (s *Snapshot) CollationPath(name string) (schema, bare string) {
	if t, ok := s.CollationOf(name); ok {
		return t.Schema, t.Name
	}
	return "pg_catalog", name
}

// Class is "collation" or "type", as messages about dependencies say.
func (t *UserType) Class() string {
	if t.Locale != "" {
		return "collation"
	}
	return "type"
}
