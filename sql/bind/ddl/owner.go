package ddl

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// ownerStatement checks a statement about owners and rights; nil for another one.
func (a *checker) ownerStatement(n *pg.Node) (plan.Statement, error) {
	switch t := n.Node.(type) {
	case *pg.Node_GrantStmt:
		return a.grant(t.GrantStmt)
	case *pg.Node_AlterDefaultPrivilegesStmt:
		return a.defaultPrivileges(t.AlterDefaultPrivilegesStmt)
	case *pg.Node_AlterOwnerStmt:
		return a.setOwner(t.AlterOwnerStmt)
	case *pg.Node_ReassignOwnedStmt:
		return &plan.ReassignOwned{From: roleSpecs(t.ReassignOwnedStmt.Roles), To: roleSpec(t.ReassignOwnedStmt.Newrole)}, nil
	case *pg.Node_DropOwnedStmt:
		return &plan.DropOwned{Of: roleSpecs(t.DropOwnedStmt.Roles), Cascade: t.DropOwnedStmt.Behavior == pg.DropBehavior_DROP_CASCADE}, nil
	}
	return nil, nil
}

// setOwner checks ALTER ... OWNER TO of a collation, schema, database, type or domain.
func (a *checker) setOwner(s *pg.AlterOwnerStmt) (plan.Statement, error) {
	if s.ObjectType == pg.ObjectType_OBJECT_COLLATION {
		return a.collationOwner(s)
	}
	word := map[pg.ObjectType]string{pg.ObjectType_OBJECT_SCHEMA: "SCHEMA", pg.ObjectType_OBJECT_DATABASE: "DATABASE", pg.ObjectType_OBJECT_TYPE: "TYPE",
		pg.ObjectType_OBJECT_DOMAIN: "DOMAIN"}[s.ObjectType]
	if word == "" {
		return nil, errs.SQL(codes.FeatureNotSupported, "%s is not supported", a.st.FirstWords())
	}
	object, err := a.grantObject(grantClasses[s.ObjectType], s.Object)
	return &plan.SetOwner{Object: object, To: roleSpec(s.Newowner), Word: "ALTER " + word}, err
}

// relationOwner is ALTER TABLE ... OWNER TO and its kin; nil when the statement has no such part.
func (a *checker) relationOwner(r *catalog.Relation, cmds []*pg.Node, tag string) (plan.Statement, error) {
	i := slices.IndexFunc(cmds, func(n *pg.Node) bool { return n.GetAlterTableCmd().Subtype == pg.AlterTableType_AT_ChangeOwner })
	switch {
	case i < 0:
		return nil, nil
	case len(cmds) > 1:
		return nil, errs.SQL(codes.FeatureNotSupported, "OWNER TO together with other changes is not supported").WithHint("Use a separate statement.")
	}
	if t, _, ok := a.o.Catalog.OwnerOf(r.ID); ok {
		return nil, errs.SQL(codes.FeatureNotSupported, "cannot change owner of sequence %q", r.Name).
			WithDetail("Sequence %q is linked to table %q.", r.Name, t.Name)
	}
	return &plan.SetOwner{Object: plan.Object{Class: r.Class(), ID: r.ID, Name: r.Name}, To: roleSpec(cmds[i].GetAlterTableCmd().Newowner), Word: tag}, nil
}

// grantFunction finds a function by its name and, where several have it, by the types of its arguments.
func (a *checker) grantFunction(n *pg.ObjectWithArgs) (plan.Object, error) {
	if r, err := a.findRoutine(n, pg.ObjectType_OBJECT_ROUTINE); err != nil {
		return plan.Object{}, err
	} else if r != nil {
		return routineObject(r), nil
	}
	path := parse.Names(n.GetObjname())
	name := path[len(path)-1]
	var args []row.OID
	for _, t := range n.Objargs {
		typ, err := a.TypeName(t.GetTypeName())
		if err != nil {
			return plan.Object{}, err
		}
		args = append(args, typ.OID)
	}
	var found []*expr.Func
	for _, f := range expr.Functions() {
		if f.Name == name && (n.ArgsUnspecified || slices.Equal(f.Args, args)) {
			found = append(found, f)
		}
	}
	switch {
	case len(found) == 0 && n.ArgsUnspecified:
		return plan.Object{}, errs.SQL(codes.UndefinedFunction, "could not find a function named %q", name)
	case len(found) == 0:
		return plan.Object{}, errs.SQL(codes.UndefinedFunction, "function %s does not exist", signature(name, args))
	case len(found) > 1:
		return plan.Object{}, errs.SQL(codes.AmbiguousFunction, "function name %q is not unique", name).
			WithHint("Specify the argument list to select the function unambiguously.")
	}
	return plan.Object{Class: catalog.ClassFunction, ID: delta.RelationID(found[0].OID), Name: name}, nil
}

func signature(name string, args []row.OID) string {
	s := name + "("
	for i, t := range args {
		if i > 0 {
			s += ", "
		}
		s += expr.TypeName(row.T(t).OID)
	}
	return s + ")"
}
