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

// findEventColumn traces e, an expression over the columns of n, through projections and filters to a column of a keyed stream (a stream
// that numbers the events of each key). The returned stream is nil unless e is an unchanged copy of such a column.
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

// findEventKey looks for a GROUP BY expression that is the key column of a keyed stream. It returns that stream and the expression's index,
// or a nil stream if there is no such expression.
func findEventKey(n *plan.Aggregate) (stream *catalog.Relation, group int) {
	for i, e := range n.Groups {
		if stream, column := findEventColumn(n.Input, e); stream != nil && column == stream.Events.Key && n.Sets == nil {
			return stream, i
		}
	}
	return nil, 0
}

// foldsInOrder reports whether a call is a user-defined aggregate whose rows already arrive in the order of its ORDER BY. That is so if n
// groups a keyed stream by its key, and the call orders by the revision, which is the event's number within its key.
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

// InheritUnerased shortens the backfill that follows the erasure of some keys from a stream. It copies the groups of all other keys from old
// into the new Program, so that Fill need not read their events. old must be an earlier Program of the same view, and the erasure must be
// the only change of the view's inputs since the last step of old.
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
