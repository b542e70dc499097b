package txn

import (
	"context"
	"sync"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
)

// Party is who waits: a session, whose transaction and advisory locks are held apart but make one circle.
type Party struct {
	// PID identifies it in reports of locks. It is set before the first lock.
	PID   int32
	waits *waiter // guarded by the sequencer
	// viewed is its last commit that was acknowledged early and changes a view. Its next commit waits until that one is applied, so each has a
	// tick of its own: the past of views is known at the ends of ticks only.
	viewed log.Position
}

// tables are the relations that a transaction has locked by using them. As long as nobody asks for a stronger lock anywhere, they are
// noted with the transaction alone: reading a row takes no lock that others know of.
type tables struct {
	sync.Mutex
	list []tableLock
}

type tableLock struct {
	id   delta.RelationID
	mode Mode
}

// note reports whether the lock is held, noting it when free says that nobody can be in its way.
func (t *tables) note(id delta.RelationID, mode Mode, free func() bool) bool {
	t.Lock()
	defer t.Unlock()
	for i := range t.list {
		if t.list[i].id == id && t.list[i].mode >= mode {
			return true
		}
	}
	if !free() {
		return false
	}
	t.list = append(t.list, tableLock{id, mode})
	return true
}

// LockTable locks a whole relation until the transaction ends. timeout is that of Lock.
func (tx *Tx) LockTable(ctx context.Context, rel delta.RelationID, mode Mode, timeout time.Duration) error {
	s := tx.seq
	if mode <= RowExclusive {
		if tx.tables.note(rel, mode, func() bool { return s.strong.Load() == 0 }) {
			return nil
		}
		if err := tx.lock(ctx, Resource{ID: rel}, mode, timeout); err != nil {
			return err
		}
		tx.tables.note(rel, mode, func() bool { return true })
		return s.Current(ctx, rel)
	}
	s.mu.Lock()
	s.strong.Add(1)
	tx.strong++
	for other := s.mu.active; other != nil; other = other.after {
		s.mu.locks.publish(other, rel)
	}
	s.mu.Unlock()
	if err := tx.lock(ctx, Resource{ID: rel}, mode, timeout); err != nil {
		return err
	}
	// Who held it has let go before its changes were applied: what is read under the lock has them.
	return s.Current(ctx, rel)
}

// publish puts the locks of a relation that tx has noted by itself where those who wait find them.
func (t *lockTable) publish(tx *Tx, rel delta.RelationID) {
	tx.tables.Lock()
	defer tx.tables.Unlock()
	for _, have := range tx.tables.list {
		if have.id == rel {
			t.lockOf(Resource{ID: rel}).grant(holder{tx, have.mode.set()}, Resource{ID: rel})
		}
	}
}

// Barred reports whether someone may have locked a whole relation against readers or writers.
func (s *Sequencer) Barred() bool { return s.strong.Load() > 0 }

// enter and leave keep the list of the transactions that may hold locks. The caller holds mu.
func (s *Sequencer) enter(tx *Tx) {
	if tx.after = s.mu.active; tx.after != nil {
		tx.after.before = tx
	}
	s.mu.active, tx.entered = tx, true
}

func (s *Sequencer) leave(tx *Tx) {
	tx.memory.Close()
	if !tx.entered {
		return
	}
	if tx.after != nil {
		tx.after.before = tx.before
	}
	if tx.before != nil {
		tx.before.after = tx.after
	} else {
		s.mu.active = tx.after
	}
	tx.after, tx.before, tx.entered = nil, nil, false
	s.strong.Add(-tx.strong)
	tx.strong = 0
}

// Unlock gives one lock back before the transaction ends.
func (tx *Tx) Unlock(res Resource, mode Mode) {
	tx.seq.mu.Lock()
	defer tx.seq.mu.Unlock()
	tx.seq.mu.locks.drop(tx, res, mode.set())
}

// LockKey locks a resource that is neither a row nor a relation, such as an advisory lock's.
func (tx *Tx) LockKey(ctx context.Context, res Resource, mode Mode, timeout time.Duration) error {
	return tx.lock(ctx, res, mode, timeout)
}
