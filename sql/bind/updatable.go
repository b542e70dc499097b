package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// viewTarget is a view that a statement writes through: each of its rows is a row of one table.
type viewTarget struct {
	view  *catalog.Relation
	table *catalog.Relation
	// columns are the view's columns over a row of the table.
	columns []expr.Expr
	// conds are the conditions of the view and of those that it reads, itself first.
	conds []viewCondition
	// own is the analyzer of the innermost view's query. Its role decides which policies of the table apply.
	own *analyzer
}

// viewCondition is the WHERE of a view over a row of the table; nil: it has none.
type viewCondition struct {
	view *catalog.Relation
	cond expr.Expr
}

// notUpdatable is the reason why a view cannot be written through, worded as in PostgreSQL's error details. It is "" if it can.
type notUpdatable string

// throughView finds the table to which a write to a view goes.
func (a *analyzer) throughView(v *catalog.Relation) (*viewTarget, notUpdatable, error) {
	if a.nesting >= maxViews {
		return nil, "", errs.SQL(codes.InvalidObjectDefinition, "infinite recursion detected in rules for relation %q", v.Name)
	}
	inner, sel, err := a.viewAnalyzer(v)
	if err != nil {
		return nil, "", err
	}
	inner.demands, inner.writing = a.demands, a.writing
	if err := inner.inTheNameOf(v); err != nil {
		return nil, "", err
	}
	return inner.throughQuery(v, sel)
}

// throughQuery is throughView for a parsed query, whose view need not be in the catalog yet.
func (a *analyzer) throughQuery(v *catalog.Relation, sel *pg.SelectStmt) (*viewTarget, notUpdatable, error) {
	if why := simpleView(sel); why != "" {
		return nil, why, nil
	}
	rv := sel.FromClause[0].GetRangeVar()
	r, err := a.relation(rv)
	if err != nil {
		return nil, "", err
	}
	a.through(r)
	t := &viewTarget{view: v, table: r, own: a}
	below := relationItem(r, aliasOf(rv))
	switch r.Kind {
	case catalog.Table:
	case catalog.View:
		if r.HasTrigger(catalog.InsteadOf, ^catalog.Event(0)) { // for any event
			return nil, "Views that select from a view with INSTEAD OF triggers are not automatically updatable.", nil
		}
		base, why, err := a.throughView(r)
		if base == nil {
			return nil, why, err
		}
		t.table, t.conds, t.own = base.table, base.conds, base.own
		below = base.item(aliasOf(rv))
	default:
		return nil, "Views that do not select from a single table or view are not automatically updatable.", nil
	}
	if err := rename(below, rv.Alias); err != nil {
		return nil, "", err
	}
	s := newScope(nil)
	s.items, s.level.items = []*item{below}, []*item{below}
	why, err := t.read(a, s, sel)
	return t, why, err
}

// read checks the view's own columns and condition over a row of the table.
func (t *viewTarget) read(a *analyzer, s *scope, sel *pg.SelectStmt) (notUpdatable, error) {
	targets, err := a.targetList(s, sel.TargetList, inTarget)
	if err != nil {
		return "", err
	}
	plain := false
	for _, x := range targets {
		why := notUpdatable("")
		expr.Walk(x.expr, func(e expr.Expr) bool {
			switch e := e.(type) {
			case *aggregateRef, *groupingRef:
				why = "Views that return aggregate functions are not automatically updatable."
			case *windowRef:
				why = "Views that return window functions are not automatically updatable."
			case *expr.Subquery:
				why = "Views that compute a column by a subquery are not updatable."
			case *expr.Call:
				if e.Func.Kind == expr.SetFunc {
					why = "Views that return set-returning functions are not automatically updatable."
				}
			}
			return why == ""
		})
		if why != "" {
			return why, nil
		}
		e := a.settle(x.expr)
		_, is := e.(*expr.Column)
		plain = plain || is
		t.columns = append(t.columns, e)
	}
	if !plain {
		return "Views that have no updatable columns are not automatically updatable.", nil
	}
	own := viewCondition{view: t.view}
	if sel.WhereClause != nil {
		if own.cond, err = a.condition(s, sel.WhereClause, inWhere, "argument of WHERE"); err != nil {
			return "", err
		}
	}
	t.conds = append([]viewCondition{own}, t.conds...)
	return "", nil
}

// simpleView reports why the rows of a query are not those of one relation (view_query_is_auto_updatable).
func simpleView(sel *pg.SelectStmt) notUpdatable {
	one := len(sel.FromClause) == 1 && sel.FromClause[0].GetRangeVar() != nil
	switch {
	case sel.Larg != nil:
		return "Views containing UNION, INTERSECT, or EXCEPT are not automatically updatable."
	case len(sel.DistinctClause) > 0:
		return "Views containing DISTINCT are not automatically updatable."
	case len(sel.GroupClause) > 0:
		return "Views containing GROUP BY are not automatically updatable."
	case sel.HavingClause != nil:
		return "Views containing HAVING are not automatically updatable."
	case sel.WithClause != nil:
		return "Views containing WITH are not automatically updatable."
	case sel.LimitCount != nil || sel.LimitOffset != nil:
		return "Views containing LIMIT or OFFSET are not automatically updatable."
	case !one:
		return "Views that do not select from a single table or view are not automatically updatable."
	}
	return ""
}

// item is what the view offers under an alias ("": its name), over a row of the table.
func (t *viewTarget) item(alias string) *item {
	it := &item{alias: alias, relation: t.view}
	if alias == "" {
		it.alias, it.schema = t.view.Name, t.view.Schema
	}
	for i, c := range relationColumns(t.view) { // the query may have more columns by now
		it.columns = append(it.columns, itemColumn{Column: c, expr: t.columns[i]})
	}
	it.label()
	return it
}

// source is the view in FROM as the target of UPDATE or DELETE: the table's rows that it shows.
func (t *viewTarget) source(a *analyzer, rv *pg.RangeVar, l *queryLevel) (*source, error) {
	it := t.item(aliasOf(rv))
	scan := &plan.Scan{Output: plan.Output{Cols: relationColumns(t.table)}, Relation: t.table, Alias: it.alias}
	command := a.hides[0] // UPDATE or DELETE
	n, err := t.own.shown(t.table, scan, command, catalog.PolicySelect)
	if err != nil {
		return nil, err
	}
	for _, c := range slices.Backward(t.conds) {
		if c.cond != nil {
			n = &plan.Filter{Input: n, Cond: c.cond}
		}
		if _, filters := n.(*plan.Filter); filters && isBarrier(c.view) {
			n = &plan.Secured{Input: n}
		}
	}
	return a.item(n, it.of(a.wants), rv.Alias, l)
}

// target finds the table's column that a view's column is.
func (t *viewTarget) target(a *analyzer, n *pg.ResTarget, verb writeVerb) (targetColumn, error) {
	i := t.view.ColumnIndex(n.Name)
	if i < 0 {
		return targetColumn{}, errs.SQL(codes.UndefinedColumn, "column %q of relation %q does not exist", n.Name, t.view.Name).At(a.pos(n.Location))
	}
	c, ok := t.columns[i].(*expr.Column)
	if !ok || t.table.Columns[c.Index].Hidden {
		what := "update column %q of view %q"
		if verb == inserting {
			what = "insert into column %q of view %q"
		}
		return targetColumn{}, errs.SQL(codes.FeatureNotSupported, "cannot "+what, n.Name, t.view.Name).
			WithDetail("View columns that are not columns of their base relation are not updatable.")
	}
	return targetColumn{c.Index, n.Location}, nil
}

// listed are the columns that INSERT means without a list.
func (t *viewTarget) listed() (out []targetColumn) {
	for i := range t.view.Columns {
		c, ok := t.columns[i].(*expr.Column)
		if !ok {
			break
		}
		out = append(out, targetColumn{c.Index, -1})
	}
	return out
}

// checks returns the conditions that WITH CHECK OPTION imposes on a written row, that of the innermost view first. LOCAL imposes the
// condition of its own view, and CASCADED also those of the views below it.
func (t *viewTarget) checks() ([]plan.ViewCheck, error) {
	var out []plan.ViewCheck
	cascaded := false
	for _, c := range t.conds {
		option := c.view.Options[catalog.CheckOption]
		cascaded = cascaded || option == "cascaded"
		if c.cond == nil || !cascaded && option != "local" {
			continue
		}
		if expr.HasSubquery(c.cond) {
			return nil, errs.SQL(codes.FeatureNotSupported, "cannot write through view %q: its CHECK OPTION has a subquery", c.view.Name)
		}
		out = append([]plan.ViewCheck{{View: c.view.Name, Cond: c.cond}}, out...)
	}
	return out, nil
}

// visibility returns the conditions that ON CONFLICT DO UPDATE imposes on the existing row: each view must show that row. The condition of
// the innermost view comes first.
func (t *viewTarget) visibility() (out []plan.RowPolicy) {
	for _, c := range slices.Backward(t.conds) {
		if c.cond != nil {
			out = append(out, plan.RowPolicy{Cond: c.cond, Existing: true, View: c.view.Name})
		}
	}
	return out
}

// writtenScope is the scope of one row of a statement's target.
func (a *analyzer) writtenScope(r *catalog.Relation, rv *pg.RangeVar, outer *scope) *scope {
	if a.into == nil {
		s := relationScope(r, aliasOf(rv), outer)
		s.items[0].of(a.wants)
		return s
	}
	s := newScope(outer)
	it := a.into.item(aliasOf(rv)).of(a.wants)
	s.items, s.level.items = []*item{it}, []*item{it}
	return s
}

// writtenView makes a view the target of a statement, which then writes its table.
func (a *analyzer) writtenView(v *catalog.Relation, verb writeVerb) (*catalog.Relation, error) {
	if v.HasTrigger(catalog.InsteadOf, [...]catalog.Event{inserting: catalog.OnInsert, updating: catalog.OnUpdate, deleting: catalog.OnDelete}[verb]) {
		return v, nil
	}
	t, why, err := a.throughView(v)
	if err != nil {
		return nil, err
	}
	if why != "" {
		return nil, viewNotWritable(v, verb, why)
	}
	a.into = t
	return t.table, nil
}

// UpdatableColumns reports which of a view's columns can be written through it; nil: no row can.
func UpdatableColumns(v *catalog.Relation, o Options) []bool {
	t, why, err := newAnalyzer(nil, o).throughView(v)
	if err != nil || why != "" {
		return nil
	}
	out := make([]bool, len(v.Columns))
	for i := range out {
		c, ok := t.columns[i].(*expr.Column)
		out[i] = ok && !t.table.Columns[c.Index].Hidden
	}
	return out
}
