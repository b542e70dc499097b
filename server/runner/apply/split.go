package apply

import (
	"bytes"
	"errors"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// A shard is split by starting each new shard from a copy of the old shard's stores. The copied heap of tables has the rejected records and
// the partial results of views for all partitions of the old shard. This file removes those of the partitions that the new shard lacks.

// isSplitting reports whether this shard began as a copy of a larger shard, and the append at a Position is no later than the one at which
// splitHeap removes the other shards' rows.
func (a *Applier) isSplitting(at log.Position) bool {
	return !a.o.Split.At.IsZero() && at.Sequence <= a.o.Split.Until.Sequence+1
}

// splitHeap removes the rows of other shards from the heap that a new shard has copied from its parent shard. It does so at the first
// append after log.Split.Until, because any earlier append may have added such rows.
func (a *Applier) splitHeap(at log.Position) error {
	split, snap := a.o.Split, a.o.Catalog.Current()
	if !a.isSplitting(at) {
		return nil
	}
	// The first case skips all but the sharded tables and rejected records. In a replay, the second case only lists the relation as changed.
	for _, rel := range snap.WithInternal() {
		switch {
		case rel.Kind != catalog.Rejected && rel.Kind != catalog.Table || !snap.Sharded(rel):
		case a.batch == nil:
			a.touched[rel.ID] = rel
		case split.Until.Less(at):
			if err := a.removeOtherShards(rel); err != nil {
				return err
			}
		}
	}
	return nil
}

// removeOtherShards deletes the rejected records or partial results that are in the partitions of other shards.
func (a *Applier) removeOtherShards(rel *catalog.Relation) (err error) {
	partition, isTable := rel.ShardKey() // partition is the index of the column with each row's partition number.
	if !isTable {
		partition = catalog.RejectedKey[0]
	}
	it := a.o.Tables.Scan(rel.ID, nil, nil, false)
	for err == nil && it.Next() {
		var r row.Row
		r, err = rows.Decode(rel, it.Value())
		if err == nil && !a.o.Shard.Holds(int32(r[partition].Int())) {
			err = a.writeRow(&ingest.RecordChange{Relation: rel, Key: bytes.Clone(it.Key())})
		}
	}
	return errors.Join(err, it.Err(), it.Close())
}
