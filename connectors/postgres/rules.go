package postgres

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/views/catalog"
)

// staleRule is a constraint that was copied from the source and refuses one of the source's rows, so the source no longer enforces it.
// It ends the worker, which drops the constraint before the next worker applies the row again.
type staleRule struct{ drop string }

func (r *staleRule) Error() string { return r.drop }

// copiedRule returns the copied constraint that a row has broken, or nil when it is one of the user.
func (to target) copiedRule(broken error) *staleRule {
	e, _ := errors.AsType[*errs.Error](broken)
	for _, c := range to.t.Columns {
		place := placeOf(to.rel, c.Name)
		if place < 0 {
			continue
		}
		if e.State == codes.NotNullViolation && e.Column == c.Name && c.NotNull && !slices.Contains(to.rel.Key, place) {
			return &staleRule{"ALTER TABLE " + qualified(to.rel.Schema, to.rel.Name) + " ALTER " + c.quoted() + " DROP NOT NULL"}
		}
		used := to.rel.Columns[place].Domain
		if used == nil || c.Type < firstUserOID || !strings.Contains(e.Message, "domain "+used.Name+" ") {
			continue
		}
		domain, ok := to.w.replica.Catalog().TypeByID(row.OID(used.ID))
		if !ok {
			continue
		}
		if e.State == codes.NotNullViolation {
			domain = lowestNotNull(to.w.replica.Catalog(), domain)
			return &staleRule{"ALTER DOMAIN " + qualified(domain.Schema, domain.Name) + " DROP NOT NULL"}
		}
		return &staleRule{"ALTER DOMAIN " + qualified(domain.Schema, domain.Name) + " DROP CONSTRAINT " + sql.Quote(e.Constraint)}
	}
	return nil
}

// lowestNotNull returns the domain that must drop its NOT NULL first, because a domain cannot drop what it inherits.
func lowestNotNull(snap *catalog.Snapshot, domain *catalog.UserType) *catalog.UserType {
	for {
		base, isDerived := snap.TypeByID(row.OID(domain.Domain.Of))
		if !isDerived || !base.Domain.NotNull {
			return domain
		}
		domain = base
	}
}

func (w *worker) dropRule(ctx context.Context, r *staleRule) error {
	if err := w.replica.Define(ctx, r.drop); err != nil {
		return err
	}
	if err := w.replica.Commit(ctx); err != nil {
		return err
	}
	w.logger.Info("a constraint that the source does not enforce was dropped", "statement", r.drop)
	return errRestart
}
