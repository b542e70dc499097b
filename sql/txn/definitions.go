package txn

import (
	"context"
	"hash/maphash"
	"slices"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
)

// DDL is transactional: its catalog records, or definitions, commit in the same append as the transaction's rows. This file collects those
// records, and has the locks that serialize changes of the catalog.

// Define adds catalog records to the commit. Rows that the transaction has already written get any added columns, and are discarded if their
// relation is dropped.
func (tx *Tx) Define(rs ...*catalog.Record) error {
	for _, r := range rs {
		tx.erases = tx.erases || r.Erasure != nil
		if r.Dropped {
			tx.changes.Redefine(r.ID, nil)
		} else if r.Relation != nil && tx.changes.Changed(r.ID) {
			tx.changes.Redefine(r.ID, r.Relation.AsTable())
		}
	}
	tx.catalogRecords = append(tx.catalogRecords, rs...)
	return nil
}

func (tx *Tx) listDeletedTopics() (ids []string) {
	for _, r := range tx.catalogRecords {
		if r.Topic != nil && r.Topic.Dropped {
			ids = append(ids, r.Topic.ID)
		}
	}
	return ids
}

// stampBuckets is the length of the arrays in stamps, which are indexed by the hash of a lock's name. A collision is harmless: it only
// causes a statement to be planned again.
const stampBuckets = 4096

// stamps records which commit last held each lock on a part of the catalog, so that LockDefinition can detect a stale plan. Both arrays are
// indexed by the hash of the lock's name. The array any has the Position of the last commit that held the lock in any mode. The array
// exclusive has that of the last commit that held it exclusively.
type stamps struct{ any, exclusive [stampBuckets]log.Position }

var stampSeed = maphash.MakeSeed()

func stampOf(name string) uint64 { return maphash.String(stampSeed, name) % stampBuckets }

// LockDefinition locks a part of the catalog until the transaction's commit is applied. The caller chooses the name that stands for that
// part. The result is the Position of the last commit that held the lock in a conflicting mode, so a plan made before that Position may be
// stale. It is zero if the transaction already holds the lock.
func (tx *Tx) LockDefinition(ctx context.Context, name string, exclusive bool, timeout time.Duration) (changed log.Position, err error) {
	// A shared request conflicts only with exclusive holders, and an exclusive request with all holders. stamp points into the matching array.
	s, want := tx.seq, Share.set()
	stamp := &s.mu.stamps.exclusive[stampOf(name)]
	tx.locksDefinitions = true
	if exclusive {
		want, stamp = want|Exclusive.set(), &s.mu.stamps.any[stampOf(name)]
	}
	if added, err := tx.lock(ctx, Resource{definitionSpace, name}, want, timeout); err != nil || added == 0 {
		return log.Position{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return *stamp, nil
}

// stampDefinitions records the Position of the commit of tx for each definition lock that it holds. The caller holds the sequencer's mutex.
func (tx *Tx) stampDefinitions(at log.Position) {
	s := tx.seq
	for _, res := range tx.held {
		if res.ID != definitionSpace {
			continue
		}
		s.mu.stamps.any[stampOf(res.Key)] = at
		if slices.ContainsFunc(s.mu.locks.holders(res), func(h holder) bool { return h.modes&Exclusive.set() != 0 }) {
			s.mu.stamps.exclusive[stampOf(res.Key)] = at
		}
	}
}

// UseReserve notes that the transaction frees space. Unless it also writes rows or needs space, it can commit on a full disk.
func (tx *Tx) UseReserve() { tx.freesSpace = true }

// NeedSpace records that applying the transaction's DDL writes much data. Such a transaction must not commit on a full disk, where it could
// not be applied and would block all later commits.
func (tx *Tx) NeedSpace() { tx.needsSpace = true }

// UsesReserve reports whether the commit is let through on a full disk.
func (tx *Tx) UsesReserve() bool {
	return tx.freesSpace && !tx.needsSpace && tx.changes.Empty() && len(tx.catalogRecords) > 0
}

// Records returns the catalog records that Define has added to the transaction.
func (tx *Tx) Records() []*catalog.Record { return tx.catalogRecords }

// Topic returns this transaction's last definition of a topic, or nil if it has none.
func (tx *Tx) Topic(id log.TopicID) *log.TopicRecord {
	for _, r := range slices.Backward(tx.catalogRecords) {
		if r.Topic != nil && r.Topic.ID == id.String() {
			return r.Topic
		}
	}
	return nil
}
