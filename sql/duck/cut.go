package duck

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// Cutter finds the largest sub-plans that DuckDB can run in a plan that it cannot run whole. It needs no rule for a new kind
// of operator: that stays with the row executor, and gets all columns of its inputs.
type Cutter struct {
	Context Context
	// Worth reports whether a scan reads enough rows for DuckDB to be the faster executor. Every part has such a scan.
	Worth func(*plan.Scan) bool
	// Delegate gives the leaf that stands for a translated sub-plan; nil refuses it, and smaller ones are tried.
	Delegate func(plan.Node, *Translated) plan.Node
}

// Cut gives a copy of n in which leaves from Delegate replace the parts. Sub-plans that run once for each outer row or round
// of a recursion stay as they are.
func (c *Cutter) Cut(n plan.Node) plan.Node {
	c.Context = c.Context.of(n)
	own := plan.Rewrite(n, func(n plan.Node) plan.Node { return n }) // copies the bindings, which cut changes in place
	return c.cut(own, plan.AllColumns(own))
}

func (c *Cutter) cut(n plan.Node, need []bool) plan.Node {
	if part := c.part(n, need); part != nil {
		return part
	}
	if rest := c.splitCondition(n, need); rest != nil {
		return rest.MapExprs(c.subqueries)
	}
	if w, ok := n.(*plan.With); ok {
		for _, b := range w.Bindings {
			if b.Query != nil {
				b.Query = c.cut(b.Query, plan.AllColumns(b.Query))
			}
		}
	}
	inputs := slices.Clone(n.Inputs())
	for i, needed := range plan.InputNeeds(n, need) {
		if j, ok := n.(*plan.Join); !ok || !j.Lateral || i == 0 {
			inputs[i] = c.cut(inputs[i], needed)
		}
	}
	return n.WithInputs(inputs).MapExprs(c.subqueries)
}

// part gives the leaf for all of n, or nil.
func (c *Cutter) part(n plan.Node, need []bool) plan.Node {
	t, err := translate(n, need, c.Context)
	if err != nil || !slices.ContainsFunc(t.nodes, c.Worth) {
		return nil
	}
	return c.Delegate(n, t)
}

// subqueries cuts the subqueries of an expression that run once.
func (c *Cutter) subqueries(e expr.Expr) expr.Expr {
	return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
		s, ok := e.(*expr.Subquery)
		if !ok || s.Correlated {
			return e
		}
		cut, n := *s, s.Plan.(plan.Node)
		cut.Plan = c.cut(n, plan.AllColumns(n))
		return &cut
	})
}

// splitCondition leaves to DuckDB a filter or inner join without the terms of its condition that DuckDB lacks. It gives the
// filter of these terms over that part, or nil. A term that may raise an error stays behind the terms that may guard it.
func (c *Cutter) splitCondition(n plan.Node, need []bool) plan.Node {
	input, cond := n, expr.Expr(nil)
	switch n := n.(type) {
	case *plan.Filter:
		input, cond = n.Input, n.Cond
	case *plan.Join:
		if keysOnly := *n; n.Kind == plan.Inner && len(n.LeftKeys) > 0 {
			keysOnly.Cond = nil
			input, cond = &keysOnly, n.Cond
		}
	}
	var below, above []expr.Expr
	for _, term := range expr.Conjuncts(cond) {
		if c.harmless(input, term) {
			below = append(below, term)
		} else {
			above = append(above, term)
		}
	}
	if len(above) == 0 {
		return nil
	}
	if len(below) > 0 {
		input = &plan.Filter{Input: input, Cond: &expr.And{Args: below}}
	}
	need = slices.Clone(need)
	plan.MarkColumns(need, above...)
	part := c.part(input, need)
	if part == nil {
		return nil
	}
	return &plan.Filter{Input: part, Cond: &expr.And{Args: above}}
}

// harmless reports whether DuckDB can evaluate a condition over any row of input without an error.
func (c *Cutter) harmless(input plan.Node, term expr.Expr) (ok bool) {
	need := make([]bool, len(input.Columns()))
	plan.MarkColumns(need, term)
	_ = attempt(c.Context, func(t *translator) { // a term without a translation is not harmless
		s := &scope{cols: t.open(t.node(input, need, nil)).cols}
		t.mayRaise = false
		t.expr(term, s)
		ok = !t.mayRaise
	})
	return ok
}
