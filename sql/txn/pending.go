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

// A commit is acknowledged early, before the heap has it, only within these limits. They bound the memory of the rows that wait to be
// applied, and the time that a scan waits for the heap.
const (
	maxEarlyAckBytes = 64 << 10 // of one transaction, by Tx.Size
	maxEarlyAckLag   = 2048     // appends by which the commit may be ahead of the heap
)

// pendingRow is one version of a row, or of a unique index's entry, that is ordered and not yet in the heap.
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

// hasFailed reports whether the append has failed. The log gives its Position to a later append.
func (p *pendingRow) hasFailed() bool { return log.Failed(p.ticket) != nil }

// newestValid returns the newest version, from p back, that is still pending and whose append has not failed, or nil.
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

// newest returns the newest version of res. That is its version in memory if one waits to be applied, and otherwise the stored version,
// which the function applied reads. If only the applier can tell the value (pendingRow.valueUnknown), newest first waits for the applier. It
// ignores a further such version that was submitted during the wait.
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

// addDependency notes an append without which tx must not commit. A full disk may still refuse that append and accept a later one.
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

// AwaitSeen waits until all commits whose rows the transaction has seen under its locks are durable. A commit releases its locks earlier,
// and may still fail; AwaitSeen then fails with 40001. It must be called before a client gets a result that depends on such a row, as when
// a row is skipped, unless the transaction's own append confirms that result.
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
	if s.o.Hurry == nil || s.mu.applied.Less(s.mu.barrier) || pos.Sequence-s.mu.applied.Sequence > maxEarlyAckLag {
		return false
	}
	s.mu.lastEarlyAck = pos
	s.heapIsBehind.Store(true)
	for r := range tx.Relations() {
		if s.o.Catalog.Current().IsReadByView(r.ID) {
			tx.party.lastViewInputCommit = pos
			// Other sessions read a materialized view without waiting for this commit, so it is applied at once to keep the view fresh.
			s.o.Hurry()
		}
	}
	return true
}

// setBarrier notes an append that takes long to apply, or whose effects the sequencer does not fully know. Until it is applied, every new
// commit waits for the applier before it is acknowledged, so that no reader has to wait behind it. The caller holds mu.
func (s *Sequencer) setBarrier(pos log.Position) {
	s.mu.barrier = pos
	if s.o.Hurry != nil {
		s.o.Hurry()
	}
}

// Behind reports whether the heap may lack an acknowledged commit.
func (s *Sequencer) Behind() bool { return s.heapIsBehind.Load() }

// AwaitAcknowledged waits until the heap has every acknowledged commit that changed one of the tables, or any table if none is given. Callers
// use it before they read the heap.
func (s *Sequencer) AwaitAcknowledged(ctx context.Context, tables ...*catalog.Relation) error {
	if !s.heapIsBehind.Load() {
		return nil
	}
	s.mu.Lock()
	at := s.mu.lastEarlyAck
	if len(tables) > 0 {
		var written log.Position
		for _, r := range tables {
			if p := s.mu.lastWrite[r.ID]; written.Less(p) {
				written = p
			}
		}
		at = minPosition(at, written)
	}
	s.mu.Unlock()
	return s.o.WaitApplied(ctx, minPosition(at, s.o.Log.End()))
}

func minPosition(a, b log.Position) log.Position {
	if b.Less(a) {
		return b
	}
	return a
}

// Acknowledged returns a row's newest durable version if the heap may lack it. encoded is nil for a deleted row. When pending is false, the
// heap has every acknowledged change of the row.
func (s *Sequencer) Acknowledged(ctx context.Context, table *catalog.Relation, key []byte) (encoded []byte, pending bool, err error) {
	if table.Events != nil { // a pending event lacks its offset and position
		return nil, false, s.AwaitAcknowledged(ctx, table)
	}
	if !s.heapIsBehind.Load() {
		return nil, false, nil
	}
	s.mu.Lock()
	if s.mu.lastAppend.Position != s.mu.lastEarlyAck || s.mu.applied.Less(s.mu.barrier) { // the heap may get rows that are newer than the pending ones
		s.mu.Unlock()
		return nil, false, s.AwaitAcknowledged(ctx, table)
	}
	defer s.mu.Unlock()
	p := s.mu.pending.at(Resource{table.ID, string(key)})
	if p == nil {
		return nil, false, nil
	}
	end := s.o.Log.End() // read first: an append is marked as refused before the end passes its Position
	for p = p.newestValid(); p != nil; p = p.older.newestValid() {
		if !end.Less(p.ticket.Position) {
			return p.row, true, nil
		}
	}
	return nil, false, nil
}
