package schemachange

import (
	"context"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
)

// alterDomain follows the record of a changed domain. Columns, and domains that are based on this one, have copies of its constraints, so
// they change too. The values of those columns must meet the constraints in validate, which may be nil.
func (d *definer) alterDomain(ctx context.Context, old, next *catalog.UserType, validate *catalog.ColumnDomain) error {
	if err := d.alterDomainColumns(ctx, next, validate); err != nil {
		return err
	}
	if old.AdmitsTheSame(next) && validate == nil {
		return nil
	}
	for _, u := range d.s.snapshot().Types() {
		if u.Domain == nil || u.Domain.Of != next.ID {
			continue
		}
		if err := d.alterDerived(ctx, u, old.Domain, next.Domain, validate); err != nil {
			return err
		}
	}
	return nil
}

// shareBases locks the domains that a type is based on against changes, beginning with the lowest. A change of one of them locks the derived
// domains in that order too, so the two statements cannot deadlock.
func (d *definer) shareBases(t *catalog.UserType) error {
	if t.Domain == nil {
		return nil
	}
	base, isDerived := d.s.snapshot().TypeByID(row.OID(t.Domain.Of))
	if !isDerived {
		return nil
	}
	if err := d.shareBases(base); err != nil {
		return err
	}
	return d.take(definitionLocks{shapeLock(base.ID): false})
}

// alterDerived passes a change of constraints on to a domain that is based on the changed one.
func (d *definer) alterDerived(ctx context.Context, derived *catalog.UserType, old, next *catalog.Domain, validate *catalog.ColumnDomain) error {
	if err := d.lockType(derived); err != nil {
		return err
	}
	derived, exists := d.s.snapshot().TypeByID(derived.OID()) // It may have changed during the wait.
	if !exists {
		return nil
	}
	changed, err := ddl.Inherit(derived, old, next)
	if err != nil {
		return err
	}
	if err := d.add(&catalog.Record{ID: changed.ID, Type: changed}); err != nil {
		return err
	}
	return d.alterDomain(ctx, derived, changed, validate)
}

// alterDomainColumns gives the columns of a domain its new rules, and checks their values when it must.
func (d *definer) alterDomainColumns(ctx context.Context, u *catalog.UserType, validate *catalog.ColumnDomain) error {
	for _, rel := range d.s.snapshot().Relations() {
		if rel.Kind == catalog.System || typeColumn(rel, u) == nil {
			continue
		}
		next := clone(rel)
		next.Columns = slices.Clone(rel.Columns)
		for i := range next.Columns {
			c := &next.Columns[i]
			if c.Domain == nil || c.Domain.ID != u.ID {
				continue
			}
			if c.Domain.Default {
				c.Default, c.Const = "", nil
			}
			ddl.InDomain(c, u)
			if validate != nil && rel.IsTableOrStream() {
				if err := d.lockTable(rel, txn.Share); err != nil {
					return err
				}
				if err := d.freeze(rel.ID); err != nil {
					return err
				}
				if err := d.s.checkDomain(ctx, next, i, validate); err != nil {
					return err
				}
			}
		}
		if err := d.add(&catalog.Record{ID: rel.ID, Relation: next, Topic: d.s.topicOf(rel)}); err != nil {
			return err
		}
	}
	return nil
}

// checkDomain checks the values of a column against some constraints of its domain.
func (s *Changer) checkDomain(ctx context.Context, rel *catalog.Relation, i int, constraints *catalog.ColumnDomain) error {
	c := &rel.Columns[i]
	holds, _, err := bind.DomainCheck(constraints, c.Type, s.snapshot().Enums())
	if err != nil {
		return err
	}
	ectx := s.session.Expression()
	return s.eachRow(ctx, rel, func(r row.Row) error {
		err := holds(ectx, r[i])
		if e, ok := err.(*errs.Error); ok && e.State == codes.NotNullViolation {
			return errs.SQL(codes.NotNullViolation, "column %q of table %q contains null values", c.Name, rel.Name)
		} else if ok && e.State == codes.CheckViolation {
			return errs.SQL(codes.CheckViolation, "column %q of table %q contains values that violate the new constraint", c.Name, rel.Name)
		}
		return err
	})
}
