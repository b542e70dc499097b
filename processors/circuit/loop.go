package circuit

import (
	"context"
	"math/bits"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
)

// A loop computes a recursive query. Its head emits the rows of the result, its body derives further rows from each of them, and its end
// returns the derived rows to the head until there are no more.
//
// A step uses the algorithm known as delete and rederive. The changes from outside the loop wait until they are complete. Their retractions
// then circulate until nothing is left that depends on them, and only then do their insertions follow. Otherwise the rows of a cycle could
// keep each other alive.

// These are the inputs of a loop's end, and of its head: the rows of the non-recursive term, the rows that the body has derived, and the rows
// that the head has emitted.
const (
	baseRows = iota
	derivedRows
	resultRows
)

// loopEnd marks the node at a loop's end. The circuit handles that node's input itself, in runLoop and fillLoop.
type loopEnd struct{ op.Union }

// Head adds the first node (head) of the loop of a recursive query: op.Union for UNION ALL, or an op.Derivations.
func (g *Graph) Head(operator processors.Operator, label string) Wire {
	return g.Add(operator, label)
}

// EndLoop completes the loop of a recursive query, and returns the wire of its result. base is the non-recursive term, and derived is the
// recursive term, which reads head. It reports false if the loop cannot be maintained incrementally: if the recursive term may lose a row
// when its inputs gain one, or if it does not derive from each row independently.
func (g *Graph) EndLoop(head, base, derived Wire, label string) (Wire, bool) {
	end := g.Add(loopEnd{}, label, base, derived, head)
	g.nodes[head].loop, g.nodes[end].loop = end, end
	isInside := func(w Wire) bool { return g.nodes[w].loop == end }
	for w := head + 1; w < end; w++ {
		n := &g.nodes[w]
		if !slices.ContainsFunc(n.inputs, isInside) {
			continue
		}
		switch o := n.operator.(type) {
		case *op.Map, *op.Filter, *op.Expand, op.Union:
		case *op.Join:
			if !o.IsLinear(isInside(n.inputs[0]), isInside(n.inputs[1])) {
				return end, false
			}
		default:
			return end, false
		}
		n.loop = end
	}
	return end, isInside(derived)
}

// isOutside reports whether an input of a node in a loop does not depend on that loop.
func (c *Circuit) isOutside(n *node, input int) bool { return c.nodes[n.inputs[input]].loop != n.loop }

func (c *Circuit) headOf(end Wire) Wire { return c.nodes[end].inputs[resultRows] }

// takeWaiting removes and returns the rows that wait at an input of a node. The result may be nil, and the caller closes it.
func (c *Circuit) takeWaiting(w Wire, input int) *accumulator {
	inputs := c.accumulated.inputs[int(w)]
	if inputs == nil || inputs[input] == nil {
		return nil
	}
	a := inputs[input]
	inputs[input], c.accumulated.bytes = nil, c.accumulated.bytes-int(a.memory())
	return a
}

// These bound the work of a recursive query in one step. A hierarchy has many rows but few iterations, and a chain has many iterations but
// few rows. A recursion that does not end has many of both, so rows and bytes count only after the first freeIterations iterations.
const (
	maxIterations  = 1_000_000
	freeIterations = 20
	maxDeepRows    = 20_000_000
	maxDeepBytes   = 256 * limit.MiB
	// maxWeight keeps the weights of a branching recursion well below the overflow of an int64.
	maxWeight = 1 << 40
)

// ErrEndless is the error of a recursive query that has exceeded one of those bounds.
var ErrEndless = errs.New(errs.Limit, "%w", errs.SQL(codes.StatementTooComplex, "a recursion has not ended within its limits").
	WithHint("If the rows form a cycle, use UNION, or bound the depth."))

// iterate feeds the rows that the recursive term has derived back into the recursion, until an iteration derives none.
func (c *Circuit) iterate(end Wire, feedHead func(input int, b processors.Batch) error) error {
	var deepRows, deepBytes int
	var earlier uint64 // the digest of an earlier frontier
	_, isUnionAll := c.nodes[c.headOf(end)].operator.(op.Union)
	for iteration := 1; ; iteration++ {
		frontier := c.takeWaiting(end, derivedRows)
		if frontier == nil {
			return nil
		}
		// Under UNION ALL the next iteration's rows depend only on this iteration's rows (the frontier), so a frontier that repeats will
		// repeat for ever. Comparing each with the frontier of the last iteration that was a power of two finds a cycle of any length
		// (Brent, 1980).
		if isUnionAll && iteration > freeIterations && frontier.spilled == nil {
			digest := frontier.digest()
			if digest != 0 && digest == earlier {
				return ErrEndless
			}
			if bits.OnesCount(uint(iteration)) == 1 {
				earlier = digest
			}
		}
		err := frontier.each(anySign, c.sizes.Piece, func(b processors.Batch) error {
			if iteration > freeIterations {
				deepRows, deepBytes = deepRows+b.Len(), deepBytes+b.Bytes()
			}
			hasHugeWeight := slices.ContainsFunc(b.Weights, func(w int64) bool { return max(w, -w) > maxWeight })
			if iteration > maxIterations || deepRows > maxDeepRows || deepBytes > int(maxDeepBytes) || hasHugeWeight {
				return ErrEndless
			}
			return feedHead(derivedRows, b)
		})
		frontier.close()
		if err != nil {
			return err
		}
	}
}

// feedLoop handles the input of a node in the loop of a recursive query. It accumulates the batches that must wait, which are those from
// outside the loop and all that reach the loop's end, and removes them from in. It reports whether rows remain for the node to step.
func (s *stepper) feedLoop(i int, in []processors.Batch) (steps bool, err error) {
	n, waiting := &s.nodes[i], make([]processors.Batch, len(in))
	for k := range in {
		if n.loop == Wire(i) || s.isOutside(n, k) {
			waiting[k], in[k] = in[k], processors.Batch{}
		}
		steps = steps || in[k].Len() > 0
	}
	return steps, s.accumulate(i, waiting)
}

// runLoop runs a recursive query on the changes that have accumulated for it: first the retractions, then the insertions. It returns the
// part of the result's change that it has not pushed to the readers already.
func (s *stepper) runLoop(ctx context.Context, end Wire) (processors.Batch, error) {
	type outside struct {
		node, input int
		rows        *accumulator
	}
	head := int(s.headOf(end))
	changes := []outside{{head, baseRows, s.takeWaiting(end, baseRows)}}
	for i := head + 1; i < int(end); i++ {
		for k := 0; k < len(s.nodes[i].inputs) && s.nodes[i].loop == end; k++ {
			changes = append(changes, outside{i, k, s.takeWaiting(Wire(i), k)})
		}
	}
	changes = slices.DeleteFunc(changes, func(c outside) bool { return c.rows == nil })
	for _, c := range changes {
		defer c.rows.close()
	}
	taken := s.meter.Taken() - s.retainedBytes()
	feedHead := func(input int, b processors.Batch) error {
		s.meter.Reset(max(taken+s.retainedBytes(), 0)) // the rows of earlier iterations are gone
		return s.stepSide(ctx, head, input, b)
	}
	for _, sign := range []int64{-1, 1} {
		for _, c := range changes {
			if err := c.rows.each(sign, s.sizes.Piece, func(b processors.Batch) error { return s.stepSide(ctx, c.node, c.input, b) }); err != nil {
				return processors.Batch{}, err
			}
		}
		err := s.iterate(end, feedHead)
		if err == nil && sign < 0 {
			err = s.rederive(end, feedHead)
		}
		if err != nil {
			return processors.Batch{}, err
		}
	}
	return s.passResult(ctx, end)
}

// rederive passes the rows that a recursive UNION has retracted back to its op.Derivations, which emits again those that still have a
// derivation.
func (s *stepper) rederive(end Wire, feedHead func(input int, b processors.Batch) error) error {
	if _, counts := s.nodes[s.headOf(end)].operator.(*op.Derivations); !counts {
		return nil
	}
	gone := s.takeWaiting(end, resultRows)
	if gone == nil {
		return nil
	}
	defer gone.close()
	return gone.each(anySign, s.sizes.Piece, func(b processors.Batch) error {
		// The retractions are put back, because they are still part of the result's change.
		if err := s.accumulate(int(end), []processors.Batch{resultRows: b}); err != nil {
			return err
		}
		return feedHead(resultRows, b)
	})
}

// passResult passes on the net change of a recursive query's result, the retractions first.
func (s *stepper) passResult(ctx context.Context, end Wire) (processors.Batch, error) {
	result := s.takeWaiting(end, resultRows)
	if result == nil {
		return processors.Batch{}, nil
	}
	defer result.close()
	var kept []processors.Batch
	defer func() { release(kept) }()
	for _, sign := range []int64{-1, 1} {
		err := result.each(sign, s.sizes.Piece, func(b processors.Batch) error {
			if result.spilled != nil && s.mayEmitPieces(&s.nodes[end]) {
				return s.push(ctx, int(end), b, &operatorTimer{})
			}
			kept = append(kept, b.Retain())
			return nil
		})
		if err != nil {
			return processors.Batch{}, err
		}
	}
	return op.Union{}.Step(ctx, s.to, kept)
}

// feedEnd gives the last node of a recursive query one batch of input during Fill. Fill only inserts, so no result row is retracted later,
// and each is passed on at once.
func (f *filler) feedEnd(ctx context.Context, end Wire, in []processors.Batch) error {
	if err := f.accumulate(int(end), []processors.Batch{in[baseRows], in[derivedRows], {}}); err != nil {
		return err
	}
	return f.push(ctx, end, in[resultRows])
}

// fillLoop runs a recursive query during Fill, once its inputs are complete.
func (f *filler) fillLoop(ctx context.Context, end Wire) error {
	feedHead := func(input int, b processors.Batch) error {
		in := make([]processors.Batch, input+1)
		in[input] = b
		return f.stepInSlices(ctx, f.headOf(end), in)
	}
	if base := f.takeWaiting(end, baseRows); base != nil {
		defer base.close()
		if err := base.each(anySign, f.sizes.Piece, func(b processors.Batch) error { return feedHead(baseRows, b) }); err != nil {
			return err
		}
	}
	return f.iterate(end, feedHead)
}
