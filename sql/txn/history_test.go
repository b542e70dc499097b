package txn

import (
	"testing"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// The history keeps what the oldest snapshot lacks and no more. Where it has overflowed, a write to any row of a table conflicts.
func TestHistoryBounds(t *testing.T) {
	s, table := New(Options{}), &catalog.Relation{ID: catalog.FirstID}
	at := func(n uint64) log.Position { return log.Position{Epoch: 1, Sequence: n} }
	write := func(n uint64, key string, encoded []byte) {
		s.mu.history.add(Resource{table.ID, key}, encoded, at(n))
		s.mu.lastWrite[table.ID] = at(n)
		s.Applied(at(n))
	}
	begin := func(n uint64) *Tx {
		tx := s.Begin(Serializable)
		tx.SetSnapshot(at(n), (*heap.Snapshot)(nil))
		tx.ReadKey(table, []byte("read"))
		return tx
	}
	expect := func(when string, versions int) {
		t.Helper()
		if got := len(s.mu.history.versions); got != versions {
			t.Errorf("%s: %d versions, want %d", when, got, versions)
		}
	}
	write(1, "read", nil)
	expect("without a snapshot", 0)
	older := begin(1)
	write(2, "read", nil)
	newer := begin(2)
	write(3, "other", nil)
	if older.CheckReads() == nil || newer.CheckReads() != nil {
		t.Error("only the older transaction has read a row that was changed afterwards")
	}
	older.Rollback()
	write(4, "other", nil)
	expect("after the older transaction", 2)
	write(5, "other", make([]byte, maxHistory))
	expect("after an overflow", 0)
	if newer.CheckReads() == nil {
		t.Error("a transaction passes although the history has lost changes of its table")
	}
	newer.Rollback()
	write(6, "other", nil)
	expect("after the last transaction", 0)
}
