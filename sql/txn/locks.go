package txn

import (
	"math/bits"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
)

// Resource is what a lock is on: a row by its relation and heap key, or an entry of a unique index by the index's id
// and the entry's key. A whole relation (DDL, LOCK TABLE) has the empty key.
type Resource struct {
	ID  delta.RelationID
	Key string
}

// isRow reports whether the resource is a row or an index entry. All other resources have a fair queue.
func (r Resource) isRow() bool { return r.Key != "" && r.ID < definitionSpace }

// lockTable holds who has which resource and who waits. As in PostgreSQL, a row lock is granted as soon as no holder conflicts with it,
// and any other request also queues behind the earlier requests that conflict with it. It is guarded by the sequencer.
type lockTable struct {
	locks resourceMap[*lock]
	// buffering are the transactions that have locks in their buffers.
	buffering []*Tx
}

type lock struct {
	holders []holder
	queue   []*waiter
	one     [1]holder // where holders begins: most locks have one
}

type holder struct {
	tx    *Tx
	modes modes // a waiter's: the one that it asks for
}

// bars reports whether h keeps another holder away.
func (h holder) bars(other holder) bool {
	if h.tx.party == other.tx.party {
		return false
	}
	for rest := uint16(h.modes); rest != 0; rest &= rest - 1 {
		if conflicts[bits.TrailingZeros16(rest)]&other.modes != 0 {
			return true
		}
	}
	return false
}

// free reports whether nobody keeps h away.
func (l *lock) free(h holder) bool {
	for _, have := range l.holders {
		if have.bars(h) {
			return false
		}
	}
	return true
}

// grant gives the lock to h, or more of it.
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
		l.holders = l.one[:0]
		t.locks.set(res, l)
	}
	return l
}

// tryAcquire grants a lock unless h has to wait for it. added are the modes that h does not hold yet.
func (t *lockTable) tryAcquire(h holder, res Resource) (added modes, granted bool) {
	t.surface(res, h.tx)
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
	if !l.free(h) || !res.isRow() && slices.ContainsFunc(l.queue, func(w *waiter) bool { return l.queuesBehind(h, w) }) {
		return added, false
	}
	l.grant(h, res)
	return added, true
}

// release lets go of everything that tx holds.
func (t *lockTable) release(tx *Tx) {
	if len(t.buffering) > 0 {
		t.buffering = slices.DeleteFunc(t.buffering, func(other *Tx) bool { return other == tx })
	}
	for _, res := range tx.held {
		l := t.locks.at(res)
		l.holders = slices.DeleteFunc(l.holders, func(h holder) bool { return h.tx == tx })
		t.settle(l, res)
	}
	tx.held = nil
}

// drop lets go of some modes of one lock.
func (t *lockTable) drop(tx *Tx, res Resource, some modes) {
	l := t.locks.at(res)
	if l == nil {
		return
	}
	i := slices.IndexFunc(l.holders, func(h holder) bool { return h.tx == tx })
	if i < 0 {
		return
	}
	if l.holders[i].modes &^= some; l.holders[i].modes == 0 {
		l.holders = slices.Delete(l.holders, i, i+1)
		at := len(tx.held) - 1 // it is mostly the newest lock
		for tx.held[at] != res {
			at--
		}
		tx.held = slices.Delete(tx.held, at, at+1)
	}
	t.settle(l, res)
}

// holders are the transactions that hold res.
func (t *lockTable) holders(res Resource) []holder {
	t.surface(res, nil)
	if l := t.locks.at(res); l != nil {
		return l.holders
	}
	return nil
}

// surface brings the locks of a resource back that transactions have in their buffers, for whoever asks who holds it;
// not those of the one that asks.
func (t *lockTable) surface(res Resource, asks *Tx) {
	for _, tx := range t.buffering {
		if tx == asks || !res.isRow() {
			continue
		}
		held, err := tx.bufferedModes(res)
		if err != nil {
			tx.broken = err // it cannot tell what it has locked: it does not commit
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

// locksInMemory lists the locks of rows and entries that tx holds.
func (tx *Tx) locksInMemory() []heldLock {
	s := tx.seq
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]heldLock, 0, len(tx.held))
	for _, res := range tx.held {
		if !res.isRow() {
			continue // there are few
		}
		for _, h := range s.mu.locks.locks.at(res).holders {
			if h.tx == tx {
				list = append(list, heldLock{res, h.modes})
			}
		}
	}
	return list
}

// dropFromMemory forgets locks that are in the buffer by now, but those that somebody waits for.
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
	// Another transaction may have surfaced a lock since the list was made: it stays, and must be released.
	tx.held = slices.DeleteFunc(tx.held, func(res Resource) bool {
		l := t.locks.at(res)
		return l == nil || !slices.ContainsFunc(l.holders, func(h holder) bool { return h.tx == tx })
	})
}
