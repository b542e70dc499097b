package maintain

import (
	"context"
	"errors"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// A checkpoint is written in three phases, and ticks go on during the first and the last:
//
//  1. A goroutine stores images of the partitioned operators, which hold most of any large state.
//  2. Between two ticks the view maintainer cuts the checkpoint: it serializes what the images lack, and waits for no sync.
//  3. A goroutine flushes the stores, syncs the files, and writes the manifest.
//
// The stores may be past the cut when they are flushed. A replay allows for that, because each store also flushes when it is full.

// checkpointPause is how many times the duration of a checkpoint must pass before a number of records causes the next checkpoint.
const checkpointPause = 10

// saving is a checkpoint that is being written.
type saving struct {
	o *options
	// dir is in the scratch folder until the files are complete.
	dir   string
	began time.Time
	// images has the packs that the first phase has begun. cancel ends that phase.
	images map[*ivm.Program]*pieceWriter
	cancel context.CancelFunc
	// cutAt is set when circuits were ahead after that phase. The cut then waits for that Position, and a view that passes it early is
	// serialized as it does.
	cutAt log.Position
	// manifest is nil before the cut. files and copied are the circuits and the ends of the append-only views at the cut.
	manifest *manifest
	files    []*circuitFile
	copied   map[*storedStream]int64

	// done is closed when the goroutine of a phase has ended, and has set the fields below.
	done    chan struct{}
	err     error
	durable bool
}

func (s *saving) start(phase func() error) {
	s.done = make(chan struct{})
	go func() {
		defer close(s.done)
		s.err = phase()
	}()
}

// phaseEnded returns a channel that is closed when continueCheckpoint has work. It is nil without a checkpoint.
func (s *saving) phaseEnded() <-chan struct{} {
	if s == nil || s.awaitsCut() {
		return nil
	}
	return s.done
}

// awaitsCut reports whether the checkpoint waits for the view maintainer to reach cutAt. s may be nil.
func (s *saving) awaitsCut() bool { return s != nil && s.manifest == nil && !s.cutAt.IsZero() }

// checkpoint saves the state of every circuit at the view maintainer's Position. When it returns, every store is
// durable at or after that Position, so the next replay needs nothing older. No circuit may be ahead.
func (mt *maintainer) checkpoint() error {
	if err := mt.completeCheckpoint(); err != nil {
		return err
	}
	if err := mt.beginCheckpoint(); err != nil {
		return err
	}
	return mt.completeCheckpoint()
}

func (mt *maintainer) completeCheckpoint() (err error) {
	for mt.saving != nil {
		err = mt.continueCheckpoint()
	}
	return err
}

// isCheckpointDue reports whether a restart would replay enough records to justify the cost of a checkpoint.
func (mt *maintainer) isCheckpointDue() bool {
	return mt.records >= mt.o.CheckpointRecords && time.Now().After(mt.rested)
}

// beginCheckpoint starts the first phase, unless a checkpoint is being written.
func (mt *maintainer) beginCheckpoint() error {
	switch {
	case mt.saving != nil:
		return nil
	case mt.o.WithoutViews:
		return mt.flushTables()
	case mt.saved == mt.pos:
		// Do not overwrite the checkpoint at this Position: a crash in the middle would leave no checkpoint.
		mt.records = 0
		mt.mirrors.save(mt.pos)
		return nil
	}
	s := &saving{o: mt.o, dir: mt.o.ScratchDir(), began: time.Now(), images: map[*ivm.Program]*pieceWriter{}}
	operators := map[*op.Partitioned]*pieceWriter{}
	for _, v := range mt.views {
		if !v.synced || v.broken != nil || len(v.program.Partitioned()) == 0 {
			continue
		}
		s.images[v.program] = v.saved.beginNext(mt.o.FS, s.pathOf(v)+packsSuffix)
		for _, p := range v.program.Partitioned() {
			operators[p] = s.images[v.program]
		}
	}
	ctx, cancel := context.WithCancel(context.Background())
	mt.saving, s.cancel = s, cancel
	s.start(func() error {
		for p, packs := range operators {
			// A view whose step has panicked meanwhile is not in the checkpoint, and the cut meets any other panic again.
			if err := errs.Guard(func() error { return p.SaveImages(ctx, packs) }); err != nil && errs.StackOf(err) == "" {
				return err
			}
		}
		return s.o.FS.MkdirAll(s.dir, 0o700)
	})
	return nil
}

func (s *saving) pathOf(v *view) string { return s.o.FS.PathJoin(s.dir, circuitName(v.rel.ID)) }

// continueCheckpoint waits for the running phase, and then starts the next or ends the checkpoint. No tick may be in progress.
func (mt *maintainer) continueCheckpoint() error {
	s := mt.saving
	if <-s.done; s.manifest == nil {
		if s.err == nil && s.cutAt.IsZero() && !mt.isLevel() {
			s.cutAt = mt.furthest
			return nil
		}
		if mt.records = 0; s.err == nil {
			s.err = mt.cutCheckpoint(s)
		}
		if s.err == nil {
			s.start(s.commit)
			return nil
		}
	}
	return mt.endCheckpoint()
}

// cutCheckpoint is the second phase.
func (mt *maintainer) cutCheckpoint(s *saving) error {
	s.manifest = &manifest{Version: manifestVersion, Epoch: mt.pos.Epoch, Sequence: mt.pos.Sequence, Files: map[string]uint64{}, Definitions: map[string][]*catalog.Relation{}}
	buffered := int64(0)
	for _, v := range mt.views {
		if !v.synced || v.broken != nil {
			continue
		}
		var f *circuitFile
		if len(v.early) > 0 {
			f, v.early[0].saved = v.early[0].saved, nil
		} else {
			f = s.serialize(v)
		}
		delete(s.images, v.program)
		err := f.failed
		if buffered += int64(f.state.Len()); err == nil && f.packs == nil && buffered > mt.o.queueBytes() {
			err = f.finish(mt.o.FS) // many small states together would take too much memory
		}
		if err != nil {
			if f.packs.discard(); mt.stopIfPanicked(v, err) {
				continue
			}
			return err
		}
		s.files = append(s.files, f)
		if earlier := v.findOutdated(mt.catalog); len(earlier) > 0 {
			s.manifest.Definitions[circuitName(v.rel.ID)] = earlier
		}
	}
	for _, unused := range s.images {
		unused.discard()
	}
	s.images, s.copied = nil, mt.streams.copiedRows()
	mt.mirrors.mark(mt.pos)
	return nil
}

// serialize returns the file of a view whose circuit is at the cut.
func (s *saving) serialize(v *view) *circuitFile {
	v.program.SetSizes(s.o.circuitSizes()) // the last member may have been upgraded
	f := &circuitFile{view: v, program: v.program, path: s.pathOf(v), packs: s.images[v.program]}
	f.failed = f.serialize()
	return f
}

// commit is the third phase.
func (s *saving) commit() error {
	fs, m := s.o.FS, s.manifest
	s.o.flushMirrors() // first, because the next change of a mirror removes its mark
	// In turn, because together the flushes would take every core of a small machine from the writes.
	if err := errors.Join(s.o.Tables.Flush(), s.o.Views.Flush(), s.o.Columnar.Flush()); err != nil {
		return err
	}
	for _, f := range s.files {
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

// endCheckpoint waits for the running phase. It then releases what a durable checkpoint no longer needs, or removes an unfinished
// checkpoint. It does not touch the circuits, so a tick may be in progress.
func (mt *maintainer) endCheckpoint() error {
	s, fs := mt.saving, mt.o.FS
	s.cancel()
	<-s.done
	mt.saving, mt.rested = nil, time.Now().Add(checkpointPause*time.Since(s.began))
	if !s.durable {
		for _, packs := range s.images {
			packs.discard()
		}
		for _, f := range s.files {
			f.packs.discard()
		}
		_ = fs.RemoveAll(s.dir) // else the next start removes it
		return s.err
	}
	for _, f := range s.files {
		if f.view.program == f.program {
			f.view.saved = f.packs.movedTo(fs.PathJoin(mt.o.Dir, s.manifest.folder(), fs.PathBase(f.path)+packsSuffix))
		}
	}
	mt.saved = s.manifest.position()
	mt.retainFrom(mt.saved)
	return errors.Join(s.err, mt.streams.trimJournals(s.copied))
}
