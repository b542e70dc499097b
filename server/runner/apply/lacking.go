package apply

import (
	"bytes"

	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// storeLacking stores for which columns of a table the newest of Debezium's rows has no field: see ingest.LackingKey.
func (a *Applier) storeLacking(snap *catalog.Snapshot, table *catalog.Relation, d *ingest.Decoded) error {
	if !d.HasSourceRow {
		return nil
	}
	rejected, ok := snap.RejectedOf(table.ID)
	if !ok {
		return nil
	}
	stored, _, err := a.batch.GetIndex(rejected.ID, ingest.LackingKey)
	switch {
	case err != nil || bytes.Equal(stored, d.Lacking):
		return err
	case len(d.Lacking) == 0:
		return a.batch.DeleteIndex(rejected.ID, ingest.LackingKey)
	}
	return a.batch.SetIndex(rejected.ID, ingest.LackingKey, d.Lacking)
}
