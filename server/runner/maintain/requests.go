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
// a function in that goroutine between two ticks, either at once or when all views have caught up, as the split of a shard needs.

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

// firstCatchUpTimeout is how long runWhenCaughtUp holds back new ticks in its first attempt to let all views catch up.
const firstCatchUpTimeout = 100 * time.Millisecond

// runWhenCaughtUp runs request between two ticks, at a moment when all views have processed the newest tick. New ticks are held back
// while it waits for that moment, so it first lets slow views catch up without holding ticks back. If the views then do not catch up
// within a time limit, it starts over with twice the limit.
func (r *Views) runWhenCaughtUp(ctx context.Context, request func() error) error {
	s := r.o.scheduler
	ran := false
	for timeLimit := firstCatchUpTimeout; ; timeLimit *= 2 {
		// The snapshot is acquired only in order to wait until all views have reached the newest published tick.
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

// runWhenCaughtUpUnlessStalled is runWhenCaughtUp, but fails instead of waiting indefinitely for a stalled view: see waitUnlessStalled.
func (r *Views) runWhenCaughtUpUnlessStalled(ctx context.Context, request func() error) error {
	return r.waitUnlessStalled(ctx, func(ctx context.Context) error { return r.runWhenCaughtUp(ctx, request) })
}

// waitUnlessStalled calls the function wait, which blocks until all views have reached some Position, as a backup needs. It fails if a step of
// any view has run for watchdog.StallTimeout, and if the server runs with --without-views.
func (r *Views) waitUnlessStalled(ctx context.Context, wait func(context.Context) error) error {
	if r.o.WithoutViews {
		return errs.New(errs.Unavailable, "the server runs with --without-views, so its views are behind its tables").WithHint("Start it without that flag first.")
	}
	// During recovery the stores are at different Positions, so recovery must end first.
	if r.Recovering() {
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
