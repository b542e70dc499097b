package ddl

import (
	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// mayTakeName checks a new name for a relation. If the name is that of a raw topic, which no table describes, the role must be allowed to
// take that topic over.
func (a *checker) mayTakeName(schema, name string) error {
	if r, ok := a.o.Catalog.Lookup(schema, name); ok && r.Kind == catalog.Raw && a.o.As != nil {
		return a.o.As.MayTakeOver(a.o.Catalog, r.TopicName, r)
	}
	return nil
}

// owned fails unless a relation is the role's own.
func (a *checker) owned(r *catalog.Relation) error {
	if r == nil || a.mayChange(&r.Access) {
		return nil
	}
	return notOwner(bind.KindWord(r), r.Name)
}

func notOwner(kind, name string) error {
	return errs.SQL(codes.InsufficientPrivilege, "must be owner of %s %s", kind, name)
}

func (a *checker) mayChange(of *catalog.Access) bool { return a.o.As == nil || a.o.As.Owns(of) }

// ownedIn reports whether the role owns an object or its schema. Either owner may drop the object.
func (a *checker) ownedIn(schema string, of *catalog.Access) bool {
	if a.mayChange(of) {
		return true
	}
	ns, ok := a.o.Catalog.Namespace(schema)
	return ok && a.o.As.Owns(&ns.Access)
}

// databaseAllows fails if the role lacks a privilege on the current database. format is the message, and takes the database's name.
func (a *checker) databaseAllows(right catalog.Right, format string) error {
	if d := a.o.Catalog.OwnDatabase(); a.o.As != nil && !a.o.As.Super && d != nil && !a.o.As.May(&d.Access, catalog.ClassDatabase, right) {
		return errs.SQL(codes.InsufficientPrivilege, format, d.Name)
	}
	return nil
}

// roleSpec converts a role as a statement names it.
func roleSpec(r *pg.RoleSpec) plan.RoleName {
	switch r.GetRoletype() {
	case pg.RoleSpecType_ROLESPEC_CURRENT_ROLE, pg.RoleSpecType_ROLESPEC_CURRENT_USER:
		return plan.RoleName{Current: true}
	case pg.RoleSpecType_ROLESPEC_SESSION_USER:
		return plan.RoleName{Session: true}
	case pg.RoleSpecType_ROLESPEC_PUBLIC:
		return plan.RoleName{Public: true}
	}
	return plan.RoleName{Name: r.GetRolename()}
}

func roleSpecs(list []*pg.Node) (out []plan.RoleName) {
	for _, n := range list {
		out = append(out, roleSpec(n.GetRoleSpec()))
	}
	return out
}

// mayUseType fails when the role lacks USAGE on a type that a definition names.
func (a *checker) mayUseType(name *pg.TypeName) error {
	u := a.UserType(parse.Names(name.GetNames()))
	if who := a.o.As; u != nil && who != nil && !who.May(&u.Access, catalog.ClassType, catalog.Usage) {
		return errs.SQL(codes.InsufficientPrivilege, "permission denied for type %s", u.Name)
	}
	return nil
}
