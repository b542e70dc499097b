package question

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Param is the value of a parameter in text form.
type Param struct {
	Text   string
	Number bool
}

// printer writes a statement.
type printer struct {
	params []Param
	// qualified makes the printer qualify each column with its table. tables counts the items of all FROM lists.
	qualified bool
	tables    int
}

// scope is the FROM list of a query or subquery.
type scope struct {
	*printer
	outer  *scope
	from   string
	joined []joined
}

type joined struct {
	path  path
	table *Table
	alias string
}

func (p *printer) addParam(text string, number bool) string {
	p.params = append(p.params, Param{text, number})
	// The number may not fit the column's type, so cast it
	if _, err := strconv.ParseInt(text, 10, 16); number && err != nil {
		return fmt.Sprintf("$%d::numeric", len(p.params))
	}
	return fmt.Sprintf("$%d", len(p.params))
}

func (p *printer) newScope(outer *scope, t *Table) *scope {
	s := &scope{printer: p, outer: outer}
	s.from = s.add(nil, t)
	return s
}

// add adds a table to the scope and returns its item for the FROM list. A table whose name is already in use in this
// scope or an outer scope gets an alias.
func (s *scope) add(way path, t *Table) string {
	s.tables++
	item, alias := t.Name, t.Name
	for o := s; o != nil; o = o.outer {
		if slices.ContainsFunc(o.joined, func(j joined) bool { return j.table.bare == t.bare }) {
			alias = fmt.Sprintf("t%d", s.tables)
			item = t.Name + " " + alias
		}
	}
	s.joined = append(s.joined, joined{way, t, alias})
	return item
}

// join joins the tables along a path unless they are already joined, and returns the name or alias of the last table.
func (s *scope) join(way path) string {
	if i := slices.IndexFunc(s.joined, func(j joined) bool { return slices.Equal(j.path, way) }); i >= 0 {
		return s.joined[i].alias
	}
	last := way[len(way)-1]
	before, join := s.join(way[:len(way)-1]), " JOIN "
	if way.isToOne() && s.outer == nil { // keep the rows whose foreign key is NULL
		join = " LEFT JOIN "
	}
	s.from += join + s.add(way, last.to())
	s.from += " ON " + last.formatJoin(before, s.join(way))
	return s.join(way)
}

func (s step) formatJoin(before, after string) string {
	if s.up {
		return s.ref.formatJoin(before, after)
	}
	return s.ref.formatJoin(after, before)
}

func (r *Reference) formatJoin(from, to string) string {
	parts := make([]string, len(r.Columns))
	for i := range r.Columns {
		parts[i] = from + "." + r.Columns[i].Name + " = " + to + "." + r.Targets[i].Name
	}
	return strings.Join(parts, " AND ")
}

func (s *scope) formatColumn(way path, c *Column) string {
	if alias := s.join(way); s.qualified {
		return alias + "." + c.Name
	}
	return c.Name
}

// formatConditions returns the SQL conditions of the set r, whose table is at the end of the path at. A ranked set
// becomes one condition: its key must be among the top rows of a subquery.
func (s *scope) formatConditions(at path, r rows) (out []string) {
	s.join(at)
	if r.rank != nil {
		first := s.newScope(s, r.table)
		k, limit := *r.rank, r.limit
		r.rank = nil
		where, key := first.formatConditions(nil, r), first.formatColumn(nil, r.table.Key[0])
		order := first.formatSortKey(sortKey{output{field: k.field, measure: k.measure}, k.desc})
		if limit == "" {
			limit = "1"
		}
		return []string{s.formatColumn(at, r.table.Key[0]) + " IN (SELECT " + key + first.formatBody(where) + " ORDER BY " + order + s.formatLimit(limit, r.limit == "" && r.plural) + ")"}
	}
	for _, c := range r.where {
		out = append(out, s.formatCondition(at, c, r.table))
	}
	return out
}

func (s *scope) formatLimit(n string, ties bool) string {
	if ties {
		return " FETCH FIRST ROW WITH TIES"
	}
	s.params = append(s.params, Param{n, true})
	return fmt.Sprintf(" LIMIT $%d", len(s.params))
}

func (s *scope) formatBody(where []string) string {
	if len(where) == 0 {
		return " FROM " + s.from
	}
	return " FROM " + s.from + " WHERE " + strings.Join(where, " AND ")
}

// formatSubquery returns a correlated subquery over the set r. The path way leads to r from the outer table, which is
// at the end of the path at. selected returns the subquery's select list.
func (s *scope) formatSubquery(at, way path, r rows, selected func(sub *scope, end path) string) string {
	outer := s.join(at)
	sub := s.newScope(s, way[0].to())
	where := append([]string{way[0].formatJoin(outer, sub.join(nil))}, sub.formatConditions(way[1:], r)...)
	text := selected(sub, way[1:])
	return "(SELECT " + text + sub.formatBody(where) + ")"
}

// formatMeasure returns a subquery that computes an aggregate for each row of the table at the end of the path at. A
// count or sum of no rows is 0.
func (s *scope) formatMeasure(at path, m *measure) string {
	text := s.formatSubquery(at, m.path, m.of, func(sub *scope, end path) string {
		if last := m.path[len(m.path)-1].ref; m.column == nil && m.path.repeats() && len(last.Targets) == 1 {
			return "count(DISTINCT " + sub.formatColumn(end, last.Targets[0]) + ")"
		}
		return sub.formatOutput(output{field: field{end, m.column}, op: m.op})
	})
	if m.op == "sum" {
		return "coalesce(" + text + ", 0)"
	}
	return text
}

func (s *scope) formatCondition(at path, c condition, t *Table) (text string) {
	exists := func(r rows) string {
		return "EXISTS " + s.formatSubquery(at, c.path, r, func(*scope, path) string { return "1" })
	}
	switch {
	case len(c.any) == 1:
		one := c.any[0]
		one.not = one.not != c.not
		return s.formatCondition(at, one, t)
	case c.any != nil:
		parts := make([]string, len(c.any))
		for i, one := range c.any {
			parts[i] = s.formatCondition(at, one, t)
		}
		text = "(" + strings.Join(parts, " OR ") + ")"
	case c.related != nil:
		text = exists(*c.related)
	case c.measure != nil:
		text = s.formatTest(s.formatMeasure(at, c.measure), c.test, true)
	case !c.path.isToOne():
		text = exists(rows{table: c.table(t), where: []condition{{field: field{column: c.column}, test: c.test}}})
	case c.average:
		all := s.newScope(s, c.table(t))
		text = s.formatColumn(plus(at, c.path...), c.column) + " " + c.op + " (SELECT avg(" + all.formatColumn(nil, c.column) + ")" + all.formatBody(nil) + ")"
	case c.op == "empty":
		column := s.formatColumn(plus(at, c.path...), c.column)
		text = column + " IS NULL"
		switch {
		case c.column.Kind == Text:
			text = "(" + text + " OR length(" + column + "::text) = 0)"
		case c.column.Kind == Number && !c.column.mentions("id") && !c.column.mentions("balance"):
			text = "(" + text + " OR " + column + " <= 0)"
		case c.column.Kind == Number:
			text = "(" + text + " OR " + column + " = 0)"
		}
	default:
		text = s.formatTest(s.formatColumn(plus(at, c.path...), c.column), c.test, c.column.Kind == Number)
	}
	if c.not {
		return "NOT (" + text + ")"
	}
	return text
}

func (s *scope) formatTest(value string, t test, number bool) string {
	var list []string
	for _, v := range t.values {
		list = append(list, s.addParam(v, number))
	}
	for _, sp := range t.spans {
		var bounds []string
		if !sp.from.IsZero() {
			bounds = append(bounds, value+" >= "+s.addParam(sp.format(sp.from), false))
		}
		if !sp.to.IsZero() {
			bounds = append(bounds, value+" < "+s.addParam(sp.format(sp.to), false))
		}
		list = append(list, strings.Join(bounds, " AND "))
	}
	switch {
	case t.op == "during" && len(list) == 1:
		return list[0]
	case t.op == "during":
		return "(" + strings.Join(list, " OR ") + ")"
	case t.op == "between":
		return value + " BETWEEN " + list[0] + " AND " + list[1]
	case t.op == "like":
		return value + "::text ILIKE " + list[0]
	case len(list) > 1 && t.op == "<>":
		return value + " NOT IN (" + strings.Join(list, ", ") + ")"
	case len(list) > 1:
		return value + " IN (" + strings.Join(list, ", ") + ")"
	}
	return value + " " + t.op + " " + list[0]
}

func (s *scope) formatOutput(o output) string {
	switch {
	case o.measure != nil:
		return s.formatMeasure(nil, o.measure)
	case o.key != nil:
		return "count(DISTINCT " + s.formatColumn(nil, o.key) + ")"
	case o.column == nil:
		return "count(*)"
	case o.op == "count":
		return "count(DISTINCT " + s.formatColumn(o.path, o.column) + ")"
	case o.op != "":
		return o.op + "(" + s.formatColumn(o.path, o.column) + ")"
	case o.grain == "hour":
		return "date_trunc('hour', " + s.formatColumn(o.path, o.column) + ")"
	case o.grain != "":
		return "date_trunc('" + o.grain + "', " + s.formatColumn(o.path, o.column) + ")::date"
	}
	return s.formatColumn(o.path, o.column)
}

func (s *scope) formatSortKey(k sortKey) string {
	if k.desc {
		return s.formatOutput(k.output) + " DESC NULLS LAST"
	}
	return s.formatOutput(k.output)
}

var plain = compileLazily(`^[a-z][a-z0-9_]*$`)

// formatHeading returns the AS clause that names an aggregate or a truncated time in the result. It returns "" for
// other outputs, and for a name that would need quoting.
func (o output) formatHeading(base *Table) string {
	op, column := o.op, o.column
	if m := o.measure; m != nil {
		op, column, base = m.op, m.column, m.of.table
	}
	name := o.grain
	switch {
	case op != "" && column == nil:
		name = "number_of_" + base.bare
	case op != "":
		name = op + "_" + column.bare
	}
	if !plain().MatchString(name) {
		return ""
	}
	return " AS " + name
}

// selectIdentity returns the columns that identify the rows of table t, which is at the end of a path. These are the
// label, plus the key if key is set. Without a label they are the key, or else all columns.
func selectIdentity(way path, t *Table, key bool) (out []output) {
	columns := t.Key
	if len(way) > 0 && len(columns) == 0 && way[len(way)-1].up {
		columns = way[len(way)-1].ref.Targets
	}
	switch label := t.label(); {
	case label != nil && key:
		columns = plus(columns, label)
	case label != nil:
		columns = []*Column{label}
	case len(columns) == 0:
		columns = t.Columns
	}
	for _, c := range columns {
		out = append(out, output{field: field{way, c}})
	}
	return out
}

func (s *scope) formatOutputs(outputs []output, base *Table, shown bool) (out []string) {
	for _, o := range outputs {
		each := []output{o}
		if o.column == nil && o.op == "" && o.measure == nil {
			each = selectIdentity(o.path, o.table(base), !shown)
		}
		for _, o := range each {
			text := s.formatOutput(o)
			if shown {
				text += o.formatHeading(base)
			}
			if !slices.Contains(out, text) {
				out = append(out, text)
			}
		}
	}
	return out
}

// formatSQL returns the statement's SQL text and parameters. Columns are qualified only if the statement reads several
// tables.
func (st *statement) formatSQL() (string, []Param) {
	p := &printer{qualified: true}
	text := st.print(p)
	if p.tables == 1 {
		p = &printer{}
		text = st.print(p)
	}
	return text, p.params
}

func (st *statement) print(p *printer) string {
	s := p.newScope(nil, st.base)
	shown := s.formatOutputs(st.shown, st.base, true)
	if o := st.shown[0]; len(st.shown) == 1 && o.column == nil && o.op == "" {
		shown = []string{"*"}
		if p.qualified {
			shown[0] = s.join(o.path) + ".*"
		}
	}
	var where, having, order []string
	for _, f := range st.filters {
		where = append(where, s.formatConditions(f.path, f.rows)...)
	}
	groups := s.formatOutputs(st.groups, st.base, false)
	for _, h := range st.having {
		having = append(having, s.formatTest(s.formatOutput(h.output), h.test, true))
		if h.not {
			having[len(having)-1] = "NOT (" + having[len(having)-1] + ")"
		}
	}
	for _, k := range st.order {
		order = append(order, s.formatSortKey(k))
	}
	if order == nil && groups != nil {
		order = s.formatOutputs(slices.DeleteFunc(slices.Clone(st.shown), func(o output) bool { return o.op != "" }), st.base, true)
		for i, o := range order {
			order[i] = strconv.Itoa(slices.Index(shown, o) + 1)
		}
	}
	text := "SELECT "
	if st.distinct && groups == nil && st.shown[0].op == "" {
		text += "DISTINCT "
	}
	text += strings.Join(shown, ", ") + s.formatBody(where) + formatClause(" GROUP BY ", groups, ", ") + formatClause(" HAVING ", having, " AND ") + formatClause(" ORDER BY ", order, ", ")
	if st.limit != "" {
		text += s.formatLimit(st.limit, st.ties)
	}
	return text
}

func formatClause(keyword string, parts []string, separator string) string {
	if len(parts) == 0 {
		return ""
	}
	return keyword + strings.Join(parts, separator)
}
