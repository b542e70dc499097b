package exec

import (
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// Deferred lets a caller evaluate expressions with subqueries for rows of its own, as RETURNING does. p must be one row of VALUES, with or
// without WITH, whose expressions read the caller's row as their outer row. Deferred returns the plan without that row, and an evaluator for
// each expression. The caller runs the plan, and may call the evaluators with its ContextOf until it is closed.
func (p *Prepared) Deferred() (*Prepared, []expr.Evaluator, error) {
	rest, body := *p, unwrapped(p.root)
	rest.root = &valuesOp{}
	if with, ok := body.(*withOp); ok {
		rest.root, body = &withOp{bindings: with.bindings, body: rest.root}, unwrapped(with.body)
	}
	values, ok := body.(*valuesOp)
	if !ok || len(values.rows) != 1 {
		return nil, nil, errs.New(errs.Internal, "the plan of deferred expressions is not one row")
	}
	var list []expr.Evaluator
	for _, f := range values.rows[0] {
		list = append(list, func(ectx *expr.Ctx, r row.Row) (row.Value, error) {
			inner := *ectx
			inner.Outer = []row.Row{r}
			return f(&inner, nil)
		})
	}
	return &rest, list, nil
}

// ContextOf returns the context of a running plan from Deferred, and the rows of the data-modifying statements in its WITH.
func ContextOf(rows Rows) (*expr.Ctx, Given) {
	x := rows.(*running).x
	return x.ectx, x.allGiven()
}
