package txn

import (
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
)

// Resource is what a lock is on: a row by its relation and heap key, or an entry of a unique index by the index's id
// and the entry's key. A whole relation (DDL, LOCK TABLE) has the empty key.
type Resource struct {
	ID  delta.RelationID
	Key string
}

// lockTable holds who has which resource and who waits. Whoever nobody stands in the way of gets a lock at once, also past those who
// wait for a stronger one: a transaction waits for holders only, so that these are all that a circle can be made of. It is guarded by
// the sequencer.
type lockTable struct {
	locks map[Resource]*lock
	// spilled are the transactions that have locks on disk.
	spilled []*Tx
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

// waiter is one transaction in a queue. granted is closed when it has the lock.
type waiter struct {
	holder
	res     Resource
	granted chan struct{}
	since   time.Time
}

// bars reports whether h keeps another holder away.
func (h holder) bars(other holder) bool {
	if h.tx.party == other.tx.party {
		return false
	}
	for m := range conflicts {
		if h.modes&Mode(m).set() != 0 && conflicts[m]&other.modes != 0 {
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
	l := t.locks[res]
	if l == nil {
		l = &lock{}
		l.holders = l.one[:0]
		t.locks[res] = l
	}
	return l
}

// acquire gives the lock at once (nil), or a waiter to wait on, or 40P01 when waiting would close a circle.
func (t *lockTable) acquire(h holder, res Resource) (*waiter, error) {
	t.surface(res, h.tx)
	l := t.lockOf(res)
	if l.free(h) {
		l.grant(h, res)
		return nil, nil
	}
	w := &waiter{holder: h, res: res, granted: make(chan struct{}), since: time.Now()}
	if t.leads(w, h.tx.party, map[*Party]bool{}) {
		return nil, errs.SQL(codes.DeadlockDetected, "deadlock detected").WithHint("Retry the transaction.")
	}
	l.queue = append(l.queue, w)
	h.tx.party.waits = w
	return w, nil
}

// leads reports whether w waits for p, itself or through others; seen are those that were followed.
func (t *lockTable) leads(w *waiter, p *Party, seen map[*Party]bool) bool {
	for _, h := range t.locks[w.res].holders {
		if !h.bars(w.holder) || seen[h.tx.party] {
			continue
		}
		if h.tx.party == p {
			return true
		}
		if h.tx.party.waits != nil {
			seen[h.tx.party] = true
			if t.leads(h.tx.party.waits, p, seen) {
				return true
			}
		}
	}
	return false
}

// abandon takes a waiter out of its queue; when it was granted meanwhile, tx simply has the lock.
func (t *lockTable) abandon(w *waiter) {
	w.tx.party.waits = nil
	if l := t.locks[w.res]; l != nil {
		l.queue = slices.DeleteFunc(l.queue, func(x *waiter) bool { return x == w })
	}
}

// release lets go of everything that tx holds.
func (t *lockTable) release(tx *Tx) {
	if len(t.spilled) > 0 {
		t.spilled = slices.DeleteFunc(t.spilled, func(other *Tx) bool { return other == tx })
	}
	for _, res := range tx.held {
		l := t.locks[res]
		l.holders = slices.DeleteFunc(l.holders, func(h holder) bool { return h.tx == tx })
		t.settle(l, res)
	}
	tx.held = nil
}

// drop lets go of some modes of one lock.
func (t *lockTable) drop(tx *Tx, res Resource, some modes) {
	l := t.locks[res]
	if l == nil {
		return
	}
	for i := range l.holders {
		if l.holders[i].tx == tx {
			l.holders[i].modes &^= some
		}
	}
	l.holders = slices.DeleteFunc(l.holders, func(h holder) bool { return h.modes == 0 })
	if !slices.ContainsFunc(l.holders, func(h holder) bool { return h.tx == tx }) {
		tx.held = slices.DeleteFunc(tx.held, func(r Resource) bool { return r == res })
	}
	t.settle(l, res)
}

// settle gives a lock to those in its queue that nobody keeps away any more, first come first served.
func (t *lockTable) settle(l *lock, res Resource) {
	l.queue = slices.DeleteFunc(l.queue, func(w *waiter) bool {
		if !l.free(w.holder) {
			return false
		}
		l.grant(w.holder, res)
		w.tx.party.waits = nil
		close(w.granted)
		return true
	})
	if len(l.holders) == 0 {
		delete(t.locks, res)
	}
}

// holders are the transactions that hold res.
func (t *lockTable) holders(res Resource) []holder {
	t.surface(res, nil)
	if l := t.locks[res]; l != nil {
		return l.holders
	}
	return nil
}

// surface brings the locks of a resource back that large transactions have on disk, for whoever asks who holds it;
// not those of the one that asks.
func (t *lockTable) surface(res Resource, asks *Tx) {
	for _, tx := range t.spilled {
		if tx == asks {
			continue
		}
		e, _, err := tx.disk.get(res)
		if err != nil {
			tx.broken = err // it cannot tell what it has locked: it does not commit
		}
		if e.modes != 0 {
			t.lockOf(res).grant(holder{tx, e.modes}, res)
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
		if res.Key == "" {
			continue // of a whole relation: there are few
		}
		for _, h := range s.mu.locks.locks[res].holders {
			if h.tx == tx {
				list = append(list, heldLock{res, h.modes})
			}
		}
	}
	return list
}

// dropFromMemory forgets locks that are on disk by now, but those that somebody waits for.
func (tx *Tx) dropFromMemory(list []heldLock) {
	s := tx.seq
	s.mu.Lock()
	defer s.mu.Unlock()
	t := &s.mu.locks
	if !slices.Contains(t.spilled, tx) {
		t.spilled = append(t.spilled, tx)
	}
	for _, have := range list {
		l := t.locks[have.Resource]
		if l == nil || len(l.queue) > 0 {
			continue
		}
		if l.holders = slices.DeleteFunc(l.holders, func(h holder) bool { return h.tx == tx }); len(l.holders) == 0 {
			delete(t.locks, have.Resource)
		}
	}
	// Another transaction may have surfaced a lock since the list was made: it stays, and must be released.
	tx.held = slices.DeleteFunc(tx.held, func(res Resource) bool {
		l := t.locks[res]
		return l == nil || !slices.ContainsFunc(l.holders, func(h holder) bool { return h.tx == tx })
	})
}
