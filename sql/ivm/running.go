package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file defines the window functions that can be computed row by row from a small state, such as row_number() or a running sum. Peers
// are rows with equal ORDER BY keys, and the carry is the row of values that holds the states of all such functions of one partition.
//
// runningOf defines a function's state and its updates. At run time, add processes a set of peers by calling compute for each row. compute
// updates the state with addRow, and then writes the row's result.

// runningFunction is a window function over all earlier rows of a partition that needs only a few values of state, such as a running total.
type runningFunction struct {
	call plan.WindowCall
	// updates has one function for each value of the state, which updates that value with a row. result computes the function from the state.
	updates []stateUpdate
	result  func(env *expr.Ctx, state row.Row) (row.Value, error)
	// byPeers says that all rows with equal ORDER BY keys get the result of the last such row, as in a RANGE frame.
	byPeers bool
	// span is for how many microseconds deduplicate() drops the repetitions of an id. It is 0 for other functions.
	span int64

	// column is the index of the result in the output row. stateIndex is the index at which this function's state begins in the carry, which is the
	// row of values that a partition keeps for all its running functions.
	column, stateIndex int
	arg, filter        expr.Evaluator
}

// stateUpdate computes one value of a running function's state after a row whose argument is arg. first says that the row is the first among
// the rows with the same ORDER BY keys.
type stateUpdate func(env *expr.Ctx, state row.Row, arg row.Value, first bool) (row.Value, error)

// selfCombining lists the aggregates f for which f(a, b, c) = f(f(a, b), c), so the result so far is the only state that they need.
var selfCombining = []string{"min", "max", "bool_and", "bool_or", "every", "bit_and", "bit_or", "bit_xor"}

// runningOf returns the running function for a call, or nil if the call cannot be computed as one.
func runningOf(call *plan.WindowCall) *runningFunction {
	r := &runningFunction{call: *call, result: func(_ *expr.Ctx, state row.Row) (row.Value, error) { return state[0], nil }}
	switch call.Func.Name {
	case "row_number":
		r.updates = []stateUpdate{countWhere(0, everyRow)}
		return r
	case "dense_rank":
		r.updates = []stateUpdate{countWhere(0, func(_ row.Value, first bool) bool { return first })}
		return r
	case "rank":
		r.updates = []stateUpdate{nextRank, countWhere(1, everyRow)}
		return r
	}
	if !readsAllEarlier(call.Frame) {
		return nil
	}
	r.byPeers = call.Frame.Mode != plan.Rows
	if !r.defineAggregate() {
		return nil
	}
	return r
}

func readsAllEarlier(frame plan.Frame) bool {
	return frame.Start.Kind == plan.UnboundedPreceding && frame.End.Kind == plan.CurrentRow && frame.Exclude == plan.ExcludeNoOthers
}

// defineAggregate sets r.updates, and r.result if necessary, for a function over all earlier rows. It reports false if the function cannot be
// computed from a small state.
func (r *runningFunction) defineAggregate() bool {
	call, present := &r.call, func(arg row.Value, _ bool) bool { return !arg.IsNull() }
	switch name := call.Func.Name; {
	case call.Func == expr.StartsSpan:
		r.defineDeduplication()
	case name == "count":
		r.updates = []stateUpdate{countWhere(0, present)}
		if len(call.Args) == 0 {
			r.updates[0] = countWhere(0, everyRow)
		}
		// All state starts as NULL, which countIn reads as 0.
		r.result = func(_ *expr.Ctx, state row.Row) (row.Value, error) { return row.NewInt(countIn(state[0])), nil }
	case name == "sum" || name == "avg":
		plus := expr.Lookup("+", call.Typ.OID, call.Typ.OID)
		if plus == nil {
			return false
		}
		add, err := expr.Compile(&expr.Call{Func: plus, Typ: call.Typ, Args: []expr.Expr{&expr.Column{Typ: call.Typ}, &expr.Column{Index: 1, Typ: call.Typ}}})
		// The argument is converted to the result type, so that the sum is computed in that type.
		call.Args = []expr.Expr{expr.Convert(call.Args[0], call.Typ)}
		r.updates = []stateUpdate{combineWith(func(env *expr.Ctx, a, b row.Value) (row.Value, error) { return add(env, row.Row{a, b}) })}
		return err == nil && (name == "sum" || r.defineMean(countWhere(1, present)))
	case slices.Contains(selfCombining, name) && call.Args[0].Type().OID == call.Typ.OID:
		r.updates = []stateUpdate{combineWith(r.aggregateOfTwo)}
	case name == "first_value" && call.IgnoreNulls:
		r.updates = []stateUpdate{combineWith(func(_ *expr.Ctx, first, _ row.Value) (row.Value, error) { return first, nil })}
	case name == "last_value" && call.IgnoreNulls:
		r.updates = []stateUpdate{combineWith(func(_ *expr.Ctx, _, last row.Value) (row.Value, error) { return last, nil })}
	case name == "first_value":
		r.updates = []stateUpdate{keepFirst, countWhere(1, everyRow)}
	case name == "last_value":
		r.updates = []stateUpdate{func(_ *expr.Ctx, _ row.Row, arg row.Value, _ bool) (row.Value, error) { return arg, nil }}
	}
	return r.updates != nil
}

// defineMean turns a running sum into a running average. It adds count as a second value of the state, and divides the sum by it. It reports
// false if the type has no such division.
func (r *runningFunction) defineMean(count stateUpdate) bool {
	divisor := row.T(row.Float8)
	if r.call.Typ.OID == row.Numeric {
		divisor = row.T(row.Numeric)
	}
	divide := expr.Lookup("/", r.call.Typ.OID, divisor.OID)
	if divide == nil {
		return false
	}
	mean, err := expr.Compile(&expr.Call{Func: divide, Typ: r.call.Typ,
		Args: []expr.Expr{&expr.Column{Typ: r.call.Typ}, expr.Convert(&expr.Column{Index: 1, Typ: row.T(row.Int8)}, divisor)}})
	r.updates, r.result = append(r.updates, count), mean
	return err == nil
}

// defineDeduplication defines the state for deduplicate(), which drops repetitions of an id within a span of time: whether the row began a
// new span, and the time at which the current span began.
func (r *runningFunction) defineDeduplication() {
	r.span = r.call.Args[1].(*expr.Const).Value.Int()
	// The updates run in order, so the second one sees the Boolean that the first has just stored in state[0].
	r.updates = []stateUpdate{
		func(_ *expr.Ctx, state row.Row, time row.Value, _ bool) (row.Value, error) {
			return row.NewBool(expr.BeyondSpan(state[1], time, r.span)), nil
		},
		func(_ *expr.Ctx, state row.Row, time row.Value, _ bool) (row.Value, error) {
			if state[0].Bool() {
				return time, nil
			}
			return state[1], nil
		},
	}
}

func (r *runningFunction) aggregateOfTwo(env *expr.Ctx, a, b row.Value) (row.Value, error) {
	acc := r.call.Func.NewAccumulator(typesOf(r.call.Args), r.call.Typ)
	for _, v := range []row.Value{a, b} {
		if err := acc.Add(env, []row.Value{v}); err != nil {
			return row.Null, err
		}
	}
	return acc.Result(env)
}

func everyRow(row.Value, bool) bool { return true }

func countIn(v row.Value) int64 {
	if v.IsNull() {
		return 0
	}
	return v.Int()
}

// countWhere returns the update that increments state[place] for each row that the function counts accepts.
func countWhere(place int, counts func(arg row.Value, first bool) bool) stateUpdate {
	return func(_ *expr.Ctx, state row.Row, arg row.Value, first bool) (row.Value, error) {
		if !counts(arg, first) {
			return state[place], nil
		}
		return row.NewInt(countIn(state[place]) + 1), nil
	}
}

// combineWith returns the update that sets state[0] to combine(state[0], arg). It skips NULL arguments, and stores the first other one as it is.
func combineWith(combine func(env *expr.Ctx, a, b row.Value) (row.Value, error)) stateUpdate {
	return func(env *expr.Ctx, state row.Row, arg row.Value, _ bool) (row.Value, error) {
		switch {
		case arg.IsNull():
			return state[0], nil
		case state[0].IsNull():
			return arg, nil
		}
		return combine(env, state[0], arg)
	}
}

// nextRank is the update for rank(). Like keepFirst, it expects the number of earlier rows in state[1].
func nextRank(_ *expr.Ctx, state row.Row, _ row.Value, first bool) (row.Value, error) {
	if first {
		return row.NewInt(countIn(state[1]) + 1), nil
	}
	return state[0], nil
}

func keepFirst(_ *expr.Ctx, state row.Row, arg row.Value, _ bool) (row.Value, error) {
	if state[1].IsNull() {
		return arg, nil
	}
	return state[0], nil
}

// compile compiles the function's argument and FILTER condition. column is the index of its result in the output row. place is the index at
// which its state begins among the values that a partition keeps for all its running functions.
func (r *runningFunction) compile(column, place int) (err error) {
	r.column, r.stateIndex = column, place
	var arg, filter expr.Expr = &expr.Const{Typ: row.T(row.Bool)}, &expr.Const{Value: row.NewBool(true), Typ: row.T(row.Bool)}
	if len(r.call.Args) > 0 {
		arg = r.call.Args[0]
	}
	if r.call.Filter != nil {
		filter = r.call.Filter
	}
	if r.arg, err = expr.Compile(arg); err == nil {
		r.filter, err = expr.Compile(filter)
	}
	return err
}

// add processes peers, which are rows with equal ORDER BY keys. It updates the function's state in carry, and writes the result into each row.
// With an error, it returns the index of the row that has failed.
func (r *runningFunction) add(env *expr.Ctx, carry row.Row, peers []row.Row) (failed int, err error) {
	for i, one := range peers {
		if err := r.compute(env, carry, one, i == 0); err != nil {
			return i, err
		}
	}
	for i := 0; r.byPeers && i < len(peers); i++ {
		peers[i][r.column] = peers[len(peers)-1][r.column]
	}
	return 0, nil
}

func (r *runningFunction) stateIn(carry row.Row) row.Row {
	return carry[r.stateIndex : r.stateIndex+len(r.updates)]
}

// compute adds a row to the function's state in carry, and writes the result so far into that row. The parameter first says that the row is the
// first among the rows with the same ORDER BY keys.
func (r *runningFunction) compute(env *expr.Ctx, carry, one row.Row, first bool) (err error) {
	if err := r.addRow(env, r.stateIn(carry), one, first); err != nil {
		return err
	}
	one[r.column], err = r.result(env, r.stateIn(carry))
	return err
}

func (r *runningFunction) addRow(env *expr.Ctx, state, one row.Row, first bool) error {
	if passes, err := r.filter(env, one); err != nil || passes.IsNull() || !passes.Bool() {
		return err
	}
	arg, err := r.arg(env, one)
	for i := 0; i < len(r.updates) && err == nil; i++ {
		state[i], err = r.updates[i](env, state, arg, first)
	}
	return err
}

// expire frees the state of deduplicate() once the watermark has passed the time for which an id is remembered. It returns that time if the
// watermark has not passed it yet, and otherwise op.Never.
func (r *runningFunction) expire(carry row.Row, watermark int64) int64 {
	state := r.stateIn(carry)
	if r.span == 0 || state[1].IsNull() {
		return op.Never
	}
	if end := addSaturating(state[1].Int(), r.span); end >= watermark {
		return end
	}
	clear(state)
	return op.Never
}
