package session

import (
	"context"
	"encoding/binary"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/txn"
)

// This file implements PostgreSQL's advisory locks (pg_advisory_lock and the related functions) with the lock table of sql/txn, and pg_sleep.

// advisoryKey identifies an advisory lock by one 64-bit number or by two 32-bit numbers. As in PostgreSQL, the two forms never conflict,
// and neither do the locks of two databases.
type advisoryKey struct {
	database delta.RelationID
	n        int64
	numbers  byte // how many numbers the key was given as: 1 or 2
}

func (k advisoryKey) resource() txn.Resource {
	b := binary.BigEndian.AppendUint64(nil, uint64(k.n))
	b = binary.BigEndian.AppendUint32(append(b, k.numbers), uint32(k.database))
	return txn.Resource{ID: txn.AdvisorySpace, Key: string(b)}
}

// advisoryLocks are either the session-level or the transaction-level advisory locks of a session. A separate txn.Tx, which writes nothing,
// holds them. The session's real transaction cannot hold them, because its commit releases its locks before a waiting session could see its
// changes.
type advisoryLocks struct {
	holder *txn.Tx // nil until the first lock
	// held counts how often each lock has been acquired in each mode. As in PostgreSQL, a lock must be unlocked the same number of times.
	held map[advisoryHold]int
	// inSavepoints are the transaction-level locks that were acquired while a savepoint was open, oldest first. A rollback to that savepoint
	// releases them.
	inSavepoints []savepointHold
}

type savepointHold struct {
	advisoryHold
	savepoints int // the number of savepoints when the lock was taken
}

type advisoryHold struct {
	key  advisoryKey
	mode txn.Mode
}

// take acquires a lock, or increments its count if it is held already. It fails with 40P01 on a deadlock, with 55P03 on a timeout, or with the
// error that has canceled the statement.
func (l *advisoryLocks) take(ctx context.Context, s *Session, h advisoryHold, timeout time.Duration) error {
	if l.holder == nil {
		l.holder, l.held = s.db.o.Sequencer.Begin(txn.ReadCommitted).WithOwner(s.lockOwner), map[advisoryHold]int{}
	}
	if l.held[h] == 0 {
		if err := l.holder.LockKey(ctx, h.key.resource(), h.mode, timeout); err != nil {
			return err
		}
	}
	l.held[h]++
	// The session must see what the lock's previous holder has committed, also in a query that reads a materialized view.
	s.reader.AdvanceReadPosition(s.db.o.Log.End())
	// notifyState has an entry for each open savepoint of the transaction, so its length serves as their count.
	if l == &s.txAdvisory && len(s.notifyState.savepoints) > 0 {
		l.inSavepoints = append(l.inSavepoints, savepointHold{h, len(s.notifyState.savepoints)})
	}
	return nil
}

// unlock releases a lock once, and reports false if it was not held.
func (l *advisoryLocks) unlock(h advisoryHold) bool {
	if l.held[h] == 0 {
		return false
	}
	l.held[h]--
	if l.held[h] == 0 {
		delete(l.held, h)
		l.holder.Unlock(h.key.resource(), h.mode)
	}
	return true
}

// rollbackTo releases the locks that were taken after the nth savepoint.
func (l *advisoryLocks) rollbackTo(n int) {
	for last := len(l.inSavepoints) - 1; last >= 0 && l.inSavepoints[last].savepoints >= n; last-- {
		l.unlock(l.inSavepoints[last].advisoryHold)
		l.inSavepoints = l.inSavepoints[:last]
	}
}

// restore undoes what a statement has done to the advisory locks, before that statement is run again. earlier is a copy of l.held from before
// the statement. restore does not wait, so a released lock that another session has taken meanwhile stays lost.
func (l *advisoryLocks) restore(ctx context.Context, s *Session, earlier map[advisoryHold]int) {
	for h, count := range l.held {
		for range count - earlier[h] {
			l.unlock(h)
		}
	}
	for h, count := range earlier {
		for range count - l.held[h] {
			_ = l.take(ctx, s, h, noWait)
		}
	}
}

// keepSavepoints is called after RELEASE SAVEPOINT has left n savepoints. It moves the locks of the released savepoints to savepoint n.
func (l *advisoryLocks) keepSavepoints(n int) {
	for i := len(l.inSavepoints) - 1; i >= 0 && l.inSavepoints[i].savepoints > n; i-- {
		l.inSavepoints[i].savepoints = n
	}
}

// release releases all locks.
func (l *advisoryLocks) release() {
	if l.holder != nil {
		l.holder.Rollback()
		*l = advisoryLocks{}
	}
}

// callAdvisory implements pg_advisory_lock and the related functions, chosen by name.
func (s *Session) callAdvisory(function string, args []row.Value) (row.Value, error) {
	if function == "pg_advisory_unlock_all" {
		s.sessionAdvisory.release()
		return row.NewText(""), nil
	}
	h := advisoryHold{key: advisoryKey{database: s.database, n: args[0].Int(), numbers: byte(len(args))}, mode: txn.Exclusive}
	if len(args) == 2 {
		h.key.n = args[0].Int()<<32 | args[1].Int()&0xFFFFFFFF
	}
	// As in PostgreSQL, "_shared" in the name means a shared lock, "_xact_" a transaction-level lock, and "pg_try_" a call that does not wait.
	if strings.HasSuffix(function, "_shared") {
		h.mode = txn.Share
	}
	locks := &s.sessionAdvisory
	if strings.Contains(function, "_xact_") {
		locks = &s.txAdvisory
	}
	switch {
	case strings.HasPrefix(function, "pg_advisory_unlock"):
		ok := locks.unlock(h)
		if !ok {
			s.warn(codes.Warning, "you don't own a lock of type %s", h.mode)
		}
		return row.NewBool(ok), nil
	case s.db.o.Standby: // Locks are local to a node, so a lock on a follower would not exclude sessions on other nodes.
		return row.Null, s.db.refuseOnStandby(function + "()")
	case strings.HasPrefix(function, "pg_try_"):
		err := locks.take(s.statementContext(), s, h, noWait)
		if err == txn.ErrLocked {
			return row.NewBool(false), nil
		}
		return row.NewBool(err == nil), err
	}
	return row.NewText(""), locks.take(s.statementContext(), s, h, s.lockTimeout())
}

// sleep implements pg_sleep. It ends early if the statement is canceled.
func (s *Session) sleep(seconds float64) error {
	ctx := s.statementContext()
	// The limit of 1e9 seconds keeps the Duration from overflowing.
	t := time.NewTimer(time.Duration(min(max(seconds, 0), 1e9) * float64(time.Second)))
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
