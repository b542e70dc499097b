package maintain

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
)

// The time of a view is the commit time of the last append, so time stands still while nothing is appended. The goroutine that applies the
// ticks therefore checks regularly (sendHeartbeat) whether the passing of time would change a view or free files. If so, it appends an event
// that carries the current time. The same check orders the expiration of rows (expiry.go).
const (
	// heartbeatInterval is how often the source checks whether such an event is needed.
	heartbeatInterval = 200 * time.Millisecond
	// recomputePauseFactor limits the cost of a view that is recomputed whole whenever the time advances: its task first idles for this multiple
	// of its last step's duration.
	recomputePauseFactor = 4
)

// timekeeping is the state with which the source advances the time.
type timekeeping struct {
	// expiring are the streams and append-only views with a retention.
	expiring []*catalog.Relation
	holds    definitionHolds
	// arrival is the time, in Unix microseconds, from which retention is measured for the rows that views append in the latest tick.
	arrival int64
	// cellStart is the tick.Tick.CellStart of the latest tick.
	cellStart int64
	streams   *ivm.StreamTracker
}

// loadStreams takes the event times that the streams have reached from the newest checkpoint, if the source is at its Position.
func (c *source) loadStreams(at delta.Position) {
	if saved := c.checkpoints.newest; saved != nil && saved.Position() == at {
		c.time.streams = ivm.NewStreamTracker(c.catalog, saved.Time(), saved.Streams())
	} else if c.time.streams == nil {
		c.time.streams = ivm.NewStreamTracker(c.catalog, time.Time{}, nil)
	}
}

// trackStreams gives a tick the event times that the streams have reached at its end.
func (c *source) trackStreams(t *tick.Tick) {
	c.time.streams.Take(t.Catalog, &t.Moment, t.Deltas)
	c.loadStreams(t.To) // A replay that has begun before the checkpoint may lack expired records.
	t.Moment.Streams = c.time.streams.Streams()
}

func (c *source) listExpiring() {
	c.time.expiring = slices.DeleteFunc(c.catalog.Timed(), func(r *catalog.Relation) bool { return !r.OnlyAdds() || r.Retention == 0 })
}

// noteArrival sets the time from which retention is measured for the rows that views append in a tick. The members of a cluster must expire
// the same rows although their ticks differ. So they use the time of the first append after the last shared cut, where all members end a
// tick. They use no time before the tick's cell, because a restore replays their log without the cuts.
func (c *source) noteArrival(ctx context.Context, t *tick.Tick) {
	switch {
	case !c.o.Replicated:
		c.time.arrival = t.Moment.Now.UnixMicro()
	case c.time.arrival == 0:
		c.time.arrival = cmp.Or(c.findFirstAfterCut(ctx), t.Began).UnixMicro()
	case c.moment.Shared:
		c.time.arrival = t.Began.UnixMicro()
	}
	c.time.arrival = max(c.time.arrival, t.CellStart)
}

// findFirstAfterCut returns the time of the append that follows the last shared cut before the source's Position; zero if it is unknown.
func (c *source) findFirstAfterCut(ctx context.Context) time.Time {
	snap, err := c.o.Views.Snapshot()
	if err != nil {
		return time.Time{}
	}
	defer func() { _ = snap.Close() }()
	cut, _, err := snap.LastMark(c.pos)
	if err != nil {
		return time.Time{}
	}
	entries, err := c.o.Log.ReadFrom(ctx, cut, 1)
	if err != nil || len(entries) == 0 {
		return time.Time{}
	}
	return entries[0].Time
}

// sendHeartbeat appends an event with the current time, if advancing the log's time would change something. In a cluster the leader asks for a
// shared cut (cuts.go) instead.
func (c *source) sendHeartbeat(ctx context.Context) {
	now, s := c.o.Clock.Now(), c.o.scheduler
	isIdle := c.isLogIdle(now)
	if isLeader := c.o.term.Load() != nil; isLeader {
		c.cuts.areAwaited = c.o.AreCutsAwaited != nil && c.o.AreCutsAwaited()
		isOverdue := time.Since(c.cuts.appliedAt) >= idleCutEvery
		c.cuts.isWanted = c.cuts.isWanted || isOverdue
		if isIdle && !c.cuts.isWanted {
			c.cuts.isWanted = s.needsEmptyTick(now) || len(c.findExpirable(now)) > 0
		}
		return
	}
	if c.o.MayFollow() || c.o.WithoutViews || c.orderExpiration(ctx, now) || !isIdle {
		return // A follower cannot append, and other appends advance the time anyway.
	}
	if freesSpace := c.hasReclaimableSpace(); freesSpace || s.needsEmptyTick(now) {
		_ = c.o.MarkTime(ctx, freesSpace) // a log that refuses appends has reported why, and the next heartbeat tries again
	}
}

// isLogIdle reports whether the log's time has stood still for heartbeatInterval.
func (c *source) isLogIdle(now time.Time) bool {
	return now.Sub(c.moment.Now) >= heartbeatInterval && c.pos == c.o.Log.End()
}

// needsEmptyTick reports whether a tick without rows would change an idle view. It may inspect the circuits of idle tasks, because only the
// source, which calls it, wakes tasks, and nobody can take a task over while it holds the mutex.
func (s *scheduler) needsEmptyTick(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	isIdle := func(k *task) bool { return k != nil && !k.scheduled.Awake() && !k.scheduled.IsInUse() }
	running := func(id delta.RelationID) *ivm.Program {
		if k := s.mu.byID[id]; isIdle(k) {
			return k.RunningProgram()
		}
		return nil
	}
	isDue := func(k *task) bool {
		return isIdle(k) && k.NeedsTick(now, !time.Now().Before(k.nextRecomputeAt), running)
	}
	for place := range s.mu.plan.Timed() {
		if isDue(place.Value) {
			return true
		}
	}
	for k := range s.mu.alarms.until {
		if isDue(k) {
			return true
		}
	}
	return false
}

// alarms has the views that the passing of time will change, but only later, so that not every tick needs to wake them. The scheduler's mutex
// guards it.
type alarms struct {
	// until has, for each task, the log's time up to which its view needs no tick. No entry is before earliest.
	until    map[*task]time.Time
	earliest time.Time
}

// set schedules a task's alarm for the time now + quiet. A quiet of 0 removes the alarm.
func (a *alarms) set(k *task, now time.Time, quiet time.Duration) {
	if quiet == 0 {
		delete(a.until, k)
		return
	}
	if a.until == nil {
		a.until = map[*task]time.Time{}
	}
	until := now.Add(quiet)
	a.until[k] = until
	if until.Before(a.earliest) {
		a.earliest = until
	}
}

// appendDue removes the alarms that a tick sets off, and appends their tasks.
func (a *alarms) appendDue(due []*task, m *ivm.Moment) []*task {
	if len(a.until) == 0 || !m.EndsOutage && !m.Now.After(a.earliest) {
		return due
	}
	a.earliest = m.Now.Add(time.Hour) // Any later time will do, because the loop lowers it to the first remaining alarm.
	for k, until := range a.until {
		if m.EndsOutage || m.Now.After(until) {
			due = append(due, k)
			delete(a.until, k)
		} else if until.Before(a.earliest) {
			a.earliest = until
		}
	}
	return due
}
