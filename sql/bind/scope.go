package bind

import (
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/proto"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file resolves the names of columns. A scope has the items of FROM that an expression may name, and points to the scope around it.
// The right side of a join is bound inside a scope that has the left side, so one query level can have several scopes. A column that
// "yields" is a system column of a stream, which gives way to any other meaning of its name.

// leftSide says whether a scope holds the left side of a join, and whether the right side may then refer to it.
type leftSide uint8

const (
	notLeft leftSide = iota
	// leftOpen can be referenced.
	leftOpen
	// leftClosed cannot be referenced: the right side is not lateral.
	leftClosed
	// leftOuter cannot be referenced because the join is RIGHT or FULL.
	leftOuter
)

// queryLevel is one query level: everything its FROM names, visible or not, for hints.
type queryLevel struct {
	items []*item
	// nullable is set while a side of an outer join is checked that may have no row.
	nullable bool
	// text is the level's parse tree, and references are its column references once usesWholeRow has collected them.
	text       proto.Message
	references []*pg.ColumnRef
}

// newScope is an empty scope of a new query level.
func newScope(outer *scope) *scope { return &scope{outer: outer, level: &queryLevel{}} }

// closed returns a chain of scopes in which the left sides of a level's joins cannot be referenced.
func closed(s *scope, l *queryLevel) *scope {
	if s == nil || s.left == notLeft || s.level != l {
		return s
	}
	c := *s
	c.left, c.outer = leftClosed, closed(s.outer, l)
	return &c
}

// lastOfLevel reports whether the next scope outwards belongs to another level: a join's left side and what is left of the
// join are one level of the query.
func (s *scope) lastOfLevel() bool {
	return s.left == notLeft || s.outer == nil || s.outer.left == notLeft || s.outer.level != s.level
}

// relationScope is the scope of one relation's columns at offset 0.
func relationScope(r *catalog.Relation, alias string, outer *scope) *scope {
	s := newScope(outer)
	it := relationItem(r, alias)
	s.items, s.level.items = []*item{it}, []*item{it}
	return s
}

// relationItem is what a relation offers under an alias ("": its name).
func relationItem(r *catalog.Relation, alias string) *item {
	it := &item{alias: alias, relation: r}
	if alias == "" {
		it.alias, it.schema = r.Name, r.Schema
	}
	it.columns = namedColumns(relationColumns(r))
	for i := range it.columns {
		it.columns[i].unlisted, it.columns[i].dropped, it.columns[i].own = r.Columns[i].Hidden, r.Columns[i].Dropped, true
		it.columns[i].yields = r.IsShadowable(i)
	}
	it.label()
	return it
}

// relationColumns are a relation's columns as a Scan gives them.
func relationColumns(r *catalog.Relation) []plan.Column {
	cols := make([]plan.Column, len(r.Columns))
	for i, c := range r.Columns {
		cols[i] = plan.Column{Name: c.Name, Type: c.Type, Relation: uint32(r.OID()), Attribute: int16(i + 1), Collation: c.Collation}
	}
	return cols
}

// namedColumns are item columns that stand at 0.. in the input row.
func namedColumns(cols []plan.Column) []itemColumn {
	out := make([]itemColumn, len(cols))
	for i, c := range cols {
		out[i] = itemColumn{Column: c, expr: &expr.Column{Index: i, Typ: c.Type, Name: c.Name}}
	}
	return out
}

// label gives the item's plain columns their qualified names, for EXPLAIN and errors.
func (it *item) label() {
	for i := range it.columns {
		c, ok := it.columns[i].expr.(*expr.Column)
		if !ok || it.alias == "" {
			continue
		}
		named := *c
		named.Name = it.alias + "." + it.columns[i].Name
		it.columns[i].expr = &named
	}
}

// shifted returns the item with its columns further right in the input row.
func (it *item) shifted(by int) *item {
	if by == 0 {
		return it
	}
	c := *it
	c.columns = slices.Clone(it.columns)
	for i := range c.columns {
		c.columns[i].expr = plan.Shift(c.columns[i].expr, by)
	}
	if it.witness != nil {
		c.witness = plan.Shift(it.witness, by).(*expr.Column)
	}
	return &c
}

// find looks for a column by name.
func (it *item) find(name string) (found *itemColumn, ambiguous bool) {
	if i, ambiguous := findColumn(it.columns, name); i >= 0 {
		return &it.columns[i], ambiguous
	}
	return nil, false
}

// findColumn returns the index of the first column that a name can mean, or -1.
func findColumn(columns []itemColumn, name string) (found int, ambiguous bool) {
	found = -1
	for i := range columns {
		switch c := &columns[i]; {
		case c.Name != name || c.dropped:
		case found < 0 || columns[found].yields && !c.yields:
			found, ambiguous = i, false
		case columns[found].yields == c.yields:
			ambiguous = true
		}
	}
	return found, ambiguous
}

// nearest returns the innermost column that an unqualified name can mean, and prefers a declared column within one query level.
func (s *scope) nearest(name string) (found *itemColumn) {
	for at := s; at != nil; at = at.outer {
		isVisible := !at.namesOnly && at.left != leftClosed
		for _, it := range at.items {
			c, _ := it.find(name)
			if c == nil || it.hidden || !isVisible {
				continue
			}
			if found == nil || found.yields {
				found = c
			}
		}
		if found != nil && at.lastOfLevel() {
			break
		}
	}
	return found
}

// reference returns the expression that reads a column from depth query levels further in. It notes the read and its location.
func (a *analyzer) reference(c *itemColumn, depth int, loc int32) expr.Expr {
	a.noteUse(c, loc)
	return a.withCollation(expr.Rewrite(c.expr, func(e expr.Expr) expr.Expr {
		col, ok := e.(*expr.Column)
		if !ok {
			return e
		}
		return a.locate(&expr.Column{Depth: col.Depth + depth, Index: col.Index, Typ: col.Typ, Name: col.Name}, loc)
	}), c.Collation)
}

// noteUse notes that the statement reads a column, which takes a privilege, and the place at which a view's query names it.
func (a *analyzer) noteUse(c *itemColumn, at int32) {
	c.need.reads(int(c.Attribute) - 1)
	a.trace.use(c, at)
}

// locate notes where a column stands.
func (a *analyzer) locate(c *expr.Column, loc int32) *expr.Column {
	a.locations[c] = loc
	return c
}

// column resolves a column reference (one to four names) in a scope and the ones around it: Column expressions with their
// Depth, a Coalesce for a merged column, a Record for a whole row. 42703, 42702, 42P01 with PostgreSQL's hints.
func (a *analyzer) column(s *scope, names []string, loc int32) (expr.Expr, error) {
	switch len(names) {
	case 1:
		return a.unqualified(s, names[0], loc)
	case 2:
		return a.qualified(s, "", names[0], names[1], loc)
	case 3:
		return a.qualified(s, names[0], names[1], names[2], loc)
	case 4:
		return a.qualified(s, names[1], names[2], names[3], loc)
	}
	return nil, errs.SQL(codes.Syntax, "improper qualified name (too many dotted names): %s", strings.Join(names, ".")).At(a.pos(loc))
}

// unqualified looks for a column of that name, then for a relation, which means its whole row, and last for a system column.
func (a *analyzer) unqualified(s *scope, name string, loc int32) (expr.Expr, error) {
	if e, err := a.innermost(s, name, loc, false); e != nil || err != nil {
		// A stored text means the outer column, and PostgreSQL's scoping the system column. New SQL may be stored, so it must say which.
		if err == nil && strings.HasPrefix(name, "_") && a.isNewSQL() && s.nearest(name).yields {
			return nil, errs.SQL(codes.AmbiguousColumn, "column reference %q is ambiguous", name).At(a.pos(loc)).
				WithDetail("It could refer to a stream's system column, or to a column of the outer query.").WithHint("Qualify the name.")
		}
		return e, err
	}
	it, depth, err := a.lookupItem(s, "", name, loc)
	if err != nil {
		return nil, err
	}
	if it != nil {
		return a.wholeRow(it, depth, loc), nil
	}
	if e, err := a.innermost(s, name, loc, true); e != nil || err != nil {
		return e, err
	}
	if s != nil && len(s.items) == 1 {
		if e := a.systemColumn(s.items[0], name, 0, loc); e != nil {
			return e, nil
		}
	}
	return nil, a.missingColumn(s, "", name, loc)
}

// innermost looks for a column that does, or does not, yield, from the innermost level outwards; nil: there is none.
func (a *analyzer) innermost(s *scope, name string, loc int32, yields bool) (expr.Expr, error) {
	depth := 0
	var found expr.Expr
	for at := s; at != nil; at = at.outer {
		if at.namesOnly {
			continue
		}
		for _, it := range at.items {
			if it.hidden {
				continue
			}
			c, ambiguous := it.find(name)
			if c == nil || at.left == leftClosed || c.yields != yields {
				continue
			}
			if ambiguous || found != nil {
				return nil, errs.SQL(codes.AmbiguousColumn, "column reference %q is ambiguous", name).At(a.pos(loc))
			}
			if at.left == leftOuter {
				return nil, a.outerSide(it, loc)
			}
			found = a.reference(c, depth, loc)
		}
		if found != nil && at.lastOfLevel() {
			return found, nil
		}
		depth++
	}
	return nil, nil
}

// outerSide is the error for a lateral reference to the left side of a RIGHT or FULL join.
func (a *analyzer) outerSide(it *item, loc int32) error {
	return errs.SQL(codes.InvalidColumnReference, "invalid reference to FROM-clause entry for table %q", it.alias).
		WithDetail("The combining JOIN type must be INNER or LEFT for a LATERAL reference.").At(a.pos(loc))
}

// lookupItem finds what FROM names, from the innermost level outwards; nil when nothing does.
func (a *analyzer) lookupItem(s *scope, schema, name string, loc int32) (*item, int, error) {
	depth, foundDepth := 0, 0
	var found *item
	for at := s; at != nil; at = at.outer {
		if at.namesOnly {
			continue
		}
		for _, it := range at.items {
			isNamed := it.alias == name && (schema == "" || it.schema == schema)
			if !isNamed || at.left == leftClosed {
				continue
			}
			if found != nil {
				return nil, 0, errs.SQL(codes.AmbiguousAlias, "table reference %q is ambiguous", name).At(a.pos(loc))
			}
			if at.left == leftOuter {
				return nil, 0, a.outerSide(it, loc)
			}
			found, foundDepth = it, depth
		}
		if found != nil && at.lastOfLevel() {
			return found, foundDepth, nil
		}
		depth++
	}
	return nil, 0, nil
}

func (a *analyzer) qualified(s *scope, schema, relation, name string, loc int32) (expr.Expr, error) {
	it, depth, err := a.lookupItem(s, schema, relation, loc)
	if err != nil {
		return nil, err
	}
	if it == nil {
		return nil, a.missingItem(s, schema, relation, loc)
	}
	c, ambiguous := it.find(name)
	if ambiguous {
		return nil, errs.SQL(codes.AmbiguousColumn, "column reference %q is ambiguous", name).At(a.pos(loc))
	}
	if c == nil {
		if e := a.systemColumn(it, name, depth, loc); e != nil {
			return e, nil
		}
		return nil, a.missingColumn(s, relation, name, loc)
	}
	return a.reference(c, depth, loc), nil
}

// missingItem is the error for a name that no visible FROM item has.
func (a *analyzer) missingItem(s *scope, schema, name string, loc int32) error {
	it := a.anyItem(s, schema, name)
	if it == nil {
		return errs.SQL(codes.UndefinedTable, "missing FROM-clause entry for table %q", name).At(a.pos(loc))
	}
	e := errs.SQL(codes.UndefinedTable, "invalid reference to FROM-clause entry for table %q", name).At(a.pos(loc))
	if it.alias != name {
		if visible, _, err := a.lookupItem(s, "", it.alias, loc); err == nil && visible != nil && visible.relation == it.relation && visible.binding == it.binding {
			return e.WithHint("Perhaps you meant to reference the table alias %q.", it.alias)
		}
	}
	return e.WithHint("There is an entry for table %q, but it cannot be referenced from this part of the query.", it.alias)
}

// anyItem finds an item by alias or by its relation, visible or not.
func (a *analyzer) anyItem(s *scope, schema, name string) *item {
	named, _ := a.lookupRelation(schema, name)
	var with *plan.Binding
	if schema == "" {
		with = lookupBinding(s, name)
	}
	for _, l := range levels(s) {
		for _, it := range l.items {
			switch {
			case it.alias != "" && it.alias == name:
				return it
			case with != nil && it.binding == with:
				return it
			case with == nil && named != nil && it.relation == named: // A name of WITH hides a relation.
				return it
			}
		}
	}
	return nil
}

// levels are the query levels around, innermost first.
func levels(s *scope) []*queryLevel {
	var out []*queryLevel
	for at := s; at != nil; at = at.outer {
		if at.level != nil && (len(out) == 0 || out[len(out)-1] != at.level) {
			out = append(out, at.level)
		}
	}
	return out
}
