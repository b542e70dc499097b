package duck

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// noteEqualities finds the columns that a filter over the latest scan compares to a constant with =.
func (t *translator) noteEqualities(f *plan.Filter) {
	if _, ok := f.Input.(*plan.Scan); !ok {
		return
	}
	scan := &t.scans[len(t.scans)-1]
	isConstant := func(e expr.Expr) bool { return isFixed(withoutImplicitCast(e)) }
	for _, term := range expr.Conjuncts(f.Cond) {
		call := expr.CallOf(term, "=")
		if call == nil || !slices.ContainsFunc(call.Args, isConstant) {
			continue
		}
		for _, arg := range call.Args {
			if column, ok := withoutImplicitCast(arg).(*expr.Column); ok && column.Depth == 0 {
				scan.equal = append(scan.equal, column.Index)
			}
		}
	}
}

func withoutImplicitCast(e expr.Expr) expr.Expr {
	if cast, ok := e.(*expr.Cast); ok && cast.Context == expr.Implicit {
		return cast.Arg
	}
	return e
}

// oneIn estimates among how many rows of a source the scan's filter keeps one; 0: unknown. Columns may depend on each other, so
// only the most selective one counts.
func (s Scan) oneIn(source *Source) (n int64) {
	if source.Distinct != nil {
		for _, column := range s.equal {
			n = max(n, source.Distinct(column))
		}
	}
	return n
}
