package maintain

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// A checkpoint is written in four phases, during all of which ticks go on:
//
//  1. Each view names its partitioned operators, which hold most of any large state.
//  2. A goroutine stores images of these operators.
//  3. The source chooses the cut. When a view reaches it, it serializes what the images lack, and waits for no sync.
//  4. A goroutine flushes the stores, syncs the files, and writes the manifest.
//
// A view whose state has not changed gets a link to its last file. The stores may be past the cut when they are flushed. A replay allows for
// that, because each store also flushes when it is full.

// checkpointPause is how many times the duration of a checkpoint must pass before a number of records causes the next checkpoint.
const checkpointPause = 10

// farBehind is a number of records: see gainsFromImages.
const farBehind = 200_000

// checkpoints is what the source knows of the checkpoints.
type checkpoints struct {
	// at is the Position of the newest checkpoint, and files has its views.
	at    log.Position
	files map[*ivm.Program]savedFile
	// trimmed has, for each append-only view, the ordinal up to which its journal is known to be empty.
	trimmed map[delta.RelationID]int64
	past    past
	// saving is the checkpoint that is being written, or nil. Before rested, no number of records causes the next.
	saving *saving
	rested time.Time
	// isWanted makes a checkpoint begin, and requests wait for that one. isOwed says that no version may be published before one.
	isWanted, isOwed bool
	requests         []checkpointRequest
}

// savedFile is a view's file in a complete checkpoint.
type savedFile struct {
	path   string
	sum    uint64
	pieces pieces
	// edition is view.edition at the cut.
	edition int64
}

// checkpointRequest waits for a checkpoint. inspect, unless it is nil, is called with each task at the cut.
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
	naming phase = iota
	imaging
	serializing
	committing
)

// saving is a checkpoint that is being written.
type saving struct {
	o *options
	// dir is in the scratch folder until the files are complete.
	dir      string
	began    time.Time
	previous map[*ivm.Program]savedFile
	requests []checkpointRequest
	// repeats says that the newest checkpoint has the same Position. It is not overwritten, because a crash could then leave none.
	repeats bool
	// manifest and cutTick are set from the cut on.
	manifest *manifest
	cutTick  schedule.Tick

	phase phase
	// done is closed when the phase has ended. cancel ends the goroutine of a phase, if it has one.
	done    <-chan struct{}
	cancel  context.CancelFunc
	durable bool

	// The tasks and the goroutines of the phases add to these.
	mu struct {
		sync.Mutex
		err error
		// images has the packs that the first phase has begun, and operators what goes into them.
		images    map[*ivm.Program]*pieceWriter
		operators map[*op.Partitioned]*pieceWriter
		// files and copied are the circuits and the ends of the append-only views at the cut. buffered is the size of the files in memory.
		files    []*circuitFile
		copied   map[delta.RelationID]int64
		buffered int64
	}
}

// phaseEnded returns a channel that is closed when continueCheckpoint has work. It is nil without a checkpoint.
func (k *checkpoints) phaseEnded() <-chan struct{} {
	if k.saving == nil {
		return nil
	}
	return k.saving.done
}

// noteDefined asks for a checkpoint if one is needed. It may be called from any goroutine.
func (o *options) noteDefined(needsCheckpoint bool) {
	if !needsCheckpoint {
		return
	}
	select {
	case o.wantsCheckpoint <- struct{}{}:
	default:
	}
}

// isCheckpointDue reports whether a checkpoint should begin: somebody wants one, or a restart would replay enough records to justify its cost.
func (c *source) isCheckpointDue() bool {
	k := &c.checkpoints
	if k.saving != nil || c.pos.Less(c.o.replayEnd) {
		return false
	}
	return k.isWanted || len(k.requests) > 0 || c.o.unsavedRecords.Load() >= c.o.CheckpointRecords && time.Now().After(k.rested)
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

func (c *source) completeCheckpoint() (err error) {
	s := c.o.scheduler
	for err == nil && c.checkpoints.saving != nil {
		var interrupted, stopping <-chan struct{}
		if c.checkpoints.saving.cancel == nil && !c.isClosed { // the phase waits for the views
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

// awaitSaved waits for a checkpoint before a tick whose orders expire rows, if a replay would have to compute a view from those rows.
func (c *source) awaitSaved(t *tick.Tick) error {
	if len(t.Orders.Expire) == 0 || !c.o.replayEnd.Less(t.To) || !c.o.scheduler.readsUnsaved(t.Orders.Expire) {
		return nil
	}
	return c.unlessScarce(c.checkpoint())
}

// readsUnsaved reports whether a view whose definition is in no checkpoint reads one of some relations.
func (s *scheduler) readsUnsaved(relations map[delta.RelationID]int64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for id := range relations {
		for reader := range s.mu.plan.Readers(id) {
			if reader.Value.unsaved != 0 {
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
	s := &saving{o: c.o, dir: c.o.ScratchDir(), began: time.Now(), previous: k.files, requests: k.requests}
	s.mu.images, s.mu.operators = map[*ivm.Program]*pieceWriter{}, map[*op.Partitioned]*pieceWriter{}
	s.mu.copied = map[delta.RelationID]int64{}
	k.saving, k.requests = s, nil
	if k.at != c.pos && c.o.scheduler.gainsFromImages() {
		s.done, _ = c.visit(s.nameOperators)
		return nil
	}
	return c.cutCheckpoint(s)
}

// gainsFromImages reports whether a view with partitioned state is near the newest tick. One that is far behind would have to add all its
// steps up to the cut to its images, and its readers wait anyway.
func (s *scheduler) gainsFromImages() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(*s.tasks.Load(), func(k *task) bool {
		return k.memory.partitioned.Load() && (!k.place.Awake() || s.mu.newest.records-k.from.records <= farBehind)
	})
}

// visit has each view call do when it reaches the source's Position. The channel is closed when all have.
func (c *source) visit(do func(*task)) (<-chan struct{}, schedule.Tick) {
	s := c.o.scheduler
	if c.isClosed {
		for _, k := range c.closed {
			k.catalog = c.catalog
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
func (s *saving) start(p phase, work func(context.Context) error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	s.phase, s.done, s.cancel = p, done, cancel
	go func() {
		defer close(done)
		defer cancel()
		s.fail(work(ctx))
	}()
}

func (s *saving) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.err == nil {
		s.mu.err = err
	}
}

// continueCheckpoint follows the end of a phase. It starts the next, or ends the checkpoint.
func (c *source) continueCheckpoint() error {
	s := c.checkpoints.saving
	switch {
	case s.mu.err != nil || s.phase == committing:
		return c.endCheckpoint()
	case s.phase == naming:
		s.start(imaging, s.saveImages)
	case s.phase == imaging:
		return c.cutCheckpoint(s)
	default:
		s.start(committing, s.commit)
	}
	return nil
}

func (s *saving) pathOf(v *view) string { return s.o.FS.PathJoin(s.dir, circuitName(v.rel.ID)) }

// isUnchanged reports whether the previous checkpoint has the view's state.
func (s *saving) isUnchanged(v *view) bool {
	last, ok := s.previous[v.program]
	return ok && last.edition == v.edition
}

// nameOperators is the first phase for one view.
func (s *saving) nameOperators(k *task) {
	v := k.v
	if !v.isRunning() || len(v.program.Partitioned()) == 0 || s.isUnchanged(v) {
		return
	}
	packs := s.previous[v.program].pieces.beginNext(s.o.FS, s.pathOf(v)+packsSuffix)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.images[v.program] = packs
	for _, p := range v.program.Partitioned() {
		s.mu.operators[p] = packs
	}
}

// saveImages is the second phase.
func (s *saving) saveImages(ctx context.Context) error {
	for p, packs := range s.mu.operators {
		// A view whose step has panicked meanwhile is not in the checkpoint, and the cut meets any other panic again.
		if err := errs.Guard(func() error { return p.SaveImages(ctx, packs) }); err != nil && errs.StackOf(err) == "" {
			return err
		}
	}
	return nil
}

// cutCheckpoint starts the third phase.
func (c *source) cutCheckpoint(s *saving) error {
	s.manifest = &manifest{Version: manifestVersion, Epoch: c.pos.Epoch, Sequence: c.pos.Sequence, Files: map[string]uint64{}, Definitions: map[string][]*catalog.Relation{}}
	s.phase, s.cancel, s.repeats = serializing, nil, c.checkpoints.at == c.pos
	c.o.unsavedRecords.Store(0)
	if !s.repeats {
		if err := c.o.FS.MkdirAll(s.dir, 0o700); err != nil {
			s.done, s.cutTick = canceled.Done(), ^schedule.Tick(0)
			s.fail(err)
			return c.endCheckpoint()
		}
	}
	s.done, s.cutTick = c.visit(s.cut)
	return nil
}

// cut is the third phase for one view.
func (s *saving) cut(k *task) {
	v := k.v
	for _, r := range s.requests {
		if r.inspect != nil {
			r.inspect(k)
		}
	}
	s.o.mirrors.mark(v.rel.ID, s.manifest.position())
	if s.repeats {
		return
	}
	s.mu.Lock()
	k.streams.noteCopied(s.mu.copied)
	s.mu.Unlock()
	if !v.isRunning() {
		return
	}
	f, err := s.serialize(v)
	if err != nil {
		if f.packs.discard(); !k.stopIfPanicked(err) {
			s.fail(err)
		}
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.files = append(s.mu.files, f)
	if earlier := v.findOutdated(k.catalog); len(earlier) > 0 {
		s.manifest.Definitions[circuitName(v.rel.ID)] = earlier
	}
}

// serialize returns the file of a view whose circuit is at the cut.
func (s *saving) serialize(v *view) (*circuitFile, error) {
	f := &circuitFile{program: v.program, edition: v.edition, path: s.pathOf(v), previous: s.previous[v.program]}
	if f.unchanged = s.isUnchanged(v); f.unchanged {
		return f, nil
	}
	s.mu.Lock()
	f.packs = s.mu.images[v.program]
	delete(s.mu.images, v.program)
	s.mu.Unlock()
	v.program.SetSizes(s.o.circuitSizes()) // the last member may have been upgraded
	if err := f.serialize(v); err != nil {
		return f, err
	}
	s.mu.Lock()
	s.mu.buffered += int64(f.state.Len())
	isFull := s.mu.buffered > s.o.queueBytes()
	s.mu.Unlock()
	if isFull && f.packs == nil { // many small states together would take too much memory
		return f, f.finish(s.o.FS)
	}
	return f, nil
}

// commit is the last phase.
func (s *saving) commit(context.Context) error {
	fs, m := s.o.FS, s.manifest
	s.o.flushMirrors() // first, because the next change of a mirror removes its mark
	if s.repeats {
		return nil
	}
	if err := s.o.Views.SetComplete(m.position()); err != nil {
		return err
	}
	// In turn, because together the flushes would take every core of a small machine from the writes.
	if err := errors.Join(s.o.Tables.Flush(), s.o.Views.Flush(), s.o.Columnar.Flush()); err != nil {
		return err
	}
	for _, f := range s.mu.files {
		if err := f.finish(fs); err != nil {
			return err
		}
		m.Files[fs.PathBase(f.path)] = f.sum
	}
	dir := fs.PathJoin(s.o.Dir, m.folder())
	if err := errors.Join(fs.RemoveAll(dir), fs.Rename(s.dir, dir)); err != nil {
		return err
	}
	if err := m.write(fs, dir); err != nil {
		return err
	}
	s.durable = true
	return s.o.removeOthers(m.folder())
}

// endCheckpoint waits for the goroutine of the running phase. It then releases what a durable checkpoint no longer needs, or removes an
// unfinished checkpoint. No task may be in one of its visits.
func (c *source) endCheckpoint() error {
	k, fs := &c.checkpoints, c.o.FS
	s := k.saving
	if s.cancel != nil {
		s.cancel()
		<-s.done
	}
	k.saving, k.rested = nil, time.Now().Add(checkpointPause*time.Since(s.began))
	c.o.scheduler.noteSavedThrough(s.cutTick) // even after a failure, or a full disk would keep rows from expiring
	for packs := range maps.Values(s.mu.images) {
		packs.discard()
	}
	err := s.mu.err
	if s.durable {
		k.at, k.files = s.manifest.position(), map[*ivm.Program]savedFile{}
		for _, f := range s.mu.files {
			k.files[f.program] = f.movedTo(fs.PathJoin(c.o.Dir, s.manifest.folder(), fs.PathBase(f.path)))
		}
		_ = c.retainFrom(k.at) // the pin stays where it was
		err = errors.Join(err, c.trimJournals(s.mu.copied))
	} else {
		for _, f := range s.mu.files {
			f.packs.discard()
		}
		_ = fs.RemoveAll(s.dir) // else the next start removes it
	}
	result := err
	if err == nil && s.phase != committing {
		result = errStopped
	}
	for _, r := range s.requests {
		r.done <- result
	}
	return err
}

// noteSavedThrough is noteSaved for the definitions up to a tick.
func (s *scheduler) noteSavedThrough(tick schedule.Tick) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := range s.mu.unsaved {
		if k.unsaved <= tick {
			s.noteSaved(k)
		}
	}
}

// trimJournals removes the rows from the journals that the column store had at the cut of a checkpoint which is durable now.
func (c *source) trimJournals(copied map[delta.RelationID]int64) error {
	for id, ordinal := range copied {
		if c.checkpoints.trimmed[id] < ordinal {
			if err := c.o.Views.TrimIndex(id, entryKey(ordinal+1)); err != nil {
				return err
			}
		}
	}
	c.checkpoints.trimmed = copied
	return nil
}

// requestCheckpoint waits for a checkpoint that begins after the call. Ticks go on meanwhile.
func (r *Views) requestCheckpoint(ctx context.Context, inspect func(*task)) error {
	done := make(chan error, 1)
	err := r.do(ctx, func(context.Context) error {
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
