package apply

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// define applies the catalog records of one batch.
func (a *Applier) define(t *tick.Tick, pos log.Position, batch []byte) error {
	for h, err := range record.Batches(batch) {
		if err != nil {
			return err
		}
		err = applyDefinitions(a.o.Catalog, &a.it, h, pos, a.loading, func(before, after *catalog.Relation) error {
			t.Changed = append(t.Changed, tick.Definition{Before: before, After: after})
			return a.redefine(before, after)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// applyDefinitions applies the records of one batch of the catalog's topic, and calls changed for each that changed a definition. Topics that
// are made for tables to come are noted in loading, where it is not nil.
func applyDefinitions(c *catalog.Catalog, it *record.Iterator, h record.Batch, pos log.Position, loading map[string]bool, changed func(before, after *catalog.Relation) error) error {
	if err := it.Reset(h); err != nil {
		return err
	}
	for it.Next() {
		r, err := catalog.DecodeRecord(it.Record().Value)
		if err != nil {
			return err
		}
		if loading != nil && r.Topic != nil && r.Relation == nil {
			loading[r.Topic.ID] = !r.Topic.Dropped
		}
		old := c.Current()
		before, after, err := c.Apply(r, pos)
		if err == nil && before != after {
			err = changed(before, after)
		}
		if r.Type != nil {
			for before, after := range c.Current().ReboundSince(old) {
				if err == nil {
					err = changed(before, after)
				}
			}
		}
		if err != nil {
			return err
		}
	}
	return it.Err()
}

// redefine brings the heap of tables in line with a changed definition: a dropped table's rows and entries go, a new
// index is filled.
func (a *Applier) redefine(before, after *catalog.Relation) error {
	if a.o.Defined != nil {
		a.o.Defined(before, after)
	}
	if after == nil {
		delete(a.codecs, before.ID)
		delete(a.committed, before.ID)
	} else if after.Repaired != nil {
		return a.removeRepaired(after)
	}
	if a.batch == nil {
		return nil
	}
	was := map[delta.RelationID]bool{}
	if before != nil {
		for x := range before.HeapIndexes() {
			was[x.ID] = true
		}
	}
	if after != nil && after.Kind == catalog.Table {
		for x := range after.HeapIndexes() {
			if was[x.ID] {
				delete(was, x.ID)
			} else if err := a.fill(after, x); err != nil {
				return err
			}
		}
	}
	for id := range was {
		if err := a.batch.DropIndex(id); err != nil {
			return err
		}
	}
	if after == nil && before.Kind == catalog.Table {
		delete(a.open, before.ID)
		return a.batch.Drop(before.ID)
	}
	return nil
}

// ReadCatalog applies the catalog's records up to start; later ones are applied as the applier meets them.
func ReadCatalog(o *tick.Options, start log.Position) error {
	p := log.Partition{Topic: log.CatalogTopicID}
	b, err := o.Log.Bounds(p)
	if err != nil {
		return err
	}
	var it record.Iterator
	reader := record.NewReader(o.Log, p, b.Start, b.End)
	for reader.Next(context.Background()) {
		at, err := reader.Position()
		if err != nil {
			return err
		}
		if start.Less(at) {
			return nil
		}
		err = applyDefinitions(o.Catalog, &it, reader.Batch(), at, nil, func(before, after *catalog.Relation) error {
			if o.Defined != nil {
				o.Defined(before, after)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return reader.Err()
}
