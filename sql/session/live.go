package session

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/parametric"
	"github.com/miracledb/miracledb/sql/parse"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file plans the live queries that need no state. A live query is a SELECT whose changes a client subscribes to. Database.Live compiles it
// into a list of filters and projections, which Live.Row applies to each changed row. A query that needs more fails with ErrNeedsState, and
// the caller then uses Database.Standing (standing.go). livegrant.go checks the subscriber's privileges again while the subscription lasts, and
// livefollower.go handles the subscribers that want a result for each event.

// Live is a query to which a client subscribes, and which only filters and projects the rows of one relation. Each changed row can then be
// turned into a change of the result by itself, without state. Other queries, such as joins, need state (Standing). A Live may be used by
// one goroutine at a time.
type Live struct {
	relation *catalog.Relation
	columns  []sql.Column
	ctx      *expr.Ctx
	inputs   *footprint // see awaitInputs
	steps    []liveStep // applied in order to a row of the relation
	// eventQuery is set instead of steps if the row executor must run the query for each new event of a stream (livefollower.go). If the query
	// names a materialized view over that stream, the view's own query is run for each event too. computedView is that view, or nil.
	eventQuery   *route.Route
	computedView *catalog.Relation
	// named are the relations and views that the query refers to. path is the search path with which their names were resolved.
	named []*catalog.Relation
	path  []string
	// computed are the types of the query's expressions other than plain column references. Check compares them with those of a new plan.
	computed []row.Type
	key      []int // the indexes of the result columns that hold the relation's key, or nil
	// eventKey is the stream key to which the query restricts a keyed stream, as in WHERE key = 'a'. It is NULL without such a restriction.
	eventKey row.Value
	// sorted is a second compiled form of the query, whose rows have the ORDER BY keys after the result columns. order describes those keys. Both
	// are nil without ORDER BY.
	sorted *Live
	order  []plan.SortKey
	owner  string    // identifies the subscriber's role if the result depends on it, and is "" otherwise
	grant  liveGrant // lets Check repeat the check of privileges
	// readsSince is the Position from which the subscriber may read the past.
	readsSince log.Position
}

// liveStep is a condition or a projection.
type liveStep struct {
	cond  expr.Predicate
	exprs []expr.Evaluator
	// copies has, for each of exprs, the input column that it passes on unchanged, or -1.
	copies []int
}

// Relation returns the relation that the query reads.
func (l *Live) Relation() *catalog.Relation { return l.relation }

// Columns returns the columns of the result.
func (l *Live) Columns() []sql.Column { return l.columns }

// Named returns the relation that the query reads, together with the plain views through which it reads it. path is the search path with which
// their names were resolved.
func (l *Live) Named() (relations []*catalog.Relation, path []string) { return l.named, l.path }

// ReadsSince returns the Position from which the subscriber may read the past.
func (l *Live) ReadsSince() log.Position { return l.readsSince }

// Computed returns the types of the values that the query computes.
func (l *Live) Computed() []row.Type { return l.computed }

// Key returns the indexes of the result columns that hold the relation's primary key. It returns nil if the result lacks a key column.
func (l *Live) Key() []int { return l.key }

// EventKey returns the stream key to which the query restricts a keyed stream, a stream whose events are numbered per key. It returns NULL if
// the result may have events of several keys.
func (l *Live) EventKey() row.Value { return l.eventKey }

// Row computes the result's row for a row of the relation. ok is false if the query filters the row out.
func (l *Live) Row(r row.Row) (_ row.Row, ok bool, err error) {
	for i := range l.steps {
		if s := &l.steps[i]; s.cond != nil {
			if ok, err := s.cond(l.ctx, r); err != nil || !ok {
				return nil, false, err
			}
		} else {
			out := make(row.Row, len(s.exprs))
			for j, e := range s.exprs {
				if out[j], err = e(l.ctx, r); err != nil {
					return nil, false, err
				}
			}
			r = out
		}
	}
	return r, true, nil
}

// Sort returns the ORDER BY key of the result row that the relation's row r produces, encoded as text. It returns "" if the query has no ORDER
// BY, or filters r out.
func (l *Live) Sort(r row.Row) (string, error) {
	if l.sorted == nil {
		return "", nil
	}
	values, ok, err := l.sorted.Row(r)
	if err != nil || !ok {
		return "", err
	}
	return parametric.SortText(l.order, values[len(l.columns):]), nil
}

// compileOrder compiles the ORDER BY keys of a query, which Sort evaluates.
func (l *Live) compileOrder(query plan.Node, withPolicies bool) error {
	query, l.order = parametric.WithSortKeys(query)
	l.sorted = &Live{ctx: l.ctx}
	err := l.sorted.compile(optimize.Optimize(query), withPolicies)
	slices.Reverse(l.sorted.steps)
	return err
}

// Live plans a query for a subscriber, and checks that the user may run it. It fails as the query would, and with ErrNeedsState if the query
// does more than filter and project one relation.
func (d *Database) Live(ctx context.Context, user, text string) (*Live, error) {
	return d.LiveWith(ctx, StandingRequest{User: user, Text: text})
}

// LiveWith is like Live, but the request may also have JWT claims and parameters. r.Params is nil if there are no parameters. A query with
// parameters is accepted only over the events of a keyed stream, whose subscribers must be able to begin at any position. Any other query with
// parameters gets ErrNeedsState, because one circuit that its subscribers share is cheaper.
func (d *Database) LiveWith(ctx context.Context, r StandingRequest) (*Live, error) {
	open := func(o sql.Options) (sql.Session, error) { return d.Open(ctx, o) }
	if r.Params != nil { // The session in which this request is planned does not count against the connection limits.
		open = d.openUnlisted
	}
	l, err := d.live(ctx, r, open)
	if err != nil {
		return nil, err
	}
	return l, d.awaitInputs(ctx, l.inputs)
}

func (d *Database) openUnlisted(o sql.Options) (sql.Session, error) { return d.newUnlistedSession(o) }

// live plans a request in a temporary session, which it starts by calling the argument open. It also records a description of all that the plan
// depends on (liveGrant.meaning). Live.Check compares that with the description of a new plan, to notice that DDL has changed the query.
func (d *Database) live(ctx context.Context, r StandingRequest, open func(sql.Options) (sql.Session, error)) (_ *Live, err error) {
	roles, snap := d.roleCache.current(), d.o.Catalog.Current()
	opened, err := open(r.sessionOptions())
	if err != nil {
		return nil, err
	}
	s := opened.(*Session)
	defer func() { err = errors.Join(err, s.Close()) }()
	p, err := s.prepareLive(ctx, r.Text)
	if err != nil {
		return nil, err
	}
	l := &Live{columns: p.columns, inputs: s.latestInputs(p), ctx: s.expression(nil), grant: liveGrant{db: d, request: r, login: s.identity.login, role: s.who().Role.OID}}
	l.grant.mu.roles, l.grant.mu.catalog = roles, snap
	l.path, l.readsSince = s.identify().path, s.guard().ReadsSince(p.calls.Reads...)
	l.named = bind.Named(p.statement, bind.Options{Catalog: p.catalog, SearchPath: l.path, As: p.who})
	// Follows is set if the subscriber wants the query's result for each new event, instead of a result that is kept current.
	if r.Follows {
		ctx, done := s.beginActivity(ctx, r.Text)
		defer done()
		return l, s.clientError(ctx, errs.Guard(func() error { return l.planFollower(ctx, s, p) }))
	}
	query, binding, fingerprint, err := s.bindLive(ctx, p, r)
	if err != nil {
		return nil, err
	}
	// compile refuses row security policies unless bindLive has described them in binding, by which a later change of them is noticed.
	hasBoundPolicies := binding != ""
	if err := l.compile(optimize.Optimize(query), hasBoundPolicies); err != nil {
		// A merged view stores partial results that each query must combine, so its changed rows are not changes of its result.
		if i := slices.IndexFunc(l.named, (*catalog.Relation).Merged); i >= 0 {
			return nil, errs.SQL(codes.FeatureNotSupported, "the query cannot be kept live: materialized view %q is merged from its shards when it is read", l.named[i].Name).
				WithHint("An earlier release has defined it. Subscribe to a new materialized view that selects all its rows.")
		}
		return nil, err
	}
	slices.Reverse(l.steps)
	if isOrdered(p) {
		if err := l.compileOrder(query, hasBoundPolicies); err != nil {
			return nil, err
		}
	}
	l.key, l.computed = l.shownKey(), computedTypes(p.plan.Input())
	l.grant.meaning = l.meaningIn(s) + describeShapes(l.computed)
	// Subscribers with an equal meaning share one Check. A changed policy may read other JWT claims than before, so the claims must be equal too.
	if binding != "" {
		l.grant.meaning += binding + string(fingerprint[:]) + r.Claims
	}
	dependsOnRole := l.dependsOnRole(p.plan.Input())
	if binding != "" || dependsOnRole {
		l.owner = fmt.Sprintln(s.identity.login, s.who().Role.Name) + binding
	}
	if dependsOnRole { // The role's defaults may change while its subscriber is away.
		settings := l.ctx.Settings()
		l.owner += fmt.Sprintf("%s %v %v %q", settings.Location(), settings.Dates, settings.Style, l.path)
		for _, r := range l.named {
			l.owner += " " + parse.QuoteName(r.Schema)
		}
	}
	return l, nil
}

// bindLive returns the plan of a subscriber's query, with the subscriber's arguments as constants.
//
// binding is a text that describes the arguments and the row security policies, and is "" if the query has neither. Resume tokens depend on
// that text through Live.Owner. fingerprint is a digest of the plan, with which Live.Check
// notices that the query has changed.
func (s *Session) bindLive(ctx context.Context, p *prepared, r StandingRequest) (query plan.Node, binding string, fingerprint [sha256.Size]byte, err error) {
	query = p.plan.Input()
	var params []row.Value
	// Only a query over the events of a keyed stream may have arguments, user-defined functions or row security policies here. Any other query is
	// returned unchanged if it has neither arguments nor such functions, and compile then refuses its policies.
	events := parametric.SelectsEvents(p.catalog, query)
	lacksArguments := r.Params == nil && len(p.params) > 0
	hasArgumentsOrRoutines := r.Params != nil || len(p.calls.Routines) > 0
	switch {
	case lacksArguments, !events && hasArgumentsOrRoutines:
		return nil, "", fingerprint, ErrNeedsState
	case !events:
		return query, "", fingerprint, nil
	case r.Params != nil:
		if params, err = r.Params(s.Format(), p.params); err != nil {
			return nil, "", fingerprint, err
		}
	}
	ctx, done := s.beginActivity(ctx, r.Text)
	defer done()
	err = errs.Guard(func() error {
		bound, ectx := s.withArguments(ctx, p, params)
		// Extract evaluates the values that depend on the subscriber, such as parameters and JWT claims, and returns them as arguments.
		q, arguments, err := parametric.Extract(bound, isOrdered(p), ectx)
		if err != nil {
			return err
		}
		if callsRoutine(q.Plan, func(*expr.Routine) bool { return true }) { // Live.Check would not notice a change of the routine's body.
			return ErrNeedsState
		}
		if len(arguments) > 0 || plan.HasSecured(query) || len(p.calls.Routines) > 0 {
			binding = fmt.Sprintf("%q %q %x", ivm.Describe(q.Plan), plan.Format(q.Plan, nil), row.EncodeRow(nil, arguments))
			fingerprint = q.Fingerprint()
			// The arguments return to the plan as constants. The projection keeps the query's own columns, and drops the order keys that follow them.
			query = &plan.Project{Output: plan.Output{Cols: query.Columns()}, Input: q.With(arguments).Plan, Exprs: plan.Identity(query)}
		}
		return nil
	})
	return query, binding, fingerprint, s.clientError(ctx, err)
}

// prepareLive parses and plans the text of a live query, which must be a single SELECT.
func (s *Session) prepareLive(ctx context.Context, text string) (*prepared, error) {
	list, err := parse.Parse(text) // Session.Parse is avoided, because it may turn literals into parameters.
	if err != nil {
		return nil, err
	}
	if len(list) != 1 {
		return nil, errs.SQL(codes.Syntax, "a live query must be one statement, not %d", len(list))
	}
	prep, err := s.Prepare(ctx, list[0], nil)
	if err != nil {
		return nil, err
	}
	p := prep.(*prepared)
	if _, ok := p.plan.(*plan.Select); !ok {
		return nil, errs.SQL(codes.FeatureNotSupported, "%s cannot be kept live, only a query can", p.plan.Tag())
	}
	return p, s.mayReadRejected(p)
}

// Owner returns a text that identifies the subscriber's role, settings and arguments if the same query can give another subscriber other rows. It returns
// "" if all subscribers get the same rows.
func (l *Live) Owner() string { return l.owner }

// dependsOnRole reports whether a query's result may differ between roles. That is so if it reads session state such as current_user, or
// depends on the search path or a setting such as the time zone, for which each role may have its own default.
func (l *Live) dependsOnRole(query plan.Node) bool {
	if plan.SessionNeed(query) != "" {
		return true
	}
	if plan.SettingsRead(query).Has(l.ctx.Settings().Differences(expr.Settings{})) {
		return true
	}
	// A relation outside the schema public may have been found through the search path, so another role's path may lead to another relation.
	return slices.ContainsFunc(l.named, func(r *catalog.Relation) bool { return r.Schema != "public" && slices.Contains(l.path, r.Schema) })
}

// compile appends the filters and projections of a plan to l.steps, from the top of the plan down to its scan, so the caller must reverse them.
// It fails with ErrNeedsState for any node above the scan but a filter, a projection or a sort. Row security policies are accepted only if
// withPolicies is set. The caller must then include the policies in Live.Meaning, so that Check notices when they change.
func (l *Live) compile(n plan.Node, withPolicies bool) error {
	var conds []expr.Expr // the conditions since the last projection, which refer to the columns of n
	for {
		switch at := n.(type) {
		case *plan.Scan:
			if at.Lock != plan.NoLock || at.Relation.Kind == catalog.System {
				return ErrNeedsState
			}
			// Events is set for a keyed stream.
			if l.relation = at.Relation; l.relation.Events != nil {
				l.eventKey = parametric.EventKey(l.relation, conds)
			}
			return nil
		case *plan.Secured:
			// A Secured node is the barrier above a table with row security. Its input is the scan with the filter of the policies.
			n = at.Input
			if !withPolicies {
				return ErrNeedsState
			}
		case *plan.Sort:
			// A sort needs no step, because Live.Sort gives each row its ORDER BY key instead.
			n = at.Input
		case *plan.Filter:
			if err := checkRowOnly(at.Cond); err != nil {
				return err
			}
			cond, err := expr.CompilePredicate(at.Cond)
			if err != nil {
				return err
			}
			l.steps = append(l.steps, liveStep{cond: cond})
			n = at.Input
			conds = append(conds, expr.Conjuncts(at.Cond)...)
		case *plan.Project:
			if err := checkRowOnly(at.Exprs...); err != nil {
				return err
			}
			exprs, err := expr.CompileAll(at.Exprs)
			if err != nil {
				return err
			}
			l.steps = append(l.steps, liveStep{exprs: exprs, copies: copiedColumns(at.Exprs)})
			n = at.Input
			conds = nil
		default:
			return ErrNeedsState
		}
	}
}

func copiedColumns(exprs []expr.Expr) []int {
	copies := make([]int, len(exprs))
	for i, e := range exprs {
		copies[i] = -1
		if c, ok := e.(*expr.Column); ok {
			copies[i] = c.Index
		}
	}
	return copies
}

// shownKey returns the positions of the relation's key columns in the result, or nil if a projection drops one of them.
func (l *Live) shownKey() []int {
	key := slices.Clone(l.relation.Key)
	for _, s := range l.steps {
		if s.cond != nil {
			continue
		}
		for i, column := range key {
			if key[i] = slices.Index(s.copies, column); key[i] < 0 {
				return nil
			}
		}
	}
	return key
}

// ErrNeedsState is the error of Database.Live for a query whose result rows cannot each be computed from one stored row, such as a join or an
// aggregate. Database.Standing plans such a query.
var ErrNeedsState = errs.SQL(codes.FeatureNotSupported, "the query cannot be followed row by row")

// stableBySettings lists the functions that PostgreSQL marks STABLE only because they depend on the session's settings or role. Those are fixed
// for a live query, so checkRowOnly accepts these functions like immutable ones.
var stableBySettings = map[string]bool{"date_trunc": true, "date_part": true, "extract": true, "to_char": true, "to_timestamp": true, "to_date": true, "timezone": true,
	"concat": true, "concat_ws": true, "format": true, "array_to_string": true, "to_json": true, "to_jsonb": true, "row_to_json": true, "json_build_object": true,
	"jsonb_build_object": true, "json_build_array": true, "jsonb_build_array": true, "current_user": true, "session_user": true}

// checkRowOnly fails with ErrNeedsState if an expression depends on more than its row. Its value could then change while the row does not, and no
// subscriber would be told.
func checkRowOnly(list ...expr.Expr) (err error) {
	for _, e := range list {
		expr.Walk(e, func(e expr.Expr) bool {
			switch e := e.(type) {
			case *expr.Subquery:
				err = ErrNeedsState
			case *expr.Call:
				if e.Func.Volat != expr.Immutable && !stableBySettings[e.Func.Name] {
					err = ErrNeedsState
				}
			}
			return err == nil
		})
	}
	return err
}
