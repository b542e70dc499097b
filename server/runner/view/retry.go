package view

import (
	"errors"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/server/runner/watchdog"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/ivm"
)

// A view that has stopped for a temporary cause is retried after a pause that doubles from firstRetry to lastRetry. If it ran out of memory
// or time, the pause is also at least retryShare times as long as the failed step took, because each attempt takes memory and time away
// from the other views.
const (
	firstRetry, lastRetry = 2 * time.Second, 10 * time.Minute
	retryShare            = 10
)

// retry holds the time of the latest attempt that was scheduled to restart a stopped view, and the backoff between attempts.
type retry struct {
	at      time.Time
	backoff clock.Backoff
}

// retryLater schedules an attempt to compute a stopped view again, if the cause of the stop may pass. These causes may pass:
//   - A cluster member has run out of memory or time.
//   - A recursive query has met a cycle in the data, which may be deleted again.
//   - The state that was evicted to disk is damaged. The attempt does not use that state.
//
// A view with a temporal join or with emit = 'on_window_close' is retried only for the last cause.
func (k *Task) retryLater(cause error) {
	v := k.v
	isLocal := k.o.Replicated && (exec.OutOfMemory(cause) || errors.Is(cause, watchdog.ErrBlocking))
	mayBeTemporary := (isLocal || ivm.IsRunaway(cause)) && !v.rel.Final && !v.rel.Temporal
	if !mayBeTemporary && !errors.Is(cause, lsm.ErrUnusable) {
		return
	}
	now := k.o.Clock.Now()
	// The backoff starts over at the first stop, and if the last scheduled attempt was long ago.
	if now.Sub(k.retry.at) > lastRetry {
		k.retry.backoff = clock.Backoff{First: firstRetry, Longest: lastRetry}
	}
	pause := k.retry.backoff.Next()
	if isLocal {
		pause = max(pause, retryShare*v.stats.lastStepTime)
	}
	v.isRetryScheduled, k.retry.at = true, now.Add(pause)
}

func (k *Task) isRetryDue(now time.Time) bool { return k.v.isRetryScheduled && !now.Before(k.retry.at) }
