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

// splitRejected removes the rejected records of other shards from the heap that a new shard has taken over from its parent. It does so with the
// first append after log.Split.Until. The heap may have got such records with any earlier append.
func (a *Applier) splitRejected(at log.Position) (err error) {
	split, snap := a.o.Split, a.o.Catalog.Current()
	if split.At.IsZero() || at.Sequence > split.Until.Sequence+1 {
		return nil
	}
	for _, rel := range snap.Relations() {
		switch {
		case rel.Kind != catalog.Rejected || !snap.Sharded(rel) || err != nil:
		case a.batch == nil:
			a.touched[rel.ID] = rel
		case split.Until.Less(at):
			it := a.o.Tables.Scan(rel.ID, nil, nil, false)
			for err == nil && it.Next() {
				var r row.Row
				if r, err = rows.Decode(rel, it.Value()); err == nil && !a.o.Shard.Holds(int32(r[catalog.RejectedKey[0]].Int())) {
					err = a.row(&ingest.RecordChange{Relation: rel, Key: bytes.Clone(it.Key())})
				}
			}
			err = errors.Join(err, it.Err(), it.Close())
		}
	}
	return err
}
