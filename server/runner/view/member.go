package view

import (
	"errors"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/clock"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/lsm"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/server/runner/watchdog"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// In a cluster, a view can stop or lose its state on one member alone. That member computes the view again only if the result is certain
// to equal the rows of the other members. This file makes that decision (mayDiverge), and schedules the retries of stopped views
// (retryLater).

// errDiverges stops a view whose rows, if computed again, might differ from those of the other members.
var errDiverges = errs.New(errs.Unavailable, "its state is lost on this member, and computing it again could give other rows than the other members have: "+
	"a member of a Raft cluster copies the data of one on which the view runs; if it runs on none, replace the view with another query; "+
	"restore a shard, or start it on an empty directory if a replica or Kafka has all its records")

// dependsOnPast reports whether a view's rows may depend on when it was computed, and not only on the current rows of its
// inputs.
func (v *view) dependsOnPast(snap *catalog.Snapshot) bool {
	// A view that merges the shards' partial results follows from them alone. Only the internal views that compute those results can depend
	// on the past.
	if v.rel.Staged() {
		return false
	}
	if v.rel.DefinedByPast() {
		return true
	}
	isIncremental := v.program != nil && !v.isRecomputed()
	return isIncremental && slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool {
		in, ok := snap.ByID(id)
		return ok && v.keepsExpired(in)
	})
}

// keepsExpired reports whether the view keeps the results of rows that expire from an input.
func (v *view) keepsExpired(in *catalog.Relation) bool {
	return in.Expires() && (in.OnlyAdds() || v.program.Keeps(in.ID))
}

// mustStopLast reports whether a view should be the last to be stopped for lack of memory, because it might never get its
// rows back.
func (k *Task) mustStopLast(v *view) bool {
	if k.preservesHistory(v) || v.rel.KeepsRows {
		return true
	}
	// In a cluster, computing a view again gives other rows than the other members have if its rows depend on when it was computed.
	return k.o.Replicated && v.dependsOnPast(k.catalog)
}

// mayDiverge reports whether computing the view from its inputs at the end of the step t may produce other rows than the other members of
// the cluster have. A stream with a retention causes no divergence as long as none of its rows has expired.
func (k *Task) mayDiverge(t *Step, from *viewstore.Reading) bool {
	v := k.v
	if !k.o.Replicated || !v.dependsOnPast(k.catalog) {
		return false
	}
	if v.sharedFillAt == t.To {
		// All members compute the view in this tick, because a definition has changed. They can differ only in a replay: the column store may
		// then be ahead of the tick, and may have removed expired rows that the other members still read.
		return from.Ahead && v.program.LacksInput(from.Expiry) && slices.ContainsFunc(v.inputs, from.HasExpiredSince)
	}
	// This member computes the view alone, and gets the same rows as the others only if they follow from the input that is still stored.
	return v.hasFixedRows() || v.program.LacksInput(from.Expiry) || v.readsExpiringTier(k.catalog)
}

// hasFixedRows reports whether the view's stored rows cannot be computed again even from complete inputs: they are closed windows, come from
// an earlier query, or expire by the time at which they were appended.
func (v *view) hasFixedRows() bool {
	expiresByArrival := v.rel.AppendOnly && v.rel.Expires()
	return v.rel.Final || v.rel.KeepsRows || expiresByArrival
}

// readsExpiringTier reports whether the view reads a downsampling view with a retention, and keeps the results of its expired buckets.
func (v *view) readsExpiringTier(snap *catalog.Snapshot) bool {
	return slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool {
		in, ok := snap.ByID(id)
		return ok && !in.OnlyAdds() && in.Expires() && v.program.Keeps(id)
	})
}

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

// losesInputRows reports whether the view has no incremental form and rows of its inputs expire in the step t. The view must then be
// computed again in this step. If it waited for its next input instead, cluster members and replays could see the expiration at different
// Positions.
func (k *Task) losesInputRows(t *Step) bool {
	return k.v.needsStepTo(t.To) && k.v.isRecomputed() && t.expiresInputs(k.v)
}

// expiresInputs reports whether a step may expire rows of a view's inputs.
func (t *Step) expiresInputs(v *view) bool {
	return slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool { return slices.Contains(t.ExpiredInputs, id) })
}
