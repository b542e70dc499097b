package apply

import (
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

// UNIQUE and FOREIGN KEY are checked for produced records here, as a function of the log's prefix. The records of one append (a Kafka
// transaction's all come with the one that commits it) may need each other, in whatever order they come: who meets a conflict waits for
// the append's end, and is rejected if it is still there.

// waiting is a produced change that met a conflict.
type waiting struct {
	change    *ingest.RecordChange
	partition int32
	fault     ingest.Fault // without a reason once it was applied
	over      bool         // applied, or followed by another change of the same row
}

// settle applies the changes that waited and can be now, and rejects the others. Each is tried once, and again when what it met has gone.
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
	if err := a.together(); err != nil {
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

// judge applies a change that was produced unless a constraint speaks against it: then it waits.
func (a *Applier) judge(c *ingest.RecordChange, partition int32) (err error) {
	if c.Row != nil && len(c.Row) == 0 {
		c = new(*c) // the sequencer shares it
		if c.Row, err = rows.Decode(c.Relation, c.Encoded); err != nil {
			return err
		}
	}
	o, err := a.admit(c)
	if err != nil || o == nil {
		return err
	}
	a.waits[place(c.Relation.ID, c.Key)] = len(a.waiting)
	a.waiting = append(a.waiting, waiting{change: c, partition: partition, fault: ingest.Fault{Index: c.Index, Reason: o.reason}})
	return nil
}

// obstacle is what keeps a change out: a row that is not there, or an entry or reference that is.
type obstacle struct{ at, reason string }

// place names a row of a relation, an entry of a unique index, or what refers to a row by a foreign key.
func place(id delta.RelationID, key []byte) string {
	return string(append(binary.BigEndian.AppendUint32(nil, uint32(id)), key...))
}

// free notes that a row came, or that an entry or a reference went: who has met a conflict there is tried again.
func (a *Applier) free(id delta.RelationID, key []byte) {
	if a.settling {
		a.freed = append(a.freed, place(id, key))
	}
}

// recall gives changes that wait the bytes of their records, in case they are rejected. All are of b, in its order.
func (a *Applier) recall(ws []waiting, b log.PartitionBatch) error {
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

// admit applies a change with all that follows of it, or tells why it cannot stand.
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

// conflict tells why a row cannot stand beside those that are there; nil: it can. Rows that come with it are there too.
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

// placeOf is where a row would be that a foreign key refers to.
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

// others tells whether rows refer to a key of old, which c replaces or deletes; that row itself is left out. The index has them as they
// were before the batch.
func (a *Applier) others(child *catalog.Relation, fk *catalog.ForeignKey, key []byte, c *ingest.RecordChange, old row.Row) (bool, error) {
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

// refer counts an entry of a foreign key's index that the batch has added or (n is -1) taken away. It ends with the referring row's key.
func (a *Applier) refer(x *catalog.Index, entry, key []byte, n int) {
	if !x.Foreign || a.large && a.judged { // nobody asks, and there are many
		return
	}
	to := entry[:len(entry)-len(key)]
	a.referring[place(x.ID, to)] += n
	if n < 0 {
		a.free(x.ID, to)
	}
}
