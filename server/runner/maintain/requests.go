package maintain

import (
	"context"
	"time"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/runner/watchdog"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// One goroutine, Views.Follow, applies the ticks (batches of appends) and owns the state of the source. This file lets other goroutines run
// a function in that goroutine between two ticks, either at once or when all views have caught up, as a backup needs.

// runInSource runs a request in the goroutine that applies the ticks (Follow), between two ticks. The request receives the context of Follow; ctx
// only bounds the wait for it to start.
func (r *Views) runInSource(ctx context.Context, request func(running context.Context) error) error {
	done := make(chan error, 1)
	select {
	case r.requests <- func(running context.Context) { done <- request(running) }:
		return <-done
	case <-r.stopped:
		return errStopped
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// firstCatchUpTimeout is how long runWhenCaughtUp first keeps the ticks waiting.
const firstCatchUpTimeout = 100 * time.Millisecond

// runWhenCaughtUp runs a request as runInSource does, but only when all views have taken the newest tick. Ticks must wait for that, so
// runWhenCaughtUp first lets slow views catch up without holding the ticks back. If they have fallen behind again, it retries with twice the
// time limit.
func (r *Views) runWhenCaughtUp(ctx context.Context, request func() error) error {
	s := r.o.scheduler
	ran := false
	for timeLimit := firstCatchUpTimeout; ; timeLimit *= 2 {
		// The version is acquired only to wait until all views have reached the newest published tick.
		complete, err := r.o.Versions.Acquire(ctx, r.Published())
		if err != nil {
			return err
		}
		release(complete)
		err = r.runInSource(ctx, func(context.Context) error {
			waitCtx, cancel := context.WithTimeout(ctx, timeLimit)
			defer cancel()
			if ran = s.await(waitCtx, s.areViewsCaughtUp) == nil; !ran {
				return nil
			}
			return request()
		})
		if ran || err != nil {
			return err
		}
	}
}

// runWhenCaughtUpUnlessStalled is runWhenCaughtUp with the limits of waitUnlessStalled.
func (r *Views) runWhenCaughtUpUnlessStalled(ctx context.Context, request func() error) error {
	return r.waitUnlessStalled(ctx, func(ctx context.Context) error { return r.runWhenCaughtUp(ctx, request) })
}

// waitUnlessStalled calls wait, which needs all views at one Position, as a backup does. It fails when one view's step has run for
// StallTimeout, and when the server runs without views.
func (r *Views) waitUnlessStalled(ctx context.Context, wait func(context.Context) error) error {
	if r.o.WithoutViews {
		return errs.New(errs.Unavailable, "the server runs with --without-views, so its views are behind its tables").WithHint("Start it without that flag first.")
	}
	if r.Recovering() { // the stores are at different Positions
		select {
		case <-r.recovered:
		case <-r.stopped:
		case <-time.After(watchdog.StallTimeout):
			return version.ErrRecovering
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return r.o.Watch.WaitUnlessStalled(ctx, watchdog.StallTimeout, everyView, wait)
}

func everyView(*catalog.Relation) bool { return true }
