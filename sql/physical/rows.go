package physical

import (
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// Opaque is a leaf whose rows another executor computes.
type Opaque interface {
	// Replaced is the plan that the leaf stands for.
	Replaced() plan.Node
}

// estimateRows estimates how many rows an operator returns.
func (p *planner) estimateRows(n plan.Node) float64 {
	rows, known := p.counted[n]
	if !known {
		plan.StopIfCanceled(p.ctx)
		rows = min(max(1, p.count(n)), 1e18)
		p.counted[n] = rows
	}
	return rows
}

func (p *planner) count(node plan.Node) float64 {
	switch n := node.(type) {
	case *plan.Scan:
		return p.estimateSize(n.Relation)
	case *plan.Filter:
		conjuncts := expr.Conjuncts(n.Cond)
		if s, ok := n.Input.(*plan.Scan); ok && findUniqueRange(s.Relation, conjuncts) != nil {
			return 1
		}
		return p.estimateRows(n.Input) * p.estimateSelectivity(n.Input, conjuncts)
	case *plan.Secured:
		defer p.blindIf(true)()
		return p.estimateRows(n.Input)
	case *plan.Values:
		return float64(len(n.Rows))
	case *plan.Function:
		return p.estimateSetRows(n.Calls)
	case *plan.ProjectSet:
		return p.estimateRows(n.Input) * p.estimateSetRows(n.Exprs)
	case *plan.Join:
		return p.estimateJoinRows(n)
	case *plan.Aggregate:
		return p.estimateGroups(n.Input, n.Groups) * float64(max(1, len(n.Sets)))
	case *plan.Distinct:
		if n.On == nil {
			return p.estimateGroups(n.Input, plan.Identity(n.Input))
		}
		return p.estimateGroups(n.Input, n.On)
	case *plan.Limit:
		return min(p.estimateRows(n.Input)-p.estimateAmount(n.Offset, 0), p.estimateAmount(n.Count, math.Inf(1)))
	case *plan.SetOperation:
		if n.Kind == plan.Union {
			return p.estimateRows(n.Left) + p.estimateRows(n.Right)
		}
	case *plan.CTEScan:
		if n.Binding.Query == nil {
			return defaultList
		}
		if n.Binding.Recursive != nil && p.recursing != n.Binding { // The scan reads all rounds, of which there are about defaultList.
			return p.estimateRows(n.Binding.Query) * defaultList
		}
		return p.estimateRows(n.Binding.Query)
	case Opaque:
		return p.estimateRows(n.Replaced())
	}
	if inputs := node.Inputs(); len(inputs) > 0 {
		return p.estimateRows(inputs[0])
	}
	return 1
}

// estimateAmount estimates the value of a LIMIT or an OFFSET. It returns absent if the clause is missing.
func (p *planner) estimateAmount(e expr.Expr, absent float64) float64 {
	if e == nil {
		return absent
	}
	if c, ok := e.(*expr.Const); ok && !c.Value.IsNull() {
		return float64(max(0, c.Value.Int()))
	}
	value := compileEarlyValue(e, expr.Stable)
	if value == nil {
		return defaultList
	}
	return p.assume(question{kind: "amount", a: e}, defaultList, func(env Environment) float64 {
		if v, ok := value(env); ok && !v.IsNull() {
			return float64(max(0, v.Int()))
		}
		return absent
	})
}

// estimateSetRows estimates the rows of set-returning functions that are called side by side.
func (p *planner) estimateSetRows(calls []expr.Expr) float64 {
	most := 1.0
	for _, e := range calls {
		switch call := expr.SetCallOf(e); {
		case call == nil:
		case call.Func.Name == "unnest" && row.KindOf(call.Args[0].Type().OID) == row.KindList:
			most = max(most, p.estimateListLength(call.Args[0]))
		case call.Func.Name == "generate_series" && len(call.Args) == 2 && row.KindOf(call.Typ.OID) == row.KindInt:
			most = max(most, 1+p.estimateAmount(call.Args[1], 0)-p.estimateAmount(call.Args[0], 0))
		default:
			most = max(most, 100)
		}
	}
	return most
}

// estimateGroups estimates the number of different combinations of some values among an operator's rows.
func (p *planner) estimateGroups(n plan.Node, keys []expr.Expr) float64 {
	rows, combinations := p.estimateRows(n), 1.0
	for _, e := range keys {
		if combinations < 100*rows && rows > 1 {
			combinations *= p.estimateSpread(n, e).distinct
		}
	}
	return max(1, min(rows, combinations))
}

// spread is the number of distinct values of an expression, and the number of rows that they are counted in. Those are the rows of the
// relation that the values come from, before conditions on other columns.
type spread struct{ distinct, rows float64 }

func (p *planner) estimateSpread(node plan.Node, e expr.Expr) spread {
	if isFixed(e) {
		return spread{1, 1}
	}
	if s, ok := node.(*plan.Scan); ok {
		if place, ok := findPlace(s.Relation, e); ok {
			return spread{p.estimateDistinct(s.Relation, place), p.estimateSize(s.Relation)}
		}
	}
	if f, ok := node.(*plan.Filter); ok {
		if slices.ContainsFunc(expr.Conjuncts(f.Cond), func(c expr.Expr) bool { return fixes(c, e) }) {
			return spread{1, 1}
		}
		return p.estimateSpread(f.Input, e)
	}
	if column, ok := findColumn(e); ok {
		if in, from := findOrigin(node, column); in != nil {
			return p.estimateSpread(in, from)
		}
	}
	return spread{p.estimateRows(node), p.estimateRows(node)}
}

// fixes reports whether a condition gives e one value.
func fixes(cond, e expr.Expr) bool {
	call := expr.CallOf(cond, "=")
	if call == nil {
		return false
	}
	left, right := call.Args[0], call.Args[1]
	return expr.Equal(left, e) && isFixed(right) || expr.Equal(right, e) && isFixed(left)
}

// findOrigin returns the input of an operator that a column comes from, and the column over that input; nil if there is none.
func findOrigin(node plan.Node, column int) (plan.Node, expr.Expr) {
	switch n := node.(type) {
	case *plan.Project:
		return n.Input, n.Exprs[column]
	case *plan.Aggregate:
		if column < len(n.Groups) {
			return n.Input, n.Groups[column]
		}
	case *plan.Join:
		if width := len(n.Left.Columns()); column >= width {
			return n.Right, plan.ColumnAt(n.Right, column-width)
		}
		return n.Left, plan.ColumnAt(n.Left, column)
	case *plan.Sort, *plan.Limit, *plan.Distinct, *plan.Window, *plan.With, *plan.Secured, *plan.LockRows, *plan.SetOperation:
		if in := n.Inputs()[0]; column < len(in.Columns()) {
			return in, plan.ColumnAt(in, column)
		}
	}
	return nil, nil
}

// edge is a join condition as the estimates see it. Sets of inputs are bit masks.
type edge struct {
	cond   expr.Expr
	inputs uint64
	// sides are the arguments of an equality that can be hashed; share is the selectivity of any other condition.
	sides []side
	share float64
}

// side is one argument of an equality, with the inputs that it reads.
type side struct {
	key    expr.Expr
	inputs uint64
	spread
}

// describeEdges describes conditions over the columns of several inputs, one after the other.
func (p *planner) describeEdges(inputs []plan.Node, conds []expr.Expr) []edge {
	// read returns the inputs that e reads. last is the input of its last column, and offset is where the columns of that input begin.
	read := func(e expr.Expr) (mask uint64, last, offset int) {
		plan.EachColumn(e, func(c *expr.Column) {
			for last, offset = 0, 0; c.Index >= offset+len(inputs[last].Columns()); last++ {
				offset += len(inputs[last].Columns())
			}
			mask |= 1 << last
		})
		return mask, last, offset
	}
	edges := make([]edge, len(conds))
	for i, c := range conds {
		e := &edges[i]
		e.cond, e.share = c, p.estimateOtherShare(nil, c)
		e.inputs, _, _ = read(c)
		if call, ok := c.(*expr.Call); ok && call.Func.Hashable() && !expr.HasSubquery(c) {
			for _, arg := range call.Args {
				mask, input, offset := read(arg)
				s := side{arg, mask, spread{1, 1}}
				if mask == 1<<input {
					s.spread = p.estimateSpread(inputs[input], plan.Shift(arg, -offset))
				}
				e.sides = append(e.sides, s)
			}
		}
	}
	p.pairBounds(edges, func(column expr.Expr) (plan.Node, expr.Expr) {
		_, input, offset := read(column)
		return inputs[input], plan.Shift(column, -offset)
	})
	return edges
}

// estimateJoinShare estimates the fraction of all pairs that pass some conditions when one input is joined to other inputs.
// keys is the number of different join keys in that input, and 0 if no condition can be hashed.
func estimateJoinShare(edges []edge, input uint64) (share, keys float64) {
	share = 1
	own, others := spread{1, 1}, spread{1, 1}
	var seen []expr.Expr
	for _, e := range edges {
		at := slices.IndexFunc(e.sides, func(s side) bool { return s.inputs == input })
		if at < 0 || e.sides[1-at].inputs&input != 0 || e.sides[1-at].inputs == 0 {
			share *= e.share
			continue
		}
		if slices.ContainsFunc(seen, func(key expr.Expr) bool { return expr.Equal(key, e.sides[at].key) }) {
			continue // the other two sides are equal already
		}
		seen = append(seen, e.sides[at].key)
		own = spread{own.distinct * e.sides[at].distinct, max(own.rows, e.sides[at].rows)}
		others = spread{others.distinct * e.sides[1-at].distinct, max(others.rows, e.sides[1-at].rows)}
		keys = min(own.distinct, own.rows)
	}
	return share / max(1, keys, min(others.distinct, others.rows)), keys
}

func (p *planner) estimateJoinRows(j *plan.Join) float64 {
	left, right := p.estimateRows(j.Left), p.estimateRows(j.Right)
	const rightInput = 1 << 1 // as a bit mask
	share, keys := estimateJoinShare(p.describeEdges(j.Inputs(), j.Conditions()), rightInput)
	pairs := left * right * share
	if keys > 0 {
		right = min(right, keys)
	}
	switch matched := min(1, right*share); j.Kind {
	case plan.Semi:
		return left * matched
	case plan.Anti:
		return left * max(0.1, 1-matched)
	case plan.Left:
		return max(pairs, left)
	case plan.Right:
		return max(pairs, p.estimateRows(j.Right))
	case plan.Full:
		return max(pairs, left, p.estimateRows(j.Right))
	}
	return pairs
}
