package circuit

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
)

// This file is the backfill of a new circuit: it computes the operators' state and the view's first rows from the rows that the inputs
// already have. Those may exceed memory, so they pass through the circuit in batches of a bounded size, called pieces.
//
// A node is "inherited" if its state was copied from the circuit that this one replaces. It takes no input, and reproduces its output from
// that state.

// heldPieceBytes bounds the size of the batches in which Fill passes on output that it has held back until it could no longer be retracted.
const heldPieceBytes = 256 * limit.KiB

// collectedPieces bounds the input that Fill collects for one step of an operator, in multiples of Sizes.Piece.
const collectedPieces = 2

// Source yields all rows of a relation in pieces that have the given columns, or all columns if columns is nil. A piece is valid only during
// the call of yield.
type Source func(relation delta.RelationID, columns []int, yield func(processors.Batch) error) error

// Fill computes the state of a new circuit from all rows that its inputs have at a Position. It yields the view's rows in pieces, which are
// valid only during the call.
//
// Operators are filled one after the other, and each gets its last input first. A row goes on to the next operator only when it is final,
// which means that no later piece can retract it. No expression therefore sees an intermediate result on which it might fail, such as a sum
// that is still zero.
func (c *Circuit) Fill(ctx context.Context, at delta.Position, read Source, yield func(processors.Batch) error) (err error) {
	defer func() {
		if r := recover(); r != nil {
			err = errs.Recovered(r)
		}
		c.position, c.broken, c.filling = at, err, false
		c.waitingRows.Store(0)
	}()
	c.filling = true
	f := &filler{
		Circuit:           c,
		at:                at,
		read:              read,
		yield:             yield,
		meter:             processors.MeterOf(ctx),
		needed:            c.findNeededNodes(),
		done:              make([]bool, len(c.nodes)),
		takesSeveralSteps: make([]bool, len(c.nodes)),
		waiting:           make([]int, len(c.nodes)),
		heldOutput:        map[Wire]*accumulator{},
		collectedInput:    map[Wire]*pieces{},
		sliceRows:         map[inputOf]int{},
	}
	defer func() { closeAll(slices.Collect(maps.Values(f.heldOutput))) }()
	defer c.accumulated.close()
	c.beginStep(ctx)
	defer c.endStep()
	for _, n := range c.nodes { // A lookup's table comes first, because an input shared with other operators could bring events earlier.
		if _, ok := n.operator.(*op.Lookup); ok {
			if err := f.complete(ctx, n.inputs[1]); err != nil {
				return err
			}
		}
	}
	if err := f.complete(ctx, c.output); err != nil {
		return err
	}
	return c.partitionLarge()
}

// Unread lists the relations that Fill will read, once for each scan. Relations that only inherited state depends on are not among them.
func (c *Circuit) Unread() (ids []delta.RelationID) {
	for i, wanted := range c.findNeededNodes() {
		if n := &c.nodes[i]; wanted && n.operator == nil {
			ids = append(ids, n.relation)
		}
	}
	return ids
}

// WaitingRows returns how many rows a running Fill has collected for its operators, and has yet to compute. Any goroutine may call it.
func (c *Circuit) WaitingRows() int64 { return c.waitingRows.Load() }

// findNeededNodes marks the nodes whose whole output Fill needs.
func (c *Circuit) findNeededNodes() []bool {
	wanted := make([]bool, len(c.nodes))
	wanted[c.output] = true
	for i, n := range slices.Backward(c.nodes) {
		for _, w := range n.inputs {
			wanted[w] = wanted[w] || wanted[i] && !n.inherited
		}
	}
	return wanted
}

// filler is one run of Fill.
type filler struct {
	*Circuit
	at    delta.Position
	read  Source
	yield func(processors.Batch) error
	meter processors.Meter
	// needed marks the nodes whose whole output is needed, and done those that have delivered it.
	needed, done []bool
	// takesSeveralSteps marks the operators that take even their last input in several steps, so that a later step may retract their output.
	takesSeveralSteps []bool
	// waiting has each operator's share of Circuit.WaitingRows.
	waiting []int
	// heldOutput has, by node, the output that is not passed on yet because later input may still retract it.
	heldOutput map[Wire]*accumulator
	// collectedInput has, by node, the input that feed collects so that a costly operator takes fewer steps.
	collectedInput map[Wire]*pieces
	// sliceRows has, for each input of an operator, the number of rows to feed in its next step: see stepInSlices.
	sliceRows map[inputOf]int
}

// pieces collects the batches that wait for an operator, with one list for each of its inputs.
type pieces struct {
	batches     [][]processors.Batch
	rows, bytes int
}

// noteWaiting adds to the rows that wait for an operator.
func (f *filler) noteWaiting(w Wire, rows int) {
	f.waiting[w] += rows
	f.waitingRows.Add(int64(rows))
}

// clearWaiting is called when an operator has taken all rows that were collected for it.
func (f *filler) clearWaiting(w Wire) { f.noteWaiting(w, -f.waiting[w]) }

// complete passes the whole output of a node to its readers, after it has completed the node's inputs in the same way.
func (f *filler) complete(ctx context.Context, w Wire) error {
	if f.done[w] {
		return nil
	}
	defer func() { f.done[w] = true }()
	n := &f.nodes[w]
	push := func(b processors.Batch) error { return f.push(ctx, w, b) }
	if n.operator == nil {
		return n.readWithKey(f.inPieces(n, f.read), push)
	}
	if !n.inherited {
		for _, in := range slices.Backward(n.inputs) {
			if err := f.complete(ctx, in); err != nil {
				return err
			}
		}
		if err := f.feedRest(ctx, w); err != nil {
			return err
		}
	}
	if _, ends := n.operator.(loopEnd); ends { // This is the last node of a recursive query.
		return f.fillLoop(ctx, w)
	}
	if _, loaded := n.operator.(processors.Loader); loaded || n.inherited { // It has emitted nothing so far.
		taken := f.meter.Taken()
		if err := n.operator.(processors.Replayer).Replay(func(b processors.Batch) error {
			f.meter.Reset(taken) // what the operator has read from disk is state now
			if err := f.chargeState(w); err != nil {
				return err
			}
			return push(b)
		}); err != nil {
			return err
		}
		return f.chargeState(w)
	}
	if held := f.heldOutput[w]; held != nil {
		delete(f.heldOutput, w)
		defer held.close()
		return held.each(anySign, min(f.sizes.Piece, heldPieceBytes), push)
	}
	return nil
}

// feedRest is called once all inputs of an operator are complete. It steps the operator with the rows that were collected for it until
// then.
func (f *filler) feedRest(ctx context.Context, w Wire) error {
	n := &f.nodes[w]
	defer f.clearWaiting(w)
	if !f.sortsInput(n) { // Constants and aggregates without groups have an output without any input.
		return f.feed(ctx, w, make([]processors.Batch, len(n.inputs)))
	}
	if err := f.sortCollected(w); err != nil {
		return err
	}
	for k := range slices.Backward(n.inputs) {
		if err := f.feedSorted(ctx, w, k); err != nil {
			return err
		}
	}
	return nil
}

// sortCollected moves the rows that feed had collected for an operator, before its state was evicted, to those that wait to be sorted.
func (f *filler) sortCollected(w Wire) error {
	p := f.collectedInput[w]
	if p == nil {
		return nil
	}
	delete(f.collectedInput, w)
	defer release(p.batches[0]) // An operator that sorts only on disk has one input.
	for _, b := range p.batches[0] {
		if err := f.accumulate(int(w), []processors.Batch{b}); err != nil {
			return err
		}
	}
	return nil
}

// feedSorted steps an operator with the rows that have accumulated for one of its inputs, in sorted chunks.
func (f *filler) feedSorted(ctx context.Context, w Wire, input int) error {
	sorted, in := f.takeWaiting(w, input), make([]processors.Batch, len(f.nodes[w].inputs))
	if sorted == nil {
		return nil
	}
	defer sorted.close()
	// If the operator has evicted state or is a correlated subquery, each row may read a group from disk, so the rows are fed a few at a time.
	if sorted.sorting.OnlyOnDisk || len(in) > 1 {
		f.takesSeveralSteps[w] = f.takesSeveralSteps[w] || sorted.sorting.OnlyOnDisk
		return sorted.each(anySign, f.sizes.Piece, func(chunk processors.Batch) error {
			defer f.noteWaiting(w, -chunk.Len())
			in[input] = chunk
			return f.stepInSlices(ctx, w, in)
		})
	}
	chunked := f.nodes[w].operator.(op.Chunked)
	chunked.BeginChunks()
	defer chunked.EndChunks()
	step := func(chunk processors.Batch) error {
		// A chunk's output is final only if no result depends on later rows, and the chunk does not end among equal sort keys.
		f.takesSeveralSteps[w] = !sorted.sorting.Causal || sorted.splitsSortKey
		defer f.noteWaiting(w, -chunk.Len())
		_, err := f.stepRows(ctx, w, []processors.Batch{chunk}, 0, chunk.Len())
		return err
	}
	if err := sorted.each(anySign, f.sizes.Piece, step); err != nil {
		return err
	}
	return step(processors.Batch{}) // The empty step makes the operator finish the work that it has deferred.
}

// push gives one piece of a node's output to its readers.
func (f *filler) push(ctx context.Context, w Wire, b processors.Batch) error {
	if err := context.Cause(ctx); err != nil || b.Len() == 0 {
		return err
	}
	if w == f.output {
		return f.yield(b)
	}
	for i := w + 1; int(i) < len(f.nodes); i++ {
		n := &f.nodes[i]
		if !f.needed[i] || n.inherited || !slices.Contains(n.inputs, w) {
			continue
		}
		in := make([]processors.Batch, len(n.inputs))
		for k := range in {
			if n.inputs[k] == w {
				in[k] = b
			}
		}
		if err := f.feed(ctx, i, in); err != nil {
			return err
		}
	}
	return nil
}

// feed gives an operator one piece of input.
func (f *filler) feed(ctx context.Context, w Wire, in []processors.Batch) error {
	operator := f.nodes[w].operator
	if _, ends := operator.(loopEnd); ends {
		return f.feedEnd(ctx, w, in)
	}
	if f.sortsInput(&f.nodes[w]) {
		for _, b := range in {
			f.noteWaiting(w, b.Len())
		}
		if err := errors.Join(f.sortCollected(w), f.accumulate(int(w), in)); err != nil {
			return err
		}
		return f.chargeState(w)
	}
	s, stateful := operator.(processors.Stateful)
	_, loads := operator.(processors.Loader)
	monotone, _ := operator.(processors.Monotone)
	isMonotone := monotone != nil && monotone.Monotone(0)
	if !stateful || loads || f.nodes[w].multipliesRows() || isMonotone {
		return f.stepInSlices(ctx, w, in)
	}
	// A step of this operator may cost as much as its whole state. Its input is therefore collected until there are as many rows as the state
	// has entries, which keeps the total cost linear, or until it takes the memory of several pieces.
	if f.collectedInput[w] == nil {
		f.collectedInput[w] = &pieces{batches: make([][]processors.Batch, len(in))}
	}
	p := f.collectedInput[w]
	for k, b := range in {
		p.batches[k] = append(p.batches[k], b.Retain())
		p.rows += b.Len()
		f.noteWaiting(w, b.Len())
		p.bytes += b.Bytes()
	}
	isFull := f.sizes.Piece > 0 && limit.Bytes(p.bytes) >= collectedPieces*f.sizes.Piece
	if entries, _ := s.Size(); p.rows < entries && !isFull && !f.isOutputFinal(w) {
		return f.chargeState(w)
	}
	delete(f.collectedInput, w)
	defer f.clearWaiting(w)
	for k, batches := range p.batches {
		var err error
		if in[k], err = (op.Union{}).Step(ctx, f.at, batches); err != nil {
			return err
		}
		defer in[k].Release()
		for _, b := range batches {
			b.Release()
		}
	}
	if !f.nodes[w].usesDisk {
		_, err := f.step(ctx, w, in)
		return err
	}
	// The collected rows may touch more evicted state than fits in memory, so they are fed in slices, one input at a time.
	f.takesSeveralSteps[w] = true
	for k, b := range slices.Backward(in) {
		one := make([]processors.Batch, len(in))
		one[k] = b
		if err := f.stepInSlices(ctx, w, one); err != nil {
			return err
		}
	}
	return nil
}

// step runs an operator, and returns the size of its output in bytes. A row counts as at least 8 bytes, even if it has no columns.
func (f *filler) step(ctx context.Context, w Wire, in []processors.Batch) (_ int, err error) {
	taken := f.meter.Taken()
	defer f.meter.Reset(taken)
	timer := startOperatorTimer(ctx)
	var out processors.Batch
	passed := 0
	if l, ok := f.nodes[w].operator.(processors.Loader); ok {
		err = l.Load(in)
	} else {
		out, passed, err = f.nodes[w].step(ctx, f.at, in, f.sizes.Piece, func(b processors.Batch) error { return f.pushOrHold(ctx, w, b) })
	}
	timer.charge(&f.nodes[w])
	if err != nil {
		return 0, err
	}
	defer out.Release()
	f.noteWidth(w, out.Bytes(), out.Len())
	f.meter.Reset(taken)
	if err := f.meter.Take(out.Bytes()); err != nil {
		return 0, err
	}
	if err := f.chargeState(w); err != nil {
		return 0, err
	}
	return passed + max(out.Bytes(), 8*out.Len()), f.pushOrHold(ctx, w, out)
}

// pushOrHold gives an operator's output to its readers, or holds it back while later input may still retract it.
func (f *filler) pushOrHold(ctx context.Context, w Wire, out processors.Batch) error {
	mayBeRetracted := f.heldOutput[w] != nil || !f.isOutputFinal(w) || f.takesSeveralSteps[w]
	if out.Len() == 0 || !mayBeRetracted {
		return f.push(ctx, w, out)
	}
	if f.heldOutput[w] == nil {
		held, err := newAccumulator(out.Rows.Schema())
		if err != nil {
			return err
		}
		f.heldOutput[w] = held
	}
	f.heldOutput[w].add(out)
	return f.chargeState(w)
}

// chargeState counts the state after an operator has taken input, together with the rows that wait between operators. It evicts what does not fit.
func (f *filler) chargeState(w Wire) error {
	// State cannot be evicted in the middle of the operator's step, so its growth is counted only afterwards.
	if n := &f.nodes[w]; !n.stepping {
		f.measure(n)
	}
	err := f.meter.Keep(f.memory + f.bufferedBytes())
	if err == nil && !f.disk.Always {
		return nil
	}
	for _, held := range f.heldOutput {
		if err := f.spillLarge(held); err != nil {
			return err
		}
	}
	return f.FitState(f.meter, f.bufferedBytes())
}

// bufferedBytes is the memory of the rows that wait between operators.
func (f *filler) bufferedBytes() limit.Bytes {
	size := limit.Bytes(f.accumulated.bytes)
	for _, s := range f.heldOutput {
		size += s.memory()
	}
	for _, p := range f.collectedInput {
		size += limit.Bytes(p.bytes)
	}
	return size
}

// FitState charges the state of a circuit that is being filled, plus other bytes, to the meter. It evicts the state if that does not fit.
func (c *Circuit) FitState(meter processors.Meter, other limit.Bytes) error {
	err := meter.Keep(c.memory + other)
	if (err != nil || c.disk.Always) && c.Evictable() > 0 {
		if err = c.Evict(); err != nil {
			return err
		}
		err = meter.Keep(c.memory + other)
	}
	if err == nil || c.MayExceed(other) {
		return nil
	}
	// The state of an operator that is passing on a piece of its output can be evicted only after its step.
	isInStep := slices.ContainsFunc(c.nodes, func(n node) bool { return n.stepping })
	if isInStep && c.memory+other <= meter.Pool().Limit() {
		return nil
	}
	return err
}

// isOutputFinal reports whether an operator's output is final, because no input that it has yet to receive can retract that output.
func (f *filler) isOutputFinal(w Wire) bool {
	n := &f.nodes[w]
	for k, in := range n.inputs {
		if !f.done[in] && n.retractsOnInsert(k) {
			return false
		}
	}
	return true
}
