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
	// qualified writes each column with its table; tables counts the items of all FROM lists.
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

func (p *printer) param(text string, number bool) string {
	p.params = append(p.params, Param{text, number})
	if _, err := strconv.ParseInt(text, 10, 16); number && err != nil { // it may not fit the column's type
		return fmt.Sprintf("$%d::numeric", len(p.params))
	}
	return fmt.Sprintf("$%d", len(p.params))
}

func (p *printer) scope(outer *scope, t *Table) *scope {
	s := &scope{printer: p, outer: outer}
	s.from = s.add(nil, t)
	return s
}

// add enters a table and returns its item of the FROM list. A table that is visible already gets an alias.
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

// alias joins the tables of a path, and returns the name of the last.
func (s *scope) alias(way path) string {
	if i := slices.IndexFunc(s.joined, func(j joined) bool { return slices.Equal(j.path, way) }); i >= 0 {
		return s.joined[i].alias
	}
	last := way[len(way)-1]
	before, join := s.alias(way[:len(way)-1]), " JOIN "
	if way.toOne() && s.outer == nil { // a row that refers to nothing still counts
		join = " LEFT JOIN "
	}
	s.from += join + s.add(way, last.to())
	s.from += " ON " + last.on(before, s.alias(way))
	return s.alias(way)
}

func (s step) on(before, after string) string {
	if s.up {
		return s.ref.on(before, after)
	}
	return s.ref.on(after, before)
}

func (r *Reference) on(from, to string) string {
	parts := make([]string, len(r.Columns))
	for i := range r.Columns {
		parts[i] = from + "." + r.Columns[i].Name + " = " + to + "." + r.Targets[i].Name
	}
	return strings.Join(parts, " AND ")
}

func (s *scope) column(way path, c *Column) string {
	if alias := s.alias(way); s.qualified {
		return alias + "." + c.Name
	}
	return c.Name
}

// conditions writes those of a set of rows at the end of a path.
func (s *scope) conditions(at path, r rows) (out []string) {
	s.alias(at)
	if r.rank != nil {
		first := s.scope(s, r.table)
		k, limit := *r.rank, r.limit
		r.rank = nil
		where, key := first.conditions(nil, r), first.column(nil, r.table.Key[0])
		order := first.sortKey(sortKey{output{field: k.field, measure: k.measure}, k.desc})
		if limit == "" {
			limit = "1"
		}
		return []string{s.column(at, r.table.Key[0]) + " IN (SELECT " + key + first.body(where) + " ORDER BY " + order + s.limit(limit, r.limit == "" && r.plural) + ")"}
	}
	for _, c := range r.where {
		out = append(out, s.condition(at, c, r.table))
	}
	return out
}

func (s *scope) limit(n string, ties bool) string {
	if ties {
		return " FETCH FIRST ROW WITH TIES"
	}
	s.params = append(s.params, Param{n, true})
	return fmt.Sprintf(" LIMIT $%d", len(s.params))
}

func (s *scope) body(where []string) string {
	if len(where) == 0 {
		return " FROM " + s.from
	}
	return " FROM " + s.from + " WHERE " + strings.Join(where, " AND ")
}

// subquery selects from the rows that a path leads to from the table at the end of at.
func (s *scope) subquery(at, way path, r rows, selected func(sub *scope, end path) string) string {
	outer := s.alias(at)
	sub := s.scope(s, way[0].to())
	where := append([]string{way[0].on(outer, sub.alias(nil))}, sub.conditions(way[1:], r)...)
	text := selected(sub, way[1:])
	return "(SELECT " + text + sub.body(where) + ")"
}

// measure writes an aggregate for each row at the end of at. It is 0 for a count or sum of no rows.
func (s *scope) measure(at path, m *measure) string {
	text := s.subquery(at, m.path, m.of, func(sub *scope, end path) string {
		if last := m.path[len(m.path)-1].ref; m.column == nil && m.path.repeats() && len(last.Targets) == 1 {
			return "count(DISTINCT " + sub.column(end, last.Targets[0]) + ")"
		}
		return sub.output(output{field: field{end, m.column}, op: m.op})
	})
	if m.op == "sum" {
		return "coalesce(" + text + ", 0)"
	}
	return text
}

func (s *scope) condition(at path, c condition, t *Table) (text string) {
	exists := func(r rows) string {
		return "EXISTS " + s.subquery(at, c.path, r, func(*scope, path) string { return "1" })
	}
	switch {
	case len(c.any) == 1:
		one := c.any[0]
		one.not = one.not != c.not
		return s.condition(at, one, t)
	case c.any != nil:
		parts := make([]string, len(c.any))
		for i, one := range c.any {
			parts[i] = s.condition(at, one, t)
		}
		text = "(" + strings.Join(parts, " OR ") + ")"
	case c.related != nil:
		text = exists(*c.related)
	case c.measure != nil:
		text = s.test(s.measure(at, c.measure), c.test, true)
	case !c.path.toOne():
		text = exists(rows{table: c.table(t), where: []condition{{field: field{column: c.column}, test: c.test}}})
	case c.average:
		all := s.scope(s, c.table(t))
		text = s.column(plus(at, c.path...), c.column) + " " + c.op + " (SELECT avg(" + all.column(nil, c.column) + ")" + all.body(nil) + ")"
	case c.op == "empty":
		column := s.column(plus(at, c.path...), c.column)
		switch text = column + " IS NULL"; {
		case c.column.Kind == Text:
			text = "(" + text + " OR length(" + column + "::text) = 0)"
		case c.column.Kind == Number && !c.column.mentions("id") && !c.column.mentions("balance"):
			text = "(" + text + " OR " + column + " <= 0)"
		case c.column.Kind == Number:
			text = "(" + text + " OR " + column + " = 0)"
		}
	default:
		text = s.test(s.column(plus(at, c.path...), c.column), c.test, c.column.Kind == Number)
	}
	if c.not {
		return "NOT (" + text + ")"
	}
	return text
}

func (s *scope) test(value string, t test, number bool) string {
	var list []string
	for _, v := range t.values {
		list = append(list, s.param(v, number))
	}
	for _, sp := range t.spans {
		var bounds []string
		if !sp.from.IsZero() {
			bounds = append(bounds, value+" >= "+s.param(sp.text(sp.from), false))
		}
		if !sp.to.IsZero() {
			bounds = append(bounds, value+" < "+s.param(sp.text(sp.to), false))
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

func (s *scope) output(o output) string {
	switch {
	case o.measure != nil:
		return s.measure(nil, o.measure)
	case o.key != nil:
		return "count(DISTINCT " + s.column(nil, o.key) + ")"
	case o.column == nil:
		return "count(*)"
	case o.op == "count":
		return "count(DISTINCT " + s.column(o.path, o.column) + ")"
	case o.op != "":
		return o.op + "(" + s.column(o.path, o.column) + ")"
	case o.grain == "hour":
		return "date_trunc('hour', " + s.column(o.path, o.column) + ")"
	case o.grain != "":
		return "date_trunc('" + o.grain + "', " + s.column(o.path, o.column) + ")::date"
	}
	return s.column(o.path, o.column)
}

func (s *scope) sortKey(k sortKey) string {
	if k.desc {
		return s.output(k.output) + " DESC NULLS LAST"
	}
	return s.output(k.output)
}

var plain = once(`^[a-z][a-z0-9_]*$`)

// heading names an aggregate or a part of a time in the result.
func (o output) heading(base *Table) string {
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

// identity returns the columns that identify the rows at the end of a path: their label if they have one, and with key also their key.
func identity(way path, t *Table, key bool) (out []output) {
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

func (s *scope) list(outputs []output, base *Table, shown bool) (out []string) {
	for _, o := range outputs {
		each := []output{o}
		if o.column == nil && o.op == "" && o.measure == nil {
			each = identity(o.path, o.table(base), !shown)
		}
		for _, o := range each {
			text := s.output(o)
			if shown {
				text += o.heading(base)
			}
			if !slices.Contains(out, text) {
				out = append(out, text)
			}
		}
	}
	return out
}

// sql writes the statement. Columns are written with their table only if it has several.
func (st *statement) sql() (string, []Param) {
	p := &printer{qualified: true}
	text := st.print(p)
	if p.tables == 1 {
		p = &printer{}
		text = st.print(p)
	}
	return text, p.params
}

func (st *statement) print(p *printer) string {
	s := p.scope(nil, st.base)
	shown := s.list(st.shown, st.base, true)
	if o := st.shown[0]; len(st.shown) == 1 && o.column == nil && o.op == "" {
		if shown = []string{"*"}; p.qualified {
			shown[0] = s.alias(o.path) + ".*"
		}
	}
	var where, having, order []string
	for _, f := range st.filters {
		where = append(where, s.conditions(f.path, f.rows)...)
	}
	groups := s.list(st.groups, st.base, false)
	for _, h := range st.having {
		if having = append(having, s.test(s.output(h.output), h.test, true)); h.not {
			having[len(having)-1] = "NOT (" + having[len(having)-1] + ")"
		}
	}
	for _, k := range st.order {
		order = append(order, s.sortKey(k))
	}
	if order == nil && groups != nil {
		order = s.list(slices.DeleteFunc(slices.Clone(st.shown), func(o output) bool { return o.op != "" }), st.base, true)
		for i, o := range order {
			order[i] = strconv.Itoa(slices.Index(shown, o) + 1)
		}
	}
	text := "SELECT "
	if st.distinct && groups == nil && st.shown[0].op == "" {
		text += "DISTINCT "
	}
	text += strings.Join(shown, ", ") + s.body(where) + clause(" GROUP BY ", groups, ", ") + clause(" HAVING ", having, " AND ") + clause(" ORDER BY ", order, ", ")
	if st.limit != "" {
		text += s.limit(st.limit, st.ties)
	}
	return text
}

func clause(keyword string, parts []string, separator string) string {
	if len(parts) == 0 {
		return ""
	}
	return keyword + strings.Join(parts, separator)
}
