package apply

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file stores for which columns of a table Debezium's rows have no field: see ingest.LackingKey.

// fieldsPrefix and a partition's number are the key of its sourceFields. Only within a partition do events have the source's order.
var fieldsPrefix = []byte("fields")

// sourceFields follows the fields of one partition's events.
type sourceFields struct {
	// Filled are the columns for which the newest event has a field, and Ended those for which only earlier ones had.
	Filled    []string `json:"filled"`
	Ended     []string `json:"ended"`
	ChangedAt int64    `json:"changed_at"`
}

// follow takes the next events, and returns the columns whose field has begun again with them.
func (f *sourceFields) follow(table *catalog.Relation, run ingest.EventRun) (lost []string) {
	if isRepeated := run.ChangedAt != 0 && run.ChangedAt <= f.ChangedAt; isRepeated { // A connector does that after a restart.
		return nil
	}
	filled := ingest.ListFilled(table, run.Lacking)
	lost = intersect(f.Ended, filled)
	*f = sourceFields{filled, intersect(slices.Concat(f.Ended, f.Filled), run.Lacking), max(f.ChangedAt, run.ChangedAt)}
	return lost
}

func intersect(names, others []string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !slices.Contains(others, name) })
}

func (a *Applier) storeLacking(snap *catalog.Snapshot, table *catalog.Relation, partition int32, runs []ingest.EventRun) error {
	if len(runs) == 0 {
		return nil
	}
	rejected, ok := snap.RejectedOf(table.ID)
	if !ok {
		return nil
	}
	var lost []string
	err := a.changeFields(rejected.ID, binary.BigEndian.AppendUint32(slices.Clone(fieldsPrefix), uint32(partition)), func(f *sourceFields) {
		for _, run := range runs {
			lost = append(lost, f.follow(table, run)...)
		}
	})
	if err == nil && len(lost) > 0 {
		err = a.changeNames(rejected.ID, ingest.LostKey, func(earlier []string) []string {
			return slices.Compact(slices.Sorted(slices.Values(append(earlier, lost...))))
		})
	}
	if err != nil {
		return err
	}
	return a.changeNames(rejected.ID, ingest.LackingKey, func([]string) []string { return runs[len(runs)-1].Lacking })
}

// forgetColumns follows a new definition of a table. A field that has ended is explained once its column is dropped or renamed here too.
// Values that are lost stay so under a new name. before is nil after a rewrite.
func (a *Applier) forgetColumns(before, after *catalog.Relation) error {
	rejected, ok := a.o.Catalog.Current().RejectedOf(after.ID)
	if !ok {
		return nil
	}
	table := new(*after)
	if before != nil { // A new column may have the name of one that the same statement has dropped.
		table.Columns = table.Columns[:min(len(table.Columns), len(before.Columns))]
	}
	var keys [][]byte
	it := a.batch.IndexScan(rejected.ID, fieldsPrefix, nil, false)
	for it.Next() && bytes.HasPrefix(it.Key(), fieldsPrefix) {
		keys = append(keys, bytes.Clone(it.Key()))
	}
	err, present := errors.Join(it.Err(), it.Close()), ingest.ListFilled(table, nil)
	for i := 0; i < len(keys) && err == nil; i++ {
		err = a.changeFields(rejected.ID, keys[i], func(f *sourceFields) {
			f.Filled, f.Ended = intersect(f.Filled, present), intersect(f.Ended, present)
		})
	}
	if err != nil {
		return err
	}
	return a.changeNames(rejected.ID, ingest.LostKey, func(names []string) (lost []string) {
		for _, c := range table.Columns {
			if !c.Dropped && (slices.Contains(names, c.Name) || len(intersect(c.Former, names)) > 0) {
				lost = append(lost, c.Name)
			}
		}
		return lost
	})
}

func (a *Applier) changeFields(index delta.RelationID, key []byte, change func(*sourceFields)) error {
	stored, found, err := a.batch.GetIndex(index, key)
	if err != nil {
		return err
	}
	var f sourceFields
	if found && json.Unmarshal(stored, &f) != nil {
		return errs.New(errs.Corrupt, "the stored fields of the change events for relation %d are invalid", index)
	}
	change(&f)
	if stored, err = json.Marshal(f); err != nil {
		return err
	}
	return a.batch.SetIndex(index, key, stored)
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
