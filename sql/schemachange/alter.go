package schemachange

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// checkAltered checks the existing rows against the constraints that ALTER TABLE adds or validates. next is the new definition.
func (s *Changer) checkAltered(ctx context.Context, st *plan.Alter, next *catalog.Relation) error {
	for _, col := range st.CheckNotNull {
		if err := s.checkNotNull(ctx, next, col); err != nil {
			return err
		}
	}
	for _, col := range st.CheckDomains {
		if err := s.checkDomain(ctx, next, col, next.Columns[col].Domain); err != nil {
			return err
		}
	}
	for _, i := range st.CheckUnique {
		if err := s.checkUnique(ctx, next, &next.Indexes[i]); err != nil {
			return err
		}
	}
	if len(st.CheckRows) > 0 {
		if err := s.checkRows(ctx, next, st.CheckRows); err != nil {
			return err
		}
	}
	for _, i := range st.CheckReferences {
		if err := s.session.Writes().CheckReferences(ctx, next, &next.ForeignKeys[i]); err != nil {
			return err
		}
	}
	return nil
}

// eachRow calls fn with every row of a table or stream as this transaction will leave it.
func (s *Changer) eachRow(ctx context.Context, rel *catalog.Relation, fn func(row.Row) error) error {
	if err := s.session.Writes().Each(ctx, rel, fn); err != nil || rel.Kind != catalog.Stream {
		return err
	}
	return s.session.EachStored(ctx, rel, fn)
}

func (s *Changer) checkNotNull(ctx context.Context, rel *catalog.Relation, col int) error {
	return s.eachRow(ctx, rel, func(r row.Row) error {
		if r[col].IsNull() {
			return containsNulls(rel, col)
		}
		return nil
	})
}

func containsNulls(rel *catalog.Relation, column int) error {
	return errs.SQL(codes.NotNullViolation, "column %q of relation %q contains null values", rel.Columns[column].Name, rel.Name)
}

func violatedBySomeRow(rel *catalog.Relation, check string) error {
	return &errs.Error{Kind: errs.Constraint, State: codes.CheckViolation, Schema: rel.Schema, Table: rel.Name, Constraint: check,
		Message: "check constraint \"" + check + "\" of relation \"" + rel.Name + "\" is violated by some row"}
}

// checkRetimed refuses ALTER CONSTRAINT while deferred checks are pending, because the pending check of a constraint that stops being
// deferred would never run.
func (s *Changer) checkRetimed(st *plan.Alter) error {
	if slices.ContainsFunc(st.Retimed, s.session.Writes().Deferring) {
		return errs.SQL(codes.ObjectInUse, "cannot ALTER TABLE %q because it has deferred constraint checks", st.Old.Name).
			WithHint("Change the constraint before the rows, or in another transaction.")
	}
	return nil
}

// checkReferring checks the foreign keys of other tables that refer to a rewritten table, unless its keys are all still there.
// deferring says that the transaction may have removed one, with the check deferred.
func (d *definer) checkReferring(ctx context.Context, st *plan.Alter, next *catalog.Relation, deferring bool) error {
	for child, fk := range rows.Referring(d.s.snapshot(), next) {
		changed := slices.ContainsFunc(st.Compute, func(c plan.SetColumn) bool { return slices.Contains(fk.Referred, c.Column) && !keepsInteger(c) })
		if child.ID == next.ID || fk.NotValid || !changed && !deferring {
			continue
		}
		if err := d.freeze(child.ID); err != nil {
			return err
		}
		if err := d.s.session.Writes().CheckReferences(ctx, child, fk); err != nil {
			return err
		}
	}
	return nil
}

// keepsInteger reports whether a column is only cast between integer types.
func keepsInteger(c plan.SetColumn) bool {
	cast, ok := c.Expr.(*expr.Cast)
	if !ok {
		return false
	}
	old, ok := cast.Arg.(*expr.Column)
	return ok && old.Index == c.Column && row.KindOf(old.Typ.OID) == row.KindInt && row.KindOf(cast.To.OID) == row.KindInt
}

// checkUnique fails when two rows of a table have the same entry in a new index.
func (s *Changer) checkUnique(ctx context.Context, rel *catalog.Relation, x *catalog.Index) error {
	return s.eachRow(ctx, rel, func(r row.Row) error {
		entry, ok := rows.Entry(rel, x, r)
		if !ok {
			return nil
		}
		if _, taken := s.session.Tx().Claimed(x.ID, entry); taken {
			return duplicates(rel, x.Name, x.Columns, r)
		}
		return s.session.Tx().Claim(x.ID, entry, rows.Key(nil, rel, r)) // for what the transaction writes before the heap has the index
	})
}

// checkRows fails when a row breaks one of the CHECK constraints.
func (s *Changer) checkRows(ctx context.Context, rel *catalog.Relation, which []int) error {
	checks, err := write.Checks(rel)
	if err != nil {
		return err
	}
	st := s.session.Writes()
	return s.eachRow(ctx, rel, func(r row.Row) error {
		for _, i := range which {
			ok, err := st.Holds(checks[i], r)
			if err != nil {
				return err
			}
			if !ok {
				return violatedBySomeRow(rel, checks[i].Name)
			}
		}
		return nil
	})
}

// checkComputed fails when an expression of an index has no value for a row that is there.
func (s *Changer) checkComputed(ctx context.Context, rel *catalog.Relation) error {
	p := plan.ProgramOf(rel)
	return s.eachRow(ctx, rel, func(r row.Row) error { return write.TryIndexes(rel, p, r) })
}
