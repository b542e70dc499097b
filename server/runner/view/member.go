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

// In a replicated database, a view can stop or lose its state on one member alone. That member computes the view again
// only if the result is certain to equal the rows of the other members. This file makes that decision, and schedules the retries of stopped
// views.

// errDiverges stops a view whose rows, if computed again, might differ from those of the other members.
var errDiverges = errs.New(errs.Unavailable, "its state is lost on this member, and computing it again could give other rows than the other members have: "+
	"a member of a Raft cluster copies the data of one on which the view runs; if it runs on none, replace the view with another query; "+
	"restore a shard, or start it on an empty directory if a replica or Kafka has all its records")

// dependsOnPast reports whether a view's rows may depend on when it was computed, and not only on the current rows of its
// inputs.
func (v *view) dependsOnPast(snap *catalog.Snapshot) bool {
	if v.rel.Staged() { // Only the internal views in the shards depend on the past, not the view that merges their results.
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
	// A member that computed such a view again would have other rows than the other members.
	return k.o.Replicated && v.dependsOnPast(k.catalog)
}

// mayDiverge reports whether computing a view at the end of a tick may produce other rows than the other members have.
// A stream with a retention causes no divergence as long as none of its rows has expired.
func (k *Task) mayDiverge(t *Step, from *viewstore.Reading) bool {
	v := k.v
	if !k.o.Replicated || !v.dependsOnPast(k.catalog) {
		return false
	}
	if v.sharedFillAt == t.To {
		// In a replay the column store may be ahead of this tick, and may already have removed rows that the other members read in it.
		return from.Ahead && v.program.LacksInput(from.Expiry) && slices.ContainsFunc(v.inputs, from.HasExpiredSince)
	}
	return v.hasFixedRows() || v.program.LacksInput(from.Expiry) || v.readsExpiringTier(k.catalog)
}

// hasFixedRows reports whether the view's stored rows cannot be computed again even from complete inputs: they are closed windows, come from
// an earlier query, or expire by the time at which they were appended.
func (v *view) hasFixedRows() bool {
	expiresByArrival := v.rel.AppendOnly && v.rel.Expires()
	return v.rel.Final || v.rel.KeepsRows || expiresByArrival
}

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

// retry holds the time of a view's latest scheduled attempt, and the pauses between its attempts.
type retry struct {
	at      time.Time
	backoff clock.Backoff
}

// retryLater schedules another attempt for a view that has stopped for lack of memory or time on this member, or whose recursion has met a
// cycle in the data, which may be deleted again. It also does for any view whose state on disk was damaged, because the attempt does not use
// that state. After any other cause, a retry would not help.
func (k *Task) retryLater(cause error) {
	v := k.v
	isLocal := k.o.Replicated && (exec.OutOfMemory(cause) || errors.Is(cause, watchdog.ErrBlocking))
	mayBeTemporary := (isLocal || ivm.IsRunaway(cause)) && !v.rel.Final && !v.rel.Temporal
	if !mayBeTemporary && !errors.Is(cause, lsm.ErrUnusable) {
		return
	}
	now := k.o.Clock.Now()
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

// losesInputRows reports whether a step expires rows that a view without an incremental form has read. Its result is then out of date.
// If it waited for its next input, members and replays could see the expiration at different Positions.
func (k *Task) losesInputRows(t *Step) bool {
	return k.v.needsStepTo(t.To) && k.v.isRecomputed() && t.expiresInputs(k.v)
}

// expiresInputs reports whether a step may expire rows of a view's inputs.
func (t *Step) expiresInputs(v *view) bool {
	return slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool { return slices.Contains(t.ExpiredInputs, id) })
}
