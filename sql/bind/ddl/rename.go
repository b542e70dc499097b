package ddl

import (
	"maps"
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

// rename checks ALTER ... RENAME of relations, columns, constraints and indexes.
func (a *checker) rename(n *pg.RenameStmt) (plan.Statement, error) {
	switch n.RenameType {
	case pg.ObjectType_OBJECT_INDEX:
		return a.renameIndex(n)
	case pg.ObjectType_OBJECT_TABLE, pg.ObjectType_OBJECT_VIEW, pg.ObjectType_OBJECT_MATVIEW, pg.ObjectType_OBJECT_SEQUENCE:
		return a.renameRelation(n)
	case pg.ObjectType_OBJECT_COLUMN:
		return a.renameColumn(n)
	case pg.ObjectType_OBJECT_TYPE, pg.ObjectType_OBJECT_DOMAIN:
		return a.renameType(parse.Names(n.Object.GetList().GetItems()), "", n.Newname)
	case pg.ObjectType_OBJECT_TABCONSTRAINT:
		return a.renameConstraint(n)
	case pg.ObjectType_OBJECT_SCHEMA:
		return a.renameSchema(n.Subname, n.Newname)
	}
	return nil, errs.SQL(codes.FeatureNotSupported, "%s is not supported", a.st.FirstWords())
}

func (a *checker) renameRelation(n *pg.RenameStmt) (plan.Statement, error) {
	tag := "ALTER " + objectWord(n.RenameType)
	if _, ok := a.findIndex(n.Relation.Schemaname, n.Relation.Relname); ok && a.Lookup(n.Relation.Schemaname, n.Relation.Relname) == nil {
		return a.renameIndex(n) // as in PostgreSQL, where an index is a relation
	}
	r, err := a.altered(n.Relation, n.RenameType, n.MissingOk)
	if r == nil || err != nil {
		return &plan.Utility{Word: tag}, err
	}
	if err := a.SchemaAllows(r.Schema, catalog.Create); err != nil {
		return nil, err
	}
	if err := a.mayTakeName(r.Schema, n.Newname); err != nil {
		return nil, err
	}
	if a.relationTaken(r.Schema, n.Newname) {
		return nil, errs.SQL(codes.DuplicateRelation, "relation %q already exists", n.Newname)
	}
	next := copyOf(r)
	next.Name = n.Newname
	return a.renamed(r, next, tag)
}

// renamed makes the statement that gives a relation or its columns the names in next, also where its own expressions spell them.
func (a *checker) renamed(old, next *catalog.Relation, tag string) (plan.Statement, error) {
	c := bind.Change{Old: old, New: next, Before: a.o.Catalog, After: a.o.Catalog}
	next, texts := bind.Texts(next)
	for _, t := range texts {
		if t.Part != bind.CheckPart && t.Part != bind.GeneratedPart && t.Part != bind.IndexPart {
			continue // policies may read other relations, and follow with the views
		}
		t.Of = old
		b, err := t.Bind(c.Before)
		if err == nil {
			*t.SQL, err = c.Follow(b)
		}
		if err != nil {
			return nil, err
		}
	}
	return &plan.Alter{Old: old, New: next, What: tag}, nil
}

func (a *checker) renameColumn(n *pg.RenameStmt) (plan.Statement, error) {
	tag := "ALTER " + objectWord(n.RelationType)
	r, err := a.altered(n.Relation, n.RelationType, n.MissingOk)
	if r == nil || err != nil {
		return &plan.Utility{Word: tag}, err
	}
	i := r.ColumnIndex(n.Subname)
	if i < 0 || r.Columns[i].Hidden {
		return nil, errs.SQL(codes.UndefinedColumn, "column %q does not exist", n.Subname)
	}
	x := &alteration{definition: definition{a: a, rel: copyOf(r), old: r}, out: &plan.Alter{Old: r}}
	if err := x.freeSystemName(n.Newname); err != nil {
		return nil, err
	}
	if err := x.freeColumn(n.Newname); err != nil {
		return nil, err
	}
	renameIn(x.rel, i, n.Newname)
	return a.renamed(r, x.rel, tag)
}

// renameIn gives a column another name. The old name is kept in Former, because producers may go on using it in their records.
func renameIn(r *catalog.Relation, i int, name string) {
	c := &r.Columns[i]
	for _, option := range []string{"event_time", catalog.ShardKeyOption, catalog.KeyOption, catalog.EventIDOption, catalog.TagsOption} {
		if r.Options[option] == c.Name {
			r.Options[option] = name
		}
	}
	if r.IsTableOrStream() {
		c.Former = slices.DeleteFunc(append(slices.Clone(c.Former), c.Name), func(was string) bool { return was == name })
	}
	c.Name = name
}

func (a *checker) renameConstraint(n *pg.RenameStmt) (plan.Statement, error) {
	r, err := a.altered(n.Relation, n.RelationType, n.MissingOk)
	if r == nil || err != nil {
		return &plan.Utility{Word: "ALTER TABLE"}, err
	}
	if !constraintOf(r, n.Subname) {
		return nil, errs.SQL(codes.UndefinedObject, "constraint %q for table %q does not exist", n.Subname, r.Name)
	}
	if constraintOf(r, n.Newname) {
		return nil, errs.SQL(codes.DuplicateObject, "constraint %q for relation %q already exists", n.Newname, r.Name)
	}
	return &plan.Alter{Old: r, New: renamedConstraint(r, n.Subname, n.Newname), What: "ALTER TABLE"}, nil
}

// renamedConstraint returns a copy of a relation in which a constraint or an index has another name.
func renamedConstraint(r *catalog.Relation, from, to string) *catalog.Relation {
	next := copyOf(r)
	for _, kind := range []string{"index ", "constraint "} {
		if text, ok := next.Comments[kind+from]; ok {
			next.Comments = maps.Clone(next.Comments)
			delete(next.Comments, kind+from)
			next.Comments[kind+to] = text
		}
	}
	if next.KeyName == from {
		next.KeyName = to
	}
	for i := range next.Indexes {
		if next.Indexes[i].Name == from {
			next.Indexes[i].Name = to
		}
	}
	for i := range next.Checks {
		if next.Checks[i].Name == from {
			next.Checks[i].Name = to
		}
	}
	for i := range next.ForeignKeys {
		if next.ForeignKeys[i].Name == from {
			next.ForeignKeys[i].Name = to
		}
	}
	return next
}

func (a *checker) renameIndex(n *pg.RenameStmt) (plan.Statement, error) {
	ref, ok := a.findIndex(n.Relation.Schemaname, n.Relation.Relname)
	if !ok {
		if r := a.Lookup(n.Relation.Schemaname, n.Relation.Relname); r != nil {
			return nil, errs.SQL(codes.WrongObjectType, "%q is not an index", r.Name)
		}
		if n.MissingOk {
			return &plan.Utility{Word: "ALTER INDEX"}, nil
		}
		_, err := a.Relation(n.Relation)
		return nil, parse.WithoutPosition(err)
	}
	if !a.mayChange(&ref.Table.Access) {
		return nil, notOwner("index", ref.Index.Name)
	}
	if a.relationTaken(ref.Table.Schema, n.Newname) {
		return nil, errs.SQL(codes.DuplicateRelation, "relation %q already exists", n.Newname)
	}
	return &plan.Alter{Old: ref.Table, New: renamedConstraint(ref.Table, ref.Index.Name, n.Newname), What: "ALTER " + objectWord(n.RenameType)}, nil
}

// setSchema checks ALTER ... SET SCHEMA.
func (a *checker) setSchema(n *pg.AlterObjectSchemaStmt) (plan.Statement, error) {
	if n.ObjectType == pg.ObjectType_OBJECT_TYPE || n.ObjectType == pg.ObjectType_OBJECT_DOMAIN {
		return a.renameType(parse.Names(n.Object.GetList().GetItems()), n.Newschema, "")
	}
	word := objectWord(n.ObjectType)
	if word == "" || n.Relation == nil {
		return nil, errs.SQL(codes.FeatureNotSupported, "%s is not supported", a.st.FirstWords())
	}
	r, err := a.altered(n.Relation, n.ObjectType, n.MissingOk)
	if r == nil || err != nil {
		return &plan.Utility{Word: "ALTER " + word}, err
	}
	if err := a.mayMoveTo(n.Newschema, r.Name); err != nil {
		return nil, err
	}
	if err := a.mayTakeName(n.Newschema, r.Name); err != nil {
		return nil, err
	}
	if r.Schema == n.Newschema {
		return &plan.Utility{Word: "ALTER " + word}, nil
	}
	if a.relationTaken(n.Newschema, r.Name) {
		return nil, errs.SQL(codes.DuplicateRelation, "relation %q already exists in schema %q", r.Name, n.Newschema)
	}
	next := copyOf(r)
	next.Schema = n.Newschema
	return a.renamed(r, next, "ALTER "+word)
}

// renameSchema checks ALTER SCHEMA ... RENAME TO.
func (a *checker) renameSchema(from, to string) (plan.Statement, error) {
	ns, exists := a.o.Catalog.Namespace(from)
	if !exists || from == catalog.TemporarySchema {
		return nil, errs.SQL(codes.InvalidSchemaName, "schema %q does not exist", from)
	}
	if _, taken := a.o.Catalog.Namespace(to); taken && to != catalog.TemporarySchema {
		return nil, errs.SQL(codes.DuplicateSchema, "schema %q already exists", to)
	}
	if !a.mayChange(&ns.Access) {
		return nil, notOwner("schema", from)
	}
	if err := a.databaseAllows(catalog.Create, "permission denied for database %s"); err != nil {
		return nil, err
	}
	if isSystemSchema(ns) {
		return nil, errs.SQL(codes.FeatureNotSupported, "cannot rename schema %s because it is required by the database system", from)
	}
	return &plan.RenameSchema{From: from, To: to}, checkSchemaName(to)
}

func isSystemSchema(ns *catalog.Namespace) bool {
	return ns.ID < catalog.FirstID && ns.ID != catalog.PublicID
}

func checkSchemaName(name string) error {
	if strings.HasPrefix(name, "pg_") {
		return errs.SQL(codes.ReservedName, "unacceptable schema name %q", name).WithDetail(`The prefix "pg_" is reserved for system schemas.`)
	}
	return nil
}

// createSchema checks CREATE SCHEMA.
func (a *checker) createSchema(n *pg.CreateSchemaStmt) (plan.Statement, error) {
	name := n.Schemaname
	if name == "" {
		if name = n.Authrole.GetRolename(); name == "" {
			return nil, errs.SQL(codes.FeatureNotSupported, "CREATE SCHEMA without a name is not supported")
		}
	}
	if err := checkSchemaName(name); err != nil {
		return nil, err
	}
	if err := a.databaseAllows(catalog.Create, "permission denied for database %s"); err != nil {
		return nil, err
	}
	elements, err := a.schemaElements(name, n.SchemaElts)
	out := &plan.CreateSchema{Name: name, IfNotExists: n.IfNotExists, Elements: elements}
	if n.Authrole != nil {
		owner := roleSpec(n.Authrole)
		out.Owner = &owner
	}
	return out, err
}

// schemaElements are the statements that CREATE SCHEMA holds, each as a text of its own, in the order in which they can be run.
func (a *checker) schemaElements(schema string, list []*pg.Node) ([]string, error) {
	order := func(n *pg.Node) int {
		switch n.Node.(type) {
		case *pg.Node_CreateSeqStmt:
			return 0
		case *pg.Node_CreateStmt:
			return 1
		case *pg.Node_ViewStmt:
			return 2
		}
		return 3
	}
	list = slices.Clone(list)
	slices.SortStableFunc(list, func(x, y *pg.Node) int { return order(x) - order(y) })
	var out []string
	for _, n := range list {
		var made *pg.RangeVar
		switch t := n.Node.(type) {
		case *pg.Node_CreateSeqStmt:
			made = t.CreateSeqStmt.Sequence
		case *pg.Node_CreateStmt:
			made = t.CreateStmt.Relation
		case *pg.Node_ViewStmt:
			made = t.ViewStmt.View
		case *pg.Node_IndexStmt:
			made = t.IndexStmt.Relation
		}
		if made != nil && made.Schemaname != "" && made.Schemaname != schema {
			return nil, errs.SQL(codes.InvalidSchemaDefinition, "CREATE specifies a schema (%s) different from the one being created (%s)", made.Schemaname, schema)
		}
		if parse.HasRecognize(n) {
			return nil, errs.SQL(codes.FeatureNotSupported, "MATCH_RECOGNIZE inside CREATE SCHEMA is not supported").WithHint("Create the view in a statement of its own.")
		}
		text, err := pg.Deparse(&pg.ParseResult{Version: parse.TreeVersion, Stmts: []*pg.RawStmt{{Stmt: n}}})
		if err != nil {
			return nil, errs.New(errs.Internal, "an element of a schema as text: %w", err)
		}
		out = append(out, text)
	}
	return out, nil
}

// refresh checks REFRESH MATERIALIZED VIEW.
func (a *checker) refresh(n *pg.RefreshMatViewStmt) (plan.Statement, error) {
	r, err := a.Relation(n.Relation)
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	if err := a.owned(r); err != nil {
		return nil, err
	}
	if r.Kind != catalog.MaterializedView {
		return nil, errs.SQL(codes.FeatureNotSupported, "%q is not a materialized view", r.Name)
	}
	return &plan.Refresh{View: r}, nil
}
