package route

import (
	"context"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// Direct reports whether a write may take the fast path that finds its row without running a query. That requires that the statement is not
// nested, reads the newest rows of tables, and has no setting that asks for a version or an executor.
func (s *Frame) Direct() bool {
	m := s.session.Modes()
	isTopLevel := s.outerVersion == nil && s.enclosing == nil && s.analysis == nil // EXPLAIN ANALYZE encloses its statement too.
	forcesExecutor := m.Route == "row" || m.Route == "analytic"
	return isTopLevel && !forcesExecutor && !s.needsSnapshot() && !m.Latest && m.AsOf == ""
}

// Evaluate calls fn while ectx has the limits that a query would give its expressions.
func (s *Frame) Evaluate(ctx context.Context, ectx *expr.Ctx, fn func() error) error {
	check, places := ectx.Check, ectx.Places
	defer func() { ectx.Check, ectx.Places = check, places }()
	ectx.Check, ectx.Places = ctx.Err, &s.places
	return fn()
}

// PrimaryKey returns the values of the whole primary key by which a query finds its one row, and the rest of its condition, which may
// be nil. key is nil for any other query.
func (s *Frame) PrimaryKey(ctx context.Context, r *Route, args []row.Value) (key []expr.Evaluator, rest expr.Predicate, err error) {
	if err := s.awaitDefinitions(ctx, r.relations); err != nil || r.hasNestedQueries || r.hasRowSecurity {
		return nil, nil, err
	}
	if r, err = s.Plan(ctx, r, args); err != nil {
		return nil, nil, err
	}
	key, rest = r.program.PrimaryKey()
	return key, rest, nil
}
