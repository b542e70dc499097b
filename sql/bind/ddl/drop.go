package ddl

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// ForeignTable is what DROP calls a topic without a schema, as the catalogs do.
const ForeignTable = "FOREIGN TABLE"

// drop checks DROP of relations, indexes and schemas.
func (a *checker) drop(n *pg.DropStmt) (plan.Statement, error) {
	out := &plan.Drop{What: objectWord(n.RemoveType), Cascade: n.Behavior == pg.DropBehavior_DROP_CASCADE, Concurrently: n.Concurrent}
	switch n.RemoveType {
	case pg.ObjectType_OBJECT_TYPE:
		out.What = "TYPE"
		return out, a.dropTypes(out, n)
	case pg.ObjectType_OBJECT_FOREIGN_TABLE:
		out.What = ForeignTable
	case pg.ObjectType_OBJECT_EXTENSION:
		return a.dropExtensions(n)
	case pg.ObjectType_OBJECT_POLICY:
		return a.dropPolicy(n)
	case pg.ObjectType_OBJECT_COLLATION:
		out.What = "COLLATION"
		return out, a.dropCollations(out, n)
	case pg.ObjectType_OBJECT_DOMAIN:
		out.What = "DOMAIN"
		return out, a.dropTypes(out, n)
	}
	if out.What == "" {
		return nil, errs.SQL(codes.FeatureNotSupported, "%s is not supported", a.st.FirstWords())
	}
	for _, o := range n.Objects {
		path := parse.Names(o.GetList().GetItems())
		if len(path) == 0 {
			path = []string{o.GetString_().GetSval()}
		}
		if err := a.dropOne(out, n, path); err != nil {
			return nil, err
		}
	}
	return out, a.along(out)
}

// along finds what depends on the dropped objects. CASCADE drops it too, and otherwise the statement fails.
func (a *checker) along(out *plan.Drop) error {
	d := &dependency{a: a, gone: slices.Clone(out.Relations)}
	what := severalObjects
	switch {
	case len(out.Relations) == 1:
		what = a.Describe(out.Relations[0])
	case len(out.Schemas) == 1:
		what = "schema " + parse.QuoteName(out.Schemas[0])
	}
	for _, name := range out.Schemas {
		if ns, _ := a.o.Catalog.Namespace(name); isSystemSchema(ns) {
			return errs.SQL(codes.DependentObjectsStillExist, "cannot drop schema %s because it is required by the database system", name)
		}
		for _, r := range a.o.Catalog.Relations() {
			// A raw topic is only shown in the schema public. Its records are those of Kafka's clients, or the server's own.
			if r.Schema != name || r.Kind == catalog.Rejected || r.Kind == catalog.Raw || slices.Contains(d.gone, r) {
				continue
			}
			if owner, _, owned := a.o.Catalog.OwnerOf(r.ID); owned && owner.Schema == name {
				continue // it goes with its column
			}
			text := a.Describe(r)
			d.gone = append(d.gone, r)
			d.list = append(d.list, plan.Dependent{Text: text, Relation: r, On: "schema " + parse.QuoteName(name)})
			d.relation(r, text)
		}
		for _, r := range a.o.Catalog.Routines() {
			if r.Schema == name {
				d.list = append(d.list, plan.Dependent{Text: "function " + Signature(a.o.Catalog, r), On: "schema " + parse.QuoteName(name)})
				out.Routines = append(out.Routines, r)
			}
		}
		for _, u := range a.o.Catalog.TypesAndCollations() {
			if u.Schema == name {
				d.list = append(d.list, plan.Dependent{Text: u.Class() + " " + parse.QuoteName(u.Name), On: "schema " + parse.QuoteName(name)})
				out.Types = append(out.Types, u)
			}
		}
		for _, extension := range a.o.Catalog.OwnDatabase().Extensions {
			if catalog.SchemaOfExtension(extension) == name {
				d.list = append(d.list, plan.Dependent{Text: "extension " + extension, On: "schema " + name})
			}
		}
	}
	for _, r := range out.Relations {
		text := a.Describe(r)
		d.relation(r, text)
	}
	if !out.Cascade {
		return d.restrict(what)
	}
	out.Along = d.list
	return nil
}

func (a *checker) dropOne(out *plan.Drop, n *pg.DropStmt, path []string) error {
	name := path[len(path)-1]
	rv := parse.RangeVar(path)
	missing := func(state codes.Code) error {
		if n.MissingOk {
			out.Missing = append(out.Missing, name)
			return nil
		}
		return errs.SQL(state, "%s %q does not exist", strings.ToLower(out.What), name)
	}
	switch out.What {
	case "SCHEMA":
		if _, ok := a.o.Catalog.Namespace(name); !ok {
			return missing(codes.InvalidSchemaName)
		}
		out.Schemas = append(out.Schemas, name)
		if ns, _ := a.o.Catalog.Namespace(name); !a.mayChange(&ns.Access) {
			return notOwner("schema", name)
		}
		return nil
	case "INDEX":
		return a.dropIndex(out, rv, missing)
	}
	if _, ok := a.o.Catalog.Namespace(rv.Schemaname); !ok && rv.Schemaname != "" && !n.MissingOk {
		return errs.SQL(codes.InvalidSchemaName, "schema %q does not exist", rv.Schemaname)
	}
	r := a.Lookup(rv.Schemaname, rv.Relname)
	if r == nil {
		if _, ok := a.findIndex(rv.Schemaname, rv.Relname); ok {
			return wrongKind(name, out.What, "INDEX")
		}
		return missing(codes.UndefinedTable)
	}
	if err := r.System(); err != nil {
		return err
	}
	kind := strings.ToUpper(r.Kind.Word())
	if r.Kind == catalog.Raw {
		kind = ForeignTable
	}
	switch {
	case kind == out.What:
	case kind != ForeignTable || out.What != "TABLE":
		return wrongKind(name, out.What, kind)
	case n.MissingOk: // A script that drops and declares a table must run over a producer's topic, and leave its records.
		return missing(codes.UndefinedTable)
	default:
		return errs.SQL(codes.WrongObjectType, "%q is a topic without a table", name).WithHint("Use DROP FOREIGN TABLE to delete the topic and all its records.")
	}
	if !a.ownedIn(r.Schema, &r.Access) {
		return notOwner(bind.KindWord(r), r.Name)
	}
	if t, i, ok := a.o.Catalog.OwnerOf(r.ID); ok && t.Columns[i].Identity != "" {
		return errs.SQL(codes.DependentObjectsStillExist, "cannot drop sequence %s because column %s of table %s requires it", r.Name, t.Columns[i].Name, t.Name).
			WithHint("You can drop column %s of table %s instead.", t.Columns[i].Name, t.Name)
	}
	if !slices.Contains(out.Relations, r) {
		out.Relations = append(out.Relations, r)
	}
	return nil
}

func (a *checker) dropIndex(out *plan.Drop, rv *pg.RangeVar, missing func(codes.Code) error) error {
	ref, ok := a.findIndex(rv.Schemaname, rv.Relname)
	if !ok {
		if r := a.Lookup(rv.Schemaname, rv.Relname); r != nil {
			return wrongKind(rv.Relname, "INDEX", strings.ToUpper(r.Kind.Word()))
		}
		return missing(codes.UndefinedObject)
	}
	if !a.ownedIn(ref.Table.Schema, &ref.Table.Access) {
		return notOwner("index", ref.Index.Name)
	}
	if ref.Index.Constraint {
		return errs.SQL(codes.DependentObjectsStillExist, "cannot drop index %s because constraint %s on table %s requires it", ref.Index.Name, ref.Index.Name, ref.Table.Name).
			WithHint("You can drop constraint %s on table %s instead.", ref.Index.Name, ref.Table.Name)
	}
	out.Indexes = append(out.Indexes, ref)
	return nil
}

// wrongKind is the error for an object that is of another kind than a statement says.
func wrongKind(name, want, kind string) error {
	article := "a "
	if want == "INDEX" {
		article = "an "
	}
	hint := "Use DROP " + kind + " to remove a " + strings.ToLower(kind) + "."
	if kind == "INDEX" {
		hint = "Use DROP INDEX to remove an index."
	}
	return errs.SQL(codes.WrongObjectType, "%q is not %s%s", name, article, strings.ToLower(want)).WithHint("%s", hint)
}
