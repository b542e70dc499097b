package bind

import (
	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
)

// array checks ARRAY[...]; typ, when not zero, is the array type that a cast around it asks for.
func (a *analyzer) array(s *scope, x *pg.A_ArrayExpr, typ row.Type, in place) (expr.Expr, error) {
	elems := make([]expr.Expr, len(x.Elements))
	nested := false
	for i, n := range x.Elements {
		var err error
		if inner := n.GetAArrayExpr(); inner != nil {
			elems[i], err = a.array(s, inner, typ, in)
			nested = true
		} else {
			elems[i], err = a.expression(s, n, in)
		}
		if err != nil {
			return nil, err
		}
		nested = nested || row.IsArray(elems[i].Type().OID)
	}
	locs := parse.Locations(x.Elements)
	switch {
	case typ.OID != 0:
		want := typ
		if !nested {
			want = typ.Element()
		}
		for i := range elems {
			var err error
			if elems[i], err = a.coerce(elems[i], want, expr.Explicit, locs[i], ""); err != nil {
				return nil, err
			}
		}
		return &expr.Array{Elems: elems, Nested: nested, Typ: typ}, nil
	case len(elems) == 0:
		return nil, a.at(x.Location, errs.SQL(codes.IndeterminateDatatype, "cannot determine type of empty array").
			WithHint("Explicitly cast to the desired type, for example ARRAY[]::integer[]."))
	}
	elems, common, err := a.common(elems, locs, "ARRAY")
	if err != nil {
		return nil, err
	}
	if nested {
		if !row.IsArray(common.OID) {
			return nil, a.at(x.Location, errs.SQL(codes.UndefinedObject, "could not find element type for data type %s", expr.BaseName(common)))
		}
		return &expr.Array{Elems: elems, Nested: true, Typ: common}, nil
	}
	if typ = common.Array(); typ.OID == 0 {
		return nil, a.at(x.Location, errs.SQL(codes.UndefinedObject, "could not find array type for data type %s", expr.BaseName(common)))
	}
	return &expr.Array{Elems: elems, Typ: typ}, nil
}

// indirection is what follows a value: [subscripts] and .fields.
func (a *analyzer) indirection(s *scope, x *pg.A_Indirection, in place) (expr.Expr, error) {
	e, err := a.expression(s, x.Arg, in)
	if err != nil {
		return nil, err
	}
	loc := parse.Location(x.Arg)
	for i := 0; i < len(x.Indirection); {
		switch n := x.Indirection[i]; {
		case n.GetAStar() != nil:
			return nil, a.at(loc, errs.SQL(codes.Syntax, "row expansion via \"*\" is not supported here"))
		case n.GetString_() != nil:
			name := n.GetString_().Sval
			f, err := a.field(e, name, loc)
			if table := x.Arg.GetColumnRef().GetFields(); state(err) == codes.UndefinedColumn && i == 0 && len(table) == 1 && e.Type().OID == row.Record {
				return nil, a.at(loc, errs.SQL(codes.UndefinedColumn, "column %s.%s does not exist", parse.LastName(table), name))
			}
			if err != nil {
				return nil, err
			}
			e = f
			i++
		default:
			var list []*pg.A_Indices
			for ; i < len(x.Indirection) && x.Indirection[i].GetAIndices() != nil; i++ {
				list = append(list, x.Indirection[i].GetAIndices())
			}
			if e, err = a.subscript(s, e, list, loc, in); err != nil {
				return nil, err
			}
		}
	}
	return e, nil
}

// subscript is e[i] and e[l:u].
func (a *analyzer) subscript(s *scope, e expr.Expr, list []*pg.A_Indices, loc int32, in place) (expr.Expr, error) {
	t := e.Type()
	out := &expr.Subscript{Arg: e}
	elem := t.Element()
	switch {
	case t.OID == row.JSONB:
		out.Typ = t
	case t.OID == row.Name && len(list) == 1 && !list[0].IsSlice:
		i, err := a.bound(s, list[0].Uidx, t, in)
		if err != nil {
			return nil, err
		}
		return &expr.Call{Func: expr.Lookup("name_letter", row.Name, row.Int4), Args: []expr.Expr{e, i}, Typ: row.T(row.Char)}, nil
	case elem.OID != 0:
		out.Typ = elem
	default:
		return nil, a.at(loc, errs.SQL(codes.DatatypeMismatch, "cannot subscript type %s because it does not support subscripting", expr.BaseName(t)))
	}
	for _, n := range list {
		out.Slice = out.Slice || n.IsSlice
		if n.IsSlice && t.OID == row.JSONB {
			at := parse.Location(n.Uidx)
			if n.Uidx == nil {
				at = parse.Location(n.Lidx)
			}
			return nil, a.at(at, errs.SQL(codes.DatatypeMismatch, "jsonb subscript does not support slices"))
		}
	}
	if out.Slice {
		out.Typ = t
	}
	for _, n := range list {
		lower, err := a.bound(s, n.Lidx, t, in)
		if err != nil {
			return nil, err
		}
		upper, err := a.bound(s, n.Uidx, t, in)
		if err != nil {
			return nil, err
		}
		if a.variables.ZeroBased(e) { // TG_ARGV counts from 0.
			lower, upper = plusOne(lower), plusOne(upper)
		}
		switch {
		case !out.Slice:
			out.Lower = append(out.Lower, upper)
			continue
		case !n.IsSlice: // a[2:3][2] is a[2:3][1:2]
			lower = &expr.Const{Value: row.NewInt(1), Typ: row.T(row.Int4)}
		}
		out.Lower, out.Upper = append(out.Lower, lower), append(out.Upper, upper)
	}
	return out, nil
}

// bound is one subscript; nil where a slice leaves it out.
func (a *analyzer) bound(s *scope, n *pg.Node, container row.Type, in place) (expr.Expr, error) {
	if n == nil {
		return nil, nil
	}
	e, err := a.expression(s, n, in)
	if err != nil {
		return nil, err
	}
	loc := parse.Location(n)
	if container.OID != row.JSONB {
		if !expr.CanCast(e.Type().OID, row.Int4, expr.Assignment) {
			return nil, a.at(loc, errs.SQL(codes.DatatypeMismatch, "array subscript must have type integer"))
		}
		return a.coerce(e, row.T(row.Int4), expr.Assignment, loc, "")
	}
	t := row.T(row.Text)
	switch oid := e.Type().OID; {
	case oid == row.Unknown:
	case expr.CanCast(oid, row.Int4, expr.Implicit):
		t = row.T(row.Int4)
	case !expr.CanCast(oid, row.Text, expr.Implicit):
		return nil, a.at(loc, errs.SQL(codes.DatatypeMismatch, "subscript type %s is not supported", expr.BaseName(e.Type())).
			WithHint("jsonb subscript must be coercible to either integer or text."))
	}
	return a.coerce(e, t, expr.Implicit, loc, "")
}
