package view

import (
	"cmp"
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
)

const (
	// A circuit takes a large change in pieces of 1/pieceShare of the views' memory.
	pieceShare = 64
	// A step keeps its result in memory up to 1/heldShare of what is free, since consolidating and writing it take several copies.
	heldShare = 16
	// partitionFrom is the size of state from which an operator is partitioned. A smaller state is quick to save, and its steps gain less
	// from workers than the exchange of rows costs. Each partition has spare room, so the views' memory must be partitionShare times as large.
	partitionFrom  = 16 * limit.MiB
	partitionShare = 16
	// workersFrom is the number of rows from which the partitions of an operator are stepped side by side.
	workersFrom = 2048
)

func (o *Env) circuitPiece() limit.Bytes {
	return cmp.Or(o.Sizes.Piece, o.Memory.Limit()/pieceShare)
}

func (o *Env) circuitSizes() circuit.Sizes {
	s := circuit.Sizes{Piece: o.circuitPiece()}
	if o.Memory.Limit() >= partitionShare*partitionFrom && !o.hasOlderMembers() {
		s.Partition = partitionFrom
	}
	return cmp.Or(o.Sizes, s)
}

// withOverflow lets a step move a change that is too large for memory to v.pending. That is emitted at the end of the tick, in pieces.
func (v *view) withOverflow(ctx context.Context) context.Context {
	size, held := limit.Bytes(0), 2*v.o.circuitPiece()
	if pool := v.o.Memory; pool != nil && v.o.Sizes.Piece == 0 {
		held = max(held, (pool.Size-pool.Used())/heldShare)
	}
	return processors.WithOverflow(ctx, processors.Overflow{Bytes: int(held), Take: func(b processors.Batch) error {
		if size += limit.Bytes(b.Footprint()); (size-v.ordinaryChange())/limit.Bytes(max(v.appends, 1)) > v.o.Memory.Limit() { // an accidental product must not fill the disk
			return v.o.Memory.Exhausted("one change of the view", size)
		}
		if v.pending == nil {
			v.pending = v.newDifference()
			v.pending.Ordered = v.rel.AppendOnly && (v.rel.Final || v.hasOrderedReader || !v.program.Interleaved)
		}
		return v.pending.AddResult(delta.Delta{Rows: b.Rows, Weights: b.Weights})
	}})
}

// ordinaryChange bounds the footprint of a change that is in proportion to the view, such as one that replaces all its rows, or gives a
// partner to each row of its state.
func (v *view) ordinaryChange() limit.Bytes {
	const proportion, rowBytes = 4, 64
	stored := v.o.Views.Stats(v.rel.ID)
	size := limit.Bytes(stored.Bytes+rowBytes*stored.Rows) + v.program.Memory()
	if v.store != nil {
		size += v.store.Bytes()
	}
	return proportion * size
}

// needsSmallTicks reports whether a rise in fan-out within a merged tick could stop the view, or a reader, for good.
func (v *view) needsSmallTicks() bool {
	return v.phase != stopped && (v.hasOrderedReader || v.isIrreplaceable()) && v.program.HoldsFanOut()
}
