package maintain

import (
	"context"
	"errors"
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
)

// A checkpoint saves the state of every circuit at one Position, so that a restart replays the log only from there. It is written
// in up to four phases, of which the first two are only for large states. Ticks go on meanwhile, unless the source, the goroutine that
// applies them, has to wait for the checkpoint itself (completeCheckpoint).
//
//  1. Each view lists its partitioned operators, which hold most of any large state.
//  2. A goroutine stores an image, which is a serialized copy, of the partitions of these operators.
//  3. The source chooses the checkpoint's Position. When a view reaches it, it serializes the state that the images lack, and waits for no sync.
//  4. A goroutine flushes the stores, syncs the files, and writes the manifest.
//
// A view whose state has not changed gets a link to its last file. The stores may be past that Position when they are flushed. A replay allows for
// that, because each store also flushes when it is full.

// checkpointPauseFactor limits the cost of checkpoints. After one ends, this multiple of its working time must pass before the length of the replay
// can trigger the next. Time spent waiting for a view that is behind does not count as work.
const checkpointPauseFactor = 10

// maxUnsavedStepTime triggers a checkpoint when a restart would need this long for the steps since the last one, however few records they had.
const maxUnsavedStepTime = 2 * time.Second

// estimateReplay returns how long a restart would need to repeat a step. State on disk is several times as slow then, because the cache
// and the filter of keys begin empty.
func estimateReplay(step time.Duration, hasStateOnDisk bool) time.Duration {
	const coldFactor = 5
	if hasStateOnDisk {
		return coldFactor * step
	}
	return step
}

// quietPause is how long no record must have arrived for a checkpoint to cut short the checkpointPauseFactor. Otherwise a crash long after a load
// would repeat much of that load. Such a checkpoint is expected to cost less than the steps that it saves.
const quietPause = 500 * time.Millisecond

// maxImageLag is the lag, in records, beyond which it is not worth copying a view's state ahead of a checkpoint: see gainsFromImages.
const maxImageLag = 200_000

// checkpoints is what the source knows of the checkpoints.
type checkpoints struct {
	// at is the Position of the newest checkpoint, or that of the start. newest may be nil.
	at      log.Position
	newest  *checkpoint.Checkpoint
	history historyStarts
	// inProgress is the checkpoint that is being written, or nil.
	inProgress *checkpointRun
	// workTime is the working time of the last checkpoint, and ended is when that ended.
	workTime time.Duration
	ended    time.Time
	// lastRecord is when the source last took a tick with records, or waited for room to take one.
	lastRecord time.Time
	// isWanted asks for a checkpoint to begin, and requests wait for the next checkpoint that begins. isRequired says that a checkpoint must be
	// written before the next version is published.
	isWanted, isRequired bool
	requests             []checkpointRequest
}

// checkpointRequest waits for a checkpoint. inspect, unless it is nil, is called with each task at the checkpoint's Position.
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
	// writer is nil if the newest checkpoint already has this Position. Overwriting that checkpoint could leave none after a crash.
	// reached is that existing checkpoint if a replay has just arrived at its Position. The stores must then still be flushed.
	writer  *checkpoint.Writer
	reached *checkpoint.Checkpoint
	// at is the Position at which the checkpoint saves all views. catalog and atTick are the catalog and the tick there.
	catalog *catalog.Snapshot
	at      log.Position
	atTick  schedule.Tick
	// columnJobs is the background work that brings the column store's tables and streams up to that Position.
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
		// workTime is the total time that they have spent on the checkpoint.
		workTime time.Duration
		// cleanups are called once the checkpoint is durable.
		cleanups []func() error
	}
}

// phaseEnded returns a channel that is closed when continueCheckpoint has work. It is nil without a checkpoint.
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

// isAffordable reports whether a checkpoint is worth its cost at the time now. steps is how long a restart would need to repeat the views'
// work. Either the pause after the last checkpoint must be over, or the log must be quiet and steps must exceed what the last checkpoint
// cost.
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

// checkpoint saves the state of every circuit at the source's Position, and so waits for all views. When it returns, every store is durable
// at or after that Position, so the next replay needs nothing older.
func (c *source) checkpoint() error {
	if err := c.completeCheckpoint(); err != nil {
		return err
	}
	if err := c.beginCheckpoint(); err != nil {
		return err
	}
	return c.completeCheckpoint()
}

// completeCheckpoint runs the checkpoint in progress, if any, to its end. The source takes no ticks meanwhile.
func (c *source) completeCheckpoint() (err error) {
	s := c.o.scheduler
	for err == nil && c.checkpoints.inProgress != nil {
		var interrupted, stopping <-chan struct{}
		if c.checkpoints.inProgress.cancel == nil && !c.isClosed { // the phase waits for the views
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

// awaitSaved waits for a checkpoint before a tick in which rows expire on the leader's order, if a replay would have to compute a view from
// those rows. A replay outside a cluster waits too, as soon as no store is ahead, because it may be interrupted and has no other member to
// copy the view from.
func (c *source) awaitSaved(t *tick.Tick) error {
	areStoresAligned := !c.pos.Less(c.o.StoresAlignedAt) && !c.pos.Less(c.o.TablesAt)
	maySave := c.o.ReplayEnd.Less(t.To) || !c.o.Replicated && areStoresAligned
	if len(t.Orders.Expire) == 0 || !maySave || !c.o.scheduler.readsUnsaved(t.Orders.Expire) {
		return nil
	}
	return c.o.IgnoreShortage(c.checkpoint())
}

// readsUnsaved reports whether a view whose definition is in no checkpoint reads one of the relations.
func (s *scheduler) readsUnsaved(relations map[delta.RelationID]int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range relations {
		for reader := range s.mu.plan.Readers(id) {
			if reader.Value.unsavedDefinition != 0 {
				return true
			}
		}
	}
	return false
}

// beginCheckpoint starts the first phase. No checkpoint may be in progress.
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
	case k.newest.Position():
		s.reached = k.newest
	default:
		s.writer, s.mu.err = checkpoint.NewWriter(c.o.FS, c.o.ScratchDir(), k.newest, c.o.QueueBytes())
	}
	switch {
	case s.mu.err != nil:
		s.atTick = ^schedule.Tick(0) // the highest tick, so that endCheckpoint lets the inputs of all views expire again
		return c.endCheckpoint()
	case s.writer != nil && c.o.scheduler.gainsFromImages():
		s.done, _ = c.visit(func(k *task) { k.NameOperators(s.writer) })
	default:
		c.beginSerializing(s)
	}
	return nil
}

// gainsFromImages reports whether it is worth storing images, which are copies of the partitions of large operators, before the
// checkpoint's Position is chosen. It is if a view with partitioned state is near the newest tick. The images of a view that is far behind
// would be outdated by then, and its readers wait anyway.
func (s *scheduler) gainsFromImages() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(*s.tasks.Load(), func(k *task) bool {
		return k.Memory.Partitioned.Load() && (!k.scheduled.Awake() || s.mu.newest.records-k.from.records <= maxImageLag)
	})
}

// visit has each view's task call do when it reaches the source's Position. It returns a channel that is closed when all have done so, and
// the tick at which they do it.
func (c *source) visit(do func(*task)) (<-chan struct{}, schedule.Tick) {
	s := c.o.scheduler
	if c.isClosed { // No step runs any more, so do is called here, and the channel is closed already.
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

// start runs a phase in a goroutine.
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

// noteWork records a piece of the checkpoint's work that has ended now.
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

// beginSerializing starts the third phase: it fixes the checkpoint's Position, and has each view save its state there.
func (c *source) beginSerializing(s *checkpointRun) {
	s.phase, s.cancel = serializing, nil
	s.at, s.catalog, s.columnJobs = c.pos, c.catalog, c.columns.Background()
	if s.writer != nil {
		s.writer.SetStreams(c.moment.Now, c.time.streams.Streams())
	}
	c.o.resetUnsaved()
	s.done, s.atTick = c.visit(s.saveView)
}

// saveView saves one view's state at the checkpoint's Position, in the third phase.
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

// commit is the last phase, which makes the stores and then the checkpoint durable.
func (s *checkpointRun) commit(ctx context.Context) (err error) {
	// The mirrors, which are copies of views by column, come first. saveView has marked each as valid at the checkpoint's Position, and the
	// next change of a mirror removes that mark.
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

// endCheckpoint waits for the goroutine of the running phase. It then releases what a durable checkpoint no longer needs, or removes an
// unfinished checkpoint. No task may still be working for the checkpoint.
func (c *source) endCheckpoint() error {
	k := &c.checkpoints
	s := k.inProgress
	if s.cancel != nil {
		s.cancel()
		<-s.done
	}
	k.inProgress = nil
	k.ended, k.workTime = time.Now(), s.mu.workTime
	c.o.scheduler.noteSavedThrough(s.atTick) // even after a failure, or a full disk would keep rows from expiring
	if s.writer != nil {
		s.writer.Close()
	}
	err := s.mu.err
	if err != nil { // Wait for more work before the next attempt, or a full disk would cause a loop of failing checkpoints.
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
	if err == nil && s.phase != committing {
		result = errStopped
	}
	for _, r := range s.requests {
		r.done <- result
	}
	// Clear the references to avoid a leak: a dropped view references its last checkpoint, which would reference the circuits of the checkpoint
	// before, and so on without end.
	s.writer, s.reached, s.result, s.mu.cleanups = nil, nil, nil, nil
	return err
}

// noteSavedThrough calls noteSaved for each task whose newest definition, which no checkpoint had so far, is at or before the tick.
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

// flushTables replaces the checkpoint under Options.WithoutViews: it flushes only the heap of tables and the column
// store.
func (c *source) flushTables() error {
	c.o.resetUnsaved()
	return errors.Join(c.o.Tables.Flush(), c.o.Columnar.Flush())
}
