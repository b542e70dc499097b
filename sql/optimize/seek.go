package optimize

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// Seek is a correlated "ORDER BY … LIMIT" taken apart, such as the right side of an as-of join. Its rows can be sorted once, and
// each surrounding row then searches them. All expressions are over the columns of Rows, with the surrounding row at Depth 1.
type Seek struct {
	// Rows does not depend on any surrounding row.
	Rows plan.Node
	// Probes[i] = Keys[i] must hold. Keys read Rows only, and Probes the surrounding row only.
	Keys, Probes []expr.Expr
	Order        []plan.SortKey
	// From and Until compare the first key of Order with the surrounding row. In that order, From holds from some row on and
	// Until up to some row. Rest are the other conditions.
	From, Until, Rest []expr.Expr
	// Outputs are the columns of the Sort.
	Outputs []expr.Expr
}

// SeekOf takes the Sort below a Limit apart; nil when neither keys nor bounds narrow its search.
func SeekOf(sort *plan.Sort) *Seek {
	if s := splitCorrelatedSort(sort); s != nil && len(s.Keys)+len(s.From)+len(s.Until) > 0 {
		return s
	}
	return nil
}

// splitCorrelatedSort turns the Sort of a subquery into a Seek, if only the subquery's filters refer to the outer row. It returns nil for
// any other Sort.
func splitCorrelatedSort(sort *plan.Sort) *Seek {
	s := &Seek{Outputs: plan.Identity(sort), Order: slices.Clone(sort.Keys)}
	in := sort.Input
	if p, ok := in.(*plan.Project); ok {
		s.Outputs, in = p.Exprs, p.Input
		for i := range s.Order {
			s.Order[i].Expr = substituteProjection(s.Order[i].Expr, p)
		}
	}
	var conds []expr.Expr
	if s.Rows, conds = liftCorrelated(in); len(conds) == 0 || plan.Outer(s.Rows) || callsVolatile(sort) || locks(sort) {
		return nil
	}
	for _, c := range conds {
		if !s.narrowBy(c) {
			s.Rest = append(s.Rest, c)
		}
	}
	if slices.ContainsFunc(plan.SortExprs(s.Order), readsOutside) {
		return nil
	}
	if len(s.From)+len(s.Until) > 0 {
		s.Rows = addFilter(s.Rows, []expr.Expr{expr.IsNotNull(s.Order[0].Expr)})
	}
	return s
}

func readsOutside(e expr.Expr) bool { return plan.Outer(&plan.Values{Rows: [][]expr.Expr{{e}}}) }

// narrowBy adds a condition to the Seek as a key or a bound, and reports whether the condition has either form.
func (s *Seek) narrowBy(cond expr.Expr) bool {
	call := expr.CallOf(cond, "=", "<", "<=", ">", ">=")
	if call == nil || expr.HasSubquery(cond) {
		return false
	}
	own, probe := call.Args[0], call.Args[1]
	if readsOutside(own) {
		own, probe = probe, own
	}
	switch op, _ := ComparedWith(cond, s.Order[0].Expr); {
	case readsOutside(own) || !readsOnlyOutside(probe):
		return false
	case call.Func.Hashable():
		s.Keys, s.Probes = append(s.Keys, own), append(s.Probes, probe)
	case op == "" || op == "=" || !keepsOrder(own, probe):
		return false
	case (op[0] == '<') == s.Order[0].Desc: // such as ts <= $outer with ORDER BY ts DESC
		s.From = append(s.From, cond)
	default:
		s.Until = append(s.Until, cond)
	}
	return true
}
