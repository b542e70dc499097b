package exec

import (
	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// aggCall is a compiled aggregate.
type aggCall struct {
	fn       *expr.Func
	args     []expr.Evaluator // direct arguments first
	types    []row.Type
	typ      row.Type
	filter   expr.Predicate
	order    *sortKeys
	distinct bool
	nulls    bool // rows with NULL arguments count
	direct   int  // the number of direct arguments, such as the fraction of percentile_cont
	// isSized says that the call's accumulators are expr.Sized.
	isSized bool
}

func (c *compiler) aggCall(fn *expr.Func, direct, args []expr.Expr, star bool, typ row.Type) (*aggCall, error) {
	if fn.Kind != expr.AggregateFunc {
		return nil, errs.SQL(codes.WrongObjectType, "%s is not an aggregate function", fn.Name)
	}
	call := &aggCall{fn: fn, typ: typ, nulls: fn.NullsToo() || star, direct: len(direct)}
	if star {
		return call, nil
	}
	for _, e := range append(direct[:len(direct):len(direct)], args...) {
		compiled, err := c.expr(e)
		if err != nil {
			return nil, err
		}
		call.args = append(call.args, compiled)
		call.types = append(call.types, e.Type())
	}
	return call, nil
}

func (c *compiler) aggregateCall(p *plan.AggregateCall) (*aggCall, error) {
	call, err := c.aggCall(p.Func, p.Direct, p.Args, p.Star, p.Typ)
	if err != nil {
		return nil, err
	}
	call.distinct = p.Distinct
	if call.filter, err = c.predicate(p.Filter); err != nil {
		return nil, err
	}
	if order := p.InputOrder(); len(order) > 0 {
		call.order, err = c.sortKeys(order)
	}
	return call, err
}

// aggState is one aggregate over one group.
type aggState struct {
	acc  expr.Accumulator
	seen *table  // DISTINCT
	list []keyed // ORDER BY: arguments waiting for their order
	// counted is the largest size in bytes that acc has reported so far, if it implements expr.Sized.
	counted int64
}

func (call *aggCall) start() aggState {
	s := aggState{acc: call.fn.NewAccumulator(call.types, call.typ)}
	if call.distinct {
		s.seen = newTable(call.types)
	}
	return s
}

// collects reports whether the accumulator keeps all its arguments.
func (call *aggCall) collects() bool {
	return call.nulls && len(call.args) > 0 && call.fn.Name != "first" && call.fn.Name != "last"
}

// arguments evaluates the arguments over an input row; ok is false when the row does not count, and after an error.
func (call *aggCall) arguments(ectx *expr.Ctx, r row.Row) (args []row.Value, ok bool, err error) {
	if call.filter != nil {
		if ok, err := call.filter(ectx, r); err != nil || !ok {
			return nil, false, err
		}
	}
	args = make([]row.Value, len(call.args))
	for i, e := range call.args {
		if args[i], err = e(ectx, r); err != nil || args[i].IsNull() && !call.nulls {
			return nil, false, err
		}
	}
	return args, true, nil
}

// add takes one input row; bytes is what the state keeps of it.
func (call *aggCall) add(x *execution, s *aggState, r row.Row) (bytes int64, err error) {
	ectx := x.ectx
	keepsArguments := s.seen != nil || call.order != nil // for DISTINCT or ORDER BY
	if len(call.args) == 1 && !keepsArguments && call.filter == nil && !call.nulls {
		// Nothing keeps the list of arguments, so the most common calls need not allocate one.
		if x.argument[0], err = call.args[0](ectx, r); err != nil || x.argument[0].IsNull() {
			return 0, err
		}
		return call.accumulate(ectx, s, x.argument[:])
	}
	args, ok, err := call.arguments(ectx, r)
	if !ok {
		return 0, err
	}
	if s.seen != nil {
		if _, fresh := s.seen.put(args); !fresh {
			return 0, nil
		}
		bytes += row.Row(args).Bytes()
	}
	if call.order != nil {
		keys, err := evalRow(ectx, call.order.exprs, r)
		if err != nil {
			return 0, err
		}
		s.list = append(s.list, keyed{keys, args, len(s.list)})
		return bytes + row.Row(args).Bytes() + row.Row(keys).Bytes(), nil
	}
	if call.collects() {
		bytes += row.Row(args).Bytes()
	}
	grown, err := call.accumulate(ectx, s, args)
	return bytes + grown, err
}

// accumulate passes arguments to the accumulator, and returns by how much that has outgrown its largest size so far.
func (call *aggCall) accumulate(ectx *expr.Ctx, s *aggState, args []row.Value) (grown int64, err error) {
	if err := s.acc.Add(ectx, args); err != nil || !call.isSized {
		return 0, err
	}
	grown = max(s.acc.(expr.Sized).Bytes()-s.counted, 0)
	s.counted += grown
	return grown, nil
}

func (call *aggCall) result(ectx *expr.Ctx, s *aggState) (row.Value, error) {
	if call.order != nil {
		sortKeyed(call.order, s.list)
		for _, k := range s.list {
			if err := s.acc.Add(ectx, k.row); err != nil {
				return row.Null, err
			}
		}
		s.list = nil
	}
	return s.acc.Result(ectx)
}

// aggregateOp groups by a hash table, once for each grouping set.
type aggregateOp struct {
	input  operator
	groups []expr.Evaluator
	types  []row.Type
	sets   [][]int // the grouping sets; nil means one set with all group expressions
	calls  []*aggCall
	// stateBytes is what the calls' states of one group take before they have seen a row.
	stateBytes int64
}

func (c *compiler) aggregate(n *plan.Aggregate) (operator, error) {
	input, err := c.compile(n.Input)
	if err != nil {
		return nil, err
	}
	op := &aggregateOp{input: input, sets: n.Sets}
	for _, g := range n.Groups {
		op.types = append(op.types, g.Type())
	}
	if op.groups, err = c.exprs(n.Groups); err != nil {
		return nil, err
	}
	for i := range n.Calls {
		call, err := c.aggregateCall(&n.Calls[i])
		if err != nil {
			return nil, err
		}
		op.calls = append(op.calls, call)
		op.stateBytes += 64
		acc := call.start().acc
		_, call.isSized = acc.(expr.Sized)
		if a, ok := acc.(expr.Additive); ok {
			op.stateBytes += 8 * int64(a.Words())
		}
	}
	return c.inRuns(n, input, func(in operator) operator {
		each := *op
		each.input = in
		return &each
	})
}

// grouping is the groups of one grouping set.
type grouping struct {
	set    []int
	mask   int64 // a bit is set for each group expression that is not in the set, the first one the highest
	table  *table
	states [][]aggState
	// last is the table entry of the previous row's group. It is tried first, because consecutive rows often share a group.
	last int
	mem  reservation
	// overflow is nil until memory is full. level is how often the rows were partitioned on disk.
	overflow *groupOverflow
	level    int
}

func (op *aggregateOp) open(x *execution) (cursor, error) {
	groupings := op.groupings(x)
	key := make(row.Row, len(op.groups))
	err := eachRow(x, op.input, func(r row.Row) (err error) {
		for i, g := range op.groups {
			if key[i], err = g(x.ectx, r); err != nil {
				return err
			}
		}
		for _, g := range groupings {
			if err := op.addRow(x, g, key, r); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	releaseUnread := func() {
		for _, g := range groupings {
			g.release()
		}
	}
	return &sequenceCursor{release: releaseUnread, following: func() (cursor, error) {
		if len(groupings) == 0 {
			return nil, nil
		}
		g := groupings[0]
		groupings = groupings[1:]
		return op.results(x, g)
	}}, nil
}

func (op *aggregateOp) groupings(x *execution) []*grouping {
	sets := op.sets
	if sets == nil {
		all := make([]int, len(op.groups))
		for i := range all {
			all[i] = i
		}
		sets = [][]int{all}
	}
	out := make([]*grouping, len(sets))
	for i, set := range sets {
		out[i] = op.newGrouping(x, set)
	}
	return out
}

func (op *aggregateOp) newGrouping(x *execution, set []int) *grouping {
	g := &grouping{set: set, last: -1, mask: 1<<len(op.groups) - 1, mem: reservation{s: x.shared}}
	types := make([]row.Type, len(set))
	for j, at := range set {
		types[j] = op.types[at]
		g.mask &^= 1 << (len(op.groups) - 1 - at)
	}
	g.table = newTable(types)
	if len(set) == 0 { // The empty grouping set has one group, even if there are no rows.
		g.table.put(row.Row{})
		g.states = append(g.states, op.start())
	}
	return g
}

// release gives up the groups in memory.
func (g *grouping) release() {
	g.table, g.states = nil, nil
	g.mem.release()
	if g.overflow != nil {
		g.overflow.closeDeferred()
	}
}

func (op *aggregateOp) start() []aggState {
	states := make([]aggState, len(op.calls))
	for i, call := range op.calls {
		states[i] = call.start()
	}
	return states
}

// addRow adds the input row r to its group in one grouping set. all has the values of all group expressions for r.
func (op *aggregateOp) addRow(x *execution, g *grouping, all row.Row, r row.Row) error {
	entry := 0
	if len(g.set) > 0 {
		key := all
		if len(g.set) != len(all) || op.sets != nil {
			key = make(row.Row, len(g.set))
			for i, at := range g.set {
				key[i] = all[at]
			}
		}
		if g.last >= 0 && g.table.equal(g.table.keys[g.last], key) {
			entry = g.last
		} else if entry = g.table.find(key); entry < 0 {
			if g.overflow != nil {
				return g.overflow.addRow(g.table.hash(key), all, r)
			}
			entry, _ = g.table.put(append(row.Row(nil), key...))
			g.states = append(g.states, op.start())
			g.mem.grow(key.Bytes() + op.stateBytes + 48)
		}
		g.last = entry
	}
	states := g.states[entry]
	for i, call := range op.calls {
		var n int64
		var err error
		if g.overflow != nil && g.overflow.deferred[i] != nil {
			err = g.overflow.deferred[i].add(x, entry, &states[i], r)
		} else {
			n, err = call.add(x, &states[i], r)
		}
		if err != nil {
			return err
		}
		g.mem.grow(n)
		// A single group must fit in memory anyway.
		if n > 0 && g.overflow != nil && g.mem.spillable > g.overflow.mostBytes && len(g.set) > 0 {
			g.overflow.deferCall(x, i, call)
		}
	}
	if g.overflow == nil && g.mem.full() {
		return op.startOverflow(x, g)
	}
	return nil
}

// results yields a row for each group, and frees each group's states once its row is computed.
func (op *aggregateOp) results(x *execution, g *grouping) (cursor, error) {
	entry := 0
	inMemory := &rowCursor{release: g.release, read: func() (row.Row, bool, error) {
		if entry >= len(g.states) {
			return nil, false, nil
		}
		r, err := op.result(x, g, entry)
		g.states[entry] = nil
		entry++
		return r, err == nil, err
	}}
	if g.overflow == nil {
		return inMemory, nil
	}
	return op.withOverflow(x, g, inMemory), g.overflow.sort()
}

func (op *aggregateOp) result(x *execution, g *grouping, entry int) (r row.Row, err error) {
	r = make(row.Row, len(op.groups)+len(op.calls))
	for i, at := range g.set {
		r[at] = g.table.keys[entry][i]
	}
	for i, call := range op.calls {
		state := &g.states[entry][i]
		if g.overflow != nil && g.overflow.deferred[i] != nil {
			r[len(op.groups)+i], err = g.overflow.deferred[i].result(x, entry, state.acc)
		} else {
			r[len(op.groups)+i], err = call.result(x.ectx, state)
		}
		if err != nil {
			return nil, err
		}
	}
	if op.sets != nil {
		r = append(r, row.NewInt(g.mask))
	}
	return r, nil
}
