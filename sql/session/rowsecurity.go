package session

import (
	"context"
	"errors"
	"io"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file checks written rows against row security policies, and keeps error messages from revealing rows that a role may not read.

// rowPolicy is a compiled row security check for a written row. A condition with a subquery is compiled into query, which takes the row as its
// parameters and returns a row if the check passes. Any other condition is compiled into holds.
type rowPolicy struct {
	plan.RowPolicy
	holds expr.Predicate
	query *route.Route
}

func (s *Session) compilePolicies(rel *catalog.Relation, list []plan.RowPolicy) (out []rowPolicy, err error) {
	for _, p := range list {
		c := rowPolicy{RowPolicy: p}
		if expr.HasSubquery(p.Cond) {
			c.query, err = route.Prepare(context.Background(), bind.OverRow(rel, p.Cond))
		} else {
			c.holds, err = expr.CompilePredicate(p.Cond)
		}
		if err != nil {
			return nil, err
		}
		out = append(out, c)
	}
	return out, nil
}

// These constants name the values of the last argument of checkPolicies, which says whether the row is new or was found by ON CONFLICT.
const (
	forNewRow      = false
	forExistingRow = true
)

// checkPolicies fails with 42501 if a row security policy forbids writing r. If existing is set, it checks only the policies for the existing row
// that ON CONFLICT has found, and otherwise only those for new rows.
func (s *frame) checkPolicies(ctx context.Context, rel *catalog.Relation, list []rowPolicy, ectx *expr.Ctx, r row.Row, existing bool) error {
	for i := range list {
		p := &list[i]
		if p.Existing != existing {
			continue
		}
		ok, err := false, error(nil)
		if p.query != nil {
			ok, err = s.returnsRow(ctx, p.query, r)
		} else {
			ok, err = p.holds(ectx, r)
		}
		if err != nil {
			return err
		}
		if ok {
			continue
		}
		// This check is not a policy, but the condition of the view through which ON CONFLICT would update the existing row.
		if p.View != "" {
			return errs.SQL(codes.ObjectNotInPrerequisiteState, "conflicting row is not visible through view %q", p.View)
		}
		what := "row-level security policy"
		if p.Name != "" {
			what += " \"" + p.Name + "\""
		}
		if existing {
			what += " (USING expression)"
		}
		return errs.SQL(codes.InsufficientPrivilege, "new row violates %s for table %q", what, rel.Name)
	}
	return nil
}

// returnsRow reports whether a query returns at least one row.
func (s *frame) returnsRow(ctx context.Context, r *route.Route, args row.Row) (bool, error) {
	rs, err := s.reads.OpenByRow(ctx, r, args)
	if err != nil {
		return false, err
	}
	batch, err := rs.Next(ctx)
	if err == io.EOF {
		err = nil
	}
	return len(batch) > 0, errors.Join(err, rs.Close())
}

// changesOnWrite reports whether generated columns or BEFORE triggers may still change a row while it is written. Row security must check the
// final row, so it then runs after the write.
func changesOnWrite(rel *catalog.Relation) bool {
	return slices.ContainsFunc(rel.Columns, func(c catalog.Column) bool { return c.Generated != "" }) || rel.HasTrigger(catalog.Before, catalog.OnInsert|catalog.OnUpdate)
}

// redactDetail removes the detail from a constraint violation, unless the role may see all rows of the table. The detail quotes row values.
func (s *Session) redactDetail(err error) error {
	var e *errs.Error
	who := s.who()
	if who.Super || !errors.As(err, &e) {
		return err
	}
	// SQLSTATE class 23 is integrity_constraint_violation.
	violatesConstraint := len(e.State) == 5 && e.State[:2] == "23"
	if !violatesConstraint || e.Detail == "" || e.Table == "" {
		return err
	}
	rel, ok := s.snapshot().Lookup(e.Schema, e.Table)
	if ok && who.Bypasses(rel) && who.May(&rel.Access, rel.Class(), catalog.Select) {
		return err
	}
	c := *e
	c.Detail = ""
	return &c
}
