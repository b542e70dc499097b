package physical

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// pushBelowPolicies moves comparisons of plain columns below the policies of a table, where the comparisons can bound an
// index. They cannot fail on a row, so they reveal nothing about the hidden rows.
func pushBelowPolicies(f *plan.Filter) plan.Node {
	secured, ok := f.Input.(*plan.Secured)
	if !ok {
		return f
	}
	policies, ok := secured.Input.(*plan.Filter)
	if !ok {
		return f
	}
	s, ok := policies.Input.(*plan.Scan)
	if !ok {
		return f
	}
	conjuncts := expr.Conjuncts(f.Cond)
	safe := slices.DeleteFunc(slices.Clone(conjuncts), func(c expr.Expr) bool {
		bare := expr.Unguarded(c)
		if !isLeakproof(s.Relation, bare) {
			return true
		}
		// A guarded conjunct stays above the policies, so its copy may be below them already.
		isBare := func(e expr.Expr) bool { return expr.Equal(e, bare) }
		return bare != c && slices.ContainsFunc(expr.Conjuncts(policies.Cond), isBare)
	})
	if len(safe) == 0 {
		return f
	}
	moved := slices.DeleteFunc(slices.Clone(safe), isGuarded) // a guard can fail, so it stays above the policies too
	for i, c := range safe {
		safe[i] = expr.Unguarded(c)
	}
	out := &plan.Secured{Input: &plan.Filter{Input: s, Cond: expr.Conjunction(slices.Concat(expr.Conjuncts(policies.Cond), safe))}}
	if rest := removeConjuncts(conjuncts, moved); rest != nil {
		return &plan.Filter{Input: out, Cond: rest}
	}
	return out
}

// isLeakproof reports whether a condition consists of comparisons of plain columns with values. Below an AND or an OR,
// the row decides whether a value is computed, so there the value's computation must be unable to fail.
func isLeakproof(rel *catalog.Relation, cond expr.Expr) bool {
	switch cond.(type) {
	case *expr.And, *expr.Or:
		return !slices.ContainsFunc(expr.Children(cond), func(e expr.Expr) bool {
			return !isLeakproof(rel, e) || slices.ContainsFunc(deriveTerms(rel, e), func(t term) bool { return !isInfallible(t.Value) })
		})
	}
	terms := deriveTerms(rel, cond)
	_, listed := cond.(*expr.Subquery)
	return terms != nil && !listed && !slices.ContainsFunc(terms, func(t term) bool { return t.place < 0 || t.Derive != nil })
}

func isInfallible(e expr.Expr) bool {
	switch e.(type) {
	case nil, *expr.Const, *expr.Param, *expr.Column:
		return true
	}
	return false
}
