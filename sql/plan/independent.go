package plan

import (
	"maps"
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
)

// Independent is a largest part of a lateral query that reads relations and does not depend on the left row.
type Independent struct {
	Query Node
	// Read are the columns of Query that the rest of the lateral query reads.
	Read map[int]bool
	// Only the rows of Query with Keys[i] = LeftKeys[i] matter to a left row; LeftKeys are over the left row.
	Keys, LeftKeys []expr.Expr
}

// ReplaceIndependent gives the right side of a lateral join with replace's results in the place of its independent parts. It
// fails when a WITH query depends on the left row.
func ReplaceIndependent(right Node, replace func(Independent) Node) (_ Node, ok bool) {
	s := &separator{replace: replace}
	out := s.node(right, 1, ColumnsRead(nil, identity(right)...))
	return out, !s.failed
}

// ColumnsRead adds to a copy of set the columns of their input row that expressions read, also from within subqueries.
func ColumnsRead(set map[int]bool, exprs ...expr.Expr) map[int]bool {
	out := map[int]bool{}
	maps.Copy(out, set)
	for _, e := range exprs {
		columnsOf(e, func(c *expr.Column) { out[c.Index] = true })
	}
	return out
}

type separator struct {
	replace func(Independent) Node
	failed  bool
}

// node separates a plan that sees the left row at the given depth, and of which the columns read are used.
func (s *separator) node(n Node, depth int, read map[int]bool) Node {
	if !readsRelations(n) {
		return n
	}
	if _, values := n.(*Values); values {
		return s.subqueries(n, depth)
	}
	if rest, conds := lifted(n); !Outer(rest) && !Presorted(rest) {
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
		return s.subqueries(&Filter{rest, conjunction(conds)}, depth)
	}
	inputs := slices.Clone(n.Inputs())
	for i, in := range inputs {
		switch n.(type) {
		case *With:
			s.failed = true
			return n
		case *Project, *ProjectSet, *Aggregate:
			read = ColumnsRead(nil, Exprs(n)...)
		case *Filter, *Sort, *Limit:
			read = ColumnsRead(read, Exprs(n)...)
		default:
			read = ColumnsRead(nil, identity(in)...)
		}
		inputs[i] = s.node(in, depth+level(n, i), read)
	}
	return s.subqueries(WithInputs(n, inputs), depth)
}

// subqueries separates the subqueries in an operator's expressions.
func (s *separator) subqueries(n Node, depth int) Node {
	return MapExprs(n, func(e expr.Expr) expr.Expr {
		return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
			sub, ok := e.(*expr.Subquery)
			if !ok {
				return e
			}
			c, query := *sub, sub.Plan.(Node)
			read := ColumnsRead(nil, identity(query)...)
			if reaches(query, 1) {
				c.Plan = s.node(query, depth+1, read)
			} else { // conditions are lifted for the next level only, so the unused one is taken away meanwhile
				c.Plan = raiseLevel(s.node(dropLevel(query), depth, read), 1)
			}
			return &c
		})
	})
}

func (p *Independent) findKeys(conds []expr.Expr) {
	for _, c := range conds {
		call, ok := c.(*expr.Call)
		if !ok || !call.Func.Hashable() || hasSubquery(c) {
			continue
		}
		for side := range 2 {
			if own, left := call.Args[side], call.Args[1-side]; !exprReaches(own) && outsideOnly(left) {
				p.Keys, p.LeftKeys = append(p.Keys, own), append(p.LeftKeys, lowered(left))
			}
		}
	}
}

// Presorted reports whether a plan's rows come in the order of a sort, which a circuit's wire does not keep.
func Presorted(n Node) bool {
	switch n.(type) {
	case *Sort:
		return true
	case *Project, *ProjectSet, *Filter, *Limit, *Distinct:
		return Presorted(n.Inputs()[0])
	}
	return false
}

func readsRelations(n Node) (found bool) {
	eachNode(n, func(n Node) {
		switch n.(type) {
		case *Scan, *CTEScan:
			found = true
		}
	})
	return found
}
