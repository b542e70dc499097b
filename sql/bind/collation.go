package bind

import (
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
)

// A text's collation is noted beside the expression, not in it: only what orders texts asks for it (collationOf), and orders
// their collation keys instead. All collations are deterministic, so equal texts are those with equal bytes.

// collation is an order of texts, "" that of their bytes. One that the statement names wins over those of columns.
type collation struct {
	name   string
	chosen bool
}

func (a *analyzer) collate(s *scope, c *pg.CollateClause, in place) (expr.Expr, error) {
	e, err := a.expression(s, c.Arg, in)
	if err != nil {
		return nil, err
	}
	name, err := a.collation(c.Collname, c.Location, e.Type())
	if err != nil {
		return nil, err
	}
	if name != "" && e.Type().OID == row.Unknown {
		e = a.settle(e)
	}
	a.collations[e] = collation{name, true}
	return e, nil
}

// collation checks a collation's name for a type; "" is byte order, which C and the default are.
func (a *analyzer) collation(list []*pg.Node, loc int32, t row.Type) (string, error) {
	of := t.OID
	if elem := row.ElementOf(of); elem != 0 {
		of = elem
	}
	if info, ok := row.Info(of); of != row.Unknown && (!ok || info.Collation == 0) {
		return "", a.at(loc, errs.SQL(codes.DatatypeMismatch, "collations are not supported by type %s", expr.BaseName(t)))
	}
	name := parse.LastName(list)
	switch name {
	case "C", "POSIX", "default", "ucs_basic", "C.UTF-8", "C.utf8":
		return "", nil
	}
	if path := parse.Names(list); len(path) > 2 || len(path) == 2 && path[0] != "pg_catalog" || !expr.HasCollation(name) {
		e := errs.SQL(codes.UndefinedObject, "collation \"%s\" for encoding \"UTF8\" does not exist", strings.Join(path, "."))
		return "", a.at(loc, e.WithHint("Texts are ordered by their bytes, or by a collation of pg_collation such as \"de-x-icu\"."))
	}
	return name, nil
}

// collationOf derives an expression's collation from what it is made of.
func (a *analyzer) collationOf(e expr.Expr) collation {
	if c, ok := a.collations[e]; ok {
		return c
	}
	if info, ok := row.Info(e.Type().OID); !ok || info.Collation == 0 {
		return collation{}
	}
	switch e := e.(type) {
	case *expr.Cast:
		return a.collationOf(e.Arg)
	case *expr.Call:
		return a.collationAmong(e.Args...)
	case *expr.Coalesce:
		return a.collationAmong(e.Args...)
	case *expr.MinMax:
		return a.collationAmong(e.Args...)
	case *expr.Case:
		parts := []expr.Expr{}
		for _, w := range e.Whens {
			parts = append(parts, w.Then)
		}
		if e.Else != nil {
			parts = append(parts, e.Else)
		}
		return a.collationAmong(parts...)
	}
	return collation{}
}

// collationAmong is the one that the statement names among several texts, else the first of a column.
func (a *analyzer) collationAmong(parts ...expr.Expr) (found collation) {
	for _, p := range parts {
		c := a.collationOf(p)
		if c.chosen {
			return c
		}
		if found.name == "" {
			found = c
		}
	}
	return found
}

// orderedBy gives what orders e as the collation does: its collation key, or for byte order ("") e itself.
func (a *analyzer) orderedBy(e expr.Expr, collation string) expr.Expr {
	if collation == "" {
		return e
	}
	text := row.T(row.Text)
	if e.Type().OID != row.Text {
		e = &expr.Cast{Arg: e, To: text}
	}
	f := expr.Lookup("collation_key", row.Text, row.Text)
	return &expr.Call{Func: f, Args: []expr.Expr{e, &expr.Const{Value: row.NewText(collation), Typ: text}}, Typ: row.T(f.Ret)}
}

// collated gives an operator's operands: those that order texts compare collation keys.
func (a *analyzer) collated(op string, left, right expr.Expr) (l, r expr.Expr) {
	switch op {
	case "<", "<=", ">", ">=":
	default:
		return left, right
	}
	name := a.collationAmong(left, right).name
	if name == "" {
		return left, right
	}
	return a.orderedBy(a.settle(left), name), a.orderedBy(a.settle(right), name)
}

// collate makes min and max of texts with a collation those that the collation gives.
func (c *calling) collate() {
	if c.name != "min" && c.name != "max" || c.f == nil || c.f.Kind != expr.AggregateFunc {
		return
	}
	collation := c.a.collationOf(c.args[0]).name
	if collation == "" {
		return
	}
	text := row.T(row.Text)
	if c.args[0].Type().OID != row.Text {
		c.args[0] = &expr.Cast{Arg: c.args[0], To: text}
	}
	c.f, c.result = expr.Lookup("collated_"+c.name, row.Text, row.Text), text
	c.args = append(c.args, &expr.Const{Value: row.NewText(collation), Typ: text})
}
