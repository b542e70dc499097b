package apply

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// This file writes row changes to the heap's write batch, updates the indexes, and adds the changes to the tick. Most changes are buffered by
// gather, and writeRuns writes them in key order. writeRow writes a single change at once, so that the next constraint check sees it.

// tableRun buffers changes of a table that are not in the write batch yet. Changes that no constraint can reject stay in it until the end of
// the tick, or until a constraint check reads the batch. They are then sorted by key, which makes both reading their old rows and writing them
// much cheaper.
type tableRun struct {
	heap.Run
	rel *catalog.Relation
}

// editOverhead estimates the bytes that a buffered change takes in addition to its key and rows. Counting it bounds the memory of many
// deletes, which have no row.
const editOverhead = 128

// gather buffers a change, so that writeRuns can sort and write it together with the other changes of its table.
func (a *Applier) gather(c *ingest.RecordChange) error {
	r := a.runs[c.Relation.ID]
	// All changes in a run must have the same definition of their table.
	isRedefined := r != nil && r.rel.Version != c.Relation.Version
	if isRedefined || a.gatheredBytes > a.o.PieceBytes() {
		if err := a.writeRuns(); err != nil {
			return err
		}
		r = nil
	}
	if r == nil {
		r = &tableRun{rel: c.Relation}
		a.runs[r.rel.ID] = r
	}
	r.Add(a.batch.Position(), heap.Edit{Key: c.Key, Row: c.Encoded, Old: c.Old}, c.OldKnown)
	a.gatheredBytes += len(c.Key) + len(c.Encoded)
	// Only a tick that may have any number of rows also counts the old rows and the overhead.
	if a.size.isUnbounded {
		a.gatheredBytes += len(c.Old) + editOverhead
	}
	return nil
}

// mayReject reports whether a UNIQUE or FOREIGN KEY constraint could reject a producer's change, or make it cascade to other rows.
func (a *Applier) mayReject(c *ingest.RecordChange) bool {
	return c.Relation.Constrained() || c.Row == nil && a.o.Catalog.Current().IsReferredTo(c.Relation.ID)
}

// writeRuns writes all changes that gather has buffered to the write batch, in key order for each table.
func (a *Applier) writeRuns() error {
	for id, r := range a.runs {
		err := a.batch.Write(id, &r.Run, int(a.maxEditBytes()), func(edits []heap.Edit) error {
			// For a keyed stream, storeEvent writes the index entries, and the tick gets the events as rows of a stream.
			if r.rel.Events != nil {
				return nil
			}
			return a.noteWritten(r.rel, edits)
		})
		if err != nil {
			return err
		}
	}
	clear(a.runs)
	a.gatheredBytes = 0
	return nil
}

// writeRow writes one change to the write batch at once. Its relation must have no changes buffered in a.runs, which would be written later
// and so out of order.
func (a *Applier) writeRow(c *ingest.RecordChange) (err error) {
	e := heap.Edit{Key: c.Key, Row: c.Encoded}
	if e.Row == nil {
		e.Old, _, err = a.batch.Delete(c.Relation.ID, e.Key)
	} else {
		e.Old, _, err = a.batch.Set(c.Relation.ID, e.Key, e.Row)
		// A change that a foreign key has blocked may reference this row.
		a.unblock(c.Relation.ID, e.Key)
	}
	if err != nil {
		return err
	}
	return a.noteWritten(c.Relation, []heap.Edit{e})
}

// noteWritten follows the write of row changes to the batch: it adds them to the tick, and updates the table's indexes. It keeps the slice.
func (a *Applier) noteWritten(rel *catalog.Relation, edits []heap.Edit) error {
	// Deleting a row that does not exist changes nothing.
	edits = slices.DeleteFunc(edits, func(e heap.Edit) bool { return e.Old == nil && e.Row == nil })
	a.keepEdits(rel, edits)
	indexes := indexesOf(rel)
	for i := 0; i < len(edits) && len(indexes) > 0; i++ {
		if err := a.indexEdit(rel, indexes, &edits[i], a.batch.SetIndex); err != nil {
			return err
		}
	}
	return nil
}

func indexesOf(rel *catalog.Relation) (indexes []catalog.Index) {
	for x := range rel.IndexesWithEntries() {
		indexes = append(indexes, *x)
	}
	return indexes
}

// indexEdit updates the given indexes of a table for the change of one row. It writes each new entry with the function set.
func (a *Applier) indexEdit(rel *catalog.Relation, indexes []catalog.Index, e *heap.Edit, set func(index delta.RelationID, entry, key []byte) error) error {
	before, now, err := a.decoder.Decode(rel, e)
	c := ingest.RecordChange{Relation: rel, Key: e.Key, Row: now}
	for i := 0; i < len(indexes) && err == nil; i++ {
		err = a.updateIndex(&indexes[i], &c, before, set)
	}
	return err
}
