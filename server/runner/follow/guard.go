package follow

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

// guarded runs work of the view's circuit. The work counts its memory in the view's account, ends when the view is dropped or replaced,
// and returns its panic as an error.
func (v *view) guarded(ctx context.Context, work func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(processors.WithAccount(ctx, &v.account))
	defer cancel(nil)
	if !v.beside {
		v.o.relief.begin(v)
		defer v.o.relief.end(v)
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
	v.account.SetWork(0) // another step may be waiting for it
	return cmp.Or(context.Cause(ctx), err)
}

// fail stops a view from following: a panic or an exceeded limit must not stop the other views. It returns
// the errors that concern all views.
func (f *follower) fail(ctx context.Context, v *view, err error) error {
	if err == nil || ctx.Err() != nil || errs.Is(err, errs.Corrupt) {
		return err
	}
	f.breaks(v, err)
	return nil
}

// stopsAtPanic stops a view if err was a panic, and reports whether it has. It is for work whose other errors are those of the disk.
func (f *follower) stopsAtPanic(v *view, err error) bool {
	panicked := errs.StackOf(err) != ""
	if panicked {
		f.breaks(v, err)
	}
	return panicked
}

// breaks stops a view and frees its state.
func (f *follower) breaks(v *view, err error) {
	if v.release(); v.program != nil {
		v.program.Discard(err)
	}
	v.broken = err
	if err == errWithoutViews {
		return
	}
	f.stopped = append(f.stopped, v.rel.ID)
	f.retryLater(v, err)
	f.status.stale.Store(true)
	if f.o.Broken != nil && err != errSuperseded {
		f.o.Broken(v.rel, err)
	}
}

// invalidate removes the checkpoints of the views that have stopped, before the heap takes a tick without their changes. A replay might
// not stop at the same place, and would then step the circuit past changes that its rows never got.
func (f *follower) invalidate() error {
	if len(f.stopped) == 0 {
		return nil
	}
	m, dir, err := newestManifest(f.o.FS, f.o.Dir)
	if m != nil {
		for _, id := range f.stopped {
			if removed := f.o.FS.Remove(f.o.FS.PathJoin(dir, circuitName(id))); !errors.Is(removed, os.ErrNotExist) {
				err = errors.Join(err, removed)
			}
		}
		err = errors.Join(err, vfs.SyncDir(f.o.FS, dir))
	}
	if err == nil {
		f.stopped = nil
	}
	return err
}

func circuitName(id delta.RelationID) string { return strconv.FormatUint(uint64(id), 10) + ".circuit" }
