package bind

import (
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// outputs is a checked query whose operators are not built yet, because its columns may still change their types. A set operation or an
// INSERT around the query decides the type of an untyped literal, and may need a cast of any other column.
type outputs struct {
	a     *analyzer
	exprs []expr.Expr
	cols  []plan.Column
	locs  []int32
	// types are the types to which finish casts the columns. The zero Type leaves a column as it is.
	types []row.Type
	// leaves are the columns of the queries that a set operation combines.
	leaves [][]plan.Column
	// build makes the operators, with what untyped outputs have become.
	build func(exprs []expr.Expr) (plan.Node, error)
}

func (o *outputs) location(i int) int32 {
	if i < len(o.locs) {
		return o.locs[i]
	}
	return -1
}

// take makes output i have the type of e, which is that output after a coercion.
func (o *outputs) take(i int, e expr.Expr) {
	if untyped(o.exprs[i]) {
		o.exprs[i] = e
		return
	}
	if o.types == nil {
		o.types = make([]row.Type, len(o.exprs))
	}
	o.types[i] = e.Type()
}

func untyped(e expr.Expr) bool { return e.Type().OID == row.Unknown }

// finish makes the query's operators. What is still untyped becomes text.
func (o *outputs) finish() (plan.Node, error) {
	for i, e := range o.exprs {
		o.exprs[i] = o.a.settle(e)
	}
	n, err := o.build(o.exprs)
	if err != nil {
		return nil, err
	}
	p := &plan.Project{Input: n, Exprs: plan.Identity(n)}
	p.Cols = append(p.Cols, n.Columns()...)
	same := true
	for i, t := range o.types {
		if t.OID == 0 || t.OID == p.Cols[i].Type.OID && t.SameFields(p.Cols[i].Type) {
			continue
		}
		if p.Exprs[i], err = o.a.coerce(p.Exprs[i], t, expr.Implicit, o.location(i), ""); err != nil {
			return nil, err
		}
		p.Cols[i] = plan.Column{Name: p.Cols[i].Name, Type: t, Collation: p.Cols[i].Collation}
		same = false
	}
	if same {
		return n, nil
	}
	return p, nil
}

// query checks a SELECT, VALUES, TABLE or set operation with its WITH. outer is the scope around (nil: none); want, when
// not nil, gives the types that untyped outputs should take (INSERT's columns). Outputs of type Unknown are settled to
// text.
func (a *analyzer) query(sel *pg.SelectStmt, outer *scope, want []row.Type) (plan.Node, error) {
	o, err := a.outputs(sel, outer, want)
	if err != nil {
		return nil, err
	}
	for i, e := range o.exprs {
		if i >= len(want) || !untyped(e) {
			continue
		}
		if e, err = a.coerce(e, want[i], expr.Assignment, o.location(i), ""); err != nil {
			return nil, err
		}
		o.take(i, e)
	}
	return o.finish()
}

func (a *analyzer) outputs(sel *pg.SelectStmt, outer *scope, want []row.Type) (*outputs, error) {
	if sel.IntoClause != nil {
		return nil, errs.SQL(codes.FeatureNotSupported, "SELECT ... INTO is not allowed here").At(a.pos(sel.IntoClause.GetRel().GetLocation()))
	}
	bindings, s, err := a.with(sel.WithClause, outer)
	if err != nil {
		return nil, err
	}
	var o *outputs
	switch {
	case sel.Larg != nil:
		o, err = a.setQuery(sel, s)
	case len(sel.ValuesLists) > 0:
		o, err = a.values(sel, s, want)
	default:
		o, err = a.selectFrom(sel, s)
	}
	if err != nil || len(bindings) == 0 {
		return o, err
	}
	body := o.build
	o.build = func(exprs []expr.Expr) (plan.Node, error) {
		n, err := body(exprs)
		if err != nil {
			return nil, err
		}
		return &plan.With{Bindings: bindings, Body: n}, nil
	}
	return o, nil
}

// target is one entry of the SELECT list, or what ORDER BY and DISTINCT ON need beside it (junk).
type target struct {
	expr expr.Expr
	col  plan.Column
	loc  int32
	junk bool
}

// selection is the state of one SELECT while it is checked. node is the plan of its FROM and WHERE.
type selection struct {
	a       *analyzer
	sel     *pg.SelectStmt
	s       *scope
	node    plan.Node
	targets []target
	having  expr.Expr
	groups  *grouping
	gaps    *plan.GapFill
	order   []ordering
	// written is the expression that find has checked last, which may have another collation than its target.
	written expr.Expr
	// distinct is set for DISTINCT; on are the targets of DISTINCT ON.
	distinct      bool
	on            []int
	count, offset expr.Expr
	// marks are the entries of FROM whose rows the query locks, or WHERE CURRENT OF may change. Their columns are junk targets.
	marks []leaf
}

// selectFrom checks a SELECT. The order is PostgreSQL's, so that of several errors the same one is reported.
func (a *analyzer) selectFrom(sel *pg.SelectStmt, outer *scope) (*outputs, error) {
	around := a.locking
	a.locking = a.lockedEntriesOf(sel)
	defer func() { a.locking = around }()
	n, s, err := a.from(sel.FromClause, sel, outer)
	if err != nil {
		return nil, err
	}
	if n == nil {
		n = &plan.Values{Rows: [][]expr.Expr{{}}}
	}
	q := &selection{a: a, sel: sel, s: s, node: n}
	if err := a.nameWindows(s, sel.WindowClause); err != nil {
		return nil, err
	}
	if q.targets, err = a.targetList(s, sel.TargetList, inTarget); err != nil {
		return nil, err
	}
	if sel.WhereClause != nil {
		cond, err := a.condition(s, sel.WhereClause, inWhere, "argument of WHERE")
		if err != nil {
			return nil, err
		}
		q.node = &plan.Filter{Input: q.node, Cond: cond}
	}
	if sel.HavingClause != nil {
		if q.having, err = a.condition(s, sel.HavingClause, inHaving, "argument of HAVING"); err != nil {
			return nil, err
		}
	}
	return q.clauses()
}

// clauses checks what follows WHERE and HAVING.
func (q *selection) clauses() (*outputs, error) {
	if err := q.orderBy(); err != nil {
		return nil, err
	}
	if err := q.groupBy(); err != nil {
		return nil, err
	}
	if err := q.distinctBy(); err != nil {
		return nil, err
	}
	var err error
	if q.count, q.offset, err = q.a.limits(q.s, q.sel); err != nil {
		return nil, err
	}
	if err := q.a.checkWindows(q.s, q.sel.WindowClause); err != nil {
		return nil, err
	}
	if err := q.lock(); err != nil {
		return nil, err
	}
	if err := q.checkGroups(); err != nil {
		return nil, err
	}
	o := &outputs{a: q.a, build: q.build}
	for _, t := range q.targets {
		if !t.junk {
			o.exprs, o.cols, o.locs = append(o.exprs, t.expr), append(o.cols, t.col), append(o.locs, t.loc)
		}
	}
	return o, nil
}

// build makes the operators of the SELECT: groups, windows, set-returning functions, the list itself, then duplicates,
// order and limit.
func (q *selection) build(outputs []expr.Expr) (plan.Node, error) {
	width := len(outputs)
	n := q.node
	exprs := make([]expr.Expr, len(q.targets))
	for i, t := range q.targets {
		exprs[i] = t.expr
		if !t.junk {
			exprs[i] = outputs[i]
		}
	}
	var err error
	if q.groups != nil {
		if n, exprs, err = q.grouped(n, exprs); err != nil {
			return nil, err
		}
	}
	if n, exprs, err = q.gapFilled(n, exprs); err != nil {
		return nil, err
	}
	n, exprs = windowed(n, exprs)
	// DISTINCT ON is applied before set-returning calls are expanded, unless the query sorts by one of them.
	early := q.on != nil && len(q.sel.SortClause) > 0 && hasSets(exprs) && !q.sortsSets(exprs)
	if early {
		n = q.sortedFirst(n, exprs)
	}
	var late postponed
	if !early {
		exprs, late = q.postpone(exprs)
	}
	if n, err = q.projected(n, exprs); err != nil {
		return nil, err
	}
	if !early {
		n = q.sorted(n)
	}
	if q.marks != nil {
		if n, err = q.locked(n, exprs); err != nil {
			return nil, err
		}
	}
	if late == nil {
		n = q.limited(n, q.count, q.offset)
	} else if n, err = q.computedLate(n, late); err != nil {
		return nil, err
	}
	if q.a.cursorQuery == q.sel {
		return q.withMarks(n, width), nil
	}
	if width < len(n.Columns()) {
		n = &plan.Project{Output: plan.Output{Cols: n.Columns()[:width]}, Input: n, Exprs: plan.Identity(n)[:width]}
	}
	return n, nil
}

// limited adds LIMIT and OFFSET.
func (q *selection) limited(n plan.Node, count, offset expr.Expr) plan.Node {
	if count == nil && offset == nil {
		return n
	}
	l := &plan.Limit{Input: n, Count: count, Offset: offset}
	if q.sel.LimitOption == pg.LimitOption_LIMIT_OPTION_WITH_TIES {
		l.WithTies, l.Keys = true, q.keys(n)
	}
	return l
}

// withMarks projects the query of a cursor to its SELECT list, followed by the columns of q.marks. The other junk targets are dropped.
func (q *selection) withMarks(n plan.Node, width int) plan.Node {
	p := &plan.Project{Input: n}
	q.a.cursorLeaves = nil
	all := plan.Identity(n)
	add := func(from, to int) {
		p.Cols, p.Exprs = append(p.Cols, n.Columns()[from:to]...), append(p.Exprs, all[from:to]...)
	}
	add(0, width)
	for _, l := range q.marks {
		moved := *l.Leaf
		moved.At = len(p.Cols)
		add(l.At, l.At+l.Width)
		q.a.cursorLeaves = append(q.a.cursorLeaves, &moved)
	}
	return p
}

// projected computes the SELECT list.
func (q *selection) projected(n plan.Node, exprs []expr.Expr) (plan.Node, error) {
	cols := make([]plan.Column, len(exprs))
	for i, e := range exprs {
		if i < len(q.targets) {
			cols[i] = q.targets[i].col
		}
		cols[i].Type = e.Type()
	}
	if hasSets(exprs) {
		return q.a.expandSets(n, exprs, cols)
	}
	if v, ok := n.(*plan.Values); ok && len(q.sel.ValuesLists) > 0 && len(exprs) == len(v.Cols) {
		return v, nil // VALUES are their own list
	}
	return &plan.Project{Output: plan.Output{Cols: cols}, Input: n, Exprs: exprs}, nil
}

// limits checks LIMIT and OFFSET: bigint, and the same for all rows.
func (a *analyzer) limits(s *scope, sel *pg.SelectStmt) (count, offset expr.Expr, err error) {
	if offset, err = a.limit(s, sel.LimitOffset, inOffset, "OFFSET"); err != nil {
		return nil, nil, err
	}
	ties := sel.LimitOption == pg.LimitOption_LIMIT_OPTION_WITH_TIES
	if c := sel.LimitCount.GetAConst(); c != nil && c.Isnull && ties {
		return nil, nil, errs.SQL(codes.InvalidRowCountInLimitClause, "row count cannot be null in FETCH FIRST ... WITH TIES clause")
	}
	count, err = a.limit(s, sel.LimitCount, inLimit, "LIMIT")
	return count, offset, err
}

func (a *analyzer) limit(s *scope, n *pg.Node, in place, what string) (expr.Expr, error) {
	if n == nil {
		return nil, nil
	}
	if c := n.GetAConst(); c != nil && c.Isnull {
		return nil, nil // LIMIT ALL
	}
	e, err := a.expression(s, n, in)
	if err != nil {
		return nil, err
	}
	if e, err = a.coerce(e, row.T(row.Int8), expr.Assignment, parse.Location(n), "argument of "+what); err != nil {
		return nil, err
	}
	plan.EachColumn(e, func(c *expr.Column) {
		err = errs.SQL(codes.InvalidColumnReference, "argument of %s must not contain variables", what).At(a.pos(a.locations[c]))
	})
	return e, err
}

// values checks VALUES: rows whose columns have common types.
func (a *analyzer) values(sel *pg.SelectStmt, outer *scope, want []row.Type) (*outputs, error) {
	s := newScope(outer)
	var columns [][]expr.Expr
	var locs [][]int32
	for i, list := range sel.ValuesLists {
		items := list.GetList().GetItems()
		values, err := a.expressions(s, items, inValues)
		if err != nil {
			return nil, err
		}
		if i == 0 {
			columns, locs = make([][]expr.Expr, len(values)), make([][]int32, len(values))
		}
		if len(values) != len(columns) {
			return nil, errs.SQL(codes.Syntax, "VALUES lists must all be the same length").At(a.pos(parse.Location(items[0])))
		}
		for j, e := range values {
			columns[j], locs[j] = append(columns[j], e), append(locs[j], parse.Location(items[min(j, len(items)-1)]))
		}
	}
	v := &plan.Values{Rows: make([][]expr.Expr, len(sel.ValuesLists))}
	for j, es := range columns {
		es, t, err := a.valuesColumn(es, locs[j], j, want)
		if err != nil {
			return nil, err
		}
		collation, err := a.commonCollation(es, false, locs[j][0])
		if err != nil {
			return nil, err
		}
		v.Cols = append(v.Cols, plan.Column{Name: "column" + strconv.Itoa(j+1), Type: t, Collation: collation})
		for i, e := range es {
			v.Rows[i] = append(v.Rows[i], e)
		}
	}
	it := &item{alias: "*VALUES*"}
	src, err := a.item(v, it, nil, s.level)
	if err != nil {
		return nil, err
	}
	q := &selection{a: a, sel: sel, s: s, node: v}
	s.items = src.items
	for i, c := range v.Cols {
		q.targets = append(q.targets, target{expr: a.withCollation(it.columns[i].expr, c.Collation), col: c, loc: locs[i][0]})
	}
	return q.clauses()
}

// valuesColumn coerces column j of VALUES to one type: want[j] if all its values are untyped, and else their common type.
func (a *analyzer) valuesColumn(es []expr.Expr, locs []int32, j int, want []row.Type) ([]expr.Expr, row.Type, error) {
	open := j < len(want)
	for _, e := range es {
		open = open && untyped(e)
	}
	if !open {
		return a.common(es, locs, "VALUES")
	}
	for i, e := range es {
		e, err := a.coerce(e, want[j], expr.Assignment, locs[i], "")
		if err != nil {
			return nil, row.Type{}, err
		}
		es[i] = e
	}
	return es, want[j], nil
}
