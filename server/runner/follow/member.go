package follow

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/views/catalog"
)

// A view stops, or loses its state, on one member of a replicated database alone. That member computes it again only if it then has the
// rows that the others have.

// errDiverges stops a view for which that is not certain.
var errDiverges = errs.New(errs.Unavailable, "its state is lost on this member, and computing it again could give other rows than the other members have: "+
	"remove this member and join it again, or replace the view while it is stopped on the leader")

// hasPast reports whether a view's rows may depend on when it was computed, and not only on what its inputs have now.
func (f *follower) hasPast(v *view) bool {
	return v.rel.Final || v.rel.Temporal || v.program != nil && !v.recomputed() && slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool {
		in, ok := f.catalog.ByID(id)
		return ok && in.Expires() && (in.Kind == catalog.Stream || v.program.Keeps(id))
	})
}

// spared reports whether a view that stops may never have its rows again.
func (f *follower) spared(v *view) bool { return f.preserves(v) || f.o.Replicated && f.hasPast(v) }

// diverges reports whether computing a view at the end of a tick may give other rows than the other members have. A stream from which
// nothing has expired yet is as good as one that never expires.
func (f *follower) diverges(v *view, t *tick.Tick, from *reading) bool {
	if !f.o.Replicated || v.agreed == t.To || !f.hasPast(v) {
		return false
	}
	return v.rel.Final || v.program.Lacks(from.expiry) || f.readsExpiringTier(v)
}

func (f *follower) readsExpiringTier(v *view) bool {
	return slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool {
		in, ok := f.catalog.ByID(id)
		return ok && in.Kind == catalog.MaterializedView && in.Expires() && v.program.Keeps(id)
	})
}

// stopOverStale stops the views with final rows that have read a stale view in a tick.
func (f *follower) stopOverStale(stale []delta.RelationID) {
	for _, v := range f.views {
		if v.rel.Final && v.synced && v.broken == nil && slices.Contains(stale, v.rel.ID) {
			f.breaks(v, errDiverges)
		}
	}
}

// A view that has stopped for lack of memory or time is tried again after pauses that double from firstRetry to lastRetry, and that are
// retryShare times as long as the tick of the failed attempt: it holds up all other views.
const (
	firstRetry, lastRetry = 2 * time.Second, 10 * time.Minute
	retryShare            = 10
)

// retry is when a view was last due to be tried again, and the pause before that.
type retry struct {
	at    time.Time
	pause time.Duration
}

// retryLater schedules another attempt for a view that has stopped, unless the cause is one that all members have.
func (f *follower) retryLater(v *view, cause error) {
	if !f.o.Replicated || !exec.OutOfMemory(cause) && !errors.Is(cause, errBlocking) || v.rel.Final || v.rel.Temporal {
		return
	}
	now, last := f.o.Clock.Now(), f.retries[v.rel.ID]
	if now.Sub(last.at) > lastRetry {
		last.pause = 0
	}
	pause := min(max(2*last.pause, firstRetry), lastRetry)
	if f.time.ended.Before(f.time.began) { // within a tick
		pause = max(pause, retryShare*now.Sub(f.time.began))
	}
	v.retries, f.retries[v.rel.ID] = true, retry{now.Add(pause), pause}
}

func (f *follower) retryDue(v *view, now time.Time) bool {
	return v.retries && !now.Before(f.retries[v.rel.ID].at)
}

// reopen empties the views that a present tick computes again: those whose retry is due, and those that run a query over a stream from
// which the tick expires rows. Such a query would otherwise see the loss whenever this member next runs it.
func (f *follower) reopen(t *tick.Tick) {
	opened := false
	for _, v := range f.views {
		if f.retryDue(v, f.time.began) || v.due(t.To) && v.recomputed() && expires(t, v) {
			f.open(v, v.rel)
			opened = true
		}
	}
	if opened {
		f.arrange()
	}
}

// expires reports whether a tick may expire rows of a view's inputs.
func expires(t *tick.Tick, v *view) bool {
	return slices.ContainsFunc(v.inputs, func(id delta.RelationID) bool { _, ok := t.Orders.Expire[id]; return ok })
}

// inThePast gives a replayed tick with definitions its tables from undo records, if no other store is ahead of it. A view with a past is
// then computed where the other members have computed it. The caller calls done after the tick.
func (f *follower) inThePast(t *tick.Tick) (done func(), err error) {
	if t.Tables != nil || len(t.Changed) == 0 || t.To.Less(f.together) {
		return func() {}, nil
	}
	// Over a Kafka cluster, a new directory that is stopped while it catches up has its tables far ahead of its views.
	if _, shared := f.o.Log.(log.SharedLog); !f.o.Replicated && (!shared || t.To.Less(f.o.Tables.UndoFloor())) {
		return func() {}, nil
	}
	now, err := f.o.Tables.Snapshot()
	if err != nil {
		return nil, err
	}
	if t.Tables, err = now.AsOf(t.To); err != nil {
		return nil, errors.Join(err, now.Close())
	}
	return func() { t.Tables, _ = nil, now.Close() }, nil
}

// refill gives a new view its state in the tick of its definition, when a crash has left its rows but not the checkpoint.
func (f *follower) refill(ctx context.Context, v *view, t *tick.Tick) error {
	rows, err := f.o.Views.Snapshot()
	if err != nil {
		return err
	}
	defer func() { _ = rows.Close() }()
	if v.failed = f.prepare(ctx, v); v.failed == nil {
		err = f.read(t, rows, func(r *reading) { v.failed = v.compute(ctx, r, func(delta.Delta) error { return nil }) })
	}
	if f.arrangeTiers(); err != nil {
		return err
	}
	return f.fail(ctx, v, v.failed)
}
