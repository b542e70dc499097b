package ivm

import (
	"fmt"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// aggregateEagerly applies eager aggregation to an Aggregate over a stream that is joined with tables. It aggregates once below the joins and
// once above them, so that the joins store groups instead of events. It returns nil if the rewrite does not apply, and in these cases:
//   - The view has emit = 'on_window_close', and so must see each event's time.
//   - The view is from before catalog.StreamSemantics, and must keep the circuit that its checkpoint has.
//   - The Aggregate's input only adds rows. A view with a retention can then free its expired time buckets, which a second aggregate would
//     prevent.
func (d *deriver) aggregateEagerly(n *plan.Aggregate) *plan.Project {
	if !d.streamSemantics || d.final {
		return nil
	}
	p := optimize.AggregateBeforeJoins(n, func(n plan.Node) bool { return len(eventsIn(n)) > 0 }, hasByteEquality)
	// A temporary deriver is used, because d would record warnings about the state of the joins as they are before the rewrite.
	if p == nil || newDeriver(Options{Semantics: catalog.StreamSemantics}).propertiesOf(n.Input).appendOnly() {
		return nil
	}
	return p
}

// stagedAggregate compiles an Aggregate. If aggregateEagerly applies, it compiles one aggregate below the joins and another above them.
func (c *compiler) stagedAggregate(n *plan.Aggregate, ofTier bool) (*nodeOutput, error) {
	p := c.derived.aggregateEagerly(n)
	if p == nil {
		return c.aggregate(n, ofTier)
	}
	s, err := c.aggregate(p.Input.(*plan.Aggregate), ofTier)
	if err != nil {
		return nil, err
	}
	exprs, names := make([]expr.Expr, len(p.Exprs)), make([]string, len(p.Exprs))
	for i, e := range p.Exprs {
		exprs[i], names[i] = s.remap(e), fmt.Sprintf("a%d", i)
	}
	return c.project(s, exprs, names)
}
