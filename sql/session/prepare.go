package session

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/bind/ddl"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file plans statements, decides when a plan is out of date, and keeps a session's named prepared statements, both those of the wire
// protocol and those of SQL's PREPARE.

// prepared is a checked and planned statement. Sessions share it through the planCache, so it is immutable except for reads and once.
type prepared struct {
	statement      *parse.Statement
	queryID        int64
	plan           plan.Statement
	params         []row.Type
	columns        []sql.Column
	catalog        *catalog.Snapshot // the catalog against which it was planned
	path           string
	who            *auth.Subject // the role for which it was planned
	rowSecurityOff bool          // set if it was planned with row_security = off
	// literals has the session's TimeZone, DateStyle and IntervalStyle if they have affected a literal of the statement, and "" otherwise.
	literals string
	// literalsIn has the settings by which such literals were read. isPinned says that they are those of an earlier PREPARE, and hold for each new plan.
	literalsIn *expr.Settings
	isPinned   bool
	// onlyForTxStart is zero if any transaction may use the plan. Otherwise it is the start time of the only transaction that may, for example
	// because a literal such as 'now' was evaluated during planning. refreshed is the length of transaction.refreshed at that time, because the
	// plan replaces the materialized views in that list by their queries.
	onlyForTxStart time.Time
	refreshed      int
	// modifiesInWith is set if the statement has a data-modifying WITH.
	modifiesInWith bool
	// variables are the variables of the function or procedure whose body contains the statement, or nil. calls lists the user-defined functions
	// that the statement calls.
	variables *routine.Variables
	calls     bind.Calls
	// inlined is the same statement with set-returning functions inlined, which the session runs instead. It may be nil. See setInliner.
	inlined *prepared
	// shared lets statements that differ only in integer literals use one plan (shaped.go). It is the plan of the text with those literals replaced
	// by parameters, and args has the literals' values. shared is nil if the statement has its own plan.
	shared *prepared
	args   []row.Value

	reads atomic.Pointer[footprint] // computed on demand

	// once has what is computed when the statement first runs.
	once struct {
		sync.Mutex
		route *route.Route   // the executable form of the statement's query
		write *compiledWrite // the compiled expressions of a statement that writes rows
	}
}

var _ sql.Prepared = (*prepared)(nil)

func (p *prepared) Params() []row.Type       { return p.params }
func (p *prepared) Columns() []sql.Column    { return p.columns }
func (p *prepared) Statement() sql.Statement { return p.statement }
func (p *prepared) EndsBlock() bool          { return p.statement.EndsBlock() }

// isStale reports whether the statement must be planned again, because the session's catalog, search path, role or relevant settings differ
// from those for which the plan was made.
func (p *prepared) isStale(s *Session) bool {
	id := s.identify()
	if p.catalog != id.catalog || p.path != id.pathText {
		return true
	}
	samePrivileges := p.who == id.planningRole() && p.rowSecurityOff == id.rowSecurityOff
	return !samePrivileges || !p.suitsSession(s)
}

// suitsSession reports whether the plan fits the session's current state. Its literals must have been parsed with the same settings, and it must
// not be tied to another transaction. It must also reflect the transaction's REFRESH MATERIALIZED VIEW statements, which change how views are read.
func (p *prepared) suitsSession(s *Session) bool {
	parsesLiteralsAlike := p.literals == "" || p.literals == s.parsedSettings().literals
	isValidInThisTx := p.onlyForTxStart.IsZero() || p.onlyForTxStart.Equal(s.txStart)
	return parsesLiteralsAlike && isValidInThisTx && p.refreshed == len(s.refreshed)
}

// Prepare checks and plans a statement.
func (s *Session) Prepare(ctx context.Context, st sql.Statement, types []row.Type) (sql.Prepared, error) {
	ps, ok := st.(*parse.Statement)
	if !ok {
		return nil, errs.New(errs.Internal, "a statement of another kind: %T", st)
	}
	if s.failed && !st.EndsBlock() {
		return nil, errs.SQL(codes.InFailedSQLTransaction, "current transaction is aborted, commands ignored until end of transaction block")
	}
	// In a cluster, prepareConfirmed calls this function again once the node has caught up.
	p, err := s.prepareConfirmed(ctx, func() (*prepared, error) {
		// A transaction with uncommitted DDL has a catalog of its own, to which Refresh adds the DDL that others have committed meanwhile.
		if err := s.changer.Refresh(); err != nil {
			return nil, err
		}
		// A statement with a Shape may share its plan with the statements that differ from it only in integer literals.
		if ps.Shape != nil {
			return s.prepareShaped(ctx, ps, types)
		}
		return s.prepare(ctx, ps, types)
	})
	// DDL that fails to plan may become valid when a concurrent transaction commits. It gets a placeholder plan, and runDefinition plans it again
	// when it runs.
	if err != nil && len(types) == 0 && ps.Shape == nil && ddl.MayFitLater(ps, err) {
		return &prepared{statement: ps, queryID: ps.QueryID(), plan: &plan.Unbound{}}, nil
	}
	if err != nil {
		s.db.o.Meter.Failed(err)
		s.fail()
		return nil, err
	}
	return p, nil
}

// longStatement is the length in bytes from which a statement may take so long to plan that the client must be able to cancel the planning.
const longStatement = 4096

// beginActivityIfLong registers the planning of a long text as a running statement, so that Cancel and statement_timeout can end it. It does
// nothing if a statement is registered already.
func (s *Session) beginActivityIfLong(ctx context.Context, text string) (context.Context, func()) {
	s.running.Lock()
	watched := s.running.cancel != nil
	s.running.Unlock()
	if watched || len(text) < longStatement {
		return ctx, func() {}
	}
	return s.beginActivity(ctx, text)
}

func (s *Session) prepare(ctx context.Context, st *parse.Statement, types []row.Type) (*prepared, error) {
	return s.prepareWith(ctx, st, types, nil)
}

// prepareWith plans a statement, or returns its cached plan. variables is not nil for a statement in the body of a function or procedure. Such
// a plan bypasses the shared plan cache, because the routine caches it itself.
func (s *Session) prepareWith(ctx context.Context, st *parse.Statement, types []row.Type, variables *routine.Variables) (*prepared, error) {
	return s.prepareAs(ctx, s.identify().planningRole(), st, types, variables, nil)
}

// prepareAs is prepareWith under the privileges and policies of the role who. Unless pinned is nil, it reads the statement's literals by those
// settings instead of the session's, and shares no plan.
func (s *Session) prepareAs(ctx context.Context, who *auth.Subject, st *parse.Statement, types []row.Type, variables *routine.Variables,
	pinned *expr.Settings) (*prepared, error) {
	id := s.identify()
	key := planKey{database: s.database, text: st.Text(), path: id.pathText, types: typesKey(types), who: who, rowSecurityOff: id.rowSecurityOff}
	snap := id.catalog
	if p := s.db.plans.get(key, snap); p != nil && p.suitsSession(s) && variables == nil && pinned == nil {
		return p, nil
	}
	ctx, done := s.beginActivityIfLong(ctx, key.text)
	defer done()
	o := bind.Options{Catalog: snap, SearchPath: id.path, ParamTypes: types, As: key.who, Unfiltered: id.rowSecurityOff, Definitions: ddl.Analyze, Warn: s.warn,
		Literals: &bind.Literals{Session: s.expression(nil)}, Refreshed: s.refreshed, RetypesViews: s.replicates, Context: ctx}
	if s.changer.Catalog() != nil {
		// The transaction has uncommitted DDL. The committed catalog tells the binder which materialized views are new, and so have no rows yet.
		o.Before = s.db.o.Catalog.Current()
	}
	o.Variables, o.Calls = variables, &bind.Calls{}
	if pinned != nil {
		o.Literals.Prepared, o.Literals.PreparedIn = st, pinned.At(o.Literals.Session.Now)
	}
	checked, params, err := bind.Analyze(st, o)
	if err != nil {
		return nil, err
	}
	// Inlining may parse further literals, which newPrepared must find noted in o.Literals. So it comes first.
	inlined := inlineSets(checked, o)
	p := s.newPrepared(st, checked, params, key.path, o)
	if inlined != nil {
		p.inlined = s.newPrepared(st, inlined, params, key.path, o)
	}
	if pinned != nil {
		p.literalsIn, p.isPinned = pinned, true
		return p, nil
	}
	// Other sessions must not get a plan that may rely on uncommitted DDL, uncommitted changes of roles, or temporary objects.
	seesPrivateObjects := s.changer.Catalog() != nil || s.changer.Roles() != nil || len(s.temporaries.records) > 0
	if variables == nil && p.onlyForTxStart.IsZero() && !seesPrivateObjects {
		s.db.plans.put(key, p)
	}
	return p, nil
}

// newPrepared wraps a plan that the session has just bound with the options o, and records what the plan depends on.
func (s *Session) newPrepared(st *parse.Statement, checked plan.Statement, params []row.Type, path string, o bind.Options) *prepared {
	p := &prepared{statement: st, queryID: st.QueryID(), plan: checked, params: params, catalog: o.Catalog, path: path, who: o.As, rowSecurityOff: o.Unfiltered}
	p.columns, p.modifiesInWith = s.resultColumns(checked), modifiesInWith(checked)
	p.refreshed = len(s.refreshed)
	p.variables, p.calls = o.Variables, *o.Calls
	// The binder sets Used if a literal has depended on the session's settings, and Timed if a definition has a literal such as 'today'.
	if o.Literals.Used {
		p.literals, p.literalsIn = s.parsedSettings().literals, new(o.Literals.Session.Settings())
	}
	if o.Literals.Timed || p.refreshed > 0 {
		p.onlyForTxStart = o.Literals.Session.Now
	}
	return p
}

// resultColumns describes the columns that a statement returns. It returns nil for a statement without rows.
func (s *Session) resultColumns(st plan.Statement) []sql.Column {
	switch st := st.(type) {
	case *plan.Show:
		r, err := s.show(st)
		if err != nil {
			return nil
		}
		return r.columns
	case *plan.Execute:
		if p := s.statements[st.Name].prepared; p != nil {
			return p.columns
		}
	case *plan.Fetch:
		if c := s.cursors[st.Name]; c != nil && !st.Move {
			return c.columns
		}
	}
	return describe(st.ResultColumns())
}

// describe converts a plan's columns to the column descriptions that clients get.
func describe(cols []plan.Column) []sql.Column {
	if cols == nil {
		return nil
	}
	out := make([]sql.Column, len(cols))
	for i, c := range cols {
		out[i] = sql.Column{Name: c.Name, Type: c.Type, Table: c.Relation, Attribute: c.Attribute}
	}
	return out
}

func describeQuery(n plan.Node) []sql.Column {
	return describe((&plan.Select{Query: n}).ResultColumns())
}

// namedStatement is a prepared statement under its name.
type namedStatement struct {
	*prepared // nil for the empty statement
	created   time.Time
	// source is the query text that contains the statement's PREPARE. It is "" for a statement that was prepared through the wire protocol.
	source string
}

// prepareNamed implements SQL's PREPARE. source is the query text that contains the statement.
func (s *Session) prepareNamed(ctx context.Context, st *plan.Prepare, source string) error {
	if _, taken := s.statements[st.Name]; taken {
		return duplicateStatement(st.Name)
	}
	list, err := parse.Parse(st.Text)
	if err != nil {
		return err
	}
	if len(list) != 1 {
		return errs.SQL(codes.Syntax, "PREPARE takes one statement")
	}
	p, err := s.prepare(ctx, list[0], st.Types)
	if err != nil {
		return err
	}
	return s.keep(st.Name, p, source)
}

// maxPrepared bounds the prepared statements of a session. It is far above the few hundred that drivers create.
const maxPrepared = 10000

func duplicateStatement(name string) error {
	return errs.SQL(codes.DuplicatePreparedStatement, "prepared statement %q already exists", name)
}

// Named implements sql.Session. It looks up a prepared statement by name. For the empty statement it returns nil and true.
func (s *Session) Named(name string) (sql.Prepared, bool) {
	p, ok := s.statements[name]
	if p.prepared == nil {
		return nil, ok
	}
	return p.prepared, ok
}

// Keep stores a prepared statement under a name. It fails if the name is taken.
func (s *Session) Keep(name string, p sql.Prepared) error {
	own, _ := p.(*prepared)
	return s.keep(name, own, "")
}

func (s *Session) keep(name string, p *prepared, source string) error {
	if _, taken := s.statements[name]; taken {
		return duplicateStatement(name)
	}
	if len(s.statements) >= maxPrepared {
		return errs.SQL(codes.InsufficientResources, "more than %d prepared statements", maxPrepared).WithHint("Close those that are no longer used.")
	}
	// No rollback undoes this. The count lets runWithRestarts notice that, and fail a statement instead of restarting it.
	s.preparations++
	s.statements[name] = namedStatement{p, s.db.o.Clock.Now(), source}
	return nil
}

// Forget removes the prepared statement with the given name.
func (s *Session) Forget(name string) { delete(s.statements, name) }

func (s *frame) executeNamed(ctx context.Context, st *plan.Execute, args []row.Value) (*result, error) {
	p, values, err := s.bindNamed(ctx, st, args)
	if err != nil {
		return nil, err
	}
	return s.executeTopLevel(ctx, p, values)
}

// bindNamed returns the current plan of the statement that EXECUTE names, and the values of its parameters.
func (s *frame) bindNamed(ctx context.Context, st *plan.Execute, args []row.Value) (*prepared, []row.Value, error) {
	p := s.statements[st.Name].prepared
	if p == nil {
		return nil, nil, errs.SQL(codes.InvalidSQLStatementName, "prepared statement %q does not exist", st.Name)
	}
	if len(st.Args) != len(p.params) {
		return nil, nil, errs.SQL(codes.Syntax, "wrong number of parameters for prepared statement %q", st.Name).
			WithDetail("Expected %d parameters but got %d.", len(p.params), len(st.Args))
	}
	values := make([]row.Value, len(st.Args))
	for i, a := range st.Args {
		cast := a
		if a.Type().CatalogOID() != p.params[i].CatalogOID() {
			cast = &expr.Cast{Arg: a, To: s.Bind(p.params[i]), Context: expr.Assignment}
		}
		f, err := expr.Compile(cast)
		if err != nil {
			return nil, nil, err
		}
		if values[i], err = f(s.expression(args), nil); err != nil {
			return nil, nil, err
		}
	}
	if p, values = p.resolveShared(values); p.isStale(s.Session) {
		if p.literals != "" && p.literals != s.parsedSettings().literals { // Other sessions share p, so a stand-in carries the pin.
			p = &prepared{statement: p.statement, params: p.params, columns: p.columns, literalsIn: p.literalsIn, isPinned: true}
		}
		fresh, err := s.replan(ctx, p, described)
		if err != nil {
			return nil, nil, err
		}
		p = fresh
	}
	p, err := s.planToRun(ctx, p)
	return p, values, err
}

func (s *Session) deallocate(st *plan.Deallocate) error {
	s.preparations++
	// A statement without a name is DEALLOCATE ALL.
	if st.Name == "" {
		clear(s.statements)
		return nil
	}
	if _, ok := s.statements[st.Name]; !ok {
		return errs.SQL(codes.InvalidSQLStatementName, "prepared statement %q does not exist", st.Name)
	}
	delete(s.statements, st.Name)
	return nil
}
