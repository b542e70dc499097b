package apply

import (
	"bytes"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// storeLacking stores for which columns of a table Debezium's rows have no field: see ingest.LackingKey.
func (a *Applier) storeLacking(snap *catalog.Snapshot, table *catalog.Relation, partition int32, runs [][]string) error {
	if len(runs) == 0 {
		return nil
	}
	rejected, ok := snap.RejectedOf(table.ID)
	if !ok {
		return nil
	}
	var lost []string
	err := a.changeNames(rejected.ID, ingest.FilledKey(partition), func(filled []string) []string {
		for _, lacking := range runs {
			lost = append(lost, slices.DeleteFunc(filled, func(name string) bool { return !slices.Contains(lacking, name) })...)
			filled = ingest.ListFilled(table, lacking)
		}
		return filled
	})
	if err == nil && lost != nil {
		err = a.changeNames(rejected.ID, ingest.LostKey, func(earlier []string) []string {
			return slices.Compact(slices.Sorted(slices.Values(append(earlier, lost...))))
		})
	}
	if err != nil {
		return err
	}
	return a.changeNames(rejected.ID, ingest.LackingKey, func([]string) []string { return runs[len(runs)-1] })
}

// forgetColumns follows a new definition of a table. A column that is dropped or renamed here, as on the source, has lost nothing.
func (a *Applier) forgetColumns(table *catalog.Relation) error {
	rejected, ok := a.o.Catalog.Current().RejectedOf(table.ID)
	if !ok {
		return nil
	}
	var keys [][]byte
	it := a.batch.IndexScan(rejected.ID, nil, nil, false)
	for it.Next() {
		if !bytes.Equal(it.Key(), ingest.LackingKey) {
			keys = append(keys, bytes.Clone(it.Key()))
		}
	}
	err := errors.Join(it.Err(), it.Close())
	for i := 0; i < len(keys) && err == nil; i++ {
		err = a.changeNames(rejected.ID, keys[i], func(names []string) []string {
			present := ingest.ListFilled(table, nil)
			return slices.DeleteFunc(names, func(name string) bool { return !slices.Contains(present, name) })
		})
	}
	return err
}

func (a *Applier) changeNames(index delta.RelationID, key []byte, change func([]string) []string) error {
	stored, _, err := a.batch.GetIndex(index, key)
	if err != nil {
		return err
	}
	switch next := ingest.JoinNames(change(ingest.SplitNames(stored))); {
	case bytes.Equal(stored, next):
		return nil
	case len(next) == 0:
		return a.batch.DeleteIndex(index, key)
	default:
		return a.batch.SetIndex(index, key, next)
	}
}
