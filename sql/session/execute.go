package session

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/sql/routine"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file runs one prepared statement. Execute registers it for cancellation, checks that this node may answer it, and plans it again if
// the catalog has changed. A frame, which has the state of one running statement, then dispatches on the kind of plan. A statement that
// returns rows ends only when its result is read to the end or closed.

// Execute implements sql.Session. It starts a prepared statement. A statement that returns rows runs until its result is read or closed.
func (s *Session) Execute(ctx context.Context, p sql.Prepared, args []row.Value) (sql.Result, error) {
	return s.startPrepared(ctx, p, args, described)
}

// ExecuteOnce implements sql.Session.
func (s *Session) ExecuteOnce(ctx context.Context, p sql.Prepared, args []row.Value) (sql.Result, error) {
	return s.startPrepared(ctx, p, args, undescribed)
}

// description says whether a statement was prepared by an earlier request, whose sender relies on the result columns that it was told.
type description bool

const (
	described   description = true
	undescribed description = false
)

func (s *Session) startPrepared(ctx context.Context, p sql.Prepared, args []row.Value, d description) (sql.Result, error) {
	pr, ok := p.(*prepared)
	if !ok {
		return nil, errs.New(errs.Internal, "a prepared statement of another kind: %T", p)
	}
	if s.failed && !pr.EndsBlock() {
		return nil, errs.SQL(codes.InFailedSQLTransaction, "current transaction is aborted, commands ignored until end of transaction block")
	}
	if len(args) != len(pr.params) {
		return nil, errs.SQL(codes.ProtocolViolation, "bind message supplies %d parameters, but prepared statement requires %d", len(args), len(pr.params))
	}
	began, role := time.Now(), s.who().Role.OID
	ctx, done := s.beginActivity(ctx, pr.statement.Text())
	r, err := s.runConfirmed(ctx, pr, args, d)
	if err != nil {
		err = s.clientError(ctx, err)
		done()
		s.measure(pr, role, began, nil, err)
		s.fail()
		return nil, err
	}
	finish := r.finish
	r.finish = func(err error) {
		if finish != nil {
			finish(err)
		}
		if err != nil {
			s.fail()
		}
		done()
		s.measure(pr, role, began, r, err)
	}
	// A statement without rows has ended already. A query or a COPY ends later, when its result calls finish.
	if r.rows == nil && r.copy == nil {
		r.end(nil)
		s.audit(r.tag, pr.statement)
		return r, nil
	}
	r.rows = &cancelableRows{rows: r.rows, s: s, ctx: ctx}
	return r, nil
}

func (s *Session) runConfirmed(ctx context.Context, p *prepared, args []row.Value, d description) (*result, error) {
	// Statements that differ only in integer literals may share one plan, which takes those literals as its arguments.
	p, args = p.resolveShared(args)
	if d == described && s.needsConfirmation(p) { // Otherwise Prepare has confirmed, as part of the same request.
		if err := s.db.o.Replication.Confirm(ctx); err != nil {
			return nil, err
		}
	}
	if err := s.checkNodeMayAnswer(p); err != nil {
		return nil, err
	}
	return s.runReplanning(ctx, p, args, d)
}

// runReplanning runs a statement. It plans and runs it again if a concurrent change of the catalog has invalidated its plan before the
// statement has changed anything.
func (s *Session) runReplanning(ctx context.Context, p *prepared, args []row.Value, d description) (*result, error) {
	for {
		catalog, changes := s.db.o.Catalog.Current(), s.changeCount()
		r, err := s.runCurrent(ctx, p, args, d)
		if !errors.Is(err, route.ErrRedefined) || s.changeCount() != changes || s.db.o.Catalog.Current() == catalog {
			return r, err
		}
		// On a follower, a new plan must not hide that the leader has dropped or rewritten a table which the transaction has used.
		if err := s.checkUsed(); err != nil {
			return nil, err
		}
	}
}

// changeCount is the number of rows and definitions that the transaction has written.
func (s *Session) changeCount() int {
	if s.tx == nil {
		return 0
	}
	return s.tx.Count() + len(s.tx.Records())
}

// runCurrent runs a statement, and first plans it again if its plan is out of date.
func (s *Session) runCurrent(ctx context.Context, p *prepared, args []row.Value, d description) (_ *result, err error) {
	// A plan.Unbound stands for DDL that could not be planned, but that concurrent DDL may make valid. runDefinition waits for that DDL, and then
	// plans the statement.
	if _, unbound := p.plan.(*plan.Unbound); !unbound {
		if p, err = s.currentPlan(ctx, p, d); err != nil {
			return nil, err
		}
	}
	if _, truncates := p.plan.(*plan.Truncate); truncates || p.plan.ChangesCatalog() {
		return s.runDefinition(ctx, p, args)
	}
	return s.runPlan(ctx, p, args)
}

// currentPlan returns p, or a new plan of its statement if the catalog, the role or the relevant settings have changed since p was planned.
func (s *Session) currentPlan(ctx context.Context, p *prepared, d description) (*prepared, error) {
	if err := s.changer.Refresh(); err != nil || !p.isStale(s) {
		return p, err
	}
	return s.replan(ctx, p, d)
}

// planToRun returns the plan to execute: p, or its variant with set-returning functions inlined. With an external Kafka cluster as the log, it
// also waits until this node has read the records that the plan must see (catchUp).
func (s *Session) planToRun(ctx context.Context, p *prepared) (*prepared, error) {
	// A live query sets onPrepare to learn from each function's statements what the function reads. Inlining would hide those statements.
	if p.inlined != nil && s.routines.onPrepare == nil {
		p = p.inlined
		if err := s.checkNodeMayAnswer(p); err != nil {
			return nil, err
		}
	}
	return p, s.catchUp(ctx, p)
}

func (s *Session) runPlan(ctx context.Context, p *prepared, args []row.Value) (*result, error) {
	p, err := s.planToRun(ctx, p)
	if err != nil {
		return nil, err
	}
	// A statement that calls user-defined functions needs a transaction, in which the statements of those functions run too.
	if len(p.calls.Routines) > 0 {
		s.begin()
	}
	s.startStatement(p.plan)
	s.notifyOfStaleViews(p)
	if s.inRoutine() || s.snapshot().HasRoutines() {
		return s.runWithRoutines(ctx, p, args)
	}
	return s.newFrame().run(ctx, p, args)
}

// replan plans a statement again. It fails if the result columns have changed, and the client has been told the old ones.
func (s *Session) replan(ctx context.Context, p *prepared, d description) (*prepared, error) {
	var pinned *expr.Settings
	if p.isPinned {
		pinned = p.literalsIn
	}
	fresh, err := s.prepareAs(ctx, s.identify().planningRole(), p.statement, p.params, p.variables, pinned)
	if err == nil && d == described && !sameColumns(fresh.columns, p.columns) {
		err = errs.SQL(codes.FeatureNotSupported, "cached plan must not change result type")
	}
	return fresh, err
}

// cancelableRows reads a statement's rows under the statement's own context, so that Cancel and statement_timeout reach the query.
type cancelableRows struct {
	rows batches
	s    *Session
	ctx  context.Context
}

func (w *cancelableRows) Next(context.Context) ([]row.Row, error) {
	if w.rows == nil {
		return nil, errs.New(errs.Internal, "a COPY has no rows to read")
	}
	b, err := w.rows.Next(w.ctx)
	if err == io.EOF && w.ctx.Err() == nil {
		return b, err
	}
	return b, w.s.clientError(w.ctx, err)
}

func (w *cancelableRows) Close() error {
	if w.rows == nil {
		return nil
	}
	return w.rows.Close()
}

// clientError converts a statement's error into the error that the client gets. If the context has ended, it returns the cause, such as a timeout.
func (s *Session) clientError(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	// On a follower, ErrNotLeader means that an SQL function of an optional feature (package features) has tried to write to the log.
	if e, ok := errors.AsType[*errs.Error](err); ok && s.db.o.Standby && errors.Is(err, log.ErrNotLeader) {
		return s.db.needsLeader(codes.ReadOnlySQLTransaction, e.Message)
	}
	if changed := asLeaderChangeError(err); changed != nil {
		return changed
	}
	// A full disk gets the SQLSTATE disk_full, unless the error has a SQLSTATE already or says that a commit's outcome is unknown (errs.Unknown).
	if errors.Is(err, syscall.ENOSPC) && !errs.Is(err, errs.Unknown) {
		if e, ok := errors.AsType[*errs.Error](err); !ok || e.State == "" {
			err = &errs.Error{Kind: errs.Unavailable, State: codes.DiskFull, Message: err.Error()}
		}
	}
	// redactDetail removes row values that the role may not read, and withRemedy adapts the hint about damaged data to a cluster.
	err = s.db.withRemedy(s.redactDetail(routine.ForClient(err)))
	if ctx.Err() != nil && !errs.Is(err, errs.Unknown) { // A commit whose outcome is unknown must not be reported as canceled.
		if cause := context.Cause(ctx); cause != nil && errs.KindOf(cause) != errs.Internal {
			return cause
		}
		return errs.SQL(codes.QueryCanceled, "canceling statement due to user request")
	}
	return err
}

// execute checks that the session may run a statement, and dispatches on the kind of its plan. Most DDL goes to schemachange.Changer.
func (s *frame) execute(ctx context.Context, p *prepared, args []row.Value) (*result, error) {
	if err := s.checkAllowed(p.plan); err != nil {
		return nil, err
	}
	if err := s.mayReadRejected(p); err != nil {
		return nil, err
	}
	if err := s.checkDump(ctx, p.plan); err != nil {
		return nil, err
	}
	s.reads.Reads = p.calls.Reads
	if s.inReadOnly() && !p.plan.ReadOnly() {
		return nil, s.refuseWrite(plan.WriteName(p.plan))
	}
	s.mayHaveWritten = s.mayHaveWritten || !p.plan.ReadOnly()
	if m, ok := p.plan.(plan.Modification); ok && m.Target().Kind == catalog.View {
		// A write whose target is still a view after planning goes to the view's INSTEAD OF triggers.
		return s.writeView(ctx, p, m, args)
	}
	switch st := p.plan.(type) {
	case *plan.Call:
		return s.callProcedure(p, st, args)
	case *plan.Select:
		return s.query(ctx, p, st.Query, args)
	case *plan.Insert:
		return s.insert(ctx, p, st, args)
	case *plan.Update:
		return s.update(ctx, p, st, args)
	case *plan.Delete:
		return s.delete(ctx, p, st, args)
	case *plan.Merge:
		return s.merge(ctx, p, st, args)
	case *plan.Copy:
		return s.copy(ctx, p, st, args)
	case *plan.Transaction:
		return s.controlTransaction(ctx, st)
	case *plan.CreateRelation:
		return s.create(ctx, p, st, args)
	case *plan.Truncate:
		return s.commandResult(p, s.truncateWithTriggers(ctx, st))
	case *plan.Set:
		return s.commandResult(p, s.set(st))
	case *plan.Show:
		return s.show(st)
	case *plan.Explain:
		return s.explain(ctx, p, st, args)
	case *plan.Prepare:
		return s.commandResult(p, s.prepareNamed(ctx, st, p.statement.Source))
	case *plan.Execute:
		return s.executeNamed(ctx, st, args)
	case *plan.Deallocate:
		return s.commandResult(p, s.deallocate(st))
	case *plan.DeclareCursor:
		return s.commandResult(p, s.declare(ctx, p, st, args))
	case *plan.Fetch:
		return s.fetch(ctx, st)
	case *plan.CloseCursor:
		return s.commandResult(p, s.closeCursor(st))
	case *plan.Refresh:
		return s.commandResult(p, s.refresh(ctx, st.View))
	case *plan.Lock:
		return s.commandResult(p, s.lockTables(ctx, st))
	case *plan.SetConstraints:
		return s.commandResult(p, s.setConstraints(ctx, st))
	case *plan.Discard:
		return s.commandResult(p, s.discard(ctx, st))
	case *plan.Subscription:
		return s.commandResult(p, s.subscription(ctx, st))
	case *plan.RetryRejected:
		return s.retryRejected(ctx, st)
	case *plan.Listen:
		return s.commandResult(p, s.listenTo(ctx, st.Channel, st.Stop))
	case *plan.Notify:
		return s.commandResult(p, s.notify(st.Channel, st.Payload))
	case *plan.Utility:
		// ANALYZE and VACUUM only discard the planner's cached statistics. The other utility statements do nothing.
		if st.Word == "ANALYZE" || st.Word == "VACUUM" {
			s.db.stores.Analyze()
		}
		return command(st.Tag()), nil
	}
	return s.commandResult(p, s.changer.Execute(ctx, p.plan))
}

func (s *Session) commandResult(p *prepared, err error) (*result, error) {
	if err != nil {
		return nil, err
	}
	return command(p.plan.Tag()), nil
}

func (s *Session) discard(ctx context.Context, st *plan.Discard) error {
	if strings.EqualFold(st.What, "temp") {
		return s.discardTemporary(ctx)
	}
	if strings.EqualFold(st.What, "sequences") {
		s.sequenceValues = sequenceValues{}
		return nil
	}
	if strings.EqualFold(st.What, "all") {
		if s.inBlock() {
			return errs.SQL(codes.ActiveSQLTransaction, "DISCARD ALL cannot run inside a transaction block")
		}
		s.sequenceValues = sequenceValues{}
		s.closeCursors(func(*cursor) bool { return true })
		if err := s.setOne(&plan.Set{Name: "session_authorization", Default: true}); err != nil {
			return err
		}
		s.settings.ResetAll()
		s.sessionAdvisory.release()
		s.stopListening()
		clear(s.statements)
		if err := s.dropTemporary(); err != nil {
			return err
		}
	}
	return nil
}

// create runs the CREATE statement of a relation. For CREATE TABLE AS it also inserts the rows of the query.
func (s *frame) create(ctx context.Context, p *prepared, st *plan.CreateRelation, args []row.Value) (*result, error) {
	rel, made, err := s.changer.CreateRelation(ctx, st)
	if err == nil && made && rel.Kind == catalog.MaterializedView {
		s.changer.WarnOfUnboundedState(ctx, st)
	}
	// made is false if the relation existed already, and st.Fill is set for CREATE TABLE AS. As in PostgreSQL, that statement has the tag
	// "SELECT n" only if it runs its query.
	if err != nil || !made || !st.Fill || !st.WithData {
		if st.Fill {
			return command("CREATE TABLE AS"), err
		}
		return command(st.Tag()), err
	}
	w, err := s.writer(rel, s.expression(args))
	if err != nil {
		return nil, err
	}
	n, err := s.fill(ctx, w, p, st.Query, args)
	if err == nil && p.statement != nil { // The tag does not show that the statement is DDL.
		s.audit("CREATE TABLE AS", p.statement)
	}
	return command(fmt.Sprintf("SELECT %d", n)), err
}

func sameColumns(a, b []sql.Column) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		if a[i].Name != b[i].Name || a[i].Type.OID != b[i].Type.OID {
			return false
		}
	}
	return true
}
