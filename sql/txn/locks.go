package txn

import (
	"math/bits"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
)

// This file is the lock table: who holds which lock, and granting and releasing. wait.go has the queues and deadlock detection, and modes.go
// the conflicts between modes. The sequencer's mutex guards all of it.

// Resource identifies what is locked. For a row, it has the relation's id and the encoded primary key. For an entry of a unique index, it
// has the index's id and the encoded entry. For a whole relation (DDL, LOCK TABLE), Key is empty.
type Resource struct {
	ID  delta.RelationID
	Key string
}

// isRow reports whether the resource is a row or an index entry. Requests for such a lock may overtake earlier waiters, while requests for
// any other resource queue in order.
func (r Resource) isRow() bool { return r.Key != "" && r.ID < definitionSpace }

// lockTable has the holders and waiters of each locked resource. As in PostgreSQL, a row lock is granted as soon as no holder conflicts with
// it, and any other request also queues behind the earlier requests that conflict with it.
type lockTable struct {
	locks resourceMap[*lock]
	// buffering lists the transactions that keep row locks in their own write buffers instead of this table (bufferedlocks.go). A request
	// for a row lock must check those buffers too.
	buffering []*Tx
}

type lock struct {
	holders       []holder
	queue         []*waiter
	inlineHolders [1]holder // the initial backing array of holders, since most locks have one
}

type holder struct {
	tx    *Tx
	modes modes // for a waiter, the modes that it asks for
}

// conflictsWith reports whether the modes of h block those of other. Transactions of one session (LockOwner) never block each other.
func (h holder) conflictsWith(other holder) bool {
	if h.tx.party == other.tx.party {
		return false
	}
	for rest := uint16(h.modes); rest != 0; rest &= rest - 1 { // Each mode is one bit, and each iteration clears the lowest.
		if conflicts[bits.TrailingZeros16(rest)]&other.modes != 0 {
			return true
		}
	}
	return false
}

// isGrantable reports whether no holder of the lock conflicts with h.
func (l *lock) isGrantable(h holder) bool {
	for _, have := range l.holders {
		if have.conflictsWith(h) {
			return false
		}
	}
	return true
}

// grant makes h a holder of the lock, or adds its modes to those that it already holds.
func (l *lock) grant(h holder, res Resource) {
	for i := range l.holders {
		if have := &l.holders[i]; have.tx == h.tx {
			have.modes |= h.modes
			return
		}
	}
	l.holders = append(l.holders, h)
	h.tx.held = append(h.tx.held, res)
}

func (t *lockTable) lockOf(res Resource) *lock {
	l := t.locks.at(res)
	if l == nil {
		l = &lock{}
		l.holders = l.inlineHolders[:0]
		t.locks.set(res, l)
	}
	return l
}

// tryAcquire grants the request h for a lock on res, unless the request would have to wait. added has the requested modes that the
// transaction did not hold before.
func (t *lockTable) tryAcquire(h holder, res Resource) (added modes, granted bool) {
	t.importBufferedLocks(res, h.tx)
	l := t.lockOf(res)
	added = h.modes
	for _, have := range l.holders {
		if have.tx == h.tx {
			added &^= have.modes
		}
	}
	if added == 0 {
		return 0, true
	}
	if !l.isGrantable(h) {
		return added, false
	}
	hasFairQueue := !res.isRow()
	if hasFairQueue && slices.ContainsFunc(l.queue, func(w *waiter) bool { return l.queuesBehind(h, w) }) {
		return added, false
	}
	l.grant(h, res)
	return added, true
}

// release releases every lock that tx has in the table.
func (t *lockTable) release(tx *Tx) {
	if len(t.buffering) > 0 {
		t.buffering = slices.DeleteFunc(t.buffering, func(other *Tx) bool { return other == tx })
	}
	for _, res := range tx.held {
		l := t.locks.at(res)
		l.holders = slices.DeleteFunc(l.holders, func(h holder) bool { return h.tx == tx })
		t.wakeWaiters(l, res)
	}
	tx.held = nil
}

// releaseModes releases some modes of one lock.
func (t *lockTable) releaseModes(tx *Tx, res Resource, released modes) {
	l := t.locks.at(res)
	if l == nil {
		return
	}
	i := slices.IndexFunc(l.holders, func(h holder) bool { return h.tx == tx })
	if i < 0 {
		return
	}
	if l.holders[i].modes &^= released; l.holders[i].modes == 0 {
		l.holders = slices.Delete(l.holders, i, i+1)
		at := len(tx.held) - 1 // The search goes backward, because the released lock is usually the newest.
		for tx.held[at] != res {
			at--
		}
		tx.held = slices.Delete(tx.held, at, at+1)
	}
	t.wakeWaiters(l, res)
}

// holders are the transactions that hold res.
func (t *lockTable) holders(res Resource) []holder {
	t.importBufferedLocks(res, nil)
	if l := t.locks.at(res); l != nil {
		return l.holders
	}
	return nil
}

// importBufferedLocks copies into the lock table any locks on the row res that transactions keep in their own write buffers, so that a new
// request sees the conflict. It skips the transaction requester, which may be nil.
func (t *lockTable) importBufferedLocks(res Resource, requester *Tx) {
	for _, tx := range t.buffering {
		if tx == requester || !res.isRow() {
			continue
		}
		held, err := tx.bufferedModes(res)
		if err != nil {
			tx.diskErr = err // The transaction's locks are unknown now, so it must not commit.
		}
		if held != 0 {
			t.lockOf(res).grant(holder{tx, held}, res)
		}
	}
}

// heldLock is a lock of a transaction.
type heldLock struct {
	Resource
	modes modes
}

// locksInMemory lists the locks on rows and index entries that tx holds in the lock table.
func (tx *Tx) locksInMemory() []heldLock {
	s := tx.seq
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]heldLock, 0, len(tx.held))
	for _, res := range tx.held {
		if !res.isRow() {
			continue // locks on anything but rows are few, and stay in the table
		}
		for _, h := range s.mu.locks.locks.at(res).holders {
			if h.tx == tx {
				list = append(list, heldLock{res, h.modes})
			}
		}
	}
	return list
}

// dropFromMemory removes from the lock table the locks that are now in the write buffer, except those that have waiters.
func (tx *Tx) dropFromMemory(list []heldLock) {
	s := tx.seq
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &s.mu.locks
	tx.taken.list = slices.DeleteFunc(tx.taken.list, func(l takenLock) bool { return l.isRow() })
	tx.announceBuffered()
	for _, have := range list {
		l := t.locks.at(have.Resource)
		if l == nil || len(l.queue) > 0 {
			continue
		}
		if l.holders = slices.DeleteFunc(l.holders, func(h holder) bool { return h.tx == tx }); len(l.holders) == 0 {
			t.locks.delete(have.Resource)
		}
	}
	// A lock is removed from tx.held only if tx is no longer its holder in the lock table. Another transaction may have copied a lock from
	// the write buffer back into the table (importBufferedLocks), and that copy must be released later.
	tx.held = slices.DeleteFunc(tx.held, func(res Resource) bool {
		l := t.locks.at(res)
		return l == nil || !slices.ContainsFunc(l.holders, func(h holder) bool { return h.tx == tx })
	})
}
