package admin

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// undoExceptErased is undo that does not bring erased keys back. The undo records of the heap have their rows until they are purged, so it
// skips the keys that were erased at or after since. It also skips the rows whose foreign keys would refer to a skipped row.
func (p *Procedures) undoExceptErased(ctx context.Context, tables []*catalog.Relation, since log.Position, changes differences) (row.Value, error) {
	gone := map[log.KeyDigest]bool{} // the rows that the undo skips; true if the row does not exist
	for _, e := range p.o.Catalog.Erasures() {
		if !e.At.Less(since) {
			gone[e.Digest] = true
		}
	}
	erased := len(gone)
	if erased == 0 {
		return p.undo(ctx, tables, changes)
	}
	remaining := func(rel *catalog.Relation, yield func(heap.Difference) error) error {
		return changes(rel, func(d heap.Difference) error {
			if _, skipped := gone[rows.DigestOfKey(rel, d.Key)]; skipped {
				return nil
			}
			return yield(d)
		})
	}
	for known := 0; known < len(gone); { // A skipped row may leave further orphans, so this repeats until a round finds none.
		known = len(gone)
		for _, rel := range tables {
			if err := p.addOrphans(ctx, rel, remaining, gone); err != nil {
				return row.Null, err
			}
		}
	}
	if len(gone) > erased {
		p.s.Warn(codes.Warning, "%d rows are not brought back, because they depended on an erased key", len(gone)-erased)
	}
	return p.undo(ctx, tables, remaining)
}

// addOrphans adds to gone the rows of a table that the undo would make refer to the primary key of a row that is gone.
func (p *Procedures) addOrphans(ctx context.Context, rel *catalog.Relation, changes differences, gone map[log.KeyDigest]bool) error {
	if len(rel.ForeignKeys) == 0 {
		return nil
	}
	return changes(rel, func(d heap.Difference) error {
		if d.Old == nil {
			return ctx.Err()
		}
		old, err := rows.Decode(rel, d.Old)
		if err != nil {
			return err
		}
		for _, to := range rows.References(p.s.Catalog(), rel, old) {
			if to.Parent != nil && to.Index == 0 && gone[rows.DigestOfKey(to.Parent, to.Key)] {
				gone[rows.DigestOfKey(rel, d.Key)] = d.New == nil
			}
		}
		return ctx.Err()
	})
}
