package txn

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A line is a transaction, what it wants of a resource and what it gets; or that it ends, and who gets theirs by that.
const lockScript = `
a share p: has
b share p: has
c remove p: waits
d share p: has
a change p: has
b change p: waits
a ends: b
d remove q: has
b share q: waits
d change p: deadlock
d ends: b
b ends: c
c change p: has
e share p: waits
f remove p: waits
g share p: waits
c ends: e g
e remove p: waits
g remove p: deadlock
g ends: e
e ends: f`

func TestLocks(t *testing.T) {
	locks := lockTable{}
	strengths := map[string]plan.LockStrength{"share": plan.ForKeyShare, "change": plan.ForNoKeyUpdate, "remove": plan.ForUpdate}
	txs, waiting := map[string]*Tx{}, map[string]*waiter{}
	for _, line := range strings.Split(strings.TrimSpace(lockScript), "\n") {
		does, want, _ := strings.Cut(line, ": ")
		words := strings.Fields(does)
		name := words[0]
		if txs[name] == nil {
			txs[name] = &Tx{party: &LockOwner{}}
		}
		got := "has"
		if words[1] == "ends" {
			locks.release(txs[name])
			var granted []string
			for _, name := range []string{"a", "b", "c", "d", "e", "f", "g"} {
				if w := waiting[name]; w != nil && txs[name].party.waiter == nil {
					<-w.done
					delete(waiting, name)
					granted = append(granted, name)
				}
			}
			got = strings.Join(granted, " ")
		} else if w := ask(&locks, txs[name], Mode(strengths[words[1]]), Resource{Key: words[2]}); w != nil && w.err != nil {
			got = "deadlock"
		} else if w != nil {
			got, waiting[name] = "waits", w
		}
		if got != want {
			t.Errorf("%s: it is %q", line, got)
		}
	}
}

// A lock that another transaction surfaces while its holder spills is released with the others.
func TestLockSurfacedDuringASpillIsReleased(t *testing.T) {
	s := New(Options{})
	tx, locks := s.Begin(ReadCommitted), &s.mu.locks
	spilling, inLockTable := Resource{Key: "spilling"}, Resource{Key: "surfaced"}
	locks.lockOf(spilling).grant(holder{tx, newEntryLock}, spilling)
	list := tx.locksInMemory()
	locks.lockOf(inLockTable).grant(holder{tx, newEntryLock}, inLockTable)
	tx.dropFromMemory(list)
	if locks.release(tx); locks.locks.len() > 0 {
		t.Errorf("locks stay: %v", locks.locks)
	}
}

// ask requests a lock, and returns nil if it is granted at once.
func ask(locks *lockTable, tx *Tx, mode Mode, res Resource) *waiter {
	w := &waiter{holder: holder{tx, mode.set()}, res: res}
	if _, granted := locks.tryAcquire(w.holder, res); granted {
		return nil
	}
	if locks.enqueue(w); tx.party.waiter == nil && w.err == nil {
		return nil
	}
	return w
}

// Under steady load, a migration that lost this deadlock would never commit.
func TestBorrowerLosesItsDeadlockWithTheLender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lent, kept = 1, 2
		s := New(Options{Catalog: catalog.New()})
		lender, borrower := s.Begin(ReadCommitted), s.Begin(ReadCommitted)
		if err := lender.LockTables(t.Context(), []TableLock{{lent, AccessExclusive}, {kept, AccessExclusive}}, 0); err != nil {
			t.Fatal(err)
		}
		reclaim, err := lender.Lend(t.Context(), []delta.RelationID{lent}, 0)
		if err := errors.Join(err, borrower.LockTable(t.Context(), lent, RowExclusive, 0)); err != nil {
			t.Fatal(err)
		}
		go func() {
			if err := borrower.LockTable(t.Context(), kept, RowExclusive, 0); !errors.Is(err, errDeadlock) {
				t.Errorf("the borrower gets %v", err)
			}
			borrower.Rollback()
		}()
		synctest.Wait()
		if err := reclaim(t.Context()); err != nil {
			t.Errorf("the lender gets %v", err)
		}
		lender.Rollback()
		synctest.Wait()
	})
}
