package optimize

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// NearestJoin is a left as-of join, which Unnest creates for circuits. Among the right rows with equal join keys, each left row gets the
// first in Order whose first sort key is at or beyond Time. Strict excludes the rows at Time. Right has no NULL in its join keys or its
// first sort key.
type NearestJoin struct {
	plan.Join
	Time   expr.Expr // over the left row
	Strict bool
	Order  []plan.SortKey // over the right row
	// Tolerance are the conditions that limit how far from Time the right row may be. They read the joined row, and are applied above the
	// join.
	Tolerance []expr.Expr
}

// firstRows is a lateral query "SELECT exprs FROM rows WHERE conds ORDER BY order LIMIT count" taken apart. after are the conditions above
// the LIMIT. The expressions may read the left row of the join, but rows does not.
type firstRows struct {
	rows                plan.Node
	exprs, conds, after []expr.Expr
	order               []plan.SortKey
	count               int64
}

// matchFirstRows takes a plan apart from the top down. ok is false if the plan does not have the form of firstRows.
func matchFirstRows(n plan.Node) (f firstRows, ok bool) {
	f.exprs = plan.Identity(n)
	for ; !plan.HasSubquery(n); n = n.Inputs()[0] {
		switch x := n.(type) {
		case *plan.Project:
			f.exprs, f.after = substituteColumns(f.exprs, x.Exprs), substituteColumns(f.after, x.Exprs)
			for i, k := range f.order {
				f.order[i].Expr = substituteProjection(k.Expr, x)
			}
			continue
		case *plan.Filter:
			if f.count == 0 {
				f.after = append(expr.Conjuncts(x.Cond), f.after...)
				continue
			}
		case *plan.Limit:
			if f.count == 0 && x.Offset == nil && findFixedCount(x) > 0 {
				f.count = findFixedCount(x)
				continue
			}
		case *plan.Sort:
			if f.count > 0 && f.order == nil {
				f.order = slices.Clone(x.Keys)
				continue
			}
		}
		break
	}
	f.rows, f.conds, ok = detach(n)
	if !ok || f.count <= 0 || slices.ContainsFunc(f.conds, expr.HasSubquery) {
		return f, false
	}
	isOrderCorrelated := slices.ContainsFunc(f.order, func(k plan.SortKey) bool { return readsSurroundingRow(k.Expr) })
	return f, !isOrderCorrelated
}

// joinFirstRows rewrites a lateral join with the first rows of a key, or with the row nearest in time. Other joins are
// returned unchanged.
func joinFirstRows(j *plan.Join) plan.Node {
	f, ok := matchFirstRows(j.Right)
	if !ok || !isInnerOrLeft(j) || plan.HasSubquery(j) {
		return j
	}
	width := len(j.Left.Columns())
	keyed := joinBeside(j.Kind, j.Left, f.rows, false)
	setKeys(keyed, rewriteOverJoinedRow(f.conds, width))
	exprs := append(plan.Identity(j.Left), rewriteOverJoinedRow(f.exprs, width)...)
	conds := append(rewriteOverJoinedRow(f.after, width), substituteColumns(expr.Conjuncts(j.Cond), exprs)...)
	var joined plan.Node
	if keyed.Cond == nil { // The subquery reads the left row only in equalities.
		keyed.Cond, conds = expr.Conjunction(conds), nil
		joined = markRightSide(keyed, f.rankRows(keyed.RightKeys))
	} else {
		nearest, tolerance := f.joinNearest(keyed)
		if nearest == nil {
			return j
		}
		joined, conds = nearest, append(tolerance, conds...)
	}
	// The last column is the marker of markRightSide. In a left join, the right columns are NULL wherever conds fail.
	conds = append([]expr.Expr{&expr.IsNull{Arg: lastColumn(joined), Negated: true}}, conds...)
	if j.Kind == plan.Inner {
		return &plan.Project{Output: j.Output, Input: addFilter(joined, conds), Exprs: exprs}
	}
	for i, e := range exprs[width:] {
		if c, plain := e.(*expr.Column); !plain || c.Index < width || len(conds) > 1 {
			exprs[width+i] = &expr.Case{Whens: []expr.When{{Cond: expr.Conjunction(conds), Then: e}}, Typ: e.Type()}
		}
	}
	return &plan.Project{Output: j.Output, Input: joined, Exprs: exprs}
}

// markRightSide replaces the right side of j. The new side has the old side's columns, followed by a marker column
// that is never NULL.
func markRightSide(j *plan.Join, right plan.Node) *plan.Join {
	j.Right = projectExpressions(right, append(plan.Identity(j.Right), makeTruthValue(true))...)
	j.Cols = slices.Concat(j.Left.Columns(), j.Right.Columns())
	return j
}

// rankRows returns a plan for the first rows of every key.
func (f *firstRows) rankRows(keys []expr.Expr) plan.Node {
	big := row.T(row.Int8)
	w := &plan.Window{Output: plan.Output{Cols: append(slices.Clone(f.rows.Columns()), plan.Column{Type: big})}, Input: f.rows,
		Calls: []plan.WindowCall{{Func: expr.Lookup("row_number"), PartitionBy: keys, OrderBy: f.order, Frame: plan.Frame{End: plan.Bound{Kind: plan.CurrentRow}}, Typ: big}}}
	count := &expr.Const{Value: row.NewInt(f.count), Typ: big}
	return &plan.Filter{Input: w, Cond: &expr.Call{Func: expr.Lookup("<=", row.Int8, row.Int8), Args: []expr.Expr{lastColumn(w), count}, Typ: row.T(row.Bool)}}
}

// joinNearest makes the as-of join of a join whose condition only bounds the first sort key, or gives nil. One bound says where
// the search starts. Bounds at the far end are a tolerance: if the nearest row fails them all rows do, so they are checked afterwards.
func (f *firstRows) joinNearest(j *plan.Join) (_ *NearestJoin, tolerance []expr.Expr) {
	if f.count != 1 || len(f.order) == 0 {
		return nil, nil
	}
	width, first := len(j.Left.Columns()), f.order[0]
	out := &NearestJoin{Order: f.order}
	for _, c := range expr.Conjuncts(j.Cond) {
		name, bound := ComparedWith(c, plan.Shift(first.Expr, width))
		switch {
		case bound == nil || name == "=" || findSides(bound, width) != leftSided || !keepsOrder(first.Expr, bound):
			return nil, nil
		case (name[0] == '<') != first.Desc: // a bound at the far end
			tolerance = append(tolerance, c)
		case out.Time != nil || bound.Type().OID != first.Expr.Type().OID:
			return nil, nil
		default:
			out.Time, out.Strict = bound, name == "<" || name == ">"
		}
	}
	if out.Time == nil {
		return nil, nil
	}
	var known []expr.Expr
	for _, e := range append([]expr.Expr{first.Expr}, j.RightKeys...) {
		known = append(known, &expr.IsNull{Arg: e, Negated: true})
	}
	out.Join = *markRightSide(j, addFilter(f.rows, known))
	out.Kind, out.Cond, out.Tolerance = plan.Left, nil, slices.Clone(tolerance)
	return out, tolerance
}

// keepsOrder reports whether a comparison with bound splits the sorted values of key into two ranges. Where daylight saving time
// begins, a later local time can be an earlier instant.
func keepsOrder(key, bound expr.Expr) bool {
	return key.Type().OID != row.Timestamp || bound.Type().OID != row.TimestampTZ
}

// ComparedWith reads a condition as "e operator other", for =, <, <=, > and >=; other is nil when it has another form.
func ComparedWith(cond, e expr.Expr) (operator string, other expr.Expr) {
	c, ok := cond.(*expr.Call)
	if !ok {
		return "", nil
	}
	mirrored, ok := map[string]string{"=": "=", "<": ">", "<=": ">=", ">": "<", ">=": "<="}[c.Func.Name]
	switch {
	case ok && expr.Equal(c.Args[0], e):
		return c.Func.Name, c.Args[1]
	case ok && expr.Equal(c.Args[1], e):
		return mirrored, c.Args[0]
	}
	return "", nil
}
