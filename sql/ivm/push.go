package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ivm/vector"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A join stores the columns that its consumer needs, and equal rows share one entry. If an aggregate over the join groups by
// date_trunc('hour', ts), this file computes that call below the join, so that the join stores the hour instead of each distinct ts.

// pushableFunctions lists the functions that are computed below a join if they read only one of its sides. They are strict and cheap, do not fail on
// ordinary times if their first argument is a valid constant, and have fewer distinct values than their argument.
var pushableFunctions = map[string]bool{"date_trunc": true, "time_bucket": true, "date_bin": true, "date_part": true, "extract": true}

// isPushable reports whether a call may be computed below a join. There it also runs on rows that have no partner or that a CASE excludes, and
// it does not run on the NULLs that an outer join adds. So its arguments must also be strict and unable to fail. A view from before
// catalog.WatermarkSemantics skips that test and keeps its plan, because its checkpoint may have rows that have expired from its inputs.
func isPushable(c *expr.Call, rules catalog.Semantics) bool {
	if !pushableFunctions[c.Func.Name] || !isConstant(c.Args[0]) {
		return false
	}
	return rules < catalog.WatermarkSemantics || !anySubexpr(c, func(e expr.Expr) bool { return !isStrictAndSafe(e) })
}

// isStrictAndSafe reports whether the top operation of e returns NULL for a NULL argument, and does not fail on ordinary timestamps.
func isStrictAndSafe(e expr.Expr) bool {
	if arg, _ := monotonicArg(e); arg != nil {
		return true
	}
	switch e := e.(type) {
	case *expr.Column, *expr.Const:
		return true
	case *expr.Cast:
		return e.To.OID == row.Float8 && isNumber(e.Arg.Type())
	case *expr.Call:
		switch name := e.Func.Name; {
		case pushableFunctions[name] || name == "timezone":
			return len(e.Args) == 2 && isConstant(e.Args[0])
		case name == "to_timestamp":
			return len(e.Args) == 1
		case name == "/": // The divisor must be a positive constant.
			return monotonicLimitArg(e) != nil
		}
	}
	return false
}

func isConstant(e expr.Expr) bool {
	_, ok := e.(*expr.Const)
	return ok
}

// pushFunctions rewrites an aggregate over a join, so that calls such as date_trunc are computed below the join (see isPushable). The join then
// stores the results of the calls, which have fewer distinct values than their arguments.
func pushFunctions(n plan.Node, rules catalog.Semantics) plan.Node {
	switch n := n.(type) {
	case *plan.Filter:
		c := *n
		c.Input = pushFunctions(n.Input, rules)
		return &c
	case *plan.Project:
		c := *n
		c.Input = pushFunctions(n.Input, rules)
		return &c
	case *plan.Sort:
		c := *n
		c.Input = pushFunctions(n.Input, rules)
		return &c
	case *plan.Limit:
		c := *n
		c.Input = pushFunctions(n.Input, rules)
		return &c
	case *plan.Aggregate:
		return pushAggregate(n, rules)
	}
	return n
}

func pushAggregate(n *plan.Aggregate, rules catalog.Semantics) plan.Node {
	a := *n
	// The projections between the Aggregate and the join are merged into the Aggregate, unless that makes its expressions too large.
	for {
		if plan.HasSubquery(&a) || plan.HasSubquery(a.Input) { // Subqueries refer to columns by index, and the rewrite would move those columns.
			return &a
		}
		p, ok := a.Input.(*plan.Project)
		if !ok || !expr.Substitutable(plan.Exprs(&a), p.Exprs) {
			break
		}
		a = *inline(&a, p)
	}
	j, ok := a.Input.(*plan.Join)
	if !ok || j.Lateral || j.Kind == plan.Semi || j.Kind == plan.Anti {
		return &a
	}
	return pushBelow(&a, j, rules)
}

// mapExprs returns a copy of the Aggregate with f applied to its GROUP BY keys and to the arguments, filters and sort keys of its calls.
func mapExprs(a *plan.Aggregate, f func(expr.Expr) expr.Expr) *plan.Aggregate {
	out := *a
	list := func(es []expr.Expr) []expr.Expr {
		es = slices.Clone(es)
		for i := range es {
			es[i] = f(es[i])
		}
		return es
	}
	out.Groups = list(a.Groups)
	out.Calls = slices.Clone(a.Calls)
	for i := range out.Calls {
		c := &out.Calls[i]
		c.Args, c.OrderBy = list(c.Args), slices.Clone(c.OrderBy)
		if c.Filter != nil {
			c.Filter = f(c.Filter)
		}
		for k := range c.OrderBy {
			c.OrderBy[k].Expr = f(c.OrderBy[k].Expr)
		}
	}
	return &out
}

// inline removes the projection p below the Aggregate a, by substituting the expressions of p into those of a.
func inline(a *plan.Aggregate, p *plan.Project) *plan.Aggregate {
	out := mapExprs(a, func(e expr.Expr) expr.Expr {
		return rewrite(e, func(x expr.Expr) expr.Expr {
			if c, ok := x.(*expr.Column); ok && c.Depth == 0 {
				return p.Exprs[c.Index]
			}
			return nil
		})
	})
	out.Input = p.Input
	return out
}

// pushBelow rewrites the Aggregate a over the join j. Each call that isPushable accepts, and that reads only one side of j, becomes an extra
// column of that side.
func pushBelow(a *plan.Aggregate, j *plan.Join, rules catalog.Semantics) plan.Node {
	width := len(j.Left.Columns())
	var left, right []expr.Expr // the calls to compute below the join, each over its own side's columns
	// texts maps the identity of each pushed call to its side and its index in left or right.
	texts := map[string][2]int{}
	// side returns 0 if an expression reads only the left side, 1 if it reads only the right side, and otherwise -1.
	side := func(e expr.Expr) int {
		set := map[int]bool{}
		vector.Columns(e, set)
		l, r := false, false
		for i := range set {
			l, r = l || i < width, r || i >= width
		}
		switch {
		case l && !r:
			return 0
		case r && !l:
			return 1
		}
		return -1
	}
	find := func(e expr.Expr) expr.Expr { // find collects the calls that move below the join.
		return rewrite(e, func(x expr.Expr) expr.Expr {
			c, ok := x.(*expr.Call)
			if !ok || !isPushable(c, rules) || side(c) < 0 {
				return nil
			}
			text := identify(c)
			if _, known := texts[text]; !known {
				if side(c) == 0 {
					texts[text] = [2]int{0, len(left)}
					left = append(left, c)
				} else {
					texts[text] = [2]int{1, len(right)}
					right = append(right, shiftColumns(c, -width))
				}
			}
			return x
		})
	}
	mapExprs(a, find)
	if len(left)+len(right) == 0 {
		return a
	}
	k := *j
	k.Left, k.Right = withExtraColumns(j.Left, left), withExtraColumns(j.Right, right)
	move := func(i int) int { // move maps a column index of j to its index in k.
		if i < width {
			return i
		}
		return i + len(left)
	}
	// The new join k has the left columns, the left calls, the right columns and the right calls, in that order. replace rewrites an
	// expression for that layout, in which each pushed call is a column.
	replace := func(e expr.Expr) expr.Expr {
		return rewrite(e, func(x expr.Expr) expr.Expr {
			if c, ok := x.(*expr.Column); ok && c.Depth == 0 {
				moved := *c
				moved.Index = move(c.Index)
				return &moved
			}
			if at, ok := texts[identify(x)]; ok && isCall(x) {
				i := width + at[1]
				if at[0] == 1 {
					i = width + len(left) + len(j.Right.Columns()) + at[1]
				}
				return &expr.Column{Index: i, Typ: x.Type()}
			}
			return nil
		})
	}
	k.Cols = append(slices.Clone(k.Left.Columns()), k.Right.Columns()...)
	if k.Cond != nil {
		k.Cond = replace(k.Cond)
	}
	out := mapExprs(a, replace)
	out.Input = &k
	return out
}

func shiftColumns(e expr.Expr, by int) expr.Expr {
	return rewrite(e, func(x expr.Expr) expr.Expr {
		if c, ok := x.(*expr.Column); ok && c.Depth == 0 {
			moved := *c
			moved.Index += by
			return &moved
		}
		return nil
	})
}

// withExtraColumns adds computed columns to a plan.
func withExtraColumns(n plan.Node, es []expr.Expr) plan.Node {
	if len(es) == 0 {
		return n
	}
	p := &plan.Project{Input: n, Output: plan.Output{Cols: slices.Clone(n.Columns())}}
	for i, c := range n.Columns() {
		p.Exprs = append(p.Exprs, &expr.Column{Index: i, Typ: c.Type, Name: c.Name})
	}
	for _, e := range es {
		p.Exprs = append(p.Exprs, e)
		p.Cols = append(p.Cols, plan.Column{Name: "pushed", Type: e.Type()})
	}
	return p
}

func isCall(e expr.Expr) bool {
	_, ok := e.(*expr.Call)
	return ok
}
