package ddl

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// grantClasses are the kinds of objects that rights are granted on.
var grantClasses = map[pg.ObjectType]catalog.Class{pg.ObjectType_OBJECT_TABLE: catalog.ClassRelation, pg.ObjectType_OBJECT_SEQUENCE: catalog.ClassSequence,
	pg.ObjectType_OBJECT_SCHEMA: catalog.ClassSchema, pg.ObjectType_OBJECT_DATABASE: catalog.ClassDatabase, pg.ObjectType_OBJECT_FUNCTION: catalog.ClassFunction,
	pg.ObjectType_OBJECT_PROCEDURE: catalog.ClassFunction, pg.ObjectType_OBJECT_ROUTINE: catalog.ClassFunction, pg.ObjectType_OBJECT_TYPE: catalog.ClassType,
	pg.ObjectType_OBJECT_DOMAIN: catalog.ClassType, pg.ObjectType_OBJECT_LANGUAGE: catalog.ClassLanguage, pg.ObjectType_OBJECT_FOREIGN_SERVER: catalog.ClassServer,
	pg.ObjectType_OBJECT_FDW: catalog.ClassWrapper}

// grant checks GRANT and REVOKE.
func (a *checker) grant(n *pg.GrantStmt) (*plan.Grant, error) {
	out := &plan.Grant{Revoke: !n.IsGrant, Class: grantClasses[n.Objtype], To: roleSpecs(n.Grantees), Option: n.GrantOption,
		Cascade: n.Behavior == pg.DropBehavior_DROP_CASCADE}
	if out.Class == 0 {
		return nil, errs.SQL(codes.FeatureNotSupported, "privileges on this kind of object are not supported")
	}
	if n.Grantor != nil {
		by := roleSpec(n.Grantor)
		out.By = &by
	}
	if out.Option && n.IsGrant {
		for _, to := range out.To {
			if to.Public {
				return nil, errs.SQL(codes.InvalidGrantOperation, "grant options can only be granted to roles")
			}
		}
	}
	var err error
	switch n.Targtype {
	case pg.GrantTargetType_ACL_TARGET_OBJECT:
		err = a.grantObjects(out, n)
	case pg.GrantTargetType_ACL_TARGET_ALL_IN_SCHEMA:
		err = a.allInSchemas(out, parse.Names(n.Objects))
		for _, r := range a.o.Catalog.Routines() {
			if out.Class == catalog.ClassFunction && slices.Contains(parse.Names(n.Objects), r.Schema) && isOfKind(r, n.Objtype) {
				out.Objects = append(out.Objects, routineObject(r))
			}
		}
	}
	if err != nil {
		return nil, err
	}
	return out, readPrivileges(out, n.Privileges)
}

// readPrivileges reads the privileges of a GRANT, which must exist for its class of objects.
func readPrivileges(s *plan.Grant, list []*pg.Node) error {
	s.All = len(list) == 0
	for _, n := range list {
		p := n.GetAccessPriv()
		word := strings.ToUpper(p.PrivName)
		right := catalog.RightNamed(word)
		if word != "" && right == 0 {
			return errs.SQL(codes.Syntax, "unrecognized privilege type %q", p.PrivName)
		}
		if len(p.Cols) > 0 {
			if s.Class != catalog.ClassRelation {
				return errs.SQL(codes.InvalidGrantOperation, "column privileges are only valid for relations")
			}
			if right&^catalog.ClassColumn.Rights() != 0 {
				return errs.SQL(codes.InvalidGrantOperation, "invalid privilege type %s for column", word)
			}
			s.Columns = append(s.Columns, plan.ColumnRights{Rights: right, All: word == "", Names: parse.Names(p.Cols)})
			continue
		}
		have := s.Class.Rights()
		if s.Class == catalog.ClassRelation && !s.Defaults { // GRANT ... ON TABLE takes sequences, too
			have |= catalog.Usage
		}
		if right&^have != 0 {
			return errs.SQL(codes.InvalidGrantOperation, "invalid privilege type %s for %s", word, classWords[s.Class])
		}
		s.All = s.All || word == ""
		s.Rights |= right
	}
	return nil
}

// classWords are what an error calls objects of a class.
var classWords = map[catalog.Class]string{catalog.ClassRelation: "relation", catalog.ClassSequence: "sequence", catalog.ClassSchema: "schema",
	catalog.ClassDatabase: "database", catalog.ClassFunction: "function", catalog.ClassType: "type", catalog.ClassLanguage: "language",
	catalog.ClassServer: "foreign server", catalog.ClassWrapper: "foreign-data wrapper"}

// grantObjects finds the objects that a statement names.
func (a *checker) grantObjects(out *plan.Grant, n *pg.GrantStmt) error {
	for _, o := range n.Objects {
		object, err := a.grantObject(out.Class, o)
		if err != nil {
			return parse.WithoutPosition(err)
		}
		out.Objects = append(out.Objects, object)
	}
	return nil
}

func (a *checker) grantObject(class catalog.Class, n *pg.Node) (plan.Object, error) {
	name := n.GetString_().GetSval()
	switch class {
	case catalog.ClassRelation, catalog.ClassSequence:
		r, err := a.Relation(n.GetRangeVar())
		if err != nil {
			return plan.Object{}, err
		}
		if class == catalog.ClassSequence && r.Kind != catalog.Sequence {
			return plan.Object{}, errs.SQL(codes.WrongObjectType, "%q is not a sequence", r.Name)
		}
		return plan.Object{Class: r.Class(), ID: r.ID, Name: r.Name}, nil
	case catalog.ClassSchema:
		ns, ok := a.o.Catalog.Namespace(name)
		if !ok {
			return plan.Object{}, errs.SQL(codes.InvalidSchemaName, "schema %q does not exist", name)
		}
		return plan.Object{Class: class, ID: ns.ID, Name: name}, nil
	case catalog.ClassDatabase:
		d, ok := a.o.Catalog.Database(name)
		if !ok {
			return plan.Object{}, errs.SQL(codes.InvalidCatalogName, "database %q does not exist", name)
		}
		return plan.Object{Class: class, ID: d.ID, Name: name}, nil
	case catalog.ClassType:
		path := parse.Names(n.GetList().GetItems())
		if u := a.UserType(path); u != nil {
			return plan.Object{Class: class, ID: u.ID, Name: u.Name}, nil
		}
		if oid, ok := bind.BuiltinType(path); ok {
			return plan.Object{Class: class, ID: delta.RelationID(oid), Name: path[len(path)-1]}, nil
		}
		return plan.Object{}, errs.SQL(codes.UndefinedObject, "type \"%s\" does not exist", joined(path))
	case catalog.ClassFunction:
		return a.grantFunction(n.GetObjectWithArgs())
	case catalog.ClassLanguage:
		if name == "internal" || name == "c" {
			return plan.Object{}, errs.SQL(codes.WrongObjectType, "language %q is not trusted", name).WithDetail("An untrusted language has no privileges.")
		}
		for oid, known := range map[delta.RelationID]string{14: "sql", bind.PLpgSQL: "plpgsql"} {
			if known == name {
				return plan.Object{Class: class, ID: oid, Name: name}, nil
			}
		}
		return plan.Object{}, errs.SQL(codes.UndefinedObject, "language %q does not exist", name)
	}
	return plan.Object{}, errs.SQL(codes.UndefinedObject, "%s %q does not exist", classWords[class], name)
}

// allInSchemas finds what ALL TABLES IN SCHEMA means.
func (a *checker) allInSchemas(out *plan.Grant, schemas []string) error {
	for _, name := range schemas {
		if _, ok := a.o.Catalog.Namespace(name); !ok {
			return errs.SQL(codes.InvalidSchemaName, "schema %q does not exist", name)
		}
		for _, r := range a.o.Catalog.Relations() {
			if r.Schema == name && r.Class() == out.Class && r.Kind != catalog.Rejected {
				out.Objects = append(out.Objects, plan.Object{Class: r.Class(), ID: r.ID, Name: r.Name})
			}
		}
	}
	return nil
}

// defaultPrivileges checks ALTER DEFAULT PRIVILEGES.
func (a *checker) defaultPrivileges(n *pg.AlterDefaultPrivilegesStmt) (plan.Statement, error) {
	out, err := a.grant(n.Action)
	if err != nil {
		return nil, err
	}
	out.Defaults = true
	for _, o := range n.Options {
		d := o.GetDefElem()
		items := d.Arg.GetList().GetItems()
		switch d.Defname {
		case "roles":
			out.For = roleSpecs(items)
		case "schemas":
			for _, name := range parse.Names(items) {
				ns, ok := a.o.Catalog.Namespace(name)
				if !ok {
					return nil, errs.SQL(codes.InvalidSchemaName, "schema %q does not exist", name)
				}
				out.Schemas = append(out.Schemas, ns.ID)
			}
		}
	}
	if out.Class == catalog.ClassSchema && len(out.Schemas) > 0 {
		return nil, errs.SQL(codes.InvalidGrantOperation, "cannot use IN SCHEMA clause when using GRANT/REVOKE ON SCHEMAS")
	}
	return out, nil
}
