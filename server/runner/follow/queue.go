package follow

import (
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/server/runner/tick"
)

const (
	// queuedTicks is how far the applier runs ahead of a follower that is moving, and maxTicks how far ahead of one that is in a slow step.
	queuedTicks = 64
	maxTicks    = 8192
	// queuePoll is how often a waiting applier looks for a slow step.
	queuePoll = 2 * time.Millisecond
	// blockedPatience is how long writes wait behind a step that has taken taskPatience before its view is stopped.
	blockedPatience = 10 * time.Second
)

var errBlocking = errs.SQL(codes.ConfigurationLimitExceeded, "one change took more than %v to compute, and writes were waiting for it", taskPatience)

// Send passes a tick to the follower. Writes and definitions wait for the applier, so one slow view must not hold it up for long:
// first the queue grows, and when that is full too the view stops.
func (r *Views) Send(ctx context.Context, t *tick.Tick) error {
	ticks := r.ticks
	if ctx.Err() != nil {
		t.Release()
		return context.Cause(ctx)
	}
	ahead := queuedTicks
	if t.Merged && !r.end.Less(t.To) { // the next tick of a replay is sized by the memory of the latest steps
		ahead = 1
	}
	for began := time.Now(); len(ticks) >= ahead; {
		if r.o.watch.stalled(slowStep, everyView) != nil && len(ticks) < cap(ticks) && r.overflow < r.o.backlogBytes() {
			r.overflow += tickBytes(t)
			ticks <- t
			return nil
		}
		if time.Since(began) > blockedPatience && r.end.Less(t.To) { // nobody writes during a replay
			r.o.watch.interrupt(taskPatience, errBlocking)
		}
		select {
		case <-r.taken:
		case <-time.After(queuePoll):
		case <-ctx.Done():
			t.Release()
			return context.Cause(ctx)
		}
	}
	r.overflow = 0
	ticks <- t
	return nil
}

// noteTaken wakes an applier that waits in Send.
func (r *Views) noteTaken() {
	select {
	case r.taken <- struct{}{}:
	default:
	}
}

// EndOfTicks says that Send will not be called again.
func (r *Views) EndOfTicks() { close(r.ticks) }

// tickBytes is about the memory of the tick's changes.
func tickBytes(t *tick.Tick) (n int64) {
	for _, d := range t.Deltas {
		if d.Len() > 0 {
			n += int64(2*processors.Batch{Rows: d.Rows}.Bytes()) + d.Rows.NumCols()*columnOverhead
		}
	}
	return n
}
