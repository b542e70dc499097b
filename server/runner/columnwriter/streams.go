package columnwriter

import (
	"context"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// This file writes streams to the column store in background jobs. A stream gets such a job if an append erases one of its keys, or brings so
// many rows that they must be read in parts (Tick.Parts). The stream is then "behind" (background.go). Its later rows, and the updates of its
// watermark, go through background jobs too, until it has caught up. While a stream has a job, this node does not itself decide to expire any
// of the stream's rows, but it carries out the expirations that a leader has ordered.

// IsBehind reports whether the column store lacks changes of a relation from the ticks before the one in progress.
func (c *Writer) IsBehind(id delta.RelationID) bool {
	return c.behind[id] != nil && c.queue.Last(id) != nil
}

// listSlowStreams returns the streams whose changes in a tick take long: the tick erases keys from them, or brings them more rows than fit in
// memory.
func listSlowStreams(t *tick.Tick) []*catalog.Relation {
	return append(listErasedStreams(t), t.InParts...)
}

// mayDeferStreams reports whether a tick has slow changes of streams that a background job may apply. It returns false in a replay, which
// would gain nothing because no client waits for a single append. It also returns false for the first tick after the split of a shard, which
// needs the streams to be up to date.
func (c *Writer) mayDeferStreams(t *tick.Tick) bool {
	slow := listSlowStreams(t)
	if len(slow) == 0 || !c.replay.ReplayEnd.Less(t.To) || t.From == c.o.Split.At {
		return false
	}
	return !slices.ContainsFunc(slow, func(rel *catalog.Relation) bool { return t.NeedsAtOnce(rel.ID) })
}

// deferExpirations hands the expiration of each stream that is behind to the stream's background job (DeferredChanges), so that it is applied in
// order with the stream's rows. It returns the other expirations, which the caller applies at once.
func (c *Writer) deferExpirations(all []columnar.RelationChange) (others []columnar.RelationChange) {
	for _, change := range all {
		if i := slices.IndexFunc(c.unstarted, func(r *DeferredChanges) bool { return slices.Contains(r.relations, change.Relation) }); i >= 0 {
			c.unstarted[i].expirations = append(c.unstarted[i].expirations, change)
		} else {
			others = append(others, change)
		}
	}
	return others
}

// applyStreamsInBackground applies the rows, erasures and expirations of the deferred streams to the column store. Rows that come in parts are passed
// on to the views here. The other rows stay in r.tick.Deltas, and the caller passes them on.
func (c *Writer) applyStreamsInBackground(ctx context.Context, r *DeferredChanges) error {
	t := &r.tick
	if c.o.BeforeStep != nil && r.hasSlowStreams {
		c.o.BeforeStep(ctx, slices.Min(slices.Collect(maps.Keys(r.streams))))
	}
	if err := t.JoinStreams(); err != nil {
		return err
	}
	err := c.applyStreamParts(ctx, t, r.columns.Apply, func(stream delta.RelationID, deltas changes.Deltas) {
		r.streams[stream].TakePart(t.Catalog, &t.Moment, deltas)
	})
	if err != nil {
		return err
	}
	if err := c.eraseEvents(ctx, t); err != nil {
		return err
	}
	finish := r.columns.Finish
	// This tick is one append that creates a relation over an existing topic. Its rows must not become visible before they are saved, so they
	// are written without Finish.
	if r.isDeclared() {
		finish = r.columns.Apply
	}
	for id, progress := range r.streams {
		// progress advances the stream's watermark. The stream's rows and its expirations are then applied in one write.
		progress.Take(t.Catalog, &t.Moment, t.Deltas)
		last := []columnar.RelationChange{streamChange(t, id)}
		for _, change := range r.expirations {
			if change.Relation == id {
				last = append(last, change)
			}
		}
		if err := c.o.RetryColumnWrite(ctx, func() error { return finish(last...) }); err != nil {
			return err
		}
	}
	return nil
}

// streamChange returns the change that the rows in a tick's Deltas make to a stream in the column store.
func streamChange(t *tick.Tick, id delta.RelationID) columnar.RelationChange {
	rows := t.Deltas[id].Rows
	// The column store keeps the record, so it gets a reference of its own.
	if rows != nil {
		rows.Retain()
	}
	return columnar.RelationChange{Relation: id, Rows: rows, Appends: t.Appends[id], Time: t.Moment.Now.UnixMicro()}
}

// applyStreamParts reads the stream rows that did not fit in the tick's memory (t.Parts). For each part it calls note, which tracks the
// stream's watermark, then writes the part to the column store with apply, and passes it on to the views.
func (c *Writer) applyStreamParts(ctx context.Context, t *tick.Tick, apply func(...columnar.RelationChange) error, note func(delta.RelationID, changes.Deltas)) error {
	if t.Parts == nil {
		return nil
	}
	return t.Parts(ctx, func(stream delta.RelationID, deltas changes.Deltas) error {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		rows := deltas[stream]
		rows.From, rows.To = t.From, t.To
		deltas[stream] = rows
		note(stream, deltas)
		change := streamChange(&tick.Tick{Deltas: deltas, Moment: t.Moment}, stream)
		err := c.o.RetryColumnWrite(ctx, func() error { return apply(change) })
		if err != nil || !c.readers.IsRead(stream) {
			return err
		}
		return c.readers.PassOn(stream, deltas, 0)
	})
}
