package circuit

import (
	"slices"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
)

// To bound memory, a node may push a large output through the rest of the circuit in several batches, called pieces. That is correct only
// if every later operator accepts its input divided, and has already received any other input that it needs first. This file finds the
// nodes for which that holds.

// planPieces chooses the order in which the nodes are stepped, and decides which nodes may pass a large output on to their readers in
// pieces, before their step is complete. It sets needsSingleBatch and reachesState, which describe what comes after each node.
func (c *Circuit) planPieces() {
	places := c.orderNodes()
	follows := make([]int, len(c.nodes)) // for each node, the last place in the order that must be stepped before it may push a piece
	for i := range slices.Backward(c.nodes) {
		n := &c.nodes[i]
		n.needsSingleBatch = n.needsSingleBatch || places[i] <= follows[i]
		_, stateful := n.operator.(processors.Stateful)
		for k, w := range n.inputs {
			in := &c.nodes[w]
			in.needsSingleBatch = in.needsSingleBatch || n.needsSingleBatch || !acceptsPieces(n.operator)
			in.reachesState = in.reachesState || n.reachesState || stateful
			follows[w] = max(follows[w], follows[i])
			if k == 0 && takesRightFirst(n.operator) {
				follows[w] = max(follows[w], places[n.inputs[1]])
			}
		}
	}
}

// orderNodes sets c.order, and returns the place of each node in it, counted from 1. The nodes that compute the right input of a
// takesRightFirst operator come before all others.
func (c *Circuit) orderNodes() []int {
	places := make([]int, len(c.nodes))
	var add func(w Wire)
	add = func(w Wire) {
		if places[w] == 0 {
			for _, in := range c.nodes[w].inputs {
				add(in)
			}
			c.order = append(c.order, int(w))
			places[w] = len(c.order)
		}
	}
	for _, n := range c.nodes {
		if takesRightFirst(n.operator) {
			add(n.inputs[1])
		}
	}
	for _, i := range c.order {
		c.nodes[i].stepsEarly = true
	}
	for i := range c.nodes {
		add(Wire(i))
	}
	return places
}

// takesRightFirst reports whether an operator must have the whole change of its right input, a table or the clock, before any left row.
func takesRightFirst(o processors.Operator) bool {
	switch o.(type) {
	case *op.Lookup, *op.Threshold:
		return true
	}
	return false
}

// acceptsPieces reports whether an operator gives the same result when a change comes in pieces.
func acceptsPieces(o processors.Operator) bool {
	switch o.(type) {
	case *op.Map, *op.Filter, op.Union, *op.Expand, *op.Join, *op.Lookup, *op.Aggregate, *op.Buckets, *op.Multiplicity, *op.TopK, *op.Regroup, *op.Running,
		*op.AsOf, op.Waiting, loopEnd:
		return true
	}
	return false
}

// multipliesRows reports whether the node's operator can turn one input row into many output rows.
func (n *node) multipliesRows() bool {
	switch n.baseOperator().(type) {
	case *op.Join, *op.ExpiringJoin, *op.Lookup, *op.Expand:
		return true
	}
	return false
}

// canEmitEarly reports whether the node's operator can pass its output on during its step.
func (n *node) canEmitEarly() bool {
	switch n.baseOperator().(type) {
	case *op.Threshold, *op.Running, *op.AsOf, *op.Sessions, *op.Regroup, *op.Recompute, *op.TopK:
		return true
	}
	return n.multipliesRows()
}

// FansOut reports whether the rows that a join or a table function makes reach the circuit's output.
func (c *Circuit) FansOut() bool {
	multiplied := make([]bool, len(c.nodes))
	for i := range c.nodes {
		multiplied[i] = c.nodes[i].multipliesRows() || slices.ContainsFunc(c.nodes[i].inputs, func(w Wire) bool { return multiplied[w] })
		switch c.nodes[i].baseOperator().(type) {
		case *op.Aggregate, *op.Buckets, *op.Closing, *op.Folding:
			multiplied[i] = false
		}
	}
	return multiplied[c.output]
}
