package apply

import (
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// A temporal join joins each event with a table as it was when the event arrived. A tick does not record the order of its changes, and the
// join processes the changes of its table before its events. So a tick must end between an event and a later change of the table. This file
// finds the topics to which that rule applies.
//
// An input supplies events if it is a stream or an append-only materialized view, which Relation.OnlyAdds reports. Every other input counts as
// a table. The field Relation.AppendOnly is set only for such a view, not for a stream.

// temporalTopics are the topics whose order of appends matters to some view. They belong to the streams and tables that are read, directly or
// through other views, by temporal joins and by views with emit = 'on_window_close'. The rows of those views depend on whether an event came
// before or after a change of a table.
type temporalTopics struct {
	snap *catalog.Snapshot
	// events are the topics from which the events come, and tables those from which the joined tables are computed.
	events, tables map[log.TopicID]bool
	// alone are the topics to which each append is a tick of its own. They feed a view that combines the watermarks of several inputs
	// (mergesWatermarks), or a temporal join whose result depends on the time (addTimedJoin).
	alone map[log.TopicID]bool
	// readsClock caches whether a view's query uses now(), because the view must be compiled to find that out.
	readsClock map[*catalog.Relation]bool
	// leastRetention is the shortest retention of an append-only view, or 0 if none has one.
	leastRetention time.Duration
}

// refresh recomputes the topics if the catalog has changed.
func (t *temporalTopics) refresh(o *tick.Options) {
	snap := o.Catalog.Current()
	if t.snap == snap {
		return
	}
	known := t.readsClock
	*t = temporalTopics{snap: snap, events: map[log.TopicID]bool{}, tables: map[log.TopicID]bool{}, alone: map[log.TopicID]bool{},
		readsClock: map[*catalog.Relation]bool{}}
	for _, view := range snap.Timed() {
		if view.AppendOnly && view.Retention > 0 && (t.leastRetention == 0 || view.Retention < t.leastRetention) {
			t.leastRetention = view.Retention
		}
		// Final is set for a view with emit = 'on_window_close'. An internal view is one that each shard computes for another view.
		if (view.Temporal || view.Final) && !view.Internal() {
			for _, in := range t.inputsOf(view) {
				t.add(in, in.OnlyAdds())
			}
		}
		if view.Temporal && !view.Internal() && !o.WithoutViews {
			t.addTimedJoin(view, func(view *catalog.Relation) bool { return t.usesNow(o, view, known) })
		}
	}
}

// addTimedJoin adds to t.alone the topics of a temporal join whose result would otherwise depend on the times at which ticks end. That is so
// if the passing of time alone may change the join or a view from which it is computed.
func (t *temporalTopics) addTimedJoin(join *catalog.Relation, usesNow func(*catalog.Relation) bool) {
	changesWithTime := func(rel *catalog.Relation) bool {
		isExpiringTier := rel.Expires() && !rel.OnlyAdds() // The rows of other relations expire by an order in the log.
		return rel.Kind == catalog.MaterializedView && (isExpiringTier || rel.Final || usesNow(rel))
	}
	isTimed := func(rel *catalog.Relation) bool { return slices.ContainsFunc(t.snap.WithSources(rel), changesWithTime) }
	if !isTimed(join) {
		return
	}
	own := temporalTopics{snap: t.snap, events: map[log.TopicID]bool{}, tables: map[log.TopicID]bool{}, alone: t.alone}
	readsTime := usesNow(join)
	for _, in := range t.inputsOf(join) {
		own.add(in, in.OnlyAdds())
		readsTime = readsTime || !in.OnlyAdds() && isTimed(in)
	}
	// Time may release rows, such as a window that an idle timeout closes. They must not see the changes of a table that follow.
	maps.Copy(t.alone, own.tables)
	if readsTime { // Each event must see now(), and the views that it looks up, as of its own time.
		maps.Copy(t.alone, own.events)
	}
}

// usesNow reports whether a view's query uses now(). The map known is t.readsClock from before the catalog changed.
func (t *temporalTopics) usesNow(o *tick.Options, view *catalog.Relation, known map[*catalog.Relation]bool) bool {
	reads, ok := known[view]
	if !ok {
		p := compileIfValid(o, view, t.snap)
		reads = p != nil && p.ReadsClock()
	}
	t.readsClock[view] = reads
	return reads
}

// inputsOf returns the stored relations that a view reads, directly or through plain views.
func (t *temporalTopics) inputsOf(view *catalog.Relation) (inputs []*catalog.Relation) {
	for _, id := range view.DependsOn {
		if in, ok := t.snap.ByID(id); ok && in.Kind == catalog.View {
			inputs = append(inputs, t.inputsOf(in)...)
		} else if ok {
			inputs = append(inputs, in)
		}
	}
	return inputs
}

// mergesWatermarks reports whether a view's watermark combines the watermarks of several append-only inputs, at least one of which is a
// materialized view. Within a tick, the rows of that materialized view have no order relative to the rows of the other inputs. Which rows are
// late would therefore depend on where ticks end. A view with emit = 'on_window_close' does not count, because it passes on no late rows.
func (t *temporalTopics) mergesWatermarks(view *catalog.Relation) bool {
	if view.Final || len(view.EventTimes) == 0 {
		return false
	}
	eventInputs := slices.DeleteFunc(t.inputsOf(view), func(in *catalog.Relation) bool { return !in.OnlyAdds() })
	isAppendOnlyView := func(in *catalog.Relation) bool { return in.AppendOnly }
	return len(eventInputs) > 1 && slices.ContainsFunc(eventInputs, isAppendOnlyView)
}

// add records the topics of rel, an input of a view, and of all relations from which rel is computed. The parameter events says that the rows
// of rel are events. Otherwise rel counts as a joined table, and so do the streams from which it is computed.
func (t *temporalTopics) add(rel *catalog.Relation, events bool) {
	for _, in := range t.snap.WithSources(rel) {
		for _, partials := range t.snap.PartialsOf(in) { // A view over sharded streams reads the shards' results from these tables.
			t.addTable(partials)
		}
		if t.mergesWatermarks(in) {
			for _, source := range t.snap.WithSources(in) {
				if source.Kind == catalog.Stream {
					t.alone[source.Topic] = true
				}
			}
		}
		if events && in.Kind == catalog.Stream {
			t.events[in.Topic] = true
		} else if in.Kind == catalog.Stream {
			t.tables[in.Topic] = true
		} else {
			t.addTable(in)
		}
	}
}

// addTable adds the topic of a table, and those of the tables that it references. It ignores any other kind of relation.
func (t *temporalTopics) addTable(rel *catalog.Relation) {
	if rel.Kind != catalog.Table || t.tables[rel.Topic] {
		return
	}
	t.tables[rel.Topic] = true
	for _, fk := range rel.ForeignKeys { // a record of the referenced table may cascade to this table
		if parent, ok := t.snap.ByID(fk.Table); ok {
			t.addTable(parent)
		}
	}
}

// writesAnyOf reports whether records of one of the topics may take effect with an append.
func writesAnyOf(e *log.Entry, topics map[log.TopicID]bool) bool {
	if len(topics) == 0 {
		return false
	}
	for i := range e.Batches {
		if topics[e.Batches[i].Partition.Topic] {
			return true
		}
	}
	for _, r := range e.Commits {
		if topics[r.Partition.Topic] {
			return true
		}
	}
	return false
}
