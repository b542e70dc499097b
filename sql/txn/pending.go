package txn

import (
	"context"
	"maps"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// A row is pending from the moment when its commit is ordered in the log until the applier has written it to the heap, which stores the
// tables. The sequencer keeps pending rows in memory for two kinds of readers:
//   - A writer that has locked a row builds on its newest version, even one that is not durable yet (Tx.Newest). It must then fail if that
//     append fails (Tx.addDependency).
//   - A query must see every acknowledged commit, and a small commit is acknowledged before it is applied. So a query reads the pending
//     version (Acknowledged), or waits (AwaitAcknowledged).

// A commit may be acknowledged as soon as it is durable, before it is applied to the tables, but only within these limits. They bound the
// memory of the unapplied rows, and the time that a scan waits for them to be applied.
const (
	maxEarlyAckBytes = 64 << 10 // the greatest Tx.Size of such a commit
	maxEarlyAckLag   = 2048     // the most appends by which the commit may be ahead of the applier
)

// pendingRow is one version of a row, or of an entry of a unique index, whose append has a Position in the log but is not applied to the
// tables yet.
type pendingRow struct {
	res    Resource
	row    []byte // nil for a deleted row
	ticket *log.Ticket
	older  *pendingRow
	// valueUnknown says that the row's value is unknown until the append is applied, because a constraint may reject the produced record, or
	// because the row was not kept in memory (backlog.go).
	valueUnknown bool
	// dropped says that this version and all older ones are no longer pending, so readers must use the heap.
	dropped bool
}

// hasFailed reports whether the append that wrote this version has failed. Positions cannot tell that, because the log reuses the Position
// of a failed append.
func (p *pendingRow) hasFailed() bool { return log.Failed(p.ticket) != nil }

// newestValid follows the chain of versions from p to older ones. It returns the first that is still unapplied and whose append has not
// failed, or nil. p may be nil.
func (p *pendingRow) newestValid() *pendingRow {
	for ; p != nil && !p.dropped; p = p.older {
		if !p.hasFailed() {
			return p
		}
	}
	return nil
}

// setPending notes the newest version of a row. The caller holds mu.
func (s *Sequencer) setPending(p *pendingRow) {
	s.indexAllBatches(p.res.ID)
	s.addPending(p)
}

func (s *Sequencer) addPending(p *pendingRow) {
	p.older = s.mu.pending.at(p.res)
	s.mu.pending.set(p.res, p)
	s.mu.pendingQueue = append(s.mu.pendingQueue, p)
}

// Applied tells the sequencer that the heap has every append up to at. The sequencer drops the rows that it has kept in memory for those
// appends.
func (s *Sequencer) Applied(at log.Position) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.applied = at
	s.heapIsBehind.Store(at.Less(s.mu.lastEarlyAck))
	s.producedIsBehind.Store(at.Less(s.mu.producedAt))
	s.mu.history.prune(at)
	s.pruneDepartures()
	s.forgetPruned()
	s.pruneUnindexed()
	s.releaseAttached()
	s.mu.backlog.dropFinished(s.isAppliedOrFailed)
	maps.DeleteFunc(s.mu.backlog.uncached, func(_ delta.RelationID, last log.Position) bool { return !at.Less(last) })
	for len(s.mu.pendingQueue) > 0 {
		p := s.mu.pendingQueue[0]
		if at.Less(p.ticket.Position) && !p.hasFailed() {
			break
		}
		if s.mu.pending.at(p.res) == p {
			s.mu.pending.delete(p.res)
		}
		p.dropped, p.older = true, nil
		s.mu.pendingQueue[0], s.mu.pendingQueue = nil, s.mu.pendingQueue[1:]
	}
}

// findPending returns the newest version of res that is not applied, or nil. If the table or index has unapplied changes that were not kept in
// memory, that version is unknown. The result then has valueUnknown set, and no ticket.
func (s *Sequencer) findPending(res Resource) *pendingRow {
	s.lockAndIndex(res.ID)
	defer s.mu.Unlock()
	if s.hasUncached(res.ID) {
		return &pendingRow{res: res, valueUnknown: true}
	}
	return s.mu.pending.at(res).newestValid()
}

// Newest returns the newest version of a row, even one that is not durable or applied yet, without locking it.
func (tx *Tx) Newest(ctx context.Context, rel delta.RelationID, key []byte) (encoded []byte, found bool, err error) {
	return tx.newest(ctx, Resource{rel, string(key)}, tx.seq.o.Rows.Get)
}

// newest returns the newest version of a row or an index entry. It prefers an unapplied version in memory, and otherwise reads the stored
// one with the function applied. If an unapplied version's value is unknown (pendingRow.valueUnknown), it first waits for the applier. It
// waits only once, and reads the stored version if another unknown version has been submitted meanwhile.
func (tx *Tx) newest(ctx context.Context, res Resource, applied func(delta.RelationID, []byte) ([]byte, bool, error)) ([]byte, bool, error) {
	if tx.Truncated(res.ID) {
		return nil, false, nil
	}
	s := tx.seq
	p := s.findPending(res)
	if p != nil && p.valueUnknown {
		if _, err := s.AwaitAllApplied(ctx); err != nil {
			return nil, false, err
		}
		p = s.findPending(res)
	}
	if p != nil && !p.valueUnknown {
		tx.addDependency(p.ticket)
		return p.row, p.row != nil, nil
	}
	if err := s.o.AwaitTable(ctx, res.ID); err != nil {
		return nil, false, err
	}
	return applied(res.ID, []byte(res.Key))
}

// addDependency records that tx has used rows of the append t, and so must fail if t fails. The order of the log does not ensure that,
// because a full disk may refuse t and accept a later append.
func (tx *Tx) addDependency(t *log.Ticket) {
	select {
	case <-t.Done():
		if t.Err() == nil {
			return
		}
	default:
	}
	if n := len(tx.dependencies); n == 0 || tx.dependencies[n-1] != t {
		tx.dependencies = append(tx.dependencies, t)
	}
}

// awaitDependencies waits until the appends that tx builds on are durable.
func (tx *Tx) awaitDependencies(ctx context.Context) error {
	for _, t := range tx.dependencies {
		if err := t.Wait(ctx); err != nil {
			return err
		}
	}
	return nil
}

// AwaitSeen waits until the commits whose rows the transaction has read under its locks are durable. A commit releases its locks before it
// is durable and may still fail, in which case AwaitSeen fails with 40001.
//
// It must be called before a client gets a result that depends on such a row, such as an insert that is skipped because the row exists. The
// call is not needed if the transaction's own append confirms the result, since that append fails if those commits do.
func (tx *Tx) AwaitSeen(ctx context.Context) error {
	err := tx.awaitDependencies(ctx)
	switch {
	case err == nil:
		tx.dependencies = nil
	case ctx.Err() == nil:
		return errs.SQL(codes.SerializationFailure, "could not serialize access because a concurrent commit may have failed").
			WithDetail("%v", err).WithHint("Retry the transaction.")
	}
	return err
}

// tryEarlyAck decides whether tx, just submitted at pos, is acknowledged as soon as it is durable, without waiting for the applier.
// The caller holds mu.
func (s *Sequencer) tryEarlyAck(tx *Tx, pos log.Position) bool {
	// The commit must wait for the applier if early acknowledgments are off (Hurry is nil), if a slow append is still unapplied (setBarrier),
	// or if the applier is too far behind.
	if s.o.Hurry == nil || s.mu.applied.Less(s.mu.barrier) || pos.Sequence-s.mu.applied.Sequence > maxEarlyAckLag {
		return false
	}
	s.mu.lastEarlyAck = pos
	s.heapIsBehind.Store(true)
	for r := range tx.Relations() {
		if s.o.Catalog.Current().IsReadByView(r.ID) {
			tx.party.lastViewInputCommit = pos
			// Readers and subscribers of the view will wait for this commit, so the applier is asked to apply it at once instead of batching
			// it with later ones.
			s.o.Hurry()
		}
	}
	return true
}

// setBarrier records that the append at pos takes long to apply, or has effects that only the applier can determine. Until that append is
// applied, new commits are acknowledged only once they are applied too. A query must see all acknowledged commits, so it would otherwise
// have to wait for the slow append. The caller holds mu.
func (s *Sequencer) setBarrier(pos log.Position) {
	s.mu.barrier = pos
	if s.o.Hurry != nil {
		s.o.Hurry()
	}
}

// Behind reports whether some commit may have been acknowledged to its client but not yet applied to the tables' storage.
func (s *Sequencer) Behind() bool { return s.heapIsBehind.Load() }

// AwaitAcknowledged waits until the heap has every acknowledged commit that changed one of the tables, or any table if none is given. Callers
// use it before they read the heap.
func (s *Sequencer) AwaitAcknowledged(ctx context.Context, tables ...*catalog.Relation) error {
	if !s.heapIsBehind.Load() {
		return nil
	}
	s.mu.Lock()
	at := s.limitToWritesOf(tables, s.mu.lastEarlyAck)
	s.mu.Unlock()
	// An acknowledged commit is durable, so the wait never needs to go beyond the durable end of the log.
	return s.o.WaitApplied(ctx, minPosition(at, s.o.Log.End()))
}

// Unapplied returns the Position that the heap must reach to have every acknowledged record that changes the relations, or zero if it is
// known to have them. Unlike a commit, a produced record is always acknowledged without waiting for the applier.
func (s *Sequencer) Unapplied(relations []*catalog.Relation) (at log.Position) {
	for _, r := range relations {
		switch r.Kind {
		case catalog.Table:
			if s.producedIsBehind.Load() {
				s.mu.Lock()
				at = s.limitToWritesOf(relations, s.mu.producedAt)
				s.mu.Unlock()
			}
		case catalog.Stream, catalog.Rejected:
			return s.o.Log.End()
		}
	}
	if at.IsZero() {
		return at
	}
	return minPosition(at, s.o.Log.End())
}

// noteProduced records that the append at pos has records for a table. The caller holds mu.
func (s *Sequencer) noteProduced(pos log.Position) {
	s.mu.producedAt = pos
	s.producedIsBehind.Store(true)
}

func minPosition(a, b log.Position) log.Position {
	if b.Less(a) {
		return b
	}
	return a
}

// Acknowledged lets a read by primary key see a commit that is durable but not yet applied to the heap, which stores the tables. If pending
// is true, encoded is the row's newest durable version, or nil for a deleted row. If pending is false, the heap has every acknowledged
// change of the row, and the caller must read it there.
func (s *Sequencer) Acknowledged(ctx context.Context, table *catalog.Relation, key []byte) (encoded []byte, pending bool, err error) {
	// An event in memory lacks the columns with its offset and position, so the reader must wait until it is applied.
	if table.Events != nil {
		return nil, false, s.AwaitAcknowledged(ctx, table)
	}
	if !s.heapIsBehind.Load() {
		return nil, false, nil
	}
	s.mu.Lock()
	// An append that is not acknowledged early may be under way, so the heap may get a version of the row that is newer than the one in
	// memory. The reader must then use the heap.
	if s.mu.lastAppend.Position != s.mu.lastEarlyAck || s.mu.applied.Less(s.mu.barrier) {
		s.mu.Unlock()
		return nil, false, s.AwaitAcknowledged(ctx, table)
	}
	defer s.mu.Unlock()
	p := s.mu.pending.at(Resource{table.ID, string(key)})
	if p == nil {
		return nil, false, nil
	}
	// The end of the log is read before the versions are checked for failure. A failed append is marked as such before the end passes its
	// Position, so it cannot be mistaken for a durable one.
	end := s.o.Log.End()
	for p = p.newestValid(); p != nil; p = p.older.newestValid() {
		if !end.Less(p.ticket.Position) {
			return p.row, true, nil
		}
	}
	return nil, false, nil
}
