package bind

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

// Binder is what the analysis of a definition needs from the binder: names, privileges, expressions and queries.
type Binder struct{ a *analyzer }

// Statement returns the statement that is being analyzed.
func (b *Binder) Statement() *parse.Statement { return b.a.st }

// Options returns what the statement is checked against.
func (b *Binder) Options() Options { return b.a.o }

// Relation resolves the name of a relation, or fails with 42P01.
func (b *Binder) Relation(name *pg.RangeVar) (*catalog.Relation, error) { return b.a.relation(name) }

// Lookup returns a relation or nil. An empty schema means the search path.
func (b *Binder) Lookup(schema, name string) *catalog.Relation { return b.a.lookup(schema, name) }

// Schemas returns the schemas in which Lookup searches, implicit ones included.
func (b *Binder) Schemas(schema string) []string { return b.a.schemas(schema) }

// Path returns the schemas of the search path that the role may use.
func (b *Binder) Path() []string { return b.a.usable(b.a.o.SearchPath) }

// Describe names a relation for a message, with its schema if the search path does not find it.
func (b *Binder) Describe(r *catalog.Relation) string { return b.a.describe(r) }

// TypeName resolves the name of a type. A domain resolves to its base type.
func (b *Binder) TypeName(name *pg.TypeName) (row.Type, error) { return b.a.typeName(name) }

// UserType returns the enum or domain of a name, or nil.
func (b *Binder) UserType(path []string) *catalog.UserType { return b.a.userType(path) }

// DomainOf returns the domain of a name, or nil.
func (b *Binder) DomainOf(name *pg.TypeName) *catalog.UserType { return b.a.domainOf(name) }

// Collation resolves the name of a collation for values of a type.
func (b *Binder) Collation(name []*pg.Node, location int32, t row.Type) (string, error) {
	return b.a.collation(name, location, t)
}

// ColumnCollation returns the collation of a column's definition, whose type is t.
func (b *Binder) ColumnCollation(d *pg.ColumnDef, t row.Type) (string, error) {
	return b.a.definedCollation(d, t)
}

// SchemaExists fails with 3F000 for an unknown schema.
func (b *Binder) SchemaExists(name string) error { return b.a.schemaExists(name) }

// SchemaAllows fails with 42501 if the role lacks a privilege on an existing schema.
func (b *Binder) SchemaAllows(name string, right catalog.Right) error {
	return b.a.schemaAllows(name, right)
}

// Require makes Analyze fail unless the role has privileges on a relation.
func (b *Binder) Require(r *catalog.Relation, rights catalog.Right) { b.a.needs(r, rights) }

// RequireChanges makes Analyze fail unless the role may read all rows and columns of a relation.
func (b *Binder) RequireChanges(r *catalog.Relation) error { return b.a.readsAllChanges(r) }

// ExprKind is the part of a definition that an expression is. It decides what the expression may contain.
type ExprKind uint8

// The kinds.
const (
	CheckExpr     = ExprKind(inCheck)
	DefaultExpr   = ExprKind(inDefault)
	GeneratedExpr = ExprKind(inGenerated)
	IndexExpr     = ExprKind(inIndex)
	PredicateExpr = ExprKind(inPredicate) // WHERE of an index
	PolicyExpr    = ExprKind(inPolicy)
	TriggerExpr   = ExprKind(inWhere)  // WHEN
	UsingExpr     = ExprKind(inUsing)  // of ALTER COLUMN … TYPE
	FilterExpr    = ExprKind(inHaving) // WHERE of a publication
)

// Expression checks an expression over the columns of a relation, which is nil for a default. Only USING may have parameters.
func (b *Binder) Expression(n *pg.Node, over *catalog.Relation, kind ExprKind) (e expr.Expr, err error) {
	a := b.a
	if a.spelled == nil && kind != UsingExpr {
		a.spelled = map[int32]string{}
	}
	a.keepsCalls, a.checking = true, kind == CheckExpr
	defer func() { a.checking = false }()
	called := len(a.o.Calls.Routines)
	var s *scope
	if over != nil {
		s = relationScope(over, "", nil)
	}
	switch kind {
	case CheckExpr, FilterExpr:
		e, err = a.condition(s, n, inCheck, "argument of CHECK")
	case TriggerExpr:
		e, err = a.condition(s, n, inCheck, "argument of WHEN")
	case PolicyExpr:
		before := len(*a.demands)
		e, err = a.condition(s, n, inPolicy, "argument of POLICY")
		*a.demands = (*a.demands)[:before] // The table's readers need these privileges, and the policy's author does not.
	case IndexExpr, PredicateExpr:
		e, err = a.indexExpr(s, n, place(kind))
	default:
		e, err = a.expression(s, n, place(kind))
	}
	if err == nil {
		err = b.checkOver(e, over, kind == IndexExpr)
	}
	mayCallAnyRoutine := kind == UsingExpr || kind == DefaultExpr || kind == PolicyExpr || kind == TriggerExpr
	if err == nil && !mayCallAnyRoutine {
		err = a.requireSealed(a.o.Calls.Routines[called:], false)
	}
	if err != nil || kind == UsingExpr {
		return e, err
	}
	if name := expr.AsksModel(e); name != "" && kind != PolicyExpr {
		return nil, errs.SQL(codes.InvalidObjectDefinition, "a stored definition cannot depend on the answer of a model: %s()", name).
			WithHint("Store the answer in a column, with INSERT or UPDATE.")
	}
	return e, a.noParams(n)
}

// checkOver refuses an expression over a relation that compares an encrypted value, or that is one and is indexed.
func (b *Binder) checkOver(e expr.Expr, over *catalog.Relation, indexed bool) error {
	return b.a.checkEncrypted(false, func(c *cipherCheck) {
		var in inputRows
		if over != nil {
			in = inputRows{c.relation(over)}
		}
		if from := c.expr(e, in); indexed {
			c.use(&e, from, "index")
		}
	})
}

// Indexable refuses a column of an index that is known to be encrypted.
func (b *Binder) Indexable(r *catalog.Relation, column int) error {
	b.a.noteBytes(r.TypeOf(column))
	return b.checkOver(&expr.Column{Index: column, Typ: r.TypeOf(column)}, r, true)
}

// noParams refuses parameters in a tree that is stored.
func (a *analyzer) noParams(n *pg.Node) error {
	if len(a.params) == 0 {
		return nil
	}
	return errs.SQL(codes.UndefinedParameter, "there is no parameter $%d", len(a.params)).At(a.pos(a.firstParam(n)))
}

// Location returns where a column of a checked expression is in the statement.
func (b *Binder) Location(column *expr.Column) int32 { return b.a.locations[column] }

// Assign casts a value to the type of a column, as an assignment does.
func (b *Binder) Assign(e expr.Expr, c *catalog.Column, location int32) (expr.Expr, error) {
	return b.a.assign(e, c, location)
}

// Qualify writes the schemas of the relations that a tree names into the tree, and adds the relations to ids.
func (b *Binder) Qualify(n *pg.Node, ids []delta.RelationID) []delta.RelationID {
	w := &nameWalker{a: b.a, write: true, ids: ids}
	w.walk(n.ProtoReflect(), nil)
	return w.ids
}

// Set checks the SET clause of ALTER ROLE.
func (b *Binder) Set(n *pg.VariableSetStmt) (plan.Statement, error) { return b.a.set(n) }

// Query checks a query that runs once.
func (b *Binder) Query(n *pg.SelectStmt) (plan.Node, error) {
	q, err := b.a.query(n, nil, nil)
	if err != nil {
		return nil, err
	}
	return q, b.a.checkEncrypted(true, func(c *cipherCheck) { c.node(q, nil) })
}

// ViewQuery checks the query of a view, and stores its text and dependencies in the view.
func (b *Binder) ViewQuery(view *catalog.Relation, n *pg.Node) (plan.Node, error) {
	a := b.a
	a.trace, a.spelled = newTrace(), map[int32]string{}
	a.defining = true
	a.o.Unlocked = view.Kind == catalog.MaterializedView
	q, err := a.query(n.GetSelectStmt(), nil, nil)
	if err == nil {
		err = a.noParams(n)
	}
	if err == nil {
		err = a.checkEncrypted(false, func(c *cipherCheck) { c.node(q, nil) })
	}
	if err == nil && view.Kind == catalog.MaterializedView {
		err = a.requireSealed(a.o.Calls.Routines, true)
	}
	if err == nil {
		view.Query, err = a.queryText(n)
	}
	if err != nil {
		return nil, err
	}
	view.DependsOn, view.Canonical = a.dependencies(n), true
	// The rewritten text is what readers will bind, so it must bind by itself.
	stored, err := Text{SQL: &view.Query, Of: view}.Bind(a.o.Catalog)
	if err != nil {
		return nil, errs.SQL(codes.FeatureNotSupported, "the query of view %q cannot be stored", view.Name).WithDetail("%v", err).
			WithHint("Give each column of its subqueries a distinct name.")
	}
	if view.Schema == catalog.TemporarySchema || slices.ContainsFunc(view.DependsOn, catalog.IsTemporary) {
		view.Query = qualifiedQuery(stored) // the DDL of other sessions cannot rewrite it
	}
	// A new materialized view checks for encrypted values if its plan compares any bytes. GuardsOrder is the check of earlier releases.
	view.GuardsOrder = false
	view.GuardsComparisons = view.Kind == catalog.MaterializedView && a.hasBytes && stored.guardsComparisons()
	view.DependsOn = appendScanned(view.DependsOn, q)
	if view.Kind != catalog.MaterializedView {
		return q, nil
	}
	if err := a.needsInputs(view, a.o.As); err != nil {
		return nil, err
	}
	return q, a.needsHiddenColumns(view, false)
}

// guardsComparisons reports whether a materialized view with this query must check the bytes that it compares.
func (b *Bound) guardsComparisons() bool {
	return expr.HasEncryption() && b.a.guardComparisons(b.query)
}

// NotUpdatable returns why rows cannot be written through a new view, or "" if they can.
func (b *Binder) NotUpdatable(view *catalog.Relation, query *pg.SelectStmt) (string, error) {
	_, why, err := newAnalyzer(b.a.st, b.a.o).throughQuery(view, query)
	return string(why), err
}
