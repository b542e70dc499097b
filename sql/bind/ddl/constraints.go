package ddl

import (
	"cmp"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/views/catalog"
)

// finish checks and names the constraints, in PostgreSQL's order: checks, the primary key, unique ones, foreign keys.
func (d *definition) finish() error {
	for _, g := range d.generated {
		if err := d.generate(g); err != nil {
			return err
		}
	}
	for _, l := range d.likes {
		d.rel.Checks = append(d.rel.Checks, catalog.Check{Name: l.name, Expr: l.text})
	}
	for _, c := range d.checks {
		if err := d.check(c); err != nil {
			return err
		}
	}
	slices.SortStableFunc(d.keys, func(x, y keyDefinition) int {
		switch {
		case x.primary == y.primary:
			return 0
		case x.primary:
			return -1
		}
		return 1
	})
	if err := d.resolveKeys(); err != nil {
		return err
	}
	for _, c := range d.foreign {
		if err := d.foreignKey(c); err != nil {
			return err
		}
	}
	d.copyIndexes()
	return nil
}

// constraintTaken reports whether a new constraint cannot have the name.
func (d *definition) constraintTaken(name string) bool {
	return !d.freed(name) && (constraintOf(d.rel, name) || d.a.constraintTaken(d.rel.Schema, name))
}

// freed reports whether a name was that of a constraint or index which the statement drops.
func (d *definition) freed(name string) bool {
	has := func(r *catalog.Relation) bool {
		return constraintOf(r, name) || slices.ContainsFunc(r.Indexes, func(x catalog.Index) bool { return x.Name == name })
	}
	return d.old != nil && has(d.old) && !has(d.rel)
}

// indexTaken reports whether a new index cannot have the name.
func (d *definition) indexTaken(name string) bool {
	if name == d.rel.Name || slices.ContainsFunc(d.rel.Indexes, func(x catalog.Index) bool { return x.Name == name }) {
		return true
	}
	return !d.freed(name) && (d.a.relationTaken(d.rel.Schema, name) || d.constraintTaken(name))
}

func (d *definition) check(c *pg.Constraint) error {
	a := d.a
	e, err := a.Expression(c.RawExpr, d.rel, bind.CheckExpr)
	if err != nil {
		return d.placed(err)
	}
	if name := cmp.Or(systemColumnIn(c.RawExpr), hiddenColumnIn(e, d.rel)); name != "" {
		return errs.SQL(codes.InvalidColumnReference, "system column %q reference in check constraint is invalid", name)
	}
	if f := momentary(e); f != "" {
		return errs.SQL(codes.FeatureNotSupported, "%s() in a CHECK constraint is not supported", f).At(a.pos(parse.Location(c.RawExpr))).
			WithDetail("Rows are checked again when they are read from the log: the answer must depend on the row alone.")
	}
	name := c.Conname
	if name == "" {
		name = chooseName(d.rel.Name, d.onlyColumn(e), "check", d.constraintTaken)
	} else if constraintOf(d.rel, name) {
		if d.creating {
			return errs.SQL(codes.DuplicateObject, "check constraint %q already exists", name)
		}
		return errs.SQL(codes.DuplicateObject, "constraint %q for relation %q already exists", name, d.rel.Name)
	}
	text, err := a.storedText(c.RawExpr)
	check := catalog.Check{Name: name, Expr: text}
	if expr.ReadsSettings(e) {
		session := a.Settings()
		check.Dates = session.Dates
		if !expr.IsUTC(session.Zone) {
			check.TimeZone = session.Zone.String()
		}
	}
	d.rel.Checks = append(d.rel.Checks, check)
	return err
}

// systemColumnIn names a system column that an expression reads; "": none.
func systemColumnIn(n *pg.Node) (name string) {
	parse.Walk(n.ProtoReflect(), func(m protoreflect.Message) {
		if c, ok := m.Interface().(*pg.ColumnRef); ok {
			if last := c.Fields[len(c.Fields)-1].GetString_().GetSval(); slices.Contains(catalog.SystemColumnNames, last) {
				name = last
			}
		}
	})
	return name
}

// momentary names a function in e whose answer depends on the moment, the session or chance; "": none. The binder has checked the routines.
func momentary(e expr.Expr) (name string) {
	expr.Walk(e, func(e expr.Expr) bool {
		c, ok := e.(*expr.Call)
		if ok && c.Func.Routine == nil && isMomentary(c.Func) {
			name = c.Func.Name
		}
		return name == ""
	})
	return name
}

// isMomentary reports whether a built-in function is volatile, or is stable and reads the clock or the session, as now() does.
func isMomentary(f *expr.Func) bool {
	if f.Volat != expr.Stable {
		return f.Volat == expr.Volatile
	}
	countsFromToday := f.Name == "age" && len(f.Args) == 1
	return len(f.Args) == 0 || countsFromToday
}

// onlyColumn names the one column that an expression uses, "" when it uses none or several.
func (d *definition) onlyColumn(e expr.Expr) string {
	found := -1
	several := false
	expr.Walk(e, func(e expr.Expr) bool {
		if c, ok := e.(*expr.Column); ok && c.Depth == 0 {
			several = several || found >= 0 && found != c.Index
			found = c.Index
		}
		return true
	})
	if several || found < 0 {
		return ""
	}
	return d.rel.Columns[found].Name
}

func (d *definition) resolveKeys() error {
	type resolved struct {
		keyDefinition
		at []int
	}
	var keys []resolved
	for _, k := range d.keys {
		at, err := d.keyColumns(k)
		if err != nil {
			return err
		}
		// A UNIQUE that says what an earlier key says is the same index (transformIndexConstraints).
		same := slices.IndexFunc(keys, func(o resolved) bool { return slices.Equal(o.at, at) && k.sameKind(o.keyDefinition) })
		if same < 0 {
			keys = append(keys, resolved{k, at})
		} else if keys[same].name == "" {
			keys[same].name = k.name
		}
	}
	for _, k := range keys {
		if err := d.addKey(k.keyDefinition, k.at); err != nil {
			return err
		}
	}
	return nil
}

// sameKind reports whether two keys are constraints with the same options.
func (k keyDefinition) sameKind(o keyDefinition) bool {
	if k.plain || o.plain {
		return false
	}
	a, b := k.source, o.source
	sameTiming := a.GetDeferrable() == b.GetDeferrable() && a.GetInitdeferred() == b.GetInitdeferred()
	return sameTiming && a.GetNullsNotDistinct() == b.GetNullsNotDistinct() && slices.Equal(k.include, o.include)
}

// addKey gives the table a key under its name.
func (d *definition) addKey(k keyDefinition, at []int) error {
	include, err := d.includedColumns(k)
	if err != nil {
		return err
	}
	name := k.name
	switch {
	case name != "":
		if d.indexTaken(name) {
			if d.constraintTaken(name) && !d.a.relationTaken(d.rel.Schema, name) {
				return errs.SQL(codes.DuplicateObject, "constraint %q for relation %q already exists", name, d.rel.Name)
			}
			return errs.SQL(codes.DuplicateRelation, "relation %q already exists", name)
		}
	case k.primary:
		name = chooseName(d.rel.Name, "", "pkey", d.indexTaken)
	case k.plain:
		name = chooseName(d.rel.Name, indexAddition(k.columns), "idx", d.indexTaken)
	default:
		name = chooseName(d.rel.Name, indexAddition(distinctNames(slices.Concat(k.columns, k.include))), "key", d.indexTaken)
	}
	if k.primary {
		if k.source.GetInitdeferred() {
			return errs.SQL(codes.FeatureNotSupported, "a primary key that is INITIALLY DEFERRED is not supported").At(d.a.pos(k.loc)).
				WithHint("Rows are stored by their key. A UNIQUE constraint can be deferred.")
		}
		d.rel.Key, d.rel.KeyName, d.rel.KeyInclude = at, name, include
		return nil
	}
	d.rel.Indexes = append(d.rel.Indexes, catalog.Index{Name: name, Columns: at, Include: include, Unique: !k.plain || k.unique, Constraint: !k.plain,
		Deferrable: k.source.GetDeferrable(), Deferred: k.source.GetInitdeferred(), NullsEqual: k.source.GetNullsNotDistinct()})
	return nil
}

// includedColumns finds the columns of a key's INCLUDE.
func (d *definition) includedColumns(k keyDefinition) (at []int, err error) {
	for _, name := range k.include {
		i := d.rel.ColumnIndex(name)
		if i < 0 || d.rel.Columns[i].Hidden {
			return nil, d.placed(errs.SQL(codes.UndefinedColumn, "column %q named in key does not exist", name).At(d.a.pos(k.loc)))
		}
		at = append(at, i)
	}
	return at, nil
}

// maxKeyColumns is PostgreSQL's INDEX_MAX_KEYS.
const maxKeyColumns = 32

// keyColumns finds the columns of a key; those of a primary key become NOT NULL.
func (d *definition) keyColumns(k keyDefinition) ([]int, error) {
	word := "unique"
	if k.primary {
		word = "primary key"
	}
	var at []int
	for _, name := range k.columns {
		i := d.rel.ColumnIndex(name)
		if i < 0 || d.rel.Columns[i].Hidden {
			return nil, d.placed(errs.SQL(codes.UndefinedColumn, "column %q named in key does not exist", name).At(d.a.pos(k.loc)))
		}
		if slices.Contains(at, i) {
			return nil, errs.SQL(codes.DuplicateColumn, "column %q appears twice in %s constraint", name, word).At(d.a.pos(k.loc))
		}
		if err := indexable(d.rel.Columns[i].Type); err != nil {
			return nil, err
		}
		if k.primary {
			d.rel.Columns[i].NotNull = true
		}
		at = append(at, i)
	}
	if len(at)+len(k.include) > maxKeyColumns {
		return nil, errs.SQL(codes.TooManyColumns, "cannot use more than %d columns in an index", maxKeyColumns)
	}
	return at, nil
}

// indexable fails for a type without an order.
func indexable(t row.Type) error {
	if expr.Ordered(t) {
		return nil
	}
	return errs.SQL(codes.UndefinedObject, "data type %s has no default operator class for access method \"btree\"", expr.BaseName(t)).
		WithHint("You must specify an operator class for the index or define a default operator class for the data type.")
}

// foreignKey checks REFERENCES.
func (d *definition) foreignKey(c *pg.Constraint) error {
	if err := d.plainForeignKey(c); err != nil {
		return err
	}
	parent, err := d.referred(c.Pktable)
	if err != nil {
		return err
	}
	fk := catalog.ForeignKey{Name: c.Conname, Table: parent.ID, OnDelete: actions[c.FkDelAction], OnUpdate: actions[c.FkUpdAction],
		Deferrable: c.Deferrable, Deferred: c.Initdeferred}
	for _, name := range parse.Names(c.FkAttrs) {
		i := d.rel.ColumnIndex(name)
		if i < 0 {
			return errs.SQL(codes.UndefinedColumn, "column %q referenced in foreign key constraint does not exist", name)
		}
		fk.Columns = append(fk.Columns, i)
	}
	if err := d.writable(&fk); err != nil {
		return err
	}
	if fk.Cleared, err = d.cleared(&fk, c); err != nil {
		return err
	}
	if fk.Referred, err = referredColumns(parent, c); err != nil {
		return err
	}
	if len(fk.Referred) != len(fk.Columns) {
		return errs.SQL(codes.InvalidForeignKey, "number of referencing and referenced columns for foreign key disagree")
	}
	if fk.Name == "" {
		fk.Name = chooseName(d.rel.Name, indexAddition(parse.Names(c.FkAttrs)), "fkey", d.constraintTaken)
	} else if constraintOf(d.rel, fk.Name) {
		return errs.SQL(codes.DuplicateObject, "constraint %q for relation %q already exists", fk.Name, d.rel.Name)
	}
	index, key, _ := parent.UniqueKey(fk.Referred)
	fk.Index = index // If the table refers to itself, its index may have no id yet.
	for _, k := range key {
		fk.Key = append(fk.Key, fk.Columns[slices.Index(fk.Referred, k)])
	}
	for n, i := range fk.Columns {
		if err := d.sameFamily(&fk, d.rel.Columns[i], parent.Columns[fk.Referred[n]]); err != nil {
			return err
		}
	}
	d.rel.ForeignKeys = append(d.rel.ForeignKeys, fk)
	return nil
}

// actions are the letters of the parser, which are those of pg_constraint.
var actions = map[string]catalog.Action{"r": catalog.Restrict, "c": catalog.Cascade, "n": catalog.SetNull, "d": catalog.SetDefault}

// writable fails when an action of a foreign key would assign to a generated column.
func (d *definition) writable(fk *catalog.ForeignKey) error {
	if !slices.ContainsFunc(fk.Columns, d.isGenerated) {
		return nil
	}
	const invalid = "invalid %s action for foreign key constraint containing generated column"
	switch {
	case fk.OnUpdate != catalog.NoAction && fk.OnUpdate != catalog.Restrict:
		return errs.SQL(codes.Syntax, invalid, "ON UPDATE")
	case fk.OnDelete == catalog.SetNull || fk.OnDelete == catalog.SetDefault:
		return errs.SQL(codes.Syntax, invalid, "ON DELETE")
	}
	return nil
}

// cleared are the columns that ON DELETE SET NULL or SET DEFAULT names; nil: it names none.
func (d *definition) cleared(fk *catalog.ForeignKey, c *pg.Constraint) ([]int, error) {
	var at []int
	for _, name := range parse.Names(c.FkDelSetCols) {
		i := d.rel.ColumnIndex(name)
		if i < 0 {
			return nil, errs.SQL(codes.UndefinedColumn, "column %q referenced in foreign key constraint does not exist", name)
		}
		if !slices.Contains(fk.Columns, i) {
			return nil, errs.SQL(codes.InvalidColumnReference, "column %q referenced in ON DELETE SET action must be part of foreign key", name)
		}
		if !slices.Contains(at, i) {
			at = append(at, i)
		}
	}
	return at, nil
}

// plainForeignKey refuses what a foreign key cannot be.
func (d *definition) plainForeignKey(c *pg.Constraint) error {
	a := d.a
	if d.rel.Kind == catalog.Stream {
		return errs.SQL(codes.FeatureNotSupported, "REFERENCES is not supported on a stream").At(a.pos(c.Location))
	}
	switch c.FkMatchtype {
	case "f": // MATCH FULL
		if len(c.FkAttrs) == 1 {
			return nil // For one column it is the same as MATCH SIMPLE.
		}
		return errs.SQL(codes.FeatureNotSupported, "MATCH FULL is not supported").At(a.pos(c.Location))
	case "p":
		return errs.SQL(codes.FeatureNotSupported, "MATCH PARTIAL not yet implemented").At(a.pos(c.Location))
	}
	return nil
}

// referred finds the table that a foreign key refers to.
func (d *definition) referred(rv *pg.RangeVar) (*catalog.Relation, error) {
	namesItself := rv.Relname == d.rel.Name && (rv.Schemaname == "" || rv.Schemaname == d.rel.Schema)
	if d.creating && namesItself { // The new table is not in the catalog yet.
		return d.rel, nil
	}
	parent := d.a.Lookup(rv.Schemaname, rv.Relname)
	if parent == nil {
		_, err := d.a.Relation(rv)
		return nil, parse.WithoutPosition(err)
	}
	if !d.creating && parent.ID == d.rel.ID {
		return d.rel, nil
	}
	if parent.Kind != catalog.Table {
		return nil, errs.SQL(codes.WrongObjectType, "referenced relation %q is not a table", parent.Name)
	}
	if parent.OnCommit == catalog.OnCommitDelete && d.rel.OnCommit == "" {
		return nil, errs.SQL(codes.FeatureNotSupported, "unsupported ON COMMIT and foreign key combination").
			WithDetail("Table %q would keep rows that refer to %q, which every commit empties.", d.rel.Name, parent.Name)
	}
	d.a.Require(parent, catalog.References)
	return parent, nil
}

// referredColumns are the columns of the parent's primary or another unique key in the order of the foreign key's.
func referredColumns(parent *catalog.Relation, c *pg.Constraint) ([]int, error) {
	hasKey := parent.Keyed() && !parent.HasHiddenKey()
	if len(c.PkAttrs) == 0 {
		if !hasKey {
			return nil, errs.SQL(codes.UndefinedObject, "there is no primary key for referenced table %q", parent.Name)
		}
		return parent.Key, nil
	}
	var at []int
	for _, name := range parse.Names(c.PkAttrs) {
		i := parent.ColumnIndex(name)
		if i < 0 {
			return nil, errs.SQL(codes.UndefinedColumn, "column %q referenced in foreign key constraint does not exist", name)
		}
		at = append(at, i)
	}
	if len(at) != len(c.FkAttrs) {
		return nil, errs.SQL(codes.InvalidForeignKey, "number of referencing and referenced columns for foreign key disagree")
	}
	if hasKey && catalog.SameColumns(parent.Key, at) {
		return at, nil
	}
	for _, x := range parent.Indexes {
		if !x.Unique || x.Where != 0 || !catalog.SameColumns(x.Columns, at) {
			continue
		}
		if x.Deferrable {
			return nil, errs.SQL(codes.ObjectNotInPrerequisiteState, "cannot use a deferrable unique constraint for referenced table %q", parent.Name)
		}
		return at, nil
	}
	return nil, errs.SQL(codes.InvalidForeignKey, "there is no unique constraint matching given keys for referenced table %q", parent.Name)
}

// sameFamily fails unless equal values of the two columns of a foreign key are encoded alike, because the referring value is looked up
// without a cast.
func (d *definition) sameFamily(fk *catalog.ForeignKey, child, parent catalog.Column) error {
	if child.Type.OID == parent.Type.OID || keyFamily(child.Type) != 0 && keyFamily(child.Type) == keyFamily(parent.Type) {
		return nil
	}
	if _, _, err := expr.Equality(child.Type, parent.Type); err != nil {
		return errs.SQL(codes.DatatypeMismatch, "foreign key constraint %q cannot be implemented", fk.Name).
			WithDetail("Key columns %q and %q are of incompatible types: %s and %s.", child.Name, parent.Name, expr.BaseName(child.Type), expr.BaseName(parent.Type))
	}
	return errs.SQL(codes.FeatureNotSupported, "foreign key constraint %q is not supported between types %s and %s", fk.Name, expr.BaseName(child.Type), expr.BaseName(parent.Type)).
		WithHint("Give column %q the type %s.", child.Name, expr.BaseName(parent.Type))
}

// keyFamily returns the same number for types whose equal values have equal keys, and 0 for a type that matches only itself.
func keyFamily(t row.Type) int {
	if t.OID == row.BPChar { // its keys have no padding
		return family(row.T(row.Text))
	}
	return family(t)
}

// family returns the same number for types whose values are stored alike, and 0 for a type that matches only itself.
func family(t row.Type) int {
	switch t.OID {
	case row.Int2, row.Int4, row.Int8:
		return 1
	case row.Text, row.VarChar:
		return 2
	}
	return 0
}
