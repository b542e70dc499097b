package optimize

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file turns subqueries into joins. The left side is the input of the operator that has the subquery, and its row is the "surrounding
// row" that a correlated subquery reads. To detach a subquery is to take out the conditions that read that row, so that they can become the
// join's.

// Decorrelate turns the remaining subqueries and lateral joins of an optimized plan into joins, where that gives the
// same rows. A circuit can maintain a join, and an executor can look rows up by key instead of running a subquery for
// each row. The given plan is not changed.
func Decorrelate(n plan.Node) plan.Node {
	out := plan.Rewrite(n, func(n plan.Node) plan.Node {
		switch n := n.(type) {
		case *plan.Project, *plan.Aggregate:
			return joinScalars(n, joinValue)
		case *plan.Filter:
			return joinFilterScalars(n, joinValue)
		case *plan.Join:
			if n.Lateral {
				return removeLateral(n)
			}
			return liftScalarConditions(n, joinValue)
		}
		return n
	})
	return finish(context.Background(), out, n.Columns())
}

// joinScans is Decorrelate for the scalar subqueries that would scan a whole table for each row.
func joinScans(n plan.Node) plan.Node {
	switch n := n.(type) {
	case *plan.Project, *plan.Aggregate:
		return joinScalars(n, joinScan)
	case *plan.Filter:
		return joinFilterScalars(n, joinScan)
	case *plan.Join:
		return liftScalarConditions(n, joinScan)
	}
	return n
}

// joinScan is joinValue for a correlated scalar subquery that would scan its table for each left row. It declines if the subquery can use a
// key or an index, or if the left side has at most one row, because running the subquery is then cheap.
func joinScan(left plan.Node, s *expr.Subquery) (expr.Expr, plan.Node, bool) {
	if !s.Correlated || s.Kind != expr.Scalar || classifyAccess(left) == byKey || findsByKey(s.Plan.(plan.Node)) {
		return nil, nil, false
	}
	return joinValue(left, s)
}

// findsByKey reports whether a table in a plan is found by key with values of the surrounding row.
func findsByKey(n plan.Node) bool {
	found := false
	plan.Walk(n, func(n plan.Node) bool {
		found = found || classifyAccess(n) > byScan
		return !found
	})
	return found
}

// ScansForEachRow reports whether an optimized plan has a correlated subquery or a lateral join that reads a relation, and not by key.
func ScansForEachRow(n plan.Node) (found bool) {
	note := func(inner plan.Node) {
		plan.Walk(inner, func(n plan.Node) bool {
			switch n.(type) {
			case *plan.Scan, *plan.CTEScan:
				found = true
			}
			return classifyAccess(n) == byScan
		})
	}
	plan.EachNode(n, func(n plan.Node) {
		if j, ok := n.(*plan.Join); ok && j.Lateral {
			note(j.Right)
		}
	})
	plan.WalkAll(n, func(e expr.Expr, _ int) {
		if s, ok := e.(*expr.Subquery); ok && s.Correlated {
			note(s.Plan.(plan.Node))
		}
	})
	return found
}

// joiner joins a subquery to a left side. It returns the subquery's value as an expression over the join, the join, and whether it could.
type joiner func(left plan.Node, s *expr.Subquery) (expr.Expr, plan.Node, bool)

// liftScalarConditions moves the conditions of an inner join that have subqueries into a filter above the join.
func liftScalarConditions(j *plan.Join, join joiner) plan.Node {
	if j.Kind != plan.Inner || j.Lateral {
		return j
	}
	above, own := split(expr.Conjuncts(j.Cond), expr.HasSubquery)
	if len(above) == 0 {
		return j
	}
	c := *j
	c.Cond = expr.Conjunction(own)
	f := &plan.Filter{Input: &c, Cond: expr.Conjunction(above)}
	if out := joinFilterScalars(f, join); out != plan.Node(f) {
		return out
	}
	return j
}

// joinScalars joins the scalar subqueries in an operator's expressions to its input.
func joinScalars(n plan.Node, join joiner) plan.Node {
	in := n.Inputs()[0]
	joined := in
	out := n.MapExprs(func(e expr.Expr) expr.Expr {
		return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
			s, ok := e.(*expr.Subquery)
			if !ok || plan.Volatile(s) || locks(s.Plan.(plan.Node)) {
				return e
			}
			value, node, ok := join(joined, s)
			if !ok {
				return e
			}
			joined = node
			return value
		})
	})
	if joined == in {
		return n
	}
	return out.WithInputs([]plan.Node{joined})
}

// joinValue is the joiner for EXISTS, and for a scalar subquery that is an aggregate without groups or a lookup by primary key.
func joinValue(left plan.Node, s *expr.Subquery) (expr.Expr, plan.Node, bool) {
	n := s.Plan.(plan.Node)
	switch {
	case s.Kind == expr.Exists:
		return joinCount(left, n)
	case s.Kind != expr.Scalar || s.Typ.OID == row.Record:
		return nil, nil, false
	}
	j, ok := joinSingle(left, n)
	if !ok {
		if j, ok = joinKeyed(left, n); !ok {
			return nil, nil, false
		}
	}
	value := j.exprs[0]
	if len(j.conds) > 0 {
		value = &expr.Case{Whens: []expr.When{{Cond: expr.Conjunction(j.conds), Then: value}}, Typ: value.Type()}
	}
	return value, j.node, true
}

// joinCount rewrites EXISTS as a test that the subquery's row count is not 0.
func joinCount(left plan.Node, n plan.Node) (expr.Expr, plan.Node, bool) {
	count := expr.Lookup("count")
	for {
		p, ok := n.(*plan.Project)
		if !ok {
			break
		}
		n = p.Input
	}
	big := row.T(row.Int8)
	agg := &plan.Aggregate{Input: n, Calls: []plan.AggregateCall{{Func: count, Star: true, Typ: big}}, Output: plan.Output{Cols: []plan.Column{{Name: "count", Type: big}}}}
	j, ok := joinSingle(left, agg)
	if !ok {
		return nil, nil, false
	}
	zero := &expr.Const{Value: row.NewInt(0), Typ: big}
	return &expr.Call{Func: expr.Lookup(">", row.Int8, row.Int8), Args: []expr.Expr{j.exprs[0], zero}, Typ: row.T(row.Bool)}, j.node, true
}

// joinKeyed joins a query that finds one row of a table, or none, by its primary key.
func joinKeyed(left plan.Node, n plan.Node) (*single, bool) {
	exprs := plan.Identity(n)
	for {
		p, ok := n.(*plan.Project)
		if !ok || slices.ContainsFunc(p.Exprs, expr.HasSubquery) {
			break
		}
		exprs, n = substituteColumns(exprs, p.Exprs), p.Input
	}
	if classifyAccess(n) != byKey {
		return nil, false
	}
	right, conds, ok := detach(n)
	if !ok {
		return nil, false
	}
	width := len(left.Columns())
	j := &plan.Join{Kind: plan.Left, Left: left, Right: right}
	j.Cols = append(append(j.Cols, left.Columns()...), right.Columns()...)
	setKeys(j, rewriteOverJoinedRow(conds, width))
	scan := n.(*plan.Filter).Input.(*plan.Scan)
	key := scan.Relation.Key[0]
	found := &expr.IsNull{Arg: plan.Shift(plan.ColumnAt(scan, key), width), Negated: true}
	return &single{node: j, exprs: rewriteOverJoinedRow(exprs, width), conds: []expr.Expr{found}}, true
}

// joinFilterScalars is joinScalars for a filter. It drops the joined columns again, because a filter passes on all columns of its input.
func joinFilterScalars(f *plan.Filter, join joiner) plan.Node {
	out := joinScalars(f, join)
	if out == plan.Node(f) {
		return f
	}
	return &plan.Project{Output: plan.Output{Cols: f.Columns()}, Input: out, Exprs: plan.Identity(out)[:len(f.Columns())]}
}

// single is a left side joined with a query that returns one row for each left row. The query returns no row where
// conds do not hold.
type single struct {
	node  plan.Node
	exprs []expr.Expr // the query's outputs over node's columns
	conds []expr.Expr // over the columns of node; if empty, the query always returns its row
}

// joinSingle joins an aggregate without groups, which returns one row, to a left side. The aggregate may refer to the
// left row.
func joinSingle(left plan.Node, n plan.Node) (*single, bool) {
	exprs := plan.Identity(n)
	var conds []expr.Expr
	for {
		switch x := n.(type) {
		case *plan.Project:
			if slices.ContainsFunc(append(slices.Clone(x.Exprs), conds...), expr.HasSubquery) {
				return nil, false
			}
			exprs, conds, n = substituteColumns(exprs, x.Exprs), substituteColumns(conds, x.Exprs), x.Input
			continue
		case *plan.Filter:
			conds, n = append(expr.Conjuncts(x.Cond), conds...), x.Input
			continue
		}
		break
	}
	agg, ok := n.(*plan.Aggregate)
	if !ok || len(agg.Groups) > 0 || agg.Sets != nil || slices.ContainsFunc(conds, expr.HasSubquery) {
		return nil, false
	}
	width := len(left.Columns())
	j, ok := joinByGroups(left, agg)
	if !ok {
		return nil, false
	}
	out := &single{node: j}
	base := width + len(j.Right.Columns()) - len(agg.Calls)
	over := func(e expr.Expr) expr.Expr { return rewriteOverAggregateJoin(e, agg, base, j) }
	for _, e := range exprs {
		out.exprs = append(out.exprs, over(e))
	}
	for _, c := range conds {
		out.conds = append(out.conds, over(c))
	}
	return out, true
}

// rewriteOverAggregateJoin rewrites an expression over an aggregate's columns and the surrounding row into an expression over the
// joined row, in which the aggregate's calls begin at column base. For a left row without a partner, a count is 0 and
// every other aggregate is NULL, as over no rows.
func rewriteOverAggregateJoin(e expr.Expr, agg *plan.Aggregate, base int, j *plan.Join) expr.Expr {
	return plan.RewriteDeep(e, func(e expr.Expr, depth int) expr.Expr {
		c, ok := e.(*expr.Column)
		if !ok || c.Depth < depth {
			return e
		}
		r := *c
		if c.Depth > depth {
			r.Depth--
			return &r
		}
		r.Index = base + c.Index
		if f := agg.Calls[c.Index].Func; f.Routine != nil && len(j.RightKeys) > 0 {
			unmatched := &expr.IsNull{Arg: &expr.Column{Depth: depth, Index: base - 1, Typ: j.Cols[base-1].Type}}
			return &expr.Case{Whens: []expr.When{{Cond: unmatched, Then: expr.OverNoRows(f, c.Typ)}}, Else: &r, Typ: c.Typ}
		}
		if agg.Calls[c.Index].Func.Name == "count" || agg.Calls[c.Index].Func.Name == "regr_count" {
			return &expr.Coalesce{Args: []expr.Expr{&r, &expr.Const{Value: row.NewInt(0), Typ: c.Typ}}, Typ: c.Typ}
		}
		return &r
	})
}

// joinByGroups joins an aggregate to a left side. The equalities by which the aggregate's input depends on the left row
// become the aggregate's groups and the join's keys.
func joinByGroups(left plan.Node, agg *plan.Aggregate) (*plan.Join, bool) {
	rest, conds, ok := detach(agg.Input)
	if !ok || slices.ContainsFunc(plan.Exprs(agg), func(e expr.Expr) bool { return e != nil && readsSurroundingRow(e) }) {
		return nil, false
	}
	width := len(left.Columns())
	// detach has dropped a level from rest already, so the calls are lowered over an empty input.
	right := plan.DropLevel(&plan.Aggregate{Input: &plan.Values{}, Calls: agg.Calls, Output: agg.Output}).(*plan.Aggregate)
	right.Input, right.Cols = rest, nil
	j := &plan.Join{Kind: plan.Left, Left: left}
	for _, c := range conds {
		call, ok := c.(*expr.Call)
		if !ok || !isSymmetric(call.Func) {
			return nil, false
		}
		inner, outside := call.Args[0], call.Args[1]
		if readsSurroundingRow(inner) {
			inner, outside = outside, inner
		}
		if readsSurroundingRow(inner) || !readsOnlyOutside(outside) || expr.HasSubquery(inner) || expr.HasSubquery(outside) {
			return nil, false
		}
		inner = plan.Lower(inner)
		at := len(right.Groups)
		right.Groups = append(right.Groups, inner)
		right.Cols = append(right.Cols, plan.Column{Name: "key", Type: inner.Type()})
		j.LeftKeys = append(j.LeftKeys, rewriteOverJoinedRow([]expr.Expr{outside}, width)[0])
		j.RightKeys = append(j.RightKeys, &expr.Column{Index: at, Typ: inner.Type(), Name: plan.FormatExpr(inner)})
		j.Eq = append(j.Eq, call.Func)
	}
	right.Cols = append(right.Cols, agg.Cols...)
	j.Right = right
	j.Cols = append(append(j.Cols, left.Columns()...), right.Cols...)
	return j, true
}

// readsOnlyOutside reports whether an expression reads the surrounding row and not its own.
func readsOnlyOutside(e expr.Expr) bool {
	own := false
	plan.EachColumn(e, func(*expr.Column) { own = true })
	return !own && readsSurroundingRow(e)
}

// removeLateral turns a lateral join into a plain join. That is possible if the right side depends on the left row
// only by its conditions, or is an aggregate over rows that do.
func removeLateral(j *plan.Join) plan.Node {
	if !j.Lateral || !isInnerOrLeft(j) || callsVolatile(j.Right) || locks(j.Right) {
		return j
	}
	if n, ok := liftLateralConditions(j); ok {
		return n
	}
	s, ok := joinSingle(j.Left, j.Right)
	if !ok || j.Kind == plan.Left && (len(s.conds) > 0 || j.Cond != nil) {
		return j
	}
	exprs := append(plan.Identity(j.Left), s.exprs...)
	conds := append(s.conds, substituteColumns(expr.Conjuncts(j.Cond), exprs)...)
	return &plan.Project{Output: plan.Output{Cols: j.Cols}, Input: addFilter(s.node, conds), Exprs: exprs}
}

func isInnerOrLeft(j *plan.Join) bool { return j.Kind == plan.Inner || j.Kind == plan.Left }

// liftLateralConditions moves the conditions by which the right side depends on the left row into the join.
func liftLateralConditions(j *plan.Join) (plan.Node, bool) {
	n := j.Right
	exprs := plan.Identity(n)
	for {
		p, ok := n.(*plan.Project)
		if !ok || slices.ContainsFunc(p.Exprs, expr.HasSubquery) {
			break
		}
		exprs, n = substituteColumns(exprs, p.Exprs), p.Input
	}
	if j.Kind == plan.Left && !hasPlainColumns(exprs) { // a row without a partner has NULLs there
		return nil, false
	}
	right, conds, ok := detach(n)
	if !ok {
		return nil, false
	}
	width := len(j.Left.Columns())
	out := &plan.Join{Kind: j.Kind, Left: j.Left, Right: right}
	out.Cols = append(append(out.Cols, j.Left.Columns()...), right.Columns()...)
	p := &plan.Project{Output: plan.Output{Cols: j.Cols}, Input: out, Exprs: append(plan.Identity(j.Left), rewriteOverJoinedRow(exprs, width)...)}
	setKeys(out, append(rewriteOverJoinedRow(conds, width), substituteColumns(expr.Conjuncts(j.Cond), p.Exprs)...))
	return p, true
}
