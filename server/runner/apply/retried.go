package apply

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// A record that its table or stream rejects is stored in a companion table of rejected records. This file removes it from there when a client
// has produced it again (retried), when SQL has committed its row again (repaired), or when its key is erased.

// removeRetried removes the rejected records that have been retried: a copy of each has arrived, with a header that names the original. Any
// client can write that header, so the copy's key and value must also equal the original's.
func (a *Applier) removeRetried(rel *catalog.Relation, copies []ingest.Retried) error {
	if len(copies) == 0 {
		return nil
	}
	rejected, ok := a.o.Catalog.Current().RejectedOf(rel.ID)
	if !ok {
		return nil
	}
	// In a replay the heap has these deletions already, so the table is only listed as changed.
	if a.batch == nil {
		a.touched[rejected.ID] = rejected
		return nil
	}
	for _, c := range copies {
		key := rejectedKey(rejected, c.Partition, c.Offset)
		encoded, found, err := a.batch.Get(rejected.ID, key)
		if err != nil {
			return err
		}
		if !found {
			continue
		}
		r, err := rows.Decode(rejected, encoded)
		const keyColumn, valueColumn = 1, 2 // These are indexes in catalog.RejectedColumns.
		if err == nil && r[keyColumn] == ingest.Readable(c.Key) && r[valueColumn] == ingest.Readable(c.Value) {
			// A change without a row is a deletion.
			err = a.writeRow(&ingest.RecordChange{Relation: rejected, Key: key})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// noteErasures sets t.Erasures to the catalog records that erase the data of a key. It sets t.OnlyErases if every other record defines a
// materialized view.
func noteErasures(t *tick.Tick, records []*catalog.Record) {
	t.OnlyErases = !slices.ContainsFunc(records, func(r *catalog.Record) bool {
		return r.Erasure == nil && (r.Relation == nil || r.Relation.Kind != catalog.MaterializedView)
	})
	for _, r := range records {
		// Of is the definition of the relation from which the key is erased.
		if e := r.Erasure; e != nil && e.Of != nil {
			t.Erasures = append(t.Erasures, e)
		}
	}
}

// rejectedRecords identifies, by their offsets, the records to remove from a table of rejected records, because SQL has committed their rows
// again or their key was erased.
type rejectedRecords struct {
	rejected *catalog.Relation
	records  catalog.OffsetRanges
}

// findRemovals returns the rejected records that the catalog records of a tick mark as repaired or erased.
func (a *Applier) findRemovals(t *tick.Tick) (list []rejectedRecords) {
	snap := a.o.Catalog.Current()
	for _, d := range t.Changed {
		if d.After == nil || d.After.Repaired == nil {
			continue
		}
		if rejected, ok := snap.ByID(d.After.ID); ok {
			list = append(list, rejectedRecords{rejected, d.After.Repaired})
		}
	}
	for _, e := range t.Erasures {
		if rejected, ok := snap.ByID(e.RejectedIn); ok && len(e.Rejected) > 0 {
			list = append(list, rejectedRecords{rejected, e.Rejected})
		}
	}
	return list
}

// removeRejected deletes the records with the given offsets from a table of rejected records. In a replay it only lists the table as changed.
func (a *Applier) removeRejected(rejected *catalog.Relation, records catalog.OffsetRanges) error {
	if a.batch == nil {
		a.touched[rejected.ID] = rejected
		return nil
	}
	for _, r := range records {
		for offset := r.From; offset < r.To; offset++ {
			if err := a.writeRow(&ingest.RecordChange{Relation: rejected, Key: rejectedKey(rejected, r.Partition, offset)}); err != nil {
				return err
			}
		}
	}
	return nil
}

func rejectedKey(rejected *catalog.Relation, partition int32, offset int64) []byte {
	return rows.KeyOf(nil, rejected, []row.Value{row.NewInt(int64(partition)), row.NewInt(offset)})
}
