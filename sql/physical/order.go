package physical

import (
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// mapOrder rewrites the leading keys of a wanted order over an operator's input. column returns nil for a column that
// the input lacks. The result is empty but not nil if an order is wanted and the input can provide none of its keys.
func mapOrder(w want, column func(int) expr.Expr) (order []plan.SortKey, partial bool) {
	if w.order == nil {
		return nil, false
	}
	order = []plan.SortKey{}
	for _, k := range w.order {
		var sources []expr.Expr
		ok := !expr.HasSubquery(k.Expr)
		plan.EachColumn(k.Expr, func(c *expr.Column) {
			sources = append(sources, make([]expr.Expr, max(0, c.Index+1-len(sources)))...)
			sources[c.Index] = column(c.Index)
			ok = ok && sources[c.Index] != nil
		})
		if !ok || !expr.Substitutable([]expr.Expr{k.Expr}, sources) {
			return order, true
		}
		if k.Expr = plan.Substitute(k.Expr, func(c *expr.Column) expr.Expr { return sources[c.Index] }); plan.Volatile(k.Expr) || expr.HasSubquery(k.Expr) {
			return order, true
		}
		order = append(order, k)
	}
	return order, w.partial
}

// planSort returns the cheaper of sorting all rows, and reading an input that provides the order. If the input provides only the first
// keys, each run of rows that are equal in those keys is sorted by itself.
func (p *planner) planSort(n *plan.Sort, w want) *option {
	need, rows := plan.InputNeeds(n, w.need)[0], p.estimateRows(n)
	kept := rows
	if w.top != nil {
		kept *= w.fraction
	}
	best := p.placeOver(n, rows, estimateSort(rows, kept)/rows, p.plan(n.Input, all(need)))
	if !p.canAffordAlternative(n) {
		return best
	}
	w.need, w.order = need, n.Keys
	in := p.plan(n.Input, w)
	if in == nil {
		return best
	}
	if in.sorted < len(n.Keys) {
		sorted := in.sorted
		in = p.placeOver(n, rows*w.fraction, openCost+hashCost, in)
		p.step(in.node).Runs = n.Keys[:sorted]
	}
	in.sorted = 0
	return in.pickCheaper(best)
}

func (p *planner) planLimit(n *plan.Limit, w want) *option {
	count, offset := p.estimateAmount(n.Count, math.Inf(1)), p.estimateAmount(n.Offset, 0)
	rows := p.estimateRows(n.Input)
	in := want{need: plan.InputNeeds(n, w.need)[0], fraction: min(1, max(1, offset+min(count, rows)*w.fraction)/rows)}
	if n.Count != nil && !n.WithTies && isFixed(n.Count) && !expr.HasSubquery(n.Count) {
		if n.Offset == nil {
			in.top = n.Count
		} else if isFixed(n.Offset) && !expr.HasSubquery(n.Offset) {
			in.top = expr.Fold(expr.Apply("+", clampRowCount(n.Count, manyRows), clampRowCount(n.Offset, 0)))
		}
	}
	o := p.plan(n.Input, in)
	if sorted, ok := n.Input.(*plan.Sort); ok && n.Count != nil && !n.WithTies {
		p.addSeek(sorted, o)
	}
	return p.placeOver(n, 1, 0, o)
}

func bigint(e expr.Expr) expr.Expr { return expr.Convert(e, row.T(row.Int8)) }

// manyRows is more rows than any input has. Three such counts can be added without overflow.
const manyRows = 1 << 61

// clampRowCount returns a number of rows as a bigint from 0 to manyRows. A NULL becomes ifNull.
func clampRowCount(e expr.Expr, ifNull int64) expr.Expr {
	if v, known := expr.KnownValue(e); known {
		return expr.Bigint(min(max(v.Int(), 0), manyRows))
	}
	t := row.T(row.Int8)
	e = &expr.Coalesce{Args: []expr.Expr{bigint(e), expr.Bigint(ifNull)}, Typ: t}
	e = &expr.MinMax{Args: []expr.Expr{e, expr.Bigint(0)}, Typ: t}
	return &expr.MinMax{Args: []expr.Expr{e, expr.Bigint(manyRows)}, Least: true, Typ: t}
}

// addSeek gives a correlated "ORDER BY … LIMIT" a second method: sort all rows once, and search them for each outer row. written is the
// plan that runs the subquery for each outer row. The executor switches when the runs of written have cost as much as that one sort.
func (p *planner) addSeek(sorted *plan.Sort, written *option) {
	if _, remains := written.node.(*plan.Sort); !remains && written.cost < 4*seekCost {
		return
	}
	s := optimize.SeekOf(sorted)
	if s == nil || !p.canAffordAlternative(sorted) {
		return
	}
	need := make([]bool, len(s.Rows.Columns()))
	plan.MarkColumns(need, slices.Concat(s.Keys, plan.SortExprs(s.Order), s.From, s.Until, s.Rest, s.Outputs)...)
	rows, source := p.estimateRows(s.Rows), p.plan(s.Rows, all(need))
	s.Rows = source.node
	for _, list := range [][]expr.Expr{s.Rest, s.Outputs} {
		if slices.ContainsFunc(list, expr.HasSubquery) { // The Values only carries the expressions, so that their subqueries are planned.
			copy(list, plan.Exprs(p.placeOver(&plan.Values{Rows: [][]expr.Expr{list}}, 0, 0).node))
		}
	}
	patience := 1.0
	if written.cost < source.cost/2 {
		patience = (source.cost + estimateSort(rows, rows)) / written.cost
	}
	p.step(written.node).Seek = &Seek{*s, int(min(patience, math.MaxInt32))}
}

// planMergedUnion provides the first rows of a UNION ALL in an order from the first rows of each side.
func (p *planner) planMergedUnion(n *plan.SetOperation, w want) *option {
	if w.top == nil || w.partial || slices.ContainsFunc(plan.SortExprs(w.order), isUnsafeToRepeat) {
		return nil
	}
	first := func(side plan.Node) plan.Node {
		return &plan.Limit{Input: &plan.Sort{Input: side, Keys: w.order}, Count: w.top}
	}
	both := n.WithInputs([]plan.Node{first(n.Left), first(n.Right)})
	o := p.placeOver(&plan.Sort{Input: both, Keys: w.order}, p.estimateRows(both), hashCost, p.plan(both, all(plan.AllColumns(both))))
	o.sorted = len(w.order)
	return o
}

// isUnsafeToRepeat reports whether a plan must not evaluate an expression in a second place, because it may have another value there or
// would run a subquery again.
func isUnsafeToRepeat(e expr.Expr) bool { return plan.Volatile(e) || expr.HasSubquery(e) }

// planInRuns plans a grouping over an input in the order of some of its keys, so that it returns groups before it has read all rows. column
// returns the input expression of an output column, or nil. each is the cost for one input row.
func (p *planner) planInRuns(n plan.Node, w want, column func(int) expr.Expr, each float64) *option {
	input := n.Inputs()[0]
	order, _ := mapOrder(w, column)
	if len(order) == 0 {
		return nil
	}
	in := p.plan(input, want{need: plan.InputNeeds(n, w.need)[0], order: order, partial: true, fraction: w.fraction})
	if in == nil {
		return nil
	}
	o := p.placeOver(n, p.estimateRows(input)*w.fraction, each, in)
	o.cost, o.sorted = o.cost+p.estimateRows(n)*w.fraction*2*openCost, in.sorted
	p.step(o.node).Runs = order[:in.sorted]
	return o
}

func (p *planner) planAggregate(n *plan.Aggregate, w want) *option {
	each := exprCost*float64(len(n.Calls)) + probeCost*float64(len(n.Groups))
	if w.order != nil {
		return p.planInRuns(n, w, func(column int) expr.Expr {
			if column < len(n.Groups) && n.Sets == nil {
				return n.Groups[column]
			}
			return nil
		}, each)
	}
	need := plan.InputNeeds(n, w.need)[0]
	best := p.placeOver(n, p.estimateRows(n.Input), each, p.plan(n.Input, all(need)))
	if ends := selectExtremes(n); ends != nil && p.canAffordAlternative(n) && hasIndex(n.Input) && isRepeatable(n.Input) {
		if o := p.placeOver(n, float64(len(n.Calls)), each, p.plan(ends, all(need))); o.cost < best.cost/2 {
			return o
		}
	}
	return best
}

// selectExtremes returns the rows that an aggregate needs if it has only min and max: the first row in the order of each
// call. For any other aggregate it returns nil.
func selectExtremes(n *plan.Aggregate) (ends plan.Node) {
	if len(n.Groups) > 0 || n.Sets != nil {
		return nil
	}
	for _, call := range n.Calls {
		desc := call.Func.Name == "max"
		isMinOrMax := desc || call.Func.Name == "min"
		if !isMinOrMax || len(call.Args) != 1 || call.Filter != nil || isUnsafeToRepeat(call.Args[0]) {
			return nil
		}
		if t := call.Args[0].Type(); !row.KeysInOrder(t) || row.KindOf(t.OID) == row.KindRecord {
			return nil
		}
		rows := optimize.Narrowed(n.Input, 0, []expr.Expr{expr.IsNotNull(call.Args[0])})
		var end plan.Node = &plan.Limit{Input: &plan.Sort{Input: rows, Keys: []plan.SortKey{{Expr: call.Args[0], Desc: desc, NullsFirst: desc}}}, Count: expr.Bigint(1)}
		if ends != nil {
			end = &plan.SetOperation{Output: plan.Output{Cols: end.Columns()}, Kind: plan.Union, All: true, Left: ends, Right: end}
		}
		ends = end
	}
	return ends
}

func (p *planner) planDistinct(n *plan.Distinct, w want) *option {
	if w.order != nil {
		if n.On != nil {
			return nil
		}
		return p.planInRuns(n, w, func(column int) expr.Expr { return plan.ColumnAt(n, column) }, probeCost)
	}
	in := p.plan(n.Input, want{need: plan.AllColumns(n), fraction: w.fraction})
	return p.placeOver(n, p.estimateRows(n.Input)*w.fraction, hashCost, in).pickCheaper(p.planSkipScan(n))
}

// planSkipScan answers DISTINCT ON (k) … ORDER BY k, ts DESC over a whole relation with an index (k, ts), in time proportional to the number of
// values of k. That column must be NOT NULL: a jump is a bound, and bounds exclude NULLs.
func (p *planner) planSkipScan(n *plan.Distinct) *option {
	sorted, ok := n.Input.(*plan.Sort)
	if !ok || len(n.On) != 1 || len(sorted.Keys) < 2 {
		return nil
	}
	in, keys := sorted.Input, slices.Clone(sorted.Keys)
	project, _ := in.(*plan.Project)
	if project != nil {
		in = project.Input
		keys, _ = mapOrder(want{order: keys}, func(column int) expr.Expr { return project.Exprs[column] })
	}
	s, ok := in.(*plan.Scan)
	if !ok || len(keys) < len(sorted.Keys) || !s.Relation.Keyed() {
		return nil
	}
	first, ok := keys[0].Expr.(*expr.Column)
	if !ok || first.Depth != 0 || !s.Relation.Columns[first.Index].NotNull {
		return nil
	}
	keys[0].Desc = keys[1].Desc // The values of k may come in either direction, because the rows that are found are sorted again.
	for _, x := range listUsableIndexes(s.Relation, p.hasDefaults) {
		r := &Range{Index: x}
		providesOrder := r.sortBy(s.Relation, nil, keys) >= len(keys)
		if !providesOrder || len(r.Order) < 2 || !Uniform(r.Order, keys[0].Desc) {
			continue
		}
		if r.Bounded() || !p.isReadable(s.Relation, x) {
			continue
		}
		own, values := *s, p.estimateDistinct(s.Relation, first.Index)
		o := &option{node: &own, cost: min(values*(seekCost+16*rowCost), p.estimateSize(s.Relation)*rowCost) * (1 + 3*number(x != nil))}
		*p.step(o.node) = Step{Rows: values, Path: &Path{Of: s, Ranges: []*Range{r}, Few: true, Skip: true, Cost: o.cost}}
		if project != nil {
			o = p.placeOver(project, values, exprCost, o)
		}
		return p.placeOver(n, values, probeCost, p.placeOver(sorted, values, hashCost, o))
	}
	return nil
}
