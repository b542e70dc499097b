package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// with checks a WITH clause; its bindings are in scope.ctes of the scope returned, whose outer is outer.
func (a *analyzer) with(w *pg.WithClause, outer *scope) ([]*plan.Binding, *scope, error) {
	if outer == nil {
		outer = a.base
	}
	if w == nil {
		return nil, outer, nil
	}
	s := &scope{outer: outer, namesOnly: true}
	var ctes []*pg.CommonTableExpr
	for _, n := range w.Ctes {
		c := n.GetCommonTableExpr()
		for _, other := range ctes {
			if other.Ctename == c.Ctename {
				return nil, nil, errs.SQL(codes.DuplicateAlias, "WITH query name %q specified more than once", c.Ctename).At(a.pos(c.Location))
			}
		}
		ctes = append(ctes, c)
	}
	var recursive []bool
	if w.Recursive {
		var err error
		if ctes, recursive, err = a.dependencyOrder(ctes); err != nil {
			return nil, nil, err
		}
	}
	for i, c := range ctes {
		if !w.Recursive {
			s.later = ctes[i:]
		}
		if c.SearchClause != nil || c.CycleClause != nil {
			return nil, nil, errs.SQL(codes.FeatureNotSupported, "SEARCH and CYCLE are not supported").At(a.pos(c.Location))
		}
		var b *plan.Binding
		var err error
		if recursive != nil && recursive[i] {
			b, err = a.recursive(c, s)
		} else {
			b, err = a.binding(c, s)
		}
		if err != nil {
			return nil, nil, err
		}
		s.ctes = append(s.ctes[:len(s.ctes):len(s.ctes)], b)
	}
	s.later = nil
	return s.ctes, s, nil
}

// binding checks one common table expression that does not refer to itself.
func (a *analyzer) binding(c *pg.CommonTableExpr, s *scope) (*plan.Binding, error) {
	b := &plan.Binding{Name: c.Ctename, Materialized: c.Ctematerialized == pg.CTEMaterialize_CTEMaterializeAlways}
	if sel := c.Ctequery.GetSelectStmt(); sel != nil {
		n, err := a.query(sel, &scope{outer: s.outer, namesOnly: true, ctes: s.ctes, later: s.later}, nil)
		if err != nil {
			return nil, err
		}
		b.Query, b.Cols = n, slices.Clone(n.Columns())
		return b, a.nameColumns(b, c)
	}
	if s.outer != nil {
		return nil, errs.SQL(codes.FeatureNotSupported, "WITH clause containing a data-modifying statement must be at the top level").At(a.pos(c.Location))
	}
	if c.Ctequery.GetMergeStmt() != nil {
		return nil, errs.SQL(codes.FeatureNotSupported, "MERGE not supported in WITH query").At(a.pos(c.Location))
	}
	base := a.base
	a.base = &scope{outer: base, namesOnly: true, ctes: s.ctes, later: s.later}
	st, err := a.statement(c.Ctequery)
	a.base = base
	if err != nil {
		return nil, err
	}
	b.Modify = st
	switch st := st.(type) {
	case *plan.Insert:
		exprs := st.Returning
		if c := st.Conflict; c != nil {
			exprs = slices.Concat(exprs, setExprs(c.Set), expr.Conjuncts(c.Where))
		}
		st.With = lent(st.With, st.Source, exprs, s.ctes)
		b.Cols = st.ReturningCols
	case *plan.Update:
		st.With = lent(st.With, st.Source, append(setExprs(st.Set), st.Returning...), s.ctes)
		b.Cols = st.ReturningCols
	case *plan.Delete:
		st.With = lent(st.With, st.Source, st.Returning, s.ctes)
		b.Cols = st.ReturningCols
	}
	b.Cols = slices.Clone(b.Cols)
	return b, a.nameColumns(b, c)
}

func setExprs(set []plan.SetColumn) (list []expr.Expr) {
	for _, s := range set {
		list = append(list, s.Expr)
	}
	return list
}

// lent returns the WITH queries of a data-modifying statement inside a WITH: its own, preceded by the queries of the enclosing WITH that it
// reads. The statement runs by itself, so it needs those in its own list.
func lent(own []*plan.Binding, source plan.Node, exprs []expr.Expr, around []*plan.Binding) []*plan.Binding {
	source = &plan.Project{Input: source, Exprs: exprs} // This lets CountReads search the expressions too.
	var reads []*plan.Binding
	for i := len(around) - 1; i >= 0; i-- {
		b := around[i]
		count := plan.CountReads(source, b)
		for _, later := range slices.Concat(own, reads) {
			count += plan.CountReads(later.Query, b) + plan.CountReads(later.Recursive, b)
		}
		if count == 0 {
			continue
		}
		// All readers of an unrepeatable query must get the same rows, so it runs once and by itself, like a data-modifying statement.
		if b.Query != nil && b.Recursive == nil && unrepeatable(b.Query) {
			q := b.Query
			if needs := lent(nil, q, nil, around[:i]); len(needs) > 0 {
				q = &plan.With{Bindings: needs, Body: q}
			}
			b.Query, b.Modify = nil, &plan.Select{Query: q}
		}
		if b.Modify != nil {
			continue // it has run by then, and its rows are at hand
		}
		reads = append([]*plan.Binding{b}, reads...)
	}
	return append(reads, own...)
}

// unrepeatable reports whether a query locks rows or calls a volatile function.
func unrepeatable(n plan.Node) (found bool) {
	plan.EachNode(n, func(n plan.Node) {
		scan, isScan := n.(*plan.Scan)
		_, isLockRows := n.(*plan.LockRows)
		locks := isLockRows || isScan && scan.Lock != plan.NoLock
		found = found || locks || slices.ContainsFunc(plan.Exprs(n), plan.Volatile)
	})
	return found
}

// nameColumns applies the column list of a common table expression.
func (a *analyzer) nameColumns(b *plan.Binding, c *pg.CommonTableExpr) error {
	if len(c.Aliascolnames) > len(b.Cols) {
		return errs.SQL(codes.InvalidColumnReference, "WITH query %q has %d columns available but %d columns specified", b.Name, len(b.Cols), len(c.Aliascolnames)).
			At(a.pos(c.Location))
	}
	for i, n := range c.Aliascolnames {
		b.Cols[i].Name = n.GetString_().Sval
	}
	return nil
}

// reading finds the common table expression that a name in FROM means; nil when it means none.
func (a *analyzer) reading(s *scope, rv *pg.RangeVar) (*plan.Binding, error) {
	if s == nil {
		s = a.base
	}
	b := lookupBinding(s, rv.Relname)
	if b != nil && b.Modify != nil && len(b.Cols) == 0 {
		return nil, errs.SQL(codes.FeatureNotSupported, "WITH query %q does not have a RETURNING clause", b.Name).At(a.pos(rv.Location))
	}
	return b, nil
}

// lookupBinding finds the innermost common table expression of a name.
func lookupBinding(s *scope, name string) *plan.Binding {
	for at := s; at != nil; at = at.outer {
		for i := len(at.ctes) - 1; i >= 0; i-- {
			if at.ctes[i].Name == name {
				return at.ctes[i]
			}
		}
	}
	return nil
}

// laterHint says that a missing relation is a common table expression further on.
func (a *analyzer) laterHint(s *scope, rv *pg.RangeVar, err error) error {
	e, ok := err.(*errs.Error)
	if !ok || rv.Schemaname != "" {
		return err
	}
	for at := s; at != nil; at = at.outer {
		for _, c := range at.later {
			if c.Ctename == rv.Relname {
				return e.WithDetail("There is a WITH item named %q, but it cannot be referenced from this part of the query.", rv.Relname).
					WithHint("Use WITH RECURSIVE, or re-order the WITH items to remove forward references.")
			}
		}
	}
	return err
}

// recursive checks a query that refers to itself: a term without and one with that reference, under UNION.
func (a *analyzer) recursive(c *pg.CommonTableExpr, s *scope) (*plan.Binding, error) {
	sel := c.Ctequery.GetSelectStmt()
	if sel == nil {
		return nil, errs.SQL(codes.InvalidRecursion, "recursive query %q must not contain data-modifying statements", c.Ctename).At(a.pos(c.Location))
	}
	if sel.Op != pg.SetOperation_SETOP_UNION {
		return nil, errs.SQL(codes.InvalidRecursion, "recursive query %q does not have the form non-recursive-term UNION [ALL] recursive-term", c.Ctename).
			At(a.pos(c.Location))
	}
	if err := a.noRecursionLimits(sel); err != nil {
		return nil, err
	}
	if err := a.recursiveForm(c, sel); err != nil {
		return nil, err
	}
	inner := &scope{outer: s.outer, namesOnly: true, ctes: s.ctes}
	own, inner, err := a.with(sel.WithClause, inner)
	if err != nil {
		return nil, err
	}
	around := func(n plan.Node) plan.Node {
		if len(own) == 0 {
			return n
		}
		return &plan.With{Bindings: own, Body: n}
	}
	b := &plan.Binding{Name: c.Ctename, UnionAll: sel.All}
	first, err := a.query(sel.Larg, inner, nil)
	if err != nil {
		return nil, err
	}
	b.Query, b.Cols = around(first), slices.Clone(first.Columns())
	for i := range b.Cols {
		b.Cols[i].Relation, b.Cols[i].Attribute = 0, 0
	}
	if err := a.nameColumns(b, c); err != nil {
		return nil, err
	}
	working := &scope{outer: inner, namesOnly: true, ctes: []*plan.Binding{b}}
	a.working = append(a.working, b)
	right, err := a.outputs(sel.Rarg, working, nil)
	a.working = a.working[:len(a.working)-1]
	if err != nil {
		return nil, err
	}
	n, err := a.recursiveTerm(b, sel, right)
	if err != nil {
		return nil, err
	}
	b.Recursive = around(n)
	return b, nil
}

// recursiveTerm gives the recursive term the types of the first one.
func (a *analyzer) recursiveTerm(b *plan.Binding, sel *pg.SelectStmt, right *outputs) (plan.Node, error) {
	if len(right.exprs) != len(b.Cols) {
		return nil, errs.SQL(codes.Syntax, "each UNION query must have the same number of columns").At(a.pos(right.location(0)))
	}
	for i, c := range b.Cols {
		first := a.withCollation(&expr.Column{Index: i, Typ: c.Type}, c.Collation)
		es, t, err := a.common([]expr.Expr{first, right.exprs[i]}, []int32{-1, right.location(i)}, "UNION")
		if err != nil {
			return nil, err
		}
		if t.OID != c.Type.OID {
			return nil, errs.SQL(codes.DatatypeMismatch, "recursive query %q column %d has type %s in non-recursive term but type %s overall",
				b.Name, i+1, c.Type, t).WithHint("Cast the output of the non-recursive term to the correct type.").At(a.pos(firstLocation(sel.Larg, i)))
		}
		if !sel.All {
			if err := hasEquality(t); err != nil {
				return nil, err
			}
		}
		overall, err := a.commonCollation(es, !sel.All, right.location(i))
		if err != nil {
			return nil, err
		}
		if overall != c.Collation && !a.stored() {
			return nil, errs.SQL(codes.CollationMismatch, "recursive query %q column %d has collation %q in non-recursive term but collation %q overall",
				b.Name, i+1, a.collationName(c.Collation), a.collationName(overall)).WithHint("Use the COLLATE clause to set the collation of the non-recursive term.").
				At(a.pos(firstLocation(sel.Larg, i)))
		}
		if c.Type.HoldsRecords() && !untyped(right.exprs[i]) {
			es[1] = withFieldsOf(right.exprs[i], c.Type)
		}
		right.take(i, es[1])
	}
	return right.finish()
}

// firstLocation is where output i of a query stands.
func firstLocation(sel *pg.SelectStmt, i int) int32 {
	for sel.Larg != nil {
		sel = sel.Larg
	}
	if i < len(sel.TargetList) {
		return parse.Location(sel.TargetList[i].GetResTarget().Val)
	}
	return -1
}

func (a *analyzer) noRecursionLimits(sel *pg.SelectStmt) error {
	what := ""
	var at *pg.Node
	switch {
	case len(sel.SortClause) > 0:
		what, at = "ORDER BY", sel.SortClause[0].GetSortBy().GetNode()
	case sel.LimitOffset != nil:
		what, at = "OFFSET", sel.LimitOffset
	case sel.LimitCount != nil:
		what, at = "LIMIT", sel.LimitCount
	case len(sel.LockingClause) > 0:
		what, at = "FOR UPDATE/SHARE", sel.LockingClause[0]
	default:
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "%s in a recursive query is not implemented", what).At(a.pos(parse.Location(at)))
}
