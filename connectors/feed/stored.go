package feed

import (
	"context"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// Stored reads one table, stream or materialized view for a circuit. The rows that it yields last until the function returns.
type Stored struct {
	r      reader
	permit *Permit
}

// Stored returns the reader of a relation.
func (f *Feed) Stored(rel *catalog.Relation) Stored { return Stored{r: reader{o: &f.o, rel: rel}} }

// With returns a reader that waits for memory. The caller releases the permit once it has finished its work on the rows.
func (s Stored) With(p *Permit) Stored { return Stored{s.r, p} }

// visit runs a read under the permit. It frees its slot among the concurrent reads (its turn) at the first row, because the circuit's work
// on the rows may take long.
func (s Stored) visit(ctx context.Context, read func(visitor) error, fn visitor) error {
	p := s.permit
	if p == nil {
		return read(fn)
	}
	rel := p.admission.enter(s.r.rel.ID)
	defer p.admission.leave(rel)
	defer p.endTurn()
	if err := p.begin(ctx, rel, rel.circuits); err != nil {
		return err
	}
	return read(func(o origin, before, after row.Row) error {
		if err := p.coverRow(ctx, rel, before, after); err != nil {
			return err
		}
		p.endTurn()
		return fn(o, before, after)
	})
}

// Readable fails when a query could not read the relation in a version.
func (s Stored) Readable(v *version.Version) error {
	if err := s.r.o.Catalog.Incomplete(s.r.rel); err != nil {
		return err
	}
	return s.r.running(v)
}

// Rows yields the rows of a version, each with the weight 1.
func (s Stored) Rows(ctx context.Context, v *version.Version, yield func(row.Row, int64) error) error {
	read := func(fn visitor) error { return s.r.rowsAt(ctx, v, v.At, fn) }
	return s.visit(ctx, read, func(_ origin, _, one row.Row) error { return yield(one, 1) })
}

// Events yields the events of one key of a keyed stream, in their order.
func (s Stored) Events(ctx context.Context, v *version.Version, key row.Value, yield func(row.Row) error) error {
	read := func(fn visitor) error {
		return s.r.scanKey(ctx, v, key, 0, false, func(event row.Row) error { return fn(origin{}, nil, event) })
	}
	return s.visit(ctx, read, func(_ origin, _, event row.Row) error { return yield(event) })
}

// Difference yields the weighted rows by which two versions differ. It fails with NotFound if those rows are not all known, as after rows
// have expired.
func (s Stored) Difference(ctx context.Context, from, to *version.Version, yield func(row.Row, int64) error) error {
	added := int64(0)
	read := func(fn visitor) error { return s.r.difference(ctx, to, from.At, to.At, fn) }
	err := s.visit(ctx, read, func(_ origin, before, after row.Row) (err error) {
		if before != nil {
			err = yield(before, -1)
		}
		if after != nil && err == nil {
			added, err = added+1, yield(after, 1)
		}
		return err
	})
	if err == nil && s.r.rel.OnlyAdds() {
		err = s.checkNoneRemoved(ctx, from, to, added)
	}
	if err != nil {
		return err
	}
	return s.r.behindGap(from.At)
}

// Differs reports whether the rows of two versions may differ.
func (s Stored) Differs(ctx context.Context, from, to *version.Version) bool {
	return from != to && s.Difference(ctx, from, to, func(row.Row, int64) error { return errFound }) != nil
}

// checkNoneRemoved fails with NotFound unless the rows of an append-only relation in two versions differ only by those that were added.
func (s Stored) checkNoneRemoved(ctx context.Context, from, to *version.Version, added int64) error {
	var rows [2]int64
	for i, v := range []*version.Version{from, to} {
		of, err := s.r.columns(ctx, v)
		if err != nil {
			return err
		}
		if of != nil {
			rows[i] = of.Rows
		}
	}
	if rows[0]+added != rows[1] {
		return errs.New(errs.NotFound, "rows of %q have been removed", s.r.rel.Name)
	}
	return nil
}
