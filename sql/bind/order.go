package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind/outputname"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// ordering is one key of ORDER BY. target is its index among the targets: the entries of the SELECT list, followed by junk targets, which
// the query computes but does not return.
type ordering struct {
	target int
	key    plan.SortKey // its Expr is not used
	loc    int32
	// collation orders the target's texts.
	collation string
}

// orderBy finds the targets that ORDER BY names, or adds junk.
func (q *selection) orderBy() error {
	for _, n := range q.sel.SortClause {
		by := n.GetSortBy()
		i, err := q.find(by.Node, "ORDER BY", inOrderBy)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(q.order, func(o ordering) bool { return o.target == i }) {
			continue
		}
		key, err := q.a.sortKey(by, q.written)
		if err != nil {
			return err
		}
		collation := q.a.collationOf(q.written).name
		q.order = append(q.order, ordering{i, key, parse.Location(by.Node), collation})
	}
	return nil
}

// find returns the target that an expression of ORDER BY, GROUP BY or DISTINCT ON means: by output name, by number (the
// rules of SQL92), or as an expression, which is added when it is not in the list. Its type is settled.
func (q *selection) find(n *pg.Node, clause string, in place) (int, error) {
	q.written = nil
	i, err := q.named(n, clause, in)
	if err != nil {
		return 0, err
	}
	if i < 0 {
		if i, err = q.numbered(n, clause); err != nil {
			return 0, err
		}
	}
	if i < 0 {
		if i, err = q.expression(n, in); err != nil {
			return 0, err
		}
	} else if in == inGroupBy {
		if err := q.plain(i, n); err != nil {
			return 0, err
		}
	}
	t := &q.targets[i]
	t.expr = q.a.settle(t.expr)
	t.col.Type = t.expr.Type()
	if q.written == nil || untyped(q.written) {
		q.written = t.expr
	}
	_, err = q.a.keyCollation(q.written, parse.Location(n))
	return i, err
}

// named finds a target by its output name; -1: the node is no such name.
func (q *selection) named(n *pg.Node, clause string, in place) (int, error) {
	ref := n.GetColumnRef()
	if ref == nil || len(ref.Fields) != 1 || ref.Fields[0].GetString_() == nil {
		return -1, nil
	}
	name := ref.Fields[0].GetString_().Sval
	if in == inGroupBy {
		// A column of FROM goes before an output name.
		for _, it := range q.s.items {
			if it.hidden {
				continue
			}
			if c, _ := it.find(name); c != nil && !c.yields {
				return -1, nil
			}
		}
	}
	found := -1
	for i, t := range q.targets {
		if t.junk || t.col.Name != name {
			continue
		}
		if found >= 0 && !expr.Equal(q.targets[found].expr, t.expr) {
			return 0, errs.SQL(codes.AmbiguousColumn, "%s %q is ambiguous", clause, name).At(q.a.pos(ref.Location))
		}
		if found < 0 {
			found = i
		}
	}
	q.a.trace.output(ref.Location, found)
	return found, nil
}

// numbered finds a target by its number; -1: the node is no constant.
func (q *selection) numbered(n *pg.Node, clause string) (int, error) {
	c := n.GetAConst()
	if c == nil {
		return -1, nil
	}
	at, ok := c.Val.(*pg.A_Const_Ival)
	if c.Isnull || !ok {
		return 0, errs.SQL(codes.Syntax, "non-integer constant in %s", clause).At(q.a.pos(c.Location))
	}
	number := int(at.Ival.Ival)
	for i, t := range q.targets {
		if !t.junk && i+1 == number {
			return i, nil
		}
	}
	return 0, errs.SQL(codes.InvalidColumnReference, "%s position %d is not in select list", clause, number).At(q.a.pos(c.Location))
}

// expression finds or adds a target for an expression.
func (q *selection) expression(n *pg.Node, in place) (int, error) {
	e, err := q.a.expression(q.s, n, in)
	if err != nil {
		return 0, err
	}
	q.written = e
	for i, t := range q.targets {
		if plan.Same(t.expr, e) {
			return i, nil
		}
	}
	q.targets = append(q.targets, target{expr: e, loc: parse.Location(n), junk: true, col: plan.Column{Name: outputname.Of(n), Type: e.Type()}})
	return len(q.targets) - 1, nil
}

// plain refuses a target with aggregates or window functions for GROUP BY.
func (q *selection) plain(i int, n *pg.Node) (err error) {
	expr.Walk(q.targets[i].expr, func(e expr.Expr) bool {
		switch e := e.(type) {
		case *aggregateRef:
			err = errs.SQL(codes.Grouping, "aggregate functions are not allowed in GROUP BY").At(e.pos)
		case *windowRef:
			err = errs.SQL(codes.Windowing, "window functions are not allowed in GROUP BY").At(e.pos)
		}
		return err == nil
	})
	return err
}

// distinctBy checks DISTINCT and DISTINCT ON.
func (q *selection) distinctBy() error {
	list := q.sel.DistinctClause
	if len(list) == 0 {
		return nil
	}
	if len(list) == 1 && list[0].GetNode() == nil { // This is the parser's form of DISTINCT without ON.
		return q.distinctAll()
	}
	var on []int
	var locs []int32
	for _, n := range list {
		i, err := q.find(n, "DISTINCT ON", inDistinctOn)
		if err != nil {
			return err
		}
		if err := hasEquality(q.targets[i].expr.Type()); err != nil {
			return q.a.at(parse.Location(n), err)
		}
		if !slices.Contains(on, i) {
			on, locs = append(on, i), append(locs, parse.Location(n))
		}
	}
	mismatch := func(loc int32) error {
		return errs.SQL(codes.InvalidColumnReference, "SELECT DISTINCT ON expressions must match initial ORDER BY expressions").At(q.a.pos(loc))
	}
	skipped := false // ORDER BY has had a key that is not in DISTINCT ON, and no key of DISTINCT ON may follow it.
	for _, o := range q.order {
		at := slices.Index(on, o.target)
		switch {
		case at < 0:
			skipped = true
		case skipped:
			return mismatch(locs[at])
		default:
			q.on = append(q.on, o.target)
		}
	}
	for at, i := range on {
		if slices.Contains(q.on, i) {
			continue
		}
		if skipped {
			return mismatch(locs[at])
		}
		q.on = append(q.on, i)
		q.order = append(q.order, ordering{target: i, loc: locs[at], collation: q.a.collationOf(q.targets[i].expr).name})
	}
	return nil
}

func (q *selection) distinctAll() error {
	q.distinct = true
	for _, o := range q.order {
		if q.targets[o.target].junk {
			return errs.SQL(codes.InvalidColumnReference, "for SELECT DISTINCT, ORDER BY expressions must appear in select list").At(q.a.pos(o.loc))
		}
	}
	for i := range q.targets {
		t := &q.targets[i]
		if t.junk {
			continue
		}
		t.expr = q.a.settle(t.expr)
		t.col.Type = t.expr.Type()
		if err := hasEquality(t.col.Type); err != nil {
			return q.a.at(t.loc, err)
		}
		if _, err := q.a.keyCollation(t.expr, t.loc); err != nil {
			return err
		}
	}
	return nil
}

// hasEquality is 42883 for a type whose values cannot be told apart.
func hasEquality(t row.Type) error {
	if _, _, err := expr.Equality(t, t); err != nil && t.OID != row.Record {
		return errs.SQL(codes.UndefinedFunction, "could not identify an equality operator for type %s", t)
	}
	return nil
}

// sorted adds DISTINCT and ORDER BY.
func (q *selection) sorted(n plan.Node) plan.Node {
	if q.distinct {
		n = &plan.Distinct{Input: n}
	}
	if len(q.order) > 0 {
		n = &plan.Sort{Input: n, Keys: q.keys(n)}
	}
	if q.on != nil {
		d := &plan.Distinct{Input: n}
		for _, i := range q.on {
			d.On = append(d.On, plan.ColumnAt(n, i))
		}
		n = d
	}
	return n
}

// keys are the keys of ORDER BY over the SELECT list's columns.
func (q *selection) keys(n plan.Node) []plan.SortKey {
	keys := make([]plan.SortKey, len(q.order))
	for i, o := range q.order {
		keys[i] = o.key
		keys[i].Expr = orderedBy(plan.ColumnAt(n, o.target), o.collation)
	}
	return keys
}

// sortsSets reports whether ORDER BY or DISTINCT ON names a target with a set-returning call.
func (q *selection) sortsSets(exprs []expr.Expr) bool {
	return slices.ContainsFunc(q.order, func(o ordering) bool { return expr.HasSet(exprs[o.target]) })
}

// sortedFirst sorts the rows of n and takes DISTINCT ON before sets are expanded, as PostgreSQL does: each row that is
// left then gives all of its set.
func (q *selection) sortedFirst(n plan.Node, exprs []expr.Expr) plan.Node {
	width := len(n.Columns())
	p := &plan.Project{Input: n, Exprs: plan.Identity(n)}
	p.Cols = append(p.Cols, n.Columns()...)
	places := map[int]int{}
	for _, o := range q.order {
		places[o.target] = len(p.Exprs)
		p.Exprs = append(p.Exprs, exprs[o.target])
		p.Cols = append(p.Cols, q.targets[o.target].col)
	}
	keys := make([]plan.SortKey, len(q.order))
	for i, o := range q.order {
		keys[i] = o.key
		keys[i].Expr = orderedBy(plan.ColumnAt(p, places[o.target]), o.collation)
	}
	d := &plan.Distinct{Input: &plan.Sort{Input: p, Keys: keys}}
	for _, i := range q.on {
		d.On = append(d.On, plan.ColumnAt(p, places[i]))
	}
	return &plan.Project{Output: plan.Output{Cols: p.Cols[:width]}, Input: d, Exprs: plan.Identity(p)[:width]}
}
