package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
)

// maxSets is PostgreSQL's limit of grouping sets.
const maxSets = 4096

// groupSets checks the list of GROUP BY, and adds its expressions to g.groups. A grouping set is a list of indexes into g.groups, and the
// result is the product of the sets of each item. plain says that the query has ordinary groups, and no grouping sets.
func (q *selection) groupSets(g *grouping) (sets [][]int, plain bool, err error) {
	sets, plain = [][]int{{}}, true
	for _, n := range q.sel.GroupClause {
		plain = plain && n.GetGroupingSet() == nil
		of, err := q.groupItem(g, n)
		if err != nil {
			return nil, false, err
		}
		if len(sets)*len(of) > maxSets {
			return nil, false, errs.SQL(codes.StatementTooComplex, "too many grouping sets present (maximum %d)", maxSets).At(q.a.pos(parse.Location(q.sel.GroupClause[0])))
		}
		var product [][]int
		for _, a := range sets {
			for _, b := range of {
				product = append(product, union(a, b))
			}
		}
		sets = product
	}
	if q.sel.GroupDistinct {
		sets = distinctSets(sets)
	}
	if len(g.groups) == 0 && len(sets) == 1 {
		plain = true // GROUP BY ()
	}
	return sets, plain, nil
}

func union(a, b []int) []int {
	out := slices.Clone(a)
	for _, x := range b {
		if !slices.Contains(out, x) {
			out = append(out, x)
		}
	}
	return out
}

func distinctSets(sets [][]int) [][]int {
	var out [][]int
	for _, s := range sets {
		sorted := slices.Sorted(slices.Values(s))
		if !slices.ContainsFunc(out, func(have []int) bool { return slices.Equal(slices.Sorted(slices.Values(have)), sorted) }) {
			out = append(out, s)
		}
	}
	return out
}

// groupItem returns the sets of one item of GROUP BY.
func (q *selection) groupItem(g *grouping, n *pg.Node) ([][]int, error) {
	gs := n.GetGroupingSet()
	if gs == nil {
		set, err := q.groupElement(g, n)
		return [][]int{set}, err
	}
	switch gs.Kind {
	case pg.GroupingSetKind_GROUPING_SET_EMPTY:
		return [][]int{{}}, nil
	case pg.GroupingSetKind_GROUPING_SET_SETS:
		var out [][]int
		for _, c := range gs.Content {
			of, err := q.groupItem(g, c)
			if err != nil {
				return nil, err
			}
			out = append(out, of...)
		}
		return out, nil
	}
	elements := make([][]int, len(gs.Content))
	for i, c := range gs.Content {
		var err error
		if elements[i], err = q.groupElement(g, c); err != nil {
			return nil, err
		}
	}
	if gs.Kind == pg.GroupingSetKind_GROUPING_SET_CUBE {
		return q.cube(gs, elements)
	}
	var out [][]int // ROLLUP: all, then fewer and fewer
	for n := len(elements); n >= 0; n-- {
		var set []int
		for _, e := range elements[:n] {
			set = union(set, e)
		}
		out = append(out, set)
	}
	return out, nil
}

func (q *selection) cube(gs *pg.GroupingSet, elements [][]int) ([][]int, error) {
	if len(elements) > 12 {
		return nil, errs.SQL(codes.TooManyColumns, "CUBE is limited to 12 elements").At(q.a.pos(gs.Location))
	}
	var out [][]int
	for bits := 1<<len(elements) - 1; bits >= 0; bits-- {
		var set []int
		for i, e := range elements {
			if bits>>(len(elements)-1-i)&1 == 1 {
				set = union(set, e)
			}
		}
		out = append(out, set)
	}
	return out, nil
}

// groupElement returns the groups of an expression or, for (a, b), of several.
func (q *selection) groupElement(g *grouping, n *pg.Node) ([]int, error) {
	if r := n.GetRowExpr(); r != nil && r.RowFormat == pg.CoercionForm_COERCE_IMPLICIT_CAST {
		var out []int
		for _, arg := range r.Args {
			set, err := q.groupElement(g, arg)
			if err != nil {
				return nil, err
			}
			out = union(out, set)
		}
		return out, nil
	}
	if list := n.GetList(); list != nil {
		return q.groupElement(g, &pg.Node{Node: &pg.Node_RowExpr{RowExpr: &pg.RowExpr{Args: list.Items, RowFormat: pg.CoercionForm_COERCE_IMPLICIT_CAST}}})
	}
	e, target, err := q.groupExpr(n)
	if err != nil {
		return nil, err
	}
	at, second := q.groupOf(g, e, target)
	if _, constant := e.(*expr.Const); (constant || second) && target >= 0 {
		if g.constants == nil {
			g.constants = map[int]int{}
		}
		g.constants[target] = at
	}
	return []int{at}, nil
}

// groupOf returns the index of an expression in g.groups. target is the entry of the SELECT list by which GROUP BY names it, or -1. With
// grouping sets, a second entry with the same expression is a group of its own, because a set may have one without the other.
func (q *selection) groupOf(g *grouping, e expr.Expr, target int) (at int, second bool) {
	if at, ok := g.constants[target]; ok {
		return at, false
	}
	at = g.add(e)
	if target < 0 || !slices.ContainsFunc(q.sel.GroupClause, func(n *pg.Node) bool { return n.GetGroupingSet() != nil }) {
		return at, false
	}
	if first, named := g.namedBy[at]; named && first != target {
		g.groups = append(g.groups, e)
		return len(g.groups) - 1, true
	}
	if g.namedBy == nil {
		g.namedBy = map[int]int{}
	}
	g.namedBy[at] = target
	return at, false
}

// groupExpr checks an expression of GROUP BY. target is the entry of the SELECT list that it names, or -1 if the list does not have it.
func (q *selection) groupExpr(n *pg.Node) (e expr.Expr, target int, err error) {
	before := len(q.targets)
	i, err := q.find(n, "GROUP BY", inGroupBy)
	if err != nil {
		return nil, 0, err
	}
	e = q.targets[i].expr
	q.targets = q.targets[:max(before, 0)] // find may have added a junk target, which a group does not need.
	if err := hasEquality(e.Type()); err != nil {
		return nil, 0, q.a.at(parse.Location(n), err)
	}
	if i >= before {
		i = -1
	}
	return e, i, nil
}
