package broker

import (
	"cmp"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// Clients choose transactional ids freely, so their number is limited. At the limit, a new id evicts the ids that have been idle longest.
// The eviction is an event, a change of state that is written to the journal, so every member and every replay forgets the same ids.

// evictedShare is the divisor for an eviction: one twentieth of the idle transactional ids is evicted at once, because choosing any requires
// sorting them all.
const evictedShare = 20

// txnsEvicted is the event that forgets idle transactional ids before they expire. It lists the producer id of each.
type txnsEvicted []int64

func (txnsEvicted) kind() eventKind { return eventEvicted }

func (v txnsEvicted) encode(e *encoder) {
	e.uint(uint64(len(v)))
	for _, producer := range v {
		e.int(producer)
	}
}

func decodeTxnsEvicted(d *decoder) (v txnsEvicted) {
	for range d.Count() {
		v = append(v, d.Int())
	}
	return v
}

func (v txnsEvicted) apply(s *state) {
	for _, producer := range v {
		if t := s.txnOf[producer]; t != nil && t.status != log.TxnOngoing {
			delete(s.txns, t.id)
			delete(s.txnOf, producer)
		}
	}
}

// evictTxns returns the event that makes room for a new transactional id, by forgetting the ids that have been idle longest. Errors: Limit.
func (s *state) evictTxns() (event, error) {
	idle := make([]*txn, 0, len(s.txns))
	for _, t := range s.txns {
		if t.status != log.TxnOngoing {
			idle = append(idle, t)
		}
	}
	if len(idle) == 0 {
		return nil, errs.New(errs.Limit, "the limit of %d open transactions is reached", len(s.txns))
	}
	slices.SortFunc(idle, func(a, b *txn) int {
		return cmp.Or(cmp.Compare(a.updated, b.updated), cmp.Compare(a.producer.ID, b.producer.ID))
	})
	var evicted txnsEvicted
	for _, t := range idle[:max(len(idle)/evictedShare, 1)] {
		evicted = append(evicted, t.producer.ID)
	}
	return evicted, nil
}
