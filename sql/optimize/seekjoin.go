package optimize

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// JoinSeeks rewrites an optimized plan for an engine without indexes. A lateral or scalar subquery that seeks the first rows in an
// order becomes an as-of join (Join.AsOf), or a join with the first rows of each key. The plan given is not changed.
func JoinSeeks(n plan.Node) plan.Node {
	joined := plan.Rewrite(n, func(n plan.Node) plan.Node {
		switch n := n.(type) {
		case *plan.Project, *plan.Aggregate:
			return joinScalars(n, seekValue)
		case *plan.Filter:
			return joinFilterScalars(n, seekValue)
		case *plan.Join:
			return seekLateral(n)
		}
		return n
	})
	return plan.Rewrite(joined, narrowFirstOfEach)
}

// seekValue joins a correlated scalar subquery with LIMIT 1 to its left side, if seekLateral can rewrite that join.
func seekValue(left plan.Node, s *expr.Subquery) (expr.Expr, plan.Node, bool) {
	if !s.Correlated || s.Kind != expr.Scalar || s.Typ.OID == row.Record {
		return nil, nil, false
	}
	if f, ok := matchFirstRows(s.Plan.(plan.Node)); !ok || f.count != 1 {
		return nil, nil, false
	}
	lateral := joinBeside(plan.Left, left, s.Plan.(plan.Node), true)
	joined := seekLateral(lateral)
	return lastColumn(joined), joined, joined != plan.Node(lateral)
}

// seekLateral rewrites a lateral join with "ORDER BY … LIMIT" on its right side into a plain join. Other joins are returned unchanged.
func seekLateral(j *plan.Join) plan.Node {
	if !j.Lateral || plan.Outer(j) || callsVolatile(j) {
		return j
	}
	return replaceNearestJoin(joinFirstRows(j))
}

// replaceNearestJoin replaces the NearestJoin that joinFirstRows may have made.
func replaceNearestJoin(n plan.Node) plan.Node {
	switch n := n.(type) {
	case *plan.Project, *plan.Filter:
		return n.WithInputs([]plan.Node{replaceNearestJoin(n.Inputs()[0])})
	case *NearestJoin:
		j, time := n.Join, n.Order[0]
		op := map[bool]string{false: "<", true: ">"}[time.Desc]
		if !n.Strict {
			op += "="
		}
		compare, _, _, _ := expr.ResolveOperator(op, n.Time.Type(), n.Time.Type()) // the query has compared the two
		j.AsOf, j.Cond = true, &expr.Call{Func: compare, Args: []expr.Expr{n.Time, plan.Shift(time.Expr, len(j.Left.Columns()))}, Typ: row.T(row.Bool)}
		if len(n.Order) > 1 { // the further keys decide between rows of one time
			first := (&firstRows{rows: j.Right, order: n.Order[1:], count: 1}).rankRows(append(slices.Clone(j.RightKeys), time.Expr))
			// Few rows share a time, so ranking them is faster than the grouping of selectFirstOfEach. Writing "< 2" instead of "<= 1"
			// keeps narrowFirstOfEach from applying that rewrite.
			first = &plan.Filter{Input: first.Inputs()[0], Cond: expr.Apply("<", lastColumn(first), expr.Bigint(2))}
			j.Right = projectExpressions(first, plan.Identity(j.Right)...)
		}
		// DuckDB may give a partner to a row whose time is NULL. This key prevents that.
		j.LeftKeys, j.RightKeys = append(j.LeftKeys, expr.IsNotNull(n.Time)), append(j.RightKeys, expr.IsNotNull(time.Expr))
		j.Eq = append(j.Eq, expr.Lookup("=", row.Bool, row.Bool))
		return &j
	}
	return n
}

// narrowFirstOfEach applies narrowToFirstTime below DISTINCT ON, and to row_number() = 1.
func narrowFirstOfEach(n plan.Node) plan.Node {
	switch n := n.(type) {
	case *plan.Distinct:
		if sort, ok := n.Input.(*plan.Sort); ok && n.On != nil && len(sort.Keys) > len(n.On) && !plan.Outer(n) && !callsVolatile(n) {
			return &plan.Distinct{Input: &plan.Sort{Input: narrowToFirstTime(sort.Input, n.On, sort.Keys[len(n.On)]), Keys: sort.Keys}, On: n.On}
		}
	case *plan.Filter:
		w, ok := n.Input.(*plan.Window)
		onlyNumbersRows := ok && len(w.Calls) == 1 && w.Calls[0].Func.Name == "row_number"
		if !onlyNumbersRows || len(w.Calls[0].OrderBy) == 0 || plan.Outer(n) || callsVolatile(n) {
			return n
		}
		if op, rank := ComparedWith(n.Cond, lastColumn(w)); (op == "=" || op == "<=") && expr.FoldedValue(rank).Int() == 1 {
			return selectFirstOfEach(w)
		}
	}
	return n
}

// selectFirstOfEach returns the rows of a window whose row_number is 1, in a form that needs no sort of all rows.
func selectFirstOfEach(w *plan.Window) plan.Node {
	call, one := w.Calls[0], expr.Bigint(1)
	var keys []plan.SortKey
	for _, e := range call.PartitionBy {
		keys = append(keys, plan.SortKey{Expr: e})
	}
	sorted := &plan.Sort{Input: narrowToFirstTime(w.Input, call.PartitionBy, call.OrderBy[0]), Keys: append(keys, call.OrderBy...)}
	var first plan.Node = &plan.Distinct{Input: sorted, On: call.PartitionBy}
	if len(keys) == 0 {
		first = &plan.Limit{Input: sorted, Count: one}
	}
	return &plan.Project{Output: w.Output, Input: first, Exprs: append(plan.Identity(first), one)}
}

// narrowToFirstTime narrows the rows of one relation to those that have the first time of their key. Finding those times reads few
// columns, and the engine then skips the blocks of other times.
func narrowToFirstTime(rows plan.Node, keys []expr.Expr, by plan.SortKey) plan.Node {
	typ := by.Expr.Type()
	if kind := row.KindOf(typ.OID); kind != row.KindTimestamp && kind != row.KindDate || !isPlainScan(rows) {
		return rows
	}
	width := len(rows.Columns())
	agg := &plan.Aggregate{Input: rows, Groups: keys}
	add := func(t row.Type) expr.Expr {
		agg.Cols = append(agg.Cols, plan.Column{Type: t})
		return &expr.Column{Index: width + len(agg.Cols) - 1, Typ: t}
	}
	call := func(name string, arg expr.Expr) expr.Expr {
		agg.Calls = append(agg.Calls, plan.AggregateCall{Func: expr.Lookup(name, arg.Type().OID), Args: []expr.Expr{arg}, Typ: arg.Type()})
		return add(arg.Type())
	}
	var conds []expr.Expr
	equal := func(a, b expr.Expr) {
		eq, _, _ := expr.Equality(a.Type(), a.Type()) // the planner has checked that the type has an equality
		conds = append(conds, &expr.Distinct{Left: a, Right: b, Eq: eq, Negated: true})
	}
	for _, k := range keys {
		equal(k, add(k.Type()))
	}
	first := call(map[bool]string{false: "min", true: "max"}[by.Desc], by.Expr)
	switch {
	case isExprNotNull(by.Expr, rows): // only "=" lets the engine skip blocks
		conds = append(conds, expr.Apply("=", by.Expr, first))
	case by.NullsFirst: // The first time of a key is NULL if any of its times is.
		equal(by.Expr, expr.OnlyIf(call("bool_and", expr.IsNotNull(by.Expr)), first))
	default:
		equal(by.Expr, first)
	}
	return &plan.Join{Output: plan.Output{Cols: rows.Columns()}, Kind: plan.Semi, Left: rows, Right: agg, Cond: expr.Conjunction(conds)}
}

// isPlainScan reports whether a plan is cheap to run twice.
func isPlainScan(n plan.Node) bool {
	switch n.(type) {
	case *plan.Project, *plan.Filter:
		return !slices.ContainsFunc(plan.Exprs(n), expr.HasSubquery) && isPlainScan(n.Inputs()[0])
	case *plan.Scan:
		return true
	}
	return false
}
