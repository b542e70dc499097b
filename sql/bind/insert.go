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
	"github.com/miracledb/miracledb/views/catalog"
)

// writeVerb says what a statement does to its target, for errors.
type writeVerb uint8

const (
	inserting writeVerb = iota
	updating
	deleting
	truncating
	copying
)

// writable finds the relation that a statement writes.
//
// Errors: 42P01, 42809 for rows that are computed, 55000 for a view, 0A000 for changes of a stream, 42501 for the system's.
func (a *analyzer) writable(rv *pg.RangeVar, verb writeVerb) (*catalog.Relation, error) {
	r, err := a.relation(rv)
	if verb == truncating || verb == copying {
		err = parse.WithoutPosition(err)
	}
	if err != nil {
		return nil, err
	}
	a.wants, a.writing = a.needs(r, verbRights[verb]), verbRights[verb]
	if err := RefuseSerialized(r); err != nil && (verb == inserting || verb == updating) {
		return nil, err
	}
	switch r.Kind {
	case catalog.Table:
		return r, nil
	case catalog.Stream:
		if verb == inserting || verb == copying || verb == truncating {
			return r, nil
		}
		return nil, errs.SQL(codes.FeatureNotSupported, "cannot %s stream %q", [...]string{"insert into", "update", "delete from", "truncate", "copy to"}[verb], r.Name).
			WithHint("A stream is append-only. Its owner can remove bad events with remove_events().")
	case catalog.View:
		if verb == updating || verb == inserting || verb == deleting {
			return a.writtenView(r, verb)
		}
		if verb == copying && r.HasTrigger(catalog.InsteadOf, catalog.OnInsert) {
			return r, nil
		}
	case catalog.System:
		return nil, r.System()
	}
	switch {
	case verb == truncating:
		return nil, errs.SQL(codes.WrongObjectType, "%q is not a table", r.Name)
	case verb == copying:
		e := errs.SQL(codes.WrongObjectType, "cannot copy to %s %q", r.Kind, r.Name)
		if r.Kind == catalog.View {
			e = e.WithHint("Copy to the table that the view reads.")
		}
		return nil, e
	case r.Kind == catalog.Raw:
		return nil, errs.SQL(codes.WrongObjectType, "cannot change raw topic %q", r.Name).
			WithHint("Declare its schema first: CREATE TABLE ... WITH (append_only, topic = '%s').", r.TopicName)
	case r.Kind == catalog.Rejected:
		return nil, errs.SQL(codes.WrongObjectType, "cannot change relation %q", r.Name).
			WithDetail("It holds the records that its table has rejected.")
	}
	return nil, errs.SQL(codes.WrongObjectType, "cannot change %s %q", r.Kind, r.Name)
}

func viewNotWritable(r *catalog.Relation, verb writeVerb, why notUpdatable) error {
	what := [...]string{"insert into", "update", "delete from"}[verb]
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "cannot %s view %q", what, r.Name).
		WithDetail("%s", string(why)).WithHint("Change the table that the view reads.")
}

// insert checks INSERT; outer has the WITH bindings around, nil for none.
func (a *analyzer) insert(n *pg.InsertStmt, outer *scope) (*plan.Insert, error) {
	out := &plan.Insert{}
	var err error
	if out.With, outer, err = a.with(n.WithClause, outer); err != nil {
		return nil, err
	}
	if out.Table, err = a.writable(n.Relation, inserting); err != nil {
		return nil, err
	}
	defer func() { a.into, a.wants = nil, nil }()
	if a.into != nil {
		if out.Checks, err = a.into.checks(); err != nil {
			return nil, err
		}
	}
	given, err := a.insertColumns(out.Table, n.Cols)
	if err != nil {
		return nil, err
	}
	if err := a.insertSource(out, n, given, outer); err != nil {
		return nil, err
	}
	a.wants.inserts(a.ofView(out.Columns))
	if n.Override == pg.OverridingKind_OVERRIDING_USER_VALUE {
		overrideUser(out)
	}
	if out.Defaults, err = a.defaults(out.Table, out.Columns); err != nil {
		return nil, err
	}
	if n.OnConflictClause != nil {
		if out.Conflict, err = a.onConflict(n, out.Table, outer); err != nil {
			return nil, err
		}
	}
	readsRow := namesColumns(n.ReturningList...) || out.Conflict != nil && len(out.Conflict.Columns) > 0
	if out.Policies, err = a.guard().written(out.Table, catalog.PolicyInsert, readsRow); err != nil {
		return nil, err
	}
	s := a.writtenScope(out.Table, n.Relation, outer)
	if out.Conflict != nil && !out.Conflict.Nothing {
		s.items[0].updated = &expr.Column{Index: len(out.Table.Columns), Typ: row.T(row.Bool), Name: "updated"}
	}
	out.Returning, out.ReturningCols, err = a.returning(s, n.ReturningList)
	return out, err
}

// aliasOf is the alias of a target, "" for none.
func aliasOf(rv *pg.RangeVar) string {
	if rv.Alias != nil {
		return rv.Alias.Aliasname
	}
	return ""
}

// returning checks a RETURNING list; nil for none.
func (a *analyzer) returning(s *scope, list []*pg.Node) ([]expr.Expr, []plan.Column, error) {
	if len(list) == 0 {
		return nil, nil, nil
	}
	es, cols, err := a.targets(s, list, inReturning)
	if err != nil {
		return nil, nil, err
	}
	for i := range es {
		es[i] = a.settle(es[i])
		cols[i].Type = es[i].Type()
	}
	return es, cols, nil
}

// targetColumn is a column that INSERT or UPDATE names.
type targetColumn struct {
	index int
	loc   int32
}

// insertColumns resolves INSERT's column list; without one it is every column that is shown.
func (a *analyzer) insertColumns(r *catalog.Relation, list []*pg.Node) ([]targetColumn, error) {
	var out []targetColumn
	if len(list) == 0 && a.into != nil {
		return a.into.listed(), nil
	}
	if len(list) == 0 {
		for i := range r.Columns {
			if !r.Columns[i].Hidden {
				out = append(out, targetColumn{i, -1})
			}
		}
		return out, nil
	}
	for _, n := range list {
		t := n.GetResTarget()
		c, err := a.targetColumn(r, t, inserting)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(out, func(o targetColumn) bool { return o.index == c.index }) {
			return nil, errs.SQL(codes.DuplicateColumn, "column %q specified more than once", t.Name).At(a.pos(t.Location))
		}
		out = append(out, c)
	}
	return out, nil
}

// targetColumn finds the column that a ResTarget assigns to.
func (a *analyzer) targetColumn(r *catalog.Relation, t *pg.ResTarget, verb writeVerb) (targetColumn, error) {
	if a.into != nil && len(t.Indirection) == 0 {
		return a.into.target(a, t, verb)
	}
	i := r.ColumnIndex(t.Name)
	if i < 0 {
		return targetColumn{}, errs.SQL(codes.UndefinedColumn, "column %q of relation %q does not exist", t.Name, r.Name).At(a.pos(t.Location))
	}
	if r.Columns[i].Hidden && i != r.SystemColumn(catalog.SystemRevision) {
		return targetColumn{}, errs.SQL(codes.FeatureNotSupported, "cannot assign to system column %q", t.Name).At(a.pos(t.Location))
	}
	if len(t.Indirection) > 0 {
		return targetColumn{}, errs.SQL(codes.FeatureNotSupported, "assignment to a part of column %q is not supported", t.Name).At(a.pos(t.Location)).
			WithHint("Assign the whole value.")
	}
	return targetColumn{i, t.Location}, nil
}

// insertSource checks what INSERT's rows come from.
func (a *analyzer) insertSource(out *plan.Insert, n *pg.InsertStmt, given []targetColumn, outer *scope) error {
	if n.SelectStmt == nil { // DEFAULT VALUES
		out.Source = &plan.Values{Rows: [][]expr.Expr{nil}}
		return nil
	}
	sel := n.SelectStmt.GetSelectStmt()
	if plainValues(sel) {
		return a.insertValues(out, n, given, outer)
	}
	want := make([]row.Type, len(given))
	for i, c := range given {
		want[i] = out.Table.Columns[c.index].Type
	}
	q, err := a.query(sel, outer, want)
	if err != nil {
		return err
	}
	cols := q.Columns()
	if err := a.sameWidth(given, len(cols), len(n.Cols) > 0, func(i int) int32 { return targetLocation(sel, i) }); err != nil {
		return err
	}
	exprs := make([]expr.Expr, len(cols))
	changed := false
	for i, c := range cols {
		var e expr.Expr = &expr.Column{Index: i, Typ: c.Type, Name: c.Name}
		col := &out.Table.Columns[given[i].index]
		if err := notGiven(col, nil, n.Override); err != nil {
			return err
		}
		if err := notAssigned(col, inValues); err != nil {
			return err
		}
		if exprs[i], err = a.assign(e, col, targetLocation(sel, i)); err != nil {
			return err
		}
		changed = changed || exprs[i] != e
	}
	out.Columns, out.Source = indexesOf(given[:len(cols)]), q
	if changed {
		out.Source = &plan.Project{Output: plan.Output{Cols: someColumns(out.Table, out.Columns)}, Input: q, Exprs: exprs}
	}
	return nil
}

// plainValues reports whether a query is a bare VALUES list, where DEFAULT may stand.
func plainValues(sel *pg.SelectStmt) bool {
	return len(sel.GetValuesLists()) > 0 && !hasOuterClauses(sel)
}

func (a *analyzer) insertValues(out *plan.Insert, n *pg.InsertStmt, given []targetColumn, outer *scope) error {
	sel, listed := n.SelectStmt.GetSelectStmt(), len(n.Cols) > 0
	// The table's columns cannot be used here, but an error tells that they exist.
	outer = newScope(outer)
	outer.level.items = []*item{relationItem(out.Table, "")}
	v := &plan.Values{}
	width, in := -1, inValues
	if len(sel.ValuesLists) == 1 {
		in = inSingleRow
	}
	for _, l := range sel.ValuesLists {
		items := l.GetList().GetItems()
		if width >= 0 && len(items) != width {
			return errs.SQL(codes.Syntax, "VALUES lists must all be the same length").At(a.pos(parse.Location(items[0])))
		}
		width = len(items)
	}
	for at, l := range sel.ValuesLists {
		items := l.GetList().GetItems()
		if at == 0 {
			if err := a.sameWidth(given, width, listed, func(i int) int32 { return parse.Location(items[i]) }); err != nil {
				return withRowHint(err, items, len(given))
			}
			given = given[:width]
			out.Columns = indexesOf(given)
		}
		rowOf := make([]expr.Expr, width)
		for i, item := range items {
			col := &out.Table.Columns[given[i].index]
			err := notGiven(col, item, n.Override)
			if err != nil {
				return err
			}
			if item.GetSetToDefault() != nil && !slices.Contains(out.Defaulted, given[i].index) {
				out.Defaulted = append(out.Defaulted, given[i].index)
			}
			if overridden(col, n.Override) && item.GetSetToDefault() != nil { // overrideUser drops it, so it must not draw a value
				rowOf[i] = &expr.Const{Value: row.Null, Typ: col.Type}
				continue
			}
			if rowOf[i], err = a.cell(out.Table, given[i].index, item, outer, in); err != nil {
				return err
			}
		}
		v.Rows = append(v.Rows, rowOf)
	}
	v.Cols = someColumns(out.Table, out.Columns)
	out.Source = v
	if !hasSets(v.Rows[0]) {
		return nil
	}
	var err error
	out.Source, err = a.expandSets(&plan.Values{Rows: [][]expr.Expr{{}}}, v.Rows[0], v.Cols)
	return err
}

// withRowHint explains INSERT INTO t (a, b) VALUES ((1, 2)).
func withRowHint(err error, items []*pg.Node, want int) error {
	e, ok := err.(*errs.Error)
	if ok && len(items) == 1 && len(items[0].GetRowExpr().GetArgs()) == want {
		return e.WithHint("The insertion source is a row expression containing the same number of columns expected by the INSERT. " +
			"Did you accidentally use extra parentheses?")
	}
	return err
}

// sameWidth compares the number of columns to fill with that of the values; fewer values are allowed without a list.
func (a *analyzer) sameWidth(given []targetColumn, width int, listed bool, loc func(int) int32) error {
	if width > len(given) {
		return errs.SQL(codes.Syntax, "INSERT has more expressions than target columns").At(a.pos(loc(len(given))))
	}
	if listed && width < len(given) {
		return errs.SQL(codes.Syntax, "INSERT has more target columns than expressions").At(a.pos(given[width].loc))
	}
	return nil
}

// cell checks the value for one column of an INSERT or UPDATE, which may be DEFAULT.
func (a *analyzer) cell(r *catalog.Relation, column int, n *pg.Node, s *scope, in place) (expr.Expr, error) {
	c := &r.Columns[column]
	if n.GetSetToDefault() != nil {
		e, err := a.defaultOf(r, c)
		if e == nil && err == nil {
			e = &expr.Const{Value: row.Null, Typ: c.Type}
		}
		return e, err
	}
	if err := notAssigned(c, in); err != nil {
		return nil, err
	}
	e, err := a.expression(s, n, in)
	if err != nil {
		return nil, err
	}
	return a.assign(e, c, parse.Location(n))
}

// assign converts a value to the type of the column that it is assigned to (42804).
func (a *analyzer) assign(e expr.Expr, c *catalog.Column, loc int32) (expr.Expr, error) {
	return a.coerce(e, c.Type, expr.Assignment, loc, "column \""+c.Name+"\"")
}

// defaults are the defaults of the columns that are not given, one entry per column.
func (a *analyzer) defaults(r *catalog.Relation, given []int) ([]expr.Expr, error) {
	a.needsRulesOf(r)
	out := make([]expr.Expr, len(r.Columns))
	for i := range r.Columns {
		if slices.Contains(given, i) {
			continue
		}
		var err error
		if out[i], err = a.defaultOf(r, &r.Columns[i]); err != nil {
			return nil, err
		}
	}
	return out, nil
}

func indexesOf(cs []targetColumn) []int {
	out := make([]int, len(cs))
	for i, c := range cs {
		out[i] = c.index
	}
	return out
}

// someColumns are some columns of a relation as output columns.
func someColumns(r *catalog.Relation, indexes []int) []plan.Column {
	out := make([]plan.Column, len(indexes))
	for i, at := range indexes {
		c := r.Columns[at]
		out[i] = plan.Column{Name: c.Name, Type: c.Type, Relation: uint32(r.OID()), Attribute: int16(at + 1)}
	}
	return out
}

// targetLocation is the place of output column i of a query in the text, when it is simple to tell.
func targetLocation(sel *pg.SelectStmt, i int) int32 {
	for sel.GetLarg() != nil {
		sel = sel.Larg
	}
	if i < len(sel.GetTargetList()) {
		return parse.Location(sel.TargetList[i].GetResTarget().GetVal())
	}
	return -1
}

// notAssigned refuses a value for a generated column, and in SET also for an identity column that is GENERATED ALWAYS.
func notAssigned(c *catalog.Column, in place) error {
	if c.Identity == always && in == inSet {
		return errs.SQL(GeneratedAlways, "column %q can only be updated to DEFAULT", c.Name).
			WithDetail("Column %q is an identity column defined as GENERATED ALWAYS.", c.Name)
	}
	if c.Generated == "" {
		return nil
	}
	e := errs.SQL(GeneratedAlways, "cannot insert a non-DEFAULT value into column %q", c.Name)
	if in == inSet {
		e = errs.SQL(GeneratedAlways, "column %q can only be updated to DEFAULT", c.Name)
	}
	return e.WithDetail("Column %q is a generated column.", c.Name)
}

// always is catalog.Column.Identity for GENERATED ALWAYS AS IDENTITY.
const always = "a"

// GeneratedAlways is the SQLSTATE of a value for such a column (ERRCODE_GENERATED_ALWAYS).
// GeneratedAlways is the SQLSTATE of a value for a column that only the server fills.
const GeneratedAlways = "428C9"

// notGiven refuses a value of an INSERT for a column that only its sequence fills, unless it is DEFAULT.
func notGiven(c *catalog.Column, value *pg.Node, o pg.OverridingKind) error {
	overrides := o == pg.OverridingKind_OVERRIDING_SYSTEM_VALUE || o == pg.OverridingKind_OVERRIDING_USER_VALUE
	if c.Identity != always || value.GetSetToDefault() != nil || overrides {
		return nil
	}
	return errs.SQL(GeneratedAlways, "cannot insert a non-DEFAULT value into column %q", c.Name).
		WithDetail("Column %q is an identity column defined as GENERATED ALWAYS.", c.Name).
		WithHint("Use OVERRIDING SYSTEM VALUE to override.")
}

// overridden reports whether the value that an INSERT gives for a column is ignored.
func overridden(c *catalog.Column, o pg.OverridingKind) bool {
	return c.Identity != "" && o == pg.OverridingKind_OVERRIDING_USER_VALUE
}

// overrideUser leaves out the values that were given for identity columns: their sequences fill them.
func overrideUser(out *plan.Insert) {
	p := &plan.Project{Input: out.Source}
	var left []int
	for i, c := range out.Source.Columns() {
		at := out.Columns[i]
		if out.Table.Columns[at].Identity == "" {
			left, p.Cols = append(left, at), append(p.Cols, c)
			p.Exprs = append(p.Exprs, &expr.Column{Index: i, Typ: c.Type, Name: c.Name})
		}
	}
	if len(left) < len(out.Columns) {
		out.Source, out.Columns = p, left
	}
}

// RefuseSerialized fails for a relation whose records SQL cannot write. COPY reports that at its first rows: after an earlier error, psql
// would run the data of a dump as SQL. Errors: 0A000.
func RefuseSerialized(r *catalog.Relation) error {
	if f := r.Options["format"]; f != "" && f != "json" {
		return errs.SQL(codes.FeatureNotSupported, "cannot write rows of %q: its records are %s", r.Name, f).
			WithHint("Produce them with a Kafka client and its serializer. DELETE works.")
	}
	return nil
}
