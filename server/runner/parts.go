package runner

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// partRows is how many changes of a large tick are taken at once.
const partRows = 32 << 10

// parts takes the tables whose changes are too many for memory through columnar store and circuits, some rows at a time. The last ones of
// each table stay in the tick's deltas, which are taken afterwards as those of any tick: only then stores and circuits are at its end.
func (f *follower) parts(ctx context.Context, t *tick, b *heap.Batch) error {
	if err := f.streamParts(ctx, t, b); err != nil || len(t.large) == 0 {
		return err
	}
	defer f.o.Tables.Frugal()()
	tables := t.tables
	if tables == nil {
		var err error
		if tables, err = f.o.Tables.Snapshot(); err != nil {
			return err
		}
		defer func() { _ = tables.Close() }()
	}
	for _, rel := range t.large {
		if now, ok := t.catalog.ByID(rel.ID); !ok || now != rel && now.Version != rel.Version {
			continue // dropped by the same append
		}
		c := newChanges(rel)
		err := tables.ChangesAt(rel.ID, t.to, func(ch heap.Difference) error {
			if c.rows.Len() >= partRows {
				if err := f.part(ctx, t, c, b); err != nil {
					return err
				}
			}
			return note(c, rel, ch)
		})
		if err != nil {
			return err
		}
		if c.rows.Len() > 0 {
			t.keys[rel.ID] = c.keys
			t.deltas[rel.ID] = c.delta(t.from, t.to)
		}
	}
	return nil
}

func note(c *changes, rel *catalog.Relation, ch heap.Difference) error {
	var before, now row.Row
	var err error
	if ch.Old != nil {
		if before, err = rows.Decode(rel, ch.Old); err != nil {
			return err
		}
	}
	if ch.New != nil {
		if now, err = rows.DecodeBorrowed(rel, ch.New, c.decoded); err != nil {
			return err
		}
		c.decoded = now
	}
	c.change(ch.Key, before, now)
	return nil
}

// part takes the changes that were gathered.
func (f *follower) part(ctx context.Context, t *tick, c *changes, b *heap.Batch) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	keys := c.keys
	one := &tick{from: t.from, to: t.to, keys: map[delta.RelationID][][]byte{c.rel.ID: keys}, catalog: t.catalog,
		deltas: map[delta.RelationID]delta.Delta{c.rel.ID: c.delta(t.from, t.to)}}
	defer one.release()
	columns := f.columns(one)
	if err := f.patiently(ctx, func() error { return f.o.Columnar.ApplyPart(t.to, columns...) }); err != nil {
		return err
	}
	return f.circuits(ctx, one, t.from, b)
}
