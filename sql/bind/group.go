package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// grouping turns expressions over a query's input into expressions over its Aggregate: group expressions, aggregates and
// GROUPING() become columns.
type grouping struct {
	a *analyzer
	s *scope
	// groups[:own] are the expressions of GROUP BY. The rest are ungrouped columns that the query may read because their table's primary
	// key is grouped.
	groups []expr.Expr
	own    int
	sets   [][]int // nil: one set of all
	calls  []plan.AggregateCall
	// constants maps an entry of the SELECT list to its group where the entry's expression cannot identify the group. That is so for a
	// constant that GROUP BY names, and for an entry that repeats the expression of another group. Such an entry is NULL in a grouping set
	// that lacks its group, while equal expressions elsewhere keep their value.
	constants map[int]int
	namedBy   map[int]int // the first target that names each group
	err       error
}

// groupBy checks GROUP BY.
func (q *selection) groupBy() error {
	g := &grouping{a: q.a, s: q.s}
	if len(q.sel.GroupClause) > 0 {
		sets, plain, err := q.groupSets(g)
		if err != nil {
			return err
		}
		if !plain {
			g.sets = sets
		}
		q.groups = g
	}
	if q.having != nil || q.aggregates() {
		q.groups = g
	}
	g.own = len(g.groups)
	return nil
}

// add returns the place of a group expression.
func (g *grouping) add(e expr.Expr) int {
	for i, have := range g.groups {
		if plan.Same(have, e) {
			return i
		}
	}
	g.groups = append(g.groups, e)
	return len(g.groups) - 1
}

// aggregates reports whether the query has an aggregate or GROUPING.
func (q *selection) aggregates() bool {
	for _, t := range q.targets {
		if hasAggregate(t.expr) {
			return true
		}
	}
	return false
}

// hasAggregate reports whether e has an aggregate of its own query level, in its subqueries too.
func hasAggregate(e expr.Expr) bool {
	found := false
	plan.WalkExpr(e, 0, func(e expr.Expr, depth int) {
		switch e := e.(type) {
		case *aggregateRef:
			found = found || e.level == depth
		case *groupingRef:
			found = found || depth == 0
		case *windowRef:
			if depth > 0 {
				return
			}
			plan.MapWindow(e.call, func(x expr.Expr) expr.Expr {
				found = found || hasAggregate(x)
				return x
			})
		}
	})
	return found
}

// checkGroups reports what is neither grouped nor aggregated, in PostgreSQL's order.
func (q *selection) checkGroups() error {
	if q.groups == nil {
		return nil
	}
	if err := q.checkRecursion(); err != nil {
		return err
	}
	for _, t := range q.targets {
		if _, err := q.groups.over(t.expr); err != nil {
			return err
		}
	}
	if q.having != nil {
		if _, err := q.groups.over(q.having); err != nil {
			return err
		}
	}
	return nil
}

// checkRecursion refuses aggregates over the working table of a recursive query.
func (q *selection) checkRecursion() (err error) {
	for _, it := range q.s.level.items {
		if it.binding == nil || !slices.Contains(q.a.working, it.binding) {
			continue
		}
		for _, t := range q.targets {
			expr.Walk(t.expr, func(e expr.Expr) bool {
				if ref, ok := e.(*aggregateRef); ok && err == nil {
					err = errs.SQL(codes.InvalidRecursion, "aggregate functions are not allowed in a recursive query's recursive term").At(ref.pos)
				}
				return err == nil
			})
		}
	}
	return err
}

// grouped adds the Aggregate and HAVING, and gives expressions over it.
func (q *selection) grouped(n plan.Node, exprs []expr.Expr) (plan.Node, []expr.Expr, error) {
	g := q.groups
	over := func() (having expr.Expr, out []expr.Expr, err error) {
		for i, e := range exprs {
			if at, ok := g.constants[i]; ok {
				out = append(out, g.column(at, 0))
				continue
			}
			e, err := g.over(e)
			if err != nil {
				return nil, nil, err
			}
			out = append(out, e)
		}
		if q.having != nil {
			having, err = g.over(q.having)
		}
		return having, out, err
	}
	// The first pass finds the calls and the dependent columns; then their places are known.
	if _, _, err := over(); err != nil {
		return nil, nil, err
	}
	having, out, err := over()
	if err != nil {
		return nil, nil, err
	}
	groups := g.groups
	if hasSets(groups) {
		n, groups = liftSets(n, slices.Clone(groups))
	}
	agg := &plan.Aggregate{Input: n, Groups: groups, Sets: g.sets, Calls: g.calls}
	for _, e := range groups {
		c := plan.Column{Type: e.Type()}
		if x, ok := e.(*expr.Column); ok {
			c.Name = x.Name
			if x.Depth == 0 {
				in := n.Columns()[x.Index]
				c.Relation, c.Attribute = in.Relation, in.Attribute
			}
		}
		agg.Cols = append(agg.Cols, c)
	}
	for _, c := range g.calls {
		agg.Cols = append(agg.Cols, plan.Column{Name: c.Func.Name, Type: c.Typ})
	}
	if g.sets != nil {
		agg.Cols = append(agg.Cols, plan.Column{Name: "grouping", Type: row.T(row.Int4)})
	}
	if err := q.takeGapFill(agg); err != nil {
		return nil, nil, err
	}
	if n, err = optimize.InStages(agg); err != nil {
		return nil, nil, err
	}
	if having != nil {
		n = &plan.Filter{Input: n, Cond: having}
	}
	return n, out, nil
}

// over rewrites e, which reads the query's input, to read the columns of the Aggregate.
func (g *grouping) over(e expr.Expr) (expr.Expr, error) {
	out := expr.RewriteDown(e, g.replace)
	err := g.err
	g.err = nil
	return out, err
}

func (g *grouping) replace(e expr.Expr) (expr.Expr, bool) {
	if g.err != nil {
		return e, true
	}
	if _, constant := e.(*expr.Const); !constant {
		for i, have := range g.groups {
			if plan.Same(have, e) {
				return g.column(i, 0), true
			}
		}
	}
	switch e := e.(type) {
	case *aggregateRef:
		if e.level > 0 {
			return e, true
		}
		return g.aggregateColumn(e, 0), true
	case *groupingRef:
		return g.groupingOf(e), true
	case *windowRef:
		w := &windowRef{pos: e.pos}
		w.call = plan.MapWindow(e.call, func(x expr.Expr) expr.Expr { return expr.RewriteDown(x, g.replace) })
		return w, true
	case *expr.Column:
		if e.Depth != 0 {
			return e, true
		}
		return g.dependent(e, 0, "column %q must appear in the GROUP BY clause or be used in an aggregate function"), true
	case *expr.Subquery:
		return g.subquery(e), true
	}
	return nil, false
}

func (g *grouping) column(i, depth int) expr.Expr {
	c := &expr.Column{Depth: depth, Index: i, Typ: g.groups[i].Type()}
	if x, ok := g.groups[i].(*expr.Column); ok {
		c.Name = x.Name
	}
	return c
}

// aggregateColumn is the Aggregate's column of a call, as depth query levels further in see it.
func (g *grouping) aggregateColumn(e *aggregateRef, depth int) expr.Expr {
	return &expr.Column{Depth: depth, Index: len(g.groups) + g.call(e.call), Typ: e.call.Typ, Name: e.call.Func.Name}
}

// call returns the place of an aggregate among the calls; equal ones are computed once.
func (g *grouping) call(c *plan.AggregateCall) int {
	for i := range g.calls {
		if plan.SameCall(&g.calls[i], c) && (slices.Equal(g.calls[i].Args, c.Args) || !slices.ContainsFunc(c.Args, plan.Volatile)) {
			return i
		}
	}
	g.calls = append(g.calls, *c)
	return len(g.calls) - 1
}

// subquery replaces the columns of this level in a subquery; only grouped columns can be used there.
func (g *grouping) subquery(e *expr.Subquery) expr.Expr {
	c := *e
	c.Left = slices.Clone(e.Left)
	for i := range c.Left {
		c.Left[i] = expr.RewriteDown(c.Left[i], g.replace)
	}
	c.Plan = plan.RewriteExprs(e.Plan.(plan.Node), func(e expr.Expr, depth int) expr.Expr {
		return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
			if ref, ok := e.(*aggregateRef); ok && ref.level == depth+1 {
				return g.aggregateColumn(ref, ref.level)
			}
			x, ok := e.(*expr.Column)
			if !ok || x.Depth != depth+1 || g.err != nil {
				return e
			}
			own := *x
			own.Depth = 0
			for i, have := range g.groups {
				if plan.Same(have, &own) {
					return g.column(i, x.Depth)
				}
			}
			return g.dependent(x, x.Depth, "subquery uses ungrouped column %q from outer query")
		})
	})
	return &c
}

// dependent is a column that is no group expression: allowed when a table's whole primary key is grouped, since then it
// has one value in each group. It becomes one more group expression.
func (g *grouping) dependent(c *expr.Column, depth int, message string) expr.Expr {
	if g.keyGrouped(c.Index) {
		at := len(g.groups)
		own := *c
		own.Depth = 0
		g.groups = append(g.groups, &own)
		g.a.exempt(&own)
		for i := range g.sets {
			g.sets[i] = append(slices.Clip(g.sets[i]), at)
		}
		return g.column(at, depth)
	}
	g.err = errs.SQL(codes.Grouping, message, c.Name).At(g.a.pos(g.location(c)))
	return c
}

func (g *grouping) location(c *expr.Column) int32 {
	if loc, ok := g.a.locations[c]; ok {
		return loc
	}
	return -1
}

// keyGrouped reports whether the primary key of the table of input column i is among the group columns of every set.
func (g *grouping) keyGrouped(i int) bool {
	is := func(c *itemColumn, index int) bool {
		x, ok := c.expr.(*expr.Column)
		return ok && x.Index == index
	}
	for _, it := range g.s.tables {
		if !slices.ContainsFunc(it.columns, func(c itemColumn) bool { return is(&c, i) }) {
			continue
		}
		for _, k := range it.relation.Key {
			at := slices.IndexFunc(g.groups[:g.own], func(e expr.Expr) bool {
				x, ok := e.(*expr.Column)
				return ok && x.Depth == 0 && is(&it.columns[k], x.Index)
			})
			if at < 0 || slices.ContainsFunc(g.sets, func(s []int) bool { return !slices.Contains(s, at) }) {
				return false
			}
		}
		g.a.trace.groupedByKey(it.relation)
		return len(it.relation.Key) > 0
	}
	return false
}

// Same implements plan.Placeholder.
func (e *aggregateRef) Same(other expr.Expr) bool {
	y, ok := other.(*aggregateRef)
	return ok && plan.SameCall(e.call, y.call)
}

// Same implements plan.Placeholder.
func (e *windowRef) Same(other expr.Expr) bool {
	y, ok := other.(*windowRef)
	return ok && sameWindow(e.call, y.call)
}

// Same implements plan.Placeholder.
func (e *groupingRef) Same(other expr.Expr) bool {
	y, ok := other.(*groupingRef)
	return ok && slices.EqualFunc(e.args, y.args, expr.Equal)
}

func sameWindow(a, b *plan.WindowCall) bool {
	if a == b {
		return true
	}
	sameFunction := a.Func == b.Func && a.Star == b.Star && a.Typ == b.Typ && a.IgnoreNulls == b.IgnoreNulls
	sameCall := sameFunction && slices.EqualFunc(a.Args, b.Args, plan.Same) && plan.Same(a.Filter, b.Filter)
	return sameCall &&
		slices.EqualFunc(a.PartitionBy, b.PartitionBy, plan.Same) &&
		plan.SameKeys(a.OrderBy, b.OrderBy) &&
		sameFrame(a.Frame, b.Frame)
}

func sameFrame(a, b plan.Frame) bool {
	return a.Mode == b.Mode && a.Exclude == b.Exclude && a.Start.Kind == b.Start.Kind && a.End.Kind == b.End.Kind &&
		plan.Same(a.Start.Offset, b.Start.Offset) && plan.Same(a.End.Offset, b.End.Offset)
}

// groupingOf is GROUPING(args): a bit for each argument, set when the row's grouping set lacks it.
func (g *grouping) groupingOf(e *groupingRef) expr.Expr {
	t := row.T(row.Int4)
	places := make([]int, len(e.args))
	for i, arg := range e.args {
		places[i] = slices.IndexFunc(g.groups[:g.own], func(have expr.Expr) bool { return plan.Same(have, arg) })
		if places[i] < 0 {
			g.err = errs.SQL(codes.Grouping, "arguments to GROUPING must be grouping expressions of the associated query level").At(e.at[i])
			return e
		}
	}
	if g.sets == nil {
		return &expr.Const{Value: row.NewInt(0), Typ: t}
	}
	// The Aggregate's last column has one bit for each group, with the first group in the highest bit.
	mask := expr.Expr(&expr.Column{Index: len(g.groups) + len(g.calls), Typ: t, Name: "grouping"})
	whole := len(places) == len(g.groups)
	for i, at := range places {
		whole = whole && i == at
	}
	if whole {
		return mask
	}
	number := func(n int) expr.Expr { return &expr.Const{Value: row.NewInt(int64(n)), Typ: t} }
	apply := func(op string, a, b expr.Expr) expr.Expr {
		return &expr.Call{Func: expr.Lookup(op, row.Int4, row.Int4), Args: []expr.Expr{a, b}, Typ: t}
	}
	var out expr.Expr
	for i, at := range places {
		bit := apply("&", apply(">>", mask, number(len(g.groups)-1-at)), number(1))
		if up := len(places) - 1 - i; up > 0 {
			bit = apply("<<", bit, number(up))
		}
		if out == nil {
			out = bit
		} else {
			out = apply("|", out, bit)
		}
	}
	return out
}
