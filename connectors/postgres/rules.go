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
type staleRule struct {
	drop string
	// table and attribute are set for the NOT NULL of a column.
	table     uint32
	attribute int16
}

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
			return &staleRule{"ALTER TABLE " + qualified(to.rel.Schema, to.rel.Name) + " ALTER " + c.quoted() + " DROP NOT NULL", to.t.oid, c.Number}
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
			return &staleRule{drop: "ALTER DOMAIN " + qualified(domain.Schema, domain.Name) + " DROP NOT NULL"}
		}
		return &staleRule{drop: "ALTER DOMAIN " + qualified(domain.Schema, domain.Name) + " DROP CONSTRAINT " + sql.Quote(e.Constraint)}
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
	stored, err := loadProgress(ctx, w.log, w.replica, w.sub) // The worker's own state has changes that were rolled back.
	if err != nil {
		return err
	}
	if t := stored.tables[r.table]; t != nil {
		t.Relaxed = append(t.Relaxed, r.attribute)
		if err := stored.storeTable(ctx, t); err != nil {
			return err
		}
	}
	if err := w.replica.Commit(ctx); err != nil {
		return err
	}
	w.logger.Info("a constraint that the source does not enforce was dropped", "statement", r.drop)
	return errRestart
}

// restoreRules gives the relaxed columns of a table their NOT NULL back if the source has it. The stream has passed the snapshot of the pass.
func (w *worker) restoreRules(ctx context.Context, p *pass) error {
	t := p.t
	if len(t.Relaxed) == 0 || !t.Ready {
		return nil
	}
	if err := w.settle(ctx); err != nil {
		return err
	}
	w.abandonPass(t)
	a := &alteration{definer: newDefiner(w.progress, w.src, w.warn), t: t, def: p.def}
	for _, c := range t.Columns {
		if !slices.Contains(t.Relaxed, c.Number) || !p.def.Attributes[c.Number-1].NotNull || !a.has(c.Name) {
			continue
		}
		if err := a.alter(ctx, "ALTER COLUMN "+c.quoted()+" SET NOT NULL"); unfit(err) {
			w.raise(t, false, "column %q is NOT NULL on the source, but not here, because a row has NULL in it", c.Name)
		} else if err != nil {
			return err
		}
	}
	t.Relaxed, t.layout, t.index = nil, nil, nil
	w.touch(t)
	return nil
}
