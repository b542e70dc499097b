package maintain

import (
	"cmp"
	"context"
	"errors"
	"os"
	"strconv"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/processors"
)

// runGuarded runs work on the view's circuit. It charges the work's memory to the view's account, cancels slow work
// when the view is dropped or replaced, and returns a panic as an error.
func (v *view) runGuarded(ctx context.Context, work func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(processors.WithAccount(ctx, &v.account))
	defer cancel(nil)
	ctx, stop := v.startTiming(ctx)
	defer stop()
	if !v.beside {
		v.o.relief.begin(v)
		defer v.o.relief.end(v)
		defer func(spared bool) { v.account.Spared = spared }(v.account.Spared)
	}
	ctx = processors.WithRelief(ctx, func() bool { return v.relieve(ctx) })
	if !v.strict {
		ctx = processors.WithFaults(ctx, v.noteFault)
	}
	v.watched = v.o.watch.begin(v, cancel)
	defer v.watched.end()
	err := errs.Guard(func() error { return work(ctx) })
	if err == nil {
		return nil
	}
	v.account.SetWork(0) // free the working memory at once, because another step may be waiting for it
	return cmp.Or(context.Cause(ctx), err)
}

// fail stops the view v if err concerns only that view, as a panic or an exceeded limit does, so that the other views
// go on. It returns err instead if ctx has ended or data is corrupt, which concerns all views.
func (mt *maintainer) fail(ctx context.Context, v *view, err error) error {
	if err == nil || ctx.Err() != nil || errs.Is(err, errs.Corrupt) {
		return err
	}
	mt.stopView(v, err)
	return nil
}

// stopIfPanicked stops a view if err comes from a panic, and reports whether it did. Callers use it where any other
// error is an I/O error, for which the view is not to blame.
func (mt *maintainer) stopIfPanicked(v *view, err error) bool {
	panicked := errs.StackOf(err) != ""
	if panicked {
		mt.stopView(v, err)
	}
	return panicked
}

// stopView stops maintaining a view because of err, and frees its state. The stored rows stay as they are.
func (mt *maintainer) stopView(v *view, err error) {
	v.release()
	if v.program != nil {
		v.program.Discard(err)
	}
	v.broken = err
	if err == errWithoutViews {
		return
	}
	mt.stopped = append(mt.stopped, v.rel.ID)
	mt.retryLater(v, err)
	mt.stopEarlyReaders(v)
	mt.status.stale.Store(true)
	if mt.o.Broken != nil && err != errSuperseded {
		mt.o.Broken(v.rel, err)
	}
}

// invalidate removes the checkpoint files of the views that have stopped. It must run before the heap commits a tick
// without the changes of those views. Otherwise a replay, in which the view might not stop at the same place, would
// step the circuit past changes that never reached the stored rows.
func (mt *maintainer) invalidate() error {
	if len(mt.stopped) == 0 {
		return nil
	}
	if s := mt.saving; s != nil && s.manifest != nil {
		<-s.done // it was cut while those views were running
	}
	m, dir, err := findNewestManifest(mt.o.FS, mt.o.Dir)
	if m != nil {
		for _, id := range mt.stopped {
			if removed := mt.o.FS.Remove(mt.o.FS.PathJoin(dir, circuitName(id))); !errors.Is(removed, os.ErrNotExist) {
				err = errors.Join(err, removed)
			}
		}
		err = errors.Join(err, vfs.SyncDir(mt.o.FS, dir))
	}
	if err == nil {
		mt.stopped = nil
	}
	return err
}

func circuitName(id delta.RelationID) string { return strconv.FormatUint(uint64(id), 10) + ".circuit" }
