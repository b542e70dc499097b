// Package circuit runs the graph of incremental operators that maintains one materialized view.
//
// A node of the graph is an operator or an input, which supplies the changes of a relation. A wire is the output of a node, and the nodes
// that take it are its readers. A Graph is built from the inputs up, so the order of its nodes is topological. Even the loop of a recursive
// query has no cycle of wires (loop.go). In a step, a Circuit runs the nodes in order on the changes of one tick, and consolidates the
// output, which means that it adds up the weights of equal rows.
//
// Memory bounds how much a circuit handles at once, and these words name the ways in which it divides a change:
//
//   - A part is one of several calls of Step over which the caller spreads a very large change (BeginParts).
//   - A piece is a portion of a node's output that is pushed through the rest of the circuit by itself (step.go).
//   - A slice is a portion of an operator's input, which bounds how much evicted state the operator reads back at once (evict.go).
//   - A chunk is a portion of the net change that an accumulator has summed. An operator that multiplies rows, such as a join, waits for the
//     net change of its inputs (netchange.go).
//
// A new circuit gets its state from Fill, which reads all rows of the inputs in pieces. Before that, Inherit may copy the state that an older
// circuit has for the same sub-plans.
//
// A checkpoint is the version of the format, a hash of the plan, the Position, and each stateful operator's section, all
// under checksums (docs/internals/format/circuit.md).
//
// The package deliberately does not know where deltas come from or where the view is kept.
package circuit
