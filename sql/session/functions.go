package session

import (
	"context"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/admin"
)

// This file dispatches the built-in SQL functions that need the session or its Database, and implements those that signal other sessions.

// statementContext returns the context of the running statement, or context.Background if none runs.
func (s *Session) statementContext() context.Context {
	s.running.Lock()
	defer s.running.Unlock()
	if s.running.ctx == nil {
		return context.Background()
	}
	return s.running.ctx
}

// isStatementRunning reports whether beginActivity has registered a statement, which the client can then cancel.
func (s *Session) isStatementRunning() bool { return s.statementContext().Done() != nil }

// callBuiltin implements the built-in functions that need the session, by name. ok is false for any other function.
func (s *Session) callBuiltin(function string, args []row.Value) (v row.Value, ok bool, err error) {
	switch function {
	case "pg_trigger_depth":
		return row.NewInt(s.routines.triggerDepth), true, nil
	case "pg_sleep":
		return row.NewText(""), true, s.sleep(args[0].Float())
	case "pg_cancel_backend":
		if err := s.maySignal(args[0].Int(), "cancel", "query", "canceled"); err != nil {
			return row.Null, true, err
		}
		return s.signal(args[0].Int(), errs.SQL(codes.QueryCanceled, "canceling statement due to user request")), true, nil
	case "pg_terminate_backend":
		if err := s.maySignal(args[0].Int(), "terminate", "process", "terminated"); err != nil {
			return row.Null, true, err
		}
		v, err := s.terminate(args)
		return v, true, err
	case "pg_postmaster_start_time", "pg_conf_load_time":
		return row.NewTimestamp(s.db.started.UnixMicro()), true, nil
	case "current_query":
		s.running.Lock()
		defer s.running.Unlock()
		return row.NewText(s.running.activity.Query), true, nil
	case "txid_current":
		return row.NewInt(s.transactionID()), true, s.db.refuseOnStandby("txid_current()")
	case "pg_current_wal_lsn", "pg_last_wal_receive_lsn", "pg_last_wal_replay_lsn", "pg_last_xact_replay_timestamp":
		v, err := s.db.logProgress(function)
		return v, true, err
	case "pg_blocking_pids":
		return s.blockingPIDs(args[0].Int()), true, nil
	case "pg_stat_statements_reset":
		return row.NewText(""), true, s.resetStatistics(args)
	case "pg_notify":
		if args[0].IsNull() {
			args = []row.Value{row.NewText(""), args[1]}
		}
		return row.NewText(""), true, s.notify(args[0].Str(), args[1].Str())
	case "pg_listening_channels":
		return s.listeningChannels(), true, nil
	case "verify_view":
		v, err := s.verifyView(delta.RelationID(args[0].Int()))
		return v, true, err
	case "expect_no_events":
		v, err := s.expectNoEvents(args)
		return v, true, err
	case "verify_subscription":
		v, err := s.verifySubscription(args[0].Str())
		return v, true, err
	case "resync_table":
		return row.NewText(""), true, s.resyncTable(delta.RelationID(args[0].Int()), len(args) < 2 || args[1].Bool())
	case "replay_dead_letters", "discard_dead_letters":
		v, err := s.settleDeadLetters(function, args[0].Str())
		return v, true, err
	case "create_restore_point":
		v, err := s.createRestorePoint(args[0].Str())
		return v, true, err
	case "pg_create_logical_replication_slot":
		v, err := s.createSlotInSQL(args)
		return v, true, err
	case "pg_drop_replication_slot":
		return row.NewText(""), true, s.dropSlot(s.statementContext(), args[0].Str(), false)
	case "pg_export_snapshot":
		id, err := s.reader.ExportSnapshot(s.pid)
		return row.NewText(id), true, err
	}
	if f := admin.Find(function); f != nil {
		v, err := f(s.procedures(), args)
		return v, true, err
	}
	if v, ok, err := s.sequenceFunction(function, args); ok || err != nil {
		return v, ok && !v.IsNull(), err
	}
	if strings.HasPrefix(function, "pg_advisory_") || strings.HasPrefix(function, "pg_try_advisory_") {
		v, err = s.callAdvisory(function, args)
		return v, true, err
	}
	return row.Null, false, nil
}

// maySignal fails unless the session's role may cancel or terminate the session pid. The three strings are words for the error messages, such
// as "cancel", "query" and "canceled".
func (s *Session) maySignal(pid int64, what, whose, done string) error {
	other := s.backend(pid)
	if s.who().Super || other == nil {
		return nil
	}
	role := s.roles().ByOID(other.activity().Role)
	switch {
	case s.who().MaySignal(role) && !s.hasClaims:
		return nil
	case role != nil && role.Superuser:
		return denied("must be a superuser to %s superuser %s", what, whose)
	}
	return denied("must be a member of the role whose %s is being %s or member of pg_signal_backend", whose, done)
}

func (s *Session) backend(pid int64) *Session {
	s.db.mu.Lock()
	defer s.db.mu.Unlock()
	return s.db.mu.sessions[int32(pid)]
}

// terminate implements pg_terminate_backend, which ends a session with its transaction and locks. The function's optional second argument is how
// many milliseconds to wait until the session has ended.
func (s *Session) terminate(args []row.Value) (row.Value, error) {
	reason := errs.SQL(codes.AdminShutdown, "terminating connection due to administrator command")
	pid := args[0].Int()
	other := s.backend(pid)
	if other != nil && other.closeConnection != nil {
		other.closeConnection(reason)
	}
	done := s.signal(pid, reason)
	if len(args) < 2 || args[1].Int() <= 0 || other == nil || other == s {
		return done, nil
	}
	for until := time.Now().Add(time.Duration(args[1].Int()) * time.Millisecond); time.Now().Before(until); {
		if s.backend(pid) == nil {
			return done, nil
		}
		if err := s.sleep(0.01); err != nil {
			return row.Null, err
		}
	}
	s.warn(codes.Warning, "backend with PID %d did not terminate within %d milliseconds", pid, args[1].Int())
	return row.NewBool(false), nil
}

// signal ends the running statement of the session pid with err. If there is no such session, it warns and returns false.
func (s *Session) signal(pid int64, err error) row.Value {
	other := s.backend(pid)
	if other == nil {
		s.warn(codes.Warning, "PID %d is not a PostgreSQL backend process", pid)
		return row.NewBool(false)
	}
	other.interrupt(err)
	return row.NewBool(true)
}
