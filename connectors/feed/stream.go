package feed

import (
	"context"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// StreamRows calls fn with the stored rows that a stream or append-only view got after a Position and up to a version; after the zero Position, with all that it has.
// A row lasts until fn returns. Rows up to needed may have expired. Errors: NotFound when later ones have, and what fn returns.
func (f *Feed) StreamRows(ctx context.Context, v *version.Version, rel *catalog.Relation, after, needed log.Position, fn func(row.Row) error) error {
	if err := f.o.Catalog.Incomplete(rel); err != nil {
		return err
	}
	if err := (&reader{o: &f.o, rel: rel}).running(v); err != nil {
		return err
	}
	if err := Restarted(v, rel, after); err != nil {
		return err
	}
	of, ok := v.Columns(rel.ID)
	if !ok {
		return nil // it has had no rows
	}
	visit := (&reader{o: &f.o, rel: rel}).inserted(func(_ origin, _, one row.Row) error { return fn(one) })
	switch {
	case after.IsZero():
		return of.RowsAt(ctx, v.At, visit)
	case !needed.Less(of.History.Expired):
		return of.Living(ctx, after, v.At, visit)
	}
	return of.Appended(ctx, after, v.At, visit)
}

// Tally returns an empty tally, with which a reader sorts more rows than fit into memory.
func (f *Feed) Tally() *spill.Tally { return f.o.Tally() }
