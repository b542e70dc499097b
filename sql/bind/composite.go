package bind

import (
	"slices"
	"sync"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/views/catalog"
)

// rowTypeNamed returns the relation whose row type a name means, or nil.
func (a *analyzer) rowTypeNamed(path []string) *catalog.Relation {
	if _, builtin := BuiltinType(path); builtin || a.o.Catalog == nil || len(path) > 2 {
		return nil
	}
	rv := parse.RangeVar(path)
	if r := a.lookup(rv.Schemaname, rv.Relname); r != nil && r.HasRowType() {
		return r
	}
	return nil
}

func (a *analyzer) rowType(r *catalog.Relation, name *pg.TypeName) (row.Type, error) {
	t := r.RowType()
	if a.isSessionless() {
		return t, errs.SQL(codes.FeatureNotSupported, "the row type of %s %q cannot be used in a stored definition", r.Kind.Word(), r.Name).WithHint("Create a composite type with CREATE TYPE.")
	}
	if len(name.ArrayBounds) > 0 {
		t = t.Array()
	}
	return t, a.schemaAllows(r.Schema, catalog.Usage)
}

// toComposite converts ROW(…) field by field, so that literals and parameters take the types of their fields.
func (a *analyzer) toComposite(r *expr.Record, to row.Type, ctx expr.CastContext, loc int32) (_ expr.Expr, err error) {
	fields, _ := to.Fields()
	if len(fields) != len(r.Fields) {
		return nil, a.at(loc, errs.SQL(codes.CannotCoerce, "cannot cast type record to %s", to).WithDetail("Input has %d columns instead of %d.", len(r.Fields), len(fields)))
	}
	a.trace.composite(r, to)
	out := &expr.Record{Fields: make([]expr.Expr, len(fields)), Typ: to}
	for i := 0; i < len(fields) && err == nil; i++ {
		out.Fields[i], err = a.coerce(r.Fields[i], fields[i].Type, max(ctx, expr.Assignment), loc, "")
	}
	return out, err
}

// DeclaredType resolves the type of a routine's parameter or variable, which may be written as table.column%TYPE.
func DeclaredType(name *pg.TypeName, o Options) (routine.Type, catalog.TypeRef, error) {
	a := newAnalyzer(nil, o)
	a.variables = &routine.Variables{}
	t, ref, err := a.declaredType(name)
	if err != nil {
		return routine.Type{}, 0, err
	}
	declared, err := withDomain(o.Catalog, t, ref)
	return declared, ref, err
}

func (a *analyzer) declaredType(name *pg.TypeName) (t row.Type, _ catalog.TypeRef, err error) {
	path := parse.Names(name.Names)
	if !name.PctType {
		t, err = a.typeName(name)
		if a.domainOf(name) != nil {
			return t, a.domainOf(name).OID(), err
		}
		return t, t.CatalogOID(), err
	}
	if len(path) < 2 {
		return t, 0, errs.SQL(codes.Syntax, "invalid type name \"%s%%TYPE\"", path[0])
	}
	of, column := path[:len(path)-1], path[len(path)-1]
	if u := a.userType(of); u != nil {
		_, t, err = routine.Field(u.Name, a.enums.Bind(u.Type()), column)
		return t, t.CatalogOID(), err
	}
	r, err := a.relation(parse.RangeVar(of))
	if err != nil {
		return t, 0, err
	}
	i := r.ColumnIndex(column)
	if i < 0 {
		return t, 0, errs.SQL(codes.UndefinedColumn, "column %q of relation %q does not exist", column, r.Name)
	}
	t = r.Columns[i].Type
	if r.Columns[i].Domain != nil {
		return t, row.OID(r.Columns[i].Domain.ID), nil
	}
	return t, t.CatalogOID(), nil
}

// withDomain adds the rules of a domain, if ref is one, to its base type t.
func withDomain(in *catalog.Snapshot, t row.Type, ref catalog.TypeRef) (out routine.Type, err error) {
	out.Type = t
	if u := in.UserTypeOf(ref); u != nil && u.Domain != nil {
		// The checks are bound at their first use, because they may call the routine that is being bound.
		check := sync.OnceValues(func() (expr.Expr, error) { return ToDomain(&expr.Const{Typ: t}, u, in.Enums()) })
		out.Check = func(ctx *expr.Ctx, v row.Value) error {
			cast, err := check()
			if err == nil {
				_, err = cast.(*expr.Call).Func.Eval(ctx, []row.Value{v})
			}
			return err
		}
	} else if !row.Supported(t.OID) && t.OID != row.Trigger {
		err = errs.SQL(codes.UndefinedObject, "type with OID %d does not exist", ref)
	}
	return out, err
}

// wholeAssignments rewrites the assignments to attributes in a SET list: h.city = x becomes h = ROW(x, (t.h).zip). The first entry of the
// scope is the target. Any other assignment to a part of a column stays as it is.
func (a *analyzer) wholeAssignments(s *scope, list []*pg.Node) (out []*pg.Node, _ error) {
	// wholes has the new entry of each column, and built has the nodes that are already a ROW(…) of attributes.
	wholes, built := map[string]*pg.ResTarget{}, map[*pg.Node]bool{}
	for _, n := range list {
		t := n.GetResTarget()
		var column *itemColumn
		if assignsAttribute(t) {
			column, _ = s.items[0].find(t.Name)
		}
		if column == nil {
			out = append(out, n)
			continue
		}
		if wholes[t.Name] == nil {
			old := pg.MakeColumnRefNode([]*pg.Node{pg.MakeStrNode(s.items[0].alias), pg.MakeStrNode(t.Name)}, t.Location)
			out = append(out, pg.MakeResTargetNodeWithNameAndVal(t.Name, old, t.Location))
			wholes[t.Name] = out[len(out)-1].GetResTarget()
		}
		place, typ := &wholes[t.Name].Val, column.Type
		for _, name := range parse.Names(t.Indirection) {
			i, part, err := routine.Field(t.Name, typ, name)
			if err != nil {
				return nil, a.at(t.Location, err)
			}
			if !built[*place] {
				*place = rowOfAttributes(*place, typ)
				built[*place] = true
			}
			place, typ = &(*place).GetRowExpr().Args[i], part
		}
		*place = t.Val
	}
	return out, nil
}

// assignsAttribute reports whether an entry of SET has the form column.attribute = value, without a subscript and outside a list of columns.
func assignsAttribute(t *pg.ResTarget) bool {
	isSubscript := func(step *pg.Node) bool { return step.GetString_() == nil }
	return len(t.Indirection) > 0 && t.Val.GetMultiAssignRef() == nil && !slices.ContainsFunc(t.Indirection, isSubscript)
}

// rowOfAttributes returns ROW((value).a, (value).b, …) for a value of a composite type.
func rowOfAttributes(value *pg.Node, t row.Type) *pg.Node {
	r := &pg.RowExpr{Location: -1}
	fields, _ := t.Fields()
	for _, f := range fields {
		r.Args = append(r.Args, &pg.Node{Node: &pg.Node_AIndirection{AIndirection: &pg.A_Indirection{Arg: value, Indirection: []*pg.Node{pg.MakeStrNode(f.Name)}}}})
	}
	return &pg.Node{Node: &pg.Node_RowExpr{RowExpr: r}}
}
