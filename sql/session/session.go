package session

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/pgcatalog"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/sql/schemachange"
	"github.com/miracledb/miracledb/sql/settings"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// Session is the state of one client's connection, and implements sql.Session. Its fields belong to the goroutine that runs its statements.
// Other goroutines cancel a statement and read pg_stat_activity through running, which has a mutex.
type Session struct {
	// hasSlots is set once the session has created a replication slot.
	hasSlots bool
	// replicates is set for the session through which a logical replication subscription (CREATE SUBSCRIPTION) writes its rows. See Replica.
	replicates bool
	// starting is set for the server's own sessions during startup. Their commits skip the backfill of materialized views, because the stores
	// cannot be queried yet, and a failing view must not stop the startup.
	starting bool
	// hasClaims is set if the user has logged in with a JWT of an identity provider. claims.go restricts what such a session may do.
	hasClaims bool

	db              *Database
	database        delta.RelationID
	pid             int32
	secret          uint32
	identity        identity
	remote          string
	accessMode      sql.Mode // limits what any statement of the session may do
	started         time.Time
	settings        *settings.Session
	cachedSettings  cachedSettings
	notices         []sql.Notice
	closeConnection func(error)  // closes the client's connection; nil if there is none
	onWait          func() error // onWait is called when a statement waits for further rows of changes(), or for a view. It may be nil.
	// mark is sql.Options.Mark. appended has the rows of the running INSERT, if it writes the records of an Append.
	mark         func() (log.PartitionBatch, error)
	isMarkStored bool
	appended     *appendedRun
	// fetching is set while a FETCH reads a cursor over changes().
	fetching bool

	// reader runs the session's queries, and changer runs its DDL statements.
	reader  *route.Reader
	changer *schemachange.Changer
	// writeSettings has the callbacks through which sql/write reaches the session. It is built at the first write, and all later transactions
	// of the session reuse it.
	writeSettings write.Settings

	transaction
	inMultiStatement bool // set while the statements of one multi-statement query text run; Sync clears it
	notifyState      notifyState
	temporaries      temporaries
	routines         routines

	// sessionAdvisory and txAdvisory are the advisory locks of the session and of its transaction.
	sessionAdvisory, txAdvisory advisoryLocks
	// lockOwner identifies the session in lock waits and deadlock detection. It owns the locks of the transaction, and the advisory locks.
	lockOwner *txn.LockOwner

	statements     map[string]namedStatement
	preparations   int // counts the statements that were prepared, and the DEALLOCATEs; no rollback undoes those
	cursors        map[string]*cursor
	sequenceValues sequenceValues

	// timeSpent is how much of its statement_timeout the last statement has used.
	timeSpent    time.Duration
	copyProgress atomic.Pointer[copyProgress] // the running COPY FROM, or nil
	running      struct {
		sync.Mutex
		cancel context.CancelCauseFunc
		ctx    context.Context // nil while no statement runs
		// activity is the session's row in pg_stat_activity. It is a copy, because other goroutines must not read the session's own fields.
		activity pgcatalog.Activity
	}
}

var _ sql.Session = (*Session)(nil)

// Key returns the process id and the secret with which a cancel request names this session.
func (s *Session) Key() (int32, uint32) { return s.pid, s.secret }

// Parse splits a text into its statements.
func (s *Session) Parse(text string) ([]sql.Statement, error) {
	list, err := s.db.parse(text)
	if err != nil {
		s.db.o.Meter.Failed(err)
		return nil, err
	}
	out := make([]sql.Statement, len(list))
	for i, st := range list {
		out[i] = st
	}
	return out, nil
}

// Status returns the transaction state for ReadyForQuery.
func (s *Session) Status() sql.TxStatus {
	switch {
	case !s.inExplicitBlock:
		return sql.Idle
	case s.failed:
		return sql.FailedTx
	}
	return sql.InTx
}

// Notices returns the notices raised since the last call.
func (s *Session) Notices() []sql.Notice {
	n := s.notices
	s.notices, s.routines.noticeBytes = nil, 0
	return slices.DeleteFunc(n, func(n sql.Notice) bool {
		switch s.settings.Value("client_min_messages") {
		case "error":
			return n.Severity != "INFO" // As in PostgreSQL, INFO is always sent.
		case "warning":
			return n.Severity == "NOTICE"
		}
		return false
	})
}

func (s *Session) notice(state codes.Code, format string, args ...any) {
	e := errs.SQL(state, format, args...)
	s.notices = append(s.notices, sql.Notice{Severity: "NOTICE", State: string(state), Message: e.Message})
}

func (s *Session) warn(state codes.Code, format string, args ...any) {
	s.notice(state, format, args...)
	s.notices[len(s.notices)-1].Severity = "WARNING"
}

// Location is the session's time zone.
func (s *Session) Location() *time.Location { return s.parsedSettings().Settings.Zone }

// cachedSettings caches the settings that every statement needs, in parsed form. The cache is valid while generation equals
// settings.Session.Generation, which changes whenever a setting does.
type cachedSettings struct {
	generation int
	route.Modes
	// readOnly and deferrable are the default modes of transactions.
	readOnly, deferrable bool
	// literals joins the settings that affect how literals are parsed: TimeZone, DateStyle and IntervalStyle. A cached plan that depends on
	// them is reused only if it was made with the same value.
	literals string
	// slowThreshold is log_min_duration_statement. If it is negative, nothing is logged.
	slowThreshold time.Duration
	// A timeout of 0 is disabled.
	statementTimeout, lockTimeout, idleTimeout, idleInTxTimeout time.Duration
	application, isolation                                      string
}

// parsedSettings returns the cached settings, and computes them again if a setting has changed.
func (s *Session) parsedSettings() *cachedSettings {
	if g := s.settings.Generation(); s.cachedSettings.Settings.Zone == nil || s.cachedSettings.generation != g {
		loc, err := expr.Zone(s.settings.Value("timezone"))
		if err != nil {
			loc = time.UTC
		}
		s.cachedSettings = cachedSettings{generation: g}
		dates, style := s.settings.Style()
		s.cachedSettings.Settings = expr.Settings{Zone: loc, Dates: dates, Style: style}
		s.cachedSettings.AsOf = s.settings.Value("miracledb.as_of")
		s.cachedSettings.Route = s.settings.Value("miracledb.route")
		s.cachedSettings.Latest = s.settings.Value("miracledb.read") == "latest"
		s.cachedSettings.Stale = s.settings.Value("miracledb.read") == "stale"
		s.cachedSettings.Replicates = s.replicates
		s.cachedSettings.readOnly = s.settings.Value("default_transaction_read_only") == "on"
		s.cachedSettings.slowThreshold = s.settings.Milliseconds("log_min_duration_statement")
		s.cachedSettings.statementTimeout = s.settings.Milliseconds("statement_timeout")
		s.cachedSettings.lockTimeout = s.settings.Milliseconds("lock_timeout")
		s.cachedSettings.idleTimeout = s.settings.Milliseconds("idle_session_timeout")
		s.cachedSettings.idleInTxTimeout = s.settings.Milliseconds("idle_in_transaction_session_timeout")
		s.cachedSettings.application = s.settings.Value("application_name")
		s.cachedSettings.isolation = s.settings.Value("default_transaction_isolation")
		s.cachedSettings.deferrable = s.settings.Value("default_transaction_deferrable") == "on"
		s.cachedSettings.literals = loc.String() + "," + s.settings.Value("datestyle") + "," + s.settings.Value("intervalstyle") +
			"," + s.settings.Value("bytea_output") + "," + s.settings.Value("extra_float_digits")
		if kB, err := strconv.ParseInt(s.settings.Value("temp_file_limit"), 10, 64); err == nil && kB >= 0 {
			s.cachedSettings.TempFileLimit = max(limit.Bytes(kB)*limit.KiB, 1)
		}
	}
	return &s.cachedSettings
}

// Close ends the session. It rolls back the open transaction, and releases the session's cursors, locks and temporary objects.
func (s *Session) Close() error {
	s.interrupt(errs.SQL(codes.AdminShutdown, "the connection was closed"))
	s.endTx(false)
	s.closeCursors(func(*cursor) bool { return true })
	s.sessionAdvisory.release()
	s.stopListening()
	if s.hasSlots {
		s.reader.EndExports()
		s.db.o.Slots.EndSession(s.pid)
	}
	s.db.forget(s)
	return s.dropTemporary()
}

// snapshot returns the catalog that the next statement sees. That is the catalog with the transaction's uncommitted DDL, if there is any. A
// session that is fixed to one state of the database (route.Reader.Fix) sees the catalog of that state. Any other session sees the newest
// committed catalog with its own temporary objects.
func (s *Session) snapshot() *catalog.Snapshot {
	if own := s.changer.Catalog(); own != nil {
		return own
	}
	if v := s.reader.Fixed(); v != nil {
		return v.Value.Catalog.In(s.database)
	}
	return s.temporaries.overlay(s.db.o.Catalog.Current().In(s.database))
}

// Sync commits the implicit transaction, as the Sync message of PostgreSQL's protocol does. An explicit transaction block stays open.
func (s *Session) Sync(ctx context.Context) error {
	s.inMultiStatement = false
	switch {
	case s.inExplicitBlock:
		return nil
	case s.tx == nil:
		s.txID = 0
		s.txAdvisory.release()
		return nil
	}
	began := time.Now()
	err := s.commit(ctx)
	took := time.Since(began)
	s.db.o.Meter.Committed(took)
	if s.isSlow(took) {
		s.logSlow(took, 0, "COMMIT", err)
	}
	if err != nil {
		s.db.o.Meter.Failed(err)
	}
	return err
}

// commit ends the transaction. A failed transaction, or one of a read-only or dry-run session, is rolled back, and that is not an error.
// Otherwise a nil error means that the writes are durable, and that this session's later statements see them.
//
// It runs the deferred triggers and constraint checks, computes new materialized views and indexes, commits changes of roles, and appends the
// transaction to the log. Temporary tables and notifications take effect only after that append. Finally it waits until the new relations can
// be used. A dry run stops after the checks.
func (s *Session) commit(ctx context.Context) error {
	tx := s.tx
	if tx == nil || s.failed {
		s.endTx(false)
		return nil
	}
	s.lockOwner.SetWorking(true)
	if err := s.runDeferredChecks(ctx); err != nil {
		s.endTx(false)
		return err
	}
	if s.accessMode != sql.ReadsWrites {
		s.endTx(false)
		return nil
	}
	if err := s.completeChanges(ctx); err != nil {
		s.endTx(false)
		return err
	}
	temporary := s.takeTemporary()
	if err := s.checkTemporaryRoom(temporary); err != nil {
		s.endTx(false)
		return err
	}
	defined := tx.Records()
	awaited := slices.DeleteFunc(slices.Clone(defined), s.onlyGrantsOrComments)
	filled, err := s.backfill(ctx)
	defer filled.Release()
	var staged schemachange.Staged
	if err == nil && len(defined) > 0 {
		staged, err = s.stage(ctx, defined)
		defer staged.Release()
	}
	if err != nil {
		s.endTx(false)
		return err
	}
	// An implicit commit runs after its statement has ended. If it may wait, it is registered as a running statement again, so that the
	// client can cancel it. The append gets a whole statement_timeout, because interrupting it may leave its outcome unknown.
	watched := ctx
	if s.commitNeedsActivity(tx) {
		var done func()
		watched, done = s.beginActivityWithTimeout(ctx, s.activity().Query, s.parsedSettings().statementTimeout)
		defer done()
	}
	if s.mayHaveWritten && (!tx.Dirty() || s.changer.Roles() != nil) && !s.db.o.Standby {
		if err := s.storeMark(watched); err != nil {
			s.endTx(false)
			return s.clientError(watched, err)
		}
	}
	roles, err := s.commitRoles(watched)
	if err != nil {
		s.endTx(false)
		return cmp.Or(asLeaderChangeError(err), err)
	}
	pos, err := s.append(watched)
	if s.changer.Roles() != nil && asLeaderChangeError(err) != nil {
		err = partialCommitError()
	}
	err = s.clientError(watched, err)
	if err != nil && !errs.Is(err, errs.Unknown) { // If the outcome is unknown, the commit may still take effect, so its changes of roles must stay.
		roles.Undo(watched)
	} else if !pos.IsZero() {
		roles.Postdate(watched)
	}
	if err == nil {
		s.hasTriedWrites = s.hasTriedWrites && pos.IsZero() // A commit with a Position advances the read position below, so endTx need not.
		err = s.keepTemporary(temporary)
		s.runNotifyCommands()
	}
	s.endTx(err == nil)
	if err != nil {
		return err
	}
	s.reader.AdvanceReadPosition(pos)
	if len(staged.Indexes) > 0 {
		_ = s.db.o.WaitApplied(ctx, pos) // If the wait fails, the applier fills the indexes itself.
	}
	if s.starting { // The views that an upgrade corrects are computed while the server serves.
		awaited = slices.DeleteFunc(awaited, definesView)
	}
	if len(awaited) > 0 && !s.isStatementRunning() {
		var done func()
		watched, done = s.resumeActivity(ctx)
		defer done()
	}
	defer s.awaitStages(watched, defined, pos)
	return s.awaitDefined(watched, awaited, pos)
}

// commitNeedsActivity reports whether a commit must be registered as a running statement (beginActivity), so that the client can cancel it.
// That is the case for a large commit, and for a commit that may wait while no statement is registered.
func (s *Session) commitNeedsActivity(tx *txn.Tx) bool {
	if tx.Large() {
		return true
	}
	mayWait := tx.MayWait() || s.changer.Roles() != nil
	return mayWait && !s.isStatementRunning()
}

// runDeferredChecks runs the deferred triggers and checks the deferred constraints, before a commit.
func (s *Session) runDeferredChecks(ctx context.Context) error {
	if s.writes == nil {
		return nil
	}
	if err := s.fireDeferred(ctx, true); err != nil {
		return err
	}
	if err := s.writes.End(ctx); err != nil {
		return err
	}
	return s.admin.CheckUndone(ctx)
}

// completeChanges does the work that a transaction's statements have postponed until its commit. For example, it reads the cursors WITH HOLD
// to their ends, deletes the rows of truncated tables, and runs the last checks of the DDL.
func (s *Session) completeChanges(ctx context.Context) error {
	if len(s.cursors) > 0 {
		if err := s.holdCursors(ctx); err != nil {
			return err
		}
	}
	if err := s.deleteTruncated(ctx); err != nil {
		return err
	}
	s.lockOwner.SetWorking(true) // deleteTruncated may have marked the session as idle, but the commit continues.
	if err := s.checkMailboxes(); err != nil {
		return err
	}
	if err := s.changer.CheckNamedColumns(); err != nil {
		return err
	}
	if err := s.followNewLabels(ctx); err != nil {
		return err
	}
	if err := s.changer.CheckHistories(ctx); err != nil {
		return err
	}
	if err := s.changer.RenewAppendOnly(ctx); err != nil {
		return err
	}
	if err := s.changer.BeginMembers(ctx); err != nil {
		return err
	}
	return s.changer.WriteRenamed(ctx)
}

// append writes the transaction to the log.
func (s *Session) append(ctx context.Context) (log.Position, error) {
	s.changer.GuardNames()
	if s.tx.UsesReserve() && s.db.o.Disk != nil {
		s.db.o.Disk.Release()
	}
	s.tx.Mark = s.mark
	return s.tx.Commit(ctx, s.txStart)
}

// endTx ends the transaction in the session, and rolls it back unless it has committed. Only cursors WITH HOLD stay open.
func (s *Session) endTx(committed bool) {
	if s.tx != nil && !committed {
		s.tx.Rollback()
	}
	// A write that has appended nothing may still have seen the newest rows, as a retried INSERT does that fails on a duplicate key. The client
	// expects to find those rows in materialized views too, so its later reads must wait for the current end of the log.
	if s.hasTriedWrites {
		s.reader.AdvanceReadPosition(s.db.o.Log.End())
	}
	s.transaction = transaction{}
	s.changer.EndTransaction()
	s.reader.EndTransaction()
	s.notifyState.pending, s.notifyState.savepoints, s.notifyState.notified = nil, nil, nil
	s.settings.End(committed)
	for _, c := range s.cursors {
		if committed && c.st.Hold {
			c.held = true
		}
	}
	s.closeCursors(func(c *cursor) bool { return !c.held })
	s.txAdvisory.release()
}

// fail records that a statement has failed. An implicit transaction is rolled back. An explicit block stays open and refuses further
// statements, and keeps only the locks from before its last savepoint.
func (s *Session) fail() {
	if !s.inExplicitBlock {
		s.endTx(false)
		return
	}
	s.failed = true
	if s.tx.HasSavepoint() {
		s.tx.ReleaseSinceSavepoint()
		s.txAdvisory.rollbackTo(s.tx.Savepoints())
	} else {
		s.tx.Rollback()
		s.txAdvisory.release()
	}
}

// Fail implements sql.Session. It fails the transaction after an error that may have come from the protocol instead of a statement.
func (s *Session) Fail() {
	if !s.failed {
		s.fail()
	}
}

// Savepoints implements sql.Session. It returns the number of savepoints in the open transaction.
func (s *Session) Savepoints() int {
	if s.tx == nil {
		return 0
	}
	return s.tx.Savepoints()
}

func lower(name string) string { return strings.ToLower(name) }

// expression returns a context for evaluating expressions in this session, with args as the values of their parameters.
func (s *Session) expression(args []row.Value) *expr.Ctx {
	return s.expressionIn(args, &environment{s: s})
}

func (s *Session) expressionIn(args []row.Value, env *environment) *expr.Ctx {
	now := s.txStart
	if now.IsZero() || s.tx == nil {
		now = s.db.o.Clock.Now()
	}
	c := s.parsedSettings().Settings.At(now)
	c.Params, c.Env = args, env
	c.StatementTime, c.Clock = s.statementTime(), s.db.o.Clock.Now
	if pool := s.db.o.Memory; pool != nil {
		c.MaxValue = pool.MaxValue
	}
	return c
}
