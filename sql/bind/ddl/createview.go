package ddl

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// createView checks CREATE [OR REPLACE] VIEW.
func (a *checker) createView(n *pg.ViewStmt) (plan.Statement, error) {
	if n.View.Relpersistence == "u" {
		return nil, errs.SQL(codes.Syntax, "views cannot be unlogged because they do not have storage")
	}
	schema, err := a.creation(n.View)
	if err != nil {
		return nil, a.sooner(n.Query.GetSelectStmt(), err)
	}
	rel := &catalog.Relation{Schema: schema, Name: n.View.Relname, Kind: catalog.View}
	if rel.Options, err = a.optionsOf(n.Options, catalog.View); err != nil {
		return nil, err
	}
	q, err := a.viewQuery(rel, n.Query, parse.Names(n.Aliases), "CREATE VIEW specifies more column names than columns")
	if err != nil {
		return nil, err
	}
	if err := a.checkedView(rel, n); err != nil {
		return nil, err
	}
	if n.View.Schemaname != "" && schema != catalog.TemporarySchema && slices.ContainsFunc(rel.DependsOn, catalog.IsTemporary) {
		return nil, errs.SQL(codes.InvalidTableDefinition, "cannot create temporary relation in non-temporary schema").
			WithDetail("View %q reads a temporary relation.", rel.Name)
	}
	return &plan.CreateRelation{Relation: rel, Replace: n.Replace, Query: q}, a.freeName(schema, rel.Name)
}

// sooner returns the error of the query if it has one, and else err. PostgreSQL checks the query before the name of the new relation.
func (a *checker) sooner(sel *pg.SelectStmt, err error) error {
	if sel != nil && parse.IntoOf(sel) == nil {
		if _, first := a.Query(sel); first != nil {
			return first
		}
	}
	return parse.WithoutPosition(err)
}

// checkedView notes WITH CHECK OPTION, which only an automatically updatable view can have.
func (a *checker) checkedView(rel *catalog.Relation, n *pg.ViewStmt) error {
	option := map[pg.ViewCheckOption]string{pg.ViewCheckOption_LOCAL_CHECK_OPTION: "local", pg.ViewCheckOption_CASCADED_CHECK_OPTION: "cascaded"}[n.WithCheckOption]
	if option != "" {
		if rel.Options == nil {
			rel.Options = map[string]string{}
		}
		rel.Options[catalog.CheckOption] = option
	}
	if rel.Options[catalog.CheckOption] == "" {
		return nil
	}
	why, err := a.NotUpdatable(rel, n.Query.GetSelectStmt())
	if err == nil && why != "" {
		return errs.SQL(codes.FeatureNotSupported, "WITH CHECK OPTION is supported only on automatically updatable views").WithHint("%s", why)
	}
	return err
}

// createTableAs checks CREATE TABLE AS and CREATE MATERIALIZED VIEW.
func (a *checker) createTableAs(n *pg.CreateTableAsStmt) (plan.Statement, error) {
	if n.Objtype == pg.ObjectType_OBJECT_MATVIEW {
		return a.createMaterializedView(n)
	}
	sel := n.Query.GetSelectStmt()
	if sel == nil {
		return nil, errs.SQL(codes.FeatureNotSupported, "CREATE TABLE AS EXECUTE is not supported").WithHint("Use the query itself.")
	}
	return a.filledTable(n.Into, sel, n.IfNotExists)
}

func (a *checker) createMaterializedView(n *pg.CreateTableAsStmt) (plan.Statement, error) {
	into := n.Into
	// WITH NO DATA changes nothing: a materialized view is always kept current. pg_dump writes each view so, and a REFRESH later.
	if into.Rel.Relpersistence == "u" {
		return nil, errs.SQL(codes.FeatureNotSupported, "materialized views cannot be unlogged")
	}
	schema, err := a.creation(into.Rel)
	if err != nil {
		return nil, parse.WithoutPosition(err)
	}
	if schema == catalog.TemporarySchema {
		return nil, errs.SQL(codes.FeatureNotSupported, "materialized views cannot be temporary")
	}
	if err := a.defaultStorage(into.AccessMethod, into.TableSpaceName); err != nil {
		return nil, err
	}
	rel := &catalog.Relation{Schema: schema, Name: into.Rel.Relname, Kind: catalog.MaterializedView}
	options, discards, err := takeFlag(into.Options, "discard_expired")
	if err != nil {
		return nil, err
	}
	if rel.Options, err = a.viewOptions(rel, options); err != nil {
		return nil, err
	}
	restore, err := a.readLiteralsAs(rel)
	if err != nil {
		return nil, err
	}
	q, err := a.viewQuery(rel, n.Query, parse.Names(into.ColNames), "too many column names were specified")
	restore()
	if err != nil {
		return nil, err
	}
	if err := putInForce(rel, rel.Options); err != nil {
		return nil, err
	}
	if err := shardKey(rel); err != nil {
		return nil, err
	}
	if err := a.sessionless(rel, q); err != nil {
		return nil, err
	}
	rel.Temporal, _ = plan.Lookups(q)
	rel.Temporal = rel.Temporal || plan.ReadsLateRows(q)
	if q = optimize.StorePartials(rel, q); plan.HasSecured(q) {
		return nil, errs.SQL(codes.FeatureNotSupported, "materialized view %q would read a table whose policies hide rows from you", rel.Name).
			WithHint("Create a plain view, or create it as a role that sees all rows.")
	}
	if old, exists := a.o.Catalog.Lookup(schema, rel.Name); exists && a.st.Replace {
		if err := a.CheckReplaceable(old); err != nil {
			return nil, err
		}
	}
	st := &plan.CreateRelation{Relation: rel, IfNotExists: n.IfNotExists, Replace: a.st.Replace, DiscardsExpired: discards, Query: q, WithData: true}
	return st, a.freeName(schema, rel.Name)
}

// takeFlag returns WITH (...) without a boolean option that concerns the statement and is not stored, and that option's value.
func takeFlag(list []*pg.Node, name string) (rest []*pg.Node, isOn bool, _ error) {
	i := slices.IndexFunc(list, func(n *pg.Node) bool { return n.GetDefElem().Defname == name })
	if i < 0 {
		return list, false, nil
	}
	value, err := (&option{kind: optionBool}).read(list[i].GetDefElem())
	return slices.Concat(list[:i], list[i+1:]), value == "true", err
}

// viewOptions reads WITH (...) of a materialized view. A replacement keeps the options that it does not name. The value DEFAULT removes
// one, which ALTER cannot do for a fixed option.
func (a *checker) viewOptions(view *catalog.Relation, list []*pg.Node) (map[string]string, error) {
	options := map[string]string{}
	if old, exists := a.o.Catalog.Lookup(view.Schema, view.Name); exists && a.st.Replace && old.Kind == view.Kind {
		options = optionsInForce(old)
		a.keepDefaultSettings(old, options)
	}
	var given []*pg.Node
	for _, n := range list {
		d := n.GetDefElem()
		if v, _ := parse.DefText(d); strings.EqualFold(v, "default") && slices.Contains(relationOptions[d.Defname].kinds, view.Kind) {
			delete(options, d.Defname)
		} else {
			given = append(given, n)
		}
	}
	named, err := a.optionsOf(given, view.Kind)
	maps.Copy(options, named)
	if len(options) == 0 {
		return nil, err
	}
	return options, err
}

// optionsInForce returns the options of a materialized view, without those that an earlier release has stored and ignored.
func optionsInForce(view *catalog.Relation) map[string]string {
	options := map[string]string{}
	maps.Copy(options, view.Options)
	if view.Retention == 0 {
		delete(options, "retention")
	}
	if !view.Final {
		delete(options, "emit")
	}
	if view.Security.Enabled {
		options["row_security"] = "on"
	}
	return options
}

// keepDefaultSettings adds the default time zone and order of dates to the options of a replacement, if the view old depends on them and the
// session has others.
func (a *checker) keepDefaultSettings(old *catalog.Relation, options map[string]string) {
	different := a.Settings().Differences(expr.Settings{})
	if old.FixesZone && different.Has(expr.TimeZone) {
		options[timeZoneOption] = cmp.Or(old.TimeZone, "UTC")
	}
	if old.FixesDateOrder && different.Has(expr.DateOrder) {
		options[catalog.DateOrderOption] = catalog.DateOrders[old.DateOrder()]
	}
}

// readLiteralsAs has literals read by the time zone and the order of dates in the options of a materialized view, until restore is called.
func (a *checker) readLiteralsAs(view *catalog.Relation) (restore func(), err error) {
	l := a.o.Literals
	if l == nil {
		return func() {}, nil
	}
	session, own := l.Session, *l.Session
	if name, ok := view.Options[timeZoneOption]; ok {
		if own.Location, err = expr.Zone(name); err != nil {
			return nil, err
		}
	}
	if _, ok := view.Options[catalog.DateOrderOption]; ok {
		own.Dates = view.DateOrder()
	}
	l.Session = &own
	return func() { l.Session = session }, nil
}

// sessionless refuses what a materialized view cannot compute without a session, and fixes the settings by which it computes.
func (a *checker) sessionless(view *catalog.Relation, q plan.Node) error {
	if what := plan.SessionNeed(q); what != "" {
		return errs.SQL(codes.FeatureNotSupported, "materialized view %q cannot use %s, which depends on the session or the catalog", view.Name, what).
			WithHint("Use it in a plain view over the materialized view.")
	}
	// A setting of the session becomes an option if the query depends on it, so that a dump carries it.
	read := plan.SettingsRead(q)
	if styles := read & (expr.IntervalStyle | expr.OtherStyles); styles != 0 && styles.Has(a.Settings().Differences(expr.Settings{})) {
		return errs.SQL(codes.FeatureNotSupported, "materialized view %q cannot write values as text in the session's styles", view.Name).
			WithHint("RESET IntervalStyle, bytea_output and extra_float_digits first, or use to_char and encode.")
	}
	if a.o.Literals != nil {
		read |= a.o.Literals.Read
	}
	view.FixesZone, view.FixesDateOrder = read.Has(expr.TimeZone), read.Has(expr.DateOrder)
	if read.Has(expr.TimeZone | expr.DateOrder) {
		session := a.Settings()
		inherited := read & session.Differences(expr.Settings{})
		if inherited.Has(expr.TimeZone) {
			setDefaultOption(view, timeZoneOption, session.Zone.String())
		}
		if inherited.Has(expr.DateOrder) {
			setDefaultOption(view, catalog.DateOrderOption, catalog.DateOrders[session.Dates])
		}
	}
	name, hasZone := view.Options[timeZoneOption]
	if !hasZone {
		return nil
	}
	zone, err := expr.Zone(name)
	if err != nil || expr.IsUTC(zone) {
		return err
	}
	view.TimeZone = zone.String()
	view.Options[timeZoneOption] = view.TimeZone
	return nil
}

// setDefaultOption sets an option that the statement has not given.
func setDefaultOption(rel *catalog.Relation, name, value string) {
	if _, given := rel.Options[name]; given {
		return
	}
	if rel.Options == nil {
		rel.Options = map[string]string{}
	}
	rel.Options[name] = value
}

// timeZoneOption is the option that sets the time zone in which a materialized view computes.
const timeZoneOption = "time_zone"

// viewQuery checks a view's query and notes its text, its columns and what it reads with the relation.
func (a *checker) viewQuery(rel *catalog.Relation, query *pg.Node, aliases []string, tooMany string) (plan.Node, error) {
	sel := query.GetSelectStmt()
	if sel == nil {
		return nil, errs.SQL(codes.FeatureNotSupported, "a view's query must be a SELECT or VALUES")
	}
	if parse.IntoOf(sel) != nil {
		if rel.Kind == catalog.View {
			return nil, errs.SQL(codes.FeatureNotSupported, "views must not contain SELECT INTO")
		}
		return nil, errs.SQL(codes.Syntax, "SELECT INTO is not allowed here").At(a.pos(parse.IntoOf(sel).Rel.Location))
	}
	rel.RefusesGoSyntax = true
	q, err := a.ViewQuery(rel, query)
	if err != nil {
		return nil, err
	}
	if plan.Modifies(q) {
		if rel.Kind == catalog.View {
			return nil, errs.SQL(codes.FeatureNotSupported, "views must not contain data-modifying statements in WITH")
		}
		return nil, errs.SQL(codes.FeatureNotSupported, "materialized views must not use data-modifying statements in WITH")
	}
	return q, namedColumnsOf(rel, q, aliases, tooMany)
}

// namedColumnsOf gives a relation the columns of a query, under the names given first.
func namedColumnsOf(rel *catalog.Relation, q plan.Node, aliases []string, tooMany string) error {
	cols := q.Columns()
	if len(aliases) > len(cols) {
		return errs.SQL(codes.Syntax, "%s", tooMany)
	}
	for i, c := range cols {
		if i < len(aliases) {
			c.Name = aliases[i]
		}
		if rel.ColumnIndex(c.Name) >= 0 {
			return errs.SQL(codes.DuplicateColumn, "column %q specified more than once", c.Name)
		}
		if err := storable(c, rel.Kind); err != nil {
			return err
		}
		rel.Columns = append(rel.Columns, catalog.Column{Name: c.Name, Type: c.Type, Collation: c.Collation})
	}
	return nil
}

// selectInto checks SELECT ... INTO, which is CREATE TABLE AS.
func (a *checker) selectInto(sel *pg.SelectStmt, into *pg.IntoClause) (plan.Statement, error) {
	left := sel
	for left.GetLarg() != nil {
		left = left.Larg
	}
	left.IntoClause = nil
	s, err := a.filledTable(into, sel, false)
	left.IntoClause = into // the tree is the caller's
	return s, err
}

// filledTable checks a table that a query fills.
func (a *checker) filledTable(into *pg.IntoClause, sel *pg.SelectStmt, ifNotExists bool) (plan.Statement, error) {
	schema, err := a.creation(into.Rel)
	if err != nil {
		return nil, a.sooner(sel, err)
	}
	if err := a.defaultStorage(into.AccessMethod, into.TableSpaceName); err != nil {
		return nil, err
	}
	q, err := a.Query(sel)
	if err != nil {
		return nil, err
	}
	rel, err := a.newTable(schema, into.Rel.Relname, into.Options)
	if err != nil {
		return nil, err
	}
	rel.Unlogged = into.Rel.Relpersistence == "u"
	if rel.OnCommit, err = onCommit(schema, into.OnCommit); err != nil {
		return nil, err
	}
	if err := namedColumnsOf(rel, q, parse.Names(into.ColNames), "too many column names were specified"); err != nil {
		return nil, err
	}
	for _, c := range rel.Columns {
		if err := (&definition{a: a, rel: &catalog.Relation{}, creating: true}).freeColumn(c.Name); err != nil {
			return nil, err
		}
	}
	return &plan.CreateRelation{Relation: rel, IfNotExists: ifNotExists, Query: q, Fill: true, WithData: !into.SkipData}, a.complete(rel)
}
