package route

import (
	"cmp"
	"context"
	"errors"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// Deferred holds the compiled expressions with subqueries that a statement evaluates for each row that it writes, such as RETURNING (SELECT
// count(*) FROM t). The subqueries run between the writes, but read the state from before the first write. Sessions may share a Deferred.
type Deferred struct {
	route *Route
	// Evaluators has one evaluator for each expression. They must be called with the expr.Ctx that Frame.OpenDeferred returns.
	Evaluators []expr.Evaluator
}

// PrepareDeferred compiles expressions that a statement evaluates for each row that it writes. Their subqueries may read with, the bindings
// of the statement's WITH clause.
func PrepareDeferred(with []*plan.Binding, exprs []expr.Expr) (_ *Deferred, err error) {
	// The expressions are planned as a VALUES list with one row. That list acts as a correlated subquery of the written row, so plan.Raise
	// turns their column references into outer references.
	values := &plan.Values{Rows: make([][]expr.Expr, 1)}
	for _, e := range exprs {
		values.Cols = append(values.Cols, plan.Column{Type: e.Type()})
		values.Rows[0] = append(values.Rows[0], plan.Raise(e, 1))
	}
	r, err := Prepare(context.Background(), &plan.With{Bindings: with, Body: values})
	if err != nil {
		return nil, err
	}
	program, err := exec.Prepare(r.optimized)
	if err != nil {
		return nil, err
	}
	d := &Deferred{route: r.withProgram(program)}
	// The subqueries may run many times, between the statement's writes, so they always need a snapshot.
	d.route.needsSnapshot, d.route.singleRequest = true, false
	d.route.program, d.Evaluators, err = d.route.program.Deferred()
	return d, err
}

// OpenDeferred takes the snapshot that the subqueries of d read, and runs the statement's data-modifying WITH queries. It returns the
// context for d.Evaluators. Until the caller calls end, the frame's other queries read the same snapshot, and do not run those WITH queries
// again.
func (s *Frame) OpenDeferred(ctx context.Context, d *Deferred, args []row.Value) (ectx *expr.Ctx, end func() error, err error) {
	for _, rel := range d.route.relations {
		if err := s.session.Lock(ctx, rel, d.route.tableLock); err != nil {
			return nil, nil, err
		}
	}
	// The empty choice selects the row executor alone. The expressions are already compiled for it, so no part of the plan can be sent to
	// the shards.
	rows, err := s.runChoice(ctx, d.route, choice{}, args, skipDefinitionCheck)
	if err != nil {
		return nil, nil, err
	}
	// The statement's other queries find the shared state in src.heapSnapshot, so that field must be set even if src reads a version.
	if src := rows.src; src.heapSnapshot == nil && !src.borrowsState {
		if err = s.awaitCommits(ctx); err == nil {
			src.heapSnapshot, err = s.o.Tables.Snapshot()
		}
		if err != nil {
			return nil, nil, errors.Join(err, rows.Close())
		}
	}
	// Until the caller calls end, the frame's queries take their snapshot from s.enclosing, and the results of the data-modifying WITH
	// queries from s.cteRows. The previous values of both fields are then restored.
	around, given := s.enclosing, s.cteRows
	s.enclosing = cmp.Or(around, rows.src)
	ectx, s.cteRows = exec.ContextOf(rows.rows)
	return ectx, func() error {
		s.enclosing, s.cteRows = around, given
		return rows.Close()
	}, nil
}
