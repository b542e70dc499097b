package bind

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// record is ROW(...); its fields are named f1, f2...
func (a *analyzer) record(s *scope, x *pg.RowExpr, in place) (expr.Expr, error) {
	values, err := a.expressions(s, x.Args, in)
	if err != nil {
		return nil, err
	}
	if len(values) > maxTargets {
		return nil, a.at(x.Location, errs.SQL(codes.TooManyColumns, "ROW expressions can have at most %d entries", maxTargets))
	}
	fields := make([]row.Field, len(values))
	for i, e := range values {
		fields[i] = a.fieldFor(row.FieldName(i), e)
	}
	r := &expr.Record{Fields: values, Typ: row.RecordOf(fields)}
	a.trace.row(r, x.Location)
	return r, nil
}

// fieldFor describes a field that holds e. An untyped literal stays so until the record is used, but as a field it is a text.
func (a *analyzer) fieldFor(name string, e expr.Expr) row.Field {
	f := row.Field{Name: name, Type: e.Type()}
	if untyped(e) {
		f.Type = row.T(row.Text)
	}
	if c := a.collationOf(e); c.derivation != conflicting {
		f.Collation = c.name
	}
	return f
}

// recordOf is the type of an anonymous record with the given columns.
func recordOf(columns []plan.Column) row.Type {
	fields := make([]row.Field, len(columns))
	for i, c := range columns {
		fields[i] = row.Field{Name: c.Name, Type: c.Type, Collation: columnCollation(c.Collation).name}
	}
	return row.RecordOf(fields)
}

// withFieldsOf casts a record, or an array of records, to t if its fields differ from those of t. It returns any other e unchanged.
func withFieldsOf(e expr.Expr, t row.Type) expr.Expr {
	if from := e.Type(); from.OID != t.OID || from.SameFields(t) {
		return e
	}
	return &expr.Cast{Arg: e, To: t}
}

// shallow refuses records that are nested too deeply.
func shallow(t row.Type) error {
	if t.Nesting() > row.MaxNesting {
		return errs.SQL(codes.ProgramLimitExceeded, "row values can be nested at most %d levels deep", row.MaxNesting)
	}
	return nil
}

// fieldsOf takes a record apart; known is false if only its values know their fields. A whole row gives its columns themselves.
func (a *analyzer) fieldsOf(e expr.Expr) (names []string, values []expr.Expr, known bool) {
	if whole, ok := a.wholeRows[e]; ok {
		return whole.names, whole.columns, true
	}
	fields, known := e.Type().Fields()
	for i, f := range fields {
		var value expr.Expr = &expr.Field{Arg: e, Index: i, Typ: f.Type}
		if r, ok := e.(*expr.Record); ok && hasAggregate(r.Fields[i]) { // (candlestick(…)).open needs no other aggregate
			value = r.Fields[i]
		}
		names, values = append(names, f.Name), append(values, a.withCollation(value, f.Collation))
	}
	return names, values, known
}

// field is (e).name.
func (a *analyzer) field(e expr.Expr, name string, loc int32) (expr.Expr, error) {
	if e.Type().OID != row.Record {
		return nil, a.at(loc, errs.SQL(codes.WrongObjectType, "column notation .%s applied to type %s, which is not a composite type", name, expr.BaseName(e.Type())))
	}
	names, values, _ := a.fieldsOf(a.settle(e))
	i := slices.Index(names, name)
	switch {
	case i < 0:
		return nil, a.at(loc, errs.SQL(codes.UndefinedColumn, "could not identify column \"%s\" in record data type", name))
	case slices.Contains(names[i+1:], name):
		return nil, a.at(loc, errs.SQL(codes.AmbiguousColumn, "column reference %q is ambiguous", name))
	}
	return values[i], nil
}

// expandedRow checks t.* or (record).* in a list, where it stands for the fields; ok is false for anything else.
func (a *analyzer) expandedRow(s *scope, n *pg.Node, in place) (names []string, values []expr.Expr, ok bool, err error) {
	ind := n.GetAIndirection()
	switch whole := a.starredVariable(s, n.GetColumnRef()); {
	case whole != nil:
		n = whole
	case endsInStar(n):
		it, depth, err := a.starred(s, n.GetColumnRef())
		if err != nil {
			return nil, nil, true, err
		}
		a.trace.star(s, []*item{{alias: it.alias, columns: it.columns}}, parse.Location(n))
		whole := a.columnsOf(it, depth, parse.Location(n))
		return whole.names, whole.columns, true, nil
	case ind == nil || ind.Indirection[len(ind.Indirection)-1].GetAStar() == nil:
		return nil, nil, false, nil
	case len(ind.Indirection) == 1:
		n = ind.Arg
	default:
		n = &pg.Node{Node: &pg.Node_AIndirection{AIndirection: &pg.A_Indirection{Arg: ind.Arg, Indirection: ind.Indirection[:len(ind.Indirection)-1]}}}
	}
	e, err := a.expression(s, n, in)
	if err != nil {
		return nil, nil, true, err
	}
	if e.Type().OID != row.Record {
		return nil, nil, true, a.at(parse.Location(n), errs.SQL(codes.WrongObjectType, "type %s is not composite", e.Type()))
	}
	names, values, known := a.fieldsOf(e)
	if !known {
		return nil, nil, true, errs.SQL(codes.WrongObjectType, "record type has not been registered")
	}
	if r, constructed := e.(*expr.Record); constructed {
		values = r.Fields
	}
	return names, values, true, nil
}

func endsInStar(n *pg.Node) bool {
	fields := n.GetColumnRef().GetFields()
	return len(fields) > 1 && fields[len(fields)-1].GetAStar() != nil
}
