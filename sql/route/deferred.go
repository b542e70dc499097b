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

// Deferred has the expressions with subqueries that a statement evaluates for each row that it writes, such as RETURNING (SELECT count(*)
// FROM t). Their plan stays open during the writes, and reads the state from before them. Sessions may share a Deferred.
type Deferred struct {
	route *Route
	// Evaluators need the context that OpenDeferred returns.
	Evaluators []expr.Evaluator
}

// PrepareDeferred compiles expressions over a row, which may read the statement's WITH.
func PrepareDeferred(with []*plan.Binding, exprs []expr.Expr) (_ *Deferred, err error) {
	// The expressions are planned as one row of VALUES, which reads the written row as an outer row, one level up.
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
	d.route.needsSnapshot, d.route.singleRequest = true, false
	d.route.program, d.Evaluators, err = d.route.program.Deferred()
	return d, err
}

// OpenDeferred fixes the state that the expressions read, and runs the data-modifying parts of WITH. Until end is called, the frame's
// other queries read that state too, and do not run these parts again.
func (s *Frame) OpenDeferred(ctx context.Context, d *Deferred, args []row.Value) (ectx *expr.Ctx, end func() error, err error) {
	for _, rel := range d.route.relations {
		if err := s.session.Lock(ctx, rel, d.route.tableLock); err != nil {
			return nil, nil, err
		}
	}
	// The zero choice is the row executor alone. The evaluators are compiled already, so no part of the plan can go to the shards.
	rows, err := s.runChoice(ctx, d.route, choice{}, args, skipDefinitionCheck)
	if err != nil {
		return nil, nil, err
	}
	if src := rows.src; src.heapSnapshot == nil && !src.borrowsState { // The frame's other queries share src.heapSnapshot, so it must be set even with a version.
		if err = s.o.Sequencer.AwaitAcknowledged(ctx); err == nil {
			src.heapSnapshot, err = s.o.Tables.Snapshot()
		}
		if err != nil {
			return nil, nil, errors.Join(err, rows.Close())
		}
	}
	around, given := s.enclosing, s.cteRows
	s.enclosing = cmp.Or(around, rows.src)
	ectx, s.cteRows = exec.ContextOf(rows.rows)
	return ectx, func() error {
		s.enclosing, s.cteRows = around, given
		return rows.Close()
	}, nil
}
