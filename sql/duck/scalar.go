package duck

import (
	"fmt"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

var (
	boolType    = row.T(row.Bool)
	numericType = row.T(row.Numeric)
)

// stored is a column as a scan gives it.
func stored(sql string, t row.Type) value {
	v := value{sql: sql, typ: t, opaque: !t.Has(row.Analytical)}
	if p, s, ok := decimalOf(t); ok && t.OID == row.Numeric {
		v.opaque, v.num = false, decimal{precision: p, scale: s}
	}
	return v
}

// expr translates an expression over the row s.
func (t *translator) expr(e expr.Expr, s *scope) value {
	v := t.construct(e, s)
	t.mayRaise = t.mayRaise || v.raises
	return v
}

// construct is the allow-list of the kinds of expressions.
func (t *translator) construct(e expr.Expr, s *scope) value {
	switch e := e.(type) {
	case *expr.Column:
		return t.column(e, s)
	case *expr.Const:
		return literal(e.Value, e.Typ)
	case *expr.Param:
		v, ok := t.constant(e)
		if !ok {
			fail("parameter $%d without a value", e.N)
		}
		return literal(v, e.Typ)
	case *expr.Call:
		if v, ok := t.afterMinusInfinity(e, s); ok {
			return v
		}
		return t.apply(e.Func, t.exprs(e.Args, s), e.Typ, e.Args)
	case *expr.Cast:
		return t.cast(e, s)
	case *expr.And:
		return t.conjunction(e.Args, s)
	case *expr.Or:
		vs := t.exprs(e.Args, s)
		return value{sql: "(" + join(vs, " OR ") + ")", typ: boolType, raises: raises(vs)}
	case *expr.Not:
		v := t.expr(e.Arg, s)
		return value{sql: "(NOT " + v.sql + ")", typ: boolType, raises: v.raises}
	case *expr.IsNull:
		return t.isNull(e, s)
	case *expr.BoolTest:
		return t.boolTest(e, s)
	case *expr.Distinct:
		return t.isDistinct(e, s)
	case *expr.Case:
		return t.caseOf(e, s)
	case *expr.Coalesce:
		return t.coalesce(e, s)
	case *expr.MinMax:
		return t.minMax(e, s)
	case *expr.NullIf:
		v := t.expr(e.Left, s)
		eq := t.apply(e.Eq, []value{v, t.expr(e.Right, s)}, boolType, nil)
		v.sql = fmt.Sprintf("CASE WHEN %s THEN NULL ELSE %s END", eq.sql, v.sql)
		return paren(v)
	case *expr.AnyAll:
		return t.anyAll(e, s)
	case *expr.Subquery:
		return t.subquery(e, s)
	}
	fail("expression %T", e)
	return value{}
}

func paren(v value) value { v.sql = "(" + v.sql + ")"; return v }

func raises(vs []value) bool {
	for _, v := range vs {
		if v.raises {
			return true
		}
	}
	return false
}

func (t *translator) column(e *expr.Column, s *scope) value {
	for range e.Depth {
		if s == nil {
			break
		}
		s = s.outer
	}
	if s == nil || e.Index >= len(s.cols) {
		fail("column %d of level %d", e.Index, e.Depth)
	}
	v := s.cols[e.Index]
	if v.sql == "" {
		panic(fmt.Sprintf("duck: column %d (%s) was pruned", e.Index, e.Name))
	}
	return v
}

// conjunction keeps what may raise an error behind the other terms: DuckDB evaluates the terms of AND in an order of its
// own, but CASE in ours.
func (t *translator) conjunction(es []expr.Expr, s *scope) value {
	var safe, risky []value
	for i, e := range es {
		if v := t.expr(e, s); v.raises && i > 0 {
			risky = append(risky, v)
		} else {
			safe = append(safe, v)
		}
	}
	a := "(" + join(safe, " AND ") + ")"
	if len(risky) == 0 {
		return value{sql: a, typ: boolType, raises: raises(safe)}
	}
	b := "(" + join(risky, " AND ") + ")"
	// The safe terms also stand by themselves, so that DuckDB can skip row groups by them.
	return value{sql: fmt.Sprintf("(%s AND CASE WHEN %[1]s IS DISTINCT FROM false THEN %s ELSE false END)", a, b), typ: boolType, raises: true}
}

func (t *translator) isNull(e *expr.IsNull, s *scope) value {
	if _, ok := e.Arg.(*expr.Record); ok || e.Arg.Type().OID == row.Record {
		fail("IS NULL of a row")
	}
	v := t.expr(e.Arg, s)
	word := "IS NULL"
	if e.Negated {
		word = "IS NOT NULL"
	}
	return value{sql: fmt.Sprintf("(%s %s)", v.sql, word), typ: boolType, raises: v.raises}
}

func (t *translator) boolTest(e *expr.BoolTest, s *scope) value {
	v := t.expr(e.Arg, s)
	not, opposite := "", "NOT " // IS TRUE becomes IS NOT DISTINCT FROM TRUE.
	if e.Negated {
		not, opposite = "NOT ", ""
	}
	word := "NULL"
	if !e.Value.IsNull() {
		word = "FALSE"
		if e.Value.Bool() {
			word = "TRUE"
		}
		return value{sql: fmt.Sprintf("(%s IS %sDISTINCT FROM %s)", v.sql, opposite, word), typ: boolType}
	}
	return value{sql: fmt.Sprintf("(%s IS %sNULL)", v.sql, not), typ: boolType}
}

func (t *translator) isDistinct(e *expr.Distinct, s *scope) value {
	word := " IS DISTINCT FROM "
	if e.Negated {
		word = " IS NOT DISTINCT FROM "
	}
	vs := t.comparedBy(e.Eq, t.expr(e.Left, s), t.expr(e.Right, s))
	return value{sql: "(" + join(vs, word) + ")", typ: boolType, raises: raises(vs)}
}

// unification is several values converted to one DuckDB type, for CASE, VALUES and UNION. result describes that type, and sqls has the
// converted values. displays has the display scale of each, if they are numerics whose scales differ.
type unification struct {
	result   value
	sqls     []string
	displays []string
}

func (t *translator) unify(vs []value, typ row.Type) unification {
	u := unification{result: value{typ: typ, raises: raises(vs)}, sqls: make([]string, len(vs))}
	var nums []decimal
	opaque, plain := 0, 0
	for i, v := range vs {
		u.sqls[i] = v.sql
		switch {
		case v.isNull():
		case v.opaque:
			opaque++
		default:
			plain++
			nums = append(nums, v.num)
		}
	}
	if opaque > 0 && plain > 0 {
		fail("values of two forms of %s", typ)
	}
	if opaque+plain == 0 {
		u.result = literal(row.Null, typ)
		return u
	}
	u.result.opaque, u.result.padded = opaque > 0, commonPadding(vs)
	if opaque > 0 {
		for i, v := range vs {
			if v.isNull() {
				u.sqls[i] = nullOf("VARCHAR")
			}
		}
	}
	if typ.OID != row.Numeric || opaque > 0 {
		return u
	}
	d, same := unified(nums)
	u.result.num = d
	for i, v := range vs {
		u.sqls[i] = t.castDecimal(v, d)
	}
	if !same {
		u.displays = make([]string, len(vs))
		for i, v := range vs {
			u.displays[i] = "CAST(" + v.num.shown() + " AS INTEGER)"
		}
		u.result.num.display = "d" // the caller puts the text together
	}
	return u
}

// commonPadding is the length that all values other than NULL have, or 0.
func commonPadding(vs []value) (length int) {
	for _, v := range vs {
		if v.isNull() {
			continue
		}
		if v.padded == 0 || length != 0 && v.padded != length {
			return 0
		}
		length = v.padded
	}
	return length
}

func (t *translator) caseOf(e *expr.Case, s *scope) value {
	var conds []value
	var vs []value
	for _, w := range e.Whens {
		conds = append(conds, t.expr(w.Cond, s))
		vs = append(vs, t.expr(w.Then, s))
	}
	if e.Else != nil {
		vs = append(vs, t.expr(e.Else, s))
	} else {
		vs = append(vs, literal(row.Null, e.Typ))
	}
	u := t.unify(vs, e.Typ)
	write := func(branches []string) string {
		var b strings.Builder
		b.WriteString("(CASE")
		for i, c := range conds {
			fmt.Fprintf(&b, " WHEN %s THEN %s", c.sql, branches[i])
		}
		fmt.Fprintf(&b, " ELSE %s END)", branches[len(conds)])
		return b.String()
	}
	v := u.result
	v.sql = write(u.sqls)
	if u.displays != nil {
		v.num.display = write(u.displays)
	}
	// CASE is the guard: what its branches raise, it means to raise.
	v.raises = len(conds) > 0 && raises(conds)
	return v
}

func (t *translator) coalesce(e *expr.Coalesce, s *scope) value {
	vs := t.exprs(e.Args, s)
	u := t.unify(vs, e.Typ)
	v := u.result
	v.sql = "coalesce(" + strings.Join(u.sqls, ", ") + ")"
	if u.displays != nil {
		var b strings.Builder
		b.WriteString("(CASE")
		for i, a := range u.sqls {
			fmt.Fprintf(&b, " WHEN %s IS NOT NULL THEN %s", a, u.displays[i])
		}
		b.WriteString(" END)")
		v.num.display = b.String()
	}
	return v
}

func (t *translator) minMax(e *expr.MinMax, s *scope) value {
	vs := t.exprs(e.Args, s)
	for _, v := range vs {
		if !orderable(v) {
			fail("GREATEST or LEAST of %s", v.typ)
		}
	}
	u := t.unify(vs, e.Typ)
	if u.displays != nil {
		fail("GREATEST or LEAST of numerics of different scales")
	}
	v := u.result
	word := "greatest"
	if e.Least {
		word = "least"
	}
	v.sql = word + "(" + strings.Join(u.sqls, ", ") + ")"
	if row.KindOf(e.Typ.OID) == row.KindFloat { // DuckDB loses the sign of a zero
		for i := range vs {
			vs[i].sql = fill("CASE WHEN $1 = 0 THEN $1 END", vs[i:])
		}
		v.sql = fill("CASE WHEN $1 <> 0 THEN $1 ELSE coalesce($2) END", []value{v, {sql: join(vs, ", ")}})
	}
	return v
}

// anyAll translates ANY and ALL over a list of elements or a constant array, as IN or as a chain of comparisons.
func (t *translator) anyAll(e *expr.AnyAll, s *scope) value {
	left := t.expr(e.Left, s)
	elems := t.elements(e.Array, s)
	if len(elems) == 0 {
		return value{sql: map[bool]string{true: "true", false: "false"}[e.All], typ: boolType}
	}
	if e.Op.Name == "=" && !e.All || e.Op.Name == "<>" && e.All {
		all := t.comparedBy(e.Op, append([]value{left}, elems...)...)
		l, list := all[0], all[1:]
		not := ""
		if e.All {
			not = "NOT "
		}
		return value{sql: fmt.Sprintf("(%s %sIN (%s))", l.sql, not, join(list, ", ")), typ: boolType}
	}
	terms := make([]value, len(elems))
	for i, v := range elems {
		terms[i] = t.apply(e.Op, []value{left, v}, boolType, nil)
	}
	word := " OR "
	if e.All {
		word = " AND "
	}
	return value{sql: "(" + join(terms, word) + ")", typ: boolType}
}

func (t *translator) elements(e expr.Expr, s *scope) []value {
	if a, ok := e.(*expr.Array); ok && !a.Nested {
		return t.exprs(a.Elems, s)
	}
	v, ok := t.constant(e)
	if !ok || v.Kind() != row.KindList {
		fail("ANY or ALL of a computed array")
	}
	var out []value
	for _, x := range v.List() {
		if x.Kind() == row.KindList {
			fail("ANY or ALL of an array of arrays")
		}
		out = append(out, literal(x, e.Type().Element()))
	}
	return out
}

func (t *translator) subquery(e *expr.Subquery, s *scope) value {
	n, ok := e.Plan.(plan.Node)
	if !ok {
		fail("subquery %T", e.Plan)
	}
	need := make([]bool, len(n.Columns()))
	for i := range need {
		need[i] = e.Kind != expr.Exists
	}
	r := t.node(n, need, s)
	switch e.Kind {
	case expr.Exists:
		return value{sql: "(EXISTS (" + r.text() + "))", typ: boolType}
	case expr.Scalar:
		t.mayDecline = t.mayDecline || !atMostOneRow(n)
		v := r.cols[0]
		if v.num.display != "" {
			return t.scaledSubquery(r)
		}
		v.sql, v.raises = "("+r.text()+")", false
		return v
	case expr.AnyOf, expr.AllOf:
		return t.subqueryComparison(e, r, s)
	}
	fail("a subquery of this kind")
	return value{}
}

func atMostOneRow(n plan.Node) bool {
	switch n := n.(type) {
	case *plan.Project, *plan.Filter:
		return atMostOneRow(n.Inputs()[0])
	case *plan.Aggregate:
		return len(n.Groups) == 0 && n.Sets == nil
	case *plan.Limit:
		return n.Count != nil && !n.WithTies && expr.FoldedValue(n.Count).Int() == 1
	}
	return false
}

// scaledSubquery is a scalar subquery of a numeric whose display scale depends on the row. Value and scale are a subquery each;
// the second one is in the text only where the number is shown or divided.
func (t *translator) scaledSubquery(r *rel) value {
	if r.limit != "" || r.offset != "" {
		fail("a limited subquery of a numeric of changing scale") // the two could pick different rows
	}
	r = t.closed(r)
	v := r.cols[0]
	v.sql, v.num.display = "(SELECT "+v.sql+" FROM "+r.from+")", "(SELECT "+v.num.display+" FROM "+r.from+")"
	return v
}

func (t *translator) subqueryComparison(e *expr.Subquery, r *rel, s *scope) value {
	if len(e.Left) != 1 {
		fail("a row compared with a subquery")
	}
	r = t.closed(r)
	vs := t.comparedBy(e.Ops[0], t.expr(e.Left[0], s), r.cols[0])
	l := vs[0]
	r.cols[0] = vs[1]
	word := "ANY"
	if e.Kind == expr.AllOf {
		word = "ALL"
	}
	return value{sql: fmt.Sprintf("(%s %s %s (%s))", l.sql, e.Ops[0].Name, word, r.text()), typ: boolType}
}
