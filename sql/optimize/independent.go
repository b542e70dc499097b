package optimize

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// Independent is a largest part of a lateral query that reads relations and does not depend on the left row.
type Independent struct {
	Query plan.Node
	// Read are the columns of Query that the rest of the lateral query reads.
	Read map[int]bool
	// Only the rows of Query with Keys[i] = LeftKeys[i] matter to a left row; LeftKeys are over the left row.
	Keys, LeftKeys []expr.Expr
}

// ReplaceIndependent returns the right side of a lateral join with replace's results in the place of its independent parts. It
// fails when a WITH query depends on the left row.
func ReplaceIndependent(right plan.Node, replace func(Independent) plan.Node) (_ plan.Node, ok bool) {
	s := &separator{replace: replace}
	out := s.separateNode(right, 1, ColumnsRead(nil, plan.Identity(right)...))
	return out, !s.failed
}

// ColumnsRead adds to a copy of set the columns of their input row that expressions read, also from within subqueries.
func ColumnsRead(set map[int]bool, exprs ...expr.Expr) map[int]bool {
	out := map[int]bool{}
	maps.Copy(out, set)
	for _, e := range exprs {
		plan.EachColumn(e, func(c *expr.Column) { out[c.Index] = true })
	}
	return out
}

type separator struct {
	replace func(Independent) plan.Node
	failed  bool
}

// separateNode replaces the parts of n that do not depend on the lateral join's left row. depth is the Column.Depth by which n refers to
// that row, and read has the columns of n that the operators above it use.
func (s *separator) separateNode(n plan.Node, depth int, read map[int]bool) plan.Node {
	if !readsRelations(n) {
		return n
	}
	if _, values := n.(*plan.Values); values {
		return s.separateSubqueries(n, depth)
	}
	if rest, conds := liftCorrelated(n); !plan.Outer(rest) && !Presorted(rest) {
		if readsRelations(rest) {
			part := Independent{Query: rest, Read: ColumnsRead(read, conds...)}
			if depth == 1 {
				part.findKeys(conds)
			}
			rest = s.replace(part)
		}
		if len(conds) == 0 {
			return rest
		}
		return s.separateSubqueries(&plan.Filter{Input: rest, Cond: expr.Conjunction(conds)}, depth)
	}
	inputs := slices.Clone(n.Inputs())
	for i, in := range inputs {
		switch n.(type) {
		case *plan.With:
			s.failed = true
			return n
		case *plan.Project, *plan.ProjectSet, *plan.Aggregate:
			read = ColumnsRead(nil, plan.Exprs(n)...)
		case *plan.Filter, *plan.Sort, *plan.Limit:
			read = ColumnsRead(read, plan.Exprs(n)...)
		default:
			read = ColumnsRead(nil, plan.Identity(in)...)
		}
		inputs[i] = s.separateNode(in, depth+plan.InputLevel(n, i), read)
	}
	return s.separateSubqueries(n.WithInputs(inputs), depth)
}

// separateSubqueries separates the subqueries in an operator's expressions.
func (s *separator) separateSubqueries(n plan.Node, depth int) plan.Node {
	return n.MapExprs(func(e expr.Expr) expr.Expr {
		return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
			sub, ok := e.(*expr.Subquery)
			if !ok {
				return e
			}
			c, query := *sub, sub.Plan.(plan.Node)
			read := ColumnsRead(nil, plan.Identity(query)...)
			if plan.Reaches(query, 1) {
				c.Plan = s.separateNode(query, depth+1, read)
			} else { // conditions can be lifted by one query level only, so the unused level is removed meanwhile
				c.Plan = raiseLevel(s.separateNode(plan.DropLevel(query), depth, read), 1)
			}
			return &c
		})
	})
}

func (p *Independent) findKeys(conds []expr.Expr) {
	for _, c := range conds {
		call, ok := c.(*expr.Call)
		if !ok || !call.Func.Hashable() || expr.HasSubquery(c) {
			continue
		}
		for side := range 2 {
			if own, left := call.Args[side], call.Args[1-side]; !readsSurroundingRow(own) && readsOnlyOutside(left) {
				p.Keys, p.LeftKeys = append(p.Keys, own), append(p.LeftKeys, plan.Lower(left))
			}
		}
	}
}

// Presorted reports whether a plan's rows come in the order of a sort. A circuit loses that order between two operators.
func Presorted(n plan.Node) bool {
	switch n.(type) {
	case *plan.Sort:
		return true
	case *plan.Project, *plan.ProjectSet, *plan.Filter, *plan.Limit, *plan.Distinct:
		return Presorted(n.Inputs()[0])
	}
	return false
}

func readsRelations(n plan.Node) (found bool) {
	plan.EachNode(n, func(n plan.Node) {
		switch n.(type) {
		case *plan.Scan, *plan.CTEScan:
			found = true
		}
	})
	return found
}
