package bind

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"
	pg "github.com/pganalyze/pg_query_go/v6"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/views/catalog"
)

// Options are what a statement is checked against.
type Options struct {
	// Context, unless nil, cancels Analyze.
	Context    context.Context
	Catalog    *catalog.Snapshot
	SearchPath []string
	// Before is the catalog without the transaction's own definitions, or nil if it has none. A materialized view that the transaction has
	// defined has no rows yet, so it is read by running its query.
	Before *catalog.Snapshot
	// ParamTypes are the types that the client declared for $1...; the zero Type (or a missing one): infer.
	ParamTypes []row.Type
	// As is the role that runs the statement. It is required.
	As *auth.Subject
	// reader is the role that runs the statement while As is the owner of a view, and else nil.
	reader *auth.Subject
	// sealed is set for the body of a sealed routine, which computes from its arguments alone. As is then a superuser, and not the caller.
	sealed bool
	// newBody is set for the body of a routine that the statement defines.
	newBody bool
	// Unfiltered refuses the statement where row security would hide rows from it (row_security = off).
	Unfiltered bool
	// Stored is set for a text from the catalog. An earlier release may have renamed a label without rewriting the text.
	Stored bool
	// GuardsComparisons makes the plan fail when it compares an encrypted value. It is set for the stored query of a materialized view that
	// was created with this check.
	GuardsComparisons bool
	// BeforeExact is set for a materialized view from before catalog.ExactSemantics. Its deduplicate drops the rows without a time and takes
	// those without an id for repetitions of each other, and its hashes are not PostgreSQL's.
	BeforeExact bool
	// RefusesGoSyntax is that of the materialized view whose stored query is bound.
	RefusesGoSyntax bool
	// Literals reads literals by a session's settings; nil: they are read when the statement runs.
	Literals *Literals
	// Unlocked ignores FOR UPDATE and its kin, as a materialized view does.
	Unlocked bool
	// Refreshed are the materialized views that the transaction reads by running their queries, so that they show its own writes.
	Refreshed []delta.RelationID
	// RetypesViews lets a column that views read get another type of its kind. PostgreSQL refuses that, but a subscription must follow its source.
	RetypesViews bool
	// Variables are those of the routine that runs the statement, or nil. The statement then has no parameters of its own.
	Variables *routine.Variables
	// Calls, unless nil, receives the routines that the statement calls.
	Calls *Calls
	// Warn, unless nil, receives warnings.
	Warn func(state codes.Code, format string, args ...any)
	// Definitions checks the statements that are neither queries, DML nor about the session: ddl.Analyze. Without it they are refused.
	Definitions func(*Binder, *pg.Node) (plan.Statement, error)
}

// Analyze checks a statement and gives its plan and the types of its parameters.
//
// Errors carry PostgreSQL's SQLSTATE and, where it gives one, the position in the text.
func Analyze(st *parse.Statement, o Options) (plan.Statement, []row.Type, error) {
	if o.As == nil {
		return nil, nil, errs.New(errs.Internal, "a statement was checked without a role")
	}
	a := newAnalyzer(st, o)
	if takesVariables(st.Tree) {
		a.variables = o.Variables
	}
	defer func() { a.o.Context = nil }() // a definition may bind more when it runs
	s, err := a.statement(a.limitedForInto(st.Tree))
	if err != nil {
		return nil, nil, err
	}
	// A statement that could reveal the hidden rows of a view with security_barrier is bound a second time, with those views fenced.
	if c := a.o.Calls; c.needsFences(s) {
		*c = Calls{barriers: barriers{fenced: true}}
		o.Calls = c
		return Analyze(st, o)
	}
	if a.undecided != nil {
		return nil, nil, a.undecided
	}
	if err := a.decided(s); err != nil {
		return nil, nil, err
	}
	if err := a.checkEndless(s); err != nil {
		return nil, nil, err
	}
	if err := a.allowed(); err != nil {
		return s, a.params, err
	}
	if a.o.GuardsComparisons {
		a.guardComparisons(s.Input())
	}
	return s, a.params, a.checkEncrypted(true, func(c *cipherCheck) { c.statement(s) })
}

// decided checks that every parameter has got a type, wherever it is used.
func (a *analyzer) decided(s plan.Statement) error {
	for i, t := range a.params {
		if t.OID == 0 || t.OID == row.Unknown {
			return errs.SQL(codes.IndeterminateDatatype, "could not determine data type of parameter $%d", i+1)
		}
	}
	if len(a.params) == 0 {
		return nil
	}
	var err error
	plan.WalkAll(s.Input(), func(e expr.Expr, _ int) {
		if p, ok := e.(*expr.Param); ok && p.Typ.OID == row.Unknown && err == nil {
			err = a.at(a.locations[p], errs.SQL(codes.AmbiguousParameter, "could not determine data type of parameter $%d", p.N))
		}
	})
	return err
}

// analyzer checks one statement.
type analyzer struct {
	// fillsGaps says that the statement calls a gap-filling function.
	fillsGaps bool

	st     *parse.Statement
	o      Options
	params []row.Type // by number-1; zero: not known yet
	// growth bounds the total size of the values that are parsed from the statement's constants.
	growth *row.Growth
	// locations has the location of each untyped constant, parameter and column. Errors about them arise later, when a constant or a
	// parameter gets its type, or when a column turns out not to be grouped.
	locations map[expr.Expr]int32
	// collations are those of checked expressions: see collationOf. collating is set once one of them is not the default.
	collations map[expr.Expr]collation
	collating  bool
	ascii      *asciiCase
	// comparisonsOnly lets collations decide only the comparisons of two texts: see catalog.Expr.Collated.
	comparisonsOnly bool
	// hasBytes says that the statement has a bytea value, which may be encrypted. exempted are the plans and columns for which a comparison
	// of encrypted values is not refused.
	hasBytes bool
	exempted []any
	// wholeRows are the columns of each reference to a whole row.
	wholeRows map[expr.Expr]rowColumns
	// undecided is set when settle had to make a parameter text, but another use had given it a different type.
	undecided error
	// trace records what the names of a stored text mean; nil for other statements.
	trace *trace
	// defining is set for the query of a new view, and for those of the views that it reads.
	defining bool
	// spelled has the spelling of each literal that a definition has read by the session's settings, by location; nil outside definitions.
	spelled map[int32]string
	// inBody says that the definition is the body of a routine, which runs in its caller's session.
	inBody bool
	// enums are those that a stored expression names by OID.
	enums catalog.Enums
	// endless counts the calls of changes() that wait for further commits.
	endless int
	// working are the recursive queries whose second term is being checked.
	working []*plan.Binding
	// base holds the WITH names around a data-modifying statement inside a WITH.
	base *scope
	// into is the view that the statement writes through, named by target in its FROM; nil: it writes a table.
	into   *viewTarget
	target *pg.RangeVar
	// view is the view whose query is being checked, nil outside; nesting counts views inside views.
	view    *catalog.Relation
	nesting int
	// cursorQuery is the query of DECLARE CURSOR. cursorLeaves are the entries of its FROM, whose rows WHERE CURRENT OF can change.
	cursorQuery  *pg.SelectStmt
	cursorLeaves []*plan.Leaf
	// expanded counts the views that the statement reads, shared by the analyzers of their queries.
	expanded *int
	// demands are the privileges that the statement needs, and the analyzers of its views add to the same list. wants is the entry for the
	// relation that the statement writes.
	demands *[]*need
	wants   *need
	// writing are the rights that a statement needs on what it writes through a view.
	writing catalog.Right
	// hides are the commands, such as UPDATE and SELECT, whose policies filter the rows of the written relation.
	hides []string
	// locking describes the FROM clause that is being bound. lockedQuery is a subquery or view to which an outer FOR UPDATE applies.
	locking     lockedEntries
	lockedQuery *pg.SelectStmt
	// guarding are the relations whose policies are being checked.
	guarding []delta.RelationID
	// variables is Options.Variables for the statement itself, and nil for the views and policies that it reads.
	variables *routine.Variables
	// called has the routines that the text calls, by location. keepsCalls says that none is inlined.
	called     map[int32]*catalog.Routine
	keepsCalls bool
	// checking is set while a CHECK constraint is bound, whose functions need not be marked IMMUTABLE.
	checking bool
}

func newAnalyzer(st *parse.Statement, o Options) *analyzer {
	var enums catalog.Enums
	if o.Catalog != nil {
		enums = o.Catalog.Enums()
	}
	if o.Calls == nil {
		o.Calls = &Calls{}
	}
	var params []row.Type
	for _, t := range o.ParamTypes {
		if row.CompositeClass(t.CatalogOID()) != 0 {
			t = o.Catalog.ResolveType(t.CatalogOID())
		}
		params = append(params, enums.Bind(t))
	}
	growth := row.StatementGrowth(0)
	if st != nil {
		growth = row.StatementGrowth(len(st.Text()))
	}
	ascii := asciiCaseOf(o.Catalog)
	return &analyzer{
		st:         st,
		o:          o,
		ascii:      ascii,
		collating:  ascii != nil,
		enums:      enums,
		growth:     &growth,
		params:     params,
		locations:  map[expr.Expr]int32{},
		wholeRows:  map[expr.Expr]rowColumns{},
		collations: map[expr.Expr]collation{},
		expanded:   new(int),
		demands:    new([]*need),
	}
}

func (a *analyzer) at(location int32, err error) error { return a.st.At(location, err) }
func (a *analyzer) pos(location int32) int             { return a.st.Position(location) }

// place says where an expression stands: what may be in it, and how an error names it.
type place uint8

const (
	inTarget place = iota // SELECT list: aggregates, windows, set-returning functions
	inWhere
	inHaving // aggregates
	inGroupBy
	inOrderBy    // aggregates, windows, set-returning functions
	inDistinctOn // as inOrderBy
	inJoinOn
	inFrom // arguments of a function in FROM
	inWindow
	inLimit
	inOffset
	inValues
	inSingleRow // the only row of an INSERT: set-returning functions
	inSet       // UPDATE SET, ON CONFLICT SET
	inReturning
	inFilter // FILTER (WHERE ...)
	inAggregate
	inCheck
	inDefault
	inIndex
	inUsing
	inGenerated
	inPredicate
	inExecute
	inCopy
	inPolicy
	inPatternKey // PARTITION BY, ORDER BY and WITHIN of MATCH_RECOGNIZE
	inPattern    // its DEFINE and MEASURES: aggregates
)

// scope holds the names that expressions of one query level may use.
type scope struct {
	outer *scope // the level around: its columns are one Depth further out
	// items are what FROM names, in the order of their columns in the level's input row.
	items []*item
	// tables are the base tables in FROM, those out of sight behind a join's alias too.
	tables []*item
	// windows are the level's WINDOW clause, by name.
	windows map[string]*pg.WindowDef
	// ctes are the WITH names in force at this level.
	ctes []*plan.Binding
	// later are the WITH items that cannot be referenced yet, for a hint.
	later []*pg.CommonTableExpr
	// level is the query level that the scope is part of; several scopes share one.
	level *queryLevel
	// namesOnly scopes hold WITH names: they have no row, and a Depth does not count them.
	namesOnly bool
	// left is set for the left side of a join as a lateral right side sees it.
	left leftSide
	// pattern is set in DEFINE and MEASURES of MATCH_RECOGNIZE.
	pattern *recognizer
	// aliases of the SELECT list are no part of a scope: ORDER BY and GROUP BY look there themselves.
}

// item is one entry of FROM. Its columns stand at offset.. in the input row of the scope.
type item struct {
	alias   string // "" for a join without alias
	schema  string // of a relation named without alias: schema.table.column may be said
	columns []itemColumn
	// hidden items are left out of unqualified lookup and of *: their columns stand in a join's item.
	hidden bool
	// relation is the table that the item is, nil for anything else.
	relation *catalog.Relation
	// binding is the common table expression that the item reads, nil for anything else.
	binding *plan.Binding
	// isJoin is set for a join's own item, whose columns are those of its sides.
	isJoin bool
	// scalar is set for a function of one column, whose name stands for the value and not for a row.
	scalar bool
	// witness is NULL where an outer join has no row of the item; nil: it always has one.
	witness *expr.Column
	// updated is true in the RETURNING of an upsert for a row that it has updated; nil elsewhere.
	updated *expr.Column
}

// itemColumn is one name that an item offers.
type itemColumn struct {
	plan.Column
	// expr is what the name stands for at Depth 0 of the scope: a Column, or for a column merged by USING a Coalesce.
	expr expr.Expr
	// system columns (_rowid) and columns merged away by USING are found by their qualified name, not by *.
	unlisted bool
	// yields is set for a system column of a stream that gives way to a user's column or alias of the same name.
	yields bool
	// dropped columns keep their place in the row, and no name finds them.
	dropped bool
	// merged is set for the one column that USING or NATURAL makes of a column of each side.
	merged bool
	// own columns are those of a relation that the query names itself, not what a subquery makes of one.
	own bool
	// entry is the number of the item in the trace.
	entry int
	// need records that the column is read, for the check of privileges. It is nil if no check is needed.
	need *need
}

// Leaves that stand in an expression for what its query level computes beside it, until the level's Aggregate, Window
// and ProjectSet operators are built and the leaves become Columns.
type (
	// aggregateRef is an aggregate call.
	aggregateRef struct {
		call *plan.AggregateCall
		pos  int
		// level is how many query levels further out the aggregate is computed: 0 unless all columns in it are of outer
		// queries. Its expressions read from there.
		level int
	}
	// windowRef is a window function call.
	windowRef struct {
		call *plan.WindowCall
		pos  int
	}
	// groupingRef is GROUPING(args).
	groupingRef struct {
		args []expr.Expr
		at   []int // the arguments' positions
		pos  int
	}
)

func (e *aggregateRef) Type() row.Type { return e.call.Typ }
func (e *windowRef) Type() row.Type    { return e.call.Typ }
func (e *groupingRef) Type() row.Type  { return row.T(row.Int4) }
