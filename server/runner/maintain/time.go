package maintain

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// The time of a view is the commit time of the last append. When nothing is appended and the time alone would change a view or
// expire rows, the view maintainer has an event appended that carries the current time.
const (
	// beatEvery is how often the view maintainer checks whether such an event is needed.
	beatEvery = 200 * time.Millisecond
	// restlessPause limits the cost of a view that is recomputed whole whenever the time advances: the view maintainer first
	// idles for this multiple of the last tick's duration.
	restlessPause = 4
)

// timekeeping is the state with which the view maintainer advances the time of views.
type timekeeping struct {
	moment ivm.Moment // of the current tick, or the last one
	// expiring are the streams and append-only views with a retention, and expired is the log's time when their rows were last looked at.
	expiring []*catalog.Relation
	expired  time.Time
	// viewExpirations are the current tick's expirations of append-only views. afterCut caches arrivalTime until the next shared cut.
	viewExpirations []columnar.RelationChange
	afterCut        int64
	// began and ended bound the last tick by the clock.
	began, ended time.Time
}

// momentOf is the moment of a step to a Position, which is the end of the tick or, for a part of it, its start.
func (mt *maintainer) momentOf(t *tick.Tick, to log.Position) ivm.Moment {
	m := mt.time.moment
	if to != t.To {
		m = ivm.Moment{Now: m.Now, Partial: true, Replicated: m.Replicated}
	}
	return mt.completeMoment(m)
}

// completeMoment adds to the moment of a tick what the applier does not know.
func (mt *maintainer) completeMoment(m ivm.Moment) ivm.Moment {
	m.Reprieve, m.Catalog, m.Running = mt.o.Log.History().Reprieve(), mt.catalog, mt.runningProgram
	return m
}

// beat moves the log's time if that would change something.
func (mt *maintainer) beat(ctx context.Context) {
	now := mt.o.Clock.Now()
	switch {
	case mt.o.term.Load() != nil:
		mt.cuts.wanted = mt.cuts.wanted || time.Since(mt.cuts.applied) >= idleCutEvery || mt.idle(now) && (mt.needsEmptyTick(now) || len(mt.expirable(now)) > 0)
	case mt.o.MayFollow() || mt.o.WithoutViews || !mt.idle(now):
	case mt.needsEmptyTick(now) || len(mt.expirations(now)) > 0:
		mt.time.expired = time.Time{}
		_ = mt.o.MarkTime(ctx) // a log that refuses appends has reported why, and the next beat tries again
	}
}

// idle reports whether the log's time has stood still for a beat.
func (mt *maintainer) idle(now time.Time) bool {
	return now.Sub(mt.time.moment.Now) >= beatEvery && mt.pos == mt.o.Log.End()
}

// needsEmptyTick reports whether a tick without rows would change a view. A view that has stopped between ticks needs a tick to be published as stopped.
func (mt *maintainer) needsEmptyTick(now time.Time) bool {
	rested := now.Sub(mt.time.ended) >= restlessPause*mt.time.ended.Sub(mt.time.began)
	return len(mt.stopped) > 0 || slices.ContainsFunc(mt.views, func(v *view) bool {
		return mt.retryDue(v, now) || v.broken == nil && (!v.synced && !v.rel.Staged() || v.program.Restless && rested || v.program.Due(now, mt.runningProgram))
	})
}

// runningProgram is an ivm.Running.
func (mt *maintainer) runningProgram(id delta.RelationID) *ivm.Program {
	if v := mt.find(id); v != nil && v.synced && v.broken == nil {
		return v.program
	}
	return nil
}

// expirations are the changes that remove the rows of streams which have outlived their retention at a time.
func (mt *maintainer) expirations(now time.Time) (changes []columnar.RelationChange) {
	for _, rel := range mt.time.expiring {
		if until := rel.Horizon(now); !rel.Reprieved(mt.o.Log.History().Reprieve(), now) && mt.o.Columnar.Expiring(rel.ID, until) {
			changes = append(changes, columnar.RelationChange{Relation: rel.ID, Time: now.UnixMicro(), Expire: until})
		}
	}
	return changes
}

// dueExpirations are the expirations of the current tick. Rows stay while a view has yet to be computed from them.
func (mt *maintainer) dueExpirations() []columnar.RelationChange {
	now := mt.time.moment.Now
	if mt.o.Replicated || now.Sub(mt.time.expired) < beatEvery || mt.o.WithoutViews || slices.ContainsFunc(mt.views, func(v *view) bool { return !v.synced && v.broken == nil }) {
		return nil
	}
	mt.time.expired = now
	return mt.expirations(now)
}
