package duck

import (
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// uses marks in need the columns of its input row that e refers to. e may be nil.
func uses(e expr.Expr, need []bool) { plan.WalkExpr(e, 0, markColumns(0, need)) }

// markColumns returns a visitor that marks in need the columns of the row that is some query levels further out.
func markColumns(levels int, need []bool) func(expr.Expr, int) {
	return func(e expr.Expr, depth int) {
		if c, ok := e.(*expr.Column); ok && c.Depth == depth+levels && c.Index < len(need) {
			need[c.Index] = true
		}
	}
}

// inputNeed is what an operator with one input needs of it: what its expressions use, and what passes through.
func inputNeed(n plan.Node, in plan.Node, pass []bool) []bool {
	need := make([]bool, len(in.Columns()))
	copy(need, pass)
	for _, e := range plan.Exprs(n) {
		uses(e, need)
	}
	return need
}
