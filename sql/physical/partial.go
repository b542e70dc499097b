package physical

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file decides whether a query may use a partial index. It may if its conditions imply each part, or conjunct, of the index's WHERE.

// splitPredicate returns the conjuncts of a partial index's WHERE.
func splitPredicate(rel *catalog.Relation, x *catalog.Index) []expr.Expr {
	if x == nil || x.Where == 0 {
		return nil
	}
	return expr.Conjuncts(plan.ProgramOf(rel).Exprs[-1-x.Where])
}

// includes reports whether an index has all rows that pass the conjuncts, with the statement's parameters.
func (p *planner) includes(rel *catalog.Relation, x *catalog.Index, conjuncts []expr.Expr) bool {
	for _, part := range splitPredicate(rel, x) {
		related := findRelated(rel, part, conjuncts)
		if !plan.Implies(related, part) && !slices.ContainsFunc(related, func(c expr.Expr) bool { return p.impliesNow(c, part) }) {
			return false
		}
	}
	return true
}

// findRelated returns the conjuncts that read a column which part reads.
func findRelated(rel *catalog.Relation, part expr.Expr, conjuncts []expr.Expr) []expr.Expr {
	read := make([]bool, len(rel.Columns))
	plan.MarkColumns(read, part)
	return slices.DeleteFunc(slices.Clone(conjuncts), func(c expr.Expr) bool {
		shares := false
		plan.EachColumn(c, func(column *expr.Column) { shares = shares || read[column.Index] })
		return !shares
	})
}

// impliesNow reports whether cond implies part once its parameters are known. The plan then holds only for parameters with the same outcome.
func (p *planner) impliesNow(cond, part expr.Expr) bool {
	q := question{kind: "implies", a: cond, b: part}
	if outcome, asked := p.answers[q]; asked {
		return outcome == 1
	}
	values := map[expr.Expr]early{}
	expr.Walk(cond, func(e expr.Expr) bool {
		if _, constant := e.(*expr.Const); !constant {
			if value := compileEarlyValue(e, expr.Immutable); value != nil {
				values[e] = value
			}
		}
		return values[e] == nil
	})
	return len(values) > 0 && p.require(q, 0, func(env Environment) float64 {
		known := expr.RewriteDown(cond, func(e expr.Expr) (expr.Expr, bool) {
			if value := values[e]; value != nil {
				if v, ok := value(env); ok {
					return &expr.Const{Value: v, Typ: e.Type()}, true
				}
			}
			return nil, false
		})
		return number(plan.Implies([]expr.Expr{known}, part))
	}) == 1
}
