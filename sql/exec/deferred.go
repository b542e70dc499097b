package exec

import (
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// Deferred takes apart a plan that is one row of VALUES, with or without WITH. It returns the plan without that row, and the row's
// expressions as functions of the row at Depth 1. They can be called any number of times while the plan runs, with its ContextOf.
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
