package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file connects the operators of final views (emit = 'on_window_close') to their watermarks, for the views that releases before
// catalog.StreamSemantics have created. All windows of such a view follow one watermark, the least of those of its streams. Their
// checkpoints and their closed rows depend on that, so the file must stay for as long as such views must open.

// joinLag says that a join may pair a row of the streams in own with a row of the stream other that is up to lag later.
type joinLag struct {
	own   []delta.RelationID
	other *eventStream
	lag   int64
}

// awaitTimeline makes windows wait for the stream from which the time t is computed, and for the partners that joins below may still find for its
// rows.
func (c *watermarkTracker) awaitTimeline(t *timeline) *op.Watermark {
	c.await(c.addStream(t.relation, t.column), 0)
	lag := int64(0)
	for _, h := range c.joinLags { // in a chain of joins the lags add up
		if slices.Contains(h.own, t.relation.ID) {
			lag += h.lag
			c.await(h.other, lag)
		}
	}
	return &c.watermark
}

// addLegacyDueCheck registers an operator that waits for the view's watermark. due reports whether the operator has work at a watermark.
func (c *watermarkTracker) addLegacyDueCheck(due func(watermark int64) bool) {
	c.legacyDueChecks = append(c.legacyDueChecks, func(now int64) bool { return due(c.watermarkAt(now)) })
}

// watermarkAt is the view's watermark at a time of the log, if no more rows arrive.
func (c *watermarkTracker) watermarkAt(now int64) int64 {
	return c.minWatermark(func(s *eventStream) int64 { return s.reachedAt(now) })
}

func isWatermarked(_ int, t *timeline) bool { return t.hasWatermark() }

func hasLegacyWindow(n *plan.Aggregate) bool {
	_, line := windowKey(n, isWatermarked)
	return line != nil
}

// legacyClosing closes the groups of an Aggregate by the windows of the first stream among them.
func (c *watermarkTracker) legacyClosing(n *plan.Aggregate, a *op.Aggregate) (*op.Closing, error) {
	key, line := windowKey(n, isWatermarked)
	closing, watermark, seen := &op.Closing{KeepLate: n.Panes}, c.awaitTimeline(line), map[string]bool{}
	for stream := line.relation.ID; line != nil; {
		open, err := compileMonotonic(line.lowerBound, c.zone)
		if err != nil {
			return nil, err
		}
		window := &op.Window{Buckets: op.NewBuckets(a, key), Watermark: watermark, Open: open}
		closing.Windows, seen[line.describeWindows()] = append(closing.Windows, window), true
		c.addLegacyDueCheck(window.Due)
		key, line = windowKey(n, func(_ int, t *timeline) bool {
			return t.relation.ID == stream && t.hasWatermark() && !seen[t.describeWindows()]
		})
	}
	return closing, nil
}

// legacySessionTime is the event time of sessions that a watermark can close; nil when there is none.
func legacySessionTime(n plan.Node) *timeline {
	if t := timelineOf(n.Inputs()[0], sessionsOf(n).Args[0]); t != nil && t.hasWatermark() && expr.Children(t.lowerBound) == nil {
		return t
	}
	return nil
}

// hasLegacyWatermark reports whether a watermark tells when no more rows with some value of an expression can come.
func hasLegacyWatermark(n plan.Node, e expr.Expr) bool {
	t := timelineOf(n, e)
	return t != nil && t.hasWatermark() && t.delay != unknownDelay
}

// setLegacyExpiry sets the watermark by which one side of a join forgets its rows.
func (c *watermarkTracker) setLegacyExpiry(n *plan.Join, side int, b *joinBound, j *op.ExpiringJoin) (err error) {
	x, line, watermarkAt := j.Expiry[side], timelineOf(n.Inputs()[1-side], b.otherTime), c.watermarkAt
	x.Watermark = &c.watermark
	if line.delay == noDelay {
		s := c.addStream(line.relation, line.column)
		s.usesOwnWatermark, x.Watermark = true, &s.watermark
		c.joinLags = append(c.joinLags, joinLag{own: eventsIn(n.Inputs()[side]), other: s, lag: max(b.slack, 0)})
		watermarkAt = func(now int64) int64 { return s.watermarkFor(s.reachedAt(now)) }
	}
	c.legacyDueChecks = append(c.legacyDueChecks, func(now int64) bool { return j.Due(side, watermarkAt(now)) })
	x.Open, err = compileMonotonic(line.lowerBound, c.zone)
	return err
}
