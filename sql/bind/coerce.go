package bind

import (
	"errors"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
)

// coerce converts e to a type in a context: constants are parsed at once (22P02 with position), parameters take the type,
// anything else gets a Cast where its type (or typmod, on Assignment and Explicit) differs. what names the construct in
// the error (42804), such as "argument of WHERE" or `column "x"`; with "" a cast that does not exist is 42846. loc is e's
// location.
func (a *analyzer) coerce(e expr.Expr, to row.Type, ctx expr.CastContext, loc int32, what string) (expr.Expr, error) {
	if to.OID == row.Unknown || to.OID == expr.AnyOID {
		return e, nil
	}
	switch x := e.(type) {
	case *expr.Const:
		if x.Typ.OID == row.Unknown {
			typed, err := a.literal(x, to, ctx, loc)
			return a.keepCollation(typed, x), err
		}
	case *expr.Param:
		if x.Typ.OID == row.Unknown {
			p, err := a.decide(x, to, loc)
			if err != nil {
				return nil, err
			}
			e = a.keepCollation(p, x)
		}
	case *expr.Record:
		if to.OID == row.Record && to.Composite() != 0 {
			return a.toComposite(x, to, ctx, loc)
		}
		e = a.settle(e)
	}
	from := e.Type()
	keepsTypmod := ctx == expr.Implicit || ctx == expr.Assignment && to.Mod == 0
	switch {
	case from.Composite() != 0 && to.Composite() != 0 && from.Composite() != to.Composite():
		return nil, a.at(loc, cannotCoerce(from, to, what))
	case from.OID == to.OID && from.HoldsRecords():
		return withFieldsOf(e, to), nil
	case from == to, from.OID == to.OID && keepsTypmod:
		return e, nil
	case !expr.CanCast(from.OID, to.OID, ctx):
		return nil, a.at(loc, cannotCoerce(from, to, what))
	}
	return &expr.Cast{Arg: e, To: to, Context: ctx, Pos: a.pos(loc)}, nil
}

func cannotCoerce(from, to row.Type, what string) error {
	switch {
	case what == "":
		return errs.SQL(codes.CannotCoerce, "cannot cast type %s to %s", expr.BaseName(from), expr.BaseName(to))
	case strings.HasPrefix(what, "column "):
		return errs.SQL(codes.DatatypeMismatch, "%s is of type %s but expression is of type %s", what, expr.BaseName(to), expr.BaseName(from)).
			WithHint("You will need to rewrite or cast the expression.")
	}
	return errs.SQL(codes.DatatypeMismatch, "%s must be type %s, not type %s", what, expr.BaseName(to), expr.BaseName(from))
}

// literal gives an untyped constant its type.
func (a *analyzer) literal(c *expr.Const, to row.Type, ctx expr.CastContext, loc int32) (expr.Expr, error) {
	if at, ok := a.locations[c]; ok {
		loc = at
	}
	if c.Value.IsNull() {
		return &expr.Const{Typ: to}, nil
	}
	base := to.WithoutMod()
	if to.OID == row.Interval {
		base = to // The modifier of an interval says what a bare number means.
	}
	if to.Enum() != nil {
		v, err := row.Format{Former: a.o.Stored || a.view != nil}.ParseText(to, c.Value.Str())
		if err != nil {
			return nil, a.at(loc, err)
		}
		label := &expr.Const{Value: v, Typ: to}
		a.trace.userType(typeUse{at: loc, literal: label})
		return label, nil
	}
	a.trace.literal(loc, base)
	a.traceRecord(c.Value.Str(), to, loc)
	v, fixed, err := parseLiteral(c.Value, base)
	if err == nil && !fixed {
		v, fixed, err = a.sessionLiteral(c.Value, base, loc)
	}
	// The parser of arrays accepts [1:0]={}, because a replay must read the records of earlier releases.
	if err == nil && fixed && row.IsArray(to.OID) && len(v.List()) == 0 && strings.Contains(c.Value.Str(), "[") && a.isNewSQL() {
		err = errs.SQL(codes.ArraySubscript, "upper bound cannot be less than lower bound")
	}
	if err == nil {
		err = a.growth.Parsed(base, v, len(c.Value.Str()))
	}
	if err != nil && (a.o.Stored || a.view != nil) { // an earlier release may have accepted it
		if old, refused := (row.Format{Released: true}).ParseText(base, c.Value.Str()); refused == nil {
			v, fixed, err = old, true, nil
		}
	}
	if err != nil {
		return nil, a.at(loc, err)
	}
	if namesRoles := row.ScalarOf(to.OID) == row.AclItem && a.isNewSQL(); !fixed || namesRoles {
		return &expr.Cast{Arg: c, To: to, Context: ctx, Pos: a.pos(loc)}, nil
	}
	fitted, err := row.ApplyTypmod(to, v, ctx == expr.Explicit)
	if err != nil { // raised where and when it is executed
		return &expr.Cast{Arg: &expr.Const{Value: v, Typ: base}, To: to, Context: ctx, Pos: a.pos(loc)}, nil
	}
	return &expr.Const{Value: fitted, Typ: to}, nil
}

// traceRecord notes the literal of a composite type, whose fields may spell the labels of enums. The query itself parses it when it runs.
func (a *analyzer) traceRecord(text string, to row.Type, loc int32) {
	if a.trace == nil || !to.OfRelation() {
		return
	}
	if v, err := row.ParseText(to, text); err == nil {
		a.trace.userType(typeUse{at: loc, literal: &expr.Const{Value: v, Typ: to}})
	}
}

// moments are three sessions that differ in all that a literal may depend on: the time, the time zone, DateStyle and IntervalStyle. A
// literal that has the same value in each of them is taken to be independent of the session.
var moments = [3]expr.Ctx{
	*expr.At(time.Date(2001, 2, 3, 4, 5, 6, 0, time.UTC), time.UTC),
	*expr.At(time.Date(2010, 11, 12, 13, 14, 15, 0, time.UTC), time.FixedZone("", 5*3600+45*60)).WithStyle(row.DayMonthYear, row.Style{}),
	*expr.At(time.Date(2010, 11, 12, 13, 14, 15, 0, time.UTC), time.UTC).WithStyle(row.YearMonthDay, row.Style{Interval: row.IntervalStandard}),
}

// parseLiteral reads the text of a constant. fixed is false for what depends on the session (its time zone, its time, its
// names), which must not be decided in a plan that others will use.
func parseLiteral(text row.Value, to row.Type) (v row.Value, fixed bool, err error) {
	if named(to.OID) || named(row.ElementOf(to.OID)) || to.OfRelation() {
		return row.Null, false, nil
	}
	cast, err := expr.NewCast(row.T(row.Unknown), to.WithoutMod(), expr.Explicit)
	switch {
	case err != nil:
		return row.Null, false, err
	case cast == nil:
		return text, true, nil
	case to.OID == row.Interval: // It is parsed with its modifier, and depends on IntervalStyle alone.
		v, err = row.ParseText(to, text.Str())
		standard, _ := row.Format{Style: row.Style{Interval: row.IntervalStandard}}.ParseText(to, text.Str())
		return v, v.Str() == standard.Str(), err
	}
	first, err := cast(&moments[0], text)
	for i := range moments[1:] {
		v, other := cast(&moments[1+i], text)
		if (err == nil) != (other == nil) || err == nil && row.CompareTyped(to, first, v) != 0 {
			return row.Null, false, nil // 31/12/2026 is a date in some sessions
		}
	}
	return first, true, err
}

// named reports whether values of a type are read by the names of a session's objects.
func named(oid row.OID) bool {
	switch oid {
	case row.RegClass, row.RegProc, row.RegType, row.RegNamespace, row.RegRole, row.RegOper, row.RegOperator, expr.RegProcedure:
		return true
	}
	return false
}

// decide gives a parameter the type that its first use asks for.
func (a *analyzer) decide(p *expr.Param, to row.Type, loc int32) (*expr.Param, error) {
	if at, ok := a.locations[p]; ok {
		loc = at
	}
	known := &a.params[p.N-1]
	if known.OID == 0 || known.OID == row.Unknown {
		*known = to.WithoutMod()
	}
	if known.OID != to.OID {
		return nil, a.at(loc, errs.SQL(codes.AmbiguousParameter, "inconsistent types deduced for parameter $%d", p.N).
			WithDetail("%s versus %s", expr.BaseName(*known), expr.BaseName(to)))
	}
	return &expr.Param{N: p.N, Typ: *known}, nil
}

// settle gives text to what is still Unknown (PostgreSQL's rule for the outputs of a query).
func (a *analyzer) settle(e expr.Expr) expr.Expr {
	switch x := e.(type) {
	case *expr.Const:
		if x.Typ.OID == row.Unknown {
			return a.keepCollation(&expr.Const{Value: x.Value, Typ: row.T(row.Text)}, x)
		}
	case *expr.Param:
		if x.Typ.OID == row.Unknown {
			p, err := a.decide(x, row.T(row.Text), -1)
			if err != nil {
				a.undecided = err
				return e
			}
			return a.keepCollation(p, x)
		}
	case *expr.Record:
		return expr.MapChildren(x, func(f expr.Expr) expr.Expr {
			if _, ok := f.(*expr.Param); ok { // PostgreSQL leaves it undecided
				return f
			}
			return a.settle(f)
		})
	}
	return e
}

// common coerces expressions to their common type. what names the construct in an error, such as "CASE" or "UNION".
func (a *analyzer) common(es []expr.Expr, locs []int32, what string) ([]expr.Expr, row.Type, error) {
	types := make([]row.Type, len(es))
	for i, e := range es {
		types[i] = e.Type()
	}
	t, err := expr.CommonType(types, what)
	if err != nil {
		// The error points at the first expression that does not fit the earlier ones.
		at := len(es) - 1
		for n := 2; n < len(es); n++ {
			if _, short := expr.CommonType(types[:n], what); state(short) == state(err) {
				at = n - 1
				break
			}
		}
		return nil, t, a.at(locs[at], err)
	}
	out := make([]expr.Expr, len(es))
	for i, e := range es {
		if out[i], err = a.coerce(e, t, expr.Implicit, locs[i], what); err != nil {
			return nil, t, err
		}
	}
	return out, t, nil
}

// state is an error's SQLSTATE.
func state(err error) codes.Code {
	var e *errs.Error
	if errors.As(err, &e) {
		return e.State
	}
	return ""
}

// condition is expression + coerce to boolean: "argument of WHERE must be type boolean, not type integer" (42804).
func (a *analyzer) condition(s *scope, n *pg.Node, in place, what string) (expr.Expr, error) {
	e, err := a.expression(s, n, in)
	if err != nil {
		return nil, err
	}
	loc := parse.Location(n)
	if !in.allowsAggregates() && hasAggregate(e) { // in a subquery, over columns of this level
		return nil, a.aggregateAllowed(in, "aggregate functions", loc)
	}
	if e, err = a.coerce(e, row.T(row.Bool), expr.Implicit, loc, what); err != nil {
		return nil, err
	}
	if setCall(e) != nil {
		return nil, a.at(loc, errs.SQL(codes.DatatypeMismatch, "%s must not return a set", what))
	}
	return e, nil
}

// sortKey makes the key of ORDER BY from its checked expression: direction, nulls, USING; 42883 where the type has no
// order.
func (a *analyzer) sortKey(by *pg.SortBy, e expr.Expr) (plan.SortKey, error) {
	k := plan.SortKey{Expr: a.settle(e)}
	loc := parse.Location(by.Node)
	collation, err := a.keyCollation(k.Expr, loc)
	if err != nil {
		return k, err
	}
	k.Expr = orderedBy(k.Expr, collation)
	switch by.SortbyDir {
	case pg.SortByDir_SORTBY_DESC:
		k.Desc = true
	case pg.SortByDir_SORTBY_USING:
		switch op := parse.LastName(by.UseOp); op {
		case "<":
		case ">":
			k.Desc = true
		default:
			return k, a.at(by.Location, errs.SQL(codes.WrongObjectType, "operator %s is not a valid ordering operator", op).
				WithHint("Ordering operators must be \"<\" or \">\" members of btree operator families."))
		}
	}
	switch by.SortbyNulls {
	case pg.SortByNulls_SORTBY_NULLS_FIRST:
		k.NullsFirst = true
	case pg.SortByNulls_SORTBY_NULLS_DEFAULT:
		k.NullsFirst = k.Desc
	}
	if !expr.Ordered(k.Expr.Type()) {
		return k, a.at(loc, errs.SQL(codes.UndefinedFunction, "could not identify an ordering operator for type %s", expr.BaseName(k.Expr.Type())).
			WithHint("Use an explicit ordering operator or modify the query."))
	}
	return k, nil
}
