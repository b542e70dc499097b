package optimize

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// AggregateBeforeJoins splits an Aggregate over joins in two stages, and moves the first stage below the joins, to the input that has the
// arguments of all calls. That stage groups by the columns which the joins and the second stage read, so the joins get a row for each
// group. large says which nodes are worth that; the inputs that they are joined with must not be large.
//
// The result has the columns of agg, and its input is the second stage. It is nil where the stages could give another value or error, and
// where an expression reads a column of the large input, because such a column may differ in every row.
func AggregateBeforeJoins(agg *plan.Aggregate, large func(plan.Node) bool, groupable func(row.Type) bool) *plan.Project {
	e := eagerStage{large: large, groupable: groupable}
	use := columnUse{}
	for _, c := range agg.Calls {
		s := splitIntoStages(c)
		if s == nil || !mergesExactly(c) {
			return nil
		}
		e.stages = append(e.stages, s)
		for _, arg := range c.Args {
			use.arguments = append(use.arguments, arg.(*expr.Column).Index)
		}
	}
	e.arguments = use.arguments
	if agg.Sets != nil || plan.HasSubquery(agg) || len(e.arguments) == 0 {
		return nil
	}
	input := e.insert(agg.Input, use.reading(agg.Groups...), false)
	if input == nil {
		return nil
	}
	states, merges := plan.Identity(input)[len(agg.Input.Columns()):], make([]*staged, len(e.stages))
	for i, s := range e.stages {
		merges[i], states = s.mergeStates(states[:len(s.calls)], nil, false), states[len(s.calls):]
	}
	return finishAggregate(beginAggregate(input, agg.Groups), merges, agg.Cols)
}

// mergesExactly reports whether a call reads at most a column, cannot fail on a row, and has the same value in two stages.
func mergesExactly(c plan.AggregateCall) bool {
	isComputed := func(e expr.Expr) bool {
		_, isColumn := e.(*expr.Column)
		return !isColumn
	}
	if c.Filter != nil || c.Growing || slices.ContainsFunc(c.Args, isComputed) {
		return false
	}
	switch c.Func.Name {
	case "sum", "avg":
		if !slices.Contains([]row.OID{row.Int2, row.Int4, row.Int8, row.Numeric}, c.Args[0].Type().OID) {
			return false
		}
	case "count", "min", "max", "bool_and", "bool_or":
	default:
		return false
	}
	return AggregateOf(c.Func.Name, nil, c.Args...).Func == c.Func // not a user's aggregate of the same name
}

// eagerStage is the first, partial aggregation, for which insert searches a place below the joins.
type eagerStage struct {
	large     func(plan.Node) bool
	groupable func(row.Type) bool
	stages    []*staged
	// arguments are the columns that the calls read, of the Aggregate's input.
	arguments []int
}

// columnUse says how the operators above a node use its columns.
// arguments are the columns that the aggregate calls read.
// keys are the columns that serve unchanged as group keys or join keys.
// computed are the columns that any other expression reads.
type columnUse struct{ arguments, keys, computed []int }

// reading adds group keys or join keys to the use. A plain column counts as a key, and the columns of any other expression as computed.
func (u columnUse) reading(exprs ...expr.Expr) columnUse {
	for _, e := range exprs {
		if c, plain := e.(*expr.Column); plain {
			u.keys = append(slices.Clip(u.keys), c.Index)
		} else {
			u = u.computing(e)
		}
	}
	return u
}

// computing adds the columns of an expression, which may be nil.
func (u columnUse) computing(e expr.Expr) columnUse {
	if e != nil {
		readsOnlyColumns(e, func(i int) bool { u.computed = append(slices.Clip(u.computed), i); return true })
	}
	return u
}

// within returns the use of one side of a join: the n columns that begin at first, renumbered from 0.
func (u columnUse) within(first, n int) columnUse {
	narrow := func(columns []int) (own []int) {
		for _, i := range columns {
			if first <= i && i < first+n {
				own = append(own, i-first)
			}
		}
		return own
	}
	return columnUse{narrow(u.arguments), narrow(u.keys), narrow(u.computed)}
}

// insert returns n with the partial aggregation in it, as deep as possible, and with the partial states after its own columns. joined says
// that n is an input of a join, which is the only place where the aggregation goes. It returns nil if there is no such place.
func (e *eagerStage) insert(n plan.Node, use columnUse, joined bool) plan.Node {
	if plan.HasSubquery(n) || len(use.arguments) < len(e.arguments) {
		return nil
	}
	var deeper plan.Node
	switch n := n.(type) {
	case *plan.Join:
		deeper = e.insertInJoin(n, use)
	case *plan.Project:
		deeper = e.insertInProject(n, use)
	case *plan.Filter:
		if input := e.insert(n.Input, use.computing(n.Cond), false); input != nil {
			deeper = &plan.Filter{Input: input, Cond: n.Cond}
		}
	}
	if deeper == nil && joined {
		return e.aggregate(n, use)
	}
	return deeper
}

func (e *eagerStage) insertInProject(p *plan.Project, use columnUse) plan.Node {
	var below columnUse
	for _, i := range use.arguments {
		if c, plain := p.Exprs[i].(*expr.Column); plain {
			below.arguments = append(below.arguments, c.Index)
		}
	}
	for _, i := range use.keys {
		below = below.reading(p.Exprs[i])
	}
	for _, i := range use.computed {
		below = below.computing(p.Exprs[i])
	}
	input, width := e.insert(p.Input, below, false), len(p.Input.Columns())
	if input == nil {
		return nil
	}
	return withStates(p, input, p.Exprs, plan.Identity(input)[width:])
}

func (e *eagerStage) insertInJoin(j *plan.Join, use columnUse) plan.Node {
	if j.Lateral || j.Temporal() || e.large(j.Left) == e.large(j.Right) {
		return nil
	}
	staged, left, all := *j, len(j.Left.Columns()), len(j.Cols)
	first := left // of the states among the columns of the new join
	use = use.computing(j.Cond)
	switch {
	case e.large(j.Left) && (j.Kind == plan.Inner || j.Kind == plan.Left):
		staged.Left = e.insert(j.Left, use.within(0, left).reading(j.LeftKeys...), true)
	case e.large(j.Right) && (j.Kind == plan.Inner || j.Kind == plan.Right):
		staged.Right, first = e.insert(j.Right, use.within(left, all-left).reading(j.RightKeys...), true), all
	default:
		return nil
	}
	if staged.Left == nil || staged.Right == nil {
		return nil
	}
	added := slices.Concat(staged.Left.Columns()[left:], staged.Right.Columns()[all-left:])
	staged.Cols = slices.Concat(j.Cols[:first], added, j.Cols[first:])
	columns := plan.Identity(&staged)
	own := slices.Concat(columns[:first], columns[first+len(added):])
	if j.Cond != nil {
		staged.Cond = plan.Substitute(j.Cond, func(c *expr.Column) expr.Expr { return own[c.Index] })
	}
	return withStates(j, &staged, own, columns[first:][:len(added)])
}

// aggregate puts the partial aggregation on top of n, grouped by use.keys. The other columns of n become NULL, so that all columns keep
// their indexes. It returns nil if n cannot be grouped that way.
func (e *eagerStage) aggregate(n plan.Node, use columnUse) plan.Node {
	if len(use.computed) > 0 || len(use.keys) == 0 {
		return nil
	}
	columns := plan.Identity(n)
	var groups, own, states []expr.Expr
	for i, c := range columns {
		switch {
		case !slices.Contains(use.keys, i):
			own = append(own, &expr.Const{Typ: c.Type()})
		case !e.groupable(c.Type()):
			return nil
		default:
			own, groups = append(own, &expr.Column{Index: len(groups), Typ: c.Type()}), append(groups, c)
		}
	}
	agg := beginAggregate(n, groups)
	for _, s := range e.stages {
		for _, call := range s.calls {
			call.Args = slices.Clone(call.Args)
			for i, arg := range call.Args {
				call.Args[i] = plan.Substitute(arg, func(c *expr.Column) expr.Expr { return columns[use.arguments[slices.Index(e.arguments, c.Index)]] })
			}
			states = append(states, addCall(agg, call))
		}
	}
	return withStates(n, agg, own, states)
}

// withStates returns the projection of input that replaces n: the columns of n, and then the states.
func withStates(n, input plan.Node, own, states []expr.Expr) plan.Node {
	p := &plan.Project{Output: plan.Output{Cols: slices.Clone(n.Columns())}, Input: input, Exprs: slices.Concat(own, states)}
	for _, s := range states {
		p.Cols = append(p.Cols, plan.Column{Name: "partial", Type: s.Type()})
	}
	return p
}
