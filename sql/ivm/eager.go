package ivm

import (
	"fmt"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// eagerly returns the stages of an Aggregate over a stream that is joined with tables, so that the joins keep groups instead of events. It
// returns nil if the Aggregate stays as it is. A final view judges each event by its time, and a released view must keep its circuit.
// An input that only adds rows stays so, because a tier can then forget its buckets.
func (d *deriver) eagerly(n *plan.Aggregate) *plan.Project {
	if !d.streams || d.final {
		return nil
	}
	p := optimize.AggregateBeforeJoins(n, func(n plan.Node) bool { return len(eventsIn(n)) > 0 }, exact)
	if p == nil || newDeriver(Options{Semantics: catalog.StreamSemantics}).of(n.Input).appendOnly() { // d would warn of the joins
		return nil
	}
	return p
}

// stagedAggregate compiles an Aggregate, in two stages if eagerly finds them.
func (c *compiler) stagedAggregate(n *plan.Aggregate, ofTier bool) (*stream, error) {
	p := c.derived.eagerly(n)
	if p == nil {
		return c.aggregate(n, ofTier)
	}
	s, err := c.aggregate(p.Input.(*plan.Aggregate), ofTier)
	if err != nil {
		return nil, err
	}
	exprs, names := make([]expr.Expr, len(p.Exprs)), make([]string, len(p.Exprs))
	for i, e := range p.Exprs {
		exprs[i], names[i] = s.local(e), fmt.Sprintf("a%d", i)
	}
	return c.project(s, exprs, names)
}
