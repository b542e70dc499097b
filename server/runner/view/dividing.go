package view

import (
	"cmp"
	"context"
	"sync"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/sql/ivm"
)

// This file chooses the sizes at which a circuit divides its work: into pieces, which are batches of rows that pass through the circuit one
// at a time, so that a large change fits into memory, and into partitions by key, so that a large state can be stepped in parallel.

const (
	// A circuit takes a large change in pieces of 1/pieceShare of the views' memory.
	pieceShare = 64
	// A step keeps its result in memory up to 1/outputShare of the free memory, because consolidating and writing the result take several copies.
	outputShare = 16
	// minPartitionedBytes is the size of state at which an operator is split into partitions by key. A smaller state is quick to save, and
	// parallel steps would gain less than distributing the rows costs. Each partition allocates spare capacity, so operators are split only
	// if the views' memory is at least partitionShare times minPartitionedBytes.
	minPartitionedBytes = 16 * limit.MiB
	partitionShare      = 16
	// minParallelRows is the number of rows from which the partitions of an operator are stepped side by side.
	minParallelRows = 2048
)

func (o *Env) circuitPiece() limit.Bytes {
	return cmp.Or(o.Sizes.Piece, o.Memory.Limit()/pieceShare)
}

func (o *Env) circuitSizes() circuit.Sizes {
	s := circuit.Sizes{Piece: o.circuitPiece()}
	if o.Memory.Limit() >= partitionShare*minPartitionedBytes && !o.hasOlderMembers() {
		s.Partition = minPartitionedBytes
	}
	return cmp.Or(o.Sizes, s)
}

// withOverflow returns a context under which a step moves output that is too large for memory to v.pending, which can spill to disk. That
// output is emitted in pieces at the end of the step.
func (v *view) withOverflow(ctx context.Context) context.Context {
	size, held := limit.Bytes(0), 2*v.o.circuitPiece()
	if pool := v.o.Memory; pool != nil && v.o.Sizes.Piece == 0 {
		held = max(held, (pool.Size-pool.Used())/outputShare)
	}
	measureInputs := sync.OnceValue(v.measureInputs)
	return processors.WithOverflow(ctx, processors.Overflow{Bytes: int(held), Take: func(b processors.Batch) error {
		size += limit.Bytes(b.Footprint())
		ordinary := v.plausibleChangeSize()
		if v.program.Class != ivm.Incremental { // Its whole result may come in one step, however the input was divided.
			ordinary += inputFactor * measureInputs()
		}
		if (size-ordinary)/limit.Bytes(max(v.appends, 1)) > v.o.Memory.Limit() { // a runaway cross join must not fill the disk
			return v.o.Memory.Exhausted("one change of the view", size)
		}
		if v.pending == nil {
			v.pending = v.newDifference()
			v.pending.Ordered = v.rel.AppendOnly && (v.rel.Final || v.hasOrderedReader || !v.program.Interleaved)
		}
		return v.pending.AddResult(delta.Delta{Rows: b.Rows, Weights: b.Weights})
	}})
}

// plausibleChangeSize returns the size up to which one change is plausible for this view: a multiple of its stored rows and its state. That
// covers replacing all its rows, or one more match for each row in a join's state. The limits that stop a runaway query start from this
// size.
func (v *view) plausibleChangeSize() limit.Bytes {
	const proportion, rowBytes = 4, 64
	stored := v.o.Views.Stats(v.rel.ID)
	size := limit.Bytes(stored.Bytes+rowBytes*stored.Rows) + v.program.Memory()
	if v.store != nil {
		size += v.store.Bytes()
	}
	return proportion * size
}

// needsSmallTicks reports whether only few appends should be merged into one step of this view. That is so if the step's memory grows with
// the rows that joins and table functions produce, and running out of memory would stop the view, or a view that reads it, permanently.
func (v *view) needsSmallTicks() bool {
	if v.phase == stopped {
		return false
	}
	wouldStopForGood := v.hasOrderedReader || v.isIrreplaceable()
	return wouldStopForGood && v.program.HoldsFanOut()
}
