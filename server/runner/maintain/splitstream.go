package maintain

import (
	"cmp"
	"context"
	"math"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// splitAppendOnly divides an append-only view. Rows that show the shard key follow it, with their Positions and age.
// The view's readers see no change, as for a stream.
func (k *task) splitAppendOnly(ctx context.Context, how inheritance, from reading) error {
	v, b := k.v, k.batch
	if how == toHeir && k.o.Split.Heir(k.o.Shard) {
		return nil
	}
	rel, keyed := v.rel, v.rel.Spread.Partitions > 0 && v.synced && v.broken == nil
	index := func(weight int64) error {
		if !rel.InHeap() {
			return nil
		}
		return k.copyOldest(ctx, rel, math.MaxInt64, weight, b)
	}
	if err := cmp.Or(index(-1), k.siftRows(ctx, rel, keyed, b)); err != nil {
		return err
	}
	if how != byKey && !(keyed && v.program.Stateless) {
		store := func(d delta.Delta) error {
			if keyed || d.Len() == 0 {
				return nil
			}
			d, err := withoutWeights(d)
			if err != nil {
				return err
			}
			defer d.Release()
			return k.streams.append(b, v, d.Rows, from.at, from.now.UnixMicro())
		}
		if err := k.computeInShard(ctx, how, from, func(from *reading) error { return v.compute(ctx, from, store) }); err != nil {
			return err
		}
	}
	return index(1)
}

// siftRows leaves an append-only view the rows of this shard's keys, or without keyed no rows.
func (k *task) siftRows(ctx context.Context, rel *catalog.Relation, keyed bool, b *heap.Batch) error {
	var keep func(arrow.Record) arrow.Record
	if owns, key := k.o.owns(rel), rel.Spread.Key; keyed {
		keep = func(rec arrow.Record) arrow.Record {
			return op.Where(processors.Batch{Rows: rec}, func(i int) bool { return owns(row.PeekArrow(rec.Column(key), i, rel.Columns[key].Type)) }).Rows
		}
	}
	st := k.streams.change(b, rel.ID)
	kept, err := k.o.Columnar.Sift(ctx, rel.ID, keep)
	st.First, st.Next, st.copied = st.Next, st.Next+kept, st.Next+kept
	return cmp.Or(err, st.write(b, rel.ID))
}
