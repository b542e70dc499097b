package session

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/parametric"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file plans the live queries that need state, such as joins and aggregates. A live query is a SELECT whose changes a client subscribes to.
//
// The query is split into a plan with parameters (StandingPlan) and the subscriber's arguments, which include values such as JWT claims.
// Subscribers whose plans have the same digest (Standing.Shape) share the plan, and connectors/live maintains its results for all of them.
// Privileges are checked by planning the query again as the subscriber, in a temporary session.

// StandingRequest is a query whose result a subscriber wants to follow.
type StandingRequest struct {
	User, Claims, Text string
	// Params decodes the values of the query's parameters. It is called after planning, with the types that the parameters have turned out to have.
	Params func(row.Format, []row.Type) ([]row.Value, error)
	// Follows is set if the subscriber wants the query's result for each new event of a stream, instead of a result that is kept current. Only
	// Database.LiveWith accepts such a request, and Params must not be nil.
	Follows bool
}

func (r *StandingRequest) sessionOptions() sql.Options {
	return sql.Options{User: r.User, Claims: r.Claims, Mode: sql.ReadsOnly, Settings: map[string]string{"application_name": "subscription"}}
}

// Standing is one subscriber's use of a live query that needs state, such as a join. It does not keep the query's plan, because there may be
// very many subscribers. It is safe for concurrent use.
type Standing struct {
	// Shape is a digest of the plan, so subscribers with an equal Shape can share one StandingPlan. Binding is a digest of the role and the
	// arguments, so subscribers that also have an equal Binding get the same rows.
	Shape, Binding [sha256.Size]byte
	Arguments      row.Row
	// Login is the OID of the role that has logged in. MaxQueries, MaxMemory and Timeout are its settings miracledb.max_live_queries,
	// miracledb.live_query_memory and statement_timeout.
	Login      uint32
	MaxQueries int
	MaxMemory  limit.Bytes
	Timeout    time.Duration

	db      *Database
	request StandingRequest
	role    uint32
	// checked has the roles and the catalog under which the query was last planned.
	checked atomic.Pointer[planningInputs]
}

type planningInputs struct {
	roles   *auth.Roles
	catalog *catalog.Snapshot
}

// StandingPlan is a live query's plan with parameters, which all subscribers with the same Standing.Shape share.
type StandingPlan struct {
	inputs *footprint // see awaitInputs
	*parametric.Query
	Columns   []sql.Column
	Relations []*catalog.Relation // the relations that the plan scans
	Settings  expr.Settings
	// NeedsSession is set if no circuit can maintain the query, so that it must be run again in a session (Standing.Run). Untracked is set if its
	// result can also change while no stored row does, as when it reads a system catalog.
	NeedsSession, Untracked bool

	reads []auth.Read // those of the subscriber for which it was planned
}

// ErrRedefined ends a subscription because the relations, policies or settings on which its query depends have changed since it was planned.
var ErrRedefined = errs.New(errs.NotFound, "the relations, policies or settings of the query have changed")

// Standing plans a live query that needs state, and checks that the subscriber may run it. It fails as the query would, and with 0A000 if the
// query's changes cannot be followed.
func (d *Database) Standing(ctx context.Context, r StandingRequest) (q *Standing, p *StandingPlan, err error) {
	err = d.planStanding(ctx, r, nil, func(ctx context.Context, _ *Session, planned *Standing, shared *StandingPlan) error {
		q, p = planned, shared
		return d.awaitInputs(ctx, shared.inputs)
	})
	return q, p, err
}

// planStanding plans a request in a session that does not count against the connection limits, and calls use while that session is open. If
// held is not nil, the session reads both the catalog and the rows from that snapshot.
func (d *Database) planStanding(ctx context.Context, r StandingRequest, held route.Version, use func(context.Context, *Session, *Standing, *StandingPlan) error) (err error) {
	q := &Standing{db: d, request: r}
	// q.checked lets Check skip planning while the current roles and catalog stay the same. It is not set if the plan uses the catalog of held.
	if held == nil {
		q.checked.Store(new(d.planningInputs()))
	}
	s, err := d.newUnlistedSession(r.sessionOptions())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	s.reader.Fix(held)
	prep, err := s.prepareLive(ctx, r.Text)
	if err != nil {
		return err
	}
	params, err := r.Params(s.Format(), prep.params)
	if err != nil {
		return err
	}
	ctx, done := s.beginActivity(ctx, r.Text)
	defer done()
	return s.clientError(ctx, errs.Guard(func() (err error) {
		p := &StandingPlan{Columns: prep.columns, Settings: s.parsedSettings().Settings, reads: prep.calls.Reads, inputs: s.latestInputs(prep)}
		if p.Query, q.Arguments, err = s.extractArguments(ctx, prep, params); err != nil {
			return err
		}
		if err := p.inspect(s, prep); err != nil {
			return err
		}
		q.identify(s, prep, p)
		return use(ctx, s, q, p)
	}))
}

// extractArguments splits a subscriber's query into a shared plan and the subscriber's arguments.
func (s *Session) extractArguments(ctx context.Context, prep *prepared, params []row.Value) (*parametric.Query, row.Row, error) {
	query, ectx := s.withArguments(ctx, prep, params)
	return parametric.Extract(query, isOrdered(prep), ectx)
}

// withArguments returns the plan of a subscriber's query, and a context with the subscriber's parameter values. Calls of user-defined functions
// that depend on the subscriber alone are evaluated, and become further parameters.
func (s *Session) withArguments(ctx context.Context, prep *prepared, params []row.Value) (plan.Node, *expr.Ctx) {
	ectx := s.expression(params)
	ectx.Check, ectx.MaxValue = ctx.Err, maxArgument
	query := prep.plan.Input()
	if len(prep.calls.Routines) > 0 {
		query = s.callsAsParameters(query, ectx)
	}
	return query, ectx
}

// isOrdered reports whether the text of a query has an ORDER BY of its own. An ORDER BY inside a view does not count, because it may sort by
// columns that the subscriber must not read.
func isOrdered(p *prepared) bool { return len(p.statement.Tree.GetSelectStmt().GetSortClause()) > 0 }

// maxArgument bounds the size of a live query's argument that is computed from its parameters, because each subscriber keeps its arguments in
// memory.
const maxArgument = limit.MiB

func (d *Database) planningInputs() planningInputs {
	return planningInputs{d.roleCache.current(), d.o.Catalog.Current()}
}

// inspect sets Relations, NeedsSession and Untracked from the plan. It fails if the query has side effects, or its changes cannot be followed.
func (p *StandingPlan) inspect(s *Session, prep *prepared) error {
	if err := checkReadOnlyQuery(p.Plan); err != nil {
		return err
	}
	isRegType := func(t row.Type) bool { return row.ScalarOf(t.OID) == row.RegType }
	if slices.ContainsFunc(p.Plan.OutputTypes(), isRegType) && plan.SessionNeed(p.Plan) == plan.TypeNameNeed { // A subscriber gets a regtype as a number.
		return errs.SQL(codes.FeatureNotSupported, "a live query cannot return %s", plan.TypeNameNeed).WithHint("Cast it to text.")
	}
	var reads Reads
	if err := reads.add(p.Plan, prep.catalog); err != nil {
		return err
	}
	// asksSession is set if the query needs the session's state, calls a function that uses more than its arguments (not Sealed), or reads a
	// relation without a change feed, such as a system catalog. Other styles than the default, lookup() and late_rows() also rule out a circuit.
	asksSession := plan.SessionNeed(p.Plan) != "" || callsRoutine(p.Plan, func(r *expr.Routine) bool { return !r.Sealed })
	p.NeedsSession = !s.hasCircuitStyles()
	plan.EachNode(p.Plan, func(n plan.Node) {
		if scan, ok := n.(*plan.Scan); ok {
			p.NeedsSession = p.NeedsSession || scan.Lookup || scan.Late
			asksSession = asksSession || !scan.Relation.HasChanges()
		}
	})
	p.Relations = reads.Relations
	p.NeedsSession = p.NeedsSession || asksSession
	// A query that reads the clock but needs nothing from the session does not count as untracked, because a circuit follows the time itself.
	p.Untracked = reads.Untracked && asksSession
	return nil
}

// hasCircuitStyles reports whether the session has the default DateStyle and IntervalStyle, which are the only styles that circuits use.
func (s *Session) hasCircuitStyles() bool {
	return strings.HasPrefix(s.settings.Value("DateStyle"), "ISO, MDY") && s.settings.Value("IntervalStyle") == "postgres"
}

// appendRoutineVersions appends the id and definition version of every routine, type and collation to b, which describes a plan. All are
// included, because a function resolves the names in its body only when it runs, and so may use any of them.
func appendRoutineVersions(b []byte, snap *catalog.Snapshot) []byte {
	for _, r := range snap.Routines() {
		b = fmt.Appendln(b, r.ID, snap.Version(r.ID))
	}
	for _, t := range snap.TypesAndCollations() {
		b = fmt.Appendln(b, t.ID, snap.Version(t.ID))
	}
	return b
}

// appendUserType appends to b the parts of a type that DDL can change: its field names and the versions of its enums. Subscribers must
// not share a plan across such a change, because it can alter results, such as those of enum_range or of sorting by an enum.
func appendUserType(b []byte, t row.Type, snap *catalog.Snapshot) []byte {
	fields, _ := t.Fields()
	for _, f := range fields {
		b = strconv.AppendQuote(b, f.Name)
	}
	for _, used := range t.AppendEnums(nil) {
		if enum := snap.Enums().Lookup(used.EnumOID()); enum != nil {
			b = fmt.Appendln(b, enum.OID, enum.Version)
		}
	}
	return b
}

// identify sets the subscriber's role and limits, and computes two digests. Subscribers with an equal Shape can share the plan, and those that
// also have an equal Binding can share the result.
func (q *Standing) identify(s *Session, prep *prepared, p *StandingPlan) {
	q.Login, q.role = s.identity.login, s.who().Role.OID
	q.MaxQueries, _ = strconv.Atoi(s.settings.Value("miracledb.max_live_queries"))
	kilobytes, _ := strconv.Atoi(s.settings.Value("miracledb.live_query_memory"))
	q.MaxMemory, q.Timeout = limit.Bytes(kilobytes)*limit.KiB, s.settings.Milliseconds("statement_timeout")
	// redefined is the last Position at which DDL changed the meaning of the query's relations or result types.
	redefined := s.db.o.Catalog.Redefined(p.Relations, nil, p.Plan.OutputTypes())
	shape := fmt.Appendf(nil, "%q %x %v", q.request.Text, p.Fingerprint(), redefined)
	for _, name := range []string{"TimeZone", "DateStyle", "IntervalStyle"} {
		shape = strconv.AppendQuote(shape, s.settings.Value(name))
	}
	shape = fmt.Append(shape, p.Settings.Style.Digits, p.Settings.Style.EscapedBytes)
	for _, c := range prep.columns {
		shape = fmt.Appendf(shape, "%q %s", c.Name, c.Type.String())
	}
	for _, rel := range p.Relations { // The optimizer relies on keys and NOT NULL, so a change of them must change the digest.
		shape = fmt.Append(shape, rel.Key)
		for i := range rel.Columns {
			shape = strconv.AppendBool(shape, rel.Columns[i].NotNull)
		}
	}
	plan.WalkAll(p.Plan, func(e expr.Expr, _ int) { shape = appendUserType(shape, e.Type(), prep.catalog) })
	if len(prep.calls.Routines) > 0 {
		shape = appendRoutineVersions(shape, prep.catalog)
	}
	binding := fmt.Appendln(nil, q.Login, q.role)
	if p.NeedsSession {
		// A query that runs in a session may read any JWT claim, and not only those among its arguments.
		binding = strconv.AppendQuote(binding, q.request.Claims)
		// Snapshots of the data do not include the roles. A change of roles changes the digest and so ends the subscription, because a function must
		// not see new roles together with older rows.
		shape = fmt.Appendf(shape, "%x", s.db.roleCache.load().digest())
	}
	q.Shape, q.Binding = sha256.Sum256(shape), sha256.Sum256(row.EncodeRow(binding, q.Arguments))
}

// replan plans the query again, and calls use if the plan, the role and the arguments are still the same. Otherwise it fails.
func (q *Standing) replan(ctx context.Context, held route.Version, use func(context.Context, *Session, *StandingPlan) error) error {
	return q.db.planStanding(ctx, q.request, held, func(ctx context.Context, s *Session, now *Standing, p *StandingPlan) error {
		if now.Login != q.Login {
			return errs.SQL(codes.InvalidAuthorizationSpecification, "role %q was dropped or renamed", q.request.User)
		} else if now.Shape != q.Shape || now.Binding != q.Binding {
			return ErrRedefined
		}
		if checked := now.checked.Load(); checked != nil {
			q.checked.Store(checked)
		}
		return use(ctx, s, p)
	})
}

// Check verifies that a subscription may continue. It fails if the user could not subscribe to the query now, and with ErrRedefined if the
// query's plan has changed. It is cheap while the roles and the catalog stay the same.
func (q *Standing) Check(ctx context.Context) error {
	if *q.checked.Load() == q.db.planningInputs() {
		return nil
	}
	return q.replan(ctx, nil, func(context.Context, *Session, *StandingPlan) error { return nil })
}

// ReadsAll reports whether the user may now read every row and column of a relation.
func (q *Standing) ReadsAll(rel *catalog.Relation) bool { return q.db.readsAll(q.role)(rel) }

// Run executes the query as the subscriber, and passes its rows to yield. The query reads the snapshot held. If that is nil, it reads the
// database as it was at the Position past.
func (q *Standing) Run(ctx context.Context, held route.Version, past log.Position, yield func(row.Row) error) error {
	return q.RunNoting(ctx, held, past, &Reads{}, yield)
}

// RunNoting is like Run, and also adds to the argument reads the relations that the query's functions have read. The functions read the same
// state as the query.
func (q *Standing) RunNoting(ctx context.Context, held route.Version, past log.Position, reads *Reads, yield func(row.Row) error) error {
	return q.replan(ctx, held, func(ctx context.Context, s *Session, p *StandingPlan) error {
		s.routines.onPrepare = reads.addStatement
		if held == nil {
			if err := auth.CheckPast(s.guard().ReadsSince(p.reads...), past); err != nil {
				return err
			}
			s.settings.Fix("miracledb.as_of", past.String())
		}
		r, err := route.Prepare(ctx, p.Plan)
		if err != nil {
			return err
		}
		return s.runByRow(ctx, r, q.Arguments, yield)
	})
}

// runByRow runs a subscriber's plan in the row executor (sql/exec), and passes its rows to yield.
func (s *Session) runByRow(ctx context.Context, r *route.Route, args []row.Value, yield func(row.Row) error) error {
	f := s.newFrame()
	// Finite bounds the query's recursions and generated series, as in a materialized view.
	f.reads.Finite = true
	rows, err := f.reads.OpenByRow(ctx, r, args)
	if err != nil {
		return err
	}
	return drain(ctx, &result{rows: rows}, yield)
}
