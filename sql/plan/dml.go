package plan

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// Insert appends rows. Source gives one column per entry of Columns; every other column takes Defaults.
type Insert struct {
	access
	Table   *catalog.Relation
	Columns []int
	Source  Node
	// Defaults has one expression per column of Table that the source does not give (nil: NULL).
	Defaults []expr.Expr
	// Defaulted are those of Columns for which a row of VALUES says DEFAULT.
	Defaulted []int
	Conflict  *OnConflict
	// Checks are those of the view that the rows are written through.
	Checks []ViewCheck
	// Policies are what row security demands of the new rows.
	Policies []RowPolicy
	// Returning is evaluated over the new row (all columns of Table), and with ON CONFLICT DO UPDATE a boolean behind it that says
	// whether the row was updated; nil: no rows are returned.
	Returning     []expr.Expr
	ReturningCols []Column
	With          []*Binding
}

// OnConflict is INSERT ... ON CONFLICT. Set expressions and Where see the existing row's columns, then EXCLUDED's.
type OnConflict struct {
	// Columns is the conflict target's unique key (indexes of Table's columns); nil: any unique key (DO NOTHING only).
	Columns []int
	// Predicates are the catalog.Index.Where of the partial unique indexes on Columns that the target's WHERE implies.
	Predicates []int
	Nothing    bool
	Set        []SetColumn
	Where      expr.Expr
	// Policies are what row security demands of the row that is there, and of what it becomes.
	Policies []RowPolicy
}

// SetColumn assigns an expression to a column.
type SetColumn struct {
	Column int
	Expr   expr.Expr
}

// Update changes the rows of Table that Source yields: Source's columns are Table's columns, then those of FROM; a row
// of the table that is yielded several times is changed once.
type Update struct {
	access
	Table         *catalog.Relation
	Source        Node
	Set           []SetColumn // over Source's columns
	Checks        []ViewCheck // of the view that the rows are written through
	Policies      []RowPolicy // as in Insert
	Returning     []expr.Expr // over the new row's columns, then those of FROM
	ReturningCols []Column
	With          []*Binding
	// CurrentOf names the cursor on whose row the table is changed; Source then says only what columns there are.
	CurrentOf string
}

// Delete removes the rows of Table that Source yields (Table's columns, then those of USING).
type Delete struct {
	access
	Table         *catalog.Relation
	Source        Node
	Returning     []expr.Expr // over Source's columns
	ReturningCols []Column
	With          []*Binding
	CurrentOf     string // as in Update
}

// Merge is MERGE: for each row of Source the first action is taken that fits. Source's columns are those of Table, all NULL where no row
// of it matches, then those of what is merged.
type Merge struct {
	access
	Table   *catalog.Relation
	Source  Node
	Actions []MergeAction
	With    []*Binding
}

// MergeAction is one WHEN clause. Its expressions are over Source's columns.
type MergeAction struct {
	Matched bool
	Cond    expr.Expr // nil: always
	Do      MergeKind
	// Set are the values of an update, or of an insert, which takes Defaults for the others.
	Set      []SetColumn
	Defaults []expr.Expr
}

// MergeKind is what a WHEN clause does.
type MergeKind uint8

// The kinds.
const (
	MergeNothing MergeKind = iota
	MergeInsert
	MergeUpdate
	MergeDelete
)

// Copy is COPY FROM STDIN or TO STDOUT.
type Copy struct {
	access
	Table   *catalog.Relation // nil for COPY (query) TO
	Columns []int
	Query   Node // COPY TO: what to send
	From    bool
	Format  string // text, csv, binary
	// Options by PostgreSQL's lower-case names: delimiter, null, header, quote, escape, freeze, encoding...
	Options  map[string]string
	Defaults []expr.Expr // COPY FROM: as Insert.Defaults
}

// Truncate empties tables.
type Truncate struct {
	maintenance
	Tables []*catalog.Relation
	// Restart are the sequences to restart (RESTART IDENTITY).
	Restart []*catalog.Relation
}

// RetryRejected is CALL retry_rejected('table').
type RetryRejected struct {
	maintenance
	Table *catalog.Relation
}

func (*Insert) Tag() string { return "INSERT" }

func (*Update) Tag() string { return "UPDATE" }

func (*Delete) Tag() string { return "DELETE" }

// Tag is the command tag.
func (*Merge) Tag() string { return "MERGE" }

func (*Copy) Tag() string { return "COPY" }

func (*Truncate) Tag() string { return "TRUNCATE TABLE" }

// Tag implements Statement.
func (*RetryRejected) Tag() string { return "CALL" }

func (s *Insert) Target() *catalog.Relation { return s.Table }
func (s *Insert) ReadOnly() bool            { return s.Table.Temporary() }
func (s *Insert) ResultColumns() []Column   { return s.ReturningCols }
func (s *Insert) Input() Node               { return s.Source }

func (s *Update) Target() *catalog.Relation { return s.Table }
func (s *Update) ReadOnly() bool            { return s.Table.Temporary() }
func (s *Update) ResultColumns() []Column   { return s.ReturningCols }
func (s *Update) Input() Node               { return s.Source }

func (s *Delete) Target() *catalog.Relation { return s.Table }
func (s *Delete) ReadOnly() bool            { return s.Table.Temporary() }
func (s *Delete) ResultColumns() []Column   { return s.ReturningCols }
func (s *Delete) Input() Node               { return s.Source }

func (s *Merge) Target() *catalog.Relation { return s.Table }
func (s *Merge) ReadOnly() bool            { return s.Table.Temporary() }
func (s *Merge) ResultColumns() []Column   { return nil }
func (s *Merge) Input() Node               { return s.Source }

func (s *Copy) ResultColumns() []Column { return nil }
func (s *Copy) Input() Node             { return s.Query }

func (s *Copy) ReadOnly() bool {
	if s.From {
		return s.Table.Temporary()
	}
	return LockOf(s.Query) == NoLock
}

func (*RetryRejected) ResultColumns() []Column {
	count := row.T(row.Int8)
	return []Column{{Name: "accepted", Type: count}, {Name: "superseded", Type: count}, {Name: "rejected", Type: count}}
}

// ChangesCatalog is true with RESTART IDENTITY, which redefines sequences.
func (s *Truncate) ChangesCatalog() bool { return slices.ContainsFunc(s.Restart, shared) }
