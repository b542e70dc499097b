package dist

import (
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// division is an operator in two halves: lower runs in each shard, and upper over the rows of all.
type division struct {
	lower plan.Node
	// of is the placement of the input of lower.
	of placement
	// order is that of each shard's rows, which upper needs of all together.
	order []plan.SortKey
	upper func(rows plan.Node) plan.Node
	// partial says that upper merges the groups of lower.
	partial bool
}

func unchanged(n plan.Node) plan.Node { return n }

// over returns a function that puts a copy of the operator n over another input.
func over(n plan.Node) func(plan.Node) plan.Node {
	return func(in plan.Node) plan.Node { return n.WithInputs([]plan.Node{in}) }
}

// divide splits an operator into a half for the shards and a half for the coordinator. It returns nil if the shards can do no part of n.
// place finds out where the rows of an input are.
func (p *placer) divide(n plan.Node, place func(plan.Node) placement) *division {
	switch n := n.(type) {
	case *plan.Limit:
		return p.divideLimit(n, place)
	case *plan.Distinct:
		d := p.sortedOrNot(n.Input, n.On != nil, place)
		if d == nil || p.evaluated(n, d.of, nil).site != Shards {
			return nil
		}
		d.lower, d.upper = n, over(n)
		return d
	case *plan.Sort:
		if in := p.evaluated(n, place(n.Input), nil); in.site == Shards && !mayBeSorted(n.Input) {
			return &division{lower: n, of: in, order: n.Keys, upper: unchanged}
		}
	case *plan.Filter:
		if !p.released {
			return p.divideRanks(n, place)
		}
	case *plan.Aggregate:
		if in := p.evaluated(n, place(n.Input), nil); in.site == Shards && !(p.released && slices.ContainsFunc(n.Calls, optimize.HasMoments)) {
			if partial, final := optimize.InTwoSteps(byCollationKeys(n), func(e expr.Expr) bool { return p.relies(in.isKey(e, 0)) }); partial != nil {
				return &division{lower: partial, of: in, upper: final, partial: true}
			}
		}
	}
	return nil
}

// endpoints name the aggregate that gives a collated min or max from the values and their collation keys.
var endpoints = map[string]string{"collated_min": "first", "collated_array_min": "first", "collated_max": "last", "collated_array_max": "last"}

// byCollationKeys replaces min and max in a collation by equal aggregates whose partial results merge.
func byCollationKeys(n *plan.Aggregate) *plan.Aggregate {
	keyed := *n
	keyed.Calls = slices.Clone(n.Calls)
	for i, c := range n.Calls {
		name := endpoints[c.Func.Name]
		if name == "" {
			continue
		}
		if collation, ok := expr.KnownValue(c.Args[1]); ok && !collation.IsNull() {
			// The merge needs min and max of the key, which bytea lacks.
			key := expr.Apply("encode", expr.OrderKey(c.Args[0], collation.Str()), &expr.Const{Value: row.NewText("hex"), Typ: row.T(row.Text)})
			if endpoint := optimize.AggregateOf(name, c.Filter, c.Args[0], key); endpoint.Func != nil {
				keyed.Calls[i] = endpoint
			}
		}
	}
	return &keyed
}

// mayBeSorted reports whether rows may have an order, which decides the ties of a sort above them and which a merge would lose.
func mayBeSorted(n plan.Node) bool {
	switch n := n.(type) {
	case *plan.Sort:
		return true
	case *plan.Aggregate:
		return false
	case *plan.CTEScan:
		return n.Binding.Query != nil && mayBeSorted(n.Binding.Query)
	case *plan.Join:
		return mayBeSorted(n.Left)
	}
	return slices.ContainsFunc(n.Inputs(), mayBeSorted)
}

// sortedOrNot returns the division of n if its rows are in the shards, or if it sorts such rows. Otherwise it returns nil.
func (p *placer) sortedOrNot(n plan.Node, needsOrder bool, place func(plan.Node) placement) *division {
	if _, sorts := n.(*plan.Sort); sorts {
		return p.divide(n, place)
	}
	if in := place(n); in.site == Shards && (!p.released || !needsOrder) { // the placement of a view's rows ignores their order
		return &division{lower: n, of: in, upper: unchanged}
	}
	return nil
}

// sortsBelow reports whether n is a sort, or projects the rows of one.
func sortsBelow(n plan.Node) bool {
	if project, ok := n.(*plan.Project); ok {
		return sortsBelow(project.Input)
	}
	_, sorts := n.(*plan.Sort)
	return sorts
}

// divideLimit has each shard send only as many rows as the limit may reach.
func (p *placer) divideLimit(n *plan.Limit, place func(plan.Node) placement) *division {
	count, ok := p.bound(n.Count)
	offset, known := p.bound(n.Offset)
	if n.Count == nil || !ok || !known || count > math.MaxInt64-offset {
		return nil
	}
	above, in := []plan.Node{n}, n.Input
	for { // The projections between the limit and its sort stay with the coordinator, which merges by the sort keys.
		project, ok := in.(*plan.Project)
		if !ok || !sortsBelow(in) || n.WithTies {
			break
		}
		above, in = append(above, project), project.Input
	}
	d := p.sortedOrNot(in, true, place)
	if d == nil || n.WithTies && d.order == nil {
		return nil
	}
	d.lower = &plan.Limit{Input: in, Count: expr.Bigint(count + offset), WithTies: n.WithTies, Keys: n.Keys}
	d.upper = func(rows plan.Node) plan.Node {
		for _, operator := range slices.Backward(above) {
			rows = over(operator)(rows)
		}
		return rows
	}
	return d
}

// bound evaluates a count or an offset; none is 0.
func (p *placer) bound(e expr.Expr) (int64, bool) {
	if e == nil {
		return 0, true
	}
	v, ok := expr.KnownValue(e)
	if !ok {
		v, ok = p.constant(e)
	}
	if !ok || v.Kind() != row.KindInt {
		return 0, false
	}
	return v.Int(), v.Int() >= 0
}
