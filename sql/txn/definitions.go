package txn

import (
	"context"
	"hash/maphash"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// Define notes catalog records to be appended with the data. Rows written before them get the columns they add, or go with their
// relation.
func (tx *Tx) Define(rs ...*catalog.Record) error {
	if err := tx.Unpack(); err != nil {
		return err
	}
	for _, r := range rs {
		if tx.erases = tx.erases || r.Erasure != nil; r.Dropped {
			tx.forget(r.ID)
		} else if err := tx.widen(r); err != nil {
			return err
		}
	}
	tx.records = append(tx.records, rs...)
	if tx.disk != nil {
		tx.disk.define(tx.records)
	}
	return nil
}

// forget leaves out the changes of a dropped relation. Savepoints keep them.
func (tx *Tx) forget(id delta.RelationID) {
	of := func(c Change) bool { return c.Relation.ID == id }
	if !slices.ContainsFunc(tx.changes, of) {
		return
	}
	tx.detachChanges()
	// A claim's place counts the changes before it.
	tx.claimed = slices.Clone(tx.claimed)
	first, seen, gone := tx.Count()-len(tx.changes), 0, 0
	for i := range tx.claimed {
		for ; seen < min(tx.claimed[i].at-first, len(tx.changes)); seen++ {
			if of(tx.changes[seen]) {
				gone++
			}
		}
		tx.claimed[i].at -= gone
	}
	tx.changes = slices.DeleteFunc(tx.changes, of)
	tx.indexChanges()
}

// widen brings the changes of the defined relation to its new definition. Savepoints keep the changes as they were.
func (tx *Tx) widen(r *catalog.Record) (err error) {
	if r.Relation == nil || !slices.ContainsFunc(tx.changes, func(c Change) bool { return c.Relation.ID == r.ID }) {
		return nil
	}
	tx.detachChanges()
	tx.indexChanges()
	for i := range tx.changes {
		c := &tx.changes[i]
		if c.Relation.ID != r.ID {
			continue
		}
		c.Relation = r.Relation.AsTable()
		if c.Old, err = rows.Widen(r.Relation, slices.Clip(c.Old)); err != nil {
			return err
		}
		if c.New, err = rows.Widen(r.Relation, slices.Clip(c.New)); err != nil {
			return err
		}
	}
	return nil
}

// Count is how many changes there are.
func (tx *Tx) Count() int {
	if tx.disk != nil {
		return tx.disk.count + len(tx.changes)
	}
	return len(tx.changes)
}

// stampBuckets is the number of stamps of each kind. Names that share a stamp only cause a statement to be planned once more.
const stampBuckets = 4096

// stamps have the Position of the last commit that held the lock of a definition: in any mode, and exclusively.
type stamps struct{ any, exclusive [stampBuckets]log.Position }

var stampSeed = maphash.MakeSeed()

func stampOf(name string) uint64 { return maphash.String(stampSeed, name) % stampBuckets }

// LockDefinition locks a part of the catalog, by a name of the caller's choice, until the transaction's commit is applied. If the lock is new
// to the transaction, changed is the Position of the last commit that it would have had to wait for. A plan from before may be out of date.
func (tx *Tx) LockDefinition(ctx context.Context, name string, exclusive bool, timeout time.Duration) (changed log.Position, err error) {
	s, want := tx.seq, Share.set()
	stamp := &s.mu.stamps.exclusive[stampOf(name)]
	if tx.defines = true; exclusive {
		want, stamp = want|Exclusive.set(), &s.mu.stamps.any[stampOf(name)]
	}
	if added, err := tx.lock(ctx, Resource{definitionSpace, name}, want, timeout); err != nil || added == 0 {
		return log.Position{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return *stamp, nil
}

// stampDefinitions notes the commit of tx with the definitions that it has locked. The caller holds the sequencer's mutex.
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
func (tx *Tx) UseReserve() { tx.reserve = true }

// NeedSpace notes that the stores write much for the transaction's definitions. On a full disk its commit would block all later ones.
func (tx *Tx) NeedSpace() { tx.needsSpace = true }

// UsesReserve reports whether the commit is let through on a full disk.
func (tx *Tx) UsesReserve() bool {
	return tx.reserve && !tx.needsSpace && tx.Count() == 0 && len(tx.records) > 0
}

// Records are the catalog records noted so far.
func (tx *Tx) Records() []*catalog.Record { return tx.records }

// Topic is what this transaction makes of a topic; nil: it leaves it alone.
func (tx *Tx) Topic(id log.TopicID) *log.TopicRecord {
	for _, r := range slices.Backward(tx.records) {
		if r.Topic != nil && r.Topic.ID == id.String() {
			return r.Topic
		}
	}
	return nil
}
