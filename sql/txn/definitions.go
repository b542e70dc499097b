package txn

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// Define notes catalog records to be appended with the data. Rows written before them get the columns they add, or go with their
// relation.
func (tx *Tx) Define(rs ...*catalog.Record) error {
	for _, r := range rs {
		if r.Dropped {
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
		c.Relation = r.Relation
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

// Fits fails with 40001 when tx has written to a relation that has a newer definition in snap, against which its next
// statement is planned.
func (tx *Tx) Fits(snap *catalog.Snapshot) error {
	if tx.fits == snap {
		return nil
	}
	for r := range tx.Relations() {
		if r.Version < snap.Version(r.ID) {
			return redefinedError(r)
		}
	}
	tx.fits = snap
	return nil
}

func redefinedError(r *catalog.Relation) error {
	return errs.SQL(codes.SerializationFailure, "relation %q was changed concurrently", r.Name).WithHint("Retry the transaction.")
}

// UseReserve notes that the transaction frees space. Unless it also writes rows, it can commit on a full disk.
func (tx *Tx) UseReserve() { tx.reserve = true }

// UsesReserve reports whether the commit is let through on a full disk.
func (tx *Tx) UsesReserve() bool { return tx.reserve && tx.Count() == 0 && len(tx.records) > 0 }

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
