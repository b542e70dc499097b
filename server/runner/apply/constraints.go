package apply

import (
	"encoding/binary"
	"fmt"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file checks the records of Kafka producers, and all other records that do not come from SQL, against UNIQUE and FOREIGN KEY
// constraints. The outcome depends only on the log up to that record, so a replay decides the same. The records of one append may depend on
// each other in any order, and all records of a Kafka transaction take effect with the append that commits it. So a change that violates a
// constraint is not rejected at once. It waits in a waitList until the end of the append, where resolveBlocked tries it again, and rejects it
// only if the violation remains.

// resolveBlocked runs at the end of an append. It tries again each change that has violated a constraint, applies the changes that have become
// valid, and rejects the others.
func (a *Applier) resolveBlocked() error {
	l := a.waiting
	if l == nil {
		return nil
	}
	defer a.closeWaitList()
	if err := a.retry(l); err != nil {
		return err
	}
	if err := a.applyCycles(l); err != nil {
		return err
	}
	for i := range l.entries {
		if l.entries[i].state == admitted {
			continue
		}
		w, err := l.load(i)
		if err != nil {
			return err
		}
		if err := a.reject(a.o.Catalog.Current(), w.change.Relation, w.partition, []ingest.Fault{w.fault}); err != nil {
			return err
		}
	}
	return nil
}

func (a *Applier) closeWaitList() {
	if a.waiting != nil {
		a.waiting.close()
		a.waiting = nil
	}
}

// retry tries once more to apply each change in l that a constraint has blocked. It tries a change again whenever another change adds or
// removes the row, unique value or reference that has blocked it.
func (a *Applier) retry(l *waitList) (err error) {
	l.isRetrying = true
	defer func() { l.isRetrying = false }()
	next := make([]int, len(l.entries))
	for i := range next {
		next[i] = i
	}
	for len(next) > 0 {
		for _, i := range next {
			if err := a.retryChange(l, i); err != nil {
				return err
			}
		}
		if next, err = l.takeUnblocked(); err != nil {
			return err
		}
	}
	return nil
}

func (a *Applier) retryChange(l *waitList, i int) error {
	if l.entries[i].state != stillBlocked {
		return nil
	}
	w, err := l.load(i)
	if err != nil {
		return err
	}
	o, err := a.applyChecked(w.change)
	if err != nil {
		return err
	}
	if o == nil {
		l.entries[i].state = admitted
	} else if err := l.block(i, o.at); err != nil {
		return err
	}
	return l.makeRoom()
}

// tryProduced applies a producer's change of a row, or returns the violation of a constraint that blocks it. It is applyChecked for a change
// whose row may still have to be decoded.
func (a *Applier) tryProduced(c *ingest.RecordChange) (_ *violation, err error) {
	if isOnlyEncoded := c.Row != nil && len(c.Row) == 0; isOnlyEncoded {
		c = new(*c) // This is a copy, because txn.Sequencer also uses the original.
		if c.Row, err = rows.Decode(c.Relation, c.Encoded); err != nil {
			return nil, err
		}
	}
	return a.applyChecked(c)
}

// violation says why a constraint blocks a change: a referenced row is missing, another row has the same unique value, or a row still
// references the key that the change removes. at identifies that row, value or reference (see dependencyKey), and reason is the error message.
type violation struct{ at, reason string }

// dependencyKey returns a map key for a row of a relation, an entry of a unique index, or the references to one key through a foreign key.
func dependencyKey(id delta.RelationID, key []byte) string {
	return string(append(binary.BigEndian.AppendUint32(nil, uint32(id)), key...))
}

// unblock records that a row was added, or that an index entry or a reference changed. resolveBlocked retries the changes that were blocked by that
// row, entry or reference.
func (a *Applier) unblock(id delta.RelationID, key []byte) {
	if l := a.waiting; l != nil && l.isRetrying {
		l.freed.Add([]byte(dependencyKey(id, key)))
	}
}

// storeBlocked saves the blocked changes ws in the waitList, each with its original record, which is needed if the change is rejected. ws must
// be the changes that were last added to the list. They must all come from the batch b, and be in the order of its records.
func (a *Applier) storeBlocked(ws []blockedChange, b log.PartitionBatch) error {
	index := int32(0)
	for h, err := range record.Batches(b.Batch) {
		if err == nil && len(ws) > 0 {
			err = a.it.Reset(h)
		}
		if err != nil {
			return err
		}
		for ; len(ws) > 0 && a.it.Next(); index++ {
			if index != ws[0].change.Index {
				continue
			}
			w := ws[0]
			w.fault = ingest.NewFault(index, a.it.Record(), w.fault.Reason)
			// ws shrinks as it is stored, and its remaining changes are always the last entries of the wait list.
			if err := a.waiting.store(len(a.waiting.entries)-len(ws), &w); err != nil {
				return err
			}
			ws = ws[1:]
		}
	}
	if len(ws) > 0 {
		return errs.New(errs.Internal, "record %d is not in its batch", ws[0].change.Index)
	}
	return nil
}

// applyChecked applies a change with the ON DELETE and ON UPDATE actions that it causes, or returns the violation of a constraint that blocks it.
func (a *Applier) applyChecked(c *ingest.RecordChange) (*violation, error) {
	// The checks read the write batch, so it must have the buffered changes first.
	if err := a.writeRuns(); err != nil {
		return nil, err
	}
	o, err := a.findViolation(c, nil)
	if err != nil || o != nil {
		return o, err
	}
	o, err = a.applyReferentialActions(c)
	if err != nil || o != nil {
		return o, err
	}
	return nil, a.writeRow(c)
}

// findViolation returns the violation if a change's row violates a unique index or lacks a referenced row, and otherwise nil. isBeingAdded, which may
// be nil, reports whether a referenced row is being added together with the change.
func (a *Applier) findViolation(c *ingest.RecordChange, isBeingAdded func(to rows.Reference) (bool, error)) (*violation, error) {
	rel := c.Relation
	if c.Row == nil {
		return nil, nil
	}
	for x, entry := range rows.Unique(rel, c.Row) {
		key, found, err := a.batch.GetIndex(x.ID, entry)
		if err != nil {
			return nil, err
		}
		if found && string(key) != string(c.Key) {
			return &violation{dependencyKey(x.ID, entry), fmt.Sprintf("duplicate key value violates unique constraint %q", x.Name)}, nil
		}
	}
	for fk, to := range rows.References(a.o.Catalog.Current(), rel, c.Row) {
		// Parent is nil if the referenced table has been dropped.
		exists := to.Parent != nil
		if exists {
			var err error
			exists, err = a.parentExists(to, c)
			if err == nil && !exists && isBeingAdded != nil {
				exists, err = isBeingAdded(to)
			}
			if err != nil {
				return nil, err
			}
		}
		if !exists {
			return &violation{dependencyKeyOf(fk, to), fmt.Sprintf("violates foreign key constraint %q", fk.Name)}, nil
		}
	}
	return nil, nil
}

// dependencyKeyOf returns the map key (see dependencyKey) of the row or unique entry that a foreign key references.
func dependencyKeyOf(fk *catalog.ForeignKey, to rows.Reference) string {
	if to.Index != 0 {
		return dependencyKey(to.Index, to.Key)
	}
	return dependencyKey(fk.Table, to.Key)
}

// parentExists reports whether the row that the change c references through a foreign key will exist once c is applied. A row may reference
// itself.
func (a *Applier) parentExists(to rows.Reference, c *ingest.RecordChange) (bool, error) {
	// own says that the foreign key references its own table. to.Index is 0 if it references the primary key, and otherwise a unique index.
	own := to.Parent.ID == c.Relation.ID
	if to.Index == 0 && own && string(to.Key) == string(c.Key) {
		return true, nil
	} else if to.Index == 0 {
		_, found, err := a.batch.Get(to.Parent.ID, to.Key)
		return found, err
	}
	holder, found, err := a.batch.GetIndex(to.Index, to.Key)
	switch {
	case !own:
		return found, err
	// A table that an earlier release has defined keeps that release's check, so that a replay gives the same rows.
	case c.Relation.Mapping < catalog.ReferenceSemantics:
		return parentExistsLegacy(to, c, found), err
	}
	// The value exists if the new row has it, or if another stored row does. The row that c replaces does not count.
	return hasEntry(to, c.Row) || found && string(holder) != string(c.Key), err
}

// isReferenced reports whether any row of the table child references key through fk. key belongs to the row old, which the change c replaces
// or deletes, so a reference from old itself does not count. The stored index lacks the changes of the current write batch, so
// a.referenceCounts corrects the count.
func (a *Applier) isReferenced(child *catalog.Relation, fk *catalog.ForeignKey, key []byte, c *ingest.RecordChange, old row.Row) (bool, error) {
	n, err := a.countNewReferences(fk.ID, key)
	if err != nil {
		return false, err
	}
	if child.ID == c.Relation.ID {
		if to, ok := rows.Referred(child, child, fk, old); ok && string(to) == string(key) {
			n--
		}
	}
	// n may be negative, so stored entries are counted until they outnumber the removed references.
	it := a.batch.StoredEntries(fk.ID, key, row.After(key))
	for n <= 0 && it.Next() {
		n++
	}
	return n > 0, it.Close()
}

// countNewReferences returns how many references to a key through the foreign key fk the current write batch has added, minus those that it
// has removed.
func (a *Applier) countNewReferences(fk delta.RelationID, key []byte) (int64, error) {
	if a.referenceCounts == nil {
		return 0, nil
	}
	n, err := a.referenceCounts.Get(uint32(fk), key)
	return int64(n), err
}

// countReference updates a.referenceCounts when the write batch adds (change is 1) or removes (change is -1) an entry of a foreign key's
// index. The entry consists of the referenced key and then the parameter key, which is the primary key of the referencing row.
func (a *Applier) countReference(x *catalog.Index, entry, key []byte, change int64) error {
	// A large SQL transaction would need many counts, and no check would read them, because SQL has validated its rows.
	if !x.Foreign || a.size.isLargeAppend() && a.fromSQL {
		return nil
	}
	to := entry[:len(entry)-len(key)]
	if change < 0 {
		a.unblock(x.ID, to)
	}
	n, err := a.countNewReferences(x.ID, to)
	if err != nil {
		return err
	}
	if a.referenceCounts == nil {
		a.referenceCounts = a.o.RetryingSpill().NewIndex(limit.Bytes(a.o.TickBytes() / waitShare))
	}
	a.referenceCounts.Set(uint32(x.ID), to, uint64(n+change))
	// A tick of bounded size has few counts, which can all stay in memory.
	if !a.size.isUnbounded && !a.size.isLarge {
		return nil
	}
	return a.referenceCounts.MakeRoom()
}
