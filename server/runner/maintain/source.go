package maintain

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/server/runner/columnwriter"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/server/runner/view"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// This file is the event loop that feeds the materialized views. Its input is ticks: a tick has the changes of all relations between two
// Positions of the log. For each tick the loop updates the column store, hands the changes to the tasks (one for each view), and gives the
// scheduler a frame, the record of the tick's end. It then publishes a version, which is the catalog and the stores at that Position as
// queries read them. Between ticks the loop advances checkpoints and serves requests from other goroutines.

// source applies the ticks to the column store, passes their changes on to the tasks, and publishes a version for each. It belongs to the
// goroutine that runs Views.Follow, and goes on to the next tick without waiting for the views' steps, unless their backlog is full or a
// checkpoint must be completed first.
type source struct {
	o *options
	// pos, catalog and moment are those of the last tick.
	pos     log.Position
	catalog *catalog.Snapshot
	moment  ivm.Moment
	// failed is the error that has interrupted a tick, or nil. isReplaying is set until the source has reached the Position at which the log
	// ended at Open.
	failed      error
	isReplaying atomic.Bool
	// readableTicks counts, up to 2, the ticks since the start at which all relations can be read. addFrame keeps the versions of these ticks
	// open for views that have lost their state.
	readableTicks int
	// pending is what the tick in progress gives the tasks.
	pending pendingFrame
	group   group
	columns *columnwriter.Writer
	// bufferFullSince is when the changes.Buffer became full or last freed something. It is zero while the Buffer has room.
	bufferFullSince time.Time

	time        timekeeping
	cuts        sharedCutState
	checkpoints checkpoints
	reclaimable reclaimableSpace
	// checks are the versions that are kept for DigestsAt, oldest first.
	checks []check
	// isClosed is set by close, after the last step. closed are the tasks that still had a view then, which the last checkpoint saves.
	closed   []*task
	isClosed bool
}

// pendingFrame collects what the tick in progress gives the views, until addFrame passes it to the scheduler.
type pendingFrame struct {
	delivery
	// deferred are the tables and streams whose changes are delivered in the background.
	deferred    []delta.RelationID
	expirations []columnar.RelationChange
}

func newSource(o *options, start log.Position) *source {
	c := &source{o: o, pos: start, catalog: o.Catalog.Current()}
	c.columns = columnwriter.New(&o.Options, o.Replay, &c.pending, func() *ivm.StreamTracker { return c.time.streams })
	c.checkpoints = checkpoints{at: start, isRequired: o.Rebuild != tick.FromLog}
	c.isReplaying.Store(start.Less(o.ReplayEnd))
	c.listExpiring()
	return c
}

// longReplay is the longest replay that the next start may have to repeat. After a longer replay a checkpoint is
// written, so that a process that is killed again and again does not take longer to start each time.
const longReplay = 250 * time.Millisecond

// Follow runs the source and the tasks. It applies ticks until EndOfTicks is called, ctx ends, or an error occurs that concerns all views.
func (r *Views) Follow(ctx context.Context) error {
	c, s := r.source, r.o.scheduler
	s.start()
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	watching.Go(func() { r.awaitRecovery(ctx) })
	err := r.follow(ctx)
	cancel()
	_ = workers.WaitAll(context.Background(), c.columns.Background()) // A failure has stopped the scheduler.
	if s.ctx.Err() != nil {
		err = context.Cause(s.ctx)
	}
	if c.failed == nil && err != nil {
		c.failed = err
	}
	return err
}

// awaitRecovery closes r.recovered once all views have reached the end of the replay, and asks for a checkpoint if that took long.
func (r *Views) awaitRecovery(ctx context.Context) {
	began, replays := r.o.Clock.Now(), r.start.Less(r.o.ReplayEnd)
	complete, err := r.o.Versions.Acquire(ctx, r.o.ReplayEnd)
	if err != nil {
		return
	}
	release(complete)
	close(r.recovered)
	r.o.requestCheckpointIf(replays && r.o.Clock.Now().Sub(began) > longReplay)
}

// follow is the source's event loop. It takes no tick while the views' backlog is too large: see awaitsRoom.
func (r *Views) follow(ctx context.Context) error {
	c := r.source
	timer := time.NewTicker(r.o.CheckpointInterval)
	defer timer.Stop()
	heartbeats := time.NewTicker(heartbeatInterval)
	defer heartbeats.Stop()
	cut := time.NewTimer(cutEvery)
	defer cut.Stop()
	for {
		var err error
		var poll <-chan time.Time
		ticks, freed := r.queue.ticks, r.awaitsRoom()
		if freed != nil {
			ticks, poll = nil, time.After(queuePoll)
			c.checkpoints.lastRecord = time.Now()
		}
		select {
		case t, ok := <-ticks:
			if !ok {
				return nil
			}
			r.queue.noteTaken(t)
			err = c.applyTick(ctx, t)
		case <-freed:
			c.bufferFullSince = time.Time{}
		case <-poll:
		case <-c.checkpoints.phaseEnded():
			err = c.o.IgnoreShortage(c.continueCheckpoint())
		case request := <-r.requests:
			request(ctx)
		case <-r.o.wantsCheckpoint:
			c.checkpoints.isWanted = true
		case <-heartbeats.C:
			c.sendHeartbeat(ctx)
			c.endChecks(maxChecks)
		case <-cut.C:
		case <-timer.C:
			c.moveWindow(r.HistoryStart())
			c.checkpoints.isWanted = true
		case <-ctx.Done():
			return nil
		}
		if wait := c.appendCutIfDue(ctx); wait > 0 {
			cut.Reset(wait)
		}
		if err == nil && c.isCheckpointDue() {
			err = c.o.IgnoreShortage(c.beginCheckpoint())
		}
		if err != nil {
			return err
		}
	}
}

// applyTick applies a tick, unless the source has already passed it.
func (c *source) applyTick(ctx context.Context, t *tick.Tick) error {
	defer t.Release()
	if !c.pos.Less(t.To) {
		return nil
	}
	if err := c.awaitSaved(t); err != nil {
		return err
	}
	size := tickBytes(t)
	c.noteReclaimable(t)
	if readsExistingTopic := t.Declared || t.Deferred != nil && t.Deferred.Declared; readsExistingTopic {
		c.checkpoints.isWanted = true
	}
	jobs, err := c.columns.Divide(ctx, t)
	if err != nil {
		return err
	}
	var deferred []delta.RelationID
	for _, job := range jobs {
		deferred = append(deferred, job.Relations()...)
	}
	tickVersion, err := c.advance(ctx, t, size, deferred)
	if err != nil {
		for _, job := range jobs {
			job.End(err)
		}
		return err
	}
	defer release(tickVersion)
	for _, job := range jobs {
		c.startDeferred(ctx, job)
	}
	c.o.Changes.RemoveFiles()
	c.pos = t.To
	c.isReplaying.Store(c.pos.Less(c.o.ReplayEnd))
	c.o.UnsavedRecords.Add(t.Records)
	if t.Records > 0 {
		c.checkpoints.lastRecord = time.Now()
	}
	c.cuts.noteTick(t)
	return c.publishTick(t, tickVersion)
}

// advance brings the stores and the schedule to the end of a tick, apart from the relations in deferred, which follow in the background. It
// returns a counted reference to the tick's version, or nil if the tick has none.
func (c *source) advance(ctx context.Context, t *tick.Tick, size int64, deferred []delta.RelationID) (versionRef, error) {
	s := c.o.scheduler
	c.noteArrival(ctx, t)
	if err := c.advanceHeap(t); err != nil {
		return nil, err
	}
	if err := c.splitShard(ctx, t); err != nil {
		return nil, err
	}
	var wanted, defined []*task
	s.mu.Lock()
	c.addToGroup(t, size)
	c.pending = pendingFrame{delivery: delivery{o: c.o, number: s.mu.plan.Newest() + 1}, deferred: deferred}
	if len(t.Changed) > 0 {
		wanted, defined = s.redefine(t, c.catalog)
	}
	s.mu.Unlock()
	c.catalog, c.moment = t.Catalog, t.Moment
	if len(t.Changed) > 0 {
		c.noteDefinitions(t)
	}
	if err := c.applyChanges(ctx, t); err != nil {
		return nil, err
	}
	c.trackStreams(t)
	return c.addFrame(t, wanted, defined)
}

// noteDefinitions is called for a tick that changes the catalog. It asks for a checkpoint if a relation's Timing has changed, and updates the
// list of relations whose rows expire.
func (c *source) noteDefinitions(t *tick.Tick) {
	for _, d := range t.Changed {
		if d.Before != nil && d.After != nil && d.Before.Timing != d.After.Timing {
			c.checkpoints.isWanted = true
		}
	}
	c.listExpiring()
}

// advanceHeap moves the heap of views to the end of a tick, which no view has taken yet. It also writes a heap.Mark, which records that views
// may be read as of that Position.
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
	// A view that cannot be computed at the tick records that itself. A rebuild from the tables has ticks that lack changes.
	if o.Replicated || o.Rebuild == tick.FromLog || c.isReadable(t) {
		if err := b.Mark(heap.Mark{Local: o.Replicated && !t.Moment.Shared, Exempt: t.Orders.Exempt}); err != nil {
			b.Discard()
			return err
		}
	}
	return b.Commit()
}

// isReadable reports whether all relations can be read as of the end of a tick. During a replay they cannot while some store is ahead.
func (c *source) isReadable(t *tick.Tick) bool {
	return t.Tables != nil && !t.To.Less(c.o.StoresAlignedAt)
}

// applyChanges applies the changes of the tables and streams to the column store, and passes them on.
func (c *source) applyChanges(ctx context.Context, t *tick.Tick) error {
	if len(t.Moment.Appends) > 0 && c.pending.IsRead(view.Arrivals) {
		if err := c.o.Changes.Add(view.Arrivals, changes.Chunk{Tick: c.pending.number, Arrivals: t.Moment.Appends}, nil); err != nil {
			return err
		}
	}
	return c.columns.Apply(ctx, t, c.passViewExpirations(orderedExpirations(t)))
}

// addFrame adds a tick and its version to the schedule, and starts the steps that it allows. wanted are tasks that must take the tick, and
// defined those whose definitions it changes. It returns a counted reference to the tick's version, or nil if the tick has none.
func (c *source) addFrame(t *tick.Tick, wanted, defined []*task) (tickVersion versionRef, err error) {
	o, s := c.o, c.o.scheduler
	f := &frame{hasCommits: t.Span.Commits, group: c.group}
	f.Frame = view.Frame{At: t.To, Catalog: t.Catalog, Moment: t.Moment, Orders: t.Orders, Expirations: c.pending.expirations, Merged: t.Merged,
		Past: !c.isReadable(t), Arrival: c.time.arrival}
	f.Moment.Appends = nil
	if t.OnlyErases {
		f.Erasures = t.Erasures
	}
	v, err := c.newVersion(t, len(defined) > 0)
	if err != nil {
		return nil, err
	}
	changed := append(c.pending.changed, c.pending.deferred...)
	for id := range t.Orders.Expire { // a view without an incremental form sees the expiration
		changed = append(changed, id)
	}
	for _, a := range t.Moment.Appends {
		if a.Txn != 0 { // The begin or end of a Kafka transaction brings no rows, but concerns the stream's watermark.
			changed = append(changed, a.Relation)
		}
	}
	var unused []versionRef
	defer func() { release(unused...) }()
	s.mu.Lock()
	defer s.mu.Unlock()
	f.records, f.Ordered = s.mu.newest.records+t.Records, s.mu.newest.Ordered
	if len(defined) > 0 {
		f.Ordered = s.findOrdered(t.Catalog)
	}
	for _, e := range f.Expirations {
		if k := s.mu.byID[e.Relation]; k != nil {
			wanted = append(wanted, k)
		}
	}
	for id := range t.Orders.Faults {
		if k := s.mu.byID[id]; k != nil {
			wanted = append(wanted, k)
		}
	}
	wanted = s.mu.alarms.appendDue(wanted, &t.Moment)
	s.advance(f, changed, wanted)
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
	// Keep open, for all tasks that are behind, the versions of the first two ticks at which all relations can be read. A view that has lost
	// its state must be computed as early as possible, because it may assume that the results of all earlier events are stored. One tick is
	// not enough, because at the first the view may have nothing to write.
	if !f.Past && c.readableTicks < 2 {
		c.readableTicks++
		defined = append(defined, slices.Collect(s.eachAwake)...)
	}
	for _, k := range defined {
		k.pin(f, s.mu.newestVersion)
	}
	beginsInReplay := !o.ReplayEnd.Less(t.From)
	if t.Span.EndsMerge || !t.Span.IsMergeable || beginsInReplay { // No step may merge this tick with the next.
		var exemptTasks []*task
		if o.ReplayEnd.Less(t.To) { // In a replay the view may have its stored rows at the cut.
			exemptTasks = s.findExemptTasks(t.Orders.Exempt)
		}
		s.pinForQueries(t.Span.EndsMerge || t.Moment.Shared, exemptTasks)
		s.endGroup()
		f.exemptTasks = exemptTasks
		c.group = group{}
	} else if len(f.Expirations) > 0 {
		s.endGroup()
		f.exemptTasks = s.findUnconcernedTasks()
	}
	unused = append(unused, s.forgetPassed()...)
	s.dispatch()
	return tickVersion, nil
}

// newVersion returns the version of a tick without its Stores, or nil, and takes over the tick's Tables. In a replay, a tick that some store
// is ahead of gets a version only if it defines views: see view/replay.go.
func (c *source) newVersion(t *tick.Tick, defines bool) (*version.Version, error) {
	o := c.o
	v := &version.Version{At: t.To, Time: t.Moment.Now, Catalog: t.Catalog, Tables: t.Tables, Replicated: o.Replicated}
	// A rebuild from the tables may skip their changes, so it computes the views at its end instead. It has no view that depends on its past.
	hasPast := defines && o.Rebuild == tick.FromLog && !t.To.Less(o.Tables.UndoFloor()) && !t.To.Less(o.Views.UndoFloor())
	if !c.isReadable(t) && !hasPast {
		return nil, nil
	}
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

// publishTick publishes the version of a tick. It first makes durable whatever a replay could not repeat.
func (c *source) publishTick(t *tick.Tick, tickVersion versionRef) error {
	o := c.o
	for _, e := range t.Erasures {
		o.Versions.Withdraw(e.Views...)
	}
	isReadable := tickVersion != nil && !t.To.Less(o.StoresAlignedAt) && !t.To.Less(o.TablesAt)
	// Without a checkpoint, a restart would have to copy the parent shard again.
	if isFirstAfterSplit := t.From == o.Split.At && !t.From.IsZero(); isFirstAfterSplit {
		c.checkpoints.isRequired = true
	}
	if t.Declared {
		if err := c.o.IgnoreShortage(errors.Join(o.Tables.Flush(), o.Columnar.Flush())); err != nil {
			return err
		}
	}
	if isReadable && c.checkpoints.isRequired && o.Split.Until.Less(t.To) {
		c.checkpoints.isRequired = false
		if err := c.o.IgnoreShortage(c.checkpoint()); err != nil {
			return err
		}
	}
	if isInReplay := t.To.Less(o.ReplayEnd); isInReplay || !isReadable {
		return nil
	}
	if t.To == o.TablesAt && !o.MayFollow() { // A node that writes the log appends an event at its start, and publishes that tick first.
		return nil
	}
	if t.Orders.Check {
		c.checks = append(c.checks, check{tickVersion.Retain(), time.Now().Add(checkRetention)})
		c.endChecks(maxChecks)
	}
	return c.publish(tickVersion, t.Orders.Exempt)
}

func (c *source) publish(tickVersion versionRef, exempt []delta.RelationID) error {
	if c.o.Versions.Empty() && !c.o.WithoutViews {
		c.o.Store.DropOrphanedMirrors(c.catalog)
	}
	return c.o.Versions.Publish(tickVersion, !c.o.Replicated || c.moment.Shared, exempt...)
}

// close is called after the last step. It releases the kept versions, abandons the backfills, and frees the memory of the views.
func (c *source) close() {
	if c.checkpoints.inProgress != nil {
		_ = c.endCheckpoint() // If the error persists, the checkpoint in Views.Close reports it.
	}
	c.checkpoints.answer(errStopped)
	c.isClosed = true
	c.endChecks(0)
	s := c.o.scheduler
	for _, k := range slices.Concat(*s.tasks.Load(), slices.Collect(s.eachAwake)) {
		for _, d := range k.definitions {
			_ = d.Fill.Discard() // the next start removes any staged rows that remain
		}
		if !slices.Contains(c.closed, k) && k.Release() {
			c.closed = append(c.closed, k)
		}
	}
}

// eachAwake yields the tasks that are awake, which means that they have ticks left to take. The caller holds the mutex, unless the
// scheduler has stopped.
func (s *scheduler) eachAwake(yield func(*task) bool) {
	for place := range s.mu.plan.Awake() {
		if !yield(place.Value) {
			return
		}
	}
}
