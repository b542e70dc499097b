package txn

import (
	"math"
	"math/bits"
	"slices"
	"time"
)

// This file reports the held and awaited locks in the form of PostgreSQL's pg_locks and pg_blocking_pids. A LockOwner is the owner of locks,
// normally a session.

// These are the Resource.ID values of advisory locks and of definition locks. No relation has them.
const (
	AdvisorySpace   = math.MaxUint32
	definitionSpace = AdvisorySpace - 1
)

// LockKind is what a reported lock is on, with PostgreSQL's name for it.
type LockKind string

// As in PostgreSQL, the row locks of a transaction are reported as one lock on its ID, and a wait for a row as a wait for that lock.
const (
	RelationLock    LockKind = "relation"
	AdvisoryLock    LockKind = "advisory"
	TransactionLock LockKind = "transactionid"
)

// ReportedLock is a lock that a session holds or waits for.
type ReportedLock struct {
	PID  int32
	Kind LockKind
	// Resource is set for a relation or an advisory key, Transaction for a TransactionLock.
	Resource    Resource
	Transaction uint64
	Mode        Mode
	// Since is when the wait began, or zero if the lock is held.
	Since time.Time
	// Blockers are the PIDs of the sessions that block the wait.
	Blockers []int32
}

// String is PostgreSQL's name of the mode of a relation or an advisory key.
func (m Mode) String() string {
	if m < AccessShare {
		return "row lock"
	}
	return [...]string{"AccessShare", "RowShare", "RowExclusive", "ShareUpdateExclusive", "Share", "ShareRowExclusive", "Exclusive", "AccessExclusive"}[m-AccessShare] + "Lock"
}

func (r Resource) kind() LockKind {
	switch {
	case r.ID == AdvisorySpace:
		return AdvisoryLock
	case r.Key == "":
		return RelationLock
	}
	return TransactionLock
}

// Locks reports the locks that are held and those that the given sessions wait for, at one moment.
func (s *Sequencer) Locks(parties []*LockOwner) (list []ReportedLock) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for tx := s.mu.active; tx != nil; tx = tx.nextActive {
		list = s.mu.locks.reportHeld(list, tx)
	}
	for _, p := range parties {
		if p.waiter != nil {
			list = append(list, s.mu.locks.reportWait(p.waiter))
		}
	}
	return list
}

// Waiting reports the lock that a session waits for.
func (s *Sequencer) Waiting(p *LockOwner) (_ ReportedLock, waits bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p.waiter == nil {
		return ReportedLock{}, false
	}
	return s.mu.locks.reportWait(p.waiter), true
}

// reportHeld appends the locks that tx holds to list. It reads the owner, tx.party, only if tx holds a lock. Before the first lock,
// Tx.WithOwner may be setting that field without the mutex.
func (t *lockTable) reportHeld(list []ReportedLock, tx *Tx) []ReportedLock {
	// rows says that the transaction has row locks, in its write buffer or in the lock table. They are reported together as one lock.
	held, rows := map[Resource]modes{}, slices.Contains(t.buffering, tx)
	tx.fastPath.Lock()
	for _, have := range tx.fastPath.list {
		held[Resource{ID: have.id}] |= have.mode.set()
	}
	tx.fastPath.Unlock()
	for _, res := range tx.held {
		if res.kind() == TransactionLock {
			rows = true
			continue
		}
		for _, h := range t.locks.at(res).holders {
			if h.tx == tx {
				held[res] |= h.modes
			}
		}
	}
	for res, set := range held {
		for m := AccessShare; m <= AccessExclusive; m++ {
			if set&m.set() != 0 {
				list = append(list, ReportedLock{PID: tx.party.PID, Kind: res.kind(), Resource: res, Mode: m})
			}
		}
	}
	if rows {
		list = append(list, ReportedLock{PID: tx.party.PID, Kind: TransactionLock, Transaction: tx.ID, Mode: Exclusive})
	}
	return list
}

func (t *lockTable) reportWait(w *waiter) ReportedLock {
	l := ReportedLock{PID: w.tx.party.PID, Kind: w.res.kind(), Mode: Share, Since: w.since}
	for tx := range t.locks.at(w.res).blockers(w) {
		if !slices.Contains(l.Blockers, tx.party.PID) {
			l.Blockers = append(l.Blockers, tx.party.PID)
			if l.Kind == TransactionLock {
				l.Transaction = tx.ID
			}
		}
	}
	if l.Kind != TransactionLock { // The weakest mode of the request is reported. A mode that PostgreSQL lacks becomes AccessExclusive.
		l.Resource, l.Mode = w.res, min(Mode(bits.TrailingZeros16(uint16(w.modes))), AccessExclusive)
	}
	return l
}
