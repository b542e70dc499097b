package session

import (
	"context"
	"encoding/binary"
	"strings"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/txn"
)

// advisoryKey is what an advisory lock is on: one 64-bit number, or two of 32 bits, which are another space.
type advisoryKey struct {
	n    int64
	pair bool
}

func (k advisoryKey) resource() txn.Resource {
	b := binary.BigEndian.AppendUint64(nil, uint64(k.n))
	if k.pair {
		b = append(b, 'p')
	}
	return txn.Resource{ID: txn.AdvisorySpace, Key: string(b)}
}

// advisoryLocks are a session's advisory locks of one life: its own, or its transaction's. They are held apart from the transaction's
// rows, because those are let go before what was changed can be seen by whoever waited.
type advisoryLocks struct {
	holder *txn.Tx // nil: none is held
	// held counts how often each is held, by strength (PostgreSQL 13.3.5): each must be given back.
	held map[advisoryHold]int
	// inSavepoints are the transaction's locks that a rollback to a savepoint would release, in the order in which they were taken.
	inSavepoints []savepointHold
}

type savepointHold struct {
	advisoryHold
	savepoints int // how many there were
}

type advisoryHold struct {
	key  advisoryKey
	mode txn.Mode
}

// take takes a lock as often as it is called. Errors: 40P01, 55P03, and what ended the statement.
func (l *advisoryLocks) take(ctx context.Context, s *Session, h advisoryHold, timeout time.Duration) error {
	if l.holder == nil {
		l.holder, l.held = s.db.o.Sequencer.Begin(txn.ReadCommitted).Of(s.party), map[advisoryHold]int{}
	}
	if l.held[h] == 0 {
		if err := l.holder.LockKey(ctx, h.key.resource(), h.mode, timeout); err != nil {
			return err
		}
	}
	l.held[h]++
	if l == &s.advisoryTx && len(s.signals.marks) > 0 {
		l.inSavepoints = append(l.inSavepoints, savepointHold{h, len(s.signals.marks)})
	}
	return nil
}

// give gives a lock back once; false: it was not held.
func (l *advisoryLocks) give(h advisoryHold) bool {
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

// rollbackTo gives back what was taken after the nth savepoint.
func (l *advisoryLocks) rollbackTo(n int) {
	for last := len(l.inSavepoints) - 1; last >= 0 && l.inSavepoints[last].savepoints >= n; last-- {
		l.give(l.inSavepoints[last].advisoryHold)
		l.inSavepoints = l.inSavepoints[:last]
	}
}

// restore holds each lock as often as in an earlier copy of held, except for one that another session has taken since it was given back.
func (l *advisoryLocks) restore(ctx context.Context, s *Session, earlier map[advisoryHold]int) {
	for h, count := range l.held {
		for range count - earlier[h] {
			l.give(h)
		}
	}
	for h, count := range earlier {
		for range count - l.held[h] {
			_ = l.take(ctx, s, h, -1)
		}
	}
}

// keepSavepoints says that all savepoints but the first n were released.
func (l *advisoryLocks) keepSavepoints(n int) {
	for i := len(l.inSavepoints) - 1; i >= 0 && l.inSavepoints[i].savepoints > n; i-- {
		l.inSavepoints[i].savepoints = n
	}
}

// release gives all back.
func (l *advisoryLocks) release() {
	if l.holder != nil {
		l.holder.Rollback()
		*l = advisoryLocks{}
	}
}

// advisory answers pg_advisory_lock and its kin, by name.
func (s *Session) advisory(function string, args []row.Value) (row.Value, error) {
	if function == "pg_advisory_unlock_all" {
		s.advisoryOwn.release()
		return row.NewText(""), nil
	}
	h := advisoryHold{key: advisoryKey{n: args[0].Int()}, mode: txn.Exclusive}
	if len(args) == 2 {
		h.key = advisoryKey{n: args[0].Int()<<32 | args[1].Int()&0xFFFFFFFF, pair: true}
	}
	if strings.HasSuffix(function, "_shared") {
		h.mode = txn.Share
	}
	locks := &s.advisoryOwn
	if strings.Contains(function, "_xact_") {
		locks = &s.advisoryTx
	}
	switch {
	case strings.HasPrefix(function, "pg_advisory_unlock"):
		ok := locks.give(h)
		if !ok {
			s.warn(codes.Warning, "you don't own a lock of type %s", h.mode)
		}
		return row.NewBool(ok), nil
	case s.db.o.Standby: // the lock would exclude nobody on other nodes
		return row.Null, s.db.refuseOnStandby(function + "()")
	case strings.HasPrefix(function, "pg_try_"):
		err := locks.take(s.statementContext(), s, h, -1)
		if err == txn.ErrLocked {
			return row.NewBool(false), nil
		}
		return row.NewBool(err == nil), err
	}
	return row.NewText(""), locks.take(s.statementContext(), s, h, s.lockTimeout())
}

// sleep is pg_sleep.
func (s *Session) sleep(seconds float64) error {
	ctx := s.statementContext()
	t := time.NewTimer(time.Duration(min(max(seconds, 0), 1e9) * float64(time.Second)))
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
