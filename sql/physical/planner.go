package physical

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// maxWork is how many operators the planner visits before it stops comparing alternatives for whole subqueries.
const maxWork = 5000

type planner struct {
	ctx         context.Context // ends the planning
	env         Environment     // nil: nothing is known
	answers     map[question]float64
	assumptions []assumption
	// blind says that estimates ignore the values in conditions.
	blind bool
	// alternatives says that the query has a limit, a join or several conditions on a relation, which may serve better than a gin index.
	alternatives bool
	values       map[expr.Expr]early   // caches compileKnown
	counted      map[plan.Node]float64 // caches estimateRows
	steps        map[plan.Node]*Step
	// queries has the plans of subqueries, and bindings the plans of WITH queries and of their recursive terms. Each is planned once.
	queries  map[expr.Subplan]*option
	bindings map[*plan.Binding][2]*option
	// recursing is the binding whose recursive term is being planned.
	recursing *plan.Binding
	// settled are the inner joins whose order has been chosen.
	settled map[plan.Node]bool
	whole   map[wholeRead]planned // caches plan
	work    int                   // the operators visited so far, which maxWork bounds
}

// want is what an operator asks of its input.
type want struct {
	need []bool // the columns that are read
	// order, if not nil, asks for a plan that provides at least its first key without sorting all rows.
	order []plan.SortKey
	// partial says that the reader needs every row that is equal in that order to the last row it wants, so top does not limit the input.
	partial bool
	// fraction is the part of the rows that will be read. top, if not nil, is the most that will be.
	fraction float64
	top      expr.Expr
}

func all(need []bool) want { return want{need: need, fraction: 1} }

// option is one way to run an operator.
type option struct {
	node plan.Node
	cost float64 // of the fraction that is wanted
	// sorted is the number of first keys of the wanted order that the rows have.
	sorted int
}

// pickCheaper returns the better of two options, either of which may be nil. The first one wins a tie.
func (o *option) pickCheaper(other *option) *option {
	if o == nil || other != nil && other.cost < o.cost {
		return other
	}
	return o
}

func newPlanner(ctx context.Context, env Environment) *planner {
	return &planner{
		ctx:      ctx,
		env:      env,
		answers:  map[question]float64{},
		values:   map[expr.Expr]early{},
		counted:  map[plan.Node]float64{},
		steps:    map[plan.Node]*Step{},
		queries:  map[expr.Subplan]*option{},
		bindings: map[*plan.Binding][2]*option{},
		settled:  map[plan.Node]bool{},
		whole:    map[wholeRead]planned{},
	}
}

// Estimator returns a function that estimates how many rows an operator returns.
func Estimator(env Environment) func(plan.Node) float64 {
	return newPlanner(context.Background(), env).estimateRows
}

// Choose plans an optimized query. Without an environment it assumes relations of middling size and keeps the order of joins, and the plan
// holds everywhere.
func Choose(n plan.Node, env Environment) *Plan {
	return newPlanner(context.Background(), env).choose(n)
}

// ChooseContext is Choose for a statement that can be canceled. It fails only when ctx ends.
func ChooseContext(ctx context.Context, n plan.Node, env Environment) (chosen *Plan, err error) {
	err = plan.Cancelable(func() { chosen = newPlanner(ctx, env).choose(n) })
	return chosen, err
}

func (p *planner) choose(n plan.Node) *Plan {
	n = plan.Rewrite(n, func(n plan.Node) plan.Node { // also copies the bindings, which are changed below
		switch n := n.(type) {
		case *plan.Limit, *plan.Join:
			p.alternatives = true
		case *plan.Filter:
			f := n.MapExprs(p.settle).(*plan.Filter)
			p.alternatives = p.alternatives || len(expr.Conjuncts(f.Cond)) > 1
			return pushBelowPolicies(limitBelowRank(f))
		}
		return n
	})
	best := p.plan(n, all(plan.AllColumns(n)))
	for b, planned := range p.bindings {
		b.Query = planned[0].node
		if planned[1] != nil {
			b.Recursive = planned[1].node
		}
	}
	out := &Plan{Root: best.node, Cost: best.cost, steps: map[plan.Node]*Step{}, assumptions: p.assumptions}
	p.keep(out, out.Root)
	out.forgetEstimates()
	return out
}

// keep copies the steps of the chosen operators, so that the plan does not hold the steps of the rejected
// alternatives.
func (p *planner) keep(out *Plan, root plan.Node) {
	plan.EachNode(root, func(n plan.Node) {
		s := p.steps[n]
		if s == nil || out.steps[n] != nil {
			return
		}
		out.steps[n] = s
		if s.Adaptive != nil {
			p.keep(out, s.Adaptive.Lookups)
			p.keep(out, s.Adaptive.Hash)
		}
		if s.Seek != nil {
			p.keep(out, s.Seek.Rows)
		}
	})
}

func (p *planner) step(n plan.Node) *Step {
	if p.steps[n] == nil {
		p.steps[n] = &Step{}
	}
	return p.steps[n]
}

// canAffordAlternative reports whether the planner can afford to plan an operator in one more way. A plan without joins or set operations
// is cheap to plan, so it has a higher limit.
func (p *planner) canAffordAlternative(n plan.Node) bool {
	for len(n.Inputs()) == 1 {
		n = n.Inputs()[0]
	}
	return p.work < maxWork || len(n.Inputs()) == 0 && p.work < 20*maxWork
}

// plan returns the cheapest way to run an operator. It returns nil only if an order is wanted.
func (p *planner) plan(n plan.Node, w want) *option {
	plan.StopIfCanceled(p.ctx)
	key, whole := wholeRead{n, p.blind}, w.order == nil && w.fraction == 1 && w.top == nil
	if earlier, ok := p.whole[key]; ok && whole && slices.Equal(earlier.need, w.need) {
		return &earlier.option
	}
	p.work += countWork(n)
	o := p.planOperator(n, w)
	if o != nil {
		p.step(o.node).Rows = p.estimateRows(n)
	}
	if whole {
		p.whole[key] = planned{*o, w.need}
	}
	return o
}

// countWork counts an operator with large expressions as several. Conditions can grow a thousandfold when they are pushed through projections.
func countWork(n plan.Node) int {
	const ordinary, perOperator = 256, 4
	nodes := 0
	for _, e := range plan.Exprs(n) {
		if e != nil {
			expr.Walk(e, func(expr.Expr) bool { nodes++; return true })
		}
	}
	return 1 + max(0, nodes-ordinary)/perOperator
}

// wholeRead identifies an operator that is read to its end in any order. The alternatives above an operator ask for
// that plan repeatedly.
type wholeRead struct {
	node  plan.Node
	blind bool
}

type planned struct {
	option
	need []bool
}

func (p *planner) planOperator(node plan.Node, w want) *option {
	switch n := node.(type) {
	case *plan.Scan:
		return p.planScan(n, nil, w)
	case *plan.Filter:
		if s, ok := n.Input.(*plan.Scan); ok {
			return p.planScan(s, n, w)
		}
		if below := pushBelowPolicies(n); below != node {
			return p.plan(below, w)
		}
		w.top = nil
		return p.planPassing(n, w)
	case *plan.Project:
		w.order, w.partial = mapOrder(w, func(column int) expr.Expr { return n.Exprs[column] })
		return p.planPassing(n, w)
	case *plan.Secured:
		defer p.blindIf(true)()
		return p.planPassing(n, w)
	case *plan.With:
		return p.planWith(n, w)
	case *plan.Join:
		return p.planJoin(n, w)
	case *plan.Aggregate:
		return p.planAggregate(n, w)
	case *plan.Distinct:
		return p.planDistinct(n, w)
	case *plan.Window:
		if o := p.planFirstWindowRows(n, w); o != nil {
			return o
		}
	case *plan.SetOperation:
		if n.Kind == plan.Union && n.All && w.order != nil {
			return p.planMergedUnion(n, w)
		}
	}
	if w.order != nil {
		return nil
	}
	switch n := node.(type) {
	case *plan.Sort:
		return p.planSort(n, w)
	case *plan.Limit:
		return p.planLimit(n, w)
	}
	return p.planPlain(node, w)
}

// planPassing plans an operator that keeps the order of its input, and reads only as much input as its own reader asks
// for.
func (p *planner) planPassing(n plan.Node, w want) *option {
	if w.order != nil && len(w.order) == 0 {
		return nil
	}
	if w.partial {
		w.top = nil
	}
	w.need = plan.InputNeeds(n, w.need)[0]
	in := p.plan(n.Inputs()[0], w)
	if in == nil {
		return nil
	}
	o := p.placeOver(n, p.estimateRows(n.Inputs()[0])*w.fraction, exprCost*float64(len(plan.Exprs(n))), in)
	o.sorted = in.sorted
	return o
}

// planPlain plans an operator that has no choice of its own.
func (p *planner) planPlain(n plan.Node, w want) *option {
	fraction, each := 1.0, hashCost
	switch n := n.(type) {
	case *plan.Values, *plan.Function, *plan.CTEScan, *plan.ProjectSet, *plan.LockRows:
		fraction, each = w.fraction, exprCost
	case *plan.SetOperation:
		if n.Kind == plan.Union && n.All {
			fraction, each = w.fraction, 0
		}
	case *plan.Window:
		each = estimateSort(p.estimateRows(n), p.estimateRows(n)) / p.estimateRows(n)
	}
	var inputs []*option
	for i, need := range plan.InputNeeds(n, w.need) {
		inputs = append(inputs, p.plan(n.Inputs()[i], want{need: need, fraction: fraction}))
	}
	return p.placeOver(n, p.estimateRows(n)*fraction, each, inputs...)
}

// placeOver puts an operator above its planned inputs, plans its subqueries, and adds up the costs. rows is how many rows the operator
// processes, and each is its cost for one of them.
func (p *planner) placeOver(n plan.Node, rows, each float64, inputs ...*option) *option {
	o := &option{}
	var nodes []plan.Node
	for _, in := range inputs {
		nodes, o.cost = append(nodes, in.node), o.cost+in.cost
	}
	var queries subqueryCost
	o.node = n.WithInputs(nodes).MapExprs(func(e expr.Expr) expr.Expr { return p.planSubqueries(e, &queries) })
	o.cost += queries.once + rows*(each+queries.each)
	return o
}

// subqueryCost has the cost of the subqueries that run once, and the cost of the subqueries that run for each row.
type subqueryCost struct{ once, each float64 }

// planSubqueries plans the subqueries of an expression, and adds their cost to cost.
func (p *planner) planSubqueries(e expr.Expr, cost *subqueryCost) expr.Expr {
	if e == nil {
		return nil
	}
	return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
		s, ok := e.(*expr.Subquery)
		if !ok {
			return e
		}
		o := p.queries[s.Plan]
		if o == nil {
			o = p.planSubquery(s)
			p.queries[s.Plan] = o
		}
		if s.Correlated {
			cost.each += openCost + o.cost
		} else {
			cost.once += o.cost
		}
		planned := *s
		planned.Plan = o.node
		return &planned
	})
}

func (p *planner) planSubquery(s *expr.Subquery) *option {
	n := s.Plan.(plan.Node)
	if s.Kind == expr.Exists {
		if sorted, ok := n.(*plan.Sort); ok {
			n = sorted.Input
		}
		n = &plan.Limit{Input: n, Count: expr.Bigint(1)}
		return p.plan(n, all(make([]bool, len(n.Columns()))))
	}
	o := p.plan(n, all(plan.AllColumns(n)))
	p.counted[o.node] = p.estimateRows(n)
	return o
}

func (p *planner) planWith(n *plan.With, w want) *option {
	cost := 0.0
	for _, b := range n.Bindings {
		if b.Query == nil {
			continue
		}
		planned, done := p.bindings[b]
		if !done {
			planned[0] = p.plan(b.Query, all(plan.AllColumns(b.Query)))
			if outer := p.recursing; b.Recursive != nil {
				p.recursing = b
				planned[1] = p.plan(b.Recursive, all(plan.AllColumns(b.Recursive)))
				p.recursing = outer
			}
			p.bindings[b] = planned
		}
		cost += planned[0].cost
		if planned[1] != nil {
			cost += defaultList * planned[1].cost // A recursion is assumed to take that many rounds.
		}
	}
	o := p.planPassing(n, w)
	if o != nil {
		o.cost += cost
	}
	return o
}
