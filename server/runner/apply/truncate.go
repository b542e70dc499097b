package apply

import (
	"cmp"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// applyWithTruncates applies a decoded batch of a table that has truncate events. Their deletes are not written to the log, because a replay
// computes them again.
func (a *Applier) applyWithTruncates(snap *catalog.Snapshot, rel *catalog.Relation, b log.PartitionBatch, d *ingest.Decoded) error {
	var faults []ingest.Fault
	changes := d.Changes
	for _, f := range d.Faults {
		if !f.Truncates(snap, rel) {
			faults = append(faults, f)
			continue
		}
		before, _ := slices.BinarySearchFunc(changes, f.Index, func(c ingest.RecordChange, index int32) int { return cmp.Compare(c.Index, index) })
		if err := a.applyRowChanges(changes[:before], b); err != nil {
			return err
		}
		// A change that a constraint has blocked must not take effect after the event.
		if err := a.resolveBlocked(); err != nil {
			return err
		}
		if err := a.deleteAll(rel); err != nil {
			return err
		}
		changes = changes[before:]
	}
	if err := a.reject(snap, rel, b.Partition.Index, faults); err != nil {
		return err
	}
	return a.applyRowChanges(changes, b)
}

// deleteAll deletes the rows of a table, in pieces that fit in memory.
func (a *Applier) deleteAll(rel *catalog.Relation) error {
	var from []byte
	for {
		if err := a.writeRuns(); err != nil {
			return err
		}
		var keys [][]byte
		it := a.batch.Scan(rel.ID, from, nil, false)
		for size := 0; size < a.o.PieceBytes() && it.Next(); size += len(it.Key()) + len(it.Value()) + editOverhead {
			keys = append(keys, slices.Clone(it.Key()))
		}
		if err := errors.Join(it.Err(), it.Close()); err != nil || len(keys) == 0 {
			return err
		}
		for _, key := range keys {
			if err := a.gather(&ingest.RecordChange{Relation: rel, Key: key}); err != nil {
				return err
			}
		}
		from = keys[len(keys)-1]
	}
}
