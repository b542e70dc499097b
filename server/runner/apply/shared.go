package apply

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Each member of a cluster groups the log's appends into ticks by its own timing, but the rows of some views depend on where a tick ends.
// This file finds the appends at which every member must end a tick, and reads the decisions that the leader has recorded in them.

// commonEnds finds the appends at which all members of a cluster must end a tick, so that their views agree. There are three kinds:
//
//   - A shared cut, which is a record that the leader appends to catalog.TimeTopic for that purpose.
//   - An append to a view's trigger. A trigger is a stream whose events make the view emit rows that are never revised, and that depend on the
//     view's other inputs or on the clock.
//   - An append to the table of the shards' partial results, if a view treats each row inserted there as an event.
type commonEnds struct {
	snap        *catalog.Snapshot
	followsCuts bool
	topics      map[log.TopicID]bool
	// triggers caches the result of triggersOf, which compiles the view.
	triggers map[*catalog.Relation][]delta.RelationID
}

// refresh recomputes c.topics, the topics whose appends end a tick, if the catalog has changed. followsCuts says that the node is a member
// of a cluster, or replays the log of one.
func (c *commonEnds) refresh(o *tick.Options, followsCuts bool) {
	snap := o.Catalog.Current()
	if c.snap == snap && c.followsCuts == followsCuts {
		return
	}
	known := c.triggers
	*c = commonEnds{snap: snap, followsCuts: followsCuts, topics: map[log.TopicID]bool{}, triggers: map[*catalog.Relation][]delta.RelationID{}}
	// Any other node needs these topics only if its database has partial results of shards.
	if !followsCuts && !hasPartials(snap) {
		return
	}
	if t, ok := o.Log.Topic(catalog.TimeTopic); ok {
		c.topics[t.ID] = true
	}
	for _, view := range snap.WithInternal() {
		// This view treats each inserted partial result as an event, which a later delete in the same tick would cancel.
		if partials, ok := snap.Partials(); ok && view.Staged() && view.Stage.Streams {
			c.topics[partials.Topic] = true
		}
		// Only a view with emit = 'on_window_close' (Final) or a temporal join has triggers, and they matter only in a cluster.
		dependsOnOrder := view.Final || view.Temporal
		if !dependsOnOrder || o.WithoutViews || !followsCuts {
			continue
		}
		streams, ok := known[view]
		if !ok {
			streams = triggersOf(o, view, snap)
		}
		c.triggers[view] = streams
		// A trigger may itself be a view, so the topics are those of the tables and streams from which it is computed.
		for _, id := range streams {
			if in, ok := snap.ByID(id); ok {
				for _, source := range snap.WithSources(in) {
					if source.Kind != catalog.MaterializedView && source.Kind != catalog.View {
						c.topics[source.Topic] = true
					}
				}
			}
		}
	}
}

// triggersOf compiles a view, and returns the streams whose events make it emit final rows (ivm.Program.Triggers). It returns none for a view
// that does not compile, because that view does not run either.
func triggersOf(o *tick.Options, view *catalog.Relation, snap *catalog.Snapshot) []delta.RelationID {
	if p := compileIfValid(o, view, snap); p != nil {
		return p.Triggers()
	}
	return nil
}

// compileIfValid compiles a view in order to inspect its program. It returns nil if the view does not compile.
func compileIfValid(o *tick.Options, view *catalog.Relation, snap *catalog.Snapshot) (program *ivm.Program) {
	_ = errs.Guard(func() error {
		// The program is never run, so the callback that would execute its query does nothing. Guard turns a panic into an error.
		p, err := o.Compile(view, snap, func(context.Context, plan.Node, log.Position, func(row.Row) error) error { return nil })
		if err == nil {
			program = p
		}
		return err
	})
	return program
}

// noteCut records in t whether its last append is a shared cut, at which all members of a cluster end a tick, and the decisions that the
// leader has recorded there.
//
// In a cluster, the passing of time alone closes windows only at shared cuts. A single node that replays a cluster's log, as after a restore,
// must close them at the same Positions. It therefore acts as a member for the whole term of each leader that has appended a cut.
func (a *Applier) noteCut(t *tick.Tick, last *log.Entry) (err error) {
	orders := a.ordersOf(last)
	if orders.Start {
		a.isClusterLog = a.hasLaterCut(last.Position)
	}
	a.isClusterLog = a.isClusterLog || orders.InCluster
	t.Moment.Replicated = a.o.Replicated || a.isClusterLog
	if !t.Moment.Replicated {
		return a.noteAnnouncements(t, last)
	}
	// A shared cut is a record of the time topic, a change of the catalog, the end of a log that never grows, or a Position from which a
	// publication resumes.
	endsFrozenLog := a.o.Frozen && last.Position == a.o.Log.End()
	t.Moment.Shared = endsFrozenLog || a.hasPublishedView(last.Position)
	for _, b := range last.Batches {
		switch b.Partition.Topic {
		case log.CatalogTopicID:
			t.Moment.Shared = true
		case a.timeTopic:
			t.Moment.Shared = true
			t.Orders, err = tick.ReadOrders(b.Batch)
			t.Moment.Announcements = t.Orders.Announcements
		}
	}
	return err
}

// hasLaterCut reports whether a replay on a single node will meet a cut of a cluster after the Position at, before the next start of a server.
// The appends in between were then written by that cluster too. If the time topic cannot be read, the replay learns that only at the cut.
func (a *Applier) hasLaterCut(at log.Position) bool {
	topic, ok := a.o.Log.Topic(catalog.TimeTopic)
	if !ok || a.o.Replicated || !at.Less(a.replayEnd) {
		return false
	}
	p := log.Partition{Topic: topic.ID}
	offset, err := a.o.Log.EndAt(p, at)
	for err == nil {
		var batches []byte
		batches, err = a.o.Log.Read(context.Background(), p, offset, log.ReadLimit{MaxBytes: 64 << 10, IncludeDeleted: true})
		before := offset
		for b, damage := range record.Batches(batches) {
			if damage != nil {
				return false
			}
			if orders, _ := tick.ReadOrders(b.Bytes); orders.Start || orders.InCluster {
				return !orders.Start
			}
			offset = b.LastOffset() + 1
		}
		if offset <= before {
			break
		}
	}
	return false
}

// hasPublishedView reports whether a publication resumes sending a view's changes from the Position at, and that Position precedes the last
// restore from a backup. All members of a cluster must then compute their views at that Position. The backup may come from a single node,
// which computes its views at every tick. The windows that the passing of time closed at that Position must close there again, or their rows
// would be sent twice.
func (a *Applier) hasPublishedView(at log.Position) bool {
	if forks := a.loadForks(); len(forks) == 0 || at.Sequence > forks[len(forks)-1].At.After {
		return false
	}
	snap := a.o.Catalog.Current()
	return len(snap.Members(func(m *catalog.Member) bool {
		rel, ok := snap.ByID(m.Relation)
		return ok && rel.Kind == catalog.MaterializedView && slices.Contains(a.o.ResumePositions[m.ID], at)
	})) > 0
}

// ordersOf returns the leader's decisions in an append to catalog.TimeTopic, such as which rows expire. It returns empty Orders for any other
// append.
func (a *Applier) ordersOf(e *log.Entry) (orders tick.Orders) {
	if a.timeTopic.IsZero() {
		topic, _ := a.o.Log.Topic(catalog.TimeTopic)
		a.timeTopic = topic.ID
	}
	if len(e.Batches) == 1 && e.Batches[0].Partition.Topic == a.timeTopic {
		orders, _ = tick.ReadOrders(e.Batches[0].Batch) // noteCut reports invalid orders
	}
	return orders
}

func hasPartials(snap *catalog.Snapshot) bool {
	_, ok := snap.Partials()
	return ok
}

// noteAnnouncements copies to t the watermarks that the tick's last append announces for views over sharded streams. It is called on a node
// outside a cluster, because that node's views may have been defined in a sharded database.
func (a *Applier) noteAnnouncements(t *tick.Tick, last *log.Entry) error {
	for _, b := range last.Batches {
		if b.Partition.Topic == a.timeTopic && a.common.topics[a.timeTopic] {
			orders, err := tick.ReadOrders(b.Batch)
			t.Moment.Announcements = orders.Announcements
			return err
		}
	}
	return nil
}
