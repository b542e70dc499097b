package exec

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/physical"
	"github.com/miracledb/miracledb/sql/plan"
)

// Profile counts what the nodes of a plan do in one run. The plan is compiled for it with wrappers around operators and conditions,
// so a plan from Prepare pays nothing.
//
// One operator often stands for several nodes: a filter and a scan, or all of a read by primary key.
// Reads and removed rows are therefore assigned to the scan or the filter below the running operator, and Actual derives the rest.
type Profile struct {
	nodes map[plan.Node]*Counts
	// current is the innermost node that is being compiled or run.
	current plan.Node
	// Read is the number of rows that all scans have read.
	Read int64
}

// Counts are the totals of a node over all its loops.
type Counts struct {
	Rows, Loops int64
	// Startup is the time until the first row, Total until the last. Both include the node's inputs.
	Startup, Total time.Duration
	// Removed counts the rows that failed the condition of a filter or a join.
	Removed int64
	// Read counts the rows that a scan got from the stores.
	// Requests counts its calls of Get and Scan.
	// Offered counts the rows in the files that another executor was given for the scan.
	Read, Requests, Offered int64
	// Declined is the error with which another executor has returned a Delegated leaf, and Fallback the plan that ran instead.
	Declined error
	Fallback *physical.Plan

	checked  []expr.Expr // the conjuncts of a filter that are evaluated for each row
	reader   plan.Node   // whose operator has made a scan's requests
	readTime time.Duration
}

// PrepareProfiled compiles a plan for one run that is counted. The run's Source must call Get and Scan of the Profile.
func PrepareProfiled(chosen *physical.Plan, env physical.Environment) (*Prepared, *Profile, error) {
	p := &Profile{nodes: map[plan.Node]*Counts{}, current: chosen.Root}
	prepared, err := prepare(chosen, env, p)
	return prepared, p, err
}

func (p *Profile) of(n plan.Node) *Counts {
	if p.nodes[n] == nil {
		p.nodes[n] = new(Counts)
	}
	return p.nodes[n]
}

// Actual returns the counts of a node. Loops is 0 if it has not run.
func (p *Profile) Actual(n plan.Node) Counts {
	c := *p.of(n)
	if c.Loops > 0 {
		return c
	}
	switch n.(type) {
	case *plan.Scan:
		if c.Requests == 0 {
			return c
		}
		c.Rows, c.Loops, c.Startup, c.Total = c.Read, max(1, p.of(c.reader).Loops), c.readTime, c.readTime
	case *plan.Filter, *plan.Project, *plan.Sort, *plan.Secured, *plan.LockRows:
		in := p.Actual(n.Inputs()[0])
		c.Rows, c.Loops, c.Startup, c.Total = max(0, in.Rows-c.Removed), in.Loops, in.Startup, in.Total
	}
	return c
}

// Split divides the condition over an index scan into the part that the index answers and the rest.
func (p *Profile) Split(f *plan.Filter) (bounds, rest expr.Expr) {
	checked := p.of(f).checked
	part := func(wanted bool) expr.Expr {
		list := slices.DeleteFunc(slices.Clone(expr.Conjuncts(f.Cond)), func(e expr.Expr) bool { return slices.Contains(checked, e) != wanted })
		switch len(list) {
		case 0:
			return nil
		case 1:
			return list[0]
		}
		return &expr.And{Args: list}
	}
	return part(false), part(true)
}

// below returns the first node that matches, from n downwards, or nil.
func below(n plan.Node, matches func(plan.Node) bool) plan.Node {
	if d, ok := n.(*Delegated); ok {
		n = d.Node
	}
	if matches(n) {
		return n
	}
	inputs := n.Inputs()
	if locks, ok := n.(*plan.LockRows); ok {
		inputs = []plan.Node{locks.Input}
	}
	for _, in := range inputs {
		if found := below(in, matches); found != nil {
			return found
		}
	}
	return nil
}

// enter makes n the current node and returns the one before. So defer p.enter(p.enter(n)) makes n current until the function returns.
func (p *Profile) enter(n plan.Node) (outer plan.Node) {
	outer, p.current = p.current, n
	return outer
}

// measure compiles the operator of a node, and wraps it unless p is nil.
func (p *Profile) measure(n plan.Node, compile func() (operator, error)) (operator, error) {
	if p == nil {
		return compile()
	}
	defer p.enter(p.enter(n))
	op, err := compile()
	return &measuredOp{op, p, n, p.of(n)}, err
}

// countRemoved wraps a condition that is a part of a filter's or a join's, unless p is nil.
func (p *Profile) countRemoved(cond expr.Expr, holds expr.Predicate) expr.Predicate {
	if p == nil {
		return holds
	}
	conjuncts := expr.Conjuncts(cond)
	shares := func(e expr.Expr) bool {
		return e != nil && slices.ContainsFunc(expr.Conjuncts(e), func(e expr.Expr) bool { return slices.Contains(conjuncts, e) })
	}
	owner := below(p.current, func(n plan.Node) bool {
		f, filters := n.(*plan.Filter)
		j, joins := n.(*plan.Join)
		return filters && shares(f.Cond) || joins && shares(j.Cond)
	})
	if owner == nil {
		return holds
	}
	c := p.of(owner)
	c.checked = append(c.checked, conjuncts...)
	return func(ectx *expr.Ctx, r row.Row) (bool, error) {
		ok, err := holds(ectx, r)
		if !ok {
			c.Removed++
		}
		return ok, err
	}
}

func (p *Profile) declined(leaf *Delegated, why error, fallback *physical.Plan) {
	if p != nil {
		p.of(leaf).Declined, p.of(leaf).Fallback = why, fallback
	}
}

type measuredOp struct {
	operator
	profile *Profile
	node    plan.Node
	counts  *Counts
}

func (op *measuredOp) open(x *execution) (cursor, error) {
	defer op.profile.enter(op.profile.enter(op.node))
	start := time.Now()
	op.counts.Loops++
	in, err := op.operator.open(x)
	took := time.Since(start)
	op.counts.Startup += took
	op.counts.Total += took
	if in == nil {
		return nil, err
	}
	return &measuredCursor{cursor: in, op: op}, err
}

type measuredCursor struct {
	cursor
	op      *measuredOp
	started bool
}

func (c *measuredCursor) next() ([]row.Row, error) {
	defer c.op.profile.enter(c.op.profile.enter(c.op.node))
	start, counts := time.Now(), c.op.counts
	rows, err := c.cursor.next()
	took := time.Since(start)
	if !c.started {
		counts.Startup += took
	}
	c.started, counts.Total, counts.Rows = true, counts.Total+took, counts.Rows+int64(len(rows))
	return rows, err
}
