package circuit

import (
	"context"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/processors/state"
)

// When both sides of a join change in pieces, the new rows of one side must not meet the old rows of the other. Such pairs cancel out, but
// there may be far more of them than the join has before or after the tick. So retractions pass through the circuit before insertions.

// joins reports whether the node's operator pairs the rows of several inputs.
func (n *node) joins() bool {
	_, union := n.operator.(op.Union)
	return len(n.inputs) > 1 && !union
}

// Joins reports whether the circuit has a join of any kind.
func (c *Circuit) Joins() bool {
	return slices.ContainsFunc(c.nodes, func(n node) bool { return n.joins() })
}

// findMeeting returns, for each node, whether its change reaches a join of which another side changes too. It finds no node if the
// changes must keep their order.
func (c *Circuit) findMeeting(changes func(delta.RelationID) bool) []bool {
	changed, joins, meets := make([]bool, len(c.nodes)), make([]bool, len(c.nodes)), make([]bool, len(c.nodes))
	for i := range c.nodes {
		n, sides := &c.nodes[i], 0
		for _, w := range n.inputs {
			if changed[w] {
				sides++
			}
		}
		changed[i] = sides > 0 || n.operator == nil && changes(n.relation)
		if changed[i] && n.retractsIntoJoin {
			return meets
		}
		switch n.kind().(type) {
		case *op.Join, *op.Regroup:
			joins[i] = sides > 1
		}
	}
	for i := len(c.nodes) - 1; i >= 0; i-- {
		for _, w := range c.nodes[i].inputs {
			meets[w] = meets[w] || changed[w] && (joins[i] || meets[i])
		}
	}
	return meets
}

// ChangesMeet reports whether the changes of some relations reach both sides of a join, and their retractions may come first.
func (c *Circuit) ChangesMeet(changes func(delta.RelationID) bool) bool {
	return slices.Contains(c.findMeeting(changes), true)
}

// ReadsColumn reports whether the circuit needs a column of a relation, for its rows or to name its faults.
func (c *Circuit) ReadsColumn(relation delta.RelationID, column int) bool {
	return slices.ContainsFunc(c.nodes, func(n node) bool {
		return n.operator == nil && n.relation == relation &&
			(n.columns == nil || slices.Contains(n.columns, column) || n.key != nil && slices.Contains(n.key.columns, column))
	})
}

// manyChanges is the number of changed rows from which an input counts as large if a join may make pieces of it.
const manyChanges = 1024

// findRetracting returns the unread inputs whose retractions must come first. It returns none if no input is large, because a join that
// gets a whole tick orders the changes itself.
func (s *stepper) findRetracting() (inputs []int) {
	unread, divided, many := s.order[s.rightInputs:], false, false
	for _, i := range unread {
		rows := s.changeOf(&s.nodes[i]).Len()
		divided, many = divided || rows > s.pieceRows(&s.nodes[i]), many || rows >= manyChanges
	}
	if !divided && !many {
		return nil
	}
	meets := s.findMeeting(func(id delta.RelationID) bool { return s.inputs[id].Len() > 0 })
	if !divided && !slices.ContainsFunc(unread, func(i int) bool { return meets[i] && s.nodes[i].multiplies() }) {
		return nil
	}
	for _, i := range unread {
		if n := &s.nodes[i]; meets[i] && s.takesPieces(n) && op.Retracts(s.changeOf(n)) {
			inputs = append(inputs, i)
		}
	}
	return inputs
}

// pushRetracting pushes the inputs of findRetracting: the retractions of all, and then their insertions. The last input may keep its own
// order between the two passes, so that its updates leave no row of an outer join without a partner.
func (s *stepper) pushRetracting(ctx context.Context, laps *laps) (err error) {
	s.pushed = s.findRetracting()
	split := s.pushed
	if last := len(split) - 1; last >= 0 && !s.nodes[split[last]].forks {
		split = split[:last]
	}
	weights := make([][]int64, len(split))
	for k, i := range split {
		if weights[k], err = s.netWeights(&s.nodes[i]); err != nil {
			return err
		}
		if err := s.pushSigned(ctx, i, weights[k], -1, laps); err != nil {
			return err
		}
	}
	for _, i := range s.pushed[len(split):] {
		rest, err := s.readInput(ctx, i, laps)
		if err == nil {
			err = s.push(ctx, i, rest, laps)
		}
		if rest.Release(); err != nil {
			return err
		}
	}
	for k, i := range slices.Backward(split) {
		if err := s.pushSigned(ctx, i, weights[k], 1, laps); err != nil {
			return err
		}
	}
	return nil
}

// netWeights consolidates the change of an input without copying it. Of the rows that are equal in the input's columns and key, the first
// gets the sum of the weights, and the others get zero.
func (s *stepper) netWeights(n *node) ([]int64, error) {
	columns := n.columns
	if n.key != nil && columns != nil {
		columns = slices.Concat(columns, n.key.columns)
	}
	b := op.Columns(s.changeOf(n), columns)
	defer b.Release()
	codec, err := state.NewCodec(b.Rows.Schema(), 0)
	if err != nil {
		return nil, err
	}
	var encoded state.Rows
	weights, firsts := make([]int64, b.Len()), map[xxh3.Uint128]int{}
	for from, size := 0, s.pieceRows(n); from < b.Len(); from += size {
		codec.Encode(b.Rows.Columns(), from, min(from+size, b.Len()), &encoded)
		for k := range encoded.Len() {
			hash := xxh3.Hash128(encoded.Row(k))
			first, seen := firsts[hash]
			if !seen {
				first, firsts[hash] = from+k, from+k
			}
			weights[first] += b.Weights[from+k]
		}
	}
	return weights, nil
}

// pushSigned pushes, in pieces, the rows of an input whose net weights have a sign.
func (s *stepper) pushSigned(ctx context.Context, i int, weights []int64, sign int64, laps *laps) error {
	var rows []int32
	for row, weight := range weights {
		if weight*sign > 0 {
			rows = append(rows, int32(row))
		}
	}
	n := &s.nodes[i]
	read := func(_ delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		all := op.Columns(processors.Batch{Rows: s.changeOf(n).Rows, Weights: weights}, columns)
		defer all.Release()
		for some := range slices.Chunk(rows, s.pieceRows(n)) {
			piece := op.Select(all, some)
			err := yield(piece)
			if piece.Release(); err != nil {
				return err
			}
		}
		return nil
	}
	return n.readWithKey(read, func(piece processors.Batch) error { return s.push(ctx, i, piece, laps) })
}
