package bind

import (
	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind/outputname"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// targets checks a target list (RETURNING) in a scope: * and t.* expanded, names given.
func (a *analyzer) targets(s *scope, list []*pg.Node, in place) ([]expr.Expr, []plan.Column, error) {
	ts, err := a.targetList(s, list, in)
	if err != nil {
		return nil, nil, err
	}
	exprs, cols := make([]expr.Expr, len(ts)), make([]plan.Column, len(ts))
	for i, t := range ts {
		exprs[i], cols[i] = a.settle(t.expr), t.col
		cols[i].Type = exprs[i].Type()
	}
	return exprs, cols, nil
}

// maxTargets bounds a SELECT list (MaxTupleAttributeNumber). A * over a WITH that is itself a * over others doubles it at each step.
const maxTargets = 1664

func (a *analyzer) targetList(s *scope, list []*pg.Node, in place) ([]target, error) {
	var out []target
	for _, n := range list {
		if len(out) > maxTargets {
			break
		}
		rt := n.GetResTarget()
		stars, ok, err := a.star(s, rt, in)
		if err != nil {
			return nil, err
		}
		if ok {
			out = append(out, stars...)
			continue
		}
		e, err := a.expression(s, rt.Val, in)
		if err != nil {
			return nil, err
		}
		t := target{expr: e, loc: parse.Location(rt.Val), col: plan.Column{Name: rt.Name, Type: e.Type()}}
		if rt.Name == "" {
			t.col.Name = outputname.Of(rt.Val)
		}
		t.col.Relation, t.col.Attribute = origin(s, e)
		t.col.Collation = a.collationOf(e).ofColumn(e.Type())
		out = append(out, t)
	}
	if len(out) > maxTargets {
		return nil, errs.SQL(codes.TooManyColumns, "target lists can have at most %d entries", maxTargets)
	}
	return out, nil
}

// origin is the table column that an expression is; zero for none.
func origin(s *scope, e expr.Expr) (relation uint32, attribute int16) {
	c, ok := e.(*expr.Column)
	if !ok || c.Depth != 0 || s == nil {
		return 0, 0
	}
	for _, it := range s.items {
		for i := range it.columns {
			x, ok := it.columns[i].expr.(*expr.Column)
			if ok && x.Index == c.Index && it.columns[i].Relation != 0 {
				return it.columns[i].Relation, it.columns[i].Attribute
			}
		}
	}
	return 0, 0
}

// star expands *, t.* and (row).*; ok is false for anything else.
func (a *analyzer) star(s *scope, rt *pg.ResTarget, in place) (out []target, ok bool, err error) {
	if rt.Val.GetAIndirection() != nil || a.starredVariable(s, rt.Val.GetColumnRef()) != nil {
		names, values, ok, err := a.expandedRow(s, rt.Val, in)
		if ok && rt.Val.GetAIndirection() != nil {
			a.trace.rowStar(rt.Location, names)
		}
		for i, e := range values {
			c := plan.Column{Name: names[i], Type: e.Type(), Collation: a.collationOf(e).ofColumn(e.Type())}
			out = append(out, target{expr: e, col: c, loc: parse.Location(rt.Val)})
		}
		return out, ok, err
	}
	ref := rt.Val.GetColumnRef()
	if ref == nil || ref.Fields[len(ref.Fields)-1].GetAStar() == nil {
		return nil, false, nil
	}
	if len(ref.Fields) == 1 {
		for _, it := range s.items {
			if !it.hidden {
				out = a.starItem(out, it, 0, ref.Location)
			}
		}
		if len(s.items) == 0 {
			return nil, true, errs.SQL(codes.Syntax, "SELECT * with no tables specified is not valid").At(a.pos(ref.Location))
		}
		a.trace.star(s, s.items, ref.Location)
		return out, true, nil
	}
	it, depth, err := a.starred(s, ref)
	if err != nil {
		return nil, true, err
	}
	a.trace.star(s, []*item{{alias: it.alias, columns: it.columns}}, ref.Location)
	return a.starItem(nil, it, depth, ref.Location), true, nil
}

func (a *analyzer) starItem(out []target, it *item, depth int, loc int32) []target {
	for i := range it.columns {
		c := &it.columns[i]
		if c.unlisted {
			continue
		}
		t := target{expr: a.reference(c, depth, loc), col: c.Column, loc: loc}
		if depth > 0 {
			t.col.Relation, t.col.Attribute = 0, 0
		}
		out = append(out, t)
	}
	return out
}
