package dist

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file rewrites operators that would make the shards send a row for each event.

// hasEventRows reports whether a sub-plan of the shards may give about as many rows as a sharded stream has.
func (p *placer) hasEventRows(n plan.Node) bool {
	switch n := n.(type) {
	case *plan.Scan:
		return p.site(n) == Shards && !n.Relation.Keyed() && !n.Relation.Merged()
	case *plan.Aggregate, *plan.Distinct, *plan.Limit, *plan.Match:
		return false
	case *plan.Filter:
		if rankBound(n) != nil {
			return false
		}
	}
	return slices.ContainsFunc(n.Inputs(), p.hasEventRows)
}

// isStream reports whether the rows of n are events in the shards.
func (c splitting) isStream(n plan.Node) bool { return c.hasEventRows(n) && c.whole(n).site == Shards }

// reduce returns an operator with the same rows, of which the shards can do more; nil: there is none.
func (c splitting) reduce(n plan.Node) plan.Node {
	switch n := n.(type) {
	case *plan.Join:
		// Such a join needs only the distinct keys of its right side, which each shard can reduce its events to.
		onlyTestsKeys := (n.Kind == plan.Semi || n.Kind == plan.Anti) && onKeysAlone(n) && len(n.RightKeys) > 0
		if onlyTestsKeys && c.isStream(n.Right) {
			j := *n
			j.Right = &plan.Distinct{Input: project(n.Right, n.RightKeys)}
			j.RightKeys = plan.Identity(j.Right)
			return &j
		}
	case *plan.Aggregate:
		if early := c.aggregateBeforeFilter(n); early != nil {
			return early
		}
		return c.aggregateBranches(n)
	}
	return nil
}

func onKeysAlone(j *plan.Join) bool { return j.Cond == nil && !j.Lateral && !j.AsOf && !j.Temporal() }

// reduceSubquery returns the plan of a subquery without the rows that cannot change its result.
func (c splitting) reduceSubquery(s *expr.Subquery) plan.Node {
	switch n := s.Plan.(plan.Node); {
	case !c.isStream(n):
		return n
	case s.Kind == expr.Exists:
		return &plan.Limit{Input: project(n, []expr.Expr{expr.Bigint(1)}), Count: expr.Bigint(1)}
	case len(s.Ops) > 0 && !slices.ContainsFunc(s.Ops, func(op *expr.Func) bool { return !slices.Contains(comparisons, op.Name) }):
		return &plan.Distinct{Input: n}
	default:
		return n
	}
}

var comparisons = []string{"=", "<>", "<", "<=", ">", ">="}

func project(in plan.Node, exprs []expr.Expr) *plan.Project {
	p := &plan.Project{Input: in, Exprs: exprs}
	for _, e := range exprs {
		p.Cols = append(p.Cols, plan.Column{Type: e.Type()})
	}
	return p
}

// aggregateBeforeFilter reduces a view's aggregate over the events that a comparison with a merged result selects, such as those above the
// average. The shards also group by the compared columns, and the second stage filters those groups.
func (c splitting) aggregateBeforeFilter(n *plan.Aggregate) plan.Node {
	f, ok := n.Input.(*plan.Filter)
	if !ok || !c.staging || slices.ContainsFunc(plan.Exprs(n), func(e expr.Expr) bool { return !harmless(e) }) { // they would see the other events too
		return nil
	}
	f = c.withPortableBelow(f).(*plan.Filter)
	partial, final := optimize.InTwoSteps(over(n)(f.Input).(*plan.Aggregate), func(expr.Expr) bool { return false })
	if partial == nil || !c.isStream(f.Input) {
		return nil
	}
	finer, groups := *partial, len(partial.Groups)
	var terms []expr.Expr
	for _, term := range expr.Conjuncts(f.Cond) {
		call := expr.CallOf(term, comparisons...)
		if call == nil {
			return nil
		}
		compared := *call
		compared.Args = slices.Clone(call.Args)
		for i, arg := range call.Args {
			if !plan.ReadsFrom(0, []expr.Expr{arg}) {
				continue
			}
			if expr.HasSubquery(arg) || len(terms) > 0 && !harmless(arg) { // an earlier term may guard it
				return nil
			}
			compared.Args[i] = &expr.Column{Index: len(finer.Groups), Typ: arg.Type()}
			finer.Cols = slices.Insert(slices.Clone(finer.Cols), len(finer.Groups), plan.Column{Type: arg.Type()})
			finer.Groups = append(slices.Clip(finer.Groups), arg)
		}
		terms = append(terms, &compared)
	}
	return final(project(&plan.Filter{Input: &finer, Cond: expr.Conjunction(terms)}, slices.Delete(plan.Identity(&finer), groups, len(finer.Groups))))
}

// aggregateBranches aggregates each branch of an input by itself, and merges the results.
func (c splitting) aggregateBranches(n *plan.Aggregate) plan.Node {
	branches := c.branches(n.Input)
	if len(branches) < 2 || plan.HasSubquery(n) || !slices.ContainsFunc(branches, c.isStream) {
		return nil
	}
	partial, final := optimize.InTwoSteps(byCollationKeys(n), func(expr.Expr) bool { return false })
	if partial == nil {
		return nil
	}
	all := over(partial)(branches[0])
	for _, branch := range branches[1:] {
		all = &plan.SetOperation{Output: partial.Output, Kind: plan.Union, All: true, Left: all, Right: over(partial)(branch)}
	}
	return final(all)
}

// branches returns sub-plans whose rows together are those of n. An outer join of a table with a stream has two: the pairs, which the
// shards find, and the table's rows without a partner.
func (c splitting) branches(n plan.Node) []plan.Node {
	if plan.HasSubquery(n) || c.whole(n).site != Coordinator {
		return []plan.Node{n}
	}
	switch n := n.(type) {
	case *plan.Filter, *plan.Project:
		list := c.branches(n.Inputs()[0])
		for i := range list {
			list[i] = over(n)(list[i])
		}
		return list
	case *plan.SetOperation:
		if n.Kind == plan.Union && n.All {
			return append(c.branches(n.Left), c.branches(n.Right)...)
		}
	case *plan.Join:
		if n.Kind != plan.Left || !onKeysAlone(n) {
			break
		}
		joinsTableWithStream := c.whole(n.Left).site == Anywhere && c.isStream(n.Right)
		if joinsTableWithStream && !c.small.within(n) {
			pairs, alone := *n, *copied(n).(*plan.Join)
			pairs.Kind, alone.Kind, alone.Cols = plan.Inner, plan.Anti, n.Left.Columns()
			padded := &plan.Project{Output: n.Output, Input: &alone, Exprs: plan.Identity(&alone)}
			for _, column := range n.Right.Columns() {
				padded.Exprs = append(padded.Exprs, &expr.Const{Value: row.Null, Typ: column.Type})
			}
			return []plan.Node{&pairs, padded}
		}
	}
	return []plan.Node{n}
}

// copied returns a plan with scans of its own. The executors tell scans apart by their addresses.
func copied(n plan.Node) plan.Node {
	return plan.Rewrite(n, func(n plan.Node) plan.Node {
		if scan, ok := n.(*plan.Scan); ok {
			return new(*scan)
		}
		return n
	})
}

// rankBound returns the condition "rank <= n" that a filter over ranks of one order implies; nil: there is none.
func rankBound(f *plan.Filter) expr.Expr {
	w, ok := f.Input.(*plan.Window)
	if !ok || slices.ContainsFunc(w.Calls, func(c plan.WindowCall) bool {
		return !slices.Contains([]string{"row_number", "rank", "dense_rank"}, c.Func.Name) ||
			!plan.SameKeys(c.OrderBy, w.Calls[0].OrderBy) || !slices.EqualFunc(c.PartitionBy, w.Calls[0].PartitionBy, plan.Same)
	}) {
		return nil
	}
	for _, term := range expr.Conjuncts(f.Cond) {
		if call := expr.CallOf(term, "=", "<", "<="); call != nil {
			rank, isColumn := call.Args[0].(*expr.Column)
			if _, constant := call.Args[1].(*expr.Const); constant && isColumn && rank.Depth == 0 && rank.Index >= len(w.Input.Columns()) {
				return expr.Apply("<=", rank, call.Args[1])
			}
		}
	}
	return nil
}

// divideRanks has each shard send only its first rows of each group. No row ranks lower in its shard than among all rows.
func (p *placer) divideRanks(f *plan.Filter, place func(plan.Node) placement) *division {
	bound := rankBound(f)
	if bound == nil {
		return nil
	}
	w := f.Input.(*plan.Window)
	in := p.evaluated(w, place(w.Input), nil)
	if in.site != Shards {
		return nil
	}
	first := &plan.Project{Output: plan.Output{Cols: w.Input.Columns()}, Input: &plan.Filter{Input: w, Cond: bound}, Exprs: plan.Identity(w.Input)}
	return &division{lower: first, of: in, upper: func(rows plan.Node) plan.Node { return over(f)(over(w)(rows)) }}
}

// maxInlined bounds the copies of common table expressions in one plan, whose number could otherwise double with each of them.
const maxInlined = 16

// withStreamsInlined copies each common table expression that the shards compute, or that every node can, to where it is read.
func (c splitting) withStreamsInlined(n plan.Node) plan.Node {
	copies := 0
	return plan.Rewrite(n, func(n plan.Node) plan.Node {
		switch n := n.(type) {
		case *plan.CTEScan:
			if b := n.Binding; b.Query != nil && b.Recursive == nil && copies < maxInlined && c.whole(b.Query).site != Coordinator {
				copies++
				return &plan.Project{Output: n.Output, Input: copied(b.Query), Exprs: plan.Identity(b.Query)}
			}
		case *plan.With:
			read := slices.DeleteFunc(slices.Clone(n.Bindings), func(b *plan.Binding) bool { return b.Modify == nil && plan.CountReads(n, b) == 0 })
			if len(read) == 0 {
				return n.Body
			}
			return &plan.With{Bindings: read, Body: n.Body}
		}
		return n
	})
}

// cheapest tries equivalent forms of a plan, and returns the form in which the fewest sub-plans of the shards send a row for each event.
func (c splitting) cheapest(n plan.Node) plan.Node {
	cost := func(n plan.Node) (streams int) {
		trial := c
		trial.stuck = nil
		trial.leaf = func(p *Part) plan.Node {
			if c.hasEventRows(p.Plan) {
				streams++
			}
			return &plan.Values{Output: plan.Output{Cols: p.Plan.Columns()}}
		}
		trial.splitAll(copied(n)) // Only the calls of leaf matter.
		return streams
	}
	hasRecursion := func(w *plan.With) bool { return slices.ContainsFunc(w.Bindings, isRecursive) }
	if plan.Modifies(n) || plan.LockOf(n) != plan.NoLock || has(n, hasRecursion) {
		return n
	}
	least, forms := cost(n), []func(plan.Node) plan.Node{c.withStreamsInlined}
	if c.staging || !has(n, func(n plan.Node) bool { return slices.ContainsFunc(plan.Exprs(n), guardsSubquery) }) {
		forms = append(forms, decorrelate)
	}
	for _, form := range forms {
		if least == 0 {
			break
		}
		if other := form(n); !has[*optimize.NearestJoin](other, nil) { // only circuits have that join
			if streams := cost(other); streams < least {
				n, least = other, streams
			}
		}
	}
	return n
}

// decorrelate turns subqueries into joins, and lateral joins of the first rows into rankings.
func decorrelate(n plan.Node) plan.Node {
	return plan.Rewrite(optimize.Decorrelate(n), func(n plan.Node) plan.Node {
		if j, ok := n.(*plan.Join); ok && j.Lateral && !plan.Outer(j) && !plan.Volatile(&expr.Subquery{Plan: j}) {
			return optimize.Unnest(j)
		}
		return n
	})
}

func isRecursive(b *plan.Binding) bool { return b.Recursive != nil }

// has reports whether a plan has an operator of a type that passes a test, which may be nil.
func has[T plan.Node](n plan.Node, test func(T) bool) (found bool) {
	plan.EachNode(n, func(n plan.Node) {
		if t, ok := n.(T); ok && !found {
			found = test == nil || test(t)
		}
	})
	return found
}

// inputNeeds is plan.InputNeeds that also leaves out columns of lateral joins and unions. The parts of a view must not get wider when a
// relation gets another column.
func inputNeeds(n plan.Node, need []bool) [][]bool {
	switch n := n.(type) {
	case *plan.Join:
		if n.Lateral {
			plain := *n
			plain.Lateral = false
			needs := plan.InputNeeds(&plain, need)
			plan.MarkColumns(needs[0], &expr.Subquery{Plan: n.Right})
			return needs
		}
	case *plan.SetOperation:
		if n.Kind == plan.Union && n.All {
			return [][]bool{need, need}
		}
	case *plan.Distinct:
		if n.On != nil {
			need = slices.Clone(need)
			plan.MarkColumns(need, n.On...)
			return [][]bool{need}
		}
	}
	return plan.InputNeeds(n, need)
}
