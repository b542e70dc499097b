package session

import (
	"context"
	"sync"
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

// prepared is a checked and planned statement. Sessions share it through the planCache, so it is immutable except for the fields in once.
type prepared struct {
	statement      *parse.Statement
	queryID        int64
	plan           plan.Statement
	params         []row.Type
	columns        []sql.Column
	catalog        *catalog.Snapshot // what it was planned against
	path           string
	who            *auth.Subject // the role for which it was planned
	rowSecurityOff bool          // with row_security = off
	// literals has the session's TimeZone, DateStyle and IntervalStyle if they have affected a literal of the statement, and "" otherwise.
	literals string
	// onlyForTxStart is zero, or the start time of the only transaction for which the plan is valid, as when it has a literal such as 'now'. refreshed
	// is the number of views that this transaction had refreshed when the plan was made.
	onlyForTxStart time.Time
	refreshed      int
	// modifiesInWith says that it has a data-modifying WITH.
	modifiesInWith bool
	views          func() []*catalog.Relation // lists the materialized views that the statement reads
	// variables are those of the routine that the statement is part of, or nil. calls are the routines that it calls.
	variables *routine.Variables
	calls     bind.Calls
	// inlined is the same statement with set-returning functions inlined, which the session runs instead. It may be nil. See setInliner.
	inlined *prepared
	// shared is the plan of the same text with its integer literals replaced by parameters, which runs instead, with args (shaped.go). It
	// is nil if the statement has its own plan.
	shared *prepared
	args   []row.Value

	once struct {
		sync.Mutex
		route *route.Route   // of a Select, or of the query of another statement
		write *compiledWrite // of INSERT, UPDATE, DELETE, COPY FROM
	}
}

var _ sql.Prepared = (*prepared)(nil)

func (p *prepared) Params() []row.Type       { return p.params }
func (p *prepared) Columns() []sql.Column    { return p.columns }
func (p *prepared) Statement() sql.Statement { return p.statement }
func (p *prepared) EndsBlock() bool          { return p.statement.EndsBlock() }

// isStale reports whether the plan was made for another catalog than the session's next statement sees.
func (p *prepared) isStale(s *Session) bool {
	id := s.identify()
	if p.catalog != id.catalog || p.path != id.pathText {
		return true
	}
	samePrivileges := p.who == id.planningRole() && p.rowSecurityOff == id.rowSecurityOff
	return !samePrivileges || !p.suitsSession(s)
}

// suitsSession reports whether the plan has parsed its literals as the session would now, and accounts for the transaction's REFRESH MATERIALIZED
// VIEW statements.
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
	p, err := s.prepareConfirmed(ctx, func() (*prepared, error) {
		if err := s.changer.Refresh(); err != nil {
			return nil, err
		}
		if ps.Shape != nil {
			return s.prepareShaped(ctx, ps, types)
		}
		return s.prepare(ctx, ps, types)
	})
	// Another transaction may be about to make this DDL valid, so it is analyzed again when it runs (runDefinition).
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

// longStatement is the size in bytes from which binding a statement may take long.
const longStatement = 4096

// beginActivityIfLong lets Cancel and statement_timeout end the binding of a long statement, unless they already apply to a running statement.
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

// prepareWith plans a statement, or returns its cached plan. A plan with the variables of a routine is cached by that routine instead.
func (s *Session) prepareWith(ctx context.Context, st *parse.Statement, types []row.Type, variables *routine.Variables) (*prepared, error) {
	id := s.identify()
	key := planKey{database: s.database, text: st.Text(), path: id.pathText, types: typesKey(types), who: id.planningRole(), rowSecurityOff: id.rowSecurityOff}
	snap := id.catalog
	if p := s.db.plans.get(key, snap); p != nil && p.suitsSession(s) && variables == nil {
		return p, nil
	}
	ctx, done := s.beginActivityIfLong(ctx, key.text)
	defer done()
	o := bind.Options{Catalog: snap, SearchPath: id.path, ParamTypes: types, As: key.who, Unfiltered: id.rowSecurityOff, Definitions: ddl.Analyze, Warn: s.warn,
		Literals: &bind.Literals{Session: s.expression(nil)}, Refreshed: s.refreshed, RetypesViews: s.replicates, Context: ctx}
	if s.changer.Catalog() != nil {
		o.Before = s.db.o.Catalog.Current()
	}
	o.Variables, o.Calls = variables, &bind.Calls{}
	checked, params, err := bind.Analyze(st, o)
	if err != nil {
		return nil, err
	}
	inlined := inlineSets(checked, o) // It may read literals, so it comes first.
	p := s.newPrepared(st, checked, params, key.path, o)
	if inlined != nil {
		p.inlined = s.newPrepared(st, inlined, params, key.path, o)
	}
	seesPrivateObjects := s.changer.Catalog() != nil || s.changer.Roles() != nil || len(s.temporaries.records) > 0
	if variables == nil && p.onlyForTxStart.IsZero() && !seesPrivateObjects {
		s.db.plans.put(key, p)
	}
	return p, nil
}

// newPrepared describes a statement that the session has just bound with o.
func (s *Session) newPrepared(st *parse.Statement, checked plan.Statement, params []row.Type, path string, o bind.Options) *prepared {
	p := &prepared{statement: st, queryID: st.QueryID(), plan: checked, params: params, catalog: o.Catalog, path: path, who: o.As, rowSecurityOff: o.Unfiltered}
	p.columns, p.modifiesInWith = s.resultColumns(checked), modifiesInWith(checked)
	p.refreshed = len(s.refreshed)
	p.views = sync.OnceValue(func() []*catalog.Relation { return viewsIn(checked) })
	p.variables, p.calls = o.Variables, *o.Calls
	if o.Literals.Used {
		p.literals = s.parsedSettings().literals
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

// describe returns columns as the protocols report them.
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
	// source is the text with the PREPARE that created it; "" if the protocol did.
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

// maxPrepared bounds the prepared statements of a session; drivers make up to a few hundred.
const maxPrepared = 10000

func duplicateStatement(name string) error {
	return errs.SQL(codes.DuplicatePreparedStatement, "prepared statement %q already exists", name)
}

// Named returns the prepared statement with a name. See sql.Session.
func (s *Session) Named(name string) (sql.Prepared, bool) {
	p, ok := s.statements[name]
	if p.prepared == nil {
		return nil, ok
	}
	return p.prepared, ok
}

// Keep gives a prepared statement a name.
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
	s.preparations++
	s.statements[name] = namedStatement{p, s.db.o.Clock.Now(), source}
	return nil
}

// Forget removes the prepared statement with a name.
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
		fresh, err := s.replan(ctx, p)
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
