package maintain

import (
	"context"
	"strconv"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// Verify computes a materialized view from its inputs at a version, in the caller's goroutine, and compares the result
// with the stored rows. missing counts the computed rows that are not stored, and extra counts the stored rows that
// were not computed.
func (r *Views) Verify(ctx context.Context, at *version.Version, rel *catalog.Relation) (missing, extra int64, err error) {
	v := new(view).open(&r.o, rel, at.Catalog)
	if v.broken != nil {
		return 0, 0, v.broken
	}
	v.beside = true
	defer v.release()
	if rel.KeepsRows || rel.AppendOnly && rel.Expires() {
		return 0, 0, errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q cannot be computed again: its rows expire, or are those of an earlier query", rel.Name)
	}
	for _, id := range rel.DependsOn {
		switch in, ok := at.Catalog.ByID(id); {
		case ok && rel.Temporal && in.Kind == catalog.Table:
			return 0, 0, errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q cannot be computed again: it keeps earlier rows of %q", rel.Name, in.Name)
		case ok && in.Expires() && (in.OnlyAdds() || v.program.Keeps(id)):
			return 0, 0, errs.SQL(codes.ObjectNotInPrerequisiteState, "materialized view %q cannot be computed again: it keeps what expires from %q", rel.Name, in.Name)
		}
	}
	v.program.PinWatermarks(at.View(rel.ID).Watermarks)
	if err := v.compare(ctx, readingOf(at)); err != nil {
		return 0, 0, err
	}
	unequal := r.o.Spill.NewTally()
	defer unequal.Close()
	err = v.pending.forEach(func(_ []byte, one row.Row, weight int64) error {
		return unequal.Add(row.EncodeRow(nil, normalize(one, v.schema, floatDigits)), weight)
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

// normalize removes from a row what depends on the order in which input arrived: the last digits of floating-point numbers, and the
// spelling of a group's key (1.0 or 1.00).
func normalize(r row.Row, schema *row.Schema, digits int) row.Row {
	for i, v := range r {
		switch t := schema.Columns[i].Type; {
		case v.IsNull():
		case row.KindOf(t.OID) == row.KindFloat && v.Float() != 0:
			r[i] = row.NewText(strconv.FormatFloat(v.Float(), 'e', digits-1, 64))
		case row.KindOf(t.OID) == row.KindFloat, t.OID == row.Numeric, t.OID == row.Interval, t.OID == row.BPChar, t.OID == row.JSONB:
			r[i] = row.NewBytes(row.AppendKey(nil, t, v, false))
		}
	}
	return r
}
