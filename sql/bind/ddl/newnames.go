package ddl

import (
	"strconv"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// findIndex finds an index by name along the search path.
func (a *checker) findIndex(schema, name string) (ref plan.IndexRef, ok bool) {
	for _, s := range a.Schemas(schema) {
		for r := range a.o.Catalog.Naming(s, name) {
			if r.KeyName == name && !r.HasHiddenKey() {
				return plan.IndexRef{Table: r, Index: catalog.Index{ID: r.KeyID, Name: r.KeyName, Columns: r.Key, Unique: true, Constraint: true}}, true
			}
			for _, x := range r.Indexes {
				if x.Name == name {
					return plan.IndexRef{Table: r, Index: x}, true
				}
			}
		}
	}
	return plan.IndexRef{}, false
}

// creation returns the schema that a new object goes to.
//
// Errors: 3F000 when there is none, 42501 for the system's.
func (a *checker) creation(rv *pg.RangeVar) (string, error) {
	schema := rv.Schemaname
	if schema == "" && len(a.o.SearchPath) > 0 {
		schema = a.o.SearchPath[0]
	}
	isTemporary, isUnlogged := rv.Relpersistence == "t", rv.Relpersistence == "u"
	if isTemporary || schema == catalog.TemporarySchema {
		switch {
		case isUnlogged:
			return "", errs.SQL(codes.InvalidTableDefinition, "only temporary relations may be created in temporary schemas").At(a.pos(rv.Location))
		case rv.Schemaname != "" && rv.Schemaname != catalog.TemporarySchema:
			return "", errs.SQL(codes.InvalidTableDefinition, "cannot create temporary relation in non-temporary schema").At(a.pos(rv.Location))
		}
		return catalog.TemporarySchema, a.databaseAllows(catalog.Temporary, "permission denied to create temporary tables in database %q")
	}
	if rv.Schemaname != "" {
		if _, ok := a.o.Catalog.Namespace(rv.Schemaname); !ok {
			return "", errs.SQL(codes.InvalidSchemaName, "schema %q does not exist", rv.Schemaname).At(a.pos(rv.Location))
		}
		if err := a.userSchema(rv.Schemaname, rv.Relname); err != nil {
			return "", err
		}
		return rv.Schemaname, a.st.At(rv.Location, a.SchemaAllows(rv.Schemaname, catalog.Create))
	}
	for _, s := range a.Path() {
		if _, ok := a.o.Catalog.Namespace(s); ok {
			if err := a.userSchema(s, rv.Relname); err != nil {
				return "", err
			}
			return s, a.st.At(rv.Location, a.SchemaAllows(s, catalog.Create))
		}
	}
	return "", errs.SQL(codes.InvalidSchemaName, "no schema has been selected to create in").At(a.pos(rv.Location))
}

// mayMoveTo checks the target of SET SCHEMA for an object of this name.
func (a *checker) mayMoveTo(schema, name string) error {
	if err := a.SchemaExists(schema); err != nil {
		return err
	}
	if err := a.userSchema(schema, name); err != nil {
		return err
	}
	return a.SchemaAllows(schema, catalog.Create)
}

func (a *checker) userSchema(schema, name string) error {
	if schema == "pg_catalog" || schema == "information_schema" {
		return errs.SQL(codes.InsufficientPrivilege, "permission denied to create \"%s.%s\"", schema, name).
			WithDetail("System catalog modifications are currently disallowed.")
	}
	return nil
}

// nameBytes is the length of PostgreSQL's names (NAMEDATALEN - 1).
const nameBytes = 63

// objectName joins names and a label as PostgreSQL's makeObjectName does, cutting the longer one until it fits.
func objectName(name1, name2, label string) string {
	over := 0 // the bytes of the label and the underscores
	if name2 != "" {
		over++
	}
	if label != "" {
		over += len(label) + 1
	}
	n1, n2 := len(name1), len(name2)
	for n1+n2 > nameBytes-over {
		if n1 > n2 {
			n1--
		} else {
			n2--
		}
	}
	parts := []string{row.Clip(name1, n1)}
	if name2 != "" {
		parts = append(parts, row.Clip(name2, n2))
	}
	if label != "" {
		parts = append(parts, label)
	}
	return strings.Join(parts, "_")
}

// chooseName makes a name that is not taken: the label gets a number when it is.
func chooseName(name1, name2, label string, taken func(string) bool) string {
	for i := 0; ; i++ {
		l := label
		if i > 0 {
			l += strconv.Itoa(i)
		}
		if n := objectName(name1, name2, l); !taken(n) {
			return n
		}
	}
}

// indexAddition joins column names as in an index's name (ChooseIndexNameAddition).
func indexAddition(columns []string) string {
	b := ""
	for i, c := range columns {
		if i > 0 {
			b += "_"
		}
		b += c
		if len(b) >= nameBytes+1 {
			break
		}
	}
	return row.Clip(b, 2*(nameBytes+1)-1)
}

// relationTaken reports whether a schema has a relation or index of the name.
func (a *checker) relationTaken(schema, name string) bool {
	if _, ok := a.o.Catalog.Lookup(schema, name); ok {
		return true
	}
	_, ok := a.findIndex(schema, name)
	return ok
}

// constraintTaken reports whether a relation of the schema has a constraint of the name.
func (a *checker) constraintTaken(schema, name string) bool {
	for r := range a.o.Catalog.Naming(schema, name) {
		if constraintOf(r, name) {
			return true
		}
	}
	return false
}

func constraintOf(r *catalog.Relation, name string) bool {
	if r.KeyName == name && !r.HasHiddenKey() && r.Keyed() {
		return true
	}
	for _, x := range r.Indexes {
		if x.Constraint && x.Name == name {
			return true
		}
	}
	for _, c := range r.Checks {
		if c.Name == name {
			return true
		}
	}
	for _, f := range r.ForeignKeys {
		if f.Name == name {
			return true
		}
	}
	return false
}

// objectWord returns an object type as a command tag names it, or "" for any type but relations, indexes and schemas.
func objectWord(t pg.ObjectType) string {
	switch t {
	case pg.ObjectType_OBJECT_TABLE:
		return "TABLE"
	case pg.ObjectType_OBJECT_VIEW:
		return "VIEW"
	case pg.ObjectType_OBJECT_MATVIEW:
		return "MATERIALIZED VIEW"
	case pg.ObjectType_OBJECT_INDEX:
		return "INDEX"
	case pg.ObjectType_OBJECT_SCHEMA:
		return "SCHEMA"
	case pg.ObjectType_OBJECT_SEQUENCE:
		return "SEQUENCE"
	}
	return ""
}
