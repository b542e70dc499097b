package txn

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
)

// This file has the locks on whole relations. Queries and writes take weak ones (up to ROW EXCLUSIVE), and weak locks never conflict with
// each other. So, like PostgreSQL's fast path, a transaction only notes them in its own list (fastPathLocks). A request for a strong lock first
// disables the fast path for that relation, and copies all noted locks into the lock table (disableFastPath).

// LockOwner is the unit that owns locks in deadlock detection, normally a session. A session holds the locks of its SQL transaction and its
// advisory locks in separate Tx values, which share one LockOwner.
type LockOwner struct {
	// PID identifies it in reports of locks. It is set before the first lock.
	PID    int32
	waiter *waiter // the owner's current wait for a lock, or nil; guarded by the sequencer's mutex
	// lastViewInputCommit is the Position of the session's last commit that changed an input of a materialized view and was acknowledged
	// before it was applied. The session's next commit waits until that one is applied, so that the two fall into separate ticks. A query of
	// the past can then see the view between them, since a view's state is recorded only at the ends of ticks.
	lastViewInputCommit log.Position
	// activity is incremented whenever the session begins or ends a statement or a commit, so it is odd while the session works
	// (SetWorking).
	activity atomic.Uint64
}

// fastPathLocks lists the weak locks that a transaction holds on relations. They are not in the lock table until somebody asks for a strong lock.
type fastPathLocks struct {
	sync.Mutex
	list []tableLock
}

type tableLock struct {
	id   delta.RelationID
	mode Mode
}

// note tries to take a weak relation lock (at most ROW EXCLUSIVE) by adding it to the transaction's own list. The function free reports
// whether the relation is free of strong locks. If it is not, held is false, and the caller must use the lock table.
//
// If the list already has an equal or stronger mode, the lock is held and is not added. The exception is ROW SHARE, which always gets its
// own entry because Tx.LocksRows looks for it.
func (t *fastPathLocks) note(id delta.RelationID, mode Mode, free func() bool) (held, added bool) {
	t.Lock()
	defer t.Unlock()
	isCovered := slices.ContainsFunc(t.list, func(l tableLock) bool { return l.id == id && l.mode >= mode })
	if isCovered && (mode != RowShare || slices.Contains(t.list, tableLock{id, mode})) {
		return true, false
	}
	if !isCovered && !free() {
		return false, false
	}
	t.list = append(t.list, tableLock{id, mode})
	return true, true
}

func (t *fastPathLocks) forget(id delta.RelationID, released modes) {
	t.Lock()
	defer t.Unlock()
	t.list = slices.DeleteFunc(t.list, func(l tableLock) bool { return l.id == id && l.mode.set()&released != 0 })
}

// LockTable locks a whole relation until the transaction ends. A lock above ROW EXCLUSIVE is released only once the commit is applied, so
// the next holder sees its rows and definitions. A timeout of 0 waits as long as ctx, and a negative one not at all.
func (tx *Tx) LockTable(ctx context.Context, rel delta.RelationID, mode Mode, timeout time.Duration) error {
	if mode > RowExclusive {
		return tx.lockStrongly(ctx, TableLock{rel, mode}, timeout, false)
	}
	res := Resource{ID: rel}
	held, added := tx.fastPath.note(rel, mode, func() bool { return !tx.seq.MayHaveStrongLock(rel) })
	if added {
		tx.noteTaken(res, mode.set())
	} else if !held {
		if _, err := tx.lock(ctx, res, mode.set(), timeout); err != nil {
			return err
		}
		// The lock table has granted the lock. It is listed in fastPath regardless of strong locks, so that later requests find it held.
		tx.fastPath.note(rel, mode, func() bool { return true })
	}
	// A transaction that excludes other writers relies on seeing all rows of the table, so Kafka producers must be blocked too.
	if tx.ExcludesWriters(rel) {
		return tx.HoldProducers(ctx, rel)
	}
	return nil
}

// TableLock is a request for the lock of a relation, in a mode above ROW EXCLUSIVE.
type TableLock struct {
	Relation delta.RelationID
	Mode     Mode
}

// LockTables takes several table locks for one statement. Other transactions use the tables in any order, so a deadlock is likely under
// load. In a deadlock, LockTables releases the locks that it has taken so far and starts over, beginning with the lock that it was waiting
// for. No transaction fails then. A deadlock can still fail the statement while it waits for its first lock, or after maxYields restarts.
func (tx *Tx) LockTables(ctx context.Context, locks []TableLock, timeout time.Duration) error {
	locks = slices.Clone(locks)
	mark := tx.MarkLocks()
	defer tx.ForgetMark()
	for i, rounds := 0, 0; i < len(locks); i++ {
		err := tx.lockStrongly(ctx, locks[i], timeout, i > 0 && rounds < maxYields)
		if err == errYield {
			tx.ReleaseLocks(mark)
			locks[0], locks[i] = locks[i], locks[0]
			rounds++
			i = -1 // The loop starts over.
		} else if err != nil {
			return err
		}
	}
	return nil
}

// Lend lowers the transaction's locks of some tables to SHARE UPDATE EXCLUSIVE, so that others read and write them under their committed
// definitions. The transaction must not have changed their rows, nor rely on them. It must call reclaim before it commits. A borrower
// that waits for a lock which the transaction has kept is then in a deadlock, and is its victim.
func (tx *Tx) Lend(ctx context.Context, tables []delta.RelationID, timeout time.Duration) (reclaim func(context.Context) error, _ error) {
	var lent []TableLock
	tx.hasLent = true
	for _, id := range tables {
		if err := tx.LockTable(ctx, id, ShareUpdateExclusive, timeout); err != nil {
			return nil, err
		}
		released := tx.strongLocks[id] &^ ShareUpdateExclusive.set()
		for mode := AccessExclusive; mode > ShareUpdateExclusive; mode-- {
			if released&mode.set() != 0 {
				lent = append(lent, TableLock{id, mode})
			}
		}
		tx.strongLocks[id] &^= released
		tx.seq.mu.Lock()
		tx.seq.mu.locks.releaseModes(tx, Resource{ID: id}, released)
		tx.seq.mu.Unlock()
	}
	return func(ctx context.Context) error { return tx.LockTables(ctx, lent, timeout) }, nil
}

// maxYields bounds how often LockTables starts over. After that, a deadlock may fail it like any other request.
const maxYields = 1000

func (tx *Tx) lockStrongly(ctx context.Context, l TableLock, timeout time.Duration, yieldsOnDeadlock bool) error {
	if tx.strongLocks[l.Relation]&l.Mode.set() != 0 {
		return nil
	}
	tx.disableFastPath(l.Relation)
	if _, err := tx.requestLock(ctx, Resource{ID: l.Relation}, l.Mode.set(), timeout, yieldsOnDeadlock); err != nil {
		return err
	}
	tx.strongLocks[l.Relation] |= l.Mode.set()
	// A writer releases its table lock before its changes are applied. Reads under the new lock must see those changes, so wait for the
	// applier.
	return tx.seq.AwaitRelation(ctx, l.Relation)
}

// disableFastPath makes every lock of a relation go through the lock table, until tx ends.
func (tx *Tx) disableFastPath(rel delta.RelationID) {
	if _, ok := tx.strongLocks[rel]; ok {
		return
	}
	tx.seq.mu.Lock()
	defer tx.seq.mu.Unlock()
	tx.disableFastPathLocked(rel)
}

func (tx *Tx) disableFastPathLocked(rel delta.RelationID) {
	if _, ok := tx.strongLocks[rel]; ok {
		return
	}
	s := tx.seq
	if tx.strongLocks == nil {
		tx.strongLocks = map[delta.RelationID]modes{}
	}
	tx.strongLocks[rel] = 0
	s.strongLockCounts[rel%strongBuckets].Add(1)
	for other := s.mu.active; other != nil; other = other.nextActive {
		s.mu.locks.transferFastPathLocks(other, rel)
	}
}

// AwaitWriters waits for the end of the transactions that are writing to a table now. It blocks no other transaction.
func (tx *Tx) AwaitWriters(ctx context.Context, rel delta.RelationID, timeout time.Duration) error {
	tx.disableFastPath(rel)
	// SHARE conflicts with the ROW EXCLUSIVE lock of every writer. The argument true limits the wait to the present holders.
	return tx.awaitFree(ctx, Resource{ID: rel}, Share.set(), true, timeout)
}

// ExcludesWriters reports whether the transaction holds a lock of a relation under which no other transaction writes to it.
func (tx *Tx) ExcludesWriters(rel delta.RelationID) bool {
	return tx.strongLocks[rel]&conflicts[RowExclusive] != 0
}

// LocksRows reports whether the transaction has locked rows or a whole table, so as to act on their newest state.
func (tx *Tx) LocksRows() bool {
	tx.fastPath.Lock()
	defer tx.fastPath.Unlock()
	return len(tx.strongLocks) > 0 || slices.ContainsFunc(tx.fastPath.list, func(l tableLock) bool { return l.mode == RowShare })
}

// transferFastPathLocks copies the weak locks of tx on a relation from its own list into the lock table.
func (t *lockTable) transferFastPathLocks(tx *Tx, rel delta.RelationID) {
	tx.fastPath.Lock()
	defer tx.fastPath.Unlock()
	for _, have := range tx.fastPath.list {
		if have.id == rel {
			t.lockOf(Resource{ID: rel}).grant(holder{tx, have.mode.set()}, Resource{ID: rel})
		}
	}
}

// strongBuckets is the number of counters of relation locks above ROW EXCLUSIVE. Relations are hashed to the counters. A collision is
// harmless: it only makes the weak locks of another relation go through the lock table.
const strongBuckets = 1024

// MayHaveStrongLock reports whether a transaction may hold or be waiting for a lock above ROW EXCLUSIVE on a relation. Relations share counters, so
// there are false positives.
func (s *Sequencer) MayHaveStrongLock(rel delta.RelationID) bool {
	return s.strongLockCounts[rel%strongBuckets].Load() > 0
}

// addActive adds tx to the list of the transactions that may hold locks. The caller holds mu.
func (s *Sequencer) addActive(tx *Tx) {
	if tx.nextActive = s.mu.active; tx.nextActive != nil {
		tx.nextActive.prevActive = tx
	}
	s.mu.active, tx.isActive = tx, true
}

// removeActive removes tx from the list of transactions that may hold locks. It also releases the transaction's memory account, decrements
// its counts of strong locks, and stops recording row versions for its snapshot. The caller holds mu.
func (s *Sequencer) removeActive(tx *Tx) {
	tx.memory.Close()
	if !tx.isActive {
		return
	}
	if tx.nextActive != nil {
		tx.nextActive.prevActive = tx.prevActive
	}
	if tx.prevActive != nil {
		tx.prevActive.nextActive = tx.nextActive
	} else {
		s.mu.active = tx.nextActive
	}
	tx.nextActive, tx.prevActive, tx.isActive = nil, nil, false
	for rel := range tx.strongLocks {
		s.strongLockCounts[rel%strongBuckets].Add(-1)
	}
	tx.strongLocks = nil
	if tx.snapshot.watching {
		s.mu.history.removeReader(tx)
	}
}

// Unlock releases one lock before the transaction ends.
func (tx *Tx) Unlock(res Resource, mode Mode) {
	tx.seq.mu.Lock()
	defer tx.seq.mu.Unlock()
	tx.seq.mu.locks.releaseModes(tx, res, mode.set())
}

// LockKey locks a resource that is neither a row nor a relation, such as an advisory lock's.
func (tx *Tx) LockKey(ctx context.Context, res Resource, mode Mode, timeout time.Duration) error {
	_, err := tx.lock(ctx, res, mode.set(), timeout)
	return err
}
