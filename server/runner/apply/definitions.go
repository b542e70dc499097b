package apply

import (
	"context"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file applies the records of the catalog's topic, which create, alter and drop relations, and removes the data of what they drop.

func decodeDefinitions(e *log.Entry) (records []*catalog.Record, err error) {
	for _, b := range e.Batches {
		if b.Partition.Topic != log.CatalogTopicID {
			continue
		}
		if records, err = catalog.DecodeBatches(records, b.Batch); err != nil {
			return nil, err
		}
	}
	return records, nil
}

// applyDefinitions applies the catalog records of an append.
func (a *Applier) applyDefinitions(t *tick.Tick, e *log.Entry) error {
	records, err := decodeDefinitions(e)
	if len(records) == 0 {
		return err
	}
	for _, r := range records {
		if r.Topic != nil && r.Relation == nil { // The topic may be for a table that a later append defines.
			a.loadingTopics[r.Topic.ID] = !r.Topic.Dropped
		}
	}
	changes, err := a.o.Catalog.ApplyAll(e.Position, records...)
	if err != nil {
		return err
	}
	for _, c := range changes {
		t.Changed = append(t.Changed, tick.Definition(c))
		if err := a.redefine(c.Before, c.After); err != nil {
			return err
		}
	}
	for _, r := range records {
		if x := r.Restatement; x != nil && x.After != nil { // The catalog skips a record that it already has.
			t.Restatements = append(t.Restatements, x)
		}
	}
	noteErasures(t, records)
	return nil
}

// redefine removes from the heap the indexes that the change of a definition has dropped. The rows of a dropped table stay until the next
// checkpoint. before is nil for a new relation, and after is nil for a dropped relation. New indexes and rows are computed later: see
// derived.go.
func (a *Applier) redefine(before, after *catalog.Relation) error {
	if a.o.Defined != nil {
		a.o.Defined(before, after)
	}
	if after == nil {
		delete(a.codecs, before.ID)
		delete(a.sqlReaders, before.ID)
	}
	if a.batch != nil && after != nil && after.Kind == catalog.Table && (before != nil || after.Replaces != 0) {
		if err := a.forgetColumns(before, after); err != nil {
			return err
		}
	}
	// There is nothing to remove for a new relation, or in a replay of appends that the heap already has (a.batch is nil).
	if a.batch == nil || before == nil {
		return nil
	}
	// Events is set for a keyed stream.
	if after == nil && before.Events != nil {
		return a.dropEvents(before)
	}
	for x := range before.IndexesWithEntries() {
		// An index stays only if the relation is still a table, and its new definition has that index.
		if after != nil && after.Kind == catalog.Table && hasIndexEntries(after, x) {
			continue
		}
		if err := a.batch.DropIndex(x.ID); err != nil {
			return err
		}
	}
	if after == nil && before.Kind == catalog.Rejected {
		if err := a.batch.DropIndex(before.ID); err != nil { // See lacking.go.
			return err
		}
	}
	if after == nil && before.Kind == catalog.Table {
		delete(a.streamChanges, before.ID)
		if err := a.batch.DropIndex(before.ID); err != nil { // See unreported.go.
			return err
		}
		return a.batch.Retire(before.ID)
	}
	return nil
}

// ReadCatalog loads o.Catalog from the catalog's topic, up to and including the Position start. The applier applies the later records when it
// reaches them.
func ReadCatalog(o *tick.Options, start log.Position) error {
	reader := catalog.ReadUnpruned(context.Background(), o.Log, start)
	for reader.Next(context.Background()) {
		at, err := reader.Position()
		if err != nil {
			return err
		}
		if start.Less(at) {
			return nil
		}
		changes, err := o.Catalog.ApplyAll(at, reader.Records...)
		if err != nil {
			return err
		}
		for _, c := range changes {
			if o.Defined != nil {
				o.Defined(c.Before, c.After)
			}
		}
	}
	return reader.Err()
}
