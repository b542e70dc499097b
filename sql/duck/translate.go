package duck

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// Context is what a statement's values depend on beside the data.
type Context struct {
	// Params are the values of $1...; they go into the text as literals.
	Params []row.Value
	// Now is the transaction's start, StatementTime the statement's.
	Now, StatementTime time.Time
	// Location is the session's time zone; nil: UTC.
	Location *time.Location
	Dates    row.DateOrder
	// Partly says that the result may be read only in part, as that of a cursor.
	Partly bool

	// endless says that the statement may have a recursion without an end.
	endless bool
}

// Translate writes a plan as DuckDB SQL. The error is *Unsupported when a node, function or value has no translation that
// gives exactly PostgreSQL's answer.
func Translate(n plan.Node, c Context) (*Translated, error) {
	return translate(n, plan.AllColumns(n), c.of(n))
}

// of returns the context with what depends on the statement's whole plan, so that a sub-plan can be translated alone.
func (c Context) of(n plan.Node) Context {
	c.endless = seenReads{}.stopsRecursion(n, c.Partly)
	return c
}

// translate leaves the columns that are not needed NULL.
func translate(n plan.Node, need []bool, c Context) (out *Translated, err error) {
	err = attempt(c, func(t *translator) { out = t.query(n, need) })
	return out, err
}

// attempt calls f with a new translator, and gives the *Unsupported with which it fails.
func attempt(c Context, f func(*translator)) (err error) {
	defer func() {
		if r := recover(); r != nil {
			u, ok := r.(*Unsupported)
			if !ok {
				panic(r)
			}
			err = u
		}
	}()
	f(&translator{context: c, bindings: map[*plan.Binding]*binding{}, bounds: map[*plan.Scan][]Bound{}})
	return nil
}

func (t *translator) query(n plan.Node, need []bool) *Translated {
	if n = optimize.ExplicitOrder(n); !endsInOrder(n, false) {
		n = optimize.Resorted(n)
	}
	t.root = optimize.JoinSeeks(n)
	r := t.node(t.root, need, nil)
	out := &Translated{Relations: t.relations, Scans: t.scans, nodes: t.nodes, bounds: t.bounds}
	for i, c := range n.Columns() {
		f := Field{Type: c.Type, Column: r.physical(i), Scale: -1}
		if !need[i] {
			f.Column = -1
		} else if r.cols[i].num.display != "" {
			f.Scale = f.Column + 1
		}
		out.Fields = append(out.Fields, f)
	}
	sql := withText(t.head, t.recursion) + r.selectText("SELECT ", passed)
	out.Fallible, out.FailsLate = t.mayRaise || t.mayDecline, t.failsLate(t.root)
	out.Fragments = strings.Split(sql, scanMark)
	t.orderScans(out)
	return out
}

// endsInOrder reports whether the outermost SELECT of a plan's translation has its ORDER BY. DuckDB may not keep that of a subquery.
func endsInOrder(n plan.Node, projected bool) bool {
	switch n := n.(type) {
	case *plan.Sort:
		return true
	case *plan.With, *plan.Limit:
		return endsInOrder(n.Inputs()[0], projected)
	case *plan.Project:
		return !projected && !plan.HasSubquery(n) && endsInOrder(n.Input, true)
	}
	return false
}

// scanMark is written before and after the number of a scan in the SQL text. No literal contains a NUL, because PostgreSQL's text has none.
const scanMark = "\x00"

// orderScans takes the scans' numbers, which are every second element, out of out.Fragments, and lists the scans in the order of the text.
// A scan that the text repeats is listed each time.
func (t *translator) orderScans(out *Translated) {
	var fragments []string
	var scans []Scan
	for i, part := range out.Fragments {
		if i%2 == 0 {
			fragments = append(fragments, part)
			continue
		}
		n, err := strconv.Atoi(part)
		if err != nil {
			fail("a NUL byte in the query")
		}
		scans = append(scans, t.scans[n])
	}
	out.Fragments, out.Scans = fragments, scans
}

// translator writes one plan. Its methods panic with *Unsupported; attempt recovers.
type translator struct {
	context   Context
	relations []*catalog.Relation
	scans     []Scan
	nodes     []*plan.Scan
	bounds    map[*plan.Scan][]Bound
	aliases   int
	bindings  map[*plan.Binding]*binding
	// head are the definitions at the head of the query; recursion says that one is recursive.
	head      []string
	recursion bool
	root      plan.Node // the top operator
	// mayRaise says that an expression may raise one of PostgreSQL's errors. If root is a projection, inputMayRaise says so of its input.
	mayRaise, inputMayRaise bool
	// mayDecline says that DuckDB may fail on a value with an error that is not PostgreSQL's.
	mayDecline bool
}

// binding is a common table expression under its name in the text.
type binding struct {
	name string
	cols []value
}

func fail(format string, args ...any) { panic(&Unsupported{Reason: fmt.Sprintf(format, args...)}) }

func (t *translator) alias() string {
	t.aliases++
	return "t" + strconv.Itoa(t.aliases)
}

// value is an expression in DuckDB's SQL, closed in itself: it can stand beside any operator.
type value struct {
	sql string
	typ row.Type
	// num describes a numeric: DuckDB holds it as a DECIMAL.
	num decimal
	// opaque values are held as PostgreSQL's text (numerics without limits, arrays, jsonb): they can be passed on, counted
	// and tested for NULL, and nothing else.
	opaque bool
	// raises says that evaluation may raise an error of the kind that queries guard against, such as a division by zero. The guard
	// is then kept in front of it, which spares the row executor from repeating the query.
	raises bool
	// padded is the length of every value of a char(n), if that is known; chars is the value of a char literal.
	padded int
	chars  *string
}

// scope is the input row of an operator, and those of the operators around it.
type scope struct {
	cols  []value
	outer *scope
}

// rel is a query that is still open: more can be added to it before it becomes a subquery.
type rel struct {
	from   string
	where  []string
	cols   []value // unneeded columns have no sql
	order  string
	limit  string
	offset string
	// computed: cols are not plain references, so nothing may refer to them before the query is closed.
	computed bool
	// isJoin says that from is a join, which needs parentheses as the right side of another.
	isJoin bool
}

// shaped reports whether the query has computed columns, an order or a limit. It must become a subquery before a filter or join is added.
func (r *rel) shaped() bool { return r.computed || r.limit != "" || r.offset != "" || r.order != "" }

// physical is the number of the DuckDB column that holds column i.
func (r *rel) physical(i int) int {
	n := 0
	for _, c := range r.cols[:i] {
		if c.sql != "" {
			n++
			if c.num.display != "" {
				n++
			}
		}
	}
	return n
}

// passed and fenced are the formats in which a SELECT returns a column. DuckDB pushes the keys of a join into the scans of its other side,
// also below a LIMIT (duckdb/duckdb#22924) or a DISTINCT ON, which then choose other rows. It does not push them through a function, so
// fenced wraps the column in one that changes nothing.
const passed, fenced = "%s", "least(%s)"

// text is the whole query, as a subquery.
func (r *rel) text() string {
	if r.limit != "" || r.offset != "" {
		return r.selectText("SELECT ", fenced)
	}
	return r.selectText("SELECT ", passed)
}

func (r *rel) selectText(keyword, column string) string {
	var b strings.Builder
	b.WriteString(keyword)
	r.writeColumns(&b, column)
	if r.from != "" {
		b.WriteString(" FROM " + r.from)
	}
	if len(r.where) > 0 {
		b.WriteString(" WHERE " + strings.Join(r.where, " AND "))
	}
	r.writeTail(&b)
	return b.String()
}

func (r *rel) writeColumns(b *strings.Builder, column string) {
	n := 0
	for i, c := range r.cols {
		if c.sql == "" {
			continue
		}
		n++
		if n > 1 {
			b.WriteString(", ")
		}
		fmt.Fprintf(b, column+" AS x%d", c.sql, i)
		if c.num.display != "" {
			fmt.Fprintf(b, ", %s AS x%dd", c.num.display, i)
		}
	}
	if n == 0 {
		b.WriteString("1 AS one")
	}
}

func (r *rel) writeTail(b *strings.Builder) {
	if r.order != "" {
		b.WriteString(" ORDER BY " + r.order)
	}
	if r.limit != "" {
		b.WriteString(" LIMIT " + r.limit)
	}
	if r.offset != "" {
		b.WriteString(" OFFSET " + r.offset)
	}
}

// closed makes r a subquery, whose columns are references.
func (t *translator) closed(r *rel) *rel { return t.wrap(r.text(), r.cols) }

// wrap makes text a subquery of columns x0, x1...
func (t *translator) wrap(text string, cols []value) *rel {
	a := t.alias()
	return &rel{from: "(" + text + ") AS " + a, cols: references(a, cols)}
}

func references(alias string, cols []value) []value {
	out := make([]value, len(cols))
	for i, c := range cols {
		if c.sql == "" {
			continue
		}
		out[i] = value{sql: fmt.Sprintf("%s.x%d", alias, i), typ: c.typ, num: c.num, opaque: c.opaque, padded: c.padded}
		if c.num.display != "" {
			out[i].num.display = fmt.Sprintf("%s.x%dd", alias, i)
		}
	}
	return out
}

// open gives r in a form that takes filters and joins.
func (t *translator) open(r *rel) *rel {
	if r.shaped() {
		return t.closed(r)
	}
	return r
}

// exprs translates a list.
func (t *translator) exprs(es []expr.Expr, s *scope) []value {
	vs := make([]value, len(es))
	for i, e := range es {
		vs[i] = t.expr(e, s)
	}
	return vs
}

func join(vs []value, sep string) string {
	parts := make([]string, len(vs))
	for i, v := range vs {
		parts[i] = v.sql
	}
	return strings.Join(parts, sep)
}
