package txn

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/miracledb/miracledb/views/catalog"
)

// A batch waits for a transaction that works, however long that takes, and ends one that has stopped working.
func TestProducerPatience(t *testing.T) {
	s, table := New(Options{Catalog: catalog.New(), ProducerTimeout: 10 * time.Millisecond}), &catalog.Relation{ID: catalog.FirstID, Name: "t"}
	migration := s.Begin(ReadCommitted)
	if err := errors.Join(migration.LockTable(t.Context(), table.ID, Share, 0), migration.HoldProducers(t.Context(), table.ID)); err != nil {
		t.Fatal(err)
	}
	migration.party.SetWorking(true)
	short, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := s.awaitTurn(short, s.Begin(ReadCommitted), table); !errors.Is(err, context.DeadlineExceeded) || migration.abortErr != nil {
		t.Fatalf("beside a working transaction: %v, and it has the error %v", err, migration.abortErr)
	}
	migration.party.SetWorking(false)
	if err := s.awaitTurn(t.Context(), s.Begin(ReadCommitted), table); err != nil || migration.abortErr == nil {
		t.Fatalf("beside an idle transaction: %v, and it has the error %v", err, migration.abortErr)
	}
}
