package maintain

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// A checkpoint saves the state of every circuit (the operators of a view) at one Position, so that a restart replays the log only from
// there. The source, the goroutine that applies the ticks (batches of appends), drives it through up to four phases. The first two phases
// are only for large states.
//
//  1. listingOperators: Each view lists its partitioned operators, which hold most of any large state.
//  2. savingImages: A goroutine stores an image, which is a serialized copy, of the partitions of these operators.
//  3. serializing: The source chooses the checkpoint's Position. When a view reaches it, the view writes the state that the images lack,
//     without a sync.
//  4. committing: A goroutine flushes the stores, syncs the files, and writes the manifest. It then removes the relations that were
//     dropped up to the checkpoint's Position, which no replay will read.
//
// The source calls beginCheckpoint, and then continueCheckpoint after each phase, which finally calls endCheckpoint. Ticks go on meanwhile,
// except in completeCheckpoint, which waits for the running checkpoint, and in the method checkpoint, which also writes a new one. Other
// goroutines ask for a checkpoint with requestCheckpoint, which waits for it, or with requestCheckpointIf, which does not.
//
// For a view whose state has not changed, the checkpoint links to the view's previous file. The stores may be past the checkpoint's
// Position when they are flushed. A replay must handle that in any case, because each store also flushes by itself when its memory is
// full.

// checkpointPauseFactor limits the share of time that checkpoints take. After a checkpoint, this multiple of its working time must pass
// before the amount of unsaved work can trigger the next one. Time spent waiting for a view that is behind does not count as working
// time.
const checkpointPauseFactor = 10

// maxUnsavedStepTime triggers a checkpoint when a restart would need this long to repeat the steps since the last checkpoint, however few
// records those steps had.
const maxUnsavedStepTime = 2 * time.Second

// estimateReplay returns how long a restart would need to repeat a step that took the given time. A view with state on disk is several
// times as slow after a restart, because the block cache and the key filter start empty.
func estimateReplay(step time.Duration, hasStateOnDisk bool) time.Duration {
	const coldFactor = 5
	if hasStateOnDisk {
		return coldFactor * step
	}
	return step
}

// quietPause is how long no record must have arrived before a checkpoint may begin earlier than checkpointPauseFactor allows. Without
// this exception, a crash long after a bulk load would repeat much of that load. The early checkpoint is written only if it is expected
// to take less time than repeating the steps would.
const quietPause = 500 * time.Millisecond

// maxImageLag is the number of log records by which a view may be behind the newest tick for phase 2 to be worthwhile. The images of a view
// that is further behind would be outdated when it reaches the checkpoint's Position: see gainsFromImages.
const maxImageLag = 200_000

// checkpoints is the state with which the source, the goroutine that applies the ticks, decides on and drives checkpoints.
type checkpoints struct {
	// at is the Position of the last checkpoint that this run has completed, or else the Position at which the replay began. newest is the
	// newest checkpoint on disk, or nil.
	at      log.Position
	newest  *checkpoint.Checkpoint
	history historyStarts
	// inProgress is the checkpoint that is being written, or nil.
	inProgress *checkpointRun
	// workTime is the time that was spent working on the last checkpoint, and ended is when that checkpoint ended.
	workTime time.Duration
	ended    time.Time
	// lastRecord is the last time at which a tick with records was applied, or at which ticks were held up by backpressure.
	lastRecord time.Time
	// isWanted is set if a checkpoint should begin soon. isRequired is set if a checkpoint must be completed before the next snapshot is
	// published to queries. requests has the callers that wait for the next checkpoint that begins.
	isWanted, isRequired bool
	requests             []checkpointRequest
}

// checkpointRequest represents a caller that waits for a checkpoint, whose result is sent to done. inspect, unless it is nil, is called
// with each task at the checkpoint's Position.
type checkpointRequest struct {
	inspect func(*task)
	done    chan<- error
}

func (k *checkpoints) answer(err error) {
	for _, r := range k.requests {
		r.done <- err
	}
	k.requests = nil
}

// phase is the part of a checkpoint that is running.
type phase uint8

const (
	listingOperators phase = iota
	savingImages
	serializing
	committing
)

// checkpointRun is a checkpoint that is being written.
type checkpointRun struct {
	o        *options
	requests []checkpointRequest
	// writer is nil if the checkpoint's Position is that of the newest existing checkpoint, or if nothing has been applied since startup.
	// Overwriting the existing checkpoint could leave none after a crash. reached is the existing checkpoint if a replay has just arrived at
	// its Position, and nil otherwise. In that case the stores must still be flushed.
	writer  *checkpoint.Writer
	reached *checkpoint.Checkpoint
	// at is the Position at which the checkpoint saves all views. catalog and atTick are the catalog and the tick there.
	catalog *catalog.Snapshot
	at      log.Position
	atTick  schedule.Tick
	// columnJobs is the background work that brings the column store's tables and streams up to the checkpoint's Position.
	columnJobs []*workers.Job

	phase phase
	// done is closed when the phase has ended. cancel ends the goroutine of a phase, if it has one.
	done   <-chan struct{}
	cancel context.CancelFunc
	// result is nil until the checkpoint is durable.
	result *checkpoint.Checkpoint

	// mu guards the results that the tasks and the goroutines of the phases report.
	mu struct {
		sync.Mutex
		err error
		// workTime is the total time that the tasks and the background goroutines have spent on the checkpoint.
		workTime time.Duration
		// cleanups are called once the checkpoint is durable.
		cleanups []func() error
	}
}

// phaseEnded returns a channel that is closed when the current phase of the checkpoint has ended, so that continueCheckpoint must be
// called. It returns nil if no checkpoint is in progress.
func (k *checkpoints) phaseEnded() <-chan struct{} {
	if k.inProgress == nil {
		return nil
	}
	return k.inProgress.done
}

// requestCheckpointIf asks for a checkpoint if one is needed. It may be called from any goroutine.
func (o *options) requestCheckpointIf(needsCheckpoint bool) {
	if !needsCheckpoint {
		return
	}
	select {
	case o.wantsCheckpoint <- struct{}{}:
	default:
	}
}

// isCheckpointDue reports whether a checkpoint should begin: somebody wants one, or the replay of a restart would be long enough to justify its cost.
func (c *source) isCheckpointDue() bool {
	k := &c.checkpoints
	if k.inProgress != nil || c.pos.Less(c.o.ReplayEnd) {
		return false
	}
	steps := time.Duration(c.o.unsavedSteps.Load())
	isLong := c.o.UnsavedRecords.Load() >= c.o.CheckpointRecords || steps >= maxUnsavedStepTime
	if k.isWanted || len(k.requests) > 0 {
		return true
	}
	return isLong && k.isAffordable(time.Now(), steps)
}

// isAffordable reports whether a checkpoint is worth its cost at the time now. The parameter steps is how long a restart would need to
// repeat the views' unsaved work. A checkpoint is worth it once the pause after the last one (checkpointPauseFactor) is over. It is also
// worth it if no records are arriving and repeating the work would take longer than the last checkpoint did.
func (k *checkpoints) isAffordable(now time.Time, steps time.Duration) bool {
	if now.Sub(k.ended) > checkpointPauseFactor*k.workTime {
		return true
	}
	return now.Sub(k.lastRecord) > quietPause && steps > k.workTime
}

// resetUnsaved restarts the measures of how much a restart would replay. It is called when a checkpoint's Position has been chosen.
func (o *options) resetUnsaved() {
	o.UnsavedRecords.Store(0)
	o.unsavedSteps.Store(0)
}

// checkpoint saves the state of every circuit at the Position of the last applied tick, and so waits for all views to get there. When it
// returns, every store is durable at or after that Position, so the next replay needs nothing older.
func (c *source) checkpoint() error {
	if err := c.completeCheckpoint(); err != nil {
		return err
	}
	if err := c.beginCheckpoint(); err != nil {
		return err
	}
	return c.completeCheckpoint()
}

// completeCheckpoint runs the checkpoint in progress, if any, to its end. No ticks are applied meanwhile.
func (c *source) completeCheckpoint() (err error) {
	s := c.o.scheduler
	for err == nil && c.checkpoints.inProgress != nil {
		var interrupted, stopping <-chan struct{}
		// A phase without a goroutine of its own waits for the views' steps. It would never end if those have stopped, so that ends the wait.
		if c.checkpoints.inProgress.cancel == nil && !c.isClosed {
			interrupted, stopping = s.ctx.Done(), c.o.Stopping.Done()
		}
		select {
		case <-c.checkpoints.phaseEnded():
			err = c.continueCheckpoint()
		case <-interrupted:
			return errStopped
		case <-stopping:
			return context.Canceled
		}
	}
	return err
}

// awaitSaved writes a checkpoint before the tick t if t expires or restates input rows of a view whose definition is in no checkpoint yet. A later
// replay would otherwise have to compute that view from rows that are gone. A node outside a cluster does so even during a replay, because
// the replay may itself be interrupted and no other member has a copy of the view. It does so only once no store is ahead of the replay.
// All views wait for this checkpoint, so the log's writer gives no such order while it knows of a member that would need it (isNeededForFill).
func (c *source) awaitSaved(t *tick.Tick) error {
	areStoresAligned := !c.pos.Less(c.o.StoresAlignedAt) && !c.pos.Less(c.o.TablesAt)
	maySave := c.o.ReplayEnd.Less(t.To) || !c.o.Replicated && areStoresAligned
	losing := slices.Collect(maps.Keys(t.Orders.Expire))
	for _, r := range t.Restatements {
		losing = append(losing, r.After.ID)
	}
	if len(losing) == 0 || !maySave || !c.o.scheduler.readsUnsaved(losing) {
		return nil
	}
	return c.o.IgnoreShortage(c.checkpoint())
}

// readsUnsaved reports whether a view whose definition is in no checkpoint reads one of the relations.
func (s *scheduler) readsUnsaved(relations []delta.RelationID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, id := range relations {
		for reader := range s.mu.plan.Readers(id) {
			if reader.Value.unsavedDefinition != 0 {
				return true
			}
		}
	}
	return false
}

// beginCheckpoint starts a checkpoint, which continueCheckpoint then takes through its phases. No other checkpoint may be in progress.
func (c *source) beginCheckpoint() error {
	k := &c.checkpoints
	k.isWanted = false
	if c.o.WithoutViews {
		err := c.flushTables()
		k.answer(err)
		return err
	}
	s := &checkpointRun{o: c.o, requests: k.requests}
	k.inProgress, k.requests = s, nil
	switch c.pos {
	case k.at: // Nothing has happened since the last checkpoint or the start, so nothing is written.
	// A replay has arrived at the checkpoint on disk, so only the stores need to be flushed.
	case k.newest.Position():
		s.reached = k.newest
	default:
		s.writer, s.mu.err = checkpoint.NewWriter(c.o.FS, c.o.ScratchDir(), k.newest, c.o.QueueBytes())
	}
	switch {
	case s.mu.err != nil:
		// The writer could not be created. With the highest possible tick, endCheckpoint treats all definitions as saved, so that the failure does
		// not keep the inputs of any view from expiring.
		s.atTick = ^schedule.Tick(0)
		return c.endCheckpoint()
	case s.writer != nil && c.o.scheduler.gainsFromImages():
		s.done, _ = c.visit(func(k *task) { k.NameOperators(s.writer) })
	default:
		c.beginSerializing(s)
	}
	return nil
}

// gainsFromImages reports whether it is worth saving copies (images) of the partitions of large operators in the background, before the
// checkpoint's Position is chosen. That is so if a view with partitioned state is near the newest tick. The images of a view that is far
// behind would be outdated when it reaches that Position, and the queries of such a view have to wait anyway.
func (s *scheduler) gainsFromImages() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(*s.tasks.Load(), func(k *task) bool {
		return k.Memory.Partitioned.Load() && (!k.scheduled.Awake() || s.mu.newest.records-k.from.records <= maxImageLag)
	})
}

// visit has each view's task call the function do when the task has reached the Position of the last applied tick. It returns a channel
// that is closed when all tasks have done so, and the tick at which they do it.
func (c *source) visit(do func(*task)) (<-chan struct{}, schedule.Tick) {
	s := c.o.scheduler
	// After the shutdown of the scheduler no step runs any more, so the function is called here, and the returned channel is already closed.
	if c.isClosed {
		for _, k := range c.closed {
			do(k)
		}
		return canceled.Done(), s.mu.plan.Newest()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c.group = group{}
	v := s.beginVisit(do)
	return v.done, v.tick
}

// start runs work, the body of the checkpoint's phase p, in a new goroutine, and closes s.done when it returns.
func (s *checkpointRun) start(p phase, work func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	s.phase, s.done, s.cancel = p, done, cancel
	go func() {
		defer close(done)
		defer cancel()
		began := time.Now()
		s.noteWork(began, work(ctx))
	}()
}

// noteWork adds the time since began to the checkpoint's working time, and records err if it is the checkpoint's first error.
func (s *checkpointRun) noteWork(began time.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.workTime += time.Since(began)
	if s.mu.err == nil {
		s.mu.err = err
	}
}

// continueCheckpoint is called when a phase has ended. It starts the next phase, or ends the checkpoint.
func (c *source) continueCheckpoint() error {
	s := c.checkpoints.inProgress
	switch {
	case s.mu.err != nil || s.phase == committing:
		return c.endCheckpoint()
	case s.phase == listingOperators:
		s.start(savingImages, s.writer.SaveImages)
	case s.phase == savingImages:
		c.beginSerializing(s)
	default:
		s.start(committing, s.commit)
	}
	return nil
}

// beginSerializing starts the phase in which the views write their state. It sets the checkpoint's Position to that of the last applied
// tick, and has each view save its state when it gets there.
func (c *source) beginSerializing(s *checkpointRun) {
	s.phase, s.cancel = serializing, nil
	s.at, s.catalog, s.columnJobs = c.pos, c.catalog, c.columns.Background()
	if s.writer != nil {
		s.writer.SetStreams(c.moment.Now, c.time.streams.Streams())
	}
	c.o.resetUnsaved()
	s.done, s.atTick = c.visit(s.saveView)
}

// saveView saves the state of one view, which has reached the checkpoint's Position.
func (s *checkpointRun) saveView(k *task) {
	for _, r := range s.requests {
		if r.inspect != nil {
			r.inspect(k)
		}
	}
	began := time.Now()
	cleanup, err := k.Save(s.writer, s.at, s.catalog)
	s.noteWork(began, err)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.cleanups = append(s.mu.cleanups, cleanup)
}

// commit is the last phase.
func (s *checkpointRun) commit(ctx context.Context) error {
	s.o.replacingCheckpoint.Lock()
	defer s.o.replacingCheckpoint.Unlock()
	if err := s.makeDurable(ctx); err != nil {
		return err
	}
	return errors.Join(s.o.Tables.RemoveRetired(s.at, (*heap.Batch).Drop), s.o.Store.RemoveDropped(s.at))
}

// makeDurable makes the stores and then the checkpoint durable.
func (s *checkpointRun) makeDurable(ctx context.Context) (err error) {
	// The columnar copies of views (mirrors) are flushed first. saveView has marked each as valid at the checkpoint's Position, and the next
	// change of a mirror removes that mark, so the marks should reach the disk as early as possible.
	s.o.Store.FlushMirrors()
	if s.writer == nil && s.reached == nil {
		return nil
	}
	if err := workers.WaitAll(ctx, s.columnJobs); err != nil {
		return err
	}
	if err := s.o.Views.SetComplete(s.at); err != nil {
		return err
	}
	// The stores are flushed one after another, because concurrent flushes would take every core of a small machine from the writes.
	if err := errors.Join(s.o.Tables.Flush(), s.o.Views.Flush(), s.o.Columnar.Flush()); err != nil {
		return err
	}
	if s.writer == nil {
		s.result = s.reached
		return nil
	}
	if s.result, err = s.writer.Commit(s.o.Dir, s.at); err != nil {
		return err
	}
	return s.result.RemoveOthers(tick.ScratchName)
}

// endCheckpoint ends the checkpoint in progress, after waiting for the goroutine of its current phase. If the checkpoint is durable, it
// releases the log records and files that are no longer needed. Otherwise it removes the unfinished checkpoint. No task may still be
// working for the checkpoint.
func (c *source) endCheckpoint() error {
	k := &c.checkpoints
	s := k.inProgress
	if s.cancel != nil {
		s.cancel()
		<-s.done
	}
	k.inProgress = nil
	k.ended, k.workTime = time.Now(), s.mu.workTime
	// The views' inputs may expire again even if the checkpoint has failed. Otherwise a full disk would keep rows from expiring.
	c.o.scheduler.noteSavedThrough(s.atTick)
	if s.writer != nil {
		s.writer.Close()
	}
	err := s.mu.err
	// After a failure, the next attempt waits for more unsaved work. Otherwise a full disk would cause a loop of failing checkpoints.
	if err != nil {
		c.o.resetUnsaved()
	}
	if s.result != nil {
		k.at, k.newest = s.at, s.result
		_ = c.retainFrom(k.at) // After an error the log merely keeps more records than necessary.
		for _, cleanup := range s.mu.cleanups {
			err = errors.Join(err, cleanup())
		}
	}
	result := err
	// A checkpoint that ends without an error before its last phase was abandoned by a shutdown.
	if err == nil && s.phase != committing {
		result = errStopped
	}
	for _, r := range s.requests {
		r.done <- result
	}
	// The references are cleared to avoid a leak. A dropped view references its last checkpoint, which would reference the circuits of the
	// checkpoint before it, and so on without end.
	s.writer, s.reached, s.result, s.mu.cleanups = nil, nil, nil, nil
	return err
}

// noteSavedThrough is called when a checkpoint at the given tick has ended. For each view whose newest definition is at or before that
// tick, it clears the mark that keeps the view's input rows from expiring (noteSaved).
func (s *scheduler) noteSavedThrough(tick schedule.Tick) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := range s.mu.unsaved {
		if k.unsavedDefinition <= tick {
			s.noteSaved(k)
		}
	}
}

// requestCheckpoint waits for a checkpoint that begins after the call. Ticks go on meanwhile.
func (r *Views) requestCheckpoint(ctx context.Context, inspect func(*task)) error {
	done := make(chan error, 1)
	err := r.runInSource(ctx, func(context.Context) error {
		k := &r.source.checkpoints
		k.requests = append(k.requests, checkpointRequest{inspect, done})
		return nil
	})
	if err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// flushTables takes the place of a checkpoint under --without-views. It flushes only the tables' store and the column store.
func (c *source) flushTables() error {
	c.o.resetUnsaved()
	return errors.Join(c.o.Tables.Flush(), c.o.Columnar.Flush())
}
