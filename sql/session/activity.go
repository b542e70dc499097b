package session

import (
	"context"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/pgcatalog"
)

// This file registers the session's running statement, so that pg_stat_activity shows it, and a cancel request or statement_timeout ends it.

// interrupt cancels the running statement, if there is one, with err as the cause.
func (s *Session) interrupt(err error) {
	s.running.Lock()
	defer s.running.Unlock()
	if s.running.cancel != nil {
		s.running.cancel(err)
	}
}

// beginActivity registers a running statement, and returns its context, which Cancel and statement_timeout end. It also shows the statement in
// pg_stat_activity. The caller must call the returned function when the statement ends.
func (s *Session) beginActivity(ctx context.Context, query string) (context.Context, func()) {
	s.timeSpent = 0
	return s.beginActivityWithTimeout(ctx, query, s.parsedSettings().statementTimeout)
}

// resumeActivity registers the last statement again, for work on definitions that is left to the commit, such as a backfill. PostgreSQL does
// such work within the statement, so all of it shares one statement_timeout with that statement.
func (s *Session) resumeActivity(ctx context.Context) (context.Context, func()) {
	timeout := s.parsedSettings().statementTimeout
	if timeout > 0 {
		timeout = max(timeout-s.timeSpent, time.Nanosecond)
	}
	return s.beginActivityWithTimeout(ctx, s.activity().Query, timeout)
}

// beginActivityWithTimeout is beginActivity with an explicit timeout. Zero means no timeout.
func (s *Session) beginActivityWithTimeout(ctx context.Context, query string, timeout time.Duration) (context.Context, func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := func() {}
	if timeout > 0 {
		began := time.Now()
		t := time.AfterFunc(timeout, func() { cancel(errs.SQL(codes.QueryCanceled, "canceling statement due to statement timeout")) })
		stop = func() {
			t.Stop()
			s.timeSpent += time.Since(began)
		}
	}
	s.running.Lock()
	s.running.cancel, s.running.ctx = cancel, ctx
	a := &s.running.activity
	a.Application = s.parsedSettings().application
	a.State, a.Query, a.QueryStarted = "active", query, s.db.o.Clock.Now()
	if s.tx == nil {
		a.TxStarted = a.QueryStarted
	}
	s.running.Unlock()
	s.lockOwner.SetWorking(true)
	return ctx, func() {
		stop()
		s.lockOwner.SetWorking(false)
		s.running.Lock()
		s.running.cancel, s.running.ctx = nil, nil
		switch a := &s.running.activity; {
		case s.failed:
			a.State = "idle in transaction (aborted)"
		case s.inExplicitBlock:
			a.State, a.TxStarted = "idle in transaction", s.txStart
		default:
			a.State, a.TxStarted = "idle", time.Time{}
		}
		s.running.Unlock()
		cancel(nil)
	}
}

func (s *Session) activity() pgcatalog.Activity {
	s.running.Lock()
	defer s.running.Unlock()
	a := s.running.activity
	a.PID, a.Remote, a.Started, a.Database = s.pid, s.remote, s.started, s.database
	if c := s.copyProgress.Load(); c != nil {
		a.Copy = &pgcatalog.Copy{Relation: c.relation, Rows: c.rows.Load(), Bytes: c.bytes.Load()}
	}
	return a
}
