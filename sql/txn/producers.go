package txn

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// A produced record takes no lock, so a table lock does not keep it out. A transaction that checks or rewrites all rows of a table needs the
// table to stay unchanged, and therefore holds its producers back, with the lock mode blockProducers. Their batches are neither appended nor
// acknowledged until the transaction has ended, and so follow its definitions in the log. If the transaction is idle for Options.ProducerTimeout,
// the batch goes first and the transaction fails. On an external Kafka cluster (log.SharedLog) the batch always goes first.

// HoldProducers holds back the batches that are produced to a table until the transaction ends, and waits until the earlier ones are
// applied. The transaction has a table lock that excludes writers. An external Kafka cluster (log.SharedLog) acknowledges batches by
// itself, so they cannot be held back, and such a batch makes the transaction fail instead.
func (tx *Tx) HoldProducers(ctx context.Context, rel delta.RelationID) error {
	if tx.strongLocks[rel]&blockProducers.set() != 0 {
		return nil
	}
	if _, err := tx.lock(ctx, Resource{ID: rel}, blockProducers.set(), noTimeout); err != nil {
		return err
	}
	tx.strongLocks[rel] |= blockProducers.set()
	if r, ok := tx.seq.o.Catalog.Current().ByID(rel); ok && r.Kind == catalog.Stream && !tx.seq.o.Catalog.Current().Sharded(r) {
		return tx.holdStream(ctx, r)
	}
	return tx.seq.AwaitRelation(ctx, rel)
}

// holdStream completes HoldProducers for a stream, whose batches normally bypass the sequencer. They do so again if another transaction
// redefines the stream meanwhile, as a GRANT does. The commit detects that by the end offsets of the topic (checkStreams).
func (tx *Tx) holdStream(ctx context.Context, stream *catalog.Relation) error {
	s := tx.seq
	if err := s.o.OrderStream(ctx, stream); err != nil {
		return err
	}
	if s.o.Log.Shared() == nil {
		if err := s.AwaitRelation(ctx, stream.ID); err != nil {
			return err
		}
		if tx.streamEnds == nil {
			tx.streamEnds = map[delta.RelationID]streamEnd{}
		}
		tx.streamEnds[stream.ID] = streamEnd{stream, s.endOf(stream)}
	}
	_, err := s.AwaitAllApplied(ctx)
	return err
}

// streamEnd is the sum of the end offsets that a stream's partitions had when a transaction began to hold its producers back.
type streamEnd struct {
	stream  *catalog.Relation
	offsets int64
}

func (s *Sequencer) endOf(stream *catalog.Relation) (offsets int64) {
	t, _ := s.o.Log.TopicByID(stream.Topic)
	for i := range t.Partitions {
		b, _ := s.o.Log.Bounds(log.Partition{Topic: stream.Topic, Index: i})
		offsets += b.End
	}
	return offsets
}

// checkStreams fails if a stream has grown although the transaction holds its producers back.
func (tx *Tx) checkStreams() error {
	for id, held := range tx.streamEnds {
		if tx.strongLocks[id]&blockProducers.set() != 0 && tx.seq.endOf(held.stream) != held.offsets {
			return producedConflictError(held.stream)
		}
	}
	return nil
}

// holdsProducers reports whether the transaction has called HoldProducers.
func (tx *Tx) holdsProducers() bool {
	for _, have := range tx.strongLocks {
		if have&blockProducers.set() != 0 {
			return true
		}
	}
	return false
}

// SetWorking records whether the session runs a statement or a commit. Each change advances p.activity, which is odd while it does, so
// awaitTurn can tell that a session has stayed idle between two checks. Only the session's own goroutine calls it.
func (p *LockOwner) SetWorking(on bool) {
	if working := p.activity.Load()&1 == 1; working != on {
		p.activity.Add(1)
	}
}

// areProducersBlocked reports whether a batch for a relation has to wait. The caller holds mu.
func (s *Sequencer) areProducersBlocked(rel delta.RelationID) bool {
	if s.o.Log.Shared() != nil || !s.MayHaveStrongLock(rel) {
		return false
	}
	return slices.ContainsFunc(s.mu.locks.holders(Resource{ID: rel}), func(h holder) bool { return h.modes&blockProducers.set() != 0 && h.tx.abortErr == nil })
}

// awaitTurn waits in the queue of a relation's lock until no transaction holds its producers back. turn is a transaction that only owns this
// lock. Once it has the lock, no transaction can hold the producers back until turn is rolled back. awaitTurn aborts the holders that stay
// idle, or wait for a lock, for Options.ProducerTimeout.
func (s *Sequencer) awaitTurn(ctx context.Context, turn *Tx, rel *catalog.Relation) error {
	res := Resource{ID: rel.ID}
	w := &waiter{holder: holder{turn, awaitProduce.set()}, res: res}
	s.mu.Lock()
	if _, granted := s.mu.locks.tryAcquire(w.holder, res); granted {
		s.mu.Unlock()
		return nil
	}
	s.mu.locks.enqueue(w)
	s.mu.Unlock()
	const checks = 10 // per Options.ProducerTimeout
	ticker := time.NewTicker(s.o.ProducerTimeout / checks)
	defer ticker.Stop()
	// A stall has a holder's LockOwner.activity at the last check, and the number of consecutive checks that have found it idle or blocked.
	type stall struct {
		activity uint64
		checks   int
	}
	stalls := map[*Tx]stall{}
	for {
		select {
		case <-w.done:
			return w.err
		case <-ctx.Done():
			s.mu.Lock()
			s.mu.locks.removeWaiter(w)
			s.mu.Unlock()
			return context.Cause(ctx)
		case <-ticker.C:
		}
		s.mu.Lock()
		for _, h := range slices.Clone(s.mu.locks.holders(res)) {
			if h.modes&blockProducers.set() == 0 {
				continue
			}
			now := stall{activity: h.tx.party.activity.Load()}
			isIdleOrBlocked := now.activity&1 == 0 || h.tx.party.waiter != nil // The counter is odd during a statement.
			if before := stalls[h.tx]; before.activity == now.activity && isIdleOrBlocked {
				now.checks = before.checks + 1
			}
			stalls[h.tx] = now
			timedOut := now.checks >= checks && !h.tx.committed
			if timedOut || h.tx.abortErr != nil {
				h.tx.abortForProduced(rel)
				s.mu.locks.releaseModes(h.tx, res, blockProducers.set()) // it keeps the lock that excludes writers
			}
		}
		s.mu.Unlock()
	}
}

// errAdmitAgain says that the admission of a batch must start over, because the batch has to wait or its relation has been redefined.
var errAdmitAgain = errors.New("the batch must be admitted again")

// admitInTurn calls resolve, which looks up the current definitions of some topics, and then admit. It repeats both while admit fails with
// errAdmitAgain, and in between waits for the transactions that hold the producers of those relations back.
func (s *Sequencer) admitInTurn(ctx context.Context, resolve func() []*catalog.Relation, admit func() (*log.Ticket, error)) (*log.Ticket, error) {
	resolve()
	t, err := admit()
	if err != errAdmitAgain {
		return t, err
	}
	turn := s.Begin(ReadCommitted)
	defer turn.Rollback()
	for err == errAdmitAgain {
		held := slices.Clone(resolve())
		s.mu.Lock()
		held = slices.DeleteFunc(held, func(r *catalog.Relation) bool { return r == nil || !s.areProducersBlocked(r.ID) })
		if len(held) > 0 { // never wait for one relation while holding another's lock, which the blocker may need
			s.mu.locks.release(turn)
		}
		s.mu.Unlock()
		if len(held) > 0 {
			if err := s.awaitTurn(ctx, turn, held[0]); err != nil {
				return nil, err
			}
			resolve()
		}
		t, err = admit()
	}
	return t, err
}

// mayAdmit reports whether batches that were decoded by these definitions can be appended now. The caller holds mu.
func (s *Sequencer) mayAdmit(relations ...*catalog.Relation) bool {
	snap := s.o.Catalog.Current()
	return !slices.ContainsFunc(relations, func(r *catalog.Relation) bool {
		return r.Version < snap.Version(r.ID) || s.areProducersBlocked(r.ID)
	})
}
