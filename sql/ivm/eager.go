package ivm

import (
	"fmt"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// aggregateEagerly applies eager aggregation to an Aggregate over a stream that is joined with tables: it aggregates once below the joins and once
// above, so that the joins keep groups instead of events. It returns nil if the Aggregate must stay as it is. That is so in a final view,
// which must see each event's time, and in a view of an earlier release, which must keep its circuit. It is also so if the input only adds
// rows: a view with a retention can then forget its expired buckets, which a second aggregate below it would prevent.
func (d *deriver) aggregateEagerly(n *plan.Aggregate) *plan.Project {
	if !d.streamSemantics || d.final {
		return nil
	}
	p := optimize.AggregateBeforeJoins(n, func(n plan.Node) bool { return len(eventsIn(n)) > 0 }, hasByteEquality)
	// Asking d itself would add warnings about the joins.
	if p == nil || newDeriver(Options{Semantics: catalog.StreamSemantics}).propertiesOf(n.Input).appendOnly() {
		return nil
	}
	return p
}

// stagedAggregate compiles an Aggregate, in two stages if aggregateEagerly finds them.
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
