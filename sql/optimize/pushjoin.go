package optimize

import (
	"context"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// sides tells which sides of a join a condition reads.
type sides uint8

const (
	neither    sides = 0
	leftSided  sides = 1
	rightSided sides = 2
	bothSided        = leftSided | rightSided
)

// findSides returns the sides that a condition reads, in a join whose left side has width columns.
func findSides(cond expr.Expr, width int) sides {
	s := neither
	plan.EachColumn(cond, func(c *expr.Column) {
		if c.Index < width {
			s |= leftSided
		} else {
			s |= rightSided
		}
	})
	return s
}

// pushJoin pushes conditions into a join, and sets the join's keys.
func pushJoin(ctx context.Context, j *plan.Join, conds []expr.Expr) plan.Node {
	j = narrowOuterJoin(j, conds)
	if canReorder(j) {
		return pushInner(ctx, j, conds)
	}
	width := len(j.Left.Columns())
	keepsUnmatchedRight := j.Kind == plan.Right || j.Kind == plan.Full // The left columns of such rows are NULL.
	dropsUnmatchedLeft := j.Kind == plan.Right || j.Kind == plan.Inner || j.Kind == plan.Semi
	var left, right, own, above []expr.Expr
	for _, c := range conds { // over the join's output
		switch s := findSides(c, width); {
		case changesOverTime(c) && j.Temporal(): // an event is looked up once, when it arrives
			above = append(above, c)
		case (s == leftSided || s == neither) && !keepsUnmatchedRight:
			left = append(left, c)
		case s == rightSided && (j.Kind == plan.Right || j.Kind == plan.Inner):
			right = append(right, c)
		case j.Kind == plan.Inner:
			own = append(own, c)
		default:
			above = append(above, c)
		}
	}
	for _, c := range j.Conditions() { // the join's ON conditions
		s := findSides(c, width)
		switch {
		case plan.Volatile(c):
			own = append(own, c)
		case s == rightSided && !keepsUnmatchedRight:
			right = append(right, c)
		case s == leftSided && dropsUnmatchedLeft:
			left = append(left, c)
		case isTrue(c):
		default:
			own = append(own, c)
		}
	}
	out := *j
	out.LeftKeys, out.RightKeys, out.Eq, out.Cond = nil, nil, nil, nil
	out.Left = push(ctx, j.Left, left)
	for i, c := range right {
		right[i] = rewriteForRightSide(c, width, j.Lateral)
	}
	out.Right = push(ctx, j.Right, right)
	setKeys(&out, own)
	return addFilter(&out, above)
}

// rewriteForRightSide rewrites a join condition on the right side's columns for use inside the right side.
func rewriteForRightSide(c expr.Expr, width int, lateral bool) expr.Expr {
	c = plan.Shift(c, -width)
	if !lateral {
		return c
	}
	return plan.RewriteDeep(c, func(e expr.Expr, depth int) expr.Expr {
		if x, ok := e.(*expr.Column); ok && x.Depth > depth {
			r := *x
			r.Depth++
			return &r
		}
		return e
	})
}

// setKeys divides a join's conditions into keys and the rest.
func setKeys(j *plan.Join, conds []expr.Expr) {
	width := len(j.Left.Columns())
	var rest []expr.Expr
	for _, c := range conds {
		l, r, eq := splitEquality(c, width)
		if eq == nil || j.Lateral {
			rest = append(rest, c)
			continue
		}
		j.LeftKeys, j.RightKeys, j.Eq = append(j.LeftKeys, l), append(j.RightKeys, plan.Shift(r, -width)), append(j.Eq, eq)
	}
	j.Cond = expr.Conjunction(rest)
}

// splitEquality takes "left = right" apart where each argument reads one side only and the operator can be hashed; eq is nil for
// anything else.
func splitEquality(c expr.Expr, width int) (l, r expr.Expr, eq *expr.Func) {
	call, ok := c.(*expr.Call)
	if !ok || !call.Func.Hashable() || plan.Volatile(c) {
		return nil, nil, nil
	}
	l, r, eq = call.Args[0], call.Args[1], call.Func
	if expr.HasSubquery(l) || expr.HasSubquery(r) {
		return nil, nil, nil
	}
	if findSides(l, width) == rightSided {
		l, r = r, l
		if eq.Args[0] != eq.Args[1] {
			eq = expr.Lookup("=", eq.Args[1], eq.Args[0])
		}
	}
	if findSides(l, width) != leftSided || findSides(r, width) != rightSided || eq == nil || !eq.Hashable() {
		return nil, nil, nil
	}
	return l, r, eq
}

// narrowOuterJoin turns an outer join into a narrower kind of join, if a condition above the join drops all rows that only the
// wider kind returns.
func narrowOuterJoin(j *plan.Join, conds []expr.Expr) *plan.Join {
	width := len(j.Left.Columns())
	dropsLeft, dropsRight := false, false // whether conds reject the rows in which that side is all NULL
	for _, c := range conds {
		dropsLeft = dropsLeft || rejectsNull(c, func(i int) bool { return i < width })
		dropsRight = dropsRight || rejectsNull(c, func(i int) bool { return i >= width })
	}
	kind := j.Kind
	switch {
	case kind == plan.Left && dropsRight, kind == plan.Right && dropsLeft, kind == plan.Full && dropsLeft && dropsRight:
		kind = plan.Inner
	case kind == plan.Full && dropsLeft:
		kind = plan.Left
	case kind == plan.Full && dropsRight:
		kind = plan.Right
	}
	if kind == j.Kind {
		return j
	}
	out := *j
	out.Kind = kind
	return &out
}

// rejectsNull reports whether a condition cannot be true when certain columns are NULL.
func rejectsNull(e expr.Expr, in func(i int) bool) bool {
	switch e := e.(type) {
	case *expr.And:
		for _, a := range e.Args {
			if rejectsNull(a, in) {
				return true
			}
		}
	case *expr.Or:
		for _, a := range e.Args {
			if !rejectsNull(a, in) {
				return false
			}
		}
		return true
	case *expr.Not:
		return isNullWith(e.Arg, in)
	case *expr.IsNull:
		return e.Negated && isNullWith(e.Arg, in)
	case *expr.BoolTest:
		return !e.Negated && !e.Value.IsNull() && isNullWith(e.Arg, in)
	case *expr.AnyAll:
		return !e.All && e.Op.Strict && isNullWith(e.Left, in)
	}
	return isNullWith(e, in)
}

// isNullWith reports whether an expression is NULL when certain columns are.
func isNullWith(e expr.Expr, in func(i int) bool) bool {
	return expr.NullWith(e, func(e expr.Expr) bool {
		c, ok := e.(*expr.Column)
		return ok && c.Depth == 0 && in(c.Index)
	})
}
