package apply

import (
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// A keyed stream numbers the events of each key, and an event's number is its revision. Its events go to the column store like those of any
// stream. This file also stores them in the heap of tables, by key and revision, so that transactions and index scans can read them.

// applyKeyedStreamBatch applies a record batch of a keyed stream. It adds the events to the tick, as for any stream, and also writes them to
// the heap, as for a table.
func (a *Applier) applyKeyedStreamBatch(rel *catalog.Relation, b log.PartitionBatch) error {
	d, err := a.readerOf(rel).Decode(b.Readable(), a.placeOfBatch(b))
	if err != nil {
		return err
	}
	isOwned := a.owns(rel.ID)
	for i := range d.Changes {
		c := &d.Changes[i]
		c.Relation = rel.AsTable()
		// A change without a row erases an event, which concerns only the heap here.
		if c.Row != nil {
			a.changesOf(rel).Add(c.Row, 1)
		}
		// a.batch is nil in a replay of appends that the heap already has. isOwned is false if another Applier writes the stream to the heap.
		if a.batch != nil && isOwned {
			if err := a.storeEvent(c); err != nil {
				return err
			}
		}
	}
	if a.countsForItsPartition(rel, b) {
		a.noteArrival(rel.ID, b.Partition.Index)
	}
	if !isOwned {
		return nil
	}
	if err := a.removeRetried(rel, d.Retried); err != nil {
		return err
	}
	return a.reject(a.o.Catalog.Current(), rel, b.Partition.Index, d.Faults)
}

// storeEvent writes an event and its index entries to the heap, or removes an erased event. An erasure removes all events of a key, so the
// entry with the key's newest revision (Events.Heads) is deleted too.
func (a *Applier) storeEvent(c *ingest.RecordChange) (err error) {
	table, event := c.Relation, c.Row
	write := a.batch.SetIndex // For an erased event, write is replaced below by a function that deletes the entries.
	if event != nil {
		c.OldKnown = true // Each revision has a heap key of its own, so there is no old row to read.
		err = a.gather(c)
	} else if err = a.writeRuns(); err == nil {
		// The erased event is read back from the write batch, because its index entries are computed from its values.
		var old []byte
		if old, _, err = a.batch.Delete(table.ID, c.Key); old == nil {
			return err
		}
		write = func(index delta.RelationID, entry, _ []byte) error { return a.batch.DeleteIndex(index, entry) }
		event, err = rows.Decode(table, old)
	}
	if err != nil {
		return err
	}
	// The index Heads has the newest revision of each key. The index Arrivals lists the events of each tag in the order of their Positions.
	e := table.Events
	err = write(e.Heads, rows.HeadEntry(table, event), rows.EncodeRevision(event[e.Revision].Int()))
	for x := range table.IndexesWithEntries() {
		for _, entry := range rows.Entries(table, x, event, c.Key) {
			if err == nil {
				err = write(x.ID, entry, c.Key)
			}
		}
	}
	for _, tag := range rows.Tags(table, event) {
		if err == nil {
			err = write(e.Arrivals, rows.ArrivalEntry(tag, uint64(event[e.Position].Int()), c.Key), c.Key)
		}
	}
	return err
}

// dropEvents removes the indexes of a dropped keyed stream from the heap. Its events stay until the next checkpoint.
func (a *Applier) dropEvents(rel *catalog.Relation) error {
	err := a.batch.Retire(rel.ID)
	for _, id := range rel.Events.IndexIDs() {
		if err == nil {
			err = a.batch.DropIndex(id)
		}
	}
	return err
}
