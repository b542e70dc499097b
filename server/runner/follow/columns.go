package follow

import (
	"cmp"
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// applyColumns gives the columnar store its part of the tick, again and again while there are no descriptors or space for it, and calls
// circuits. The two run side by side in a large tick, unless a view reads the store.
func (f *follower) applyColumns(ctx context.Context, t *tick.Tick, circuits func() error) error {
	changes := f.columns(t)
	apply := func() error { return f.patiently(ctx, func() error { return f.o.Columnar.Apply(t.To, changes...) }) }
	reads := func(v *view) bool { return v.broken == nil && (!v.synced || v.recomputed()) }
	if t.Records < parallelRows || len(f.views) == 0 || slices.ContainsFunc(f.views, reads) {
		if err := apply(); err != nil {
			return err
		}
		return circuits()
	}
	share(t.Deltas)
	applied := make(chan error)
	go func() { applied <- apply() }()
	err := circuits()
	return cmp.Or(<-applied, err)
}

func (f *follower) patiently(ctx context.Context, apply func() error) error {
	again := func(err error) bool { return errs.Is(err, errs.Unavailable) && f.o.Columnar.Stopped() == nil }
	return f.o.Patient(ctx, again, apply)
}

// columns are the changes for the columnar store: those of tables and streams.
func (f *follower) columns(t *tick.Tick) []columnar.RelationChange {
	cs := f.dueExpirations()
	for _, d := range t.Changed {
		if d.After == nil && d.Before != nil && (d.Before.Kind == catalog.Table || d.Before.Kind == catalog.Stream) {
			cs = append(cs, columnar.RelationChange{Relation: d.Before.ID, Drop: true})
		}
		if d.After != nil && d.Before != nil && (d.After.Kind == catalog.Table || d.After.Kind == catalog.Stream) &&
			len(d.After.Columns) > len(d.Before.Columns) && t.Deltas[d.After.ID].Rows == nil {
			// The store gets its new columns at once: a statement may ask for them before there is a row with them.
			c := columnar.RelationChange{Relation: d.After.ID, Rows: tick.NewChanges(d.After).Rows.NewRecord()}
			if d.After.Keyed() {
				c.Keys = [][]byte{}
			}
			cs = append(cs, c)
		}
	}
	for id, d := range t.Deltas {
		rel, ok := t.Catalog.ByID(id)
		if !ok {
			continue
		}
		switch rel.Kind {
		case catalog.Stream:
			d.Rows.Retain()
			cs = append(cs, columnar.RelationChange{Relation: id, Rows: d.Rows, Appends: t.Appends[id], Time: f.time.moment.Now.UnixMicro()})
		case catalog.Table:
			if rebuildsColumns(t, rel) {
				continue
			}
			c := last(d, t.Keys[id], rel)
			c.New = d.Weights == nil && !t.From.Less(f.replayEnd) // a crash may have left parts of a replayed tick
			cs = append(cs, c)
		}
	}
	return append(cs, orderedExpirations(t)...) // last, since other members may have had the rows in an earlier tick
}

// last keeps the last version of each key of a table's delta: what was replaced inside a tick never enters the column
// store.
func last(d delta.Delta, keys [][]byte, rel *catalog.Relation) columnar.RelationChange {
	c := columnar.RelationChange{Relation: d.Relation}
	if d.Weights == nil { // only new rows, so each key once
		d.Rows.Retain()
		c.Rows, c.Keys = d.Rows, keys
		return c
	}
	final := make(map[string]int, len(keys))
	for i, k := range keys {
		if d.Weight(i) > 0 {
			final[string(k)] = i
		} else {
			final[string(k)] = -1
		}
	}
	b := row.NewBuilder(nil, rel.RowSchema())
	defer b.Release()
	for i, k := range keys {
		switch at := final[string(k)]; {
		case at == i:
			b.AppendFrom(d.Rows, i)
			c.Keys = append(c.Keys, k)
		case at < 0:
			c.Deletes = append(c.Deletes, k)
			final[string(k)] = len(keys) // once
		}
	}
	if b.Len() > 0 {
		c.Rows = b.NewRecord()
	}
	return c
}
