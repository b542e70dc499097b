package view

import (
	"cmp"
	"context"
	"errors"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/views/version"
)

// This file confines a failure to the view in which it happens. A panic or an exceeded limit stops that view, and the other views go on.

// runGuarded runs work on the view's circuit. It charges the work's memory to the view's account, cancels slow work
// when the view is dropped or replaced, and returns a panic as an error.
func (v *view) runGuarded(ctx context.Context, work func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(processors.WithAccount(ctx, &v.account))
	defer cancel(nil)
	ctx, stop := v.startTiming(ctx)
	defer stop()
	// tryExceedPool may set Spared so that this work can exceed the memory pool. That permission ends with the work.
	if v.role == serving {
		defer func(spared bool) { v.account.Spared = spared }(v.account.Spared)
	}
	ctx = processors.WithRelief(ctx, func() bool { return v.tryFreeMemory(ctx) })
	if !v.failsOnFault {
		ctx = processors.WithFaults(ctx, v.noteFault)
	}
	v.watchedStep = v.o.Watch.Begin(v.rel, v.role == serving, cancel)
	defer v.watchedStep.End()
	err := errs.Guard(func() error { return work(ctx) })
	if err == nil {
		return nil
	}
	// The working memory is freed at once, because another step may be waiting for it.
	v.account.SetWork(0)
	return cmp.Or(context.Cause(ctx), err)
}

// fail stops the view if err concerns only that view, as a panic or an exceeded limit does, so that the other views
// go on. It returns err instead if ctx has ended or data is corrupt, which concerns all views.
func (k *Task) fail(ctx context.Context, err error) error {
	if err == nil || ctx.Err() != nil || errs.Is(err, errs.Corrupt) {
		return err
	}
	k.stopView(err)
	return nil
}

// stopIfPanicked stops the view if err comes from a panic, and reports whether it did. Callers use it where any other
// error is an I/O error, for which the view is not to blame.
func (k *Task) stopIfPanicked(err error) bool {
	panicked := errs.StackOf(err) != ""
	if panicked {
		k.stopView(err)
	}
	return panicked
}

// stopView stops maintaining the view because of err, and frees its state. The stored rows stay as they are. The next step stores a mark
// that the view has stopped. Without that mark, a restart would load an older checkpoint, and the replay would give the circuit changes
// that never reached the stored rows.
func (k *Task) stopView(err error) {
	v := k.v
	v.release()
	if v.program != nil {
		v.program.Discard(err)
		k.o.routes.remove(v.program)
	}
	v.stop(err)
	if err == ErrWithoutViews {
		return
	}
	// During a shutdown, the error may be due merely to an interrupted wait, so it is not recorded as a failure of the view.
	if k.o.Stopping != nil && k.o.Stopping.Err() != nil {
		k.interruption = k.o.Stopping.Err()
		return
	}
	k.hasUnreportedStop = true
	if errors.Is(err, lsm.ErrUnusable) {
		k.o.ReportDamage(err)
	}
	k.retryLater(err)
	k.status.stale.Store(true)
	if k.o.Broken != nil && err != version.ErrSuperseded {
		k.o.Broken(v.rel, v.dependsOnPast(k.catalog), err)
	}
}
