package bind

import (
	"cmp"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// relation finds a relation by name (42P01), along the search path.
func (a *analyzer) relation(rv *pg.RangeVar) (*catalog.Relation, error) {
	if r, ok := a.lookupRelation(rv.Schemaname, rv.Relname); ok {
		for i := range r.Columns {
			a.noteBytes(r.Columns[i].Type)
		}
		if a.view == nil { // r may have been found through pg_rejected, which is not its schema
			return r, a.schemaAllows(r.Schema, catalog.Usage)
		}
		return r, nil
	}
	name := rv.Relname
	if rv.Schemaname != "" {
		name = rv.Schemaname + "." + name
	}
	return nil, errs.SQL(codes.UndefinedTable, "relation %q does not exist", name).At(a.pos(rv.Location))
}

// lookupRelation finds a relation in a schema or, with none, along the search path, where pg_catalog comes first unless
// it is named. A view's query means the relations that it was made of.
func (a *analyzer) lookupRelation(schema, name string) (*catalog.Relation, bool) {
	if v := a.view; v != nil {
		for _, id := range v.DependsOn {
			if r, ok := a.o.Catalog.ByID(id); ok && r.Name == name && (schema == "" || r.Schema == schema) {
				return r, true
			}
		}
	}
	for _, schema := range a.schemas(schema) {
		if r, ok := a.o.Catalog.Lookup(schema, name); ok {
			return r, true
		}
	}
	return nil, false
}

// maxViews bounds views inside views.
const maxViews = 100

// maxExpanded bounds the views that one statement reads: views that name others twice double them at each level.
const maxExpanded = 4000

// unfilled reports whether a materialized view is read by running its query, because the transaction has created, replaced or refreshed it.
func (a *analyzer) unfilled(r *catalog.Relation) bool {
	switch {
	case r.Kind != catalog.MaterializedView || a.defining:
		return false
	case slices.Contains(a.o.Refreshed, r.ID):
		return true
	case a.o.Before == nil:
		return false
	}
	before, ok := a.o.Before.ByID(r.ID)
	return !ok || !before.SameRows(r)
}

// conflictWith returns the value that a materialized view has for one of some settings, as a SET statement spells it, if running the view's
// query in this session could give other rows because of that setting. Otherwise it returns "".
func (a *analyzer) conflictWith(view *catalog.Relation, query plan.Node, among expr.SettingSet) string {
	l := a.o.Literals
	if l == nil || !plan.SettingsRead(query).Has(among) {
		return ""
	}
	l.Used = true
	session := l.Session.Settings()
	switch conflicts := among & plan.ConflictingSettings(view, query, session); {
	case conflicts.Has(expr.TimeZone):
		return "TIME ZONE '" + cmp.Or(view.TimeZone, "UTC") + "'"
	case conflicts.Has(expr.DateOrder):
		return "DateStyle = " + strings.ToUpper(catalog.DateOrders[view.DateOrder()])
	case conflicts.Has(expr.IntervalStyle):
		return "IntervalStyle = postgres"
	case conflicts.Has(expr.OtherStyles) && session.Style.EscapedBytes:
		return "bytea_output = hex"
	case conflicts.Has(expr.OtherStyles):
		return "extra_float_digits = 1"
	}
	return ""
}

// expandView checks a view's query and gives it the view's column names.
func (a *analyzer) expandView(r *catalog.Relation, alias string) (plan.Node, error) {
	if a.nesting >= maxViews {
		return nil, errs.SQL(codes.InvalidObjectDefinition, "infinite recursion detected in rules for relation %q", r.Name)
	}
	*a.expanded++
	a.o.Calls.ExpandsView = true
	if *a.expanded > maxExpanded {
		return nil, errs.SQL(codes.StatementTooComplex, "the views in this statement read more than %d others", maxExpanded)
	}
	inner, sel, err := a.viewAnalyzer(r)
	if err != nil {
		return nil, err
	}
	if r.Merged() && !a.unfilled(r) {
		return a.mergedView(r, alias, inner, sel)
	}
	inner.expanded, inner.demands, inner.defining = a.expanded, a.demands, a.defining
	if err := inner.inTheNameOf(r); err != nil {
		return nil, err
	}
	if r.Kind == catalog.View && a.locking.covers(alias) {
		inner.lockedQuery = sel
	}
	barriersRead := a.o.Calls.barriers.read
	n, err := inner.query(sel, nil, nil)
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	if r.Kind == catalog.MaterializedView {
		if setting := a.conflictWith(r, n, expr.AllSettings); setting != "" {
			return nil, errs.SQL(codes.FeatureNotSupported, "materialized view %q is computed with %s, so a transaction that has changed the view can read it only with that setting", r.Name, setting).
				WithHint("Commit first, or SET LOCAL %s.", setting)
		}
		n = optimize.WithPartials(n)
		if r.Merged() {
			n = dist.Padded(n, r)
		}
	}
	a.exempt(n)
	a.exempted = append(a.exempted, inner.exempted...)
	a.hasBytes = a.hasBytes || inner.hasBytes
	return a.named(a.fenced(n, r, barriersRead), r)
}

// mergedView reads a materialized view of which the shards store partial results. Its query is bound only for how to merge them, so
// the reader needs no privilege on what that names.
func (a *analyzer) mergedView(r *catalog.Relation, alias string, inner *analyzer, sel *pg.SelectStmt) (plan.Node, error) {
	inner.o.Stored, inner.o.As, inner.defining = true, auth.NewRoles(nil).Root(), true
	n, err := inner.query(sel, nil, nil)
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	scan := &plan.Scan{Output: plan.Output{Cols: relationColumns(r)}, Relation: r, Alias: alias}
	if n, err = dist.MergedQuery(scan, optimize.WithPartials(n), a.o.Catalog); err != nil {
		return nil, err
	}
	// The reader's styles of output apply to the merge, because drivers change them unasked.
	if setting := a.conflictWith(r, n, expr.TimeZone|expr.DateOrder); setting != "" {
		return nil, errs.SQL(codes.FeatureNotSupported, "materialized view %q is merged from its shards with %s", r.Name, setting).
			WithHint("SET %s, or leave the expressions over the view's groups to the query.", setting)
	}
	return a.named(dist.Padded(n, r), r)
}

// named gives the columns of a view's query the view's names. The query may have more columns than the view, if a table has gained columns
// since the view was created. Those are dropped.
func (a *analyzer) named(n plan.Node, r *catalog.Relation) (plan.Node, error) {
	cols := n.Columns()
	if len(cols) < len(r.Columns) {
		return nil, errs.SQL(codes.Internal, "the query of view %q has %d columns instead of %d", r.Name, len(cols), len(r.Columns))
	}
	p := &plan.Project{Input: n}
	for i, c := range relationColumns(r) {
		c.Type, c.Collation = cols[i].Type, columnCollation(cols[i].Collation).name
		p.Cols = append(p.Cols, c)
		p.Exprs = append(p.Exprs, namedColumns(cols)[i].expr)
	}
	return p, nil
}
