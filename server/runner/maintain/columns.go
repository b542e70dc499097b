package maintain

import (
	"cmp"
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// applyColumns applies the tick to the column store, and calls circuits. For a large tick the two run in parallel,
// unless some view has to read the column store in this tick.
func (mt *maintainer) applyColumns(ctx context.Context, t *tick.Tick, circuits func() error) error {
	changes := mt.collectColumnChanges(t)
	apply := func() error {
		return mt.o.retryColumnWrite(ctx, func() error { return mt.o.Columnar.Apply(t.To, changes...) })
	}
	reads := func(v *view) bool { return v.broken == nil && (!v.synced || v.isRecomputed()) }
	if t.Records < parallelRows || len(mt.views) == 0 || slices.ContainsFunc(mt.views, reads) {
		if err := apply(); err != nil {
			return err
		}
		return circuits()
	}
	prepareForSharing(t.Deltas)
	applied := make(chan error)
	go func() { applied <- apply() }()
	err := circuits()
	return cmp.Or(<-applied, err)
}

// retryColumnWrite calls apply again for as long as the column store lacks file descriptors or disk space.
func (o *options) retryColumnWrite(ctx context.Context, apply func() error) error {
	again := func(err error) bool { return errs.Is(err, errs.Unavailable) && o.Columnar.Stopped() == nil }
	return o.Patient(ctx, again, apply)
}

// collectColumnChanges returns what the tick changes in the column store: rows and definitions of tables and streams,
// and expirations.
func (mt *maintainer) collectColumnChanges(t *tick.Tick) []columnar.RelationChange {
	cs := append(erasedEvents(t), mt.deferViewExpirations(mt.dueExpirations())...)
	for _, d := range t.Changed {
		if d.After == nil && d.Before != nil && (d.Before.Kind == catalog.Table || d.Before.Kind == catalog.Stream) {
			cs = append(cs, columnar.RelationChange{Relation: d.Before.ID, Drop: true})
		}
		if d.After != nil && d.Before != nil && (d.After.Kind == catalog.Table || d.After.Kind == catalog.Stream) &&
			len(d.After.Columns) > len(d.Before.Columns) && t.Deltas[d.After.ID].Rows == nil {
			// Add the new columns with an empty change, because a statement may read them before any row has them.
			c := columnar.RelationChange{Relation: d.After.ID, Rows: tick.NewChanges(d.After).Rows.NewRecord()}
			if d.After.Keyed() {
				c.Keys = [][]byte{}
			}
			cs = append(cs, c)
		}
	}
	for id, d := range t.Deltas {
		if rel, ok := t.Catalog.ByID(id); ok && rel.Kind == catalog.Stream {
			d.Rows.Retain()
			cs = append(cs, columnar.RelationChange{Relation: id, Rows: d.Rows, Appends: t.Appends[id], Time: mt.time.moment.Now.UnixMicro()})
		}
	}
	for id, edits := range t.Edits {
		if rel, ok := t.Catalog.ByID(id); ok && rel.Kind == catalog.Table && !rebuildsColumns(t, rel) {
			cs = append(cs, mt.columnEdits(rel, edits, !t.From.Less(mt.replayEnd))) // a crash may have left parts of a replayed tick
		}
	}
	// Expirations come last, because other members may have received this tick's rows in an earlier tick.
	return append(cs, mt.deferViewExpirations(orderedExpirations(t))...)
}
