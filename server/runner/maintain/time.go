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
// ticks (batches of appends) therefore checks regularly (sendHeartbeat) whether the passing of time would change a view or free files. If so,
// it appends an event that carries the current time. The same check orders the expiration of rows (expiry.go).
//
// This file also tracks three other times: the event time that each stream has reached (trackStreams), the time from which the retention of
// a view's new rows is measured (noteArrival), and the time at which an idle view next needs a tick (alarms).
const (
	// heartbeatInterval is how often the server checks whether it must append an event in order to advance the views' time.
	heartbeatInterval = 200 * time.Millisecond
	// recomputePauseFactor limits the cost of a view that runs its whole query whenever the time advances. Before time alone causes another
	// step, the view's task must have been idle for this multiple of its last step's duration.
	recomputePauseFactor = 4
)

// timekeeping is the state with which the event loop tracks the views' time and the retention of rows.
type timekeeping struct {
	// expiring are the streams and append-only views with a retention.
	expiring []*catalog.Relation
	holds    definitionHolds
	// arrival is the time, in Unix microseconds, from which retention is measured for the rows that views append in the latest tick.
	arrival int64
	// cellStart is the tick.Tick.CellStart of the latest tick: the start of the time interval whose rows expire together.
	cellStart int64
	streams   *ivm.StreamTracker
}

// loadStreams loads the event time that each stream has reached from the newest checkpoint, if that checkpoint is at the given Position.
// Otherwise it keeps the tracked event times, or starts without any.
func (c *source) loadStreams(at delta.Position) {
	if saved := c.checkpoints.newest; saved != nil && saved.Position() == at {
		c.time.streams = ivm.NewStreamTracker(c.catalog, saved.Time(), saved.Streams())
	} else if c.time.streams == nil {
		c.time.streams = ivm.NewStreamTracker(c.catalog, time.Time{}, nil)
	}
}

// trackStreams sets t.Moment.Streams to the event time that each stream has reached at the end of the tick t.
func (c *source) trackStreams(t *tick.Tick) {
	c.time.streams.Take(t.Catalog, &t.Moment, t.Deltas)
	// When a replay reaches the checkpoint, the checkpoint's event times replace the tracked ones. A replay that began earlier may have
	// missed records that have expired from the log.
	c.loadStreams(t.To)
	t.Moment.Streams = c.time.streams.Streams()
}

func (c *source) listExpiring() {
	c.time.expiring = slices.DeleteFunc(c.catalog.Timed(), func(r *catalog.Relation) bool { return !r.OnlyAdds() || r.Retention == 0 })
}

// noteArrival sets the time from which retention is measured for the rows that views append in the tick t. The members of a cluster must
// expire the same rows although their ticks differ. They therefore all use the time of the first append after the last shared cut, a
// Position at which every member ends a tick. The time is never before t.CellStart, the start of the interval whose rows expire together,
// because a restore dates the rows by their steps and must expire the same rows too.
func (c *source) noteArrival(ctx context.Context, t *tick.Tick) {
	switch {
	case !c.o.Replicated:
		c.time.arrival = t.Moment.Now.UnixMicro()
	// This is the first tick since the start, so the first append after the last shared cut may precede it. Began is the time of t's first append.
	case c.time.arrival == 0:
		c.time.arrival = cmp.Or(c.findFirstAfterCut(ctx), t.Began).UnixMicro()
	// The previous tick ended at a shared cut. If it did not, the arrival time stays as it is.
	case c.moment.Shared:
		c.time.arrival = t.Began.UnixMicro()
	}
	c.time.arrival = max(c.time.arrival, t.CellStart)
}

// findFirstAfterCut returns the time of the first append after the last shared cut that has been applied, or zero if that time is
// unknown. A shared cut is a Position at which all members of a cluster end a tick.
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

// sendHeartbeat appends an event with the current time, if advancing the log's time would change a view or free disk space. The leader of
// a cluster instead requests a shared cut (cuts.go), which carries the time too.
func (c *source) sendHeartbeat(ctx context.Context) {
	now, s := c.o.Clock.Now(), c.o.scheduler
	isIdle := c.isLogIdle(now)
	if isLeader := c.o.term.Load() != nil; isLeader {
		if c.o.AskMembers != nil {
			c.cuts.members = c.o.AskMembers()
		}
		isOverdue := time.Since(c.cuts.appliedAt) >= idleCutEvery
		c.cuts.isWanted = c.cuts.isWanted || isOverdue
		if isIdle && !c.cuts.isWanted {
			c.cuts.isWanted = s.needsEmptyTick(now) || len(c.findExpirable(now)) > 0
		}
		return
	}
	if c.o.MayFollow() || c.o.WithoutViews || c.orderExpiration(ctx, now) || !isIdle {
		// A follower cannot append, and a server with --without-views has no view to advance. If an expiration was just ordered or the log is
		// busy, those appends advance the time anyway.
		return
	}
	if freesSpace := c.hasReclaimableSpace(); freesSpace || s.needsEmptyTick(now) {
		// The error is ignored, because the log has reported it and the next heartbeat tries again.
		_ = c.o.MarkTime(ctx, freesSpace)
	}
}

// isLogIdle reports whether the log's time has stood still for heartbeatInterval.
func (c *source) isLogIdle(now time.Time) bool {
	return now.Sub(c.moment.Now) >= heartbeatInterval && c.pos == c.o.Log.End()
}

// needsEmptyTick reports whether a tick without rows would change an idle view. Inspecting the circuits of idle tasks is safe here for
// two reasons. Only the calling goroutine, which applies the ticks, wakes tasks. And no other goroutine can take over a task while this
// method holds the mutex.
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

// alarms tracks the views that the passing of time will change, but only after a known delay. Until then, ticks that do not change their
// inputs need not wake them. The scheduler's mutex guards it.
type alarms struct {
	// until has, for each task, the log's time up to which its view needs no tick. earliest is a lower bound of all those times.
	until    map[*task]time.Time
	earliest time.Time
}

// set schedules the task k to be woken once the log's time has advanced from now by the duration quiet. If quiet is 0, set removes the
// alarm.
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

// appendDue appends to due the tasks whose alarms have passed at the time of the tick m, and removes those alarms. A tick that ends an
// outage, which is a period in which the server accepted no records or kept a producer waiting, sets off all alarms.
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
