package view

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/runner/inspect"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// Verify computes a materialized view from its inputs in the given snapshot, and compares the result with the stored rows. It runs in the
// caller's goroutine. The result missing counts the computed rows that are not stored, and the result extra counts the stored rows that
// were not computed. Verify refuses a view whose rows do not follow from the current rows of its inputs.
func (o *Env) Verify(ctx context.Context, at *version.Version, rel *catalog.Relation) (missing, extra int64, err error) {
	// The rows must be right by the corrected rules. Only closed windows belong to the rules under which their watermarks have moved.
	if !rel.Final && rel.PartOf == 0 && !rel.Staged() {
		current := *rel
		current.Semantics = max(rel.Semantics, catalog.WatermarkSemantics)
		rel = &current
	}
	v := new(view).open(o, rel, at.Catalog)
	if v.stopCause != nil {
		return 0, 0, v.stopCause
	}
	v.role = verifying
	defer v.release()
	if rel.KeepsRows || rel.AppendOnly && rel.Expires() {
		return 0, 0, errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q cannot be computed again: its rows expire, or are those of an earlier query", rel.Name)
	}
	for _, id := range rel.DependsOn {
		switch in, ok := at.Catalog.ByID(id); {
		case ok && rel.Temporal && in.Kind == catalog.Table:
			return 0, 0, errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q cannot be computed again: it keeps earlier rows of %q", rel.Name, in.Name)
		case ok && v.keepsExpired(in):
			return 0, 0, errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q cannot be computed again: it keeps what expires from %q", rel.Name, in.Name)
		}
	}
	// The computation must end at the running view's watermarks, so that it closes the same windows.
	v.program.PinWatermarks(at.View(rel.ID).Watermarks)
	if err := v.compare(ctx, viewstore.ReadingOf(at)); err != nil {
		return 0, 0, err
	}
	// The differing rows are summed again after rounding to floatDigits, so that rows which differ only by a rounding error cancel out.
	unequal := o.Spill.NewTally()
	defer unequal.Close()
	err = v.pending.ForEach(func(_ []byte, one row.Row, weight int64) error {
		return unequal.Add(row.EncodeRow(nil, inspect.Normalize(one, v.schema, floatDigits)), weight)
	})
	if err != nil {
		return 0, 0, err
	}
	err = unequal.Each(func(_ []byte, weight int64) error {
		missing, extra = missing+max(weight, 0), extra+max(-weight, 0)
		return nil
	})
	return missing, extra, err
}

// floatDigits is the number of significant digits in which two floating-point results must agree.
const floatDigits = 12
