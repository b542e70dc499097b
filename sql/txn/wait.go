package txn

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
)

// This file has the waits for locks. Deadlocks are detected at once, when a request is queued, by a search of the wait-for graph between
// sessions (Tx.party). As in PostgreSQL, a cycle that exists only because of the order of a queue is resolved by reordering, without an error.
//
// Most waiters want to hold the lock. A passive waiter only waits until the conflicting holders are gone, and then continues without the lock
// (awaitFree). For example, an INSERT waits in this way for the transaction that is writing the same key, in order to see its outcome.

// waiter is one transaction in the queue of a lock. done is closed when the wait is over.
type waiter struct {
	holder
	res   Resource
	done  chan struct{}
	since time.Time
	// err is set before done is closed if the waiter has not got what it waited for.
	err error
	// passive says that the waiter will not take the lock. So it neither queues behind other requests nor makes them wait.
	passive bool
	// onlyHolders, if it is not nil, limits the holders that a passive waiter waits for.
	onlyHolders []*Tx
	// skipsQueue lets the waiter jump the queue and wait only for the lock's holders, because waiting in order would cause a deadlock.
	skipsQueue bool
	// yieldsOnDeadlock says that a deadlock ends this wait with errYield instead of failing another transaction: see LockTables.
	yieldsOnDeadlock bool
	// isSpared makes another transaction the victim of a deadlock that this wait causes.
	isSpared bool
}

var (
	errDeadlock = errs.SQL(codes.DeadlockDetected, "deadlock detected").WithHint("Retry the transaction.")
	// errYield tells a request in a deadlock to release its locks and start over.
	errYield = errors.New("the lock request gives way in a deadlock")
)

// blockers yields the transactions that w waits for. The second value is true if the transaction does not hold the lock, and blocks w only
// by being ahead of it in the queue.
func (l *lock) blockers(w *waiter) iter.Seq2[*Tx, bool] {
	return func(yield func(tx *Tx, queued bool) bool) {
		for _, h := range l.holders {
			blocks := h.conflictsWith(w.holder) && (w.onlyHolders == nil || slices.Contains(w.onlyHolders, h.tx))
			if blocks && !yield(h.tx, false) {
				return
			}
		}
		if w.passive || w.skipsQueue || w.res.isRow() {
			return
		}
		for _, ahead := range l.queue {
			if ahead == w {
				return
			}
			if l.queuesBehind(w.holder, ahead) && !yield(ahead.tx, true) {
				return
			}
		}
	}
}

// queuesBehind reports whether the request h must wait behind the earlier request ahead. It must if their modes conflict and the earlier
// request wants to hold the lock. The exception is when h's session already holds a mode that blocks the earlier request, since the two
// would then deadlock.
func (l *lock) queuesBehind(h holder, ahead *waiter) bool {
	if ahead.passive || !ahead.conflictsWith(h) {
		return false
	}
	isOwnAndBlocks := func(have holder) bool { return have.tx.party == h.tx.party && have.conflictsWith(ahead.holder) }
	return !slices.ContainsFunc(l.holders, isOwnAndBlocks)
}

// isBlocked reports whether w has to wait.
func (l *lock) isBlocked(w *waiter) bool {
	for range l.blockers(w) {
		return true
	}
	return false
}

// enqueue puts w at the end of its lock's queue, and breaks any cycle that this creates in the wait-for graph. A cycle that exists only
// because of the order of a queue is broken by letting a waiter jump the queue. Any other cycle is a deadlock. Its victim is a waiter that
// can start over (yieldsOnDeadlock) if there is one, and otherwise w, unless that is spared.
func (t *lockTable) enqueue(w *waiter) {
	w.done, w.since = make(chan struct{}), time.Now()
	l, p := t.locks.at(w.res), w.tx.party
	l.queue = append(l.queue, w)
	p.waiter = w
	// One request may close several cycles, so the search repeats until none is left or the wait of w is over.
	for p.waiter == w {
		cycle, queuedWaiter := t.findCycle(w, true)
		if cycle == nil {
			return
		}
		if queuedWaiter != nil { // The cycle passes through a queue. It is a deadlock only if there is also a cycle through holders alone.
			if cycle, _ = t.findCycle(w, false); cycle == nil {
				queuedWaiter.skipsQueue = true
				t.wakeWaiters(t.locks.at(queuedWaiter.res), queuedWaiter.res)
				continue
			}
		}
		victim, err := w, error(errDeadlock)
		if i := slices.IndexFunc(cycle, func(x *waiter) bool { return x.yieldsOnDeadlock }); i >= 0 {
			victim, err = cycle[i], errYield
		} else if w.isSpared {
			victim = cycle[0] // It waits for w.
		}
		t.removeWaiter(victim)
		victim.err = err
		close(victim.done)
	}
}

// findCycle searches the wait-for graph for a cycle that leads from start back to its own session. It returns the waiters in the cycle, or
// nil. If the argument queues is false, only waits for lock holders are edges. Otherwise waits behind an earlier request count too, and
// queuedWaiter is a waiter of the cycle that has such a wait, or nil.
func (t *lockTable) findCycle(start *waiter, queues bool) (cycle []*waiter, queuedWaiter *waiter) {
	seen := map[*LockOwner]bool{}
	var follow func(w *waiter) bool
	follow = func(w *waiter) bool {
		for tx, queued := range t.locks.at(w.res).blockers(w) {
			ignoresEdge := queued && !queues
			if ignoresEdge || seen[tx.party] {
				continue
			}
			seen[tx.party] = true
			closesCycle := tx.party == start.tx.party
			if closesCycle || (tx.party.waiter != nil && follow(tx.party.waiter)) {
				cycle = append(cycle, w)
				if queued {
					queuedWaiter = w
				}
				return true
			}
		}
		return false
	}
	follow(start)
	return cycle, queuedWaiter
}

// removeWaiter takes a waiter out of its queue. It reports false if the wait is over already.
func (t *lockTable) removeWaiter(w *waiter) bool {
	if w.tx.party.waiter != w {
		return false
	}
	w.tx.party.waiter = nil
	l := t.locks.at(w.res)
	l.queue = slices.DeleteFunc(l.queue, func(x *waiter) bool { return x == w })
	t.wakeWaiters(l, w.res)
	return true
}

// wakeWaiters goes through a lock's queue in order, and wakes each waiter that is no longer blocked. It removes the lock from the table if
// no holder is left.
func (t *lockTable) wakeWaiters(l *lock, res Resource) {
	for i := 0; i < len(l.queue); {
		w := l.queue[i]
		if l.isBlocked(w) {
			i++
			continue
		}
		l.queue = slices.Delete(l.queue, i, i+1)
		if !w.passive {
			l.grant(w.holder, res)
		}
		w.tx.party.waiter = nil
		close(w.done)
	}
	if len(l.holders) == 0 {
		t.locks.delete(res)
	}
}

// ErrLocked is the error of a request that may not wait, for a lock that is not free.
var ErrLocked = errs.SQL(codes.LockNotAvailable, "could not obtain lock")

// These are the special timeouts of a lock request.
const (
	noTimeout time.Duration = 0  // waits as long as its context
	noWait    time.Duration = -1 // fails with ErrLocked instead of waiting, as any negative timeout does
)

// lock takes a lock and returns the modes that tx did not hold before.
func (tx *Tx) lock(ctx context.Context, res Resource, want modes, timeout time.Duration) (added modes, err error) {
	return tx.requestLock(ctx, res, want, timeout, tx.yieldsOnDeadlock)
}

// requestLock takes a lock, waiting if necessary, and returns the modes that tx did not hold before. If yieldsOnDeadlock is set, a deadlock
// ends the wait with errYield, so that the caller can start over.
func (tx *Tx) requestLock(ctx context.Context, res Resource, want modes, timeout time.Duration, yieldsOnDeadlock bool) (added modes, err error) {
	s, h := tx.seq, holder{tx, want}
	s.mu.Lock()
	if err := cmp.Or(tx.abortErr, tx.diskErr); err != nil {
		s.mu.Unlock()
		return 0, err
	}
	added, granted := s.mu.locks.tryAcquire(h, res)
	switch {
	case granted:
		tx.notePredecessors()
		s.mu.Unlock()
	case timeout < 0:
		s.mu.Unlock()
		return 0, ErrLocked
	default:
		if err := tx.wait(ctx, &waiter{holder: h, res: res, yieldsOnDeadlock: yieldsOnDeadlock, isSpared: tx.hasLent}, timeout); err != nil {
			return 0, err
		}
	}
	tx.noteTaken(res, added)
	return added, nil
}

// awaitFree waits until no holder of a lock conflicts with want, and does not take the lock. If currentHoldersOnly is set, it ignores the
// transactions that get the lock during the wait.
func (tx *Tx) awaitFree(ctx context.Context, res Resource, want modes, currentHoldersOnly bool, timeout time.Duration) error {
	s, w := tx.seq, &waiter{holder: holder{tx, want}, res: res, passive: true}
	s.mu.Lock()
	holders := s.mu.locks.holders(res)
	if !slices.ContainsFunc(holders, func(h holder) bool { return h.conflictsWith(w.holder) }) {
		tx.notePredecessors()
		s.mu.Unlock()
		return nil
	}
	for i := 0; currentHoldersOnly && i < len(holders); i++ {
		w.onlyHolders = append(w.onlyHolders, holders[i].tx)
	}
	return tx.wait(ctx, w, timeout)
}

// wait enqueues w and waits for its end. The caller holds the sequencer's mutex, which wait releases.
func (tx *Tx) wait(ctx context.Context, w *waiter, timeout time.Duration) (err error) {
	s := tx.seq
	s.mu.locks.enqueue(w)
	s.mu.Unlock()
	var expired <-chan time.Time
	if timeout > 0 {
		t := time.NewTimer(timeout)
		defer t.Stop()
		expired = t.C
	}
	select {
	case <-w.done:
	case <-expired:
		err = errs.SQL(codes.LockNotAvailable, "canceling statement due to lock timeout")
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// If w is still queued, the timeout or the cancellation has ended the wait. Otherwise the lock table has ended it first, and w.err is
	// the outcome.
	if s.mu.locks.removeWaiter(w) {
		return err
	}
	tx.hasWaitedForLock = true
	tx.notePredecessors()
	return cmp.Or(w.err, tx.abortErr)
}
