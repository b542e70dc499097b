package apply

import (
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// A tick does not record the order of its changes, and a temporal join processes the changes of its table before its events. So a tick must
// end between an event and a later change of the table. This file finds the topics to which that rule applies.

// temporalTopics are the topics of the streams and tables that temporal joins and views with emit = 'on_window_close' read, also through
// other views. Their rows depend on whether an event came before or after a change of a table.
type temporalTopics struct {
	snap           *catalog.Snapshot
	events, tables map[log.TopicID]bool
	// merged are the streams behind a view that merges watermarks. Each append to them is a tick of its own.
	merged map[log.TopicID]bool
}

// refresh recomputes the topics if the catalog has changed.
func (t *temporalTopics) refresh(snap *catalog.Snapshot) {
	if t.snap == snap {
		return
	}
	*t = temporalTopics{snap: snap, events: map[log.TopicID]bool{}, tables: map[log.TopicID]bool{}, merged: map[log.TopicID]bool{}}
	for _, view := range snap.Timed() {
		if (view.Temporal || view.Final) && !view.Internal() {
			for _, in := range t.inputsOf(view) {
				t.add(in, in.OnlyAdds())
			}
		}
	}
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

// mergesWatermarks reports whether a view passes on late rows, with a watermark that depends on a view and another input. Within a tick,
// the rows of a view have no order among those of the other input.
func (t *temporalTopics) mergesWatermarks(view *catalog.Relation) bool {
	if view.Final || len(view.EventTimes) == 0 {
		return false
	}
	inputs := slices.DeleteFunc(t.inputsOf(view), func(in *catalog.Relation) bool { return !in.OnlyAdds() })
	return len(inputs) > 1 && slices.ContainsFunc(inputs, func(in *catalog.Relation) bool { return in.AppendOnly })
}

// add adds the topics behind an input of a temporal join. events says that the input's rows are events.
func (t *temporalTopics) add(rel *catalog.Relation, events bool) {
	for _, in := range t.snap.WithSources(rel) {
		for _, partials := range t.snap.PartialsOf(in) {
			t.addTable(partials)
		}
		if t.mergesWatermarks(in) {
			for _, source := range t.snap.WithSources(in) {
				if source.Kind == catalog.Stream {
					t.merged[source.Topic] = true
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
