package exec

import (
	"slices"

	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/physical"
	"github.com/miracledb/miracledb/sql/plan"
)

// Prepared is a compiled plan; it may be run by many sessions at once.
type Prepared struct {
	root     operator
	point    *pointPlan // replaces root for a read of one row by its primary key
	subplans map[expr.Subplan]*subplan
	columns  []plan.Column
	plan     *physical.Plan
	singly   bool // operators pass one row at a time, because the plan has side effects
}

// Plan is what the planner has decided.
func (p *Prepared) Plan() *physical.Plan { return p.plan }

// Columns are the columns of the result.
func (p *Prepared) Columns() []plan.Column { return p.columns }

// subplan is the compiled query of an expr.Subquery.
type subplan struct {
	op operator
	// once is set for a query without outer columns or volatile functions: its rows are computed once and kept.
	once bool
	// hashable is set for the query of an IN: see hashableIn.
	hashable bool
}

// subplanRows are the kept rows of a subplan.
type subplanRows struct {
	*spool
	members membership
}

// compiler compiles one statement.
type compiler struct {
	subplans map[expr.Subplan]*subplan
	env      physical.Environment
	plan     *physical.Plan
	profile  *Profile // nil: nothing is counted
	singly   bool     // see HasEffects
	// recursions are the bindings whose recursive terms are being compiled.
	recursions []*plan.Binding
}

func (c *compiler) step(n plan.Node) physical.Step { return c.plan.Step(n) }

// Prepare plans and compiles a query without statistics. Errors: 0A000 for what the row executor cannot run.
func Prepare(node plan.Node) (*Prepared, error) { return PrepareIn(context.Background(), node, nil) }

// PrepareIn is Prepare with statistics. The result may run only where its Plan holds.
func PrepareIn(ctx context.Context, node plan.Node, env physical.Environment) (*Prepared, error) {
	chosen, err := physical.ChooseContext(ctx, node, env)
	if err != nil {
		return nil, err
	}
	return prepare(chosen, env, nil)
}

// prepare compiles a plan. env is for planning the fallbacks of its Delegated leaves.
func prepare(chosen *physical.Plan, env physical.Environment, profile *Profile) (_ *Prepared, err error) {
	c := &compiler{subplans: map[expr.Subplan]*subplan{}, env: env, plan: chosen, profile: profile, singly: HasEffects(chosen.Root)}
	p := &Prepared{subplans: c.subplans, columns: chosen.Root.Columns(), plan: chosen, singly: c.singly}
	if p.point, err = c.pointPlan(chosen.Root); err == nil && p.point == nil {
		p.root, err = c.compile(chosen.Root)
	}
	return p, err
}

// compile compiles a node.
func (c *compiler) compile(node plan.Node) (operator, error) {
	op, err := c.profile.measure(node, func() (operator, error) { return c.operator(node) })
	if c.singly && err == nil {
		op = singlyOp{op}
	}
	return op, err
}

func (c *compiler) operator(node plan.Node) (operator, error) {
	switch n := node.(type) {
	case *plan.Scan:
		return c.scan(n, nil)
	case *plan.Values:
		return c.values(n)
	case *plan.Function:
		return c.function(n)
	case *plan.ProjectSet:
		return c.projectSet(n)
	case *plan.Filter:
		return c.filter(n)
	case *plan.Project:
		return c.project(n)
	case *plan.Join:
		return c.join(n)
	case *plan.Aggregate:
		return c.aggregate(n)
	case *plan.GapFill:
		return c.gapFill(n)
	case *plan.Match:
		return c.matchRecognize(n)
	case *plan.Window:
		return c.window(n)
	case *plan.Sort:
		return c.sort(n, nil)
	case *plan.Limit:
		return c.limit(n)
	case *plan.Distinct:
		return c.distinct(n)
	case *plan.SetOperation:
		return c.setOperation(n)
	case *plan.With:
		return c.with(n)
	case *plan.LockRows:
		return c.lockRows(n)
	case *plan.Secured:
		return c.compile(n.Input)
	case *Delegated:
		return &delegatedOp{n, c}, nil
	case *plan.Given:
		return &givenOp{n.Leaf}, nil
	case *plan.CTEScan:
		return &cteScan{n.Binding}, nil
	}
	return nil, errs.SQL(codes.FeatureNotSupported, "the row executor cannot run a plan of kind %T", node)
}

// expr compiles an expression and the queries inside it.
func (c *compiler) expr(e expr.Expr) (expr.Evaluator, error) {
	if err := c.subqueries(e); err != nil {
		return nil, err
	}
	return expr.Compile(e)
}

func (c *compiler) exprs(list []expr.Expr) ([]expr.Evaluator, error) {
	out := make([]expr.Evaluator, len(list))
	for i, e := range list {
		var err error
		if out[i], err = c.expr(e); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// predicate compiles a condition; nil is always true.
func (c *compiler) predicate(e expr.Expr) (expr.Predicate, error) {
	if e == nil {
		return nil, nil
	}
	if err := c.subqueries(e); err != nil {
		return nil, err
	}
	holds, err := expr.CompilePredicate(e)
	return c.profile.countRemoved(e, holds), err
}

func (c *compiler) subqueries(e expr.Expr) (err error) {
	expr.Walk(e, func(e expr.Expr) bool {
		if s, ok := e.(*expr.Subquery); ok && err == nil {
			err = c.compileSubquery(s)
		}
		return err == nil
	})
	return err
}

func (c *compiler) compileSubquery(s *expr.Subquery) error {
	node, ok := s.Plan.(plan.Node)
	if !ok {
		return errs.SQL(codes.FeatureNotSupported, "a subquery of kind %T cannot be run", s.Plan)
	}
	if _, ok := c.subplans[s.Plan]; ok {
		return nil
	}
	op, err := c.compile(node)
	if c.singly && s.Kind == expr.Exists { // The rows of an uncorrelated subquery are all computed, but EXISTS needs only one.
		op = &limitOp{input: op, count: func(*expr.Ctx, row.Row) (row.Value, error) { return row.NewInt(1), nil }}
	}
	if err == nil {
		c.subplans[s.Plan] = &subplan{op: op, once: !s.Correlated && !c.recursing(node), hashable: hashableIn(s)}
	}
	return err
}

// recursing reports whether a plan's rows must not be computed ahead and kept. That is so if it scans a recursive binding, which may be
// endless, or if it reads the previous round of an enclosing recursion, even through subqueries and other bindings.
func (c *compiler) recursing(n plan.Node) (found bool) {
	plan.Walk(n, func(n plan.Node) bool {
		s, ok := n.(*plan.CTEScan)
		found = found || ok && s.Binding.Recursive != nil
		return !found
	})
	if found || len(c.recursions) == 0 {
		return found
	}
	seen := map[*plan.Binding]bool{}
	var visit func(plan.Node)
	visit = func(n plan.Node) {
		if s, ok := n.(*plan.CTEScan); ok && !found && !seen[s.Binding] {
			seen[s.Binding] = true
			found = slices.Contains(c.recursions, s.Binding)
			plan.EachNode(s.Binding.Query, visit)
			plan.EachNode(s.Binding.Recursive, visit)
		}
	}
	plan.EachNode(n, visit)
	return found
}

// runSubplan runs a subquery for expr.Ctx.Run. It passes the rows to emit until that returns false.
func (s *shared) runSubplan(ectx *expr.Ctx, p expr.Subplan, emit func(row.Row) (bool, error)) error {
	sub, ok := s.plans[p]
	if !ok {
		return errs.SQL(codes.Internal, "a subquery was not prepared")
	}
	x := &execution{shared: s, ectx: ectx}
	op := sub.op
	if sub.once {
		if s.results[sub] == nil {
			kept, err := spoolOf(x, sub.op)
			if err != nil {
				return err
			}
			if s.results == nil {
				s.results = map[*subplan]*subplanRows{}
			}
			s.results[sub] = &subplanRows{spool: kept}
		}
		op = s.results[sub]
	}
	c, err := op.open(x)
	if err != nil {
		return err
	}
	defer c.close()
	for {
		rows, err := c.next()
		if err != nil || len(rows) == 0 {
			return err
		}
		for _, r := range rows {
			if more, err := emit(r); err != nil || !more {
				return err
			}
		}
	}
}
