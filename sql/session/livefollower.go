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

// A follower of events is a subscriber that gets the result of a query for each new event of a stream, and keeps no rows. Nothing has to be
// retracted when a table changes. Its query may therefore read tables and call functions without a circuit, as long as it changes and locks
// nothing: it runs once for each event, in the version from which the event is read. A query of only filters and projections is compiled
// into steps instead, which need no session.

// eventQueryTimeout is the timeout of the query for one event, which keeps a version open while it runs.
const eventQueryTimeout = 30 * time.Second

// planFollower completes a Live for a subscriber that gets the query's result for each new event.
func (l *Live) planFollower(ctx context.Context, s *Session, p *prepared) error {
	f, err := s.bindFollower(ctx, p, l.grant.request)
	if err != nil {
		return err
	}
	// The subscription ends when planning the same text again gives another meaning, as after a change of a policy.
	l.grant.meaning = fmt.Sprintf("%s%x %q", l.meaningIn(s), (&parametric.Query{Plan: f.Whole}).Fingerprint(), l.grant.request.Claims)
	if !l.tryCompileSteps(f.Whole) {
		if err := l.prepareEventQuery(ctx, s, p.catalog, f.OfEvent); err != nil {
			return err
		}
	}
	l.relation, l.eventKey, l.computedView = f.Source, f.Key, f.View
	return nil
}

// tryCompileSteps compiles a query over all events into l.steps, and reports whether it has only filters and projections that call no routine.
func (l *Live) tryCompileSteps(query plan.Node) bool {
	if callsRoutine(query, func(*expr.Routine) bool { return true }) {
		return false
	}
	const withPolicies = true
	err := l.compile(optimize.Optimize(query), withPolicies)
	slices.Reverse(l.steps) // They were found from the top of the plan down, and run from the scan up.
	return err == nil
}

// bindFollower checks that a query can be computed for each event by itself, and returns its plans.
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

// perEventDefinition implements parametric.Definitions. It returns the query of a materialized view if running it for each event in this
// session gives exactly the view's rows, and otherwise nil.
func (s *Session) perEventDefinition(snap *catalog.Snapshot, view *catalog.Relation) plan.Node {
	dependsOnHistory := view.Temporal || view.KeepsRows || view.Final || view.Expires()
	if !view.AppendOnly || dependsOnHistory || view.SkipsFaults() || !schemachange.RunsIn(view, snap, s.Location()) {
		return nil
	}
	query, err := schemachange.ViewQuery(view, snap)
	stylesDifferFromView := !s.hasCircuitStyles() || s.Format().Style != row.Style{}
	if err != nil || stylesDifferFromView && mayReadStyles(query) {
		return nil
	}
	plan.EachNode(query, func(n plan.Node) {
		if plan.HasSubquery(n) { // A later row of the subquery may admit an earlier event.
			query = nil
		}
	})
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

// prepareEventQuery makes the row executor compute the rows of each event. It adds the roles and definitions that the plan relies on to
// the grant's meaning, so that a change of them ends the subscription.
func (l *Live) prepareEventQuery(ctx context.Context, s *Session, snap *catalog.Snapshot, query plan.Node) (err error) {
	var reads Reads
	if err := reads.add(query, snap); err != nil {
		return err
	}
	meaning := fmt.Appendf(nil, "%x", s.db.roleCache.load().digest()) // A function must not see new roles together with earlier rows.
	for _, rel := range reads.Relations {
		meaning = fmt.Appendln(meaning, rel.ID, snap.Version(rel.ID))
	}
	l.grant.meaning += string(appendRoutineVersions(meaning, snap))
	l.steps = nil
	l.eventQuery, err = route.Prepare(ctx, query)
	return err
}

// ReadsState reports whether the rows of an event may depend on the version in which they are computed.
func (l *Live) ReadsState() bool { return l.eventQuery != nil }

// RowsOf passes the result's rows for one row of the relation to yield.
type RowsOf = func(r row.Row, yield func(row.Row) error) error

// Evaluate calls read with a function that computes the result's rows in the version held. That function is valid only during the call.
func (l *Live) Evaluate(ctx context.Context, held route.Version, read func(RowsOf) error) error {
	e := &evaluation{Live: l, held: held}
	err := read(func(r row.Row, yield func(row.Row) error) error { return l.redactError(e.rowsOf(ctx, r, yield)) })
	if e.session != nil {
		return errors.Join(err, e.session.Close())
	}
	return err
}

// evaluation is one call of Evaluate. It opens its session at the first event, because most versions have none.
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

// maxEventRows bounds the rows of one event. They are gathered first, so that a slow client does not count against the statement's timeout.
const maxEventRows = 32 * limit.MiB

func (e *evaluation) run(ctx context.Context, event row.Row) (all []row.Row, err error) {
	request := &e.grant.request
	if e.session == nil {
		if e.session, err = e.grant.db.newUnlistedSession(request.sessionOptions()); err != nil {
			return nil, err
		}
		e.session.reader.Fix(e.held)
	}
	s := e.session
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

// redactError replaces an error that may quote the input of a materialized view, unless the user may read that input.
func (l *Live) redactError(err error) error {
	if err == nil || l.computedView == nil {
		return err
	}
	if e, ok := errors.AsType[*errs.Error](err); !ok || e.State == "" || l.ReadsAll(l.relation) {
		return err
	}
	return errs.SQL(codes.ObjectNotInPrerequisiteState, "the query or materialized view %q fails on an event", l.computedView.Name)
}
