package plan

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// Implies reports whether a row for which all conjuncts hold is in an index: each part of its WHERE is among them, follows from one that
// compares the same value more narrowly, or says that something is not NULL which one of them compares.
func Implies(given []expr.Expr, where expr.Expr) bool {
	for _, part := range expr.Conjuncts(where) {
		found := false
		for _, c := range given {
			found = found || expr.Equal(c, part) || narrower(c, part) || compares(c, part)
		}
		if !found {
			return false
		}
	}
	return true
}

// narrower reports whether c, which compares with a constant, says at least what part says: a > 20 and a > 10.
func narrower(c, part expr.Expr) bool {
	x, xv, ok1 := compared(c)
	y, yv, ok2 := compared(part)
	if !ok1 || !ok2 || !expr.Equal(x.Args[0], y.Args[0]) {
		return false
	}
	order := row.CompareTyped(x.Args[1].Type(), xv, yv)
	switch y.Func.Name {
	case ">":
		return x.Func.Name == ">" && order >= 0 || (x.Func.Name == "=" || x.Func.Name == ">=") && order > 0
	case ">=":
		return (x.Func.Name == ">" || x.Func.Name == ">=" || x.Func.Name == "=") && order >= 0
	case "<":
		return x.Func.Name == "<" && order <= 0 || (x.Func.Name == "=" || x.Func.Name == "<=") && order < 0
	case "<=":
		return (x.Func.Name == "<" || x.Func.Name == "<=" || x.Func.Name == "=") && order <= 0
	case "<>":
		return x.Func.Name == "=" && order != 0
	}
	return false
}

func compared(e expr.Expr) (*expr.Call, row.Value, bool) {
	c, ok := e.(*expr.Call)
	if !ok || len(c.Args) != 2 {
		return nil, row.Null, false
	}
	k, ok := c.Args[1].(*expr.Const)
	if !ok {
		return nil, row.Null, false
	}
	return c, k.Value, !k.Value.IsNull()
}

// compares reports whether part is "x IS NOT NULL" and c a comparison of x, which is never true of a NULL.
func compares(c, part expr.Expr) bool {
	not, ok := part.(*expr.IsNull)
	if !ok || !not.Negated {
		return false
	}
	call, ok := c.(*expr.Call)
	if !ok || len(call.Args) != 2 {
		return false
	}
	switch call.Func.Name {
	case "=", "<", "<=", ">", ">=", "<>":
		return expr.Equal(call.Args[0], not.Arg) || expr.Equal(call.Args[1], not.Arg)
	}
	return false
}
