package ddl

import (
	"slices"
	"strings"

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

// rowID is the hidden key column of a table without a primary key (sql/ingest fills it for produced records).
var rowID = catalog.Column{Name: catalog.RowID, Type: row.T(row.UUID), NotNull: true, Default: "gen_random_uuid()", Hidden: true}

// maxColumns is PostgreSQL's MaxHeapAttributeNumber.
const maxColumns = 1600

// createTable checks CREATE TABLE.
func (a *checker) createTable(n *pg.CreateStmt) (plan.Statement, error) {
	if err := a.plainTable(n); err != nil {
		return nil, err
	}
	schema, err := a.creation(n.Relation)
	if err != nil {
		return nil, err
	}
	rel, err := a.newTable(schema, n.Relation.Relname, n.Options)
	if err != nil {
		return nil, err
	}
	rel.Unlogged = n.Relation.Relpersistence == "u"
	if rel.OnCommit, err = onCommit(schema, n.Oncommit); err != nil {
		return nil, err
	}
	rel.Enums = a.o.Catalog.Enums()
	d := &definition{a: a, rel: rel, creating: true}
	for _, el := range n.TableElts {
		switch t := el.Node.(type) {
		case *pg.Node_ColumnDef:
			err = d.column(t.ColumnDef)
		case *pg.Node_Constraint:
			err = d.constraint(t.Constraint, nil)
		case *pg.Node_TableLikeClause:
			err = d.like(t.TableLikeClause)
		}
		if err != nil {
			return nil, err
		}
	}
	if err := d.finish(); err != nil {
		return nil, err
	}
	return &plan.CreateRelation{Relation: rel, IfNotExists: n.IfNotExists, Sequences: d.sequences}, a.complete(rel)
}

// onCommit reads ON COMMIT.
func onCommit(schema string, action pg.OnCommitAction) (catalog.OnCommit, error) {
	if action > pg.OnCommitAction_ONCOMMIT_NOOP && schema != catalog.TemporarySchema {
		return "", errs.SQL(codes.InvalidTableDefinition, "ON COMMIT can only be used on temporary tables")
	}
	return map[pg.OnCommitAction]catalog.OnCommit{pg.OnCommitAction_ONCOMMIT_DELETE_ROWS: catalog.OnCommitDelete,
		pg.OnCommitAction_ONCOMMIT_DROP: catalog.OnCommitDrop}[action], nil
}

// plainTable refuses the forms of CREATE TABLE that are not supported.
func (a *checker) plainTable(n *pg.CreateStmt) error {
	switch {
	case n.Partspec != nil:
		return errs.SQL(codes.FeatureNotSupported, "PARTITION BY is not supported").At(a.pos(n.Partspec.Location)).
			WithHint("Spread the table's topic: WITH (partitions = ...).")
	case n.Partbound != nil:
		return errs.SQL(codes.FeatureNotSupported, "PARTITION OF is not supported")
	case len(n.InhRelations) > 0:
		return errs.SQL(codes.FeatureNotSupported, "INHERITS is not supported")
	case n.OfTypename != nil:
		return errs.SQL(codes.FeatureNotSupported, "typed tables are not supported")
	}
	return a.defaultStorage(n.AccessMethod, n.Tablespacename)
}

// defaultStorage refuses any access method but heap, and any tablespace but pg_default.
func (a *checker) defaultStorage(method, tablespace string) error {
	if method != "" && method != "heap" {
		return errs.SQL(codes.UndefinedObject, "access method %q does not exist", method)
	}
	if tablespace != "" && tablespace != "pg_default" {
		return errs.SQL(codes.UndefinedObject, "tablespace %q does not exist", tablespace)
	}
	return nil
}

// newTable is a table or stream without columns yet.
func (a *checker) newTable(schema, name string, options []*pg.Node) (*catalog.Relation, error) {
	rel := &catalog.Relation{Schema: schema, Name: name, Kind: catalog.Table}
	stream, err := isStream(options)
	if err != nil {
		return nil, err
	}
	if stream {
		rel.Kind = catalog.Stream
		if schema == catalog.TemporarySchema {
			return nil, errs.SQL(codes.FeatureNotSupported, "a temporary table cannot be append_only: it has no topic")
		}
	}
	if rel.Options, err = a.optionsOf(options, rel.Kind); err != nil {
		return nil, err
	}
	if rel.TopicName = rel.Options["topic"]; rel.TopicName == "" {
		rel.TopicName = topicName(schema, name)
	}
	return rel, a.freeName(schema, name)
}

// freeName fails if an index or a type has the name. A relation of that name is found when the statement runs, because of IF NOT EXISTS.
func (a *checker) freeName(schema, name string) error {
	if _, taken := a.findIndex(schema, name); taken {
		return errs.SQL(codes.DuplicateRelation, "relation %q already exists", name)
	}
	if _, taken := a.o.Catalog.Type(schema, name); taken {
		return errs.SQL(codes.DuplicateObject, "type %q already exists", name).
			WithHint("A relation has an associated type of the same name, so you must use a name that doesn't conflict with any existing type.")
	}
	return nil
}

// topicName is the topic of a relation that names none.
func topicName(schema, name string) string {
	if schema == "public" {
		return name
	}
	return schema + "." + name
}

// complete gives a new table its hidden key, when it has none, and checks what needs all columns.
func (a *checker) complete(rel *catalog.Relation) error {
	if len(rel.Columns) > maxColumns {
		return errs.SQL(codes.TooManyColumns, "tables can have at most %d columns", maxColumns)
	}
	if rel.Kind == catalog.Table && !rel.Keyed() {
		rel.Key = []int{len(rel.Columns)}
		rel.Columns = append(rel.Columns, rowID)
	}
	if err := putInForce(rel, rel.Options); err != nil {
		return err
	}
	if i, ok := rel.ShardKey(); ok { // A shard key implies NOT NULL, as a primary key does.
		rel.Columns[i].NotNull = true
	}
	if err := shardKey(rel); err != nil {
		return err
	}
	if err := eventTime(rel); err != nil {
		return err
	}
	return checkRecords(rel)
}

// definition gathers the columns and constraints of a table that is created or altered.
type definition struct {
	a   *checker
	rel *catalog.Relation
	// creating is set for CREATE TABLE: a foreign key may then refer to the table itself, which has no id yet.
	creating bool
	// old is the table before an ALTER, or nil. The names of its constraints and indexes that rel lacks can be used again.
	old     *catalog.Relation
	keys    []keyDefinition
	checks  []*pg.Constraint
	foreign []*pg.Constraint
	likes   []likeCheck
	// sequences are those of serial and identity columns.
	sequences []plan.NewSequence
	// generated are the generated columns whose expressions are not checked yet.
	generated []generatedColumn
	// last is the constraint to which a following DEFERRABLE or INITIALLY applies, and said has which of the two it has had.
	last   *pg.Constraint
	said   struct{ deferrable, initially bool }
	copied []plan.IndexRef // by LIKE
}

// keyDefinition is a PRIMARY KEY or UNIQUE constraint, or an index that LIKE copies.
type keyDefinition struct {
	primary bool
	// plain is an index that is no constraint; unique says what kind.
	plain, unique bool
	include       []string // the columns of INCLUDE

	name    string
	columns []string
	loc     int32
	// source has the key's options: when it is checked, and whether NULLs are distinct.
	source *pg.Constraint
}

// column adds a column with its constraints.
func (d *definition) column(n *pg.ColumnDef) error {
	if err := d.freeColumn(n.Colname); err != nil {
		return err
	}
	serial, err := d.serial(n.TypeName)
	if err != nil {
		return err
	}
	t := row.T(serial)
	if serial == 0 {
		if t, err = d.columnType(n); err != nil {
			return err
		}
	}
	collation, err := d.a.ColumnCollation(n, t)
	if err != nil {
		return err
	}
	at := len(d.rel.Columns)
	d.rel.Columns = append(d.rel.Columns, catalog.Column{Name: n.Colname, Type: t, NotNull: n.IsNotNull, Collation: collation})
	if err := setColumnOptions(&d.rel.Columns[at], n.Fdwoptions, false); err != nil {
		return err
	}
	defaultByName(d.rel, &d.rel.Columns[at])
	seen := columnState{hasDefault: serial != 0}
	if serial != 0 {
		if err := d.addSequence(at, nil); err != nil {
			return err
		}
	}
	for _, c := range n.Constraints {
		if err := d.columnConstraint(c.GetConstraint(), &seen); err != nil {
			return err
		}
	}
	if u := d.a.DomainOf(n.TypeName); u != nil {
		d.rel.Columns[at].Domain = &catalog.ColumnDomain{ID: u.ID}
		d.a.domainDefaultOf(&d.rel.Columns[at], seen.hasDefault)
	}
	return nil
}

// freeColumn fails when a column of the name cannot be added.
func (d *definition) freeColumn(name string) error {
	if slices.Contains(catalog.SystemColumnNames, name) {
		return errs.SQL(codes.DuplicateColumn, "column name %q conflicts with a system column name", name)
	}
	if strings.HasPrefix(name, rowID.Name) {
		return errs.SQL(codes.DuplicateColumn, "column name %q conflicts with a system column name", name).
			WithDetail("Names that begin with %q are reserved.", rowID.Name)
	}
	if !slices.ContainsFunc(d.rel.Columns, func(c catalog.Column) bool { return c.Name == name }) {
		return nil
	}
	if d.creating {
		return errs.SQL(codes.DuplicateColumn, "column %q specified more than once", name)
	}
	return errs.SQL(codes.DuplicateColumn, "column %q of relation %q already exists", name, d.rel.Name)
}

func (d *definition) columnType(n *pg.ColumnDef) (row.Type, error) {
	t, err := d.a.TypeName(n.TypeName)
	if err != nil {
		return t, err
	}
	if t.Composite() != 0 {
		if err := d.a.storableComposite(t); err != nil {
			return t, err
		}
		return t, d.a.mayUseType(n.TypeName)
	}
	if pseudo(t) {
		return t, errs.SQL(codes.InvalidTableDefinition, "column %q has pseudo-type %s", n.Colname, expr.BaseName(t))
	}
	return t, d.a.mayUseType(n.TypeName)
}

// pseudo reports whether no column may have the type.
func pseudo(t row.Type) bool {
	switch t.OID {
	case row.Record, row.RecordArray, row.Void, row.Unknown, row.AnyArray, expr.AnyOID:
		return true
	}
	return false
}

// columnState is what a column's constraints have said so far.
type columnState struct{ null, notNull, hasDefault, identity, generated, hasConstraint bool }

// isAttribute reports whether the parser's constraint is [NOT] DEFERRABLE or INITIALLY.
func isAttribute(c *pg.Constraint) bool {
	switch c.Contype {
	case pg.ConstrType_CONSTR_ATTR_DEFERRABLE, pg.ConstrType_CONSTR_ATTR_NOT_DEFERRABLE,
		pg.ConstrType_CONSTR_ATTR_DEFERRED, pg.ConstrType_CONSTR_ATTR_IMMEDIATE:
		return true
	}
	return false
}

func (d *definition) columnConstraint(c *pg.Constraint, seen *columnState) error {
	a, col := d.a, &d.rel.Columns[len(d.rel.Columns)-1]
	if !seen.hasConstraint || !isAttribute(c) { // An attribute belongs to the constraint right before it, in the same column.
		d.last = nil
	}
	seen.hasConstraint = true
	switch c.Contype {
	case pg.ConstrType_CONSTR_NULL, pg.ConstrType_CONSTR_NOTNULL:
		not := c.Contype == pg.ConstrType_CONSTR_NOTNULL
		if not && seen.null || !not && seen.notNull {
			return errs.SQL(codes.Syntax, "conflicting NULL/NOT NULL declarations for column %q of table %q", col.Name, d.rel.Name).At(a.pos(c.Location))
		}
		seen.null, seen.notNull = seen.null || !not, seen.notNull || not
		col.NotNull = col.NotNull || not
		return nil
	case pg.ConstrType_CONSTR_DEFAULT:
		if seen.hasDefault {
			return errs.SQL(codes.Syntax, "multiple default values specified for column %q of table %q", col.Name, d.rel.Name).At(a.pos(c.Location))
		}
		seen.hasDefault = true
		if seen.identity {
			return bothDefaults(d.rel, col).At(a.pos(c.Location))
		}
		if seen.generated {
			return bothGenerated(d.rel, col).At(a.pos(c.Location))
		}
		return d.placed(a.setDefault(col, c.RawExpr))
	case pg.ConstrType_CONSTR_IDENTITY:
		switch {
		case seen.identity:
			return errs.SQL(codes.Syntax, "multiple identity specifications for column %q of table %q", col.Name, d.rel.Name).At(a.pos(c.Location))
		case seen.hasDefault:
			return bothDefaults(d.rel, col).At(a.pos(c.Location))
		case seen.null:
			return errs.SQL(codes.Syntax, "conflicting NULL/NOT NULL declarations for column %q of table %q", col.Name, d.rel.Name).At(a.pos(c.Location))
		}
		seen.identity, seen.notNull = true, true
		return d.identity(len(d.rel.Columns)-1, c)
	case pg.ConstrType_CONSTR_GENERATED:
		switch {
		case seen.identity:
			return errs.SQL(codes.Syntax, "both identity and generation expression specified for column %q of table %q", col.Name, d.rel.Name).At(a.pos(c.Location))
		case seen.generated:
			return errs.SQL(codes.Syntax, "multiple generation clauses specified for column %q of table %q", col.Name, d.rel.Name).At(a.pos(c.Location))
		case seen.hasDefault:
			return bothGenerated(d.rel, col).At(a.pos(c.Location))
		}
		seen.generated = true
		d.generated = append(d.generated, generatedColumn{len(d.rel.Columns) - 1, c.RawExpr})
		return nil
	}
	return d.constraint(c, []string{col.Name})
}

func bothDefaults(r *catalog.Relation, c *catalog.Column) *errs.Error {
	return errs.SQL(codes.Syntax, "both default and identity specified for column %q of table %q", c.Name, r.Name)
}

func bothGenerated(r *catalog.Relation, c *catalog.Column) *errs.Error {
	return errs.SQL(codes.Syntax, "both default and generation expression specified for column %q of table %q", c.Name, r.Name)
}

// setDefault checks a default and notes it with the column; NULL is none.
func (a *checker) setDefault(c *catalog.Column, n *pg.Node) error {
	e, err := a.Expression(n, nil, bind.DefaultExpr)
	if err != nil {
		return err
	}
	if t := e.Type(); !expr.CanCast(t.OID, c.Type.OID, expr.Assignment) {
		return errs.SQL(codes.DatatypeMismatch, "column %q is of type %s but default expression is of type %s", c.Name, expr.BaseName(c.Type), expr.BaseName(t)).
			WithHint("You will need to rewrite or cast the expression.")
	}
	if e, err = a.Assign(e, c, parse.Location(n)); err != nil {
		return err
	}
	c.Default, c.Const = "", nil
	if k, ok := expr.Fold(e).(*expr.Const); ok {
		if k.Value.IsNull() {
			return nil
		}
		text := k.Value.StoredText(c.Type)
		c.Const = &text
	}
	c.Default, err = a.storedText(n)
	return err
}

// constraint notes a constraint; on is the column that it stands at, nil for one of the table.
func (d *definition) constraint(c *pg.Constraint, on []string) error {
	a := d.a
	switch c.Contype {
	case pg.ConstrType_CONSTR_PRIMARY, pg.ConstrType_CONSTR_UNIQUE, pg.ConstrType_CONSTR_FOREIGN:
		d.last = c
		d.said.deferrable, d.said.initially = false, false
	}
	switch c.Contype {
	case pg.ConstrType_CONSTR_CHECK:
		d.checks = append(d.checks, c)
	case pg.ConstrType_CONSTR_PRIMARY, pg.ConstrType_CONSTR_UNIQUE:
		return d.key(c, on)
	case pg.ConstrType_CONSTR_FOREIGN:
		if len(on) > 0 {
			c.FkAttrs = []*pg.Node{pg.MakeStrNode(on[0])}
		}
		d.foreign = append(d.foreign, c)
	case pg.ConstrType_CONSTR_EXCLUSION:
		return errs.SQL(codes.FeatureNotSupported, "EXCLUDE constraints are not supported").At(a.pos(c.Location))
	case pg.ConstrType_CONSTR_ATTR_DEFERRABLE, pg.ConstrType_CONSTR_ATTR_NOT_DEFERRABLE:
		return d.deferrable(c)
	case pg.ConstrType_CONSTR_ATTR_DEFERRED, pg.ConstrType_CONSTR_ATTR_IMMEDIATE:
		return d.initially(c)
	}
	return nil
}

// deferrable applies [NOT] DEFERRABLE to the constraint before it.
func (d *definition) deferrable(c *pg.Constraint) error {
	word := "DEFERRABLE"
	if c.Contype == pg.ConstrType_CONSTR_ATTR_NOT_DEFERRABLE {
		word = "NOT DEFERRABLE"
	}
	at := d.a.pos(c.Location)
	switch {
	case d.last == nil:
		return errs.SQL(codes.Syntax, "misplaced %s clause", word).At(at)
	case d.said.deferrable:
		return errs.SQL(codes.Syntax, "multiple DEFERRABLE/NOT DEFERRABLE clauses not allowed").At(at)
	case word != "DEFERRABLE" && d.last.Initdeferred:
		return mustBeDeferrable().At(at)
	}
	d.said.deferrable, d.last.Deferrable = true, word == "DEFERRABLE"
	return nil
}

func mustBeDeferrable() *errs.Error {
	return errs.SQL(codes.Syntax, "constraint declared INITIALLY DEFERRED must be DEFERRABLE")
}

// initially applies INITIALLY DEFERRED or IMMEDIATE to the constraint before it.
func (d *definition) initially(c *pg.Constraint) error {
	deferred := c.Contype == pg.ConstrType_CONSTR_ATTR_DEFERRED
	word := "IMMEDIATE"
	if deferred {
		word = "DEFERRED"
	}
	at := d.a.pos(c.Location)
	switch {
	case d.last == nil:
		return errs.SQL(codes.Syntax, "misplaced INITIALLY %s clause", word).At(at)
	case d.said.initially:
		return errs.SQL(codes.Syntax, "multiple INITIALLY IMMEDIATE/DEFERRED clauses not allowed").At(at)
	case deferred && d.said.deferrable && !d.last.Deferrable:
		return mustBeDeferrable().At(at)
	}
	d.said.initially, d.last.Initdeferred = true, deferred
	d.last.Deferrable = d.last.Deferrable || deferred
	return nil
}

func (d *definition) key(c *pg.Constraint, on []string) error {
	a := d.a
	word := "UNIQUE"
	if c.Contype == pg.ConstrType_CONSTR_PRIMARY {
		word = "PRIMARY KEY"
	}
	if d.rel.Kind == catalog.Stream {
		return errs.SQL(codes.FeatureNotSupported, "%s is not supported on a stream", word).At(a.pos(c.Location)).
			WithDetail("The rows of an append-only relation have no identity.").WithHint("Leave out append_only.")
	}
	k := keyDefinition{primary: word == "PRIMARY KEY", name: c.Conname, columns: parse.Names(c.Keys), include: parse.Names(c.Including), loc: c.Location, source: c}
	if len(on) > 0 {
		k.columns = on
	}
	if c.Indexname != "" {
		var err error
		if k.columns, k.include, err = d.usingIndex(c); err != nil || !k.primary {
			return err
		}
		k.name = orName(c.Conname, c.Indexname)
	}
	if k.primary {
		if err := d.primaryColumns(k); err != nil {
			return err
		}
		for _, have := range d.keys {
			if have.primary {
				return d.secondKey(k)
			}
		}
		if d.rel.Keyed() && !d.rel.HasHiddenKey() {
			return d.secondKey(k)
		}
	}
	d.keys = append(d.keys, k)
	return nil
}

// placed removes the position from an error in ALTER TABLE, where PostgreSQL reports none.
func (d *definition) placed(err error) error {
	if d.creating {
		return err
	}
	return parse.WithoutPosition(err)
}

// primaryColumns fails in ALTER TABLE if a column of a new primary key is missing. PostgreSQL words that error differently than in CREATE
// TABLE.
func (d *definition) primaryColumns(k keyDefinition) error {
	for _, name := range k.columns {
		if i := d.rel.ColumnIndex(name); !d.creating && (i < 0 || d.rel.Columns[i].Hidden) {
			return errs.SQL(codes.UndefinedColumn, "column %q of relation %q does not exist", name, d.rel.Name)
		}
	}
	return nil
}

func (d *definition) secondKey(k keyDefinition) error {
	e := errs.SQL(codes.InvalidTableDefinition, "multiple primary keys for table %q are not allowed", d.rel.Name)
	if d.creating {
		e = e.At(d.a.pos(k.loc))
	}
	return e
}
