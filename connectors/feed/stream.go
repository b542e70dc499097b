package feed

import (
	"context"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// StreamRows calls fn with the stored rows that a stream or append-only view received after the Position after, up to the version v. If after
// is zero, it passes all rows. A row is valid until fn returns. Rows up to the Position needed may have expired, and StreamRows fails with
// NotFound if later rows have. It also returns the error of fn.
func (f *Feed) StreamRows(ctx context.Context, v *version.Version, rel *catalog.Relation, after, needed log.Position, fn func(row.Row) error) error {
	if err := f.o.Catalog.Incomplete(rel); err != nil {
		return err
	}
	r := &reader{o: &f.o, rel: rel}
	if err := r.running(v); err != nil {
		return err
	}
	if err := Restarted(v, rel, after); err != nil {
		return err
	}
	of, err := r.columns(ctx, v)
	if of == nil {
		return err
	}
	visit := r.inserted(func(_ origin, _, one row.Row) error { return fn(one) })
	switch {
	case after.IsZero():
		return of.RowsAt(ctx, v.At, visit)
	case !needed.Less(of.History.Expired):
		return of.VisitLive(ctx, after, v.At, visit)
	}
	return of.Appended(ctx, after, v.At, visit)
}

// Tally returns an empty tally, with which a reader sorts more rows than fit into memory.
func (f *Feed) Tally() *spill.Tally { return f.o.Tally() }
