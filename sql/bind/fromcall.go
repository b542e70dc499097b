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
	"github.com/miracledb/miracledb/views/catalog"
)

// functionCall checks a call in FROM: a set-returning or scalar call; columns are what it returns (one for a scalar or a
// plain set), named by the function where it names none. defs is a column definition list (AS t(a int, b text)), nil for
// none.
func (a *analyzer) functionCall(s *scope, n *pg.Node, defs []*pg.Node) (expr.Expr, []plan.Column, error) {
	if fc := n.GetFuncCall(); fc != nil {
		if e, cols, err := a.recordCall(s, fc, defs); e != nil || err != nil {
			return e, cols, err
		}
	}
	e, err := a.expression(s, n, inFrom)
	if err != nil {
		return nil, nil, err
	}
	for _, child := range expr.Children(e) {
		if inner := setCall(child); inner != nil {
			return nil, nil, errs.SQL(codes.FeatureNotSupported, "set-returning functions must appear at top level of FROM").At(inner.Pos)
		}
	}
	e = a.settle(e)
	cols := []plan.Column{{Name: outputname.Of(n), Type: e.Type()}}
	call, ok := e.(*expr.Call)
	if ok && len(call.Func.SetColumns) > 0 {
		cols = setColumns(call)
	}
	if len(cols) == 1 {
		cols[0].Collation = a.collationOf(e).ofColumn(e.Type())
	}
	switch {
	case len(defs) > 0 && (len(cols) > 1 || e.Type().OID != row.Record):
		return nil, nil, a.at(defs[0].GetColumnDef().GetLocation(),
			errs.SQL(codes.Syntax, "a column definition list is only allowed for functions returning \"record\""))
	}
	return e, cols, nil
}

// recordCall is a call whose columns the query lists; nil for a function that has columns of its own.
func (a *analyzer) recordCall(s *scope, fc *pg.FuncCall, defs []*pg.Node) (expr.Expr, []plan.Column, error) {
	cols, err := a.definedColumns(defs)
	if err != nil {
		return nil, nil, err
	}
	var columns []row.Column
	for _, c := range cols {
		columns = append(columns, row.Column{Name: c.Name, Type: c.Type})
	}
	if _, stored := catalog.QualifiedRoutine(parse.Names(fc.Funcname)[0]); stored {
		return nil, nil, nil
	}
	name, err := a.functionName(fc)
	if err != nil {
		return nil, nil, err
	}
	f, err := expr.RecordFromJSON(name, columns)
	switch {
	case f == nil || err != nil:
		return nil, nil, a.at(fc.Location, err)
	case len(defs) == 0:
		return nil, nil, a.at(fc.Location, errs.SQL(codes.Syntax, "a column definition list is required for functions returning \"record\""))
	}
	args, locs, err := a.arguments(s, name, fc, inFrom)
	if err != nil {
		return nil, nil, err
	}
	if len(args) != 1 || !expr.CanCast(args[0].Type().OID, f.Args[0], expr.Implicit) {
		return nil, nil, a.noSuchCall(s, name, fc, inFrom)
	}
	if args[0], err = a.coerce(args[0], row.T(f.Args[0]), expr.Implicit, locs[0], ""); err != nil {
		return nil, nil, err
	}
	return &expr.Call{Func: f, Args: args, Typ: row.T(row.Record), Pos: a.pos(fc.Location)}, cols, nil
}

// definedColumns checks a column definition list.
func (a *analyzer) definedColumns(defs []*pg.Node) (cols []plan.Column, err error) {
	for _, n := range defs {
		d := n.GetColumnDef()
		c := plan.Column{Name: d.Colname}
		if c.Type, err = a.typeName(d.GetTypeName()); err != nil {
			return nil, err
		}
		if c.Collation, err = a.definedCollation(d, c.Type); err != nil {
			return nil, err
		}
		cols = append(cols, c)
	}
	return cols, nil
}

// resultRecord is the type whose fields are the columns of a function in FROM that returns records of type t.
func (a *analyzer) resultRecord(t row.Type, defs []*pg.Node, loc int32) (row.Type, error) {
	switch {
	case t.OfRelation() && len(defs) > 0:
		return t, a.at(loc, errs.SQL(codes.Syntax, "a column definition list is redundant for a function returning a named composite type"))
	case t.OfRelation():
		return t, nil
	case len(defs) == 0:
		return t, a.at(loc, errs.SQL(codes.Syntax, "a column definition list is required for functions returning \"record\""))
	}
	cols, err := a.definedColumns(defs)
	if err != nil {
		return t, err
	}
	if fields, known := t.Fields(); known && !slices.EqualFunc(fields, cols, func(f row.Field, c plan.Column) bool {
		return f.Type.OID == c.Type.OID || f.Type.OID == row.VarChar && c.Type.OID == row.Text
	}) {
		return t, errs.SQL(codes.DatatypeMismatch, "function return row and query-specified return row do not match")
	}
	return recordOf(cols), nil
}

// withFieldColumns replaces some columns of n, which are records, by the fields of the given types.
func withFieldColumns(n plan.Node, records map[int]row.Type) plan.Node {
	if len(records) == 0 {
		return n
	}
	p := &plan.Project{Input: n}
	for i, e := range plan.Identity(n) {
		t, ok := records[i]
		if !ok {
			p.Cols, p.Exprs = append(p.Cols, n.Columns()[i]), append(p.Exprs, e)
			continue
		}
		fields, _ := t.Fields()
		for k, f := range fields {
			p.Cols = append(p.Cols, plan.Column{Name: f.Name, Type: f.Type, Collation: f.Collation})
			p.Exprs = append(p.Exprs, &expr.Field{Arg: withFieldsOf(e, t), Index: k, Typ: f.Type})
		}
	}
	return p
}
