package session

import (
	"context"
	"errors"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
)

// subqueries compiles the expressions of RETURNING, ON CONFLICT and MERGE. Those are evaluated for each written row, outside the statement's
// query, but may contain subqueries, which must read the tables as they were before the statement.
//
// compile collects the expressions with subqueries in exprs, prepare plans them all together, and frame.withSubqueries makes them executable
// while the statement writes.
type subqueries struct {
	exprs    []expr.Expr
	deferred *route.Deferred // nil if no expression has a subquery
}

// compile returns the evaluator of an expression. If the expression has a subquery, the evaluator may be called only after q.prepare, and
// within frame.withSubqueries.
func (q *subqueries) compile(e expr.Expr) (expr.Evaluator, error) {
	if !expr.HasSubquery(e) {
		return expr.Compile(e)
	}
	i := len(q.exprs)
	q.exprs = append(q.exprs, e)
	return func(ectx *expr.Ctx, r row.Row) (row.Value, error) { return q.deferred.Evaluators[i](ectx, r) }, nil
}

func (q *subqueries) compileAll(list []expr.Expr) (out []expr.Evaluator, err error) {
	for _, e := range list {
		f, err := q.compile(e)
		if err != nil {
			return nil, err
		}
		out = append(out, f)
	}
	return out, nil
}

// predicate compiles a condition. It returns nil if e is nil.
func (q *subqueries) predicate(e expr.Expr) (expr.Predicate, error) {
	if e == nil {
		return nil, nil
	}
	f, err := q.compile(e)
	return func(ectx *expr.Ctx, r row.Row) (bool, error) {
		v, err := f(ectx, r)
		return err == nil && !v.IsNull() && v.Bool(), err
	}, err
}

// prepare plans the subqueries of all expressions that compile has collected. They may refer to the queries of the statement's WITH clause.
func (q *subqueries) prepare(with []*plan.Binding) (err error) {
	if len(q.exprs) > 0 {
		q.deferred, err = route.PrepareDeferred(with, q.exprs)
	}
	return err
}

// withSubqueries calls write. During that call, it replaces w.ectx with a context in which the subqueries in q can be evaluated.
func (s *frame) withSubqueries(ctx context.Context, q *subqueries, w *writer, args []row.Value, write func() (int64, error)) (n int64, err error) {
	if q.deferred == nil {
		return write()
	}
	plain := w.ectx
	ectx, end, err := s.reads.OpenDeferred(ctx, q.deferred, args)
	if err != nil {
		return 0, err
	}
	defer func() {
		w.ectx = plain
		if closed := end(); closed != nil {
			err = errors.Join(err, closed)
		}
	}()
	w.ectx = ectx
	return write()
}
