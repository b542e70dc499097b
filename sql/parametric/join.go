package parametric

import (
	"math"
	"slices"
	"strconv"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file turns a plan with parameters into one plan for all subscribers. The relation of arguments has a row for each set of parameter
// values, with an id. To lift an operator is to rewrite it so that it returns its rows once for each such set, with the set's id as a last
// column. An operator is dependent if it reads a parameter, or has an input that does.

// ArgumentsID is the id of the relation of arguments. It is in no catalog, and follows the id of a circuit's clock.
const ArgumentsID = 1<<31 + 1

// Arguments returns the relation that has one row for each set of arguments: a bigint id, and then the values.
func (q *Query) Arguments() *catalog.Relation {
	rel := &catalog.Relation{ID: ArgumentsID, Name: "arguments", Kind: catalog.Table}
	for i, t := range append([]row.Type{row.T(row.Int8)}, q.Types...) {
		rel.Columns = append(rel.Columns, catalog.Column{Name: "$" + strconv.Itoa(i), Type: t})
	}
	return rel
}

// Join returns a plan without parameters that has the query's rows for each row of Arguments, with that row's id as one more column.
// It returns nil if an operator that depends on an argument has no such form.
func (q *Query) Join() plan.Node {
	j := &joiner{relation: q.Arguments()}
	if !dependent(q.Plan) {
		return j.lift(barrier(withinPolicies(optimize.Optimize(q.Plan))))
	}
	n := prepare(q.Plan)
	if n == nil {
		return nil
	}
	if n = j.lift(n); j.failed || dependent(n) {
		return nil
	}
	return n
}

type joiner struct {
	relation *catalog.Relation
	failed   bool
}

func (j *joiner) arguments() plan.Node {
	s := &plan.Scan{Relation: j.relation}
	for _, c := range j.relation.Columns {
		s.Cols = append(s.Cols, plan.Column{Name: c.Name, Type: c.Type})
	}
	return s
}

func width(n plan.Node) int { return len(n.Columns()) }

func idAt(index int) expr.Expr { return &expr.Column{Index: index, Typ: row.T(row.Int8)} }

// narrow keeps the first columns of a plan and the id that follows them, and drops the arguments.
func narrow(n plan.Node, columns int) plan.Node { return project(n, plan.Identity(n)[:columns+1]...) }

// moveID keeps the columns before the index id and those from the index added on, and puts the id last. The columns in between are dropped.
func moveID(n plan.Node, id, added int) plan.Node {
	all := plan.Identity(n)
	return project(n, slices.Concat(all[:id], all[added:], all[id:id+1])...)
}

func joined(kind plan.JoinKind, left, right plan.Node, conds ...expr.Expr) *plan.Join {
	n := &plan.Join{Output: plan.Output{Cols: left.Columns()}, Kind: kind, Left: left, Right: right, Cond: expr.Conjunction(conds)}
	if kind != plan.Semi && kind != plan.Anti {
		n.Cols = slices.Concat(n.Cols, right.Columns())
	}
	return n
}

// bind replaces each parameter $N of an expression by the column id+N, which is where withArguments puts that argument.
func bind(e expr.Expr, id int) expr.Expr {
	return plan.RewriteDeep(e, func(e expr.Expr, depth int) expr.Expr {
		switch e := e.(type) {
		case *expr.Param:
			return &expr.Column{Depth: depth, Index: id + e.N, Typ: e.Typ}
		case *expr.Subquery:
			s := *e
			s.Correlated = plan.Outer(s.Plan.(plan.Node))
			return &s
		}
		return e
	})
}

// withArguments joins a plan with the relation of arguments. A row of the result has the columns of n, then the id, then the values of that
// id's arguments. Only the rows that pass conds are kept. conds are over such a row, as bind returns them.
func (j *joiner) withArguments(n plan.Node, conds ...expr.Expr) plan.Node {
	if !dependent(n) {
		return barrier(joined(plan.Inner, n, j.arguments(), conds...))
	}
	// The lifted rows have an id already. They get the values of that id, and the second copy of the id is dropped.
	id := width(n)
	both := barrier(joined(plan.Inner, j.lift(n), j.arguments(), expr.Apply("=", idAt(id), idAt(id+1))))
	return filter(project(both, slices.Delete(plan.Identity(both), id, id+1)...), conds)
}

// overLifted returns a copy of an operator that reads its lifted input, and the index of the id in that input. If the operator reads a
// parameter, the input has the arguments too.
func overLifted[N plan.Node](j *joiner, n N) (_ N, id int) {
	in := n.Inputs()[0]
	id = width(in)
	if slices.ContainsFunc(plan.Exprs(n), readsArguments) {
		in = j.withArguments(in)
	} else {
		in = j.lift(in)
	}
	return n.WithInputs([]plan.Node{in}).MapExprs(func(e expr.Expr) expr.Expr { return bind(e, id) }).(N), id
}

// lift returns the rows of a plan for each set of arguments, with the id as one more column.
func (j *joiner) lift(n plan.Node) plan.Node {
	if !dependent(n) {
		return narrow(j.withArguments(n), width(n))
	}
	switch n := n.(type) {
	case *plan.Secured:
		return barrier(j.lift(n.Input))
	case *plan.Filter:
		return j.filter(n)
	case *plan.Project:
		p, id := overLifted(j, n)
		return project(p.Input, append(slices.Clip(p.Exprs), idAt(id))...)
	case *plan.ProjectSet:
		p, id := overLifted(j, n)
		return &plan.ProjectSet{Output: plan.WithColumn(n, "", row.T(row.Int8)), Input: p.Input, Exprs: append(slices.Clip(p.Exprs), idAt(id))}
	case *plan.Sort:
		s, id := overLifted(j, n)
		return narrow(s, id)
	case *plan.Distinct:
		d, id := overLifted(j, n)
		j.failed = j.failed || width(d) > id+1 // ON reads an argument, and the join with the arguments would lose the input's order.
		if d.On != nil {
			d.On = append(slices.Clip(d.On), idAt(id))
		}
		return narrow(d, id)
	case *plan.SetOperation:
		return &plan.SetOperation{Output: plan.WithColumn(n, "", row.T(row.Int8)), Kind: n.Kind, All: n.All, Left: j.lift(n.Left), Right: j.lift(n.Right)}
	case *plan.Values, *plan.Function: // These have no input to lift, so they become the right side of a lateral join with one empty row.
		return j.join(&plan.Join{Output: plan.Output{Cols: n.Columns()}, Left: &plan.Values{Rows: [][]expr.Expr{{}}}, Right: n, Lateral: true})
	case *plan.Join:
		return j.join(n)
	case *plan.Aggregate:
		return j.aggregate(n)
	case *plan.Window:
		w, id := j.window(n)
		return moveID(w, id, width(w.Input))
	case *plan.Limit:
		return j.limit(n)
	}
	j.failed = true
	return &plan.Values{Output: plan.WithColumn(n, "", row.T(row.Int8))}
}

// filter computes the conditions that can fail after the join with the arguments, so a failing row concerns only the subscribers that select it.
func (j *joiner) filter(n *plan.Filter) plan.Node {
	if !readsArguments(n.Cond) {
		return &plan.Filter{Input: j.lift(n.Input), Cond: n.Cond}
	}
	var joining, after []expr.Expr
	for _, c := range expr.Conjuncts(n.Cond) {
		if infallible(c) || selectsSubscribers(c) {
			joining = append(joining, bind(c, width(n)))
		} else {
			after = append(after, bind(c, width(n)))
		}
	}
	return narrow(filter(j.withArguments(n.Input, joining...), after), width(n))
}

// selectsSubscribers reports whether a condition reads the arguments, and a circuit can compute it in the join with them.
func selectsSubscribers(cond expr.Expr) bool {
	return readsArguments(cond) && !expr.HasSubquery(cond) && !readsClock(cond)
}

// readsClock reports whether an expression calls now() or one of its kin, which a circuit cannot follow in the condition of a join.
func readsClock(e expr.Expr) (found bool) {
	plan.WalkExpr(e, 0, func(e expr.Expr, _ int) {
		c, ok := e.(*expr.Call)
		found = found || ok && len(c.Args) == 0 && c.Func.Volat != expr.Immutable
	})
	return found
}

// keyedFirst rewrites a join in which one side would be paired with every subscriber, because no equality ties it to an argument. The other
// side, which reads an argument too, is then joined first and narrows the pairs. It returns nil if there is nothing to rewrite.
func keyedFirst(n *plan.Join) plan.Node {
	if n.Lateral || n.Kind != plan.Inner && n.Kind != plan.Semi {
		return nil
	}
	if f, ok := n.Left.(*plan.Filter); ok && unkeyed(f) && dependent(n.Right) {
		return &plan.Filter{Input: n.WithInputs([]plan.Node{f.Input, n.Right}), Cond: f.Cond}
	}
	if f, ok := n.Right.(*plan.Filter); ok && unkeyed(f) && dependent(n.Left) && n.Kind == plan.Inner {
		return &plan.Filter{Input: n.WithInputs([]plan.Node{n.Left, f.Input}), Cond: plan.Shift(f.Cond, width(n.Left))}
	}
	if n.Kind != plan.Semi || n.Cond != nil || dependent(n.Left) {
		return nil
	}
	keys := &plan.Distinct{Input: project(n.Right, n.RightKeys...)}
	inner := joined(plan.Inner, n.Left, keys)
	inner.LeftKeys, inner.RightKeys, inner.Eq = n.LeftKeys, plan.Identity(keys), n.Eq
	return project(inner, plan.Identity(n.Left)...)
}

// join lifts each side that reads an argument or whose rows appear without a partner. Two lifted sides also join by their ids.
func (j *joiner) join(n *plan.Join) plan.Node {
	if better := keyedFirst(n); better != nil {
		return j.lift(better)
	}
	left, right, id := n.Left, n.Right, width(n.Left)
	if slices.ContainsFunc(plan.Exprs(n), readsArguments) || n.Lateral && dependent(right) {
		left = j.withArguments(left)
	} else if dependent(left) || n.Kind != plan.Inner && n.Kind != plan.Right {
		left = j.lift(left)
	}
	if n.Lateral {
		right = bind(&expr.Subquery{Plan: right}, id).(*expr.Subquery).Plan.(plan.Node)
	} else if dependent(right) || n.Kind == plan.Right || n.Kind == plan.Full {
		right = j.lift(right)
	}
	remap := func(e expr.Expr) expr.Expr {
		return plan.Substitute(e, func(c *expr.Column) expr.Expr {
			if c.Index >= id {
				c.Index += width(left) - id
			}
			return c
		})
	}
	var conds, shown []expr.Expr
	for _, c := range n.Conditions() {
		conds = append(conds, bind(remap(c), id))
	}
	for _, c := range plan.Identity(n) {
		shown = append(shown, remap(c))
	}
	ownID, rightID := idAt(id), idAt(width(left)+width(n.Right))
	if width(left) == id { // Only the right side is lifted.
		ownID = rightID
	} else if width(right) > width(n.Right) { // Both sides are lifted.
		conds = append(conds, expr.Apply("=", ownID, rightID))
		if n.Kind == plan.Right || n.Kind == plan.Full {
			ownID = &expr.Coalesce{Args: []expr.Expr{ownID, rightID}, Typ: ownID.Type()}
		}
	}
	out := joined(n.Kind, left, right, conds...)
	out.Lateral = n.Lateral
	return project(barrier(out), append(shown, ownID)...)
}

// aggregate groups by the id too. An aggregate without groups has a row even without input, so each id gets an input row that no call counts.
func (j *joiner) aggregate(n *plan.Aggregate) plan.Node {
	variesBySubscriber := func(c plan.AggregateCall) bool { return slices.ContainsFunc(c.Direct, readsArguments) }
	j.failed = j.failed || n.Sets != nil || slices.ContainsFunc(n.Calls, variesBySubscriber)
	a, id := overLifted(j, n)
	if len(n.Groups) == 0 {
		var blank []expr.Expr
		for _, t := range append(a.Input.OutputTypes(), row.T(row.Bool)) {
			blank = append(blank, &expr.Const{Typ: t})
		}
		blank[id] = idAt(0)
		rows := project(a.Input, append(plan.Identity(a.Input), &expr.Const{Value: row.NewBool(true), Typ: row.T(row.Bool)})...)
		a.Input, a.Calls = unionAll(rows, project(j.arguments(), blank...)), slices.Clone(a.Calls)
		for i, c := range a.Calls {
			a.Calls[i].Filter = plan.ColumnAt(rows, width(rows)-1)
			if c.Filter != nil {
				a.Calls[i].Filter = &expr.And{Args: []expr.Expr{a.Calls[i].Filter, c.Filter}}
			}
		}
	}
	a.Groups = append(slices.Clip(a.Groups), idAt(id))
	a.Cols = slices.Insert(slices.Clone(a.Cols), len(n.Groups), plan.Column{Type: row.T(row.Int8)})
	return moveID(a, len(n.Groups), len(a.Groups))
}

// window partitions by the id too. The calls' columns follow those of the lifted input.
func (j *joiner) window(n *plan.Window) (_ *plan.Window, id int) {
	w, id := overLifted(j, n)
	w.Cols, w.Calls = slices.Concat(w.Input.Columns(), n.Cols[id:]), slices.Clone(w.Calls)
	for i, c := range n.Calls {
		w.Calls[i].PartitionBy = append(slices.Clip(w.Calls[i].PartitionBy), idAt(id))
		w.Calls[i].Frame = c.Frame // an offset cannot be a column, so a parameter there makes Join fail
	}
	return w, id
}

// limit applies LIMIT and OFFSET to the rows of each id, by ranking them in a window that is partitioned by the id.
func (j *joiner) limit(n *plan.Limit) plan.Node {
	count, offset := j.bound(n.Count, maxRank), j.bound(n.Offset, 0)
	rows, order := orderOf(n.Input)
	call := plan.WindowCall{Func: expr.Lookup("row_number"), OrderBy: order, Frame: plan.Frame{End: plan.Bound{Kind: plan.CurrentRow}}, Typ: row.T(row.Int8)}
	if n.WithTies {
		call.Func, call.OrderBy = expr.Lookup("rank"), n.Keys
		j.failed = j.failed || offset > 0
	}
	w, id := j.window(&plan.Window{Output: plan.WithColumn(rows, "", call.Typ), Input: rows, Calls: []plan.WindowCall{call}})
	if order == nil {
		w.Calls[0].OrderBy = []plan.SortKey{{Expr: idAt(id)}} // only a ranking with an order becomes a top-k
	}
	rank := plan.ColumnAt(w, width(w)-1)
	conds := []expr.Expr{expr.Apply("<=", rank, expr.Bigint(offset+count))}
	if offset > 0 {
		conds = append(conds, expr.Apply(">", rank, expr.Bigint(offset)))
	}
	return project(filter(w, conds), append(plan.Identity(n), idAt(id))...)
}

// maxRank leaves room to add an offset to a count.
const maxRank = math.MaxInt64 / 4

// bound returns the value of a LIMIT or OFFSET, or otherwise if it is absent or NULL. A computed or negative value makes Join fail.
func (j *joiner) bound(e expr.Expr, otherwise int64) int64 {
	c, constant := e.(*expr.Const)
	switch {
	case e == nil || constant && c.Value.IsNull():
	case !constant || c.Value.Int() < 0:
		j.failed = true
	default:
		return min(c.Value.Int(), maxRank)
	}
	return otherwise
}
