package apply

import (
	"bytes"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// Checking a Kafka producer's record against the constraints by itself (tryProduced) costs a read for each constraint, and a separate write. A
// record batch is therefore screened first: the keys of all its changes are looked up together, in key order. A change that satisfies the
// constraints regardless of the batch's other changes needs no further check, and is written with the table's other changes in key order. Only
// the remaining changes are checked one by one.

// minScreenedChanges is the fewest changes for which one sorted lookup for the whole batch is cheaper than checking each change by itself.
const minScreenedChanges = 8

// lookups are the keys that must be looked up to check one constraint for all changes of a record batch.
type lookups struct {
	// The keys are looked up in index, or among the primary keys of table if index is 0.
	table, index delta.RelationID
	// unique is set for a UNIQUE constraint, under which no other row may have one of the keys. Otherwise the constraint is a foreign key, and
	// each key must exist.
	unique  bool
	keys    []heap.Edit
	changes []int // changes[i] is the index, in the record batch, of the change that needs keys[i].
}

// screen checks the changes of one producer's record batch together. In its result, passes[i] is true if cs[i] is certain to satisfy the
// table's constraints and to cascade to no other row. It returns nil if the batch cannot be checked this way, or is too small for that to pay.
func (a *Applier) screen(cs []ingest.RecordChange) (passes []bool, err error) {
	if len(cs) < minScreenedChanges || !cs[0].Relation.Constrained() || !a.canScreen(cs) {
		return nil, nil
	}
	// The map all has the lookups of each constraint, by the constraint's id. The function need adds a key that one change must look up.
	rel, snap, all := cs[0].Relation, a.o.Catalog.Current(), map[delta.RelationID]*lookups{}
	need := func(constraint delta.RelationID, where lookups, key []byte, change int) {
		l := all[constraint]
		if l == nil {
			l = &lookups{where.table, where.index, where.unique, make([]heap.Edit, 0, len(cs)), make([]int, 0, len(cs))}
			all[constraint] = l
		}
		l.keys, l.changes = append(l.keys, heap.Edit{Key: key}), append(l.changes, change)
	}
	passes = slices.Repeat([]bool{true}, len(cs))
	for i := range cs {
		if cs[i].Row == nil {
			continue
		}
		for x, entry := range rows.Unique(rel, cs[i].Row) {
			need(x.ID, lookups{table: rel.ID, index: x.ID, unique: true}, entry, i)
		}
		for fk, to := range rows.References(snap, rel, cs[i].Row) {
			// The batch is not screened if the referenced table has been dropped, or if the foreign key has no id to serve as its key in the map all.
			if to.Parent == nil || fk.ID == 0 {
				return nil, nil
			}
			need(fk.ID, lookups{table: to.Parent.ID, index: to.Index}, to.Key, i)
		}
	}
	for _, l := range all {
		if err := a.lookUp(l, cs, passes); err != nil {
			return nil, err
		}
	}
	return passes, nil
}

// canScreen reports whether the changes can be checked together. Their rows must be decoded, and no change may be able to remove a value that
// a foreign key references, because that could cascade to other rows.
func (a *Applier) canScreen(cs []ingest.RecordChange) bool {
	referred := false
	for _, fk := range rows.Referring(a.o.Catalog.Current(), cs[0].Relation) {
		referred = true
		// A foreign key references a unique index, whose values any update may change.
		if fk.Index != 0 {
			return false
		}
	}
	for i := range cs {
		isDeletion := cs[i].Row == nil
		isOnlyEncoded := !isDeletion && len(cs[i].Row) == 0
		if isOnlyEncoded || isDeletion && referred {
			return false
		}
	}
	return true
}

// lookUp checks one UNIQUE or FOREIGN KEY constraint for the changes cs, by reading the keys in l. It sets passes[i] to false if the
// constraint might reject cs[i], so that the caller checks that change individually.
func (a *Applier) lookUp(l *lookups, cs []ingest.RecordChange, passes []bool) error {
	// The lookup reads the write batch, so the table's buffered changes must be written first.
	if a.runs[l.table] != nil {
		if err := a.writeRuns(); err != nil {
			return err
		}
	}
	// The callback runs once for each distinct key. same identifies the changes that need the key, and value is nil if the key is absent. In
	// an index, value is the primary key of the row that has the entry. A foreign key is satisfied if the key exists.
	return a.batch.LookUp(l.table, l.index, l.keys, func(same []heap.SortKey, value []byte) {
		isCertain := value != nil
		// A unique value is safe only if all changes that write it are changes of one row, and no other row has it in the index.
		if l.unique {
			row := cs[l.changes[same[0].Index]].Key
			isEntryAvailable := value == nil || bytes.Equal(value, row)
			changesOtherRow := func(k heap.SortKey) bool { return !bytes.Equal(cs[l.changes[k.Index]].Key, row) }
			isCertain = isEntryAvailable && !slices.ContainsFunc(same[1:], changesOtherRow)
		}
		for i := 0; i < len(same) && !isCertain; i++ {
			passes[l.changes[same[i].Index]] = false
		}
	})
}
