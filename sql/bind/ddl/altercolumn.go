package ddl

import (
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// addColumn appends a column, in which the existing rows get its default. A constant default is only stored in the definition
// (Column.Before), while a volatile one is computed for each row.
func (x *alteration) addColumn(c *pg.AlterTableCmd) (bool, error) {
	def := c.Def.GetColumnDef()
	if err := x.freeSystemName(def.Colname); err != nil {
		return false, err
	}
	if i := x.rel.ColumnIndex(def.Colname); i >= 0 && c.MissingOk {
		x.skip("column %q of relation %q already exists, skipping", def.Colname, x.rel.Name)
		return false, nil
	}
	if len(x.rel.Columns)-len(x.rel.SystemColumns()) >= maxColumns {
		return false, errs.SQL(codes.TooManyColumns, "tables can have at most %d columns", maxColumns)
	}
	def, backfills, err := x.takeBackfill(def)
	if err != nil {
		return false, err
	}
	if err := x.column(def); err != nil {
		return false, err
	}
	i := len(x.rel.Columns) - 1
	col := &x.rel.Columns[i]
	col.Before = col.Const
	isGenerated := len(x.generated) > 0 && x.generated[len(x.generated)-1].column == i
	if backfills && !isGenerated {
		x.out.Reread = append(x.out.Reread, i)
	}
	if d := col.Domain; d != nil && (d.NotNull || len(d.Checks) > 0) {
		x.out.CheckDomains = append(x.out.CheckDomains, i)
	}
	if col.Default != "" && col.Const == nil {
		return true, x.computedDefault(i)
	}
	if isGenerated && x.rel.Kind == catalog.Stream {
		x.out.Generate = append(x.out.Generate, i)
	} else if isGenerated {
		// NULL only forces a rewrite of the rows, and every write computes the generated columns.
		if err := x.compute(i, &expr.Const{Value: row.Null, Typ: col.Type}); err != nil {
			return false, err
		}
	}
	if col.NotNull && col.Const == nil {
		x.out.CheckNotNull = append(x.out.CheckNotNull, i)
	}
	return true, nil
}

// computedDefault fills a new column in the existing rows. A default such as now() is computed once, and a volatile one for each row.
func (x *alteration) computedDefault(i int) error {
	e, err := bind.Default(x.rel, i)
	if err != nil {
		return err
	}
	if !plan.Volatile(e) {
		x.out.Once = append(x.out.Once, plan.SetColumn{Column: i, Expr: e})
		return nil
	}
	return x.compute(i, e)
}

// compute arranges for a column to be recomputed in every row.
func (x *alteration) compute(i int, e expr.Expr) error {
	if x.rel.Kind != catalog.Table {
		return errs.SQL(codes.FeatureNotSupported, "a volatile default cannot fill the stored events of stream %q", x.rel.Name).
			WithHint("Add the column without a default, and then set the default.")
	}
	x.out.Compute = append(x.out.Compute, plan.SetColumn{Column: i, Expr: e})
	return nil
}

// dropColumn hides a column from then on, with the constraints and indexes that name it. Rows keep their values where they are.
func (x *alteration) dropColumn(c *pg.AlterTableCmd) (bool, error) {
	if i := x.rel.ColumnIndex(c.Name); c.MissingOk && (i < 0 || x.rel.Columns[i].Hidden) {
		x.skip("column %q of relation %q does not exist, skipping", c.Name, x.rel.Name)
		return false, nil
	}
	i, err := x.find(c.Name)
	if err != nil {
		return false, err
	}
	return x.dropColumnAt(i, c)
}

func (x *alteration) dropColumnAt(i int, c *pg.AlterTableCmd) (bool, error) {
	what := "column " + parse.QuoteName(c.Name) + " of " + x.a.Describe(x.out.Old)
	if key, sharded := x.rel.ShardKey(); sharded && key == i {
		return false, errs.SQL(codes.UndefinedColumn, "cannot drop %s because it is the shard key", what)
	}
	d := &dependency{a: x.a, gone: []*catalog.Relation{x.out.Old}}
	if slices.Contains(x.rel.Key, i) {
		d.foreignKeys(x.out.Old, what)
	}
	d.sequencesOfColumn(x, i, x.rel.Columns[i].Owns...)
	d.users(x.out.Old, what, func(b *bind.Bound) bool {
		return b.Reads(x.out.Old, i) || slices.Contains(x.rel.Key, i) && b.GroupsByKeyOf(x.out.Old)
	})
	from, err := generatedFrom(x.rel, i)
	if err != nil {
		return false, err
	}
	if len(from) > 0 && c.Behavior != pg.DropBehavior_DROP_CASCADE {
		return false, errs.SQL(codes.DependentObjectsStillExist, "cannot drop %s because other objects depend on it", what).
			WithDetail("column %s of %s depends on %s", parse.QuoteName(x.rel.Columns[from[0]].Name), x.a.Describe(x.out.Old), what).
			WithHint("Use DROP ... CASCADE to drop the dependent objects too.")
	}
	for _, g := range from {
		if _, err := x.dropColumn(&pg.AlterTableCmd{Name: x.rel.Columns[g].Name, Behavior: c.Behavior}); err != nil {
			return false, err
		}
	}
	if err := x.along(d, what, c.Behavior); err != nil {
		return false, err
	}
	if slices.Contains(x.rel.Key, i) || slices.Contains(x.rel.KeyInclude, i) {
		x.dropKey()
	}
	r := x.rel
	x.dropIndexes(i)
	r.ForeignKeys = slices.DeleteFunc(r.ForeignKeys, func(k catalog.ForeignKey) bool { return slices.Contains(k.Columns, i) })
	if err := x.dropChecks(i); err != nil {
		return false, err
	}
	x.out.Unowned = append(x.out.Unowned, r.Columns[i].Owns...)
	dropped(r, i)
	return true, nil
}

// along adds the dependents in d to what CASCADE drops. Without CASCADE it fails if there are any.
func (x *alteration) along(d *dependency, what string, behavior pg.DropBehavior) error {
	if behavior != pg.DropBehavior_DROP_CASCADE {
		return d.restrict(what)
	}
	for _, one := range d.list {
		if one.Policy != "" && one.Relation == x.out.Old {
			x.rel.Policies = slices.DeleteFunc(slices.Clone(x.rel.Policies), func(p catalog.Policy) bool { return p.Name == one.Policy })
			one.Relation = nil
		}
		if !slices.ContainsFunc(x.out.Along, func(o plan.Dependent) bool { return o.Text == one.Text }) {
			x.out.Along = append(x.out.Along, one)
		}
	}
	return nil
}

// dropped marks a column as dropped. It keeps its index and its type, because stored rows still have its values.
func dropped(r *catalog.Relation, i int) {
	r.Columns[i] = catalog.Column{Name: fmt.Sprintf("........pg.dropped.%d........", i+1), Type: r.Columns[i].Type, Before: r.Columns[i].Before,
		Hidden: true, Dropped: true, Options: droppedOptions(r, &r.Columns[i])}
}

// dropChecks drops the CHECK constraints that name a column.
func (x *alteration) dropChecks(column int) error {
	var stay []catalog.Check
	for _, c := range x.rel.Checks {
		e, err := bind.AnalyzeExpr(c.Expr, x.rel)
		if err != nil {
			return err
		}
		names := false
		plan.EachColumn(e, func(c *expr.Column) { names = names || c.Index == column })
		if !names {
			stay = append(stay, c)
		}
	}
	x.rel.Checks = stay
	return nil
}

// dropIndexes drops the indexes that name a column, in an expression too.
func (x *alteration) dropIndexes(column int) {
	gone := []int{column}
	if p := plan.ProgramOf(x.out.Old); p != nil {
		for n, e := range p.Exprs {
			names := false
			plan.EachColumn(e, func(c *expr.Column) { names = names || c.Index == column })
			if names {
				gone = append(gone, -1-n)    // Indexes refer to expression n by this number.
				x.rel.Exprs[n].Text = "NULL" // The entry stays, so that later expressions keep their numbers.
			}
		}
	}
	isGone := func(place int) bool { return slices.Contains(gone, place) }
	x.rel.Indexes = slices.DeleteFunc(x.rel.Indexes, func(k catalog.Index) bool {
		losesPredicate := k.Where != 0 && isGone(k.Where)
		return losesPredicate || slices.ContainsFunc(k.Columns, isGone) || slices.ContainsFunc(k.Include, isGone)
	})
}

// retypeExprs checks the expressions of indexes against the columns' new types.
func (x *alteration) retypeExprs() error {
	for i := range x.rel.Exprs {
		e, err := bind.StoredIndexExpr(x.rel.Exprs[i], x.rel)
		if err != nil {
			return parse.WithoutPosition(err)
		}
		x.rel.Exprs[i].Type = e.Type()
	}
	return nil
}

// dropKey leaves a table without its primary key: its rows get an identity of their own.
func (x *alteration) dropKey() {
	x.rel.Key, x.rel.KeyName, x.rel.KeyID, x.rel.KeyInclude = nil, "", 0, nil
}

// columnType changes a column's type. If the stored values are valid in the new type, only the definition changes. Otherwise every row is
// rewritten.
func (x *alteration) columnType(c *pg.AlterTableCmd) error {
	i, err := x.find(c.Name)
	if err != nil {
		return err
	}
	def := c.Def.GetColumnDef()
	t, err := x.definition.columnType(def)
	if err != nil {
		return parse.WithoutPosition(err)
	}
	col := &x.rel.Columns[i]
	e, err := x.converted(i, t, def.RawDefault)
	if err != nil {
		return err
	}
	if err := x.unreadType(i, t); err != nil {
		return err
	}
	if slices.Contains(x.rel.Key, i) || slices.ContainsFunc(x.rel.Indexes, func(k catalog.Index) bool { return slices.Contains(k.Columns, i) }) {
		if err := indexable(t); err != nil {
			return err
		}
	}
	if err := x.retypeIdentity(i, t, def.TypeName); err != nil {
		return err
	}
	// numeric has the values of numeric(p, s), but the column store keeps them in another form.
	alike := keepsValue(e, i, col.Type) && row.ArrowType(col.Type).Fingerprint() == row.ArrowType(t).Fingerprint()
	if col.Domain != nil && col.Domain.Default {
		col.Default, col.Const = "", nil
	}
	col.Domain = nil
	if err := x.retypeDefault(col, t); err != nil {
		return err
	}
	col.Type = t
	x.keepLiterals(i)
	before := col.Collation
	if col.Collation, err = x.a.ColumnCollation(def, t); err != nil {
		return err
	}
	if col.Collation != before && len(x.rel.Exprs)+len(x.rel.Checks) > 0 {
		alike = false // their results may change
	}
	if u := x.a.DomainOf(def.TypeName); u != nil {
		InDomain(col, u)
		if e, err = bind.ToDomain(e, u, x.rel.Enums); err != nil {
			return err
		}
		alike = false // the values must keep the domain's rules
	}
	switch {
	case alike:
		return nil
	case x.rel.Kind == catalog.Stream:
		return x.convertEvents(i, e, def.RawDefault)
	}
	return x.compute(i, e)
}

// keepLiterals keeps the types of the literals in the checks of a column whose type has changed, where they can still be compared with it.
func (x *alteration) keepLiterals(column int) {
	for i := range x.rel.Checks {
		check := &x.rel.Checks[i]
		b, err := bind.Text{Part: bind.CheckPart, SQL: &check.Expr, Of: x.out.Old}.Bind(x.a.o.Catalog)
		if err != nil || !b.Reads(x.out.Old, column) {
			continue
		}
		if typed, err := b.WithTypedLiterals(); err == nil {
			if _, err := bind.AnalyzeExpr(typed, x.rel); err == nil {
				check.Expr = typed
			}
		}
	}
}

// sameKind reports whether two types differ only in the range of their values.
func sameKind(a, b row.Type) bool {
	if a.OID == b.OID || row.IsEnum(a.OID) && row.IsEnum(b.OID) {
		return true
	}
	groups := [][]row.OID{{row.Int2, row.Int4, row.Int8, row.Numeric}, {row.Float4, row.Float8}, {row.Text, row.VarChar}}
	return slices.ContainsFunc(groups, func(g []row.OID) bool { return slices.Contains(g, a.OID) && slices.Contains(g, b.OID) })
}

// unreadType fails when a view or a policy reads a column that gets the type t.
func (x *alteration) unreadType(i int, t row.Type) error {
	d := &dependency{a: x.a}
	d.users(x.out.Old, "", func(b *bind.Bound) bool { return b.Reads(x.out.Old, i) })
	name := x.rel.Columns[i].Name
	// A stream's views must follow it, because copying a stream would move its events.
	isStreamUnderViews := x.rel.Kind == catalog.Stream && !slices.ContainsFunc(d.list, func(one plan.Dependent) bool { return one.Policy != "" })
	if len(d.list) > 0 && (isStreamUnderViews || x.a.o.RetypesViews && sameKind(x.rel.Columns[i].Type, t)) {
		x.out.RetypesViews = true
		return nil
	}
	if at := slices.IndexFunc(d.list, func(one plan.Dependent) bool { return one.Policy == "" }); at >= 0 {
		return errs.SQL(codes.FeatureNotSupported, "cannot alter type of a column used by a view or rule").
			WithDetail("rule _RETURN on %s depends on column %q", d.list[at].Text, name).WithHint("%s", d.adviceToCopy())
	}
	if len(d.list) > 0 {
		return errs.SQL(codes.FeatureNotSupported, "cannot alter type of a column used in a policy definition").
			WithDetail("%s depends on column %q", d.list[0].Text, name)
	}
	return nil
}

// converted is the column's value in its new type, over the old row.
func (x *alteration) converted(i int, t row.Type, using *pg.Node) (expr.Expr, error) {
	old := &x.out.Old.Columns[i]
	to := catalog.Column{Name: old.Name, Type: t}
	var e expr.Expr = &expr.Column{Index: i, Typ: old.Type, Name: old.Name}
	if using != nil {
		if old.Generated != "" {
			return nil, errs.SQL(codes.InvalidColumnDefinition, "cannot specify USING when altering type of generated column").
				WithDetail("Column %q is a generated column.", old.Name)
		}
		var err error
		if e, err = x.a.Expression(using, x.out.Old, bind.UsingExpr); err != nil {
			return nil, err
		}
		if from := e.Type(); !expr.CanCast(from.OID, t.OID, expr.Assignment) {
			return nil, errs.SQL(codes.DatatypeMismatch, "result of USING clause for column %q cannot be cast automatically to type %s", old.Name, expr.BaseName(t)).
				WithHint("You might need to add an explicit cast.")
		}
	} else if !expr.CanCast(old.Type.OID, t.OID, expr.Assignment) {
		return nil, errs.SQL(codes.DatatypeMismatch, "column %q cannot be cast automatically to type %s", old.Name, expr.BaseName(t)).
			WithHint(`You might need to specify "USING %s::%s".`, parse.QuoteName(old.Name), t)
	}
	e, err := x.a.Assign(e, &to, -1)
	return e, parse.WithoutPosition(err)
}

// keepsValue reports whether e is the column itself, seen through casts that change no text.
func keepsValue(e expr.Expr, column int, from row.Type) bool {
	switch e := e.(type) {
	case *expr.Column:
		return e.Index == column
	case *expr.Cast:
		return widerText(from, e.To) && keepsValue(e.Arg, column, from)
	}
	return false
}

func widerText(from, to row.Type) bool {
	if family(from) != family(row.T(row.Text)) || family(to) != family(row.T(row.Text)) {
		return false
	}
	return to.Mod == 0 || from.Mod != 0 && from.Mod <= to.Mod
}

// retypeDefault gives a default the column's new type.
func (x *alteration) retypeDefault(col *catalog.Column, t row.Type) error {
	if col.Default == "" {
		return nil
	}
	next := *col
	next.Type = t
	b, n, err := bind.Stored(col.Default, x.rel.Enums)
	if err == nil {
		err = newChecker(b).setDefault(&next, n)
	}
	if err != nil {
		return errs.SQL(codes.DatatypeMismatch, "default for column %q cannot be cast automatically to type %s", col.Name, expr.BaseName(t))
	}
	next.Type = col.Type
	*col = next
	return nil
}

// usingIndex checks ADD CONSTRAINT ... USING INDEX, and returns the columns of the index. For UNIQUE the index becomes the constraint. For
// PRIMARY KEY it is dropped, because rows are stored by their key.
func (d *definition) usingIndex(c *pg.Constraint) (columns, include []string, err error) {
	r := d.rel
	i := slices.IndexFunc(r.Indexes, func(x catalog.Index) bool { return x.Name == c.Indexname })
	if i < 0 {
		return nil, nil, errs.SQL(codes.UndefinedObject, "index %q does not exist", c.Indexname).At(d.a.pos(c.Location))
	}
	x := &r.Indexes[i]
	switch {
	case x.Constraint:
		return nil, nil, errs.SQL(codes.ObjectNotInPrerequisiteState, "index %q is already associated with a constraint", x.Name).At(d.a.pos(c.Location))
	case x.Where != 0:
		return nil, nil, errs.SQL(codes.WrongObjectType, "%q is a partial index", x.Name).At(d.a.pos(c.Location)).
			WithDetail("Cannot create a primary key or unique constraint using such an index.")
	case slices.ContainsFunc(x.Columns, func(at int) bool { return at < 0 }):
		return nil, nil, errs.SQL(codes.WrongObjectType, "index %q contains expressions", x.Name).At(d.a.pos(c.Location)).
			WithDetail("Cannot create a primary key or unique constraint using such an index.")
	case !x.Unique:
		return nil, nil, errs.SQL(codes.WrongObjectType, "%q is not a unique index", x.Name).At(d.a.pos(c.Location)).
			WithDetail("Cannot create a primary key or unique constraint using such an index.")
	}
	for _, at := range x.Include {
		include = append(include, r.Columns[at].Name)
	}
	for _, at := range x.Columns {
		columns = append(columns, r.Columns[at].Name)
	}
	if c.Contype == pg.ConstrType_CONSTR_PRIMARY {
		r.Indexes = slices.Delete(r.Indexes, i, i+1)
		return columns, include, nil
	}
	x.Name, x.Constraint = orName(c.Conname, x.Name), true
	return columns, include, nil
}

func orName(name, otherwise string) string {
	if name != "" {
		return name
	}
	return otherwise
}
