package apply

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file checks produced records, which come from Kafka producers and the like and not from SQL, against UNIQUE and FOREIGN KEY
// constraints. The outcome depends only on the log's prefix. The records of one append may depend on each other in any order, and all
// records of a Kafka transaction take effect with the append that commits it. So a change that violates a constraint is not rejected at
// once. It waits until the end of the append, where settle tries it again, and rejects it only if the violation remains.

// waiting is a producer's change of a row that a constraint has blocked.
type waiting struct {
	change    *ingest.RecordChange
	partition int32
	fault     ingest.Fault // its Reason is cleared when the change is applied
	over      bool         // the change was applied, or superseded by a later change of the same row
}

// settle applies the waiting changes that are now valid, and rejects the others. It tries each change once, and again whenever the row,
// unique value or reference that has blocked it changes.
func (a *Applier) settle() error {
	if len(a.waiting) == 0 {
		return nil
	}
	a.settling = true
	met := map[string][]int{}
	next := make([]int, len(a.waiting))
	for i := range next {
		next[i] = i
	}
	for len(next) > 0 {
		for _, i := range next {
			w := &a.waiting[i]
			if w.over {
				continue
			}
			o, err := a.admit(w.change)
			if err != nil {
				return err
			}
			if o != nil {
				met[o.at] = append(met[o.at], i)
				continue
			}
			w.over, w.fault.Reason = true, ""
		}
		next = next[:0]
		for _, at := range a.freed {
			next = append(next, met[at]...)
			delete(met, at)
		}
		a.freed = a.freed[:0]
		slices.Sort(next)
	}
	a.settling = false
	if err := a.admitCycles(); err != nil {
		return err
	}
	for i := range a.waiting {
		w := &a.waiting[i]
		if w.fault.Reason == "" {
			continue
		}
		if err := a.reject(a.o.Catalog.Current(), w.change.Relation, w.partition, []ingest.Fault{w.fault}); err != nil {
			return err
		}
	}
	clear(a.waiting)
	a.waiting = a.waiting[:0]
	clear(a.waits)
	return nil
}

// supersede ends the wait of an earlier change of the same row.
func (a *Applier) supersede(c *ingest.RecordChange) {
	if len(a.waiting) > 0 {
		if i, ok := a.waits[place(c.Relation.ID, c.Key)]; ok {
			a.waiting[i].over = true
		}
	}
}

// admitOrWait applies a producer's change of a row. If that violates a constraint, the change waits for another try at the end of the
// append.
func (a *Applier) admitOrWait(c *ingest.RecordChange, partition int32) (err error) {
	if c.Row != nil && len(c.Row) == 0 {
		c = new(*c) // a copy, because the sequencer shares the original
		if c.Row, err = rows.Decode(c.Relation, c.Encoded); err != nil {
			return err
		}
	}
	o, err := a.admit(c)
	if err != nil || o == nil {
		return err
	}
	// A copy, or the change would keep all rows of its batch in memory.
	c = &ingest.RecordChange{Relation: c.Relation, Key: bytes.Clone(c.Key), Encoded: bytes.Clone(c.Encoded), Index: c.Index, Generated: c.Generated}
	if c.Encoded != nil {
		if c.Row, err = rows.Decode(c.Relation, c.Encoded); err != nil {
			return err
		}
	}
	a.waits[place(c.Relation.ID, c.Key)] = len(a.waiting)
	a.waiting = append(a.waiting, waiting{change: c, partition: partition, fault: ingest.Fault{Index: c.Index, Reason: o.reason}})
	return nil
}

// obstacle is what blocks a change: a referenced row that is missing, or a unique entry or a reference that exists. at identifies that row,
// entry or reference (see place).
type obstacle struct{ at, reason string }

// place returns a map key for a row of a relation, an entry of a unique index, or the references to one key through a foreign key.
func place(id delta.RelationID, key []byte) string {
	return string(append(binary.BigEndian.AppendUint32(nil, uint32(id)), key...))
}

// free records that a row was added, or that an index entry or a reference changed. settle retries the changes that were blocked by that
// row, entry or reference.
func (a *Applier) free(id delta.RelationID, key []byte) {
	if a.settling {
		a.freed = append(a.freed, place(id, key))
	}
}

// copyRecords copies the records of waiting changes into their ingest.Faults, which are stored if the changes are rejected. All of ws come
// from b, in its order.
func (a *Applier) copyRecords(ws []waiting, b log.PartitionBatch) error {
	index := int32(0)
	for h, err := range record.Batches(b.Batch) {
		if err == nil && len(ws) > 0 {
			err = a.it.Reset(h)
		}
		if err != nil {
			return err
		}
		for ; len(ws) > 0 && a.it.Next(); index++ {
			if index == ws[0].change.Index {
				ws[0].fault = ingest.NewFault(index, a.it.Record(), ws[0].fault.Reason)
				ws = ws[1:]
			}
		}
	}
	if len(ws) > 0 {
		return errs.New(errs.Internal, "record %d is not in its batch", ws[0].change.Index)
	}
	return nil
}

// admit applies a change with the ON DELETE and ON UPDATE actions that it causes, or returns the violation of a constraint that blocks it.
func (a *Applier) admit(c *ingest.RecordChange) (*obstacle, error) {
	if err := a.writeRuns(); err != nil {
		return nil, err
	}
	o, err := a.conflict(c, nil)
	if err != nil || o != nil {
		return o, err
	}
	follow, o, err := a.consequences(c)
	if err != nil || o != nil {
		return o, err
	}
	for i := range follow {
		if err := a.row(&follow[i]); err != nil {
			return nil, err
		}
	}
	return nil, a.row(c)
}

// conflict returns the obstacle if a change's row violates a unique index or lacks a referenced row, and otherwise nil. coming, which may
// be nil, reports whether a referenced row is being added together with the change.
func (a *Applier) conflict(c *ingest.RecordChange, coming func(to rows.Reference) bool) (*obstacle, error) {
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
			return &obstacle{place(x.ID, entry), fmt.Sprintf("duplicate key value violates unique constraint %q", x.Name)}, nil
		}
	}
	for fk, to := range rows.References(a.o.Catalog.Current(), rel, c.Row) {
		there := to.Parent != nil
		if there {
			var err error
			if there, err = a.isThere(to, c); err != nil {
				return nil, err
			}
			there = there || coming != nil && coming(to)
		}
		if !there {
			return &obstacle{placeOf(fk, to), fmt.Sprintf("violates foreign key constraint %q", fk.Name)}, nil
		}
	}
	return nil, nil
}

// placeOf returns the map key (see place) of the row or unique entry that a foreign key references.
func placeOf(fk *catalog.ForeignKey, to rows.Reference) string {
	if to.Index != 0 {
		return place(to.Index, to.Key)
	}
	return place(fk.Table, to.Key)
}

// isThere reports whether the row that a change refers to exists once that change is applied.
func (a *Applier) isThere(to rows.Reference, c *ingest.RecordChange) (bool, error) {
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
	case c.Relation.Mapping < catalog.ReferenceSemantics:
		return isThereAsReleased(to, c, found), err
	}
	return hasEntry(to, c.Row) || found && string(holder) != string(c.Key), err
}

// isReferenced reports whether any row references key, a key of the row old that c replaces or deletes. old itself does not count. The result
// combines the stored index, which lacks the batch's changes, with a.referring.
func (a *Applier) isReferenced(child *catalog.Relation, fk *catalog.ForeignKey, key []byte, c *ingest.RecordChange, old row.Row) (bool, error) {
	n := a.referring[place(fk.ID, key)]
	if child.ID == c.Relation.ID {
		if to, ok := rows.Referred(child, child, fk, old); ok && string(to) == string(key) {
			n--
		}
	}
	it := a.batch.StoredEntries(fk.ID, key, row.After(key))
	for n <= 0 && it.Next() {
		n++
	}
	return n > 0, it.Close()
}

// refer counts an entry of a foreign key's index that the batch has added (n is 1) or removed (n is -1). The entry ends with key, the key
// of the referencing row.
func (a *Applier) refer(x *catalog.Index, entry, key []byte, n int) {
	if !x.Foreign || a.large && a.fromSQL { // a large SQL transaction has many entries, and needs no checks
		return
	}
	to := entry[:len(entry)-len(key)]
	a.referring[place(x.ID, to)] += n
	if n < 0 {
		a.free(x.ID, to)
	}
}
