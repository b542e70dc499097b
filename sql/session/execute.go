package session

import (
	"context"
	"fmt"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/plan"
)

// Execute runs a prepared statement: see sql.Session.
func (s *Session) Execute(ctx context.Context, p sql.Prepared, args []row.Value) (sql.Result, error) {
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
	// A plan is as old as its catalog: DDL since then makes it anew, with the result it had promised.
	if pr.stale(s) {
		fresh, err := s.prepare(ctx, pr.statement, pr.params)
		if err != nil {
			s.fail()
			return nil, err
		}
		if !sameColumns(fresh.columns, pr.columns) {
			s.fail()
			return nil, errs.SQL(codes.FeatureNotSupported, "cached plan must not change result type")
		}
		pr = fresh
	}
	if s.tx != nil {
		if err := s.tx.Fits(pr.catalog); err != nil {
			s.fail()
			return nil, err
		}
	}
	s.startStatement(pr.plan)
	ctx, done := s.watch(ctx, pr.statement.Text())
	s.with = with{}
	r, err := s.executeCurrent(ctx, pr, args)
	if err == nil && s.with.modifies {
		if err = s.written().StatementSince(s.with.before).End(ctx); err != nil {
			_ = r.Close()
		}
	}
	if err != nil {
		err = s.reason(ctx, err)
		done()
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
	}
	if r.rows == nil && r.copy == nil {
		r.end(nil)
		s.audit(r.tag, pr.statement.Text())
		return r, nil
	}
	r.rows = &watched{rows: r.rows, s: s, ctx: ctx}
	return r, nil
}

// watched gives a statement's rows under the statement's own context, so that Cancel and statement_timeout reach it.
type watched struct {
	rows batches
	s    *Session
	ctx  context.Context
}

func (w *watched) Next(context.Context) ([]row.Row, error) {
	if w.rows == nil {
		return nil, errs.New(errs.Internal, "a COPY has no rows to read")
	}
	b, err := w.rows.Next(w.ctx)
	return b, w.s.reason(w.ctx, err)
}

func (w *watched) Close() error {
	if w.rows == nil {
		return nil
	}
	return w.rows.Close()
}

// reason replaces the error of a statement whose context ended by why it did: a cancel, a timeout.
func (s *Session) reason(ctx context.Context, err error) error {
	if err == nil {
		return nil
	}
	err = s.conceal(err)
	if ctx.Err() != nil {
		if cause := context.Cause(ctx); cause != nil && errs.KindOf(cause) != errs.Internal {
			return cause
		}
		return errs.SQL(codes.QueryCanceled, "canceling statement due to user request")
	}
	return err
}

// tidy: long: one line per kind of statement; splitting the table would hide it.
func (s *Session) execute(ctx context.Context, p *prepared, args []row.Value) (*result, error) {
	if err := s.allowed(p.plan); err != nil {
		return nil, err
	}
	if s.inReadOnly() && !p.plan.ReadOnly() {
		return nil, s.refuseWrite(plan.WriteName(p.plan))
	}
	switch st := p.plan.(type) {
	case *plan.Select:
		return s.query(ctx, p, args)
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
		return s.transaction(ctx, st)
	case *plan.CreateRelation:
		return s.create(ctx, p, st, args)
	case *plan.CreateIndex:
		return s.done(p, s.createIndex(ctx, st))
	case *plan.Drop:
		return s.done(p, s.drop(ctx, st))
	case *plan.Alter:
		return s.done(p, s.alter(ctx, st))
	case *plan.CreateType:
		return s.done(p, s.createType(ctx, st))
	case *plan.AlterType:
		return s.done(p, s.alterType(ctx, st))
	case *plan.CreateSequence:
		return s.done(p, s.createSequence(ctx, st))
	case *plan.AlterSequence:
		return s.done(p, s.alterSequence(ctx, st))
	case *plan.DefinePublication:
		return s.done(p, s.definePublication(ctx, st))
	case *plan.DropPublication:
		return s.done(p, s.dropPublications(ctx, st))
	case *plan.CreateSchema:
		return s.done(p, s.createSchema(ctx, st))
	case *plan.Comment:
		return s.done(p, s.comment(ctx, st))
	case *plan.Truncate:
		return s.done(p, s.truncate(ctx, st, args))
	case *plan.Set:
		return s.done(p, s.set(st))
	case *plan.Show:
		return s.show(st)
	case *plan.Explain:
		return s.explain(ctx, p, st, args)
	case *plan.Prepare:
		return s.done(p, s.prepareNamed(ctx, st))
	case *plan.Execute:
		return s.executeNamed(ctx, st, args)
	case *plan.Deallocate:
		return s.done(p, s.deallocate(st))
	case *plan.DeclareCursor:
		return s.done(p, s.declare(ctx, st, args))
	case *plan.Fetch:
		return s.fetch(ctx, st)
	case *plan.CloseCursor:
		return s.done(p, s.closeCursor(st))
	case *plan.Refresh:
		// A view follows by itself: refreshed means that it has seen everything acknowledged until now.
		s.seen = s.db.o.Log.End()
		return s.done(p, s.awaitVersion(ctx))
	case *plan.Lock:
		return s.done(p, s.lockTables(ctx, st))
	case *plan.SetConstraints:
		return s.done(p, s.setConstraints(ctx, st))
	case *plan.Discard:
		return s.done(p, s.discard(ctx, st))
	case *plan.SetPolicy:
		return s.done(p, s.setPolicy(ctx, st))
	case *plan.CreateRole:
		return s.done(p, s.createRole(ctx, st))
	case *plan.AlterRole:
		return s.done(p, s.alterRole(ctx, st))
	case *plan.DropRole:
		return s.done(p, s.dropRoles(ctx, st))
	case *plan.GrantRole:
		return s.done(p, s.grantRole(ctx, st))
	case *plan.Grant:
		return s.done(p, s.grant(ctx, st))
	case *plan.SetOwner:
		return s.done(p, s.setOwner(ctx, st))
	case *plan.ReassignOwned:
		return s.done(p, s.reassign(ctx, st))
	case *plan.DropOwned:
		return s.done(p, s.dropOwned(ctx, st))
	case *plan.Database:
		return s.done(p, s.databases(ctx, st))
	case *plan.Subscription:
		return s.done(p, s.subscription(ctx, st))
	case *plan.RetryRejected:
		return s.retryRejected(ctx, st)
	case *plan.Listen:
		return s.done(p, s.listenTo(ctx, st.Channel, st.Stop))
	case *plan.Notify:
		return s.done(p, s.notify(st.Channel, st.Payload))
	case *plan.Utility:
		return command(st.Tag()), nil
	}
	return nil, errs.SQL(codes.FeatureNotSupported, "%s is not supported", p.plan.Tag())
}

func (s *Session) done(p *prepared, err error) (*result, error) {
	if err != nil {
		return nil, err
	}
	return command(p.plan.Tag()), nil
}

func (s *Session) discard(ctx context.Context, st *plan.Discard) error {
	if strings.EqualFold(st.What, "temp") {
		return s.discardTemporary(ctx)
	}
	if strings.EqualFold(st.What, "all") || strings.EqualFold(st.What, "sequences") {
		s.drawn = drawn{}
	}
	if strings.EqualFold(st.What, "sequences") {
		return nil
	}
	if strings.EqualFold(st.What, "all") {
		if s.inBlock() {
			return errs.SQL(codes.ActiveSQLTransaction, "DISCARD ALL cannot run inside a transaction block")
		}
		s.closeCursors(func(*cursor) bool { return true })
		if err := s.setOne(&plan.Set{Name: "session_authorization", Default: true}); err != nil {
			return err
		}
		s.settings.ResetAll()
		s.advisoryOwn.release()
		s.stopListening()
		clear(s.statements)
		if err := s.dropTemporary(); err != nil {
			return err
		}
	}
	return nil
}

func (s *Session) create(ctx context.Context, p *prepared, st *plan.CreateRelation, args []row.Value) (*result, error) {
	rel, made, err := s.createRelation(ctx, st)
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
