package bind

import (
	"cmp"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/proto"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind/outputname"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// source is a part of FROM: an operator and what it offers by name.
type source struct {
	node  plan.Node
	items []*item
	// tables are the base tables among what was joined, by the name in sight or not.
	tables []*item
}

// from checks the FROM list of a query or statement: the input node (nil for an empty list) and its scope.
func (a *analyzer) from(list []*pg.Node, of proto.Message, outer *scope) (plan.Node, *scope, error) {
	s := newScope(outer)
	s.level.text = of
	var left *source
	for _, n := range list {
		right, lateral, err := a.right(n, left, s.level, outer, leftOpen)
		if err != nil {
			return nil, nil, err
		}
		if left == nil {
			left = right
			continue
		}
		if left, err = a.joined(plan.Inner, left, right, lateral, nil); err != nil {
			return nil, nil, err
		}
	}
	if left == nil {
		return nil, s, nil
	}
	s.items, s.tables = left.items, left.tables
	return left.node, s, nil
}

// right checks the right side of a join, and reports whether it is lateral. left is nil for the first item of FROM. The right side is bound
// one query level further in, where it can read the left side's row. If it does not read that row, the level is removed again.
func (a *analyzer) right(n *pg.Node, left *source, l *queryLevel, outer *scope, kind leftSide) (*source, bool, error) {
	around := a.inside(outer)
	if left != nil {
		around = &scope{outer: outer, items: left.items, level: l, left: kind}
	}
	src, err := a.source(n, l, around)
	if err != nil || left == nil {
		return src, false, err
	}
	if plan.Reaches(src.node, 1) {
		return src, true, nil
	}
	src.node = plan.DropLevel(src.node)
	return src, false, nil
}

// inside returns outer, or if that is nil a scope that has only the names of WITH. A nested query thus always has an outer scope.
func (a *analyzer) inside(outer *scope) *scope {
	if outer == nil {
		return &scope{outer: a.base, namesOnly: true}
	}
	return outer
}

// joined joins two sides; the condition is over both sides' columns.
func (a *analyzer) joined(kind plan.JoinKind, left, right *source, lateral bool, cond expr.Expr) (*source, error) {
	width := len(left.node.Columns())
	j := &plan.Join{Kind: kind, Left: left.node, Right: right.node, Cond: cond, Lateral: lateral}
	j.Cols = append(append(j.Cols, left.node.Columns()...), right.node.Columns()...)
	out := &source{node: j, items: append([]*item(nil), left.items...)}
	for _, it := range right.items {
		if err := conflict(left.items, it); err != nil {
			return nil, err
		}
		out.items = append(out.items, it.shifted(width))
	}
	out.tables = append(out.tables, left.tables...)
	for _, it := range right.tables {
		out.tables = append(out.tables, it.shifted(width))
	}
	return out, nil
}

// conflict is 42712 when an item's name is taken; two relations of one name in different schemas are told apart.
func conflict(items []*item, it *item) error {
	for _, other := range items {
		if it.alias == "" || other.alias != it.alias {
			continue
		}
		if it.schema != "" && other.schema != "" && it.schema != other.schema {
			continue
		}
		return errs.SQL(codes.DuplicateAlias, "table name %q specified more than once", it.alias)
	}
	return nil
}

// source checks one item of FROM in the scopes around it.
func (a *analyzer) source(n *pg.Node, l *queryLevel, around *scope) (*source, error) {
	src, err := a.entry(n, l, around)
	if err == nil && l.nullable {
		a.witness(src, l)
	}
	return src, err
}

func (a *analyzer) entry(n *pg.Node, l *queryLevel, around *scope) (*source, error) {
	switch t := n.Node.(type) {
	case *pg.Node_RangeVar:
		return a.rangeVar(t.RangeVar, l, around)
	case *pg.Node_RangeSubselect:
		return a.rangeSubselect(t.RangeSubselect, l, around)
	case *pg.Node_RangeFunction:
		if fc := windowCall(t.RangeFunction); fc != nil && !a.fitsRoutine(newScope(around), fc, inFrom) {
			return a.timeWindow(t.RangeFunction, l, around)
		}
		if fc := changesOf(t.RangeFunction); fc != nil && !a.fitsRoutine(newScope(around), fc, inFrom) {
			return a.changes(t.RangeFunction, l, around)
		}
		return a.rangeFunction(t.RangeFunction, l, around)
	case *pg.Node_JoinExpr:
		if clause := a.st.Recognize(t.JoinExpr); clause != nil {
			return a.recognize(clause, l, around)
		}
		return a.join(t.JoinExpr, l, around)
	case *pg.Node_RangeTableSample:
		return nil, errs.SQL(codes.FeatureNotSupported, "TABLESAMPLE is not supported").At(a.pos(t.RangeTableSample.Location))
	case *pg.Node_RangeTableFunc:
		return nil, errs.SQL(codes.FeatureNotSupported, "XMLTABLE is not supported").At(a.pos(t.RangeTableFunc.Location))
	}
	return nil, errs.SQL(codes.FeatureNotSupported, "this form of FROM is not supported")
}

// item makes a source of one item, whose columns an alias may rename.
func (a *analyzer) item(n plan.Node, it *item, alias *pg.Alias, l *queryLevel) (*source, error) {
	if it.columns == nil {
		it.columns = namedColumns(n.Columns())
	}
	if err := rename(it, alias); err != nil {
		return nil, err
	}
	it.label()
	a.trace.item(it)
	l.items = append(l.items, it)
	src := &source{node: n, items: []*item{it}}
	if it.relation != nil && it.relation.Kind == catalog.Table {
		src.tables = src.items
	}
	return src, nil
}

// rename applies the column list of an alias: it names the listed columns from the first on.
func rename(it *item, alias *pg.Alias) error {
	if alias == nil {
		return nil
	}
	at := 0
	for _, n := range alias.Colnames {
		for at < len(it.columns) && it.columns[at].unlisted {
			at++
		}
		if at >= len(it.columns) {
			have := 0
			for _, c := range it.columns {
				if !c.unlisted {
					have++
				}
			}
			return errs.SQL(codes.InvalidColumnReference, "table %q has %d columns available but %d columns specified", it.alias, have, len(alias.Colnames))
		}
		it.columns[at].Name = n.GetString_().Sval
		at++
	}
	return nil
}

func (a *analyzer) rangeVar(rv *pg.RangeVar, l *queryLevel, around *scope) (*source, error) {
	a.trace.name(rv.Location)
	alias := ""
	if rv.Alias != nil {
		alias = rv.Alias.Aliasname
	}
	if rv.Schemaname == "" {
		b, err := a.reading(around, rv)
		if err != nil {
			return nil, err
		}
		if b != nil {
			it := &item{alias: rv.Relname, binding: b}
			if alias != "" {
				it.alias = alias
			}
			return a.item(&plan.CTEScan{Output: plan.Output{Cols: b.Cols}, Binding: b}, it, rv.Alias, l)
		}
	}
	if n := a.transitionTable(rv); n != nil {
		return a.item(n, &item{alias: cmp.Or(alias, rv.Relname)}, rv.Alias, l)
	}
	r, err := a.relation(rv)
	if err != nil {
		return nil, a.laterHint(around, rv, err)
	}
	if a.into != nil && rv == a.target {
		return a.into.source(a, rv, l)
	}
	wants := a.wants
	if rv != a.target || wants == nil {
		wants = a.needs(r, catalog.Select)
	}
	if err := a.follows(r); err != nil {
		return nil, err
	}
	it := relationItem(r, alias)
	if a.locking.covers(it.alias) {
		wants.and(catalog.Update)
	}
	// A materialized view needs its query too if this transaction has changed it, or if shards store only partial results of it.
	if r.Kind == catalog.View || a.unfilled(r) || r.Merged() {
		n, err := a.expandView(r, it.alias)
		if err == nil {
			n, err = a.shown(r, n, catalog.PolicySelect)
		}
		if err != nil {
			return nil, err
		}
		it.columns = namedColumns(n.Columns())
		for i := range it.columns {
			it.columns[i].own, it.columns[i].unlisted = true, r.Columns[i].Hidden
		}
		return a.item(n, it.of(wants), rv.Alias, l)
	}
	n, err := a.shown(r, &plan.Scan{Output: plan.Output{Cols: relationColumns(r)}, Relation: r, Alias: it.alias}, a.hidingCommands(rv, it.alias)...)
	if err != nil {
		return nil, err
	}
	return a.item(n, it.of(wants), rv.Alias, l)
}

func (a *analyzer) rangeSubselect(rs *pg.RangeSubselect, l *queryLevel, around *scope) (*source, error) {
	if !rs.Lateral {
		around = closed(around, l)
	}
	it := &item{alias: rs.Alias.GetAliasname()}
	sel := rs.Subquery.GetSelectStmt()
	if a.locking.covers(it.alias) {
		outer := a.lockedQuery
		a.lockedQuery = sel
		defer func() { a.lockedQuery = outer }()
	}
	n, err := a.query(sel, around, nil)
	if err != nil {
		return nil, err
	}
	return a.item(n, it, rs.Alias, l)
}

// rangeFunction checks functions in FROM. Their arguments may refer to what stands to the left, LATERAL or not.
func (a *analyzer) rangeFunction(rf *pg.RangeFunction, l *queryLevel, around *scope) (*source, error) {
	s := newScope(around)
	f := &plan.Function{Ordinality: rf.Ordinality}
	calls, err := functionsOf(rf)
	if err != nil {
		return nil, err
	}
	records := map[int]row.Type{} // the columns of f that are records, and are replaced by their fields
	for _, call := range calls {
		defs := rf.Coldeflist
		if len(call.defs) > 0 {
			defs = call.defs
		}
		e, cols, err := a.functionCall(s, call.node, defs)
		if err != nil {
			return nil, err
		}
		if len(cols) == 1 && cols[0].Type.OID == row.Record {
			if records[len(f.Cols)], err = a.resultRecord(cols[0].Type, defs, parse.Location(call.node)); err != nil {
				return nil, err
			}
		}
		if len(calls) == 1 && rf.Alias != nil && len(cols) == 1 && cols[0].Name == outputname.Of(call.node) {
			cols[0].Name = rf.Alias.Aliasname // a function of one column is named as a whole
		}
		f.Calls = append(f.Calls, e)
		f.Cols = append(f.Cols, cols...)
	}
	if rf.Ordinality {
		f.Cols = append(f.Cols, plan.Column{Name: "ordinality", Type: row.T(row.Int8)})
	}
	it := &item{scalar: len(f.Cols) == 1 && len(records) == 0 && len(rf.Coldeflist)+len(calls[0].defs) == 0}
	if rf.Alias != nil {
		it.alias = rf.Alias.Aliasname
	} else if len(calls) > 0 {
		it.alias = outputname.Of(calls[0].node)
	}
	return a.item(withFieldColumns(f, records), it, rf.Alias, l)
}

// rangeCall is one function of ROWS FROM with its column definition list.
type rangeCall struct {
	node *pg.Node
	defs []*pg.Node
}

// functionsOf are the functions of an item; unnest of several arrays is one function for each.
func functionsOf(rf *pg.RangeFunction) ([]rangeCall, error) {
	var out []rangeCall
	for _, n := range rf.Functions {
		items := n.GetList().Items
		call := rangeCall{node: items[0]}
		if len(items) > 1 {
			call.defs = items[1].GetList().GetItems()
		}
		fc := call.node.GetFuncCall()
		if !unnestsSeveral(fc) {
			out = append(out, call)
			continue
		}
		for _, arg := range fc.Args {
			one := &pg.FuncCall{Funcname: fc.Funcname, Args: []*pg.Node{arg}, Location: fc.Location, Funcformat: fc.Funcformat}
			out = append(out, rangeCall{node: &pg.Node{Node: &pg.Node_FuncCall{FuncCall: one}}})
		}
	}
	if len(out) > 1 && len(rf.Coldeflist) > 0 {
		return nil, errs.SQL(codes.Syntax, "ROWS FROM() with multiple functions cannot have a column definition list").
			WithHint("Put a separate column definition list for each function inside ROWS FROM().")
	}
	return out, nil
}

// unnestsSeveral reports whether a call, which may be nil, is an unqualified unnest of several arrays.
func unnestsSeveral(fc *pg.FuncCall) bool {
	isUnnest := fc != nil && len(fc.Funcname) == 1 && fc.Funcname[0].GetString_().Sval == "unnest"
	return isUnnest && len(fc.Args) >= 2 && !fc.FuncVariadic
}
