package maintain

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// retryColumnWrite calls apply again for as long as the column store lacks file descriptors or disk space.
func (o *options) retryColumnWrite(ctx context.Context, apply func() error) error {
	again := func(err error) bool { return errs.Is(err, errs.Unavailable) && o.Columnar.Stopped() == nil }
	return o.Patient(ctx, again, apply)
}

// collectColumnChanges returns what the tick changes in the column store: rows and definitions of tables and streams,
// and expirations.
func (c *source) collectColumnChanges(t *tick.Tick) []columnar.RelationChange {
	cs := append(erasedEvents(t), c.passViewExpirations(c.dueExpirations())...)
	for _, d := range t.Changed {
		if d.After == nil && d.Before != nil && (d.Before.Kind == catalog.Table || d.Before.Kind == catalog.Stream) {
			cs = append(cs, columnar.RelationChange{Relation: d.Before.ID, Drop: true})
		}
		if d.After != nil && d.Before != nil && (d.After.Kind == catalog.Table || d.After.Kind == catalog.Stream) &&
			len(d.After.Columns) > len(d.Before.Columns) && t.Deltas[d.After.ID].Rows == nil {
			// Add the new columns with an empty change, because a statement may read them before any row has them.
			empty := columnar.RelationChange{Relation: d.After.ID, Rows: tick.NewChanges(d.After).Rows.NewRecord()}
			if d.After.Keyed() {
				empty.Keys = [][]byte{}
			}
			cs = append(cs, empty)
		}
	}
	for id, d := range t.Deltas {
		if rel, ok := t.Catalog.ByID(id); ok && rel.Kind == catalog.Stream {
			d.Rows.Retain()
			cs = append(cs, columnar.RelationChange{Relation: id, Rows: d.Rows, Appends: t.Appends[id], Time: c.moment.Now.UnixMicro()})
		}
	}
	for id, edits := range t.Edits {
		if rel, ok := t.Catalog.ByID(id); ok && rel.Kind == catalog.Table && !rebuildsColumns(t, rel) {
			cs = append(cs, c.columnEdits(rel, edits, !t.From.Less(c.o.replayEnd))) // a crash may have left parts of a replayed tick
		}
	}
	// Expirations come last, because other members may have received this tick's rows in an earlier tick.
	return append(cs, c.passViewExpirations(orderedExpirations(t))...)
}

// passViewExpirations hands the expirations of append-only views to their tasks, and returns the other changes.
func (c *source) passViewExpirations(changes []columnar.RelationChange) []columnar.RelationChange {
	return slices.DeleteFunc(changes, func(change columnar.RelationChange) bool {
		rel, ok := c.catalog.ByID(change.Relation)
		if ok && rel.AppendOnly {
			c.pending.expirations = append(c.pending.expirations, change)
		}
		return ok && rel.AppendOnly
	})
}
