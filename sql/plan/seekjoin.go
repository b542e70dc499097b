package plan

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// JoinSeeks rewrites an optimized plan for an engine without indexes. A lateral or scalar subquery that seeks the first rows in an
// order becomes an as-of join (Join.AsOf), or a join with the first rows of each key. The plan given is not changed.
func JoinSeeks(n Node) Node {
	joined := Rewrite(n, func(n Node) Node {
		switch n := n.(type) {
		case *Project, *Aggregate:
			return withoutScalars(n, seekValue)
		case *Filter:
			return filterWithoutScalars(n, seekValue)
		case *Join:
			return seekLateral(n)
		}
		return n
	})
	return Rewrite(joined, narrowFirstOfEach)
}

func seekValue(left Node, s *expr.Subquery) (expr.Expr, Node, bool) {
	if !s.Correlated || s.Kind != expr.Scalar || s.Typ.OID == row.Record {
		return nil, nil, false
	}
	if f, ok := matchFirstRows(s.Plan.(Node)); !ok || f.count != 1 {
		return nil, nil, false
	}
	lateral := beside(Left, left, s.Plan.(Node), true)
	joined := seekLateral(lateral)
	return lastColumn(joined), joined, joined != Node(lateral)
}

func seekLateral(j *Join) Node {
	if !j.Lateral || Outer(j) || volatilePlan(j) {
		return j
	}
	return withAsOf(joinFirstRows(j))
}

// withAsOf replaces the NearestJoin that joinFirstRows may have made.
func withAsOf(n Node) Node {
	switch n := n.(type) {
	case *Project, *Filter:
		return WithInputs(n, []Node{withAsOf(n.Inputs()[0])})
	case *NearestJoin:
		j, time := n.Join, n.Order[0]
		op := map[bool]string{false: "<", true: ">"}[time.Desc]
		if !n.Strict {
			op += "="
		}
		compare, _, _, _ := expr.ResolveOperator(op, n.Time.Type(), n.Time.Type()) // the query has compared the two
		j.AsOf, j.Cond = true, &expr.Call{Func: compare, Args: []expr.Expr{n.Time, shift(time.Expr, len(j.Left.Columns()))}, Typ: boolean}
		if len(n.Order) > 1 { // the further keys decide between rows of one time
			first := (&firstRows{rows: j.Right, order: n.Order[1:], count: 1}).ranked(append(slices.Clone(j.RightKeys), time.Expr))
			j.Right = computing(first, identity(j.Right)...)
		}
		// DuckDB may give a partner to a row whose time is NULL. This key prevents that.
		j.LeftKeys, j.RightKeys = append(j.LeftKeys, isNotNull(n.Time)), append(j.RightKeys, isNotNull(time.Expr))
		j.Eq = append(j.Eq, expr.Lookup("=", row.Bool, row.Bool))
		return &j
	}
	return n
}

// narrowFirstOfEach applies atFirstTime below DISTINCT ON and below row_number() = 1.
func narrowFirstOfEach(n Node) Node {
	switch n := n.(type) {
	case *Distinct:
		if sort, ok := n.Input.(*Sort); ok && n.On != nil && len(sort.Keys) > len(n.On) && !Outer(n) && !volatilePlan(n) {
			return &Distinct{&Sort{atFirstTime(sort.Input, n.On, sort.Keys[len(n.On)]), sort.Keys}, n.On}
		}
	case *Filter:
		w, ok := n.Input.(*Window)
		if !ok || len(w.Calls) != 1 || w.Calls[0].Func.Name != "row_number" || len(w.Calls[0].OrderBy) == 0 || Outer(n) || volatilePlan(n) {
			return n
		}
		if op, rank := ComparedWith(n.Cond, lastColumn(w)); (op == "=" || op == "<=") && foldedValue(rank).Int() == 1 {
			return &Filter{WithInputs(w, []Node{atFirstTime(w.Input, w.Calls[0].PartitionBy, w.Calls[0].OrderBy[0])}), n.Cond}
		}
	}
	return n
}

// atFirstTime narrows the rows of one relation to those that have the first time of their key. Finding those times reads few
// columns, and the engine then skips the blocks of other times.
func atFirstTime(rows Node, keys []expr.Expr, by SortKey) Node {
	typ := by.Expr.Type()
	if kind := row.KindOf(typ.OID); kind != row.KindTimestamp && kind != row.KindDate || !plainScan(rows) {
		return rows
	}
	width := len(rows.Columns())
	agg := &Aggregate{Input: rows, Groups: keys}
	add := func(t row.Type) expr.Expr {
		agg.Cols = append(agg.Cols, Column{Type: t})
		return &expr.Column{Index: width + len(agg.Cols) - 1, Typ: t}
	}
	call := func(name string, arg expr.Expr) expr.Expr {
		agg.Calls = append(agg.Calls, AggregateCall{Func: expr.Lookup(name, arg.Type().OID), Args: []expr.Expr{arg}, Typ: arg.Type()})
		return add(arg.Type())
	}
	var conds []expr.Expr
	equal := func(a, b expr.Expr) {
		eq, _, _ := expr.Equality(a.Type(), a.Type()) // the planner has checked that there is one
		conds = append(conds, &expr.Distinct{Left: a, Right: b, Eq: eq, Negated: true})
	}
	for _, k := range keys {
		equal(k, add(k.Type()))
	}
	first := call(map[bool]string{false: "min", true: "max"}[by.Desc], by.Expr)
	switch {
	case exprNotNull(by.Expr, rows): // only "=" lets the engine skip blocks
		conds = append(conds, applied("=", by.Expr, first))
	case by.NullsFirst:
		equal(by.Expr, onlyIf(call("bool_and", isNotNull(by.Expr)), first))
	default:
		equal(by.Expr, first)
	}
	return &Join{Output: Output{rows.Columns()}, Kind: Semi, Left: rows, Right: agg, Cond: conjunction(conds)}
}

// plainScan reports whether a plan is cheap to run twice.
func plainScan(n Node) bool {
	switch n.(type) {
	case *Project, *Filter:
		return !slices.ContainsFunc(Exprs(n), hasSubquery) && plainScan(n.Inputs()[0])
	case *Scan:
		return true
	}
	return false
}
