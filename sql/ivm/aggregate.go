package ivm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// aggregateCompiler compiles one Aggregate in three parts: the columns that compute the arguments, the calls of the op.Aggregate, and the expressions
// that turn the results of those calls into the plan's columns. For example, avg becomes a sum, a count and a division. An aggregate without an
// incremental form, such as string_agg, becomes a call of kind op.Fold, which is computed from the stored rows of its group (fold.go).
type aggregateCompiler struct {
	c    *compiler
	in   *nodeOutput
	node *plan.Aggregate
	// ofTier says that the groups are time buckets that the view's retention can remove. Such a view is called a tier (tier.go).
	ofTier bool
	// valueColumns has, for each GROUP BY expression, the input column with its value. keys has the input column by which the operator
	// groups, in which equal values have equal bytes. The two differ for a type such as numeric, where 1.0 equals 1.00.
	valueColumns, keys []int
	calls              []op.Call
	names              map[string]int // maps the description of a call to its index in calls
	folds              []string       // descriptions of the calls of kind op.Fold, for the operator's label
	results            []aggregateResult
	// tieBreaker is the last sort key of the calls that list their rows (listorder.go), or nil.
	tieBreaker *expr.Column
}

// aggregateResult computes one aggregate function of the query, such as avg, from results of the operator, such as a sum and a count. calls
// has indexes into aggregateCompiler.calls, and build makes the final expression from the result columns of those calls.
type aggregateResult struct {
	calls []int
	build func(cols []expr.Expr) (expr.Expr, error)
}

func (c *compiler) aggregate(n *plan.Aggregate, ofTier bool) (*nodeOutput, error) {
	need := columnsOf(nil, plan.Exprs(n)...)
	in, err := c.compile(n.Input, need)
	if err != nil {
		return nil, err
	}
	g := &aggregateCompiler{c: c, node: n, ofTier: ofTier, names: map[string]int{}}
	groups := make([]expr.Expr, len(n.Groups))
	for i, e := range n.Groups {
		groups[i] = in.remap(e)
	}
	if g.in, g.valueColumns, g.keys, err = c.addNormalizedKeys(in, groups); err != nil {
		return nil, err
	}
	if err := g.addTieBreaker(); err != nil {
		return nil, err
	}
	for i := range n.Calls {
		if err := g.compileCall(&n.Calls[i]); err != nil {
			return nil, err
		}
	}
	if n.Sets == nil {
		return g.addGroupingSet(indexes(len(n.Groups)), false)
	}
	var wires []circuit.Wire
	var out *nodeOutput
	for _, s := range n.Sets {
		if out, err = g.addGroupingSet(s, true); err != nil {
			return nil, err
		}
		wires = append(wires, out.wire)
	}
	if len(wires) > 1 {
		out.wire = c.graph.Add(op.Union{}, "union all of grouping sets", wires...)
	}
	return out, nil
}

// addGroupingSet adds the operator for one grouping set and the projection to the plan's columns. set has the indexes of its GROUP BY
// expressions. mask says that the query has GROUPING SETS, so that a last column must have a bit for each expression that is not in set.
func (g *aggregateCompiler) addGroupingSet(set []int, mask bool) (*nodeOutput, error) {
	spec := op.AggregateSpec{Calls: slices.Clone(g.calls)}
	inexact := false
	for _, i := range set {
		spec.Keys = append(spec.Keys, g.keys[i])
		spec.Show = append(spec.Show, g.valueColumns[i])
		inexact = inexact || g.keys[i] != g.valueColumns[i]
	}
	if !inexact { // The values serve as keys unchanged, so the operator can emit the keys themselves.
		spec.Show = nil
	}
	a, err := op.NewAggregate(g.in.schema, spec)
	if err != nil {
		return nil, err
	}
	var calls []string
	for i := range spec.Calls {
		calls = append(calls, spec.Calls[i].String())
	}
	label := fmt.Sprintf("aggregate by %v: %s%s", spec.Keys, strings.Join(calls, ", "), strings.Join(g.folds, ""))
	s, err := g.addOperator(a, set, label)
	if err != nil {
		return nil, err
	}
	s.naming = namingOf(g.node.Cols, set)
	g.c.graph.Describe(s.wire, s.naming.describe)
	for _, i := range set {
		s.types = append(s.types, g.node.Groups[i].Type())
	}
	for i := range spec.Calls {
		t, _ := row.FieldType(spec.Calls[i].Result)
		for _, c := range g.node.Calls { // An Arrow field has an enum's OID, but not its definition.
			if t.EnumOID() != 0 && c.Typ.OID == t.OID {
				t = c.Typ
			}
		}
		s.types = append(s.types, t)
	}
	return g.finish(s, set, mask)
}

// addOperator adds the aggregate to the graph, wrapped if necessary so that the view's retention can remove its time buckets, or so that groups
// wait for the watermark.
func (g *aggregateCompiler) addOperator(a *op.Aggregate, set []int, label string) (s *nodeOutput, err error) {
	s = &nodeOutput{schema: a.Schema()}
	var operator processors.Operator = a
	switch t := g.c.timed; {
	case g.ofTier:
		operator, err = t.tier.operator(a, g.in.appendOnly, t.settings)
	case g.c.derived.closesGroups(g.node):
		operator, err = g.c.newClosingOperator(g.node, set, a)
		label += onClose
	// op.Folding computes each changed group once, after all batches of a large change, instead of once for each batch.
	case g.c.derived.hasOrderedOperators && slices.ContainsFunc(g.calls, readsWholeGroup):
		operator = op.NewFolding(a)
		if len(set) == 0 {
			g.c.readsAll = "an aggregate without groups that is computed from all its values"
		}
	// A view from before catalog.StreamSemantics has the watermark of the window's stream in its checkpoint. That watermark must therefore be
	// tracked, although it closes no group here.
	case t.finalWatermarks != nil && !g.c.derived.streamSemantics && hasLegacyWindow(g.node):
		_, line := windowKey(g.node, isWatermarked)
		t.finalWatermarks.awaitTimeline(line)
	}
	s.wire = g.c.graph.Add(operator, label, g.in.wire)
	// An aggregate by the key of a keyed stream is recorded, so that its other groups can be reused after a key is erased (bykey.go).
	if events, group := findEventKey(g.node); events != nil && g.in.appendOnly {
		g.c.timed.keyedAggregates = append(g.c.timed.keyedAggregates, keyedAggregate{s.wire, events, group})
	}
	return s, err
}

// readsWholeGroup reports whether a call must be computed from all values of a group whenever the group changes.
func readsWholeGroup(c op.Call) bool {
	return c.Kind == op.Fold && c.Ranked == nil && c.Elements == nil && !c.InOrder
}

// finish adds the projection from the output of one grouping set to the Aggregate's columns. Those are the GROUP BY expressions, which are
// NULL unless they are in set, and then the aggregates. If mask is true, a last column has a bit for each expression that is not in set.
func (g *aggregateCompiler) finish(s *nodeOutput, set []int, mask bool) (*nodeOutput, error) {
	var exprs []expr.Expr
	var names []string
	bits := int64(0)
	for i, e := range g.node.Groups {
		bits <<= 1
		at := slices.Index(set, i)
		if at < 0 {
			bits |= 1
			exprs = append(exprs, &expr.Const{Typ: e.Type()})
		} else {
			exprs = append(exprs, s.column(at))
		}
	}
	for k, r := range g.results {
		cols := make([]expr.Expr, len(r.calls))
		for i, call := range r.calls {
			// An Arrow type does not list the fields of a SQL record, so the type is taken from the plan.
			if t := g.node.Calls[k].Typ; t.HoldsRecords() && t.OID == s.types[len(set)+call].OID {
				s.types[len(set)+call] = t
			}
			cols[i] = s.column(len(set) + call)
		}
		e, err := r.build(cols)
		if err != nil {
			return nil, err
		}
		exprs = append(exprs, e)
	}
	if mask {
		exprs = append(exprs, &expr.Const{Value: row.NewInt(bits), Typ: row.T(row.Int4)})
	}
	for i := range exprs {
		names = append(names, fmt.Sprintf("a%d", i))
	}
	return g.c.project(s, exprs, names)
}

// addCall adds a call to the operator and returns its index. Equal calls are computed once.
func (g *aggregateCompiler) addCall(c op.Call) int {
	c.Result.Name = fmt.Sprintf("c%d", len(g.calls))
	key := c.String()
	// The text of an op.Fold call does not say which function it computes. The caller has just appended a description to g.folds.
	if c.Kind == op.Fold {
		key += g.folds[len(g.folds)-1]
	}
	if at, ok := g.names[key]; ok {
		return at
	}
	g.names[key] = len(g.calls)
	g.calls = append(g.calls, c)
	return len(g.calls) - 1
}

// addColumns computes expressions over the Aggregate's input as further columns of g.in, and returns the indexes of those columns.
func (g *aggregateCompiler) addColumns(es ...expr.Expr) ([]int, error) {
	local := make([]expr.Expr, len(es))
	for i, e := range es {
		local[i] = g.in.remap(e)
	}
	in, places, _, err := g.c.extend(g.in, local, nil)
	g.in = in
	return places, err
}

// beginFilter adds the column of a call's FILTER and returns its index, or -1 if the call has none. Until end is called, further columns are
// computed only for the rows that pass the FILTER, so the call's arguments cannot fail on other rows.
func (g *aggregateCompiler) beginFilter(c *plan.AggregateCall) (column int, end func(), err error) {
	if c.Filter == nil {
		return -1, func() {}, nil
	}
	at, err := g.addColumns(c.Filter)
	if err != nil {
		return -1, nil, err
	}
	g.c.guard = g.in.column(at[0])
	return at[0], func() { g.c.guard = nil }, nil
}

// compileCall compiles one aggregate function of the query. It adds the columns for its arguments, the operator's calls, and an entry of
// g.results.
func (g *aggregateCompiler) compileCall(c *plan.AggregateCall) error {
	filter, endFilter, err := g.beginFilter(c)
	if err != nil {
		return err
	}
	defer endFilter()
	// c.Growing says that each argument is only ever replaced by a value that includes it, so the call is treated as append-only too.
	call := op.Call{Arg: -1, Filter: filter, AppendOnly: g.in.appendOnly || c.Growing}
	if kind, ok := firstLastKinds[c.Func.Name]; ok {
		return g.compileFirstOrLast(c, kind, call)
	}
	// Arrow cannot order this type, so min(x) becomes first(x, x), and max(x) becomes last(x, x).
	if kind, ok := extremes[c.Func.Name]; ok && !c.Args[0].Type().Has(row.ArrowOrder) {
		return g.compileFirstOrLast(&plan.AggregateCall{Args: []expr.Expr{c.Args[0], c.Args[0]}, Typ: c.Typ}, kind, call)
	}
	// An aggregate with several arguments, or with a direct argument such as the fraction of percentile_cont, is computed from stored rows.
	if len(c.Args) > 1 || len(c.Direct) > 0 {
		return g.fold(c, call)
	}
	if len(c.Args) == 1 {
		at, err := g.addColumns(c.Args[0])
		if err != nil {
			return err
		}
		call.Arg, call.DistinctArg = at[0], at[0]
	}
	if c.Distinct {
		in, _, keys, err := g.c.addNormalizedKeys(g.in, []expr.Expr{g.in.column(call.Arg)})
		if err != nil {
			return err
		}
		g.in, call.Distinct, call.DistinctArg = in, true, keys[0]
	}
	return g.compileSimpleCall(c, call)
}

func firstColumn(cols []expr.Expr) (expr.Expr, error) { return cols[0], nil }

// compileSimpleCall maps an aggregate of at most one argument to calls of the operator.
func (g *aggregateCompiler) compileSimpleCall(c *plan.AggregateCall, call op.Call) error {
	var arg row.Type
	if len(c.Args) == 1 {
		arg = c.Args[0].Type()
	}
	kind := func(k op.CallKind) int { call.Kind = k; return g.addCall(call) }
	switch name := c.Func.Name; {
	case name == "count":
		g.results = append(g.results, aggregateResult{[]int{kind(op.Count)}, firstColumn})
	case name == "sum" && fitsInt128Sum(arg):
		g.results = append(g.results, aggregateResult{[]int{kind(op.SumInt)}, castTo(c.Typ)})
	case name == "avg" && fitsInt128Sum(arg):
		g.results = append(g.results, aggregateResult{[]int{kind(op.SumInt), kind(op.Count)}, quotient(row.Numeric)})
	case (name == "sum" || name == "avg") && arg.OID == row.Numeric && !c.Distinct:
		g.numericSum(call, arg, name == "avg")
	case name == "sum" && row.KindOf(arg.OID) == row.KindFloat:
		g.results = append(g.results, aggregateResult{[]int{kind(op.SumFloat)}, castTo(c.Typ)})
	case name == "avg" && row.KindOf(arg.OID) == row.KindFloat:
		g.results = append(g.results, aggregateResult{[]int{kind(op.SumFloat), kind(op.Count)}, quotient(row.Float8)})
	case name == "min" || name == "max":
		g.results = append(g.results, aggregateResult{[]int{kind(extremes[name])}, castTo(c.Typ)})
	case name == "bool_and" || name == "every":
		g.results = append(g.results, aggregateResult{[]int{kind(op.BoolAnd)}, firstColumn})
	case name == "bool_or":
		g.results = append(g.results, aggregateResult{[]int{kind(op.BoolOr)}, firstColumn})
	default:
		// Any other aggregate is kept as bins with counts if it is a sketch, as a sum if it is additive, and otherwise as its stored rows.
		if m, ok := c.Func.NewAccumulator(typesOf(c.Args), c.Typ).(expr.Mergeable); ok {
			g.histogram(c, call, m)
			break
		}
		a, ok := additive(c, arg)
		if !ok {
			return g.fold(c, call)
		}
		call.Sum, call.Result = sumOf(c, a, arg), row.ArrowField(row.Column{Type: c.Typ})
		g.results = append(g.results, aggregateResult{[]int{kind(op.Additive)}, firstColumn})
	}
	return nil
}

// additive returns the accumulator of an aggregate with one argument if its state is a sum, from which rows can be subtracted again.
func additive(c *plan.AggregateCall, arg row.Type) (expr.Additive, bool) {
	if len(c.Args) != 1 || c.Func.NullsToo() {
		return nil, false
	}
	a, ok := c.Func.NewAccumulator([]row.Type{arg}, c.Typ).(expr.Additive)
	return a, ok
}

// sumOf adapts an additive accumulator to the operator's op.Sum.
func sumOf(c *plan.AggregateCall, a expr.Additive, arg row.Type) *op.Sum {
	return &op.Sum{
		Name: c.Func.Name, Words: a.Words(),
		Add: func(words []int64, col arrow.Array, i int, times int64) error {
			return a.AddTo(words, []row.Value{row.FromArrow(col, i, arg)}, times)
		},
		Result: func(b array.Builder, words []int64) error {
			v, err := a.ResultOf(words)
			if err == nil {
				row.Append(b, c.Typ, v)
			}
			return err
		},
	}
}

// fitsInt128Sum reports whether values of t can be summed in 128 bits: integers, and decimals that leave room for 10^10 rows.
func fitsInt128Sum(t row.Type) bool {
	switch t.OID {
	case row.Int2, row.Int4, row.Int8:
		return true
	case row.Numeric:
		d, ok := row.ArrowType(t).(*arrow.Decimal128Type)
		return ok && d.Precision <= 28
	}
	return false
}

var extremes = map[string]op.CallKind{"min": op.Min, "max": op.Max}

// castTo returns an aggregateResult.build that casts the operator's result to the aggregate's type t.
func castTo(t row.Type) func([]expr.Expr) (expr.Expr, error) {
	return func(cols []expr.Expr) (expr.Expr, error) {
		if cols[0].Type() == t {
			return cols[0], nil
		}
		return &expr.Cast{Arg: cols[0], To: t, Context: expr.Explicit}, nil
	}
}

// quotient returns an aggregateResult.build that divides a sum by a count in the given type.
func quotient(oid row.OID) func([]expr.Expr) (expr.Expr, error) {
	return func(cols []expr.Expr) (expr.Expr, error) {
		div := expr.Lookup("/", oid, oid)
		if div == nil {
			return nil, unsupported("no division of type %d", oid)
		}
		args := make([]expr.Expr, 2)
		for i, c := range cols {
			args[i] = c
			if c.Type() != row.T(oid) {
				args[i] = &expr.Cast{Arg: c, To: row.T(oid), Context: expr.Explicit}
			}
		}
		return &expr.Call{Func: div, Args: args, Typ: row.T(oid)}, nil
	}
}
