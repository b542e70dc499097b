package maintain

import (
	"context"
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
)

// This file is the event loop that feeds the materialized views. Its input is ticks: a tick has the changes of all relations between two
// Positions of the log. Each view has a task, which processes one or more ticks in a step. Between ticks the loop (follow) advances
// checkpoints and serves requests from other goroutines. For each tick, applyTick calls two methods:
//
//   - advance updates the column store and buffers the changes for the tasks (applyChanges). It then gives the scheduler a frame, which is
//     the record of the tick's end, and a version, which is the snapshot of the catalog and the stores there (addframe.go).
//   - publishTick lets queries read that version (publish.go).
//
// After a start, the loop replays the log up to ReplayEnd. The stores were flushed at different Positions, so a store may be ahead, which
// means that it already has the writes of later ticks. The tables' store is ahead until TablesAt, and some other store until
// StoresAlignedAt. If stores are missing, Options.Rebuild says whether the views are computed from the whole log (FromLog) or from the
// tables' stored rows.

// source is the state of the event loop that feeds the views. The loop applies each tick to the column store, passes its changes on to
// the views' tasks, and publishes a snapshot of the database for queries. It goes on to the next tick without waiting for the views'
// steps, unless their backlog is full or a checkpoint must be completed first. Only the goroutine that runs Views.Follow uses it.
type source struct {
	o *options
	// pos, catalog and moment are the end Position, the catalog and the time of the last applied tick.
	pos     log.Position
	catalog *catalog.Snapshot
	moment  ivm.Moment
	// failed is the error that has interrupted a tick, or nil. isReplaying is set until the ticks have reached the Position at which the log
	// ended at startup.
	failed      error
	isReplaying atomic.Bool
	// readableTicks counts the ticks since startup at which all relations can be read, and stops counting at 2. pinForFills keeps the snapshots
	// of these first two ticks open, so that views which have lost their state can be computed from them.
	readableTicks int
	// pending collects the changes of the tick that is being applied, for the views' tasks. group has the latest ticks that one step may
	// merge.
	pending pendingFrame
	group   group
	columns *columnwriter.Writer
	// bufferFullSince is when the changes.Buffer went over its budget, or last freed something while it was over. It is zero while the Buffer
	// has room.
	bufferFullSince time.Time
	// slowed has the relations whose writers must wait for a view (backlog.go). Any goroutine may load it.
	slowed atomic.Pointer[relationSet]
	// saved is the result of Views.Saved. Any goroutine may load it.
	saved atomic.Pointer[log.Position]

	time        timekeeping
	cuts        sharedCutState
	checkpoints checkpoints
	reclaimable reclaimableSpace
	// checks has the snapshots that are kept so that DigestsAt can compare this member with others, oldest first.
	checks []check
	// isClosed is set by the method close, after the last step. closed has the tasks that still had a view then, which the last checkpoint
	// saves.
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
	c.saved.Store(&start)
	c.slowed.Store(&relationSet{})
	c.listExpiring()
	return c
}

// longReplay is the duration of a replay at startup beyond which a checkpoint is written right after it. Otherwise a process that is
// killed again and again would take longer to start each time.
const longReplay = 250 * time.Millisecond

// Follow runs the event loop that applies the ticks, and lets the views take their steps. It returns when EndOfTicks has been called, ctx
// ends, or an error occurs that concerns all views.
func (r *Views) Follow(ctx context.Context) error {
	c, s := r.source, r.o.scheduler
	s.start()
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	// An error that stops the scheduler also cancels the loop. The deferred call removes that link again.
	defer context.AfterFunc(s.ctx, cancel)()
	watching.Go(func() { r.awaitRecovery(ctx) })
	err := r.follow(ctx)
	cancel()
	// The error is ignored, because a failed job has stopped the scheduler, whose error is returned below.
	_ = workers.WaitAll(context.Background(), c.columns.Background())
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

// follow is the event loop that applies the ticks, and drives checkpoints and timers between them. It takes no tick while the views'
// backlog is too large: see awaitsRoom.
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
		// While the backlog is too large, ticks is nil, so the select takes no tick. That wait does not count as a pause in the arrival of records.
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
			c.limitBacklogs()
			c.saved.Store(new(c.o.scheduler.findSaved()))
			c.endChecks(maxChecks)
		// This timer only wakes the loop for appendCutIfDue below.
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

// applyTick applies the tick t and publishes its snapshot, unless an earlier tick has already reached t's end Position.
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
	// Declared says that the tick creates a relation from the earlier records of an existing topic. Retention may remove those records before
	// a replay needs them.
	if readsExistingTopic := t.Declared || t.Deferred != nil && t.Deferred.Declared; readsExistingTopic {
		c.checkpoints.isWanted = true
	}
	// Divide takes the changes that are written in the background out of the tick, and returns them as jobs.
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

// advance brings the stores and the schedule to the end of the tick t, whose changes take size bytes. The relations in deferred are left
// out, because they follow in the background. It returns a counted reference to the tick's snapshot of the database, or nil if the tick
// has none.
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

// noteDefinitions is called for a tick that changes the catalog. It asks for a checkpoint if a relation's retention or emit option
// (catalog.Timing) has changed, and updates the list of relations whose rows expire.
func (c *source) noteDefinitions(t *tick.Tick) {
	for _, d := range t.Changed {
		if d.Before != nil && d.After != nil && d.Before.Timing != d.After.Timing {
			c.checkpoints.isWanted = true
		}
	}
	c.listExpiring()
}

// isReadable reports whether all relations can be read as of the end of a tick. During a replay they cannot while some store is ahead.
func (c *source) isReadable(t *tick.Tick) bool {
	return t.Tables != nil && !t.To.Less(c.o.StoresAlignedAt)
}

// applyChanges applies the tick's changes of tables and streams to the column store, and buffers them for the views that read those
// relations.
func (c *source) applyChanges(ctx context.Context, t *tick.Tick) error {
	// Arrivals is a pseudo-relation whose changes tell the views the order of the appends to streams.
	if len(t.Moment.Appends) > 0 && c.pending.IsRead(view.Arrivals) {
		if err := c.o.Changes.Add(view.Arrivals, changes.Chunk{Tick: c.pending.number, Arrivals: t.Moment.Appends}, nil); err != nil {
			return err
		}
	}
	return c.columns.Apply(ctx, t, c.passViewExpirations(orderedExpirations(t)))
}

// close is called after the last step. It ends any checkpoint in progress, releases the snapshots that were kept for consistency checks,
// abandons the backfills, and frees the memory of the views.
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
			_ = d.Fill.Discard() // The next start removes any rows of the backfill that remain.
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
