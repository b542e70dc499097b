package ivm

import (
	"slices"
	"sync"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
)

// Operators inside a plan wait for watermarks that are derived from those of the view's inputs. For example, a GROUP BY hour over the UNION
// ALL of two streams waits for the lesser of their watermarks, truncated to the hour. A frontier is such a formula, and this file computes
// its value while the view runs. The watermarkTracker holds all watermarks of one view.

// frontierValue has the current value of a frontier, which is the watermark of a value inside the plan. Operators read it through the embedded
// op.Watermark. It has no state of its own: it is computed from the watermarks of the inputs before each step of the graph.
type frontierValue struct {
	op.Watermark
	index int
	// stream is set if this is simply the watermark of an input. Otherwise the value is lowerBound(min(inputs)) - lag, where inputs are
	// indexes into watermarkTracker.frontiers.
	stream     *eventStream
	inputs     []int
	lowerBound func(int64) int64
	lag        int64
	// lowerBoundMu serializes the calls of lowerBound. The views that read this view call that function too, and they step in parallel.
	lowerBoundMu sync.Mutex
	// due has a function for each operator that waits for this watermark. The function reports whether the operator would have work at a
	// given watermark.
	due []func(watermark int64) bool
}

// trackFrontier returns the frontierValue that holds the current value of a watermark inside the plan, and makes the view follow the
// watermarks that it depends on.
func (c *watermarkTracker) trackFrontier(f *frontier) (_ *frontierValue, err error) {
	if g := c.valuesByFrontier[f]; g != nil {
		return g, nil
	}
	g := &frontierValue{Watermark: op.Watermark{Old: op.Before, New: op.Before}, lag: f.lag}
	if f.relation != nil {
		g.stream = c.addStream(f.relation, f.column)
	}
	for _, part := range f.inputs {
		in, err := c.trackFrontier(part)
		if err != nil {
			return nil, err
		}
		g.inputs = append(g.inputs, in.index)
	}
	least := f.lowerBound
	// Local times fall when daylight saving time ends, so the expression is replaced by one that never falls.
	if least != nil && (c.settings.Zone != nil || anySubexpr(least, isLocalTime)) {
		least, err = acrossClockChanges(least)
	}
	if least != nil && err == nil {
		g.lowerBound, err = compileMonotonic(least, c.settings)
	}
	g.index = len(c.frontiers)
	c.frontiers = append(c.frontiers, g)
	c.valuesByFrontier[f] = g
	return g, err
}

// compileMonotonic compiles a non-decreasing expression of one time. The returned function gives op.Before, which precedes all times, where
// the expression fails or is NULL. It is not safe for concurrent use.
func compileMonotonic(least expr.Expr, settings expr.Settings) (func(int64) int64, error) {
	dated := anySubexpr(least, func(e expr.Expr) bool { return columnOf(e) == 0 && e.Type().OID == row.Date })
	f, err := expr.Compile(least)
	env, arg := settings.Ctx(), make(row.Row, 1)
	return func(time int64) int64 {
		if time == op.Before {
			return time
		}
		arg[0] = row.NewTimestamp(time)
		if dated {
			arg[0] = row.NewDate(time)
		}
		if v, err := f(env, arg); err == nil && !v.IsNull() {
			return v.Int()
		}
		return op.Before
	}, err
}

// computeFrontiers returns the value of each element of c.frontiers, which are the watermarks that operators wait for. The function watermark
// supplies the watermarks of the view's inputs.
func (c *watermarkTracker) computeFrontiers(watermark func(*eventStream) int64) []int64 {
	values := make([]int64, len(c.frontiers))
	for i, g := range c.frontiers {
		v := op.Never
		if g.stream != nil {
			v = watermark(g.stream)
		}
		for _, in := range g.inputs {
			v = min(v, values[in])
		}
		if g.lowerBound != nil {
			g.lowerBoundMu.Lock()
			v = g.lowerBound(v)
			g.lowerBoundMu.Unlock()
		}
		// op.Before means that there is no watermark yet, and is not shifted. The saturating functions need an amount that is not negative.
		if v != op.Before && g.lag >= 0 {
			v = subSaturating(v, g.lag)
		} else if v != op.Before {
			v = addSaturating(v, -g.lag)
		}
		values[i] = v
	}
	return values
}

// updateFrontiers sets the old and new watermarks that the operators read in the next step of the graph.
func (c *watermarkTracker) updateFrontiers() {
	old := c.computeFrontiers(func(s *eventStream) int64 { return s.watermark.Old })
	for i, now := range c.computeFrontiers(func(s *eventStream) int64 { return s.watermark.New }) {
		c.frontiers[i].Watermark = op.Watermark{Old: old[i], New: now}
	}
}

// addDueCheck registers an operator that waits for the watermark g. due reports whether the operator has work at a value of g.
func (c *watermarkTracker) addDueCheck(g *frontierValue, due func(watermark int64) bool) {
	g.due = append(g.due, due)
}

// isAnyFrontierDue reports whether the watermarks would give an operator work by the log's time now, if no more rows arrive.
func (c *watermarkTracker) isAnyFrontierDue(now int64, running Running) bool {
	return c.isDueAt(c.predictFrontiers(now, running))
}

// isDueAt reports whether an operator would have work if the watermarks inside the plan had the given values, one for each frontier.
func (c *watermarkTracker) isDueAt(values []int64) bool {
	for i, v := range values {
		if slices.ContainsFunc(c.frontiers[i].due, func(due func(int64) bool) bool { return due(v) }) {
			return true
		}
	}
	return false
}

// predictFrontiers returns the value that each watermark inside the plan will have at the instant now, if no more rows arrive. The parameter
// now is not an event time, but a time on the clock that gives the log's appends their commit times.
func (c *watermarkTracker) predictFrontiers(now int64, running Running) []int64 {
	return c.computeFrontiers(func(s *eventStream) int64 { return s.watermarkFor(s.predictReached(now, running)) })
}

// awaitSources marks each input from whose watermark g is computed, so that the view's windows wait for that input.
func (c *watermarkTracker) awaitSources(g *frontierValue, seen map[*frontierValue]bool) {
	if seen[g] {
		return
	}
	seen[g] = true
	if g.stream != nil {
		c.await(g.stream, 0)
	}
	for _, in := range g.inputs {
		c.awaitSources(c.frontiers[in], seen)
	}
}
