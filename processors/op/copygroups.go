package op

import (
	"encoding/binary"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// This file copies the state of single keys (groups) between operators of the same kind. That is needed when an operator is partitioned by
// key, and when a new circuit takes over some groups of an old circuit's aggregate.

// copyGroups copies the state of some groups (keys) of an operator to the operators that targetOf returns for their keys, by way of their
// encoding on disk. The result maps each group's id in from to its id in the target, or to state.None if it was not copied.
func copyGroups(from groupedOperator, groups []uint32, targetOf func(key []byte) groupedOperator) (ids []uint32) {
	ids = slices.Repeat([]uint32{state.None}, from.table().IDs())
	var key state.Rows
	var group []byte
	var r recordReader
	for _, g := range groups {
		target := targetOf(from.table().Key(g))
		target.table().Upsert(key.Set(from.table().Key(g)), ids[g:g+1])
		group = from.appendGroup(group[:0], g)
		r.rest = group
		target.readGroup(ids[g], &r)
	}
	return ids
}

// copyTo copies some groups, and the values that their DISTINCT calls have counted, to other Aggregates. Each such value begins with the id
// of its group, which is replaced by the group's id in the target.
func (a *Aggregate) copyTo(groups []uint32, targetOf func(key []byte) groupedOperator) {
	ids := copyGroups(a, groups, targetOf)
	var value state.Rows
	var id [1]uint32
	for i, d := range a.distinct {
		if d == nil {
			continue
		}
		for _, v := range d.values.Used() {
			g := binary.LittleEndian.Uint32(value.Set(d.values.Key(v)).Data)
			if ids[g] == state.None {
				continue
			}
			binary.LittleEndian.PutUint32(value.Data, ids[g])
			value.Hash()
			target := targetOf(a.groups.Key(g)).(*Aggregate).distinct[i]
			target.values.Upsert(&value, id[:])
			target.counts = extend(target.counts, target.values.IDs())
			target.counts[id[0]] = d.counts[v]
		}
	}
}

// GroupFilter reports whether to keep group i, given the columns that an Aggregate shows of its keys.
type GroupFilter func(keys []arrow.Array, i int) bool

// CopyGroups copies the groups that keep accepts from one aggregate into a new aggregate of the same plan. The target receives no byte of
// the other groups. The source must have evicted nothing. CopyGroups reports false if the operators are not aggregates.
func CopyGroups(to, from processors.Operator, keep GroupFilter) bool {
	if p, ok := from.(*Partitioned); ok {
		_ = p.each(func(part *partition) error {
			ok = CopyGroups(to, part.operator, keep)
			return nil
		})
		return ok
	}
	target, source := plainAggregate(to), plainAggregate(from)
	if target == nil || source == nil {
		return false
	}
	var kept []uint32
	for groups := range slices.Chunk(source.groups.Used(), chunkRows) {
		keys, _ := source.decodeOutputKeys(groups, 0)
		for i, g := range groups {
			if keep(keys, i) {
				kept = append(kept, g)
			}
		}
		releaseColumns(keys)
	}
	source.copyTo(kept, func([]byte) groupedOperator { return target })
	return true
}

// plainAggregate returns the Aggregate that has all the state of an operator between two steps, or nil.
func plainAggregate(o processors.Operator) *Aggregate {
	if f, ok := o.(*Folding); ok {
		return f.Aggregate
	}
	a, _ := o.(*Aggregate)
	return a
}
