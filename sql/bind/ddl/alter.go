package ddl

import (
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// alterTable checks ALTER TABLE, and ALTER VIEW and MATERIALIZED VIEW in the grammar's same form.
func (a *checker) alterTable(n *pg.AlterTableStmt) (plan.Statement, error) {
	tag := "ALTER " + objectWord(n.Objtype)
	switch n.Objtype {
	case pg.ObjectType_OBJECT_INDEX:
		return a.alterIndex(n)
	case pg.ObjectType_OBJECT_TYPE:
		return a.alterComposite(n)
	case pg.ObjectType_OBJECT_FOREIGN_TABLE:
		tag = "ALTER FOREIGN TABLE"
	}
	r, err := a.altered(n.Relation, n.Objtype, n.MissingOk)
	if r == nil || err != nil {
		return &plan.Utility{Word: tag}, err
	}
	if s, err := a.relationOwner(r, n.Cmds, tag); s != nil || err != nil {
		return s, err
	}
	x := &alteration{definition: definition{a: a, rel: copyOf(r), old: r}, out: &plan.Alter{Old: r, What: tag}}
	x.rel.Enums = a.o.Catalog.Enums()
	x.out.New = x.rel
	changes := false
	commands := slices.Clone(n.Cmds)
	slices.SortStableFunc(commands, func(a, b *pg.Node) int { return pass(a.GetAlterTableCmd()) - pass(b.GetAlterTableCmd()) })
	for _, c := range commands {
		changed, err := x.command(c.GetAlterTableCmd())
		if err != nil {
			return nil, err
		}
		changes = changes || changed
		x.dropTriggersOf(c.GetAlterTableCmd())
	}
	if !changes {
		x.out.New = nil
		return x.out, nil
	}
	if err := x.finishAlter(); err != nil {
		return nil, err
	}
	return x.out, checkRecords(x.rel)
}

// pass orders the subcommands of one statement as PostgreSQL does (AlterTablePass): what is dropped makes room for what is added.
func pass(c *pg.AlterTableCmd) int {
	switch c.Subtype {
	case pg.AlterTableType_AT_DropColumn, pg.AlterTableType_AT_DropConstraint, pg.AlterTableType_AT_DropNotNull:
		return 0
	case pg.AlterTableType_AT_ColumnDefault:
		if c.Def == nil {
			return 0
		}
		return 3
	case pg.AlterTableType_AT_AlterColumnType:
		return 1
	case pg.AlterTableType_AT_AddColumn:
		return 2
	case pg.AlterTableType_AT_SetNotNull:
		return 3
	}
	return 4
}

// skip notes what IF EXISTS and IF NOT EXISTS have left out.
func (x *alteration) skip(format string, args ...any) {
	x.out.Notices = append(x.out.Notices, fmt.Sprintf(format, args...))
}

// alterIndex checks ALTER INDEX: what can be set is about PostgreSQL's storage.
func (a *checker) alterIndex(n *pg.AlterTableStmt) (plan.Statement, error) {
	done := &plan.Utility{Word: "ALTER INDEX"}
	if _, ok := a.findIndex(n.Relation.Schemaname, n.Relation.Relname); !ok {
		if n.MissingOk {
			return done, nil
		}
		r, err := a.Relation(n.Relation)
		if err == nil {
			err = errs.SQL(codes.WrongObjectType, "%q is not an index", r.Name)
		}
		return nil, parse.WithoutPosition(err)
	}
	for _, c := range n.Cmds {
		switch cmd := c.GetAlterTableCmd(); cmd.Subtype {
		case pg.AlterTableType_AT_SetStatistics:
		case pg.AlterTableType_AT_SetRelOptions, pg.AlterTableType_AT_ResetRelOptions:
			if err := knownIndexOptions(cmd.Def.GetList().GetItems()); err != nil {
				return nil, err
			}
		default:
			return nil, errs.SQL(codes.FeatureNotSupported, "ALTER INDEX ... %s is not supported", actionWord(cmd.Subtype))
		}
	}
	return done, nil
}

// altered finds the relation that ALTER names; nil when it is missing and may be.
func (a *checker) altered(rv *pg.RangeVar, kind pg.ObjectType, missingOK bool) (*catalog.Relation, error) {
	r := a.Lookup(rv.Schemaname, rv.Relname)
	if r == nil {
		if missingOK {
			return nil, nil
		}
		_, err := a.Relation(rv)
		return nil, parse.WithoutPosition(err)
	}
	if err := r.System(); err != nil {
		return nil, err
	}
	is := r.Kind.Word()
	ok := true
	switch kind {
	case pg.ObjectType_OBJECT_VIEW:
		ok = is == "view"
	case pg.ObjectType_OBJECT_MATVIEW:
		ok = is == "materialized view"
	case pg.ObjectType_OBJECT_SEQUENCE:
		ok = is == "sequence"
	}
	if !ok {
		return nil, errs.SQL(codes.WrongObjectType, "%q is not a %s", r.Name, map[pg.ObjectType]string{pg.ObjectType_OBJECT_VIEW: "view",
			pg.ObjectType_OBJECT_MATVIEW: "materialized view", pg.ObjectType_OBJECT_SEQUENCE: "sequence"}[kind])
	}
	if r.Kind == catalog.Raw || r.Kind == catalog.Rejected {
		return nil, errs.SQL(codes.WrongObjectType, "cannot alter %s relation %q", r.Kind, r.Name)
	}
	return r, a.owned(r)
}

// copyOf returns a relation that can be changed without changing r.
func copyOf(r *catalog.Relation) *catalog.Relation {
	c := *r
	c.Columns, c.Indexes, c.Checks = slices.Clone(r.Columns), slices.Clone(r.Indexes), slices.Clone(r.Checks)
	c.ForeignKeys, c.Key = slices.Clone(r.ForeignKeys), slices.Clone(r.Key)
	c.Exprs = slices.Clone(r.Exprs)
	if r.Options != nil {
		c.Options = map[string]string{}
		for k, v := range r.Options {
			c.Options[k] = v
		}
	}
	return &c
}

// alteration is the state of one ALTER TABLE. Its subcommands change rel, a copy of the relation, and note in out what the rows need.
type alteration struct {
	definition
	out *plan.Alter
}

// appliesTo reports whether a kind of relation has a subcommand.
func appliesTo(t pg.AlterTableType, kind catalog.Kind) bool {
	switch t {
	case pg.AlterTableType_AT_SetRelOptions, pg.AlterTableType_AT_ResetRelOptions:
		return true
	case pg.AlterTableType_AT_EnableRowSecurity, pg.AlterTableType_AT_DisableRowSecurity, pg.AlterTableType_AT_ForceRowSecurity, pg.AlterTableType_AT_NoForceRowSecurity:
		if kind == catalog.MaterializedView {
			return true
		}
	}
	return kind == catalog.Table || kind == catalog.Stream
}

// command applies one subcommand; changed is false when there is nothing to do.
func (x *alteration) command(c *pg.AlterTableCmd) (changed bool, err error) {
	if !appliesTo(c.Subtype, x.rel.Kind) {
		refusal := errs.SQL(codes.WrongObjectType, "ALTER action %s cannot be performed on relation %q", actionWord(c.Subtype), x.rel.Name).
			WithDetail("This operation is not supported for %ss.", x.rel.Kind.Word())
		if x.rel.Kind == catalog.MaterializedView && c.Subtype == pg.AlterTableType_AT_AddColumn {
			return false, refusal.WithHint("Add the column to the query with CREATE OR REPLACE MATERIALIZED VIEW.")
		}
		return false, refusal
	}
	switch c.Subtype {
	case pg.AlterTableType_AT_EnableRowSecurity, pg.AlterTableType_AT_DisableRowSecurity:
		x.rel.Security.Enabled = c.Subtype == pg.AlterTableType_AT_EnableRowSecurity
		return true, nil
	case pg.AlterTableType_AT_ForceRowSecurity, pg.AlterTableType_AT_NoForceRowSecurity:
		x.rel.Forced = c.Subtype == pg.AlterTableType_AT_ForceRowSecurity
		return true, nil
	case pg.AlterTableType_AT_ReplicaIdentity:
		return x.setReplicaIdentity(c.Def.GetReplicaIdentityStmt()), nil
	case pg.AlterTableType_AT_AddColumn:
		return x.addColumn(c)
	case pg.AlterTableType_AT_DropColumn:
		return x.dropColumn(c)
	case pg.AlterTableType_AT_ColumnDefault:
		return true, x.columnDefault(c)
	case pg.AlterTableType_AT_SetNotNull, pg.AlterTableType_AT_DropNotNull:
		return true, x.notNull(c)
	case pg.AlterTableType_AT_AlterColumnType:
		return true, x.columnType(c)
	case pg.AlterTableType_AT_AddConstraint:
		return true, x.addConstraint(c.Def.GetConstraint())
	case pg.AlterTableType_AT_DropConstraint:
		return x.dropConstraint(c)
	case pg.AlterTableType_AT_AlterConstraint:
		return true, x.alterConstraint(c.Def.GetConstraint())
	case pg.AlterTableType_AT_SetLogged, pg.AlterTableType_AT_SetUnLogged:
		return x.setUnlogged(c.Subtype == pg.AlterTableType_AT_SetUnLogged)
	case pg.AlterTableType_AT_DropExpression:
		return x.dropExpression(c)
	case pg.AlterTableType_AT_ValidateConstraint:
		return x.validate(c.Name)
	case pg.AlterTableType_AT_SetRelOptions, pg.AlterTableType_AT_ResetRelOptions:
		return true, x.setOptions(c)
	case pg.AlterTableType_AT_SetOptions, pg.AlterTableType_AT_ResetOptions:
		return true, x.columnOptions(c)
	case pg.AlterTableType_AT_AddIdentity, pg.AlterTableType_AT_SetIdentity, pg.AlterTableType_AT_DropIdentity:
		return x.identityCommand(c)
	case pg.AlterTableType_AT_SetStatistics, pg.AlterTableType_AT_SetStorage, pg.AlterTableType_AT_SetCompression,
		pg.AlterTableType_AT_ClusterOn, pg.AlterTableType_AT_DropCluster:
		return false, nil // about PostgreSQL's storage; no answer depends on it
	case pg.AlterTableType_AT_EnableTrigAll, pg.AlterTableType_AT_EnableTrigUser, pg.AlterTableType_AT_DisableTrigAll, pg.AlterTableType_AT_DisableTrigUser,
		pg.AlterTableType_AT_EnableTrig, pg.AlterTableType_AT_EnableAlwaysTrig, pg.AlterTableType_AT_EnableReplicaTrig, pg.AlterTableType_AT_DisableTrig:
		return x.enableTriggers(c)
	case pg.AlterTableType_AT_SetTableSpace:
		return false, x.a.defaultStorage("", c.Name)
	}
	return false, errs.SQL(codes.FeatureNotSupported, "ALTER TABLE ... %s is not supported", actionWord(c.Subtype))
}

// setReplicaIdentity reports whether it has changed the table. Whole rows include the columns of any index, so they serve for USING INDEX too.
func (x *alteration) setReplicaIdentity(identity *pg.ReplicaIdentityStmt) bool {
	was := x.rel.FullIdentity
	x.rel.FullIdentity = x.rel.Kind == catalog.Table && (identity.IdentityType == "f" || identity.IdentityType == "i")
	return was != x.rel.FullIdentity
}

// actionWord names a subcommand.
func actionWord(t pg.AlterTableType) string {
	switch t {
	case pg.AlterTableType_AT_AddColumn:
		return "ADD COLUMN"
	case pg.AlterTableType_AT_DropColumn:
		return "DROP COLUMN"
	case pg.AlterTableType_AT_ColumnDefault:
		return "ALTER COLUMN ... SET DEFAULT"
	case pg.AlterTableType_AT_SetNotNull:
		return "ALTER COLUMN ... SET NOT NULL"
	case pg.AlterTableType_AT_DropNotNull:
		return "ALTER COLUMN ... DROP NOT NULL"
	case pg.AlterTableType_AT_AlterColumnType:
		return "ALTER COLUMN ... SET DATA TYPE"
	case pg.AlterTableType_AT_AddConstraint:
		return "ADD CONSTRAINT"
	case pg.AlterTableType_AT_DropConstraint:
		return "DROP CONSTRAINT"
	case pg.AlterTableType_AT_ValidateConstraint:
		return "VALIDATE CONSTRAINT"
	case pg.AlterTableType_AT_EnableRowSecurity, pg.AlterTableType_AT_ForceRowSecurity:
		return "ROW LEVEL SECURITY"
	case pg.AlterTableType_AT_AttachPartition, pg.AlterTableType_AT_DetachPartition:
		return "PARTITION"
	case pg.AlterTableType_AT_AddInherit, pg.AlterTableType_AT_DropInherit:
		return "INHERIT"
	case pg.AlterTableType_AT_AddIdentity, pg.AlterTableType_AT_SetIdentity, pg.AlterTableType_AT_DropIdentity:
		return "IDENTITY"
	case pg.AlterTableType_AT_SetUnLogged:
		return "SET UNLOGGED"
	}
	return "this action"
}

// find returns the index of a shown column (42703).
func (x *alteration) find(name string) (int, error) {
	i := x.rel.ColumnIndex(name)
	if i < 0 || x.rel.Columns[i].Hidden {
		return 0, errs.SQL(codes.UndefinedColumn, "column %q of relation %q does not exist", name, x.rel.Name)
	}
	return i, nil
}

func (x *alteration) columnDefault(c *pg.AlterTableCmd) error {
	i, err := x.find(c.Name)
	if err != nil {
		return err
	}
	col := &x.rel.Columns[i]
	if col.Identity != "" {
		e := errs.SQL(codes.Syntax, "column %q of relation %q is an identity column", col.Name, x.rel.Name)
		if c.Def == nil {
			e = e.WithHint("Use ALTER TABLE ... ALTER COLUMN ... DROP IDENTITY instead.")
		}
		return e
	}
	if col.Generated != "" {
		return errs.SQL(codes.Syntax, "column %q of relation %q is a generated column", col.Name, x.rel.Name)
	}
	col.Default, col.Const = "", nil
	if c.Def != nil {
		err = parse.WithoutPosition(x.a.setDefault(col, c.Def))
	}
	x.a.domainDefaultOf(col, c.Def != nil)
	return err
}

// setUnlogged is SET UNLOGGED and SET LOGGED, which change only what the catalog reports.
func (x *alteration) setUnlogged(unlogged bool) (changed bool, err error) {
	if unlogged && x.rel.Temporary() {
		return false, errs.SQL(codes.InvalidTableDefinition, "cannot change logged status of table %q because it is temporary", x.rel.Name)
	}
	changed, x.rel.Unlogged = x.rel.Unlogged != unlogged, unlogged
	return changed, nil
}

// alterConstraint changes when a foreign key is checked.
func (x *alteration) alterConstraint(c *pg.Constraint) error {
	i := slices.IndexFunc(x.rel.ForeignKeys, func(k catalog.ForeignKey) bool { return k.Name == c.Conname })
	switch {
	case i < 0 && constraintOf(x.rel, c.Conname):
		return errs.SQL(codes.WrongObjectType, "constraint %q of relation %q is not a foreign key constraint", c.Conname, x.rel.Name)
	case i < 0:
		return errs.SQL(codes.UndefinedObject, "constraint %q of relation %q does not exist", c.Conname, x.rel.Name)
	}
	k := &x.rel.ForeignKeys[i]
	k.Deferrable, k.Deferred = c.Deferrable, c.Initdeferred
	x.out.Retimed = append(x.out.Retimed, x.rel.ID, k.Table)
	return nil
}

func (x *alteration) notNull(c *pg.AlterTableCmd) error {
	i, err := x.find(c.Name)
	if err != nil {
		return err
	}
	col := &x.rel.Columns[i]
	if c.Subtype == pg.AlterTableType_AT_DropNotNull {
		if col.Identity != "" {
			return errs.SQL(codes.Syntax, "column %q of relation %q is an identity column", col.Name, x.rel.Name)
		}
		if slices.Contains(x.rel.Key, i) {
			return errs.SQL(codes.InvalidTableDefinition, "column %q is in a primary key", c.Name)
		}
		col.NotNull = false
		return nil
	}
	if !col.NotNull {
		col.NotNull = true
		x.out.CheckNotNull = append(x.out.CheckNotNull, i)
	}
	return nil
}

func (x *alteration) addConstraint(c *pg.Constraint) error {
	return x.constraint(c, nil)
}

// validate is VALIDATE CONSTRAINT, which checks the existing rows against a NOT VALID constraint.
func (x *alteration) validate(name string) (bool, error) {
	for i := range x.rel.Checks {
		if c := &x.rel.Checks[i]; c.Name == name && c.NotValid {
			c.NotValid = false
			x.out.CheckRows = append(x.out.CheckRows, i)
			return true, nil
		}
	}
	for i := range x.rel.ForeignKeys {
		if k := &x.rel.ForeignKeys[i]; k.Name == name && k.NotValid {
			k.NotValid = false
			x.out.CheckReferences = append(x.out.CheckReferences, i)
			return true, nil
		}
	}
	if !constraintOf(x.rel, name) {
		return false, errs.SQL(codes.UndefinedObject, "constraint %q of relation %q does not exist", name, x.rel.Name)
	}
	return false, nil
}

func (x *alteration) dropConstraint(c *pg.AlterTableCmd) (bool, error) {
	r := x.rel
	if n := slices.IndexFunc(r.Checks, func(k catalog.Check) bool { return k.Name == c.Name }); n >= 0 {
		r.Checks = slices.Delete(r.Checks, n, n+1)
		return true, nil
	}
	if n := slices.IndexFunc(r.ForeignKeys, func(k catalog.ForeignKey) bool { return k.Name == c.Name }); n >= 0 {
		r.ForeignKeys = slices.Delete(r.ForeignKeys, n, n+1)
		return true, nil
	}
	if n := slices.IndexFunc(r.Indexes, func(k catalog.Index) bool { return k.Constraint && k.Name == c.Name }); n >= 0 {
		r.Indexes = slices.Delete(r.Indexes, n, n+1)
		return true, nil
	}
	if r.Keyed() && !r.HasHiddenKey() && r.KeyName == c.Name {
		what := "constraint " + parse.QuoteName(c.Name) + " on " + x.a.Describe(x.out.Old)
		d := &dependency{a: x.a}
		d.foreignKeys(x.out.Old, "index "+parse.QuoteName(c.Name))
		d.users(x.out.Old, what, func(b *bind.Bound) bool { return b.GroupsByKeyOf(x.out.Old) })
		if err := x.along(d, what, c.Behavior); err != nil {
			return false, err
		}
		x.dropKey()
		return true, nil
	}
	if c.MissingOk {
		x.skip("constraint %q of relation %q does not exist, skipping", c.Name, r.Name)
		return false, nil
	}
	return false, errs.SQL(codes.UndefinedObject, "constraint %q of relation %q does not exist", c.Name, r.Name)
}

// fixedOptions are those that say what the topic holds: they stay as the table was created.
var fixedOptions = []string{"append_only", "topic", "partitions", "event_time", timeZoneOption, catalog.DateOrderOption,
	catalog.ShardKeyOption, catalog.KeyOption, catalog.EventIDOption, catalog.TagsOption}

func (x *alteration) setOptions(c *pg.AlterTableCmd) error {
	list := c.Def.GetList().GetItems()
	reset := c.Subtype == pg.AlterTableType_AT_ResetRelOptions
	unset := map[string]string{}
	for _, n := range list {
		if name := n.GetDefElem().GetDefname(); slices.Contains(fixedOptions, name) {
			return errs.SQL(codes.FeatureNotSupported, "parameter %q cannot be changed", name).WithHint("It can be set only when the relation is created.")
		} else if reset {
			delete(x.rel.Options, name)
			unset[name] = ""
		}
	}
	if reset {
		return putInForce(x.rel, unset)
	}
	set, err := x.a.optionsOf(list, x.rel.Kind)
	if err != nil {
		return err
	}
	if x.rel.Options == nil {
		x.rel.Options = map[string]string{}
	}
	for k, v := range set {
		x.rel.Options[k] = v
	}
	if err := putInForce(x.rel, set); err != nil {
		return err
	}
	return eventTime(x.rel)
}

// finishAlter names the new constraints and notes what the rows that are there must be checked for.
func (x *alteration) finishAlter() error {
	indexes, checks, foreign := len(x.rel.Indexes), len(x.rel.Checks), len(x.rel.ForeignKeys)
	notNull := make([]bool, len(x.rel.Columns))
	for i, c := range x.rel.Columns {
		notNull[i] = c.NotNull
	}
	if err := x.finish(); err != nil {
		return err
	}
	x.out.Sequences = x.sequences
	x.fillFromSequences()
	for i, c := range x.rel.Columns {
		if c.NotNull && !notNull[i] {
			x.out.CheckNotNull = append(x.out.CheckNotNull, i)
		}
	}
	for i := indexes; i < len(x.rel.Indexes); i++ {
		x.out.CheckUnique = append(x.out.CheckUnique, i)
	}
	for i := checks; i < len(x.rel.Checks); i++ {
		x.rel.Checks[i].NotValid = x.checks[i-checks].SkipValidation
		if !x.rel.Checks[i].NotValid {
			x.out.CheckRows = append(x.out.CheckRows, i)
		}
	}
	for i := foreign; i < len(x.rel.ForeignKeys); i++ {
		x.rel.ForeignKeys[i].NotValid = x.foreign[i-foreign].SkipValidation
		if !x.rel.ForeignKeys[i].NotValid {
			x.out.CheckReferences = append(x.out.CheckReferences, i)
		}
	}
	if err := x.rekey(); err != nil {
		return err
	}
	if err := x.retypeExprs(); err != nil {
		return err
	}
	if x.out.Rewrites() {
		x.checkAll(checks, foreign)
		if err := x.comparable(); err != nil {
			return err
		}
	}
	if err := shardKey(x.rel); err != nil {
		return parse.WithoutPosition(err)
	}
	return parse.WithoutPosition(eventTime(x.rel))
}

// rekey adds the hidden key column to a table that has lost its primary key, and drops that column from a table that has gained one.
func (x *alteration) rekey() error {
	r, old := x.rel, x.out.Old
	if r.Kind != catalog.Table {
		return nil
	}
	if !r.Keyed() {
		r.Key = []int{len(r.Columns)}
		r.Columns = append(r.Columns, rowID)
		x.out.Rekeyed = true
		return x.computedDefault(len(r.Columns) - 1)
	}
	if old.HasHiddenKey() && !r.HasHiddenKey() {
		dropped(r, old.Key[0])
		x.out.Rekeyed = true
	}
	if !slices.Equal(r.Key, old.Key) {
		x.out.Rekeyed = true
	}
	return nil
}

// checkAll arranges for the recomputed rows to be checked against the constraints that existed before.
func (x *alteration) checkAll(checks, foreign int) {
	for i := range checks {
		if !x.rel.Checks[i].NotValid && !slices.Contains(x.out.CheckRows, i) {
			x.out.CheckRows = append(x.out.CheckRows, i)
		}
	}
	for i := range foreign {
		if !x.rel.ForeignKeys[i].NotValid && !slices.Contains(x.out.CheckReferences, i) {
			x.out.CheckReferences = append(x.out.CheckReferences, i)
		}
	}
	for _, set := range x.out.Compute {
		if x.rel.Columns[set.Column].NotNull && !slices.Contains(x.out.CheckNotNull, set.Column) {
			x.out.CheckNotNull = append(x.out.CheckNotNull, set.Column)
		}
	}
}

// comparable fails if a foreign key from or to the table cannot compare its columns in their new types.
func (x *alteration) comparable() error {
	for i := range x.rel.ForeignKeys {
		k := &x.rel.ForeignKeys[i]
		parent, ok := x.a.o.Catalog.ByID(k.Table)
		if k.Table == x.out.Old.ID {
			parent, ok = x.rel, true
		}
		for n := 0; ok && n < len(k.Columns); n++ {
			if err := x.sameFamily(k, x.rel.Columns[k.Columns[n]], parent.Columns[k.Referred[n]]); err != nil {
				return err
			}
		}
	}
	for _, child := range x.a.o.Catalog.Referring(x.out.Old.ID) {
		for i := range child.ForeignKeys {
			k := &child.ForeignKeys[i]
			for n := 0; k.Table == x.out.Old.ID && child.ID != k.Table && n < len(k.Columns); n++ {
				if err := x.sameFamily(k, child.Columns[k.Columns[n]], x.rel.Columns[k.Referred[n]]); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// fillFromSequences has the existing rows take the values of new serial and identity columns from their sequences.
func (x *alteration) fillFromSequences() {
	for _, n := range x.sequences {
		if n.Column >= len(x.out.Old.Columns) {
			x.out.Compute = append(x.out.Compute, plan.SetColumn{Column: n.Column})
		}
	}
}
