package apply

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// unreject removes the rejected records whose copies have arrived. Anybody may write the header of a copy, so its bytes must be the original's.
func (a *Applier) unreject(rel *catalog.Relation, copies []ingest.Retried) error {
	if len(copies) == 0 {
		return nil
	}
	rejected, ok := a.o.Catalog.Current().RejectedOf(rel.ID)
	if !ok {
		return nil
	}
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
		if err == nil && r[1] == ingest.Readable(c.Key) && r[2] == ingest.Readable(c.Value) {
			err = a.row(&ingest.RecordChange{Relation: rejected, Key: key})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// removeRepaired removes the records that a new version of a rejected relation lists as repaired.
func (a *Applier) removeRepaired(rejected *catalog.Relation) error {
	if a.batch == nil {
		a.touched[rejected.ID] = rejected
		return nil
	}
	for _, r := range rejected.Repaired {
		for offset := r.From; offset < r.To; offset++ {
			if err := a.row(&ingest.RecordChange{Relation: rejected, Key: rejectedKey(rejected, r.Partition, offset)}); err != nil {
				return err
			}
		}
	}
	return nil
}

func rejectedKey(rejected *catalog.Relation, partition int32, offset int64) []byte {
	return rows.KeyOf(nil, rejected, []row.Value{row.NewInt(int64(partition)), row.NewInt(offset)})
}
