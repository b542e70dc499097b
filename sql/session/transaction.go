package session

import (
	"context"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/admin"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/settings"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file has the state of a session's transaction, and the statements that control it: BEGIN, COMMIT, ROLLBACK, the savepoint statements and
// SET TRANSACTION. Session.commit and Session.endTx (session.go) end a transaction.

// transaction is the state of the session's transaction. The zero value means that no transaction is open.
type transaction struct {
	tx              *txn.Tx
	writes          *write.Transaction // checks the constraints of tx; nil until it is needed
	admin           *admin.Procedures  // nil until an administrative function is called
	inExplicitBlock bool               // set between BEGIN and the end of the transaction
	failed          bool
	readOnly        bool
	// readOnlyAt is the number of savepoints that were open when the transaction became read-only. The read-only mode ends when the innermost of
	// those savepoints is released or rolled back to.
	readOnlyAt int
	// deferrable is the DEFERRABLE mode, which SHOW reports but which has no effect. A read-only transaction never gets a serialization failure,
	// so it need not wait for a safe snapshot.
	deferrable bool
	level      string // the isolation level, as SHOW returns it
	hasQueried bool   // set once a statement has taken a snapshot, which fixes the isolation level
	txStart    time.Time
	txID       int64 // the value of txid_current(); 0 until that is called
	// hasTriedWrites is set once a write or a lock may have seen the newest rows of a table, as an INSERT does that fails on a duplicate key. The
	// session's later reads of materialized views must include those rows, so endTx advances the read position to the end of the log. A commit
	// that appends to the log advances that position itself, and clears the flag.
	hasTriedWrites bool
	mayHaveWritten bool // set once a statement has begun that a read-only transaction would refuse
	// refreshed are the materialized views that the transaction has refreshed after changing their inputs. Its queries run the definitions of
	// these views instead of reading their stored rows. notifiedOfStaleViews is set once the client has been told that a view lacks the
	// transaction's changes.
	refreshed            []delta.RelationID
	notifiedOfStaleViews bool
	used                 []*catalog.Relation // on a follower, the relations that the transaction has locked
	deferred             deferredTriggers
}

// Group implements sql.Session. It notes that the statements up to the next Sync came as one query text, and so form an implicit transaction
// block.
func (s *Session) Group() { s.inMultiStatement = true }

// Pipeline implements sql.Session. It opens the implicit transaction that the statements up to the next Sync share.
func (s *Session) Pipeline() { s.begin() }

// inBlock reports whether the next statement shares its transaction with others: after BEGIN, in a multi-statement text, or in a routine.
func (s *Session) inBlock() bool { return s.inExplicitBlock || s.inMultiStatement || s.inRoutine() }

func (s *Session) hasUncommittedWrites() bool { return s.tx != nil && s.tx.Dirty() }

// begin returns the session's transaction, and starts one with the default modes if none is open.
func (s *Session) begin() *txn.Tx {
	if s.tx == nil {
		s.level = s.parsedSettings().isolation
		s.tx = s.db.o.Sequencer.Begin(isolation(s.level)).WithOwner(s.lockOwner)
		s.tx.Replicated = s.replicates
		s.txStart = s.db.o.Clock.Now()
		s.readOnly, s.deferrable = s.parsedSettings().readOnly, s.parsedSettings().deferrable
		s.settings.Begin()
	}
	return s.tx
}

// transactionID implements txid_current(). The id is the time of the transaction's first call in microseconds, raised if necessary to be unique.
// Ids therefore keep rising across restarts.
func (s *Session) transactionID() int64 {
	for s.txID == 0 {
		last := s.db.lastTxID.Load()
		if next := max(last+1, s.db.o.Clock.Now().UnixMicro()); s.db.lastTxID.CompareAndSwap(last, next) {
			s.txID = next
		}
	}
	return s.txID
}

// startStatement opens the implicit transaction of a multi-statement text. It also notes when a statement takes a snapshot, because the
// isolation level and the read-write mode can no longer be set after that.
func (s *Session) startStatement(st plan.Statement) {
	if s.inMultiStatement {
		s.begin()
	}
	if s.tx != nil && st.TakesSnapshot() {
		s.hasQueried = true
	}
}

func isolation(name string) txn.Isolation {
	switch strings.ToLower(name) {
	case "repeatable read":
		return txn.RepeatableRead
	case "serializable":
		return txn.Serializable
	}
	return txn.ReadCommitted
}

func (s *Session) controlTransaction(ctx context.Context, st *plan.Transaction) (*result, error) {
	switch st.Kind {
	case plan.Begin:
		return command(st.Tag()), s.beginBlock(st)
	case plan.Commit, plan.Rollback:
		return s.endBlock(ctx, st)
	}
	if !s.inExplicitBlock {
		return nil, errs.SQL(codes.NoActiveSQLTransaction, "%s can only be used in transaction blocks", st.Tag())
	}
	return s.savepoint(st)
}

// savepoint implements SAVEPOINT, RELEASE and ROLLBACK TO.
func (s *Session) savepoint(st *plan.Transaction) (*result, error) {
	switch st.Kind {
	case plan.Savepoint:
		s.tx.Savepoint(st.Name)
		s.markEffects(st.Name)
		s.changer.Savepoint(st.Name)
	case plan.ReleaseSavepoint:
		err := s.tx.Release(st.Name)
		s.changer.Release(st.Name)
		s.keepEffects(st.Name)
		return command(st.Tag()), err
	case plan.RollbackTo:
		if err := s.tx.RollbackTo(st.Name); err != nil {
			return nil, err
		}
		s.undoEffects(st.Name)
		s.failed = false
		return command(st.Tag()), s.changer.RollbackTo(st.Name)
	}
	return command(st.Tag()), nil
}

// markEffects, keepEffects and undoEffects are called when a savepoint is created, released and rolled back to. They handle the session's
// state other than rows and definitions: settings, notifications, deferred triggers, advisory locks and cursors.
func (s *Session) markEffects(savepoint string) {
	s.deferred.savepoint(s.tx.Savepoints(), s.writeTx().Timing)
	s.settings.Savepoint(savepoint)
	s.notifyState.savepoint(savepoint)
}

func (s *Session) keepEffects(savepoint string) {
	s.settings.Release(savepoint)
	s.notifyState.release(savepoint)
	s.txAdvisory.keepSavepoints(s.tx.Savepoints())
	// s.tx has released the savepoint already, so its number is one above the count. Its cursors pass to the enclosing savepoint.
	s.endReadOnly(s.tx.Savepoints() + 1)
	for _, c := range s.cursors {
		c.level = min(c.level, s.tx.Savepoints())
	}
}

func (s *Session) undoEffects(savepoint string) {
	s.settings.RollbackTo(savepoint)
	s.notifyState.rollbackTo(savepoint)
	saved := s.deferred.saved[s.tx.Savepoints()]
	s.writeTx().Timing = saved.timing
	s.rewindWrites(saved.events)
	s.txAdvisory.rollbackTo(s.tx.Savepoints())
	s.endReadOnly(s.tx.Savepoints())
	s.closeCursors(func(c *cursor) bool { return !c.held && c.level >= s.tx.Savepoints() })
}

func (s *Session) beginBlock(st *plan.Transaction) error {
	if s.inExplicitBlock {
		s.warn(codes.ActiveSQLTransaction, "there is already a transaction in progress")
	}
	s.begin()
	if err := s.setModes(st); err != nil { // As in PostgreSQL, a failed BEGIN opens no block, so the client need not send ROLLBACK.
		return err
	}
	s.inExplicitBlock = true
	return nil
}

// setModes applies the options of BEGIN to the open transaction.
func (s *Session) setModes(st *plan.Transaction) error {
	if st.Isolation != "" {
		if err := s.setIsolation(st.Isolation); err != nil {
			return err
		}
	}
	if st.SetDeferrable != nil {
		s.deferrable = *st.SetDeferrable
	}
	if st.SetReadOnly != nil {
		return s.setReadOnly(*st.SetReadOnly)
	}
	return nil
}

// endBlock implements COMMIT and ROLLBACK. Outside a transaction block they still end the implicit transaction of the earlier statements in the
// same message, because a client that sees COMMIT succeed may assume that those statements are committed. AND CHAIN begins another transaction
// with the same modes.
func (s *Session) endBlock(ctx context.Context, st *plan.Transaction) (*result, error) {
	if !s.inExplicitBlock {
		if st.Chain {
			return nil, errs.SQL(codes.NoActiveSQLTransaction, "%s AND CHAIN can only be used in transaction blocks", st.Tag())
		}
		s.warn(codes.NoActiveSQLTransaction, "there is no transaction in progress")
	}
	level := s.level
	// A read-only mode that was set after a savepoint ends with that savepoint, so AND CHAIN does not keep it.
	readOnly := s.readOnly && s.readOnlyAt == 0
	deferrable := s.deferrable
	tag := st.Tag()
	if st.Kind == plan.Rollback || s.failed {
		tag = "ROLLBACK"
		s.endTx(false)
	} else {
		s.inExplicitBlock = false
		if err := s.commit(ctx); err != nil {
			return nil, err
		}
	}
	if st.Chain {
		s.begin().Isolation = isolation(level)
		s.inExplicitBlock, s.level, s.readOnly, s.deferrable = true, level, readOnly, deferrable
	}
	return command(tag), nil
}

// transactionMode returns the value of transaction_isolation, transaction_read_only or transaction_deferrable, which belong to the transaction
// instead of the session's settings. It reports false for any other name.
func (s *Session) transactionMode(name string) (string, bool) {
	switch lower(name) {
	case "transaction_isolation":
		if s.tx == nil {
			return s.settings.Get("default_transaction_isolation")
		}
		return s.level, true
	case "transaction_read_only":
		return onOff(s.inReadOnly()), true
	case "transaction_deferrable":
		return onOff(s.deferrable || s.tx == nil && s.parsedSettings().deferrable), true
	}
	return "", false
}

func onOff(on bool) string {
	if on {
		return "on"
	}
	return "off"
}

// setMode applies a SET or RESET of transaction_isolation, transaction_read_only or transaction_deferrable to the open transaction.
func (s *Session) setMode(st *plan.Set) (err error) {
	name, value := lower(st.Name), st.Value
	if st.Default {
		value = s.settings.Value("default_" + name)
	}
	if value, err = settings.Lookup(name).Parse(value); err != nil {
		return err
	}
	switch {
	case name == "transaction_isolation":
		return s.setIsolation(value)
	case name == "transaction_deferrable":
		s.deferrable = value == "on"
		return nil
	case st.Default && s.db.o.Standby: // A follower refuses read-write mode, but RESET transaction_read_only must not fail there.
		return nil
	}
	return s.setReadOnly(value == "on")
}

func (s *Session) setIsolation(level string) error {
	if err := s.checkIsolation(level); err != nil {
		return err
	}
	if level != s.level {
		if s.hasQueried {
			return errs.SQL(codes.ActiveSQLTransaction, "SET TRANSACTION ISOLATION LEVEL must be called before any query")
		}
		if s.tx.HasSavepoint() {
			return errs.SQL(codes.ActiveSQLTransaction, "SET TRANSACTION ISOLATION LEVEL must not be called in a subtransaction")
		}
	}
	s.tx.Isolation, s.level = isolation(level), level
	return nil
}

func (s *Session) setReadOnly(on bool) error {
	if s.db.o.Standby && !on {
		return s.db.needsLeader(codes.FeatureNotSupported, "cannot set transaction read-write mode during recovery")
	}
	if s.readOnly && !on {
		if s.tx.HasSavepoint() {
			return errs.SQL(codes.ActiveSQLTransaction, "cannot set transaction read-write mode inside a read-only transaction")
		}
		if s.hasQueried {
			return errs.SQL(codes.ActiveSQLTransaction, "transaction read-write mode must be set before any query")
		}
	}
	if on && !s.readOnly {
		s.readOnlyAt = s.tx.Savepoints()
	}
	s.readOnly = on
	return nil
}

// endReadOnly is called when the nth savepoint is released or rolled back to. It ends the read-only mode if that was set after this savepoint.
func (s *Session) endReadOnly(n int) {
	if s.readOnlyAt >= n {
		s.readOnly, s.readOnlyAt = false, 0
	}
}

// inReadOnly reports whether the next statement runs in read-only mode. That is always so on a follower and with miracledb.as_of. If no
// transaction is open, default_transaction_read_only decides.
func (s *Session) inReadOnly() bool {
	if s.db.o.Standby || s.inPast() {
		return true
	}
	if s.tx == nil {
		return s.parsedSettings().readOnly
	}
	return s.readOnly
}

// refuseWrite is the error of a write in a read-only transaction.
func (s *Session) refuseWrite(what string) error {
	err := errs.SQL(codes.ReadOnlySQLTransaction, "cannot execute %s in a read-only transaction", what)
	if s.inPast() {
		return err.WithHint("The session reads the past: RESET miracledb.as_of.")
	}
	if s.db.o.Standby {
		return s.db.needsLeader(err.State, err.Message)
	}
	return err
}

var (
	errIdleInTx = errs.SQL("25P03", "terminating connection due to idle-in-transaction timeout")
	errIdle     = errs.SQL("57P05", "terminating connection due to idle-session timeout")
)

// Patience implements sql.Session. It returns how long the client may stay idle, or zero for no limit, and the error with which the connection
// is then closed.
func (s *Session) Patience() (time.Duration, error) {
	if s.inExplicitBlock {
		return s.parsedSettings().idleInTxTimeout, errIdleInTx
	}
	return s.parsedSettings().idleTimeout, errIdle
}
