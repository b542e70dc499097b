package route

import (
	"context"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// Direct reports whether a write may take the fast path that finds its row without running a query. The statement must be at the top level
// and read the newest rows of tables. No session setting may ask for a particular snapshot or executor.
func (s *Frame) Direct() bool {
	m := s.session.Modes()
	// A statement under EXPLAIN ANALYZE also counts as nested.
	isTopLevel := s.outerVersion == nil && s.enclosing == nil && s.analysis == nil
	forcesExecutor := m.Route == "row" || m.Route == "analytic"
	return isTopLevel && !forcesExecutor && !s.needsSnapshot() && m.AsOf == ""
}

// Evaluate calls fn, which evaluates expressions with ectx outside a query. During the call, ectx has what a query would give it: a check
// for the cancellation of ctx, and the session's map of ctid values.
func (s *Frame) Evaluate(ctx context.Context, ectx *expr.Ctx, fn func() error) error {
	check, places := ectx.Check, ectx.Places
	defer func() { ectx.Check, ectx.Places = check, places }()
	ectx.Check, ectx.Places = ctx.Err, s.places.ForStatement()
	return fn()
}

// PrimaryKey recognizes a query that finds one row by its whole primary key. It returns the evaluators of the key's values, and the rest of
// the query's condition, which may be nil. For any other query, key is nil.
func (s *Frame) PrimaryKey(ctx context.Context, r *Route, args []row.Value) (key []expr.Evaluator, rest expr.Predicate, err error) {
	if err := s.awaitDefinitions(ctx, r.relations); err != nil || r.hasNestedQueries || r.hasRowSecurity {
		return nil, nil, err
	}
	if err := s.awaitProduced(ctx, r.relations...); err != nil {
		return nil, nil, err
	}
	if r, err = s.Plan(ctx, r, args); err != nil {
		return nil, nil, err
	}
	key, rest = r.program.PrimaryKey()
	return key, rest, nil
}
