package optimize

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// joinExistenceTests turns conditions EXISTS, NOT EXISTS and IN (subquery) of a filter into joins that keep each left row at most
// once.
func joinExistenceTests(n plan.Node) plan.Node {
	f, ok := n.(*plan.Filter)
	if !ok || isPointRead(f) {
		return n
	}
	var rest []expr.Expr
	var joins []*plan.Join
	for _, c := range expr.Conjuncts(f.Cond) {
		if j := joinExistenceTest(c, f); j != nil {
			joins = append(joins, j)
		} else {
			rest = append(rest, c)
		}
	}
	if len(joins) == 0 {
		return n
	}
	out := addFilter(f.Input, rest)
	for _, j := range joins {
		j.Left, j.Cols = out, out.Columns()
		out = j
	}
	return out
}

// isPointRead reports whether a filter finds at most one row of a table by its primary key: a subquery that runs once is
// cheaper than a join.
func isPointRead(f *plan.Filter) bool { return classifyAccess(f) == byKey }

// reached is the access path of a scan. A greater value finds the rows more directly.
type reached uint8

const (
	byScan   reached = iota
	byPrefix         // equality on the first column of the primary key or of an index
	byIndex          // equality on all columns of an index
	byKey            // equality on the whole primary key
)

// classifyAccess reports how the rows of a filtered scan are found.
func classifyAccess(n plan.Node) reached {
	f, ok := n.(*plan.Filter)
	if !ok {
		return byScan
	}
	s, ok := f.Input.(*plan.Scan)
	if !ok || !isStoredByKey(s.Relation) {
		return byScan
	}
	fixed := map[int]bool{}
	for _, c := range expr.Conjuncts(f.Cond) {
		call, ok := c.(*expr.Call)
		if !ok || call.Func.Name != "=" || len(call.Args) != 2 {
			continue
		}
		for side := range 2 {
			if col, ok := call.Args[side].(*expr.Column); ok && col.Depth == 0 && isFixedValue(call.Args[1-side]) {
				fixed[col.Index] = true
			}
		}
	}
	all := func(columns []int) bool {
		return !slices.ContainsFunc(columns, func(k int) bool { return !fixed[k] })
	}
	best := byScan
	if all(s.Relation.Key) {
		return byKey
	}
	if fixed[s.Relation.Key[0]] {
		best = byPrefix
	}
	for _, x := range s.Relation.Indexes {
		if x.Where != 0 || !x.Stored() {
			continue
		}
		switch {
		case all(x.Columns):
			best = byIndex
		case fixed[x.Columns[0]]:
			best = max(best, byPrefix)
		}
	}
	return best
}

// isStoredByKey reports whether a relation's rows are stored in the order of its key. Those of an append-only view are not.
func isStoredByKey(rel *catalog.Relation) bool {
	isTableOrView := rel.Kind == catalog.Table || rel.Kind == catalog.MaterializedView
	return isTableOrView && rel.Keyed() && !rel.OnlyAdds()
}

// joinExistenceTest makes the join of a condition of a filter; nil when the condition has another form.
func joinExistenceTest(c expr.Expr, f *plan.Filter) *plan.Join {
	width := len(f.Input.Columns())
	kind := plan.Semi
	if not, ok := c.(*expr.Not); ok {
		kind, c = plan.Anti, not.Arg
	}
	s, ok := c.(*expr.Subquery)
	if !ok || plan.Volatile(s) || locks(s.Plan.(plan.Node)) {
		return nil
	}
	switch s.Kind {
	case expr.Exists:
		return joinExists(s.Plan.(plan.Node), kind, width)
	case expr.AnyOf:
		if kind == plan.Semi || isNullSafe(s, f) {
			return joinIn(s, kind, width)
		}
	}
	return nil
}

// joinExists returns the semi or anti join for a correlated EXISTS, or nil. The caller sets its left side, which has width columns.
func joinExists(n plan.Node, kind plan.JoinKind, width int) *plan.Join {
	for { // skip the operators that do not change whether the subquery has a row
		switch x := n.(type) {
		case *plan.Project:
			n = x.Input
			continue
		case *plan.Sort:
			n = x.Input
			continue
		case *plan.Distinct:
			n = x.Input
			continue
		case *plan.Limit:
			if count, ok := x.Count.(*expr.Const); ok && x.Offset == nil && !count.Value.IsNull() && count.Value.Int() > 0 {
				n = x.Input
				continue
			}
		}
		break
	}
	right, conds, ok := detach(n)
	if !ok || len(conds) == 0 {
		return nil
	}
	return &plan.Join{Kind: kind, Right: right, Cond: expr.Conjunction(rewriteOverJoinedRow(conds, width))}
}

// isNullSafe reports whether NOT IN is never NULL: neither its left side nor the subquery has NULLs.
func isNullSafe(s *expr.Subquery, f *plan.Filter) bool {
	for i, l := range s.Left {
		if !isExprNotNull(l, f) || !isColumnNotNull(s.Plan.(plan.Node), i) {
			return false
		}
	}
	return true
}

// joinIn returns the semi or anti join for IN (subquery), or nil. The caller sets its left side, which has width columns.
func joinIn(s *expr.Subquery, kind plan.JoinKind, width int) *plan.Join {
	if slices.ContainsFunc(s.Ops, func(f *expr.Func) bool { return f.Name != "=" }) {
		return nil
	}
	n := s.Plan.(plan.Node)
	values := plan.Identity(n)
	var right plan.Node
	var conds []expr.Expr
	if !plan.Reaches(n, 1) {
		right = plan.DropLevel(n)
	} else {
		for {
			p, ok := n.(*plan.Project)
			if !ok || slices.ContainsFunc(p.Exprs, expr.HasSubquery) {
				break
			}
			values, n = substituteColumns(values, p.Exprs), p.Input
		}
		var ok bool
		if right, conds, ok = detach(n); !ok {
			return nil
		}
	}
	conds = rewriteOverJoinedRow(conds, width)
	for i, v := range rewriteOverJoinedRow(values, width) {
		conds = append(conds, &expr.Call{Func: s.Ops[i], Args: []expr.Expr{s.Left[i], v}, Typ: row.T(row.Bool)})
	}
	return &plan.Join{Kind: kind, Right: right, Cond: expr.Conjunction(conds)}
}

// detach removes the conditions that depend on the surrounding row from a subquery. ok is false if the rest of the
// subquery still depends on that row.
func detach(n plan.Node) (rest plan.Node, conds []expr.Expr, ok bool) {
	rest, conds = liftCorrelated(n)
	if plan.Reaches(rest, 1) {
		return nil, nil, false
	}
	return plan.DropLevel(rest), conds, true
}

// liftCorrelated removes the conditions that depend on the surrounding row from filters. It also looks below joins and
// projections, where the conditions can be computed above those operators.
func liftCorrelated(n plan.Node) (rest plan.Node, conds []expr.Expr) {
	switch n := n.(type) {
	case *plan.Filter:
		rest, conds = liftCorrelated(n.Input)
		outside, own := split(expr.Conjuncts(n.Cond), readsSurroundingRow)
		return addFilter(rest, own), append(conds, outside...)
	case *plan.Join:
		if !n.Lateral && n.Kind != plan.Right && n.Kind != plan.Full {
			return liftAboveJoin(n)
		}
	case *plan.Project:
		if in, conds := liftCorrelated(n.Input); len(conds) > 0 {
			if up, ok := liftAboveProject(conds, n.Exprs); ok {
				p := *n
				p.Input = in
				return &p, up
			}
		}
	}
	return n, nil
}

func liftAboveJoin(n *plan.Join) (plan.Node, []expr.Expr) {
	j := *n
	left, conds := liftCorrelated(n.Left)
	j.Left = left
	if n.Kind != plan.Inner {
		return &j, conds
	}
	right, more := liftCorrelated(n.Right)
	j.Right = right
	width := len(left.Columns())
	for _, c := range more {
		conds = append(conds, plan.Shift(c, width))
	}
	outside, own := split(n.Conditions(), readsSurroundingRow)
	j.LeftKeys, j.RightKeys, j.Eq, j.Cond = nil, nil, nil, nil
	setKeys(&j, own)
	return &j, append(conds, outside...)
}

// liftAboveProject rewrites conditions over a projection's input into conditions over the projection's output.
func liftAboveProject(conds, exprs []expr.Expr) (up []expr.Expr, ok bool) {
	ok = true
	for _, c := range conds {
		up = append(up, plan.Substitute(c, func(c *expr.Column) expr.Expr {
			at := slices.IndexFunc(exprs, func(e expr.Expr) bool {
				x, plain := e.(*expr.Column)
				return plain && x.Depth == 0 && x.Index == c.Index
			})
			if at < 0 {
				ok = false
				return c
			}
			c.Index = at
			return c
		}))
	}
	return up, ok
}

// readsSurroundingRow reports whether an expression reads the row around its own query.
func readsSurroundingRow(e expr.Expr) bool {
	found := false
	plan.WalkExpr(e, 0, func(e expr.Expr, depth int) {
		c, ok := e.(*expr.Column)
		found = found || ok && c.Depth == depth+1
	})
	return found
}

// rewriteOverJoinedRow rewrites a subquery's expressions, which read the subquery's row and the surrounding row, into expressions
// over the join of the two rows. The surrounding row has width columns.
func rewriteOverJoinedRow(list []expr.Expr, width int) []expr.Expr {
	out := make([]expr.Expr, len(list))
	for i, e := range list {
		out[i] = plan.RewriteDeep(e, func(e expr.Expr, depth int) expr.Expr {
			c, ok := e.(*expr.Column)
			if !ok || c.Depth < depth {
				return e
			}
			r := *c
			if c.Depth == depth {
				r.Index += width
			} else {
				r.Depth--
			}
			return &r
		})
	}
	return out
}

// isColumnNotNull reports whether a column of a plan is never NULL.
func isColumnNotNull(n plan.Node, i int) bool {
	switch n := n.(type) {
	case *plan.Scan:
		return n.Relation.Columns[i].NotNull
	case *plan.Filter:
		return isColumnNotNull(n.Input, i) || slices.ContainsFunc(expr.Conjuncts(n.Cond), func(c expr.Expr) bool {
			return rejectsNull(c, func(column int) bool { return column == i })
		})
	case *plan.Project:
		return isExprNotNull(n.Exprs[i], n.Input)
	case *plan.Sort:
		return isColumnNotNull(n.Input, i)
	case *plan.Limit:
		return isColumnNotNull(n.Input, i)
	case *plan.Distinct:
		return isColumnNotNull(n.Input, i)
	case *plan.Aggregate:
		return n.Sets == nil && i < len(n.Groups) && isExprNotNull(n.Groups[i], n.Input)
	case *plan.Join:
		width := len(n.Left.Columns())
		if i < width {
			return n.Kind != plan.Right && n.Kind != plan.Full && isColumnNotNull(n.Left, i)
		}
		alwaysHasRightRow := n.Kind == plan.Inner || n.Kind == plan.Right
		return alwaysHasRightRow && !n.Lateral && isColumnNotNull(n.Right, i-width)
	}
	return false
}

// isExprNotNull reports whether an expression over a plan's columns is never NULL.
func isExprNotNull(e expr.Expr, n plan.Node) bool {
	switch e := e.(type) {
	case *expr.Column:
		return e.Depth == 0 && isColumnNotNull(n, e.Index)
	case *expr.Const:
		return !e.Value.IsNull()
	}
	return false
}
