package ivm

import (
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// CREATE OR REPLACE may give a view with emit = 'on_window_close' a new query, which continues from the old query's watermarks. If the two
// closed their windows at different watermarks, rows would be emitted twice or never. This file compares when their operators emit (hasWaitsOf),
// and tells whether an event's window is still open (awaitsTime). An operator waits for a frontier, which is a watermark inside the plan.
// computeFrontiers computes all frontiers from the watermarks of the view's inputs.

// watermarkWait describes at which watermark an operator emits its rows. Two queries with equal watermarkWaits have emitted the same windows at
// any watermark, so one query can continue where the other has stopped.
type watermarkWait struct {
	// kind describes what else decides when the rows are emitted, such as the partitioning of sessions.
	kind     string
	frontier *frontierValue
	// shift is the constant by which the watermark in the field frontier exceeds the start of the window. It is not 0 if the query groups by
	// window_end. span is how long a row waits beyond its own time: the gap of a session window, and otherwise 0.
	shift, span int64
}

// hasWaitsOf reports whether this view closes its windows at the same input watermarks as the view old, which it replaces. One window can be
// written in many ways, so the expressions are not compared. They are evaluated for sample watermarks that are spread over many years. In those
// samples, each input in turn is far behind the others.
func (c *watermarkTracker) hasWaitsOf(old *watermarkTracker) bool {
	const samples = 256
	const stride = 3_141_592_653_589 // This is about 36 days in microseconds, and not a multiple of a usual window width.
	// A latePoint serves here only as a list with a watermark for each input.
	points := make([]latePoint, samples+len(old.streams))
	for sample := range points {
		points[sample] = old.currentPoint()
		for i, s := range old.streams {
			// Each sample is one stride later than the one before. One input is set back by many strides, except in the samples that select no input.
			strides := 2*samples + sample
			if i == sample%(len(old.streams)+1) {
				strides -= samples
			}
			points[sample].inputs[i].watermark = int64(strides) * stride / s.unit
		}
	}
	return slices.Equal(c.describeWaits(points), old.describeWaits(points))
}

// describeWaits returns a text for each operator that waits for a watermark. The text lists the value of that watermark for each element of
// points, which gives sample watermarks for the view's inputs. The texts are sorted, without duplicates.
func (c *watermarkTracker) describeWaits(points []latePoint) []string {
	texts := make([]string, len(c.waits))
	for i, w := range c.waits {
		texts[i] = fmt.Sprint(w.kind, w.span)
	}
	for _, point := range points {
		values := c.computeFrontiers(point.watermarksFor(c.streams))
		for i, w := range c.waits {
			texts[i] += fmt.Sprint(" ", values[w.frontier.index]-w.shift)
		}
	}
	slices.Sort(texts)
	return slices.Compact(texts)
}

// awaitsTime reports whether an event with the given time may belong to a window or other result that is still open. The function watermark
// supplies the watermarks of the view's inputs.
func (c *watermarkTracker) awaitsTime(time int64, watermark func(*eventStream) int64) bool {
	now := c.computeFrontiers(watermark)
	return slices.ContainsFunc(c.waits, func(w watermarkWait) bool {
		// For a window, the variables below are the earliest window that contains the event and the earliest open window. If windows overlap, the
		// event may also be in a later window, so its own time is compared too.
		then := c.computeFrontiers(func(*eventStream) int64 { return addSaturating(time, w.span) })[w.frontier.index]
		firstOpen := now[w.frontier.index]
		mayOverlap := w.kind == byWindow && addSaturating(time, max(w.shift, 0)) >= firstOpen
		return then >= firstOpen || mayOverlap
	})
}

func (c *watermarkTracker) hasSessions() bool {
	return slices.ContainsFunc(c.waits, func(w watermarkWait) bool { return w.span > 0 })
}

// These are the values of watermarkWait.kind for windows over timestamps and over dates. The watermark of a window over dates is in days.
const (
	byWindow = "window"
	byDate   = "date"
)

// describeByName describes expressions over the columns of a node, in a text that does not depend on the places of those columns.
func describeByName(n plan.Node, list []expr.Expr) (text string) {
	for _, e := range list {
		text += describe(plan.Substitute(e, func(col *expr.Column) expr.Expr { return textConstant(n.Columns()[col.Index].Name) }))
	}
	return text
}

func textConstant(s string) expr.Expr {
	return &expr.Const{Value: row.NewText(s), Typ: row.T(row.Text)}
}
