package physical

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// The window operator reads its whole input. When only the first rows of the window's order are wanted, and no call looks far ahead, the
// planner puts ORDER BY … LIMIT below the operator, which an index can serve.

// prefix describes the input that the calls of a Window need in order to compute its first rows.
type prefix struct {
	// order is the PARTITION BY and then the ORDER BY of all calls.
	order []plan.SortKey
	// ahead is how many rows a call reads beyond the current row. peers says that a call reads the rows that tie with the
	// current row.
	ahead int64
	peers bool
}

// findPrefix returns nil if the calls have different windows, or if one of them may read its whole partition.
func findPrefix(n *plan.Window) *prefix {
	if optimize.Presorted(n.Input) { // its order decides among peers
		return nil
	}
	f := &prefix{order: findWindowOrder(&n.Calls[0])}
	for i := range n.Calls {
		call := &n.Calls[i]
		if !slices.EqualFunc(findWindowOrder(call), f.order, isSameKey) || !f.include(call) {
			return nil
		}
	}
	readsAllRows := f.peers && f.order == nil // Without an order, all rows are peers.
	if readsAllRows || slices.ContainsFunc(plan.SortExprs(f.order), isUnsafeToRepeat) {
		return nil
	}
	return f
}

func findWindowOrder(call *plan.WindowCall) (order []plan.SortKey) {
	for _, e := range call.PartitionBy {
		order = append(order, plan.SortKey{Expr: e})
	}
	return append(order, call.OrderBy...)
}

func isSameKey(a, b plan.SortKey) bool {
	return a.Desc == b.Desc && a.NullsFirst == b.NullsFirst && expr.Equal(a.Expr, b.Expr)
}

// include widens the prefix to the rows that a call reads, and reports whether their number is bounded.
func (f *prefix) include(call *plan.WindowCall) bool {
	readAhead := func(rows expr.Expr, sign int64) bool {
		v, known := expr.KnownValue(rows)
		f.ahead = max(f.ahead, min(sign*v.Int(), manyRows))
		return known
	}
	switch name := call.Func.Name; {
	case name == "row_number" || name == "rank" || name == "dense_rank":
		return true
	case name == "lag" || name == "lead":
		offset := expr.Bigint(1)
		if len(call.Args) > 1 {
			offset = call.Args[1]
		}
		direction := int64(1)
		if name == "lag" { // It reads ahead only with a negative offset.
			direction = -1
		}
		return !call.IgnoreNulls && readAhead(offset, direction)
	case call.Func.Kind != expr.AggregateFunc && name != "first_value" && name != "last_value" && name != "nth_value":
		return false
	}
	switch end := call.Frame.End; {
	case end.Kind == plan.CurrentRow || end.Kind == plan.Preceding:
		f.peers = f.peers || call.Frame.Mode != plan.Rows
		return true
	case end.Kind == plan.Following && call.Frame.Mode == plan.Rows:
		return readAhead(end.Offset, 1)
	}
	return false
}

// limitInput returns a Window over only the input that the Window's first count rows need. With ties, the results are
// also right for the rows that tie with row number count. It returns nil if that input cannot be expressed as a LIMIT.
func (f *prefix) limitInput(n *plan.Window, count expr.Expr, ties bool) plan.Node {
	if ties && (f.ahead > 0 || f.order == nil) {
		return nil
	}
	limit := &plan.Limit{Input: n.Input, Count: expr.Fold(expr.Apply("+", clampRowCount(count, manyRows), expr.Bigint(f.ahead)))}
	if f.order != nil {
		limit.Input = &plan.Sort{Input: n.Input, Keys: f.order}
	}
	if ties || f.peers {
		limit.WithTies, limit.Keys = true, f.order
	}
	return n.WithInputs([]plan.Node{limit})
}

// planFirstWindowRows plans a Window of which only the first w.top rows are read. It returns nil if the whole input is needed.
func (p *planner) planFirstWindowRows(n *plan.Window, w want) *option {
	f := findPrefix(n)
	if f == nil || w.top == nil || w.partial {
		return nil
	}
	common := min(len(w.order), len(f.order))
	if !slices.EqualFunc(w.order[:common], f.order[:common], isSameKey) {
		return nil
	}
	limited := f.limitInput(n, w.top, len(w.order) > common)
	if limited == nil {
		return nil
	}
	w.fraction = 1
	o := p.planPlain(limited, w)
	o.sorted = common // the operator returns its rows in the window's order
	return o
}

// limitBelowRank limits the input of a Window when the filter above it keeps only the first row numbers or ranks.
func limitBelowRank(filter *plan.Filter) *plan.Filter {
	n, ok := filter.Input.(*plan.Window)
	if !ok {
		return filter
	}
	f := findPrefix(n)
	if f == nil {
		return filter
	}
	for i, call := range n.Calls {
		isRanking := call.Func.Name == "row_number" || call.Func.Name == "rank"
		if !isRanking || len(call.PartitionBy) > 0 {
			continue
		}
		for _, c := range expr.Conjuncts(filter.Cond) {
			op, most := optimize.ComparedWith(c, plan.ColumnAt(n, len(n.Input.Columns())+i))
			if most == nil || op[0] == '>' || compileEarlyValue(most, expr.Immutable) == nil || row.KindOf(most.Type().OID) != row.KindInt {
				continue
			}
			if limited := f.limitInput(n, most, call.Func.Name == "rank"); limited != nil {
				return &plan.Filter{Input: limited, Cond: filter.Cond}
			}
		}
	}
	return filter
}
