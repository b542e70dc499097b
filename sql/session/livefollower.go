package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/parametric"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file serves event followers. An event follower is a subscriber that gets the result of a query for each new event of a stream, and keeps
// no rows, so nothing has to be retracted when a table changes. Its query may therefore read tables and call functions without a circuit, as
// long as it changes and locks nothing.
//
// The query runs once for each event, in the same version (a snapshot of all relations at one Position) from which the event is read. A query
// of only filters and projections is compiled into Live.steps instead, which need no session.

// eventQueryTimeout bounds the run of a subscriber's query for one event, because the query keeps a snapshot of the database open.
const eventQueryTimeout = 30 * time.Second

// planFollower completes a Live for a subscriber that gets the query's result for each new event.
func (l *Live) planFollower(ctx context.Context, s *Session, p *prepared) error {
	f, err := s.bindFollower(ctx, p, l.grant.request)
	if err != nil {
		return err
	}
	// Live.Check plans the query again, and ends the subscription if this description then differs, as it does after a change of a policy.
	l.grant.meaning = fmt.Sprintf("%s%x %q", l.meaningIn(s), (&parametric.Query{Plan: f.Whole}).Fingerprint(), l.grant.request.Claims)
	if !l.tryCompileSteps(f.Whole) {
		if err := l.prepareEventQuery(ctx, s, p.catalog, f.OfEvent); err != nil {
			return err
		}
	}
	l.relation, l.eventKey, l.computedView = f.Source, f.Key, f.View
	return nil
}

// tryCompileSteps compiles a query into l.steps, so that it can be evaluated without a session. It reports false unless the query consists of
// filters and projections that call no user-defined function.
func (l *Live) tryCompileSteps(query plan.Node) bool {
	if callsRoutine(query, func(*expr.Routine) bool { return true }) {
		return false
	}
	const withPolicies = true
	err := l.compile(optimize.Optimize(query), withPolicies)
	slices.Reverse(l.steps) // compile lists the steps from the top of the plan down, but they must run from the scan up.
	return err == nil
}

// bindFollower checks that a query can be computed for each event of a stream separately. It returns one plan that reads all events, and one
// that reads a single event.
func (s *Session) bindFollower(ctx context.Context, p *prepared, r StandingRequest) (_ *parametric.Following, err error) {
	query := p.plan.Input()
	if err := checkReadOnlyQuery(query); err != nil {
		return nil, err
	}
	if !p.onlyForTxStart.IsZero() {
		return nil, parametric.ErrNoEvents("a literal such as 'now' would have another value after each reconnection")
	}
	params, err := r.Params(s.Format(), p.params)
	if err != nil {
		return nil, err
	}
	// The parameters, and calls such as current_user, are evaluated once for this subscriber, and put back into the plan as constants.
	q, arguments, err := parametric.ExtractUnordered(s.withArguments(ctx, p, params))
	if err != nil {
		return nil, err
	}
	return parametric.Follow(q.With(arguments).Plan, func(view *catalog.Relation) plan.Node { return s.perEventDefinition(p.catalog, view) })
}

// perEventDefinition implements parametric.Definitions. It returns the defining query of a materialized view, so that a subscriber can compute
// the view's rows from each event. It returns nil if that could give other rows than the view has, for example because the view depends on
// earlier events, or because this session has another time zone or DateStyle.
func (s *Session) perEventDefinition(snap *catalog.Snapshot, view *catalog.Relation) plan.Node {
	query := schemachange.PerEventQuery(view, snap, s.parsedSettings().Settings)
	stylesDifferFromView := !s.hasCircuitStyles() || s.Format().Style != row.Style{}
	if query != nil && stylesDifferFromView && mayReadStyles(query) {
		return nil
	}
	return query
}

// styleIndependentTypes are types whose text is the same under all settings.
var styleIndependentTypes = []row.OID{row.Bool, row.Int2, row.Int4, row.Int8, row.Numeric, row.Text, row.VarChar, row.UUID, row.JSON, row.JSONB}

// mayReadStyles reports whether a query's result may depend on settings such as DateStyle: it calls a routine, or computes with a value
// whose type is not in styleIndependentTypes.
func mayReadStyles(query plan.Node) bool {
	reads := callsRoutine(query, func(*expr.Routine) bool { return true })
	plan.WalkAll(query, func(e expr.Expr, _ int) {
		if _, copied := e.(*expr.Column); copied {
			return
		}
		expr.Walk(e, func(part expr.Expr) bool {
			reads = reads || !slices.Contains(styleIndependentTypes, part.Type().OID)
			return !reads
		})
	})
	return reads
}

// prepareEventQuery prepares a query that the row executor runs for each event. It adds the roles and the definitions that the plan relies on
// to l.grant.meaning, so that Live.Check ends the subscription when one of them changes.
func (l *Live) prepareEventQuery(ctx context.Context, s *Session, snap *catalog.Snapshot, query plan.Node) (err error) {
	var reads Reads
	if err := reads.add(query, snap); err != nil {
		return err
	}
	// Snapshots of the data do not include the roles. A change of roles ends the subscription, so that no function sees new roles with older rows.
	meaning := fmt.Appendf(nil, "%x", s.db.roleCache.load().digest())
	for _, rel := range reads.Relations {
		meaning = fmt.Appendln(meaning, rel.ID, snap.Version(rel.ID))
	}
	l.grant.meaning += string(appendRoutineVersions(meaning, snap))
	// tryCompileSteps may have left some steps behind when it failed.
	l.steps = nil
	l.eventQuery, err = route.Prepare(ctx, query)
	return err
}

// ReadsState reports whether the query runs in the row executor for each event, and so may read other relations. Its result for an event then
// depends on the snapshot that is passed to Evaluate.
func (l *Live) ReadsState() bool { return l.eventQuery != nil }

// RowsOf computes a live query's result rows for one row r of the relation that it follows, and passes each to yield.
type RowsOf = func(r row.Row, yield func(row.Row) error) error

// Evaluate calls read with a function that computes the query's result for one event. The query reads other relations from the snapshot held.
// That function is valid only until read returns.
func (l *Live) Evaluate(ctx context.Context, held route.Version, read func(RowsOf) error) error {
	e := &evaluation{Live: l, held: held}
	err := read(func(r row.Row, yield func(row.Row) error) error { return l.redactError(e.rowsOf(ctx, r, yield)) })
	if e.session != nil {
		return errors.Join(err, e.session.Close())
	}
	return err
}

// evaluation is the state of one call of Evaluate. It opens a session only when an event needs one, because most calls have no events.
type evaluation struct {
	*Live
	held    route.Version
	session *Session
}

func (e *evaluation) rowsOf(ctx context.Context, r row.Row, yield func(row.Row) error) error {
	if e.eventQuery == nil {
		out, ok, err := e.Row(r)
		if err != nil || !ok {
			return err
		}
		return yield(out)
	}
	rows, err := e.run(ctx, r)
	for i := 0; i < len(rows) && err == nil; i++ {
		err = yield(rows[i])
	}
	return err
}

// maxEventRows bounds the size of a query's result for one event. That result is collected in memory before it is sent, so that a slow client
// does not count against the statement's timeout.
const maxEventRows = 32 * limit.MiB

func (e *evaluation) run(ctx context.Context, event row.Row) (all []row.Row, err error) {
	request := &e.grant.request
	if e.session == nil {
		if e.session, err = e.grant.db.newUnlistedSession(request.sessionOptions()); err != nil {
			return nil, err
		}
		// Every query of the session, also inside functions, reads the snapshot from which the event was read.
		e.session.reader.Fix(e.held)
	}
	s := e.session
	// The timeout is the role's statement_timeout if it has one, but at most eventQueryTimeout.
	ctx, done := s.beginActivityWithTimeout(ctx, request.Text, min(cmp.Or(s.parsedSettings().statementTimeout, eventQueryTimeout), eventQueryTimeout))
	defer done()
	size := int64(0)
	err = errs.Guard(func() error {
		return s.runByRow(ctx, e.eventQuery, event, func(r row.Row) error {
			all = append(all, r)
			size += r.Bytes()
			if size > int64(maxEventRows) {
				return errs.SQL(codes.ProgramLimitExceeded, "the rows of one event take more than %v", maxEventRows)
			}
			return nil
		})
	})
	return all, s.clientError(ctx, err)
}

// redactError hides the text of an error from a subscriber to a materialized view whose rows are computed for each event. The error may quote a
// row of the view's input stream, so only a user who may read that stream gets it.
func (l *Live) redactError(err error) error {
	if err == nil || l.computedView == nil {
		return err
	}
	if e, ok := errors.AsType[*errs.Error](err); !ok || e.State == "" || l.ReadsAll(l.relation) {
		return err
	}
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "the query or materialized view %q fails on an event", l.computedView.Name)
}
