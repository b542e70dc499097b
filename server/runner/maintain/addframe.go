package maintain

import (
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/view"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// This file hands a tick, the changes between two Positions of the log, to the scheduler. It creates two things for the tick's end. The
// frame is the scheduler's record, at which a view's step can end. The version is the snapshot of the catalog and the stores that queries
// and steps read. A view that is behind may take several ticks in one step, unless endGroupAfter makes the frame a boundary.

// advanceHeap moves the overall Position of the views' key-value store (the heap) to the end of the tick t, before any view has processed
// the tick.
func (c *source) advanceHeap(t *tick.Tick) error {
	o, s := c.o, c.o.scheduler
	if o.WithoutViews || !o.Views.Position().Less(t.To) {
		return nil
	}
	b, err := o.Views.Begin(t.To)
	if err != nil {
		return err
	}
	s.mu.Lock()
	b.SetComplete(s.findComplete())
	s.mu.Unlock()
	// The mark allows queries of views as of this Position. A view that turns out to have no rows for it says so later, in its own step.
	// Local and Exempt say that other members of the cluster may lack all views, or the listed views, at this Position.
	mark := heap.Mark{Local: o.Replicated && !t.Moment.Shared, Exempt: t.Orders.Exempt}
	// A single node that rebuilds its stores from the tables replays ticks without their changes, so their Positions get no mark.
	lacksChanges := !o.Replicated && o.Rebuild != tick.FromLog && !c.isReadable(t)
	if !lacksChanges {
		if err := b.Mark(mark); err != nil {
			b.Discard()
			return err
		}
	}
	return b.Commit()
}

// addFrame adds the tick t and its version to the schedule, and starts the steps that can then run. wanted has tasks that must take a step
// for the tick even if their inputs are unchanged, and defined has the tasks whose view definitions it changes. addFrame returns a counted
// reference to the version, or nil if the tick has none.
func (c *source) addFrame(t *tick.Tick, wanted, defined []*task) (tickVersion versionRef, err error) {
	s := c.o.scheduler
	f, changed := c.newFrame(t), c.listChanged(t)
	v, err := c.newVersion(t, len(defined) > 0)
	if err != nil {
		return nil, err
	}
	var unused []versionRef
	defer func() { release(unused...) }()
	s.mu.Lock()
	defer s.mu.Unlock()
	f.records, f.Ordered = s.mu.newest.records+t.Records, s.mu.newest.Ordered
	if len(defined) > 0 {
		f.Ordered = s.findOrdered(t.Catalog)
	}
	s.advance(f, changed, s.appendDueTasks(wanted, f, t))
	s.noteExpiredInputs(f)
	s.mu.plan.MarkPending(c.pending.deferred)
	s.linger(t.Records)
	if v != nil {
		previous, err := s.addVersion(v, f.Past)
		if err != nil {
			return nil, errors.Join(err, v.Discard())
		}
		unused = append(unused, previous)
		tickVersion = s.mu.newestVersion.Retain()
	}
	c.pinForFills(f, defined)
	c.endGroupAfter(f, t)
	unused = append(unused, s.forgetPassed()...)
	s.dispatch()
	return tickVersion, nil
}

func (c *source) newFrame(t *tick.Tick) *frame {
	f := &frame{hasCommits: t.Span.Commits, group: c.group}
	f.Frame = view.Frame{At: t.To, Catalog: t.Catalog, Moment: t.Moment, Orders: t.Orders, Expirations: c.pending.expirations, Merged: t.Merged,
		Past: !c.isReadable(t), Arrival: c.time.arrival}
	f.Moment.Appends = nil // The views read the appends from the changes.Buffer, which limits their memory.
	if t.OnlyErases {
		f.Erasures = t.Erasures
	}
	return f
}

// listChanged returns the relations whose readers must take a step for the tick t.
func (c *source) listChanged(t *tick.Tick) []delta.RelationID {
	changed := append(c.pending.changed, c.pending.deferred...)
	// A relation whose rows expire counts as changed, because a view without an incremental form must then run its query again.
	for id := range t.Orders.Expire {
		changed = append(changed, id)
	}
	for _, a := range t.Moment.Appends {
		// The start or the end of a Kafka transaction brings no rows, but affects the stream's watermark.
		if a.Txn != 0 {
			changed = append(changed, a.Relation)
		}
	}
	return changed
}

// appendDueTasks appends to tasks those that need a step for the tick t because time has passed. The tick may expire a view's rows, or its
// records of rows on which its query has failed (Faults), or it may reach the time of the view's alarm. The caller holds the mutex, as for
// the two methods below.
func (s *scheduler) appendDueTasks(tasks []*task, f *frame, t *tick.Tick) []*task {
	for _, e := range f.Expirations {
		if k := s.mu.byID[e.Relation]; k != nil {
			tasks = append(tasks, k)
		}
	}
	for id := range t.Orders.Faults {
		if k := s.mu.byID[id]; k != nil {
			tasks = append(tasks, k)
		}
	}
	return s.mu.alarms.appendDue(tasks, &t.Moment)
}

// pinForFills keeps the version at f open for the tasks that may have to compute their views from it. defined has the tasks of new and
// replaced views.
func (c *source) pinForFills(f *frame, defined []*task) {
	s := c.o.scheduler
	// After a start, any view may have lost its state. It must be computed at the first tick after its stored rows, or it would never
	// emit the results of the events in between. Its stored rows may include the first readable tick, so the second is kept too.
	if !f.Past && c.readableTicks < 2 {
		c.readableTicks++
		defined = append(defined, slices.Collect(s.eachAwake)...)
	}
	for _, k := range defined {
		k.pin(f, s.mu.newestVersion)
	}
}

// endGroupAfter makes f a boundary if the views must not take the tick t in one step with the next tick. A task that is exempt from the
// boundary may do so nevertheless.
func (c *source) endGroupAfter(f *frame, t *tick.Tick) {
	s := c.o.scheduler
	beginsInReplay := !c.o.ReplayEnd.Less(t.From)
	standsAlone := !t.Span.IsMergeable || beginsInReplay
	// EndsMerge says that the applier had to end the tick here, as at a shared cut, where all members of a cluster end a tick.
	if !standsAlone && !t.Span.EndsMerge {
		// A step applies only the expirations of its last tick, so the views whose rows expire must end a step here.
		if len(f.Expirations) > 0 {
			s.endGroup()
			f.exemptTasks = s.findUnconcernedTasks(s.isSlowNow)
		}
		return
	}
	var exemptTasks []*task
	// In a replay no task is exempt. A view's stored rows may be at exactly this Position, and a step must not begin before them and end after.
	if c.o.ReplayEnd.Less(t.To) {
		exemptTasks = s.findExemptTasks(t.Orders.Exempt)
		// Nobody reads a backfill, so it needs no step that ends at a shared cut.
		if t.Span.IsMergeable {
			exemptTasks = append(exemptTasks, s.findUnconcernedTasks((*task).isBackfill)...)
		}
	}
	isCut := t.Span.EndsMerge || t.Moment.Shared
	s.pinForQueries(isCut, exemptTasks)
	s.endGroup()
	f.exemptTasks = exemptTasks
	c.group = group{}
}

// newVersion creates the snapshot of the database (the version) for the tick t, and takes ownership of t.Tables. The caller adds the
// other stores. It returns nil if the relations cannot be read at t, as in a replay while some store is ahead. The exception is a tick
// that defines views (defines), whose past is reconstructed from undo records: see view/replay.go.
func (c *source) newVersion(t *tick.Tick, defines bool) (*version.Version, error) {
	o := c.o
	v := &version.Version{At: t.To, Time: t.Moment.Now, Catalog: t.Catalog, Tables: t.Tables, Replicated: o.Replicated}
	// Only a replay of all changes (FromLog) computes a view in the tick of its definition. Any other start computes all views from the
	// tables' stored rows, once the replay has ended.
	hasPast := defines && o.Rebuild == tick.FromLog && !t.To.Less(o.Tables.UndoFloor()) && !t.To.Less(o.Views.UndoFloor())
	if !c.isReadable(t) && !hasPast {
		return nil, nil
	}
	// The tick normally brings its own snapshot of the tables. Otherwise the tables' store is ahead, and is read through its undo records.
	if t.Tables != nil {
		t.Tables = nil
		return v, nil
	}
	now, err := o.Tables.Snapshot()
	if err != nil {
		return nil, err
	}
	if v.Tables, err = now.AsOf(t.To); err != nil {
		return nil, errors.Join(err, now.Close())
	}
	v.Own(now)
	return v, nil
}
