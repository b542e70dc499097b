package duck

import (
	"fmt"
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

func (t *translator) aggregate(n *plan.Aggregate, need []bool, outer *scope) *rel {
	r := t.node(n.Input, inputNeed(n, n.Input, nil), outer)
	if r.shaped() {
		r = t.closed(r)
	}
	keys := t.exprs(n.Groups, &scope{r.cols, outer})
	if n.Sets != nil {
		r, keys = t.withOwnColumns(r, keys)
	}
	s := &scope{r.cols, outer}
	out := &rel{from: r.from, where: r.where}
	var groups []string
	for _, v := range keys {
		key := t.groupKey(v)
		if key.sql != v.sql { // The key is a trimmed char value, so the value that is shown comes from one of the group's rows.
			v.sql = "any_value(" + v.sql + ")"
		}
		if key.sql != v.sql && n.Sets != nil {
			v.sql = fmt.Sprintf("(CASE WHEN grouping(%s) = 0 THEN %s END)", key.sql, v.sql)
		}
		groups, out.cols = append(groups, key.sql), append(out.cols, v)
	}
	for i, c := range n.Calls {
		if k := len(n.Groups) + i; !need[k] {
			out.cols = append(out.cols, value{})
			continue
		}
		v := t.aggregateCall(c, s)
		v.typ = c.Typ
		out.cols = append(out.cols, v)
	}
	if n.Sets != nil {
		if need[len(need)-1] && len(need) > len(out.cols) {
			fail("GROUPING()")
		}
		out.cols = append(out.cols, value{})
	}
	if len(groups) == 0 && n.Sets == nil && !slices.Contains(need, true) {
		return &rel{cols: out.cols, computed: true} // one row, of which nothing is read
	}
	text := out.text() + groupBy(n, groups)
	return t.wrap(text, out.cols)
}

// withOwnColumns gives each key a column of its own. DuckDB would take two keys with the same text for one in all grouping sets.
func (t *translator) withOwnColumns(r *rel, keys []value) (*rel, []value) {
	width := len(r.cols)
	r.cols = slices.Concat(r.cols, keys)
	r = t.closed(r)
	return r, r.cols[width:]
}

func groupBy(n *plan.Aggregate, groups []string) string {
	if n.Sets == nil {
		if len(groups) == 0 {
			return ""
		}
		return " GROUP BY " + strings.Join(groups, ", ")
	}
	sets := make([]string, len(n.Sets))
	for i, s := range n.Sets {
		names := make([]string, len(s))
		for k, g := range s {
			names[k] = groups[g]
		}
		sets[i] = "(" + strings.Join(names, ", ") + ")"
	}
	return " GROUP BY GROUPING SETS (" + strings.Join(sets, ", ") + ")"
}

// call is an aggregate or window call with its parts translated; suffix is what follows the argument list (FILTER, OVER).
type call struct {
	distinct string
	order    string
	suffix   string
	isWindow bool
}

// over writes DuckDB's aggregate f over sql.
func (c call) over(f, sql string) string {
	return fmt.Sprintf("%s(%s%s%s)%s", f, c.distinct, sql, c.order, c.suffix)
}

func (t *translator) aggregateCall(a plan.AggregateCall, s *scope) value {
	if len(a.Direct) > 0 {
		fail("an ordered-set aggregate")
	}
	c := call{}
	if a.Distinct {
		c.distinct = "DISTINCT "
	}
	if len(a.InputOrder()) > 0 && (!orderless[a.Func.Name] || row.KindOf(a.Typ.OID) == row.KindFloat) {
		if a.Func.Name != "string_agg" || a.Distinct {
			fail("%s with ORDER BY", a.Func.Name)
		}
		c.order = " ORDER BY " + t.orderBy(a.OrderBy, s)
	}
	if all := append(slices.Clip(a.Args), a.Filter); readsOnlyOuterRow(all) {
		fail("an aggregate over the surrounding row") // DuckDB would compute it in the surrounding query
	}
	args, filter := t.filtered(a.Args, a.Filter, s)
	c.suffix = filter
	if a.Star {
		return value{sql: "count(*)" + c.suffix, typ: a.Typ}
	}
	return t.aggregateOver(a.Func, args, a.Args, c, a.Typ)
}

func readsOnlyOuterRow(es []expr.Expr) bool {
	es = slices.DeleteFunc(es, func(e expr.Expr) bool { return e == nil })
	return !plan.ReadsFrom(0, es) && plan.Outer(&plan.Values{Rows: [][]expr.Expr{es}})
}

// filtered translates the arguments of a call and its FILTER clause. DuckDB computes the arguments first, so one that may raise an
// error gets the filter as a guard.
func (t *translator) filtered(es []expr.Expr, filter expr.Expr, s *scope) (args []value, clause string) {
	args = t.exprs(es, s)
	if filter == nil {
		return args, ""
	}
	for i, v := range args {
		if v.raises {
			args[i] = t.expr(expr.OnlyIf(filter, es[i]), s)
		}
	}
	return args, " FILTER (WHERE " + t.expr(filter, s).sql + ")"
}

// orderless aggregates do not depend on the order of their input, unless they round.
var orderless = map[string]bool{"count": true, "sum": true, "avg": true, "min": true, "max": true, "bool_and": true, "bool_or": true, "every": true}

// aggregateOver is the allow-list of aggregates.
func (t *translator) aggregateOver(f *expr.Func, args []value, es []expr.Expr, c call, typ row.Type) value {
	name := f.Name
	if name == "count" && len(args) == 1 {
		v := args[0]
		if c.distinct != "" {
			v = t.comparable(v)
		}
		return value{sql: c.over("count", v.sql), typ: typ}
	}
	for _, v := range args {
		if v.opaque {
			fail("%s over %s", name, v.typ)
		}
	}
	if name == "rate" || name == "time_weight" {
		return value{sql: t.overReadings(name, args, es, c), typ: typ}
	}
	switch signature(f) {
	case "sum(int2)", "sum(int4)":
		return value{sql: "CAST(" + c.over("sum", args[0].sql) + " AS BIGINT)", typ: typ}
	case "sum(int8)":
		return value{sql: "CAST(" + c.over("sum", args[0].sql) + " AS " + decimalType(maxDigits, 0) + ")", typ: typ, num: fixed(maxDigits, 0)}
	case "sum(numeric)":
		return t.sumNumeric(args[0], c)
	case "sum(float8)", "avg(float8)":
		// DuckDB overflows to infinity without an error. The arguments are computed before the first row.
		t.mayRaise = true
		return value{sql: c.over(name, "mdb_summand("+args[0].sql+")"), typ: typ}
	case "avg(int2)", "avg(int4)", "avg(int8)":
		sum := value{sql: "CAST(" + c.over("sum", args[0].sql) + " AS " + decimalType(maxDigits, 0) + ")", num: fixed(maxDigits, 0)}
		return t.average(sum, c, args[0].sql)
	case "avg(numeric)":
		return t.average(t.sumNumeric(args[0], c), c, args[0].sql)
	case "bool_and(bool)", "bool_or(bool)":
		return value{sql: c.over(name, args[0].sql), typ: typ}
	case "every(bool)":
		return value{sql: c.over("bool_and", args[0].sql), typ: typ}
	case "string_agg(text,text)":
		if sep, ok := t.constant(es[1]); ok && !sep.IsNull() && c.order != "" {
			return value{sql: fmt.Sprintf("string_agg(%s, %s%s)%s", args[0].sql, args[1].sql, c.order, c.suffix), typ: typ}
		}
	}
	if (name == "first" || name == "last") && orderable(args[0]) && orderable(args[1]) {
		// Structs compare field by field with NULL greatest, which is our rule for rows of one time.
		v, extreme := args[0], map[string]string{"first": "min", "last": "max"}[name]
		v.sql = "(" + c.over(extreme, fmt.Sprintf("CASE WHEN %[1]s IS NOT NULL THEN {'t': %[1]s, 'v': %s} END", args[1].sql, v.sql)) + ").v"
		return v
	}
	if (name == "min" || name == "max") && len(args) == 1 && orderable(args[0]) {
		v := args[0]
		v.sql = c.over(name, v.sql)
		v.typ = typ
		return v
	}
	fail("aggregate %s", signature(f))
	return value{}
}

// orderable reports whether min and max find the one value: equal values must be the same value.
func orderable(v value) bool {
	switch v.typ.OID {
	case row.BPChar, row.Interval:
		return false
	}
	return !v.opaque && v.num.display == ""
}

// rowDigits bounds the number of rows that one aggregate can read.
const rowDigits = 13

func (t *translator) sumNumeric(v value, c call) value {
	d := fixed(maxDigits, v.num.scale)
	if v.num.display != "" {
		d.display = c.over("max", v.num.display)
		if c.distinct != "" {
			fail("sum(DISTINCT) of numerics of different scales")
		}
	}
	mayOverflow := v.num.precision+rowDigits > maxDigits
	if mayOverflow && c.isWindow { // DuckDB never ends a window whose sum overflows, so no value may be large enough for that.
		v.sql = fmt.Sprintf("(CASE WHEN abs(CAST(%[1]s AS DOUBLE)) > 9e%[2]d THEN %[3]s ELSE %[1]s END)", v.sql, maxDigits-rowDigits-1-v.num.scale, t.beyond("a sum"))
	}
	sum := "CAST(" + c.over("sum", v.sql) + " AS " + decimalType(maxDigits, v.num.scale) + ")"
	if mayOverflow && !c.isWindow {
		// DuckDB adds its partial sums without a check. A sum of floats tells whether they can have wrapped round.
		c.distinct = ""
		size := c.over("sum", "abs(CAST("+v.sql+" AS DOUBLE))")
		sum = fmt.Sprintf("(CASE WHEN %s > 9e%d THEN %s ELSE %s END)", size, maxDigits-1-v.num.scale, t.beyond("a sum"), sum)
	}
	return value{sql: sum, typ: numericType, num: d}
}

// average is PostgreSQL's: the numeric quotient of sum and count, NULL of nothing.
func (t *translator) average(sum value, c call, arg string) value {
	count := value{sql: "nullif(" + c.over("count", arg) + ", 0)", num: fixed(19, 0)}
	q := t.quotient(sum, count)
	q.raises = false
	return q
}

func (t *translator) window(n *plan.Window, need []bool, outer *scope) *rel {
	width := len(n.Input.Columns())
	r := t.node(n.Input, inputNeed(n, n.Input, need[:width]), outer)
	if r.shaped() {
		r = t.closed(r)
	}
	s := &scope{r.cols, outer}
	cols := slices.Clone(r.cols)
	for i, c := range n.Calls {
		if !need[width+i] {
			cols = append(cols, value{})
			continue
		}
		v := t.windowCall(c, s)
		v.typ = c.Typ
		cols = append(cols, v)
	}
	out := &rel{from: r.from, where: r.where, cols: cols}
	return t.closed(out)
}

func (t *translator) windowCall(w plan.WindowCall, s *scope) value {
	if w.IgnoreNulls {
		fail("IGNORE NULLS")
	}
	var over []string
	if len(w.PartitionBy) > 0 {
		var keys []string
		for _, v := range t.exprs(w.PartitionBy, s) {
			keys = append(keys, t.comparable(v).sql)
		}
		over = append(over, "PARTITION BY "+strings.Join(keys, ", "))
	}
	if len(w.OrderBy) > 0 {
		over = append(over, "ORDER BY "+t.orderBy(w.OrderBy, s))
	}
	over = append(over, t.frame(w.Frame))
	args, filter := t.filtered(w.Args, w.Filter, s)
	c := call{suffix: filter + " OVER (" + strings.Join(over, " ") + ")", isWindow: true}
	if w.Star {
		return value{sql: "count(*)" + c.suffix}
	}
	switch w.Func.Name {
	case "row_number", "rank", "dense_rank", "percent_rank", "cume_dist":
		return value{sql: w.Func.Name + "()" + c.suffix}
	case "ntile":
		if n, ok := t.constant(w.Args[0]); !ok || n.IsNull() || n.Int() <= 0 {
			fail("ntile of what is no positive constant")
		}
		return value{sql: "CAST(" + c.over("ntile", args[0].sql) + " AS INTEGER)"}
	case "first_value", "last_value":
		v := args[0]
		if v.num.display != "" {
			fail("%s of numerics of different scales", w.Func.Name)
		}
		v.sql = c.over(w.Func.Name, v.sql)
		return v
	case "lag", "lead", "nth_value":
		return t.shift(w, args, c)
	}
	return t.aggregateOver(w.Func, args, w.Args, c, w.Typ)
}

// shift translates lag, lead and nth_value.
func (t *translator) shift(w plan.WindowCall, args []value, c call) value {
	v := args[0]
	if v.num.display != "" {
		fail("%s of numerics of different scales", w.Func.Name)
	}
	parts := []string{v.sql}
	if len(args) > 1 {
		n, ok := t.constant(w.Args[1])
		if !ok || n.IsNull() || w.Func.Name == "nth_value" && n.Int() <= 0 {
			fail("%s with a computed offset", w.Func.Name)
		}
		parts = append(parts, fmt.Sprint(n.Int()))
	}
	if len(args) > 2 {
		u := t.unify([]value{v, args[2]}, w.Typ)
		if u.displays != nil {
			fail("%s of numerics of different scales", w.Func.Name)
		}
		v, parts[0] = u.result, u.sqls[0]
		parts = append(parts, u.sqls[1])
	}
	v.sql = c.over(w.Func.Name, strings.Join(parts, ", "))
	return v
}

func (t *translator) frame(f plan.Frame) string {
	mode := [...]string{"RANGE", "ROWS", "GROUPS"}[f.Mode]
	bound := func(b plan.Bound) string {
		switch b.Kind {
		case plan.UnboundedPreceding:
			return "UNBOUNDED PRECEDING"
		case plan.UnboundedFollowing:
			return "UNBOUNDED FOLLOWING"
		case plan.CurrentRow:
			return "CURRENT ROW"
		}
		n, ok := t.constant(b.Offset)
		if !ok || n.IsNull() || f.Mode == plan.Range || n.Int() < 0 {
			fail("a frame with this offset")
		}
		if b.Kind == plan.Preceding {
			return fmt.Sprintf("%d PRECEDING", n.Int())
		}
		return fmt.Sprintf("%d FOLLOWING", n.Int())
	}
	s := mode + " BETWEEN " + bound(f.Start) + " AND " + bound(f.End)
	return s + [...]string{"", " EXCLUDE CURRENT ROW", " EXCLUDE GROUP", " EXCLUDE TIES"}[f.Exclude]
}
