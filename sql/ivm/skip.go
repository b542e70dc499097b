package ivm

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/op"
)

// Most ticks have no rows for a given view, but a view that depends on time may still change in them. This file tells the caller cheaply
// whether such a tick needs a Step. A view that is not Timed never needs one. Otherwise the caller asks Skip for each tick, except during the
// time that Quiet returns. That time is zero for a Clocked view, which depends on time in other ways than through watermarks.

// Skip moves the view past a tick that has no rows for it, and reports whether it could. If it could not, the tick needs a Step. The tick
// ends at the Position to, and m has its time. A Step is always needed for the first tick after a backfill, after a restore, after a tick that
// ended inside an append, and after a change of the catalog.
func (p *Program) Skip(m *Moment, to delta.Position) bool {
	t := p.timed
	last := &t.moment
	hasSameRules := last.Catalog == m.Catalog && last.RetentionGraceStart.Equal(m.RetentionGraceStart)
	if p.needsAnyTick() || !hasSameRules {
		return false
	}
	now := m.Now.UnixMicro()
	switch {
	case t.watermarks != nil && t.watermarks.needsStep(m): // A window may close.
		return false
	case t.tier != nil && !t.isTierUnchanged(m): // A time bucket may expire.
		return false
	case len(t.thresholds) > 0 && !t.areThresholdsUnchanged(now): // A row may enter or leave a filter on now().
		return false
	}
	if t.watermarks != nil {
		t.watermarks.now = now
	}
	p.graph.Skip(to)
	return true
}

// needsAnyTick reports whether the next tick needs a Step, whatever its time.
func (p *Program) needsAnyTick() bool {
	last := &p.timed.moment
	mayAlwaysChange := p.ChangesWithClock || p.timed.volatile
	// The moment of a backfill has no Catalog. Partial marks a step inside a large append, and Ahead a backfill in the background.
	hasTakenWholeTick := last.Catalog != nil && !last.Partial && !last.Ahead
	return mayAlwaysChange || !hasTakenWholeTick
}

// needsStep reports whether a tick without rows concerns the watermarks. It does if it ends an outage of the server, begins or ends a Kafka
// transaction, announces the event time of a sharded stream, or comes so late that a silent partition counts as idle.
func (c *watermarkTracker) needsStep(m *Moment) bool {
	return m.EndsOutage || c.hasTxnEvent(m) || c.hasAnnouncement(m) || !c.isUnchangedAt(m.Now.UnixMicro())
}

// MoveTo sets the view's Position to at without changing its state. It is for a state that was restored from a checkpoint of an earlier
// Position, and has not changed since.
func (p *Program) MoveTo(at delta.Position) { p.graph.Skip(at) }

// Timed reports whether the view depends on time, so that a tick which changes none of its inputs may need a Step. If it does not, the caller
// need not even call Skip for such a tick.
func (p *Program) Timed() bool { return p.timed.watermarks != nil || p.Clocked() }

// Clocked reports whether the view may depend on the time of its last tick other than through watermarks, as with now() or a retention.
func (p *Program) Clocked() bool {
	t := p.timed
	expires := t.tier != nil && (t.timing.Retention > 0 || t.tier.horizon != op.Before)
	return p.needsAnyTick() || expires || len(t.thresholds) > 0
}

// shortestQuiet and longestQuiet bound the durations that Quiet tries. Warnings about late rows are updated only when the view gets a tick,
// so longestQuiet also bounds how outdated they can be.
const (
	shortestQuiet = 16 * time.Millisecond
	longestQuiet  = 20 * time.Second
)

// Quiet returns how long the view's watermarks are certain not to advance without new rows, counted from now, the time of its last tick.
// During that time the caller may omit the ticks that have no rows for the view, although it is Timed. The caller must still deliver each
// tick that has Moment.EndsOutage or a TxnEvent of the view's streams.
func (p *Program) Quiet(now time.Time) (quiet time.Duration) {
	c := p.timed.watermarks
	if c == nil || p.Clocked() {
		return 0
	}
	// A watermark that depends on other shards or on other relations can move without rows of its own stream, so it cannot be predicted here.
	dependsOnOthers := func(s *eventStream) bool { return s.isSharded || len(s.sources) > 0 }
	if c.isSharded || slices.ContainsFunc(c.streams, dependsOnOthers) {
		return 0
	}
	// Watermarks never fall, so if they are unchanged after the duration d, they are unchanged throughout d.
	for d := shortestQuiet; d <= longestQuiet && c.isUnchangedAt(now.Add(d).UnixMicro()); d *= 4 {
		quiet = d
	}
	return quiet
}

// isUnchangedAt reports whether all watermarks stay where they are at a time, if no rows arrive.
func (c *watermarkTracker) isUnchangedAt(now int64) bool {
	return !c.filling && !slices.ContainsFunc(c.streams, func(s *eventStream) bool { return s.reachedAt(now) > s.reached })
}

// isTierUnchanged reports whether the retention has nothing to do at a moment: no time bucket is to be removed from the result or from the state.
func (t *timedCircuit) isTierUnchanged(m *Moment) bool {
	tier := t.tier
	if tier.horizonAt(t.timing, m.Now) != tier.horizon {
		return false
	}
	if tier.horizon == op.Before { // No bucket has expired.
		return true
	}
	// In a cluster, expired buckets leave the state only in a tick that all members end at the same Position. If the last tick was not such
	// a tick (isLocalTick), their removal may still be pending.
	return !t.moment.isLocalTick() && tier.forgettableBefore(t.keptInput(tier.timeline.relation.ID)) == tier.forgottenBefore
}

// areThresholdsUnchanged reports whether the filters on now() accept the same rows at the time now as in the last step. It reports false if a
// filter's limit cannot be computed at one of the two times.
func (t *timedCircuit) areThresholdsUnchanged(now int64) bool {
	return !t.thresholdsDue(t.now) && !t.thresholdsDue(now)
}

func (t *timedCircuit) thresholdsDue(now int64) bool {
	return slices.ContainsFunc(t.thresholds, func(f *op.Threshold) bool { return f.Due(now) })
}
