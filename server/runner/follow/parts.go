package follow

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// partRows is how many changes of a large tick are taken at once.
const partRows = 32 << 10

// parts takes the tables whose changes are too many for memory through columnar store and circuits, some rows at a time. The last ones of
// each table stay in the tick's deltas, which are taken afterwards as those of any tick: only then stores and circuits are at its end.
func (f *follower) parts(ctx context.Context, t *tick.Tick, b *heap.Batch) error {
	if err := f.tableParts(ctx, t, b); err != nil {
		return err
	}
	return f.streamParts(ctx, t, b)
}

// tableParts is parts for the tables. Where a temporal join may get events in parts, it leaves no rows for the tick's deltas.
func (f *follower) tableParts(ctx context.Context, t *tick.Tick, b *heap.Batch) error {
	if len(t.Large) == 0 {
		return nil
	}
	whole := len(t.Bulk.Commits) > 0 && slices.ContainsFunc(f.views, func(v *view) bool { return v.rel.Temporal })
	defer f.o.Tables.Frugal()()
	tables := t.Tables
	if tables == nil {
		var err error
		if tables, err = f.o.Tables.Snapshot(); err != nil {
			return err
		}
		defer func() { _ = tables.Close() }()
	}
	for _, rel := range t.Large {
		if now, ok := t.Catalog.ByID(rel.ID); !ok || now != rel && now.Version != rel.Version {
			continue // dropped by the same append
		}
		c := tick.NewChanges(rel)
		err := tables.ChangesAt(rel.ID, t.To, func(ch heap.Difference) error {
			if c.Rows.Len() >= partRows {
				if err := f.part(ctx, t, c, b); err != nil {
					return err
				}
			}
			return note(c, rel, ch)
		})
		if err != nil {
			return err
		}
		if c.Rows.Len() > 0 && whole {
			if err := f.part(ctx, t, c, b); err != nil {
				return err
			}
		}
		if c.Rows.Len() > 0 {
			t.Keys[rel.ID] = c.Keys
			t.Deltas[rel.ID] = c.Delta(t.From, t.To)
		}
	}
	return nil
}

func note(c *tick.Changes, rel *catalog.Relation, ch heap.Difference) error {
	var before, now row.Row
	var err error
	if ch.Old != nil {
		if before, err = rows.Decode(rel, ch.Old); err != nil {
			return err
		}
	}
	if ch.New != nil {
		if now, err = rows.DecodeBorrowed(rel, ch.New, c.Decoded); err != nil {
			return err
		}
		c.Decoded = now
	}
	c.Change(ch.Key, before, now)
	return nil
}

// part takes the changes that were gathered.
func (f *follower) part(ctx context.Context, t *tick.Tick, c *tick.Changes, b *heap.Batch) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	keys := c.Keys
	one := &tick.Tick{From: t.From, To: t.To, Keys: map[delta.RelationID][][]byte{c.Rel.ID: keys}, Catalog: t.Catalog,
		Deltas: map[delta.RelationID]delta.Delta{c.Rel.ID: c.Delta(t.From, t.To)}}
	defer one.Release()
	columns := f.columns(one)
	if err := f.patiently(ctx, func() error { return f.o.Columnar.ApplyPart(t.To, columns...) }); err != nil {
		return err
	}
	return f.circuits(ctx, one, t.From, b)
}
