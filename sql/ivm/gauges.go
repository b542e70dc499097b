package ivm

import (
	"slices"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
)

// Operators inside a plan wait for watermarks that are derived from those of the view's inputs. For example, a GROUP BY hour over the UNION
// ALL of two streams waits for the lesser of their watermarks, truncated to the hour. A frontier is such a formula, and this file computes
// its value while the view runs. The closer is the object that holds all watermarks of one view.

// gauge has the current value of a frontier, which is the watermark of a value inside the plan. Operators read it through the embedded
// op.Watermark. A gauge has no state of its own: it is computed from the watermarks of the inputs before each step of the graph.
type gauge struct {
	op.Watermark
	index int
	// stream is set for the watermark of an input. Any other gauge follows earlier gauges, as frontier describes.
	stream *eventStream
	of     []int
	least  func(int64) int64
	lag    int64
	// evaluating guards least, which the readers of the view call during their parallel steps.
	evaluating sync.Mutex
	// due has a function for each operator that waits for the gauge, which reports whether the operator has work at a value of it.
	due []func(watermark int64) bool
}

// gaugeOf returns the gauge that holds the current value of a watermark inside the plan, and makes the view follow the watermarks that it
// depends on.
func (c *closer) gaugeOf(f *frontier) (_ *gauge, err error) {
	if g := c.gaugesByFrontier[f]; g != nil {
		return g, nil
	}
	g := &gauge{Watermark: op.Watermark{Old: op.Before, New: op.Before}, lag: f.lag}
	if f.relation != nil {
		g.stream = c.add(f.relation, f.column)
	}
	for _, part := range f.of {
		in, err := c.gaugeOf(part)
		if err != nil {
			return nil, err
		}
		g.of = append(g.of, in.index)
	}
	least := f.least
	if least != nil && (c.zone != nil || has(least, isLocalTime)) {
		least, err = acrossClockChanges(least)
	}
	if least != nil && err == nil {
		g.least, err = risingFunction(least, c.zone)
	}
	g.index, c.gauges, c.gaugesByFrontier[f] = len(c.gauges), append(c.gauges, g), g
	return g, err
}

// risingFunction compiles a rising function of one time. Its result is op.Before where the function has none.
func risingFunction(least expr.Expr, zone *time.Location) (func(int64) int64, error) {
	dated := has(least, func(e expr.Expr) bool { return columnOf(e) == 0 && e.Type().OID == row.Date })
	f, err := expr.Compile(least)
	env, arg := expr.InZone(zone), make(row.Row, 1)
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

// measure computes all watermarks inside the plan, one for each gauge, given the watermark of each input.
func (c *closer) measure(watermark func(*eventStream) int64) []int64 {
	values := make([]int64, len(c.gauges))
	for i, g := range c.gauges {
		v := op.Never
		if g.stream != nil {
			v = watermark(g.stream)
		}
		for _, in := range g.of {
			v = min(v, values[in])
		}
		if g.least != nil {
			g.evaluating.Lock()
			v = g.least(v)
			g.evaluating.Unlock()
		}
		if v != op.Before && g.lag >= 0 {
			v = earlier(v, g.lag)
		} else if v != op.Before {
			v = later(v, -g.lag)
		}
		values[i] = v
	}
	return values
}

// moveGauges sets the old and new watermarks that the operators read in the next step of the graph.
func (c *closer) moveGauges() {
	old := c.measure(func(s *eventStream) int64 { return s.watermark.Old })
	for i, now := range c.measure(func(s *eventStream) int64 { return s.watermark.New }) {
		c.gauges[i].Watermark = op.Watermark{Old: old[i], New: now}
	}
}

// wakesAt registers an operator that waits for the watermark g. due reports whether the operator has work at a value of g.
func (c *closer) wakesAt(g *gauge, due func(watermark int64) bool) { g.due = append(g.due, due) }

// gaugesDue reports whether an operator would have work at a time of the log, without any more rows.
func (c *closer) gaugesDue(now int64, running Running) bool {
	return c.dueAt(c.measureAt(now, running))
}

// dueAt reports whether an operator would have work if the watermarks inside the plan had the given values, one for each gauge.
func (c *closer) dueAt(values []int64) bool {
	for i, v := range values {
		if slices.ContainsFunc(c.gauges[i].due, func(due func(int64) bool) bool { return due(v) }) {
			return true
		}
	}
	return false
}

// measureAt returns the value of each watermark inside the plan at a time of the log, if no more rows arrive.
func (c *closer) measureAt(now int64, running Running) []int64 {
	return c.measure(func(s *eventStream) int64 { return s.watermarkFor(s.foresee(now, running)) })
}

// awaitSources marks the inputs from whose watermarks g is computed as inputs for which the view's windows wait.
func (c *closer) awaitSources(g *gauge, seen map[*gauge]bool) {
	if seen[g] {
		return
	}
	seen[g] = true
	if g.stream != nil {
		c.await(g.stream, 0)
	}
	for _, in := range g.of {
		c.awaitSources(c.gauges[in], seen)
	}
}
