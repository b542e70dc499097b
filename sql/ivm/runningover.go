package ivm

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// runningWindow computes running functions, such as running totals, in a view that revises its results when earlier rows change. Its method
// run implements op.RunningFunc for the calls over one window. The operator passes it blocks of sorted rows, each with a carry: the functions'
// state before the block. run divides the blocks into sets of peers, which are rows with equal sort keys, and passes each set to addPeers.
//
// This file also chooses the calls that are computed this way (runningFunctions), and adds lag and user-defined aggregates to the functions
// that running.go defines.
type runningWindow struct {
	functions []*runningFunction
	// in describes the rows that the functions read and write: the input's columns, followed by a column for each function's result.
	in         subplanInput
	carryWidth int
	sub        *subplan
	timed      *timedCircuit
}

// peerReader converts rows of an Arrow record into row.Rows for a runningWindow. It reuses its buffers for each set of rows with equal sort keys.
type peerReader struct {
	in     *subplanInput
	rows   []row.Row
	values []row.Value
}

// runningFunctions returns the calls as functions that are computed row by row from a small state, as a running total is. It returns nil if one
// call has no such form, or if all calls have bounded frames, so that recomputing a few rows around each change is enough.
func (d *deriver) runningFunctions(calls []plan.WindowCall) (functions []*runningFunction) {
	if !d.hasOrderedOperators {
		return nil
	}
	hasOrder := len(calls[0].OrderBy) > 0 || calls[0].Func.Name == "row_number"
	if !hasOrder || rowMargin(calls) != op.WholeGroup {
		return nil
	}
	for i := range calls {
		r := runningOf(&calls[i])
		if r == nil {
			r = runningLag(&calls[i])
		}
		if r == nil {
			r = runningRoutine(&calls[i])
		}
		if r == nil {
			return nil
		}
		functions = append(functions, r)
	}
	return functions
}

// maxLagOffset is the greatest n for which lag(x, n) is computed row by row from a saved state. That state holds the last n values.
const maxLagOffset = 16

// runningLag returns a call of lag as a function that is computed row by row, or nil if it cannot be. Its state has the most recent arguments,
// oldest first, and then their number.
func runningLag(call *plan.WindowCall) *runningFunction {
	if call.Func.Name != "lag" || call.IgnoreNulls {
		return nil
	}
	offset, ok := rowOffset(shiftOf(call))
	// last is the n of lag(x, n), and missing is the result for the first n rows: NULL, or the call's third argument.
	missing, last := row.Null, int(-offset)
	if len(call.Args) > 2 {
		given, isConstant := call.Args[2].(*expr.Const)
		if !isConstant {
			return nil
		}
		missing = given.Value
	}
	if !ok || last < 1 || last > maxLagOffset {
		return nil
	}
	// Each row shifts the values by one place and puts its own at state[last]. state[last+1] counts the rows, up to last+1.
	r := &runningFunction{call: *call}
	for i := range last {
		r.updates = append(r.updates, func(_ *expr.Ctx, state row.Row, _ row.Value, _ bool) (row.Value, error) { return state[i+1], nil })
	}
	r.updates = append(r.updates,
		func(_ *expr.Ctx, _ row.Row, arg row.Value, _ bool) (row.Value, error) { return arg, nil },
		func(_ *expr.Ctx, state row.Row, _ row.Value, _ bool) (row.Value, error) {
			return row.NewInt(min(countIn(state[last+1]), int64(last)) + 1), nil
		})
	r.result = func(_ *expr.Ctx, state row.Row) (row.Value, error) {
		if countIn(state[last+1]) <= int64(last) {
			return missing, nil
		}
		return state[0], nil
	}
	return r
}

// runningRoutine returns a user-defined aggregate over all earlier rows as a running function, or nil for any other call. Its state is one
// value: the aggregate's encoded state.
func runningRoutine(call *plan.WindowCall) *runningFunction {
	if call.Func.Routine == nil || call.Func.Kind != expr.AggregateFunc || !readsAllEarlier(call.Frame) {
		return nil
	}
	resume := func(stored row.Value) (expr.Resumable, error) {
		acc := call.Func.Aggregate().(expr.Resumable)
		if stored.IsNull() {
			return acc, nil
		}
		state, _, err := row.DecodeRow([]byte(stored.Str()), nil, nil)
		if err == nil {
			acc.Resume(state)
		}
		return acc, err
	}
	r := &runningFunction{call: *call, byPeers: call.Frame.Mode != plan.Rows}
	// A running function has a single argument, so the aggregate's arguments are packed into a record.
	r.call.Args = []expr.Expr{&expr.Record{Fields: call.Args, Typ: row.T(row.Record)}}
	r.updates = []stateUpdate{func(env *expr.Ctx, state row.Row, args row.Value, _ bool) (row.Value, error) {
		acc, err := resume(state[0])
		if err == nil {
			err = acc.Add(env, args.List())
		}
		return row.NewBytes(row.EncodeRow(nil, acc.State())), err
	}}
	r.result = func(env *expr.Ctx, state row.Row) (row.Value, error) {
		acc, err := resume(state[0])
		if err != nil {
			return row.Null, err
		}
		return acc.Result(env)
	}
	return r
}

// addRunningOperator adds the operator for running functions, whose results follow the columns of the subplan's input.
func (c *compiler) addRunningOperator(out *nodeOutput, functions []*runningFunction, in op.SortedInput, p *subplan, from *nodeOutput) error {
	width := len(p.inputs[0].types)
	w := &runningWindow{functions: functions, in: *p.inputs[0], sub: p, timed: c.timed}
	spec := op.RunningSpec{Input: in, F: w.run, Output: out.schema}
	var names []string
	for i, r := range functions {
		if err := r.compile(width+i, w.carryWidth); err != nil {
			return err
		}
		name := r.call.Func.Name
		w.in.types = append(slices.Clip(w.in.types), r.call.Typ)
		w.carryWidth += len(r.updates)
		names = append(names, name)
		spec.ByPeers = spec.ByPeers || r.byPeers || name == "rank" || name == "dense_rank"
	}
	operator, err := op.NewRunning(spec)
	if err != nil {
		return err
	}
	label := fmt.Sprintf("running %s %s: %s", strings.Join(names, ", "), describeInputs(in), p.label)
	out.wire = c.addFallible(operator, label, p.inputs[0].naming, from.wire)
	return nil
}

func (w *runningWindow) run(ctx context.Context, runs *op.Runs) (_ arrow.Record, faults []op.RowFault, err error) {
	meter := processors.MeterOf(ctx)
	reader := peerReader{in: &w.in}
	b := row.NewBuilder(nil, w.sub.output)
	defer b.Release()
	env := w.timed.exprContext()
	carry := make(row.Row, w.carryWidth)
	shown := make(row.Row, len(w.sub.outputColumns))
	next := runs.Start
	for i := range runs.Blocks {
		block := &runs.Blocks[i]
		// A block starts from the preceding block's state if it Continues, from its saved Carry if it has one, and otherwise from NULLs.
		if !block.Continues {
			clear(carry)
		}
		if len(block.Carry) > 0 {
			if _, _, err := row.DecodeRow(block.Carry, carry, nil); err != nil {
				return nil, nil, err
			}
		}
		for next < block.End {
			first := next
			next++
			for next < block.End && (runs.Peers[next] || runs.Divided != nil) { // If Divided is set, all rows belong to one set of peers.
				next++
			}
			peers, err := reader.read(meter, runs.Rows, first, next)
			if err != nil {
				return nil, nil, err
			}
			good, err := w.addPeers(env, carry, peers, runs.Divided, func(i int, cause error) { faults = append(faults, op.RowFault{Row: first + i, Err: cause}) })
			for k := 0; k < len(good) && err == nil; k++ {
				for at, column := range w.sub.outputColumns {
					shown[at] = good[k][column]
				}
				b.AppendRow(shown)
				err = meter.Take(int(shown.Bytes()))
			}
			if err != nil {
				return nil, nil, err
			}
		}
		block.Carry = row.EncodeRow(nil, carry)
	}
	return b.NewRecord(), faults, nil
}

// read returns rows [from, to) of a record. They are valid until the next call.
func (w *peerReader) read(meter processors.Meter, rec arrow.Record, from, to int) ([]row.Row, error) {
	width := len(w.in.types)
	if size := (to - from) * width; size > len(w.values) {
		if err := meter.Take((size - len(w.values)) * row.ValueBytes); err != nil {
			return nil, err
		}
		w.values = make([]row.Value, size)
	}
	w.rows = w.rows[:0]
	for i := from; i < to; i++ {
		r := row.Row(w.values[(i-from)*width:][:width])
		for k, column := range w.in.read {
			r[column] = row.PeekArrow(rec.Column(k), i, w.in.types[column])
		}
		w.rows = append(w.rows, r)
	}
	return w.rows, nil
}

// addPeers computes the functions for peers, which are rows with equal sort keys, and returns the rows that have not failed. It calls failed for
// each other row. divided is nil unless the rows with this sort key are too many for one call, and are divided among several.
func (w *runningWindow) addPeers(env *expr.Ctx, carry row.Row, peers []row.Row, divided *op.DividedPeers, failed func(i int, cause error)) ([]row.Row, error) {
	if divided == nil {
		divided = &op.DividedPeers{}
	}
	var buffer [8]row.Value
	before, good := buffer[:0], peers[:0]
	for i, one := range peers {
		before = append(before[:0], carry...)
		var err error
		for k := 0; k < len(w.functions) && err == nil; k++ {
			err = w.functions[k].compute(env, carry, one, !divided.HasBegun)
		}
		switch {
		case err == nil:
			good, divided.HasBegun = append(good, one), true
		// Only an error that the row's data has caused becomes a fault of that row, whose changes to the carry are then undone.
		case processors.DataError(stopOnRunaway(err)) == nil:
			return nil, stopOnRunaway(err)
		default:
			failed(i, err)
			copy(carry, before)
		}
	}
	return good, w.shareResults(env, good, divided.Final)
}

// shareResults gives all rows with equal sort keys (peers) the result of the last peer, as RANGE and GROUPS frames require. If the peers
// are divided among several calls, final is the functions' encoded state after the last peer.
func (w *runningWindow) shareResults(env *expr.Ctx, peers []row.Row, final []byte) (err error) {
	var carry row.Row
	if final != nil {
		carry = make(row.Row, w.carryWidth)
		if _, _, err := row.DecodeRow(final, carry, nil); err != nil {
			return err
		}
	}
	for _, r := range w.functions {
		if !r.byPeers || len(peers) == 0 {
			continue
		}
		last := peers[len(peers)-1][r.column]
		if carry != nil {
			if last, err = r.result(env, r.stateIn(carry)); err != nil {
				return err
			}
		}
		for _, one := range peers {
			one[r.column] = last
		}
	}
	return nil
}
