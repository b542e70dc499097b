package ivm

import (
	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A keyed stream numbers the events of each key with revisions. An aggregate that groups such events by their key has two properties, which
// this file uses. Each group gets its events in the order of their revisions, so they need not be stored for sorting. And the erasure of a
// key removes whole groups, so the other groups need not be computed again.

// findEventColumn returns the keyed stream and its column that an expression over a node shows, if only projections and filters of single
// rows are between them. Otherwise the stream is nil.
func findEventColumn(n plan.Node, e expr.Expr) (stream *catalog.Relation, column int) {
	c, ok := e.(*expr.Column)
	if !ok || plan.HasSubquery(n) {
		return nil, 0
	}
	switch n := n.(type) {
	case *plan.Project:
		return findEventColumn(n.Input, n.Exprs[c.Index])
	case *plan.Filter:
		return findEventColumn(n.Input, c)
	case *plan.Scan:
		if n.Relation.Kind == catalog.Stream && n.Relation.Events != nil && !n.Late {
			return n.Relation, c.Index
		}
	}
	return nil, 0
}

// findEventKey returns the keyed stream that an aggregate groups by its key, and the index of that key among the groups. Otherwise the
// stream is nil.
func findEventKey(n *plan.Aggregate) (stream *catalog.Relation, group int) {
	for i, e := range n.Groups {
		if stream, column := findEventColumn(n.Input, e); stream != nil && column == stream.Events.Key && n.Sets == nil {
			return stream, i
		}
	}
	return nil, 0
}

// foldsInOrder reports whether a call is a user's aggregate whose rows arrive in its order.
func (d *deriver) foldsInOrder(n *plan.Aggregate, c *plan.AggregateCall) bool {
	isAscending := len(c.OrderBy) > 0 && !c.OrderBy[0].Desc
	if !d.hasOrderedOperators || d.final || c.Func.Routine == nil || c.Distinct || !isAscending {
		return false
	}
	grouped, _ := findEventKey(n)
	stream, column := findEventColumn(n.Input, c.OrderBy[0].Expr)
	return grouped != nil && stream != nil && column == stream.Events.Revision
}

// keyedAggregate is an aggregate of the circuit that groups a keyed stream by its key. group is the index of the key among its groups.
type keyedAggregate struct {
	wire   circuit.Wire
	stream *catalog.Relation
	group  int
}

// InheritUnerased copies from old into a new Program the groups of the keys that are not erased, so that Fill need not read their events. old
// must be an earlier generation of the same view, and the erasure must be the only change of its inputs since its last step.
func (p *Program) InheritUnerased(old *Program, isErased func(stream *catalog.Relation, key row.Value) bool) {
	if !old.hasAllGroups() {
		return
	}
	for _, a := range p.timed.keyedAggregates {
		of := a.stream.Columns[a.stream.Events.Key].Type
		p.graph.InheritGroups(old.graph, a.wire, func(keys []arrow.Array, i int) bool {
			return !isErased(a.stream, row.PeekArrow(keys[a.group], i, of))
		})
	}
}
