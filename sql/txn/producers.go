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

// A record from a Kafka producer takes no lock, so a table lock does not keep it out. A transaction that checks or rewrites all rows of a
// table needs the table to stay unchanged, and therefore blocks the table's producers with the special lock mode blockProducers. Their
// batches are neither appended nor acknowledged until the transaction has ended, so they follow its DDL in the log. If the transaction is
// idle for Options.ProducerTimeout, a waiting batch proceeds and the transaction fails. An external Kafka cluster (log.SharedLog) cannot be
// blocked, so there a batch always proceeds at once.

// HoldProducers blocks the Kafka producers of a relation until the transaction ends, and waits until their earlier batches are applied. The
// transaction must hold a table lock that excludes writers. An external Kafka cluster (log.SharedLog) acknowledges batches by itself, so its
// producers cannot be blocked, and a new batch makes the transaction fail instead.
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

// holdStream does the extra work of HoldProducers for a stream. A stream's batches normally bypass the sequencer, so holdStream routes them
// through it. If another transaction redefines the stream meanwhile, as a GRANT does, the batches bypass the sequencer again. To detect that
// at the commit (checkStreams), holdStream records the topic's end offsets.
func (tx *Tx) holdStream(ctx context.Context, stream *catalog.Relation) error {
	s := tx.seq
	if err := s.o.OrderStream(ctx, stream); err != nil {
		return err
	}
	// The end offsets are recorded only for the local log, because the producers of an external Kafka cluster cannot be blocked.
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

// SetWorking records whether the session is running a statement or a commit. Each change of that state increments p.activity, so the counter
// is odd while the session works. A blocked producer (awaitTurn) compares two readings of the counter to tell that the session has stayed
// idle. Only the session's own goroutine may call SetWorking.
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

// awaitTurn makes a produced batch wait until no transaction blocks the producers of a relation. The argument turn is a placeholder
// transaction that owns the batch's lock on the relation. Once it has that lock, no transaction can block the producers until turn is rolled
// back. awaitTurn aborts a blocking transaction that stays idle, or waits for a lock, for Options.ProducerTimeout.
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
	// stall tracks one transaction that blocks the producers. It has the session's activity counter at the last check, and the number of
	// consecutive checks that have found the session idle or waiting for a lock.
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
				// The aborted transaction stops blocking producers, but keeps its table lock against SQL writers.
				s.mu.locks.releaseModes(h.tx, res, blockProducers.set())
			}
		}
		s.mu.Unlock()
	}
}

// errAdmitAgain says that the admission of a batch must start over, because the batch has to wait or its relation has been redefined.
var errAdmitAgain = errors.New("the batch must be admitted again")

// admitInTurn admits a produced append, with retries. Each attempt calls resolve, which looks up the current definitions of the append's
// relations, and then admit. If admit fails with errAdmitAgain, admitInTurn waits for any transaction that blocks the producers of those
// relations, and tries again.
func (s *Sequencer) admitInTurn(ctx context.Context, resolve func() []*catalog.Relation, admit func() (*log.Ticket, error)) (*log.Ticket, error) {
	resolve()
	t, err := admit()
	if err != errAdmitAgain {
		return t, err
	}
	// turn is a placeholder transaction that owns the batch's locks (awaitTurn). In each attempt, held lists the relations whose producers
	// are blocked. The attempt waits for the first of them only, and admit fails again if another is still blocked.
	turn := s.Begin(ReadCommitted)
	defer turn.Rollback()
	for err == errAdmitAgain {
		held := slices.Clone(resolve())
		s.mu.Lock()
		held = slices.DeleteFunc(held, func(r *catalog.Relation) bool { return r == nil || !s.areProducersBlocked(r.ID) })
		// The locks from earlier attempts are released before the wait, because the blocking transaction may need one of them.
		if len(held) > 0 {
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

// mayAdmit reports whether produced batches for the relations can be appended now. They cannot if a relation has a newer definition than the
// given one, by which they were decoded, or if a transaction blocks its producers. The caller holds mu.
func (s *Sequencer) mayAdmit(relations ...*catalog.Relation) bool {
	snap := s.o.Catalog.Current()
	return !slices.ContainsFunc(relations, func(r *catalog.Relation) bool {
		return r.Version < snap.Version(r.ID) || s.areProducersBlocked(r.ID)
	})
}
