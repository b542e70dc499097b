package plan

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/views/catalog"
)

// CreateRelation is CREATE TABLE, MATERIALIZED VIEW, VIEW, and CREATE TABLE AS: Relation has no id yet.
type CreateRelation struct {
	definition
	Relation    *catalog.Relation
	IfNotExists bool
	// Replace is CREATE OR REPLACE VIEW. DiscardsExpired lets it compute a materialized view without the input that has expired.
	Replace, DiscardsExpired bool
	// Query is the checked query of a view or CREATE TABLE AS.
	Query Node
	// Fill is set when the new table is filled from Query (CREATE TABLE AS).
	Fill     bool
	WithData bool
	// Sequences are made with the table, for its serial and identity columns.
	Sequences []NewSequence
}

// Tag depends on the kind of relation.
func (s *CreateRelation) Tag() string {
	switch s.Relation.Kind {
	case catalog.MaterializedView:
		return "CREATE MATERIALIZED VIEW"
	case catalog.View:
		return "CREATE VIEW"
	}
	if s.Fill {
		return "SELECT"
	}
	return "CREATE TABLE"
}

// CreateIndex is CREATE INDEX.
type CreateIndex struct {
	definition
	Table *catalog.Relation
	Index catalog.Index
	// Exprs are the indexed expressions of Table once it has the new index.
	Exprs       []catalog.Expr
	IfNotExists bool
	// Concurrently is refused in a transaction block, as in PostgreSQL.
	Concurrently bool
}

func (*CreateIndex) Tag() string { return "CREATE INDEX" }

// Drop is DROP TABLE, VIEW, MATERIALIZED VIEW, INDEX. Missing names with IF EXISTS are in Missing.
type Drop struct {
	definition
	What      string // TABLE, VIEW, MATERIALIZED VIEW, INDEX, SCHEMA
	Relations []*catalog.Relation
	Indexes   []IndexRef
	Schemas   []string
	Types     []*catalog.UserType
	Routines  []*catalog.Routine
	Missing   []string
	Cascade   bool
	// Concurrently is DROP INDEX CONCURRENTLY.
	Concurrently bool
	// Along is what CASCADE drops with them.
	Along []Dependent
}

func (s *Drop) Tag() string { return "DROP " + s.What }

// IndexRef is an index of a table.
type IndexRef struct {
	Table *catalog.Relation
	Index catalog.Index
}

// Dependent is something that cannot stay without what a statement drops: a view, or a foreign key of a table that stays.
type Dependent struct {
	// Text names it as PostgreSQL's messages do: "view v", "constraint c on table t".
	Text string
	// Relation is the view, or the table that has Constraint or Policy. It is nil for a default, which is dropped with its sequence.
	Relation   *catalog.Relation
	Constraint string
	Policy     string
	On         string // what it depends on: "table t"
}

// ConstraintRef is a constraint of a table.
type ConstraintRef struct {
	Table *catalog.Relation
	Name  string
}

// Alter is ALTER TABLE and its kin: the relation as it is to be.
type Alter struct {
	definition
	Old *catalog.Relation
	// New is nil when there is nothing to change.
	New  *catalog.Relation
	What string // the command tag: ALTER TABLE, ALTER VIEW...
	// Once are columns of New that get the same value in all existing rows. That value is computed once, when the statement runs.
	Once []SetColumn
	// Compute are columns of New that are computed for each existing row, from Old's columns. One without an expression takes its values
	// from its new sequence. Rekeyed says that New's rows have another key.
	Compute []SetColumn
	Rekeyed bool
	// Convert, Reread and Generate are for a stream what Compute is for a table: see catalog.Restatement.
	Convert          []Conversion
	Reread, Generate []int
	// RetypesViews says that views read a column whose type changes.
	RetypesViews bool
	// CheckNotNull lists columns (of New) that became NOT NULL and must be checked.
	CheckNotNull []int
	// CheckUnique lists the indexes, CheckRows the checks and CheckReferences the foreign keys of New that the rows which
	// are there must be checked for.
	CheckUnique, CheckRows, CheckReferences []int
	// CheckDomains lists new columns whose values must satisfy their domains.
	CheckDomains []int
	// Retimed lists the tables at both ends of the foreign keys that ALTER CONSTRAINT changes.
	Retimed []delta.RelationID
	// Sequences are made for new identity columns, AlteredSequences changed, and those of Unowned dropped.
	Sequences        []NewSequence
	AlteredSequences []*AlterSequence
	Unowned          []delta.RelationID
	// Along is what CASCADE drops.
	Along   []Dependent
	Notices []string
}

// Conversion is a SetColumn with the stored text of its value, before the cast to the column's type.
type Conversion struct {
	SetColumn
	Text string
}

// Restates reports whether the stored events of a stream may change.
func (s *Alter) Restates() bool { return len(s.Convert)+len(s.Reread)+len(s.Generate) > 0 }

// Rewrites reports whether every row must be rewritten.
func (s *Alter) Rewrites() bool { return s.Rekeyed || len(s.Compute) > 0 }

func (s *Alter) Tag() string { return s.What }

// CreateSchema is CREATE SCHEMA.
type CreateSchema struct {
	definition
	Name        string
	IfNotExists bool
	Owner       *RoleName // AUTHORIZATION
	// Elements are the statements that create its objects.
	Elements []string
}

func (*CreateSchema) Tag() string { return "CREATE SCHEMA" }

// RenameSchema is ALTER SCHEMA ... RENAME TO.
type RenameSchema struct {
	definition
	From, To string
}

func (*RenameSchema) Tag() string { return "ALTER SCHEMA" }

// Comment is COMMENT ON a relation, one of its columns (Column -1: none), an index or constraint of it, or a schema.
type Comment struct {
	definition
	Relation *catalog.Relation
	Column   int
	// Part is "index NAME" or "constraint NAME".
	Part string
	// Schema is the schema that is meant; then there is no Relation.
	Schema string
	Text   string
}

func (*Comment) Tag() string { return "COMMENT" }

// ColumnOf is the column that owns a sequence. Table is nil for OWNED BY NONE.
type ColumnOf struct {
	Table  *catalog.Relation
	Column int
}

// CreateSequence is CREATE SEQUENCE. Owner is nil without OWNED BY.
type CreateSequence struct {
	definition
	Relation    *catalog.Relation
	IfNotExists bool
	Owner       *ColumnOf
}

// AlterSequence is ALTER SEQUENCE: the sequence as it is to be. With Restart it begins at New.Sequence.First.
type AlterSequence struct {
	definition
	Old, New *catalog.Relation
	Restart  bool
	Owner    *ColumnOf
}

// NewSequence is the sequence of a serial or identity column: its values are the column's default.
type NewSequence struct {
	Column   int
	Relation *catalog.Relation
}

// Tag is the command tag.
func (*CreateSequence) Tag() string { return "CREATE SEQUENCE" }

// Tag is the command tag.
func (*AlterSequence) Tag() string { return "ALTER SEQUENCE" }

// CreateType is CREATE TYPE ... AS ENUM and CREATE DOMAIN; the type has no id yet.
type CreateType struct {
	definition
	Type *catalog.UserType
}

// AlterType is ALTER TYPE and ALTER DOMAIN: the type as it is to be. Notice, when not "", is why nothing changes.
type AlterType struct {
	definition
	Old, New *catalog.UserType
	Notice   string
	// Users and Domains are the new definitions of the relations and domains whose stored SQL mentions what is renamed.
	Users   []*catalog.Relation
	Domains []*catalog.UserType
	// Validate has the constraints of a domain that the stored values must be checked against, or is nil. The domain's other constraints may
	// be NOT VALID.
	Validate *catalog.ColumnDomain
	// Word is the tag of COMMENT ON.
	Word string
}

// Tag is the command tag.
func (s *CreateType) Tag() string {
	if s.Type.Locale != "" {
		return "CREATE COLLATION"
	}
	if s.Type.Domain != nil {
		return "CREATE DOMAIN"
	}
	return "CREATE TYPE"
}

// Tag is the command tag.
func (s *AlterType) Tag() string {
	if s.Word != "" {
		return s.Word
	}
	if s.New.Domain != nil {
		return "ALTER DOMAIN"
	}
	return "ALTER TYPE"
}

// Database is CREATE, DROP and ALTER DATABASE.
type Database struct {
	definition
	What             DatabaseAction
	Name, NewName    string
	Template         string
	Owner            string
	MissingOK, Force bool
	// Ctype becomes catalog.Database.Ctype.
	Ctype string
}

// Extensions is CREATE or DROP EXTENSION. Names are the database's extensions afterwards.
type Extensions struct {
	definition
	Names []string
	Word  string
}

func (s *Extensions) Tag() string { return s.Word }

// DatabaseAction is the statement's tag.
type DatabaseAction string

// The actions.
const (
	CreateDatabase DatabaseAction = "CREATE DATABASE"
	DropDatabase   DatabaseAction = "DROP DATABASE"
	AlterDatabase  DatabaseAction = "ALTER DATABASE"
)

// Tag is the command tag.
func (d *Database) Tag() string { return string(d.What) }

func (s *CreateRelation) Input() Node { return s.Query }

// ChangesCatalog is false for a temporary relation, and for a view that becomes temporary because it reads one.
func (s *CreateRelation) ChangesCatalog() bool {
	return shared(s.Relation) && !slices.ContainsFunc(s.Relation.DependsOn, catalog.IsTemporary)
}

func (s *CreateIndex) ChangesCatalog() bool    { return shared(s.Table) }
func (s *Alter) ChangesCatalog() bool          { return shared(s.Old) }
func (s *Comment) ChangesCatalog() bool        { return shared(s.Relation) }
func (s *CreateSequence) ChangesCatalog() bool { return shared(s.Relation) }
func (s *AlterSequence) ChangesCatalog() bool  { return shared(s.Old) }

func (s *Drop) ChangesCatalog() bool {
	mayBeTemporary := len(s.Relations)+len(s.Indexes)+len(s.Routines) > 0 && len(s.Schemas) == 0
	if !mayBeTemporary {
		return true
	}
	return slices.ContainsFunc(s.Routines, sharedRoutine) ||
		slices.ContainsFunc(s.Relations, shared) ||
		slices.ContainsFunc(s.Indexes, func(x IndexRef) bool { return shared(x.Table) })
}

// shared reports whether a definition is about anything but a temporary relation.
func shared(r *catalog.Relation) bool { return r == nil || r.Schema != catalog.TemporarySchema }

// Unbound is a definition that did not fit the catalog when it was prepared. It is analyzed again once the open
// transactions have ended that change the relations which it names.
type Unbound struct{ definition }

func (*Unbound) Tag() string { return "DDL" }
