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
//
// A timeline (timeline.go) says from which time column of which stream an expression is computed. Its lowerBound maps a watermark to the least
// value that the expression can still have. windowKey returns the first GROUP BY expression that is a time window, with its timeline.

// joinLag says that a join may pair a row of one of the streams in the field own with a later row of the stream in the field other. That row is
// at most lag microseconds later.
type joinLag struct {
	own   []delta.RelationID
	other *eventStream
	lag   int64
}

// awaitTimeline makes the view's windows wait for the watermark of the stream from which the time t is computed. They also wait for each
// stream that a join may still pair with that stream's rows. It returns the view's watermark.
func (c *watermarkTracker) awaitTimeline(t *timeline) *op.Watermark {
	c.await(c.addStream(t.relation, t.column), 0)
	lag := int64(0)
	for _, h := range c.joinLags { // In a chain of joins, the lags add up.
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

// watermarkAt predicts the view's watermark at the instant now, if no more rows arrive until then. The parameter now is not an event time. It
// is processing time in Unix microseconds, on the clock that gives the log's appends their commit times.
func (c *watermarkTracker) watermarkAt(now int64) int64 {
	return c.minWatermark(func(s *eventStream) int64 { return s.reachedAt(now) })
}

func isWatermarked(_ int, t *timeline) bool { return t.hasWatermark() }

func hasLegacyWindow(n *plan.Aggregate) bool {
	_, line := windowKey(n, isWatermarked)
	return line != nil
}

// legacyClosing returns the operator that closes the groups of an Aggregate in a view from before catalog.StreamSemantics. It finds the first
// GROUP BY key that is a window of a stream with a watermark, and closes the groups by all windows of that stream.
func (c *watermarkTracker) legacyClosing(n *plan.Aggregate, a *op.Aggregate) (*op.Closing, error) {
	key, line := windowKey(n, isWatermarked)
	closing, watermark, seen := &op.Closing{KeepLate: n.Panes}, c.awaitTimeline(line), map[string]bool{}
	// Each iteration adds one window, and then looks for a GROUP BY key that is a different window of the same stream.
	for stream := line.relation.ID; line != nil; {
		open, err := compileMonotonic(line.lowerBound, c.settings)
		if err != nil {
			return nil, err
		}
		window := &op.Window{Buckets: op.NewBuckets(a, key), Watermark: watermark, Open: open}
		closing.Windows, seen[line.identifyWindows()] = append(closing.Windows, window), true
		c.addLegacyDueCheck(window.Due)
		key, line = windowKey(n, func(_ int, t *timeline) bool {
			return t.relation.ID == stream && t.hasWatermark() && !seen[t.identifyWindows()]
		})
	}
	return closing, nil
}

// legacySessionTime returns the time column of the session windows in n, if that is the unchanged event time of a stream with a watermark.
// Otherwise it returns nil.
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
	// If the other side emits each row as soon as its event arrives, the watermark of that side's own stream replaces the view's watermark.
	if line.delay == noDelay {
		s := c.addStream(line.relation, line.column)
		s.usesOwnWatermark, x.Watermark = true, &s.watermark
		c.joinLags = append(c.joinLags, joinLag{own: eventsIn(n.Inputs()[side]), other: s, lag: max(b.slack, 0)})
		watermarkAt = func(now int64) int64 { return s.watermarkFor(s.reachedAt(now)) }
	}
	c.legacyDueChecks = append(c.legacyDueChecks, func(now int64) bool { return j.Due(side, watermarkAt(now)) })
	x.Open, err = compileMonotonic(line.lowerBound, c.settings)
	return err
}
