package txn

import (
	"context"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// A commit releases its locks before it is durable, and ordinary reads see only durable commits. But a transaction that gets a lock must
// see everything that the lock's earlier holders have written, in any relation. Applications rely on that when they lock an account and then
// sum its ledger.
//
// So each lock request notes the newest append, and the appends up to it are the transaction's predecessors. They include the commits of
// the earlier holders. A later read waits for the predecessors that have changed what it reads. The writers of a hot row do not wait, as
// long as they only build on the rows that they lock (Tx.Newest).
//
// The methods of this file accept a nil Tx, which has no predecessors.

// notePredecessors is called whenever a lock request succeeds. The caller holds the sequencer's mutex.
func (tx *Tx) notePredecessors() { tx.lastPredecessor = tx.seq.mu.lastAppend }

// AwaitPredecessorsDurable waits until each predecessor has failed or is durable. The end of the log then includes their changes.
func (tx *Tx) AwaitPredecessorsDurable(ctx context.Context) error {
	if tx == nil || tx.lastPredecessor == nil {
		return nil
	}
	select {
	case <-tx.lastPredecessor.Done():
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// AwaitPredecessors waits until the heap has the predecessors' changes of the tables, or of all tables if none is given.
func (tx *Tx) AwaitPredecessors(ctx context.Context, tables ...*catalog.Relation) error {
	if tx == nil || tx.lastPredecessor == nil {
		return nil
	}
	s := tx.seq
	s.mu.Lock()
	needed, applied := s.limitToWritesOf(tables, tx.lastPredecessor.Position), s.mu.applied
	s.mu.Unlock()
	if !applied.Less(needed) {
		return nil
	}
	if s.o.Log.End().Less(needed) {
		if err := tx.AwaitPredecessorsDurable(ctx); err != nil {
			return err
		}
	}
	// The log ends before needed only if an append has failed.
	return s.o.WaitApplied(ctx, minPosition(needed, s.o.Log.End()))
}

// AwaitPredecessorsOfRow is AwaitPredecessors for a read of one row. It waits only if that row may have an unapplied change.
func (tx *Tx) AwaitPredecessorsOfRow(ctx context.Context, table *catalog.Relation, key []byte) error {
	if tx == nil || tx.lastPredecessor == nil {
		return nil
	}
	s := tx.seq
	s.mu.Lock()
	// The rows of a large commit, which sets the barrier, may be missing from mu.pending.
	mayBePending := s.mu.pending.at(Resource{table.ID, string(key)}) != nil || s.mu.applied.Less(s.mu.barrier)
	s.mu.Unlock()
	if !mayBePending && table.Events == nil {
		return nil
	}
	return tx.AwaitPredecessors(ctx, table)
}

// limitToWritesOf lowers the Position at to that of the last change of any of the tables. It returns at if no table is given. The caller
// holds mu.
func (s *Sequencer) limitToWritesOf(tables []*catalog.Relation, at log.Position) log.Position {
	if len(tables) == 0 {
		return at
	}
	var written log.Position
	for _, r := range tables {
		if p := s.mu.lastWrite[r.ID]; written.Less(p) {
			written = p
		}
	}
	return minPosition(at, written)
}
