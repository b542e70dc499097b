package circuit

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
)

// consolidationBytes is about what consolidating takes for a row beside its values.
const consolidationBytes = 64

// stepper is one run of Step. It steps each operator once, in order. A large input or a large output of a join is instead pushed through
// its readers piece by piece, as if each piece were a tick. Rows and faults that one piece adds and a later piece retracts cancel out in
// the result. A join could multiply such rows, so it waits for the net change of its inputs (netchange.go).
//
// A part is the input of one call of Step, when a tick comes in several. A slice is what an operator with evicted state takes at once.
type stepper struct {
	*Circuit
	to       delta.Position
	inputs   map[delta.RelationID]delta.Delta
	meter    processors.Meter
	overflow processors.Overflow
	// wires has each node's output in the main pass over the circuit. A piece that is pushed through the circuit early has a list of its
	// own.
	wires []processors.Batch
	// outputs is the result so far, and outputBytes its footprint. compactedBytes is the footprint that was left when it was last consolidated.
	outputs                     []processors.Batch
	outputBytes, compactedBytes int
}

// Step implements processors.Circuit.
func (c *Circuit) Step(ctx context.Context, inputs map[delta.RelationID]delta.Delta, to delta.Position) (out delta.Delta, err error) {
	if c.broken != nil {
		return delta.Delta{}, c.broken
	}
	if to.Less(c.position) {
		return delta.Delta{}, errs.New(errs.Invalid, "a tick to %s, but the view is at %s already", to, c.position)
	}
	s := &stepper{Circuit: c, to: to, inputs: inputs, meter: processors.MeterOf(ctx), overflow: processors.OverflowOf(ctx)}
	if s.overflow.Take != nil { // The caller's Overflow takes the circuit's output, so the operators must not see it.
		ctx = processors.WithOverflow(ctx, processors.Overflow{})
	}
	c.beginStep(ctx)
	defer c.endStep()
	var fatal fatalFaults
	if c.step.Sink == nil {
		c.step.Sink = fatal.add
	}
	var result processors.Batch
	c.broken = errs.Guard(func() error {
		timer := startOperatorTimer(ctx)
		s.wires = make([]processors.Batch, len(c.nodes))
		if err := s.run(ctx, s.wires, true, &timer); err != nil {
			return err
		}
		if err := fatal.first(); err != nil {
			return err
		}
		result, err = s.takeOutput()
		if err != nil {
			return err
		}
		return c.partitionLarge()
	})
	if c.broken != nil || !c.accumulated.hasMoreParts {
		c.accumulated.close()
	}
	if c.broken != nil {
		return delta.Delta{}, c.broken
	}
	from := c.position
	c.position = to
	return delta.Delta{Relation: c.view, From: from, To: to, Rows: result.Rows, Weights: result.Weights}, nil
}

// run steps the operators in order, adds the output to s.outputs, and releases the wires. If isMainPass is set, it reads the tick's inputs and
// steps every operator. Otherwise wires has one piece, and run steps only the operators that the piece reaches.
func (s *stepper) run(ctx context.Context, wires []processors.Batch, isMainPass bool, timer *operatorTimer) (err error) {
	defer release(wires)
	sizes := make([]int, len(s.nodes)) // of the wires
	left := make([]int, len(s.nodes))  // readers that have not read the wire yet
	for _, i := range s.order {
		n := &s.nodes[i]
		left[i] = n.readers
		changed := slices.ContainsFunc(n.inputs, func(w Wire) bool { return wires[w].Len() > 0 })
		switch {
		case !isMainPass && !changed:
			continue
		case n.operator == nil:
			wires[i], err = s.readInput(ctx, i, timer)
		default:
			if wires[i], err = s.stepOperator(ctx, i, wires, isMainPass); err == nil && (changed || wires[i].Len() > 0) {
				timer.charge(n)
				sizes[i] = wires[i].Bytes()
				s.noteWidth(Wire(i), sizes[i], wires[i].Len())
				err = s.chargeMemory(i, sizes[i])
			}
		}
		if err != nil {
			return err
		}
		n.rows += int64(wires[i].Len())
		for _, w := range n.inputs {
			left[w]--
			if left[w] == 0 {
				wires[w].Release()
				wires[w] = processors.Batch{}
				s.meter.Reset(s.meter.Taken() - sizes[w])
			}
		}
	}
	if b := wires[s.output]; b.Len() > 0 {
		s.outputs, s.outputBytes = append(s.outputs, b.Retain()), s.outputBytes+b.Footprint()
	}
	return nil
}

func release(batches []processors.Batch) {
	for _, b := range batches {
		b.Release()
	}
}

// mayEmitPieces reports whether the output of a node may be passed to its readers in several pieces.
func (s *stepper) mayEmitPieces(n *node) bool { return s.sizes.Piece > 0 && !n.needsSingleBatch }

// changeOf returns the tick's change of an input's relation, with all columns. It is empty for an operator.
func (s *stepper) changeOf(n *node) processors.Batch {
	if n.operator != nil {
		return processors.Batch{}
	}
	d := s.inputs[n.relation]
	return processors.Batch{Rows: d.Rows, Weights: d.Weights}
}

// pieceRows returns how many rows of an input's change are passed on at once.
func (s *stepper) pieceRows(n *node) int {
	all := s.changeOf(n)
	if all.Len() == 0 || !s.mayEmitPieces(n) || !n.reachesState {
		return all.Len()
	}
	if all.Footprint() <= int(s.sizes.Piece) {
		return min(all.Len(), s.maxPieceRows(n))
	}
	b := op.Columns(all, n.columns)
	defer b.Release()
	return min(1+all.Len()/(1+b.Footprint()/int(s.sizes.Piece)), s.maxPieceRows(n))
}

// readInput returns the rows of an input node. If the change is large, it pushes all pieces but the last through the circuit, and returns the
// last.
func (s *stepper) readInput(ctx context.Context, i int, timer *operatorTimer) (processors.Batch, error) {
	n := &s.nodes[i]
	all, size := s.changeOf(n), s.pieceRows(n)
	if size >= all.Len() {
		return n.input(all)
	}
	for from := 0; ; from += size {
		to := min(from+size, all.Len())
		b, err := n.input(all.Slice(from, to))
		if err != nil || to == all.Len() {
			return b, err
		}
		err = s.push(ctx, i, b, timer)
		b.Release()
		if err != nil {
			return processors.Batch{}, err
		}
	}
}

// stepOperator gives node i its inputs from the wires, and returns the output that it has not yet passed to the node's readers. isMainPass is as
// in run.
func (s *stepper) stepOperator(ctx context.Context, i int, wires []processors.Batch, isMainPass bool) (processors.Batch, error) {
	n := &s.nodes[i]
	in := make([]processors.Batch, len(n.inputs))
	for k, w := range n.inputs {
		in[k] = wires[w]
	}
	if Wire(i) == s.tail.first { // The circuit's last maps and filters begin here, and may be limited to some rows (SelectResults).
		in[0] = s.tail.enter(in[0])
		defer in[0].Release()
	}
	if takesRightFirst(n.operator) && (isMainPass || in[0].Len() > 0) {
		// A lookup join or a threshold needs the whole change of its right input with its first left rows, and must get it only once.
		in[1] = s.wires[n.inputs[1]]
		if n.hasRightInput {
			in[1] = processors.Batch{}
		}
		n.hasRightInput = !isMainPass
	}
	if n.loop != 0 { // The node belongs to a recursive query, which runs when the main pass reaches its last node, n.loop.
		steps, err := s.feedLoop(i, in)
		if err == nil && isMainPass && n.loop == Wire(i) && !s.awaitsParts(n) {
			return s.runLoop(ctx, n.loop)
		}
		if err != nil || !steps {
			return processors.Batch{}, err
		}
	}
	out, err := s.feed(ctx, i, in, isMainPass)
	if n.defersOutput() && isMainPass && err == nil && !s.awaitsParts(n) {
		return s.releaseDue(ctx, i, out)
	}
	return out, err
}

// awaitsParts reports whether a node must hold back its output because further calls of Step will bring more parts of the change
// (BeginParts). That concerns recursive queries and op.Folding. Other waiting operators release in each part, because watermarks move in
// each part.
func (s *stepper) awaitsParts(n *node) bool {
	_, folds := n.operator.(*op.Folding)
	return (folds || n.loop != 0) && s.accumulated.hasMoreParts && !n.stepsEarly
}

// feed gives a node its input, or accumulates that input until it is complete. It returns the output that it has not yet passed to the
// node's readers.
func (s *stepper) feed(ctx context.Context, i int, in []processors.Batch, isMainPass bool) (processors.Batch, error) {
	n, rows, sides := &s.nodes[i], 0, 0
	for _, b := range in {
		rows, sides = rows+b.Len(), sides+min(b.Len(), 1)
	}
	divides := s.readsEvicted(n) && (rows > op.FirstSlice || sides > 1)
	// Slices of several inputs pass through the same intermediate states as pieces do, so they wait wherever a piece would.
	dividesSeveralInputs := divides && sides > 1
	mustWait := s.mustAccumulate(i, isMainPass) || (dividesSeveralInputs && s.mustAccumulate(i, false))
	if mustWait || s.sortsSmallChange(n, in) {
		err := s.accumulate(i, in)
		awaitsMoreParts := s.accumulated.hasMoreParts && !n.stepsEarly
		if err != nil || !isMainPass || awaitsMoreParts {
			return processors.Batch{}, err
		}
		return processors.Batch{}, s.drain(ctx, i)
	}
	if !divides {
		out, _, err := s.stepOnce(ctx, i, in)
		return out, err
	}
	for side, b := range slices.Backward(in) {
		if err := s.stepSide(ctx, i, side, b); err != nil {
			return processors.Batch{}, err
		}
	}
	return processors.Batch{}, nil
}

// readsEvicted reports whether a node takes its input in slices, so that what one slice has read from disk can be evicted before the next.
func (s *stepper) readsEvicted(n *node) bool {
	_, ignoresInput := n.operator.(*op.Recompute)
	return n.usesDisk && s.mayEmitPieces(n) && !ignoresInput
}

// stepSide steps a node with the change of one input, and pushes its output.
func (s *stepper) stepSide(ctx context.Context, i, side int, all processors.Batch) error {
	n, size := &s.nodes[i], all.Len()
	if s.readsEvicted(n) {
		size = op.FirstSlice
	}
	in := make([]processors.Batch, max(len(n.inputs), side+1)) // The first node of a recursive query lists no inputs.
	for from := 0; from < all.Len(); {
		read, count := n.diskBytesRead, min(size, all.Len()-from)
		in[side] = all.Slice(from, from+count)
		out, pushed, err := s.stepOnce(ctx, i, in)
		in[side].Release()
		if err != nil {
			return err
		}
		from += count
		size = n.nextSliceRows(count, n.diskBytesRead-read, pushed+out.Footprint(), int(s.sizes.Piece))
		if err := s.chargeAndPush(ctx, i, out); err != nil {
			return err
		}
	}
	return nil
}

// chargeAndPush counts the memory of out, a part of node i's output, pushes it through the rest of the circuit, and releases it. If memory is
// short, it evicts state first.
func (s *stepper) chargeAndPush(ctx context.Context, i int, out processors.Batch) error {
	defer out.Release()
	taken := s.meter.Taken()
	err := s.chargeMemory(i, out.Bytes())
	s.meter.Reset(taken)
	if err != nil {
		return err
	}
	return s.push(ctx, i, out, &operatorTimer{})
}

// releaseDue calls Release of an op.Waiting that has received all its input, until it has no more output. first is the output of the node's
// Step, which releaseDue takes over. It returns the output that it has not yet passed to the node's readers.
func (s *stepper) releaseDue(ctx context.Context, i int, first processors.Batch) (processors.Batch, error) {
	n, outputs := &s.nodes[i], []processors.Batch{first}
	defer func() { release(outputs) }()
	for {
		taken := s.meter.Taken()
		n.stepping = true
		out, more, err := n.operator.(op.Waiting).Release(ctx, cmp.Or(int(s.sizes.Piece), math.MaxInt32))
		n.stepping = false
		s.meter.Reset(taken)
		outputs = append(outputs, out)
		if err != nil {
			return processors.Batch{}, err
		}
		if !more {
			return op.Union{}.Step(ctx, s.to, outputs)
		}
		if !s.mayEmitPieces(n) {
			err = s.chargeMemory(i, out.Bytes())
		}
		for s.mayEmitPieces(n) && len(outputs) > 0 && err == nil {
			err = s.chargeAndPush(ctx, i, outputs[0])
			outputs = outputs[1:]
		}
		if err != nil {
			return processors.Batch{}, err
		}
	}
}

// retainedBytes returns the working memory that stays in use after a piece of a large change has passed through the circuit: the result so far, and
// the accumulated inputs.
func (s *stepper) retainedBytes() int { return s.outputBytes + s.accumulated.bytes }

// stepOnce calls an operator's Step, and also returns the footprint of the output that the operator has passed to its readers during that
// call.
func (s *stepper) stepOnce(ctx context.Context, i int, in []processors.Batch) (out processors.Batch, pushed int, err error) {
	n, piece := &s.nodes[i], limit.Bytes(0)
	if s.mayEmitPieces(n) {
		piece = s.sizes.Piece
	}
	taken := s.meter.Taken() - s.retainedBytes()
	out, pushed, err = n.step(ctx, s.to, in, piece, func(b processors.Batch) error {
		return s.push(ctx, i, b, &operatorTimer{}) // the time of the readers counts as the node's, because a worker cannot read the stopwatch
	})
	s.meter.Reset(max(taken+s.retainedBytes(), 0))
	return out, pushed, err
}

// step calls the operator's Step. If piece is not 0, the operator may hand its output to pass early, in batches of about piece bytes. out
// is the remaining output, and passed is the total footprint of those early batches.
func (n *node) step(ctx context.Context, to delta.Position, in []processors.Batch, piece limit.Bytes, pass func(processors.Batch) error) (
	out processors.Batch, passed int, err error) {
	if piece > 0 && n.canEmitEarly() {
		ctx = processors.WithOverflow(ctx, processors.Overflow{Bytes: int(piece), Take: func(b processors.Batch) error {
			passed += b.Footprint()
			return pass(b)
		}})
	}
	n.stepping = true
	out, err = n.operator.Step(ctx, to, in)
	n.stepping = false
	return out, passed, err
}

// push passes a piece of a node's output through the rest of the circuit. It then frees the piece's working memory, apart from what s.retainedBytes
// counts.
func (s *stepper) push(ctx context.Context, i int, piece processors.Batch, timer *operatorTimer) error {
	wires, taken := make([]processors.Batch, len(s.nodes)), s.meter.Taken()-s.retainedBytes()
	wires[i] = piece.Retain()
	s.nodes[i].rows += int64(piece.Len())
	if err := s.run(ctx, wires, false, timer); err != nil {
		return err
	}
	s.meter.Reset(max(taken+s.retainedBytes(), 0))
	if err := s.fitState(); err != nil {
		return err
	}
	if err := s.compactOutput(); err != nil {
		return err
	}
	s.meter.Reset(max(taken+s.retainedBytes(), 0))
	return s.meter.Take(0) // This fails if the step was canceled, or if what it retains does not fit.
}

// fitState counts the state between two pieces, and evicts it if it does not fit. State that cannot be evicted may exceed its share until
// the step has ended, when the circuit's owner can evict other circuits.
func (s *stepper) fitState() error {
	if s.meter.Keep(s.memory) != nil && s.Evictable() > 0 {
		if err := s.Evict(); err != nil {
			return err
		}
	}
	err := s.meter.Keep(s.memory)
	if s.memory > s.meter.Pool().Limit() {
		return err
	}
	return nil
}

// compactOutput consolidates the result so far whenever it has doubled, and passes it to the caller's Overflow if it stays large.
func (s *stepper) compactOutput() error {
	if s.outputBytes < 2*max(s.compactedBytes, int(s.outputPiece)) {
		return nil
	}
	b, err := s.takeOutput()
	if err != nil {
		return err
	}
	s.compactedBytes = b.Footprint()
	if s.overflow.Take != nil && s.compactedBytes >= s.overflow.Bytes {
		defer b.Release()
		s.compactedBytes = 0
		return s.overflow.Take(b)
	}
	s.outputs, s.outputBytes = []processors.Batch{b}, s.compactedBytes
	return nil
}

// takeOutput removes the result so far, and returns it consolidated.
func (s *stepper) takeOutput() (processors.Batch, error) {
	b, err := op.Union{}.Step(context.Background(), s.to, s.outputs)
	defer b.Release()
	release(s.outputs)
	s.outputs, s.outputBytes = nil, 0
	if err == nil && b.Weights != nil { // consolidating encodes the rows and puts them into a hash table
		defer s.meter.Reset(s.meter.Taken())
		err = s.meter.Take(2*b.Bytes() + consolidationBytes*b.Len())
	}
	if err != nil {
		return processors.Batch{}, err
	}
	return s.consolidator.Consolidate(b), nil
}
