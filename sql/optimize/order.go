package optimize

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// ExplicitOrder writes out the order that operators inherit from a sorted subquery: for LIMIT, DISTINCT ON, the ties of a sort,
// window functions, and aggregates such as array_agg. The row executor passes rows on in their order; circuits and DuckDB do not.
func ExplicitOrder(n plan.Node) plan.Node { return plan.Rewrite(n, makeOrderExplicit) }

// Resorted adds a final sort to a result of ExplicitOrder, if the plan's rows inherit an order from a sorted subquery.
func Resorted(n plan.Node) plan.Node {
	rows, keys := separateOrder(n)
	if keys == nil {
		return n
	}
	return dropExtraColumns(&plan.Sort{Input: rows, Keys: keys}, n)
}

func makeOrderExplicit(n plan.Node) plan.Node {
	switch n := n.(type) {
	case *plan.Sort:
		rows, inherited := separateOrder(n.Input)
		if keys := appendSortKeys(n.Keys, inherited); len(keys) > len(n.Keys) {
			return dropExtraColumns(&plan.Sort{Input: rows, Keys: keys}, n)
		}
	case *plan.Limit:
		return limitInOrder(n)
	case *plan.Distinct:
		if _, sorted := n.Input.(*plan.Sort); !sorted {
			if rows, keys := separateOrder(n); keys != nil {
				return dropExtraColumns(rows, n)
			}
		}
	case *plan.Aggregate:
		return aggregateInOrder(n)
	case *plan.Window:
		return orderWindow(n)
	}
	return n
}

// separateOrder separates a plan into its rows and their sort keys, which are nil if the rows have no order. The rows
// have the plan's columns, followed by the columns that only the sort keys need.
func separateOrder(n plan.Node) (rows plan.Node, keys []plan.SortKey) {
	switch n := n.(type) {
	case *plan.Sort:
		return n.Input, n.Keys
	case *plan.Filter, *plan.With:
		rows, keys = separateOrder(n.Inputs()[0])
		return n.WithInputs([]plan.Node{rows}), keys
	case *plan.Project:
		return separateProjectedOrder(n)
	case *plan.Limit:
		if rows, keys = separateOrder(n.Input); n.WithTies && keys != nil {
			keys = n.Keys // a circuit finds the ties by the keys of the sort
		}
		return n.WithInputs([]plan.Node{&plan.Sort{Input: rows, Keys: keys}}), keys
	case *plan.Distinct:
		rows, keys = separateOrder(n.Input)
		if n.On != nil {
			return n.WithInputs([]plan.Node{&plan.Sort{Input: rows, Keys: keys}}), keys
		}
	case *plan.Join:
		if n.Kind == plan.Semi || n.Kind == plan.Anti {
			return separateExistenceOrder(n)
		}
	case *plan.CTEScan:
		if b := n.Binding; b.Query != nil && b.Recursive == nil && !plan.Outer(b.Query) && !callsVolatile(b.Query) {
			if rows, keys = separateOrder(b.Query); len(rows.Columns()) == len(n.Cols) {
				rows = n
			}
			return rows, keys
		}
	}
	return n, nil
}

func separateProjectedOrder(n *plan.Project) (plan.Node, []plan.SortKey) {
	rows, keys := separateOrder(n.Input)
	p := &plan.Project{Output: plan.Output{Cols: slices.Clone(n.Cols)}, Input: rows, Exprs: slices.Clone(n.Exprs)}
	keys = slices.Clone(keys)
	for i, k := range keys {
		keys[i].Expr = plan.Substitute(k.Expr, func(c *expr.Column) expr.Expr { return passOn(p, c) })
	}
	return p, keys
}

// passOn returns the output column of p that equals the input column c, and adds that output column if it is missing.
func passOn(p *plan.Project, c *expr.Column) *expr.Column {
	at := slices.IndexFunc(p.Exprs, func(e expr.Expr) bool { return containsColumn([]expr.Expr{e}, c.Index) })
	if at < 0 {
		at, p.Exprs, p.Cols = len(p.Exprs), append(p.Exprs, c), append(p.Cols, p.Input.Columns()[c.Index])
	}
	return plan.ColumnAt(p, at)
}

// separateExistenceOrder is separateOrder for a join that only filters its left side.
func separateExistenceOrder(n *plan.Join) (plan.Node, []plan.SortKey) {
	j := *n
	rows, keys := separateOrder(n.Left)
	j.Left, j.Cols = rows, rows.Columns()
	if width := len(n.Cols); n.Cond != nil {
		j.Cond = plan.Substitute(n.Cond, func(c *expr.Column) expr.Expr {
			if c.Index >= width {
				c.Index += len(j.Cols) - width
			}
			return c
		})
	}
	return &j, keys
}

// appendSortKeys appends the sort keys of more that can decide between rows which are equal in keys.
func appendSortKeys(keys, more []plan.SortKey) []plan.SortKey {
	keys = slices.Clip(keys)
	for _, m := range more {
		if !slices.ContainsFunc(keys, func(k plan.SortKey) bool { return expr.Equal(k.Expr, m.Expr) }) {
			keys = append(keys, m)
		}
	}
	return keys
}

// dropExtraColumns drops the trailing columns of wide that the plan like does not have.
func dropExtraColumns(wide, like plan.Node) plan.Node {
	cols := like.Columns()
	if len(wide.Columns()) == len(cols) {
		return wide
	}
	return &plan.Project{Output: plan.Output{Cols: cols}, Input: wide, Exprs: plan.Identity(wide)[:len(cols)]}
}

func limitInOrder(n *plan.Limit) plan.Node {
	rows, keys := separateOrder(n)
	if keys == nil {
		return n
	}
	if p, ok := n.Input.(*plan.Project); ok && !n.WithTies { // the projection is computed only for the rows within the limit
		return p.WithInputs([]plan.Node{limitInOrder(n.WithInputs(p.Inputs()).(*plan.Limit))})
	}
	return dropExtraColumns(rows, n)
}

// collects reports whether an aggregate's result lists its arguments in the order in which they come.
func collects(f *expr.Func) bool { return strings.HasSuffix(f.Name, "_agg") }

func aggregateInOrder(n *plan.Aggregate) plan.Node {
	rows, keys := separateOrder(n.Input)
	out := n
	for i, c := range n.Calls {
		if order := appendSortKeys(c.OrderBy, keys); collects(c.Func) && !c.Distinct && len(order) > len(c.OrderBy) {
			a := *out
			a.Input, a.Calls = rows, slices.Clone(a.Calls)
			a.Calls[i].OrderBy, out = order, &a
		}
	}
	return out
}

// orderWindow adds the order of a Window's input to its calls. If no call sorts, the Window's rows keep that order too.
func orderWindow(n *plan.Window) plan.Node {
	rows, keys := separateOrder(n.Input)
	if keys == nil {
		return n
	}
	width := len(n.Input.Columns())
	w := &plan.Window{Output: plan.Output{Cols: slices.Concat(rows.Columns(), n.Cols[width:])}, Input: rows}
	sorts := false
	for _, c := range n.Calls {
		sorts = sorts || len(c.PartitionBy)+len(c.OrderBy) > 0
		w.Calls = append(w.Calls, orderPeers(c, keys))
	}
	var out plan.Node = w
	if !sorts {
		out = &plan.Sort{Input: w, Keys: keys}
	}
	if len(w.Cols) == len(n.Cols) {
		return out
	}
	return &plan.Project{Output: n.Output, Input: out, Exprs: slices.Delete(plan.Identity(w), width, len(rows.Columns()))}
}

// orderPeers orders the peers of a window call by keys, where that changes neither its frames nor its ranks.
func orderPeers(c plan.WindowCall, keys []plan.SortKey) plan.WindowCall {
	name, f := c.Func.Name, c.Frame
	dependsOnOrder := c.Func.Kind == expr.WindowFunc || collects(c.Func)
	isUnbounded := f.Start.Kind == plan.UnboundedPreceding && f.End.Kind == plan.UnboundedFollowing
	switch {
	case name == "row_number" || name == "ntile" || name == "lag" || name == "lead": // These ignore their frame.
		c.Frame = plan.Frame{End: plan.Bound{Kind: plan.CurrentRow}}
	case c.Func.Kind == expr.WindowFunc && !strings.HasSuffix(name, "_value"), f.Exclude == plan.ExcludeGroup, f.Exclude == plan.ExcludeTies:
		return c // Ranks and these exclusions depend on which rows are peers.
	case f.Mode == plan.Rows: // The frame counts rows, whatever their peers are.
	case dependsOnOrder && (isUnbounded || len(c.OrderBy) == 0): // The frame is the whole partition.
		c.Frame = plan.Frame{Mode: plan.Rows, End: plan.Bound{Kind: plan.UnboundedFollowing}, Exclude: f.Exclude}
	default:
		return c
	}
	c.OrderBy = appendSortKeys(c.OrderBy, keys)
	return c
}
