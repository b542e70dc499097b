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

// This file sets the size limits that keep a step within memory. A circuit divides a large input into pieces, which are batches of rows
// that pass through it one at a time. It divides a large state into partitions by key, which it can process in parallel. Output that is
// too large for memory overflows into a buffer that can spill to disk (withOverflow).

const (
	// A circuit processes a large input in batches whose size is 1/pieceShare of the memory pool that all views share.
	pieceShare = 64
	// A step keeps its output in memory only up to 1/outputShare of the pool's free memory, because consolidating and writing the output
	// makes several copies of it.
	outputShare = 16
	// minPartitionedBytes is the size of state at which an operator is split into partitions by key. A smaller state is quick to save, and
	// parallel steps would gain less than distributing the rows costs. Each partition allocates spare capacity, so operators are split only
	// if the views' memory is at least partitionShare times minPartitionedBytes.
	minPartitionedBytes = 16 * limit.MiB
	partitionShare      = 16
	// minParallelRows is the least number of input rows for which the partitions of an operator are processed in parallel.
	minParallelRows = 2048
)

func (o *Env) circuitPiece() limit.Bytes {
	return cmp.Or(o.Sizes.Piece, o.Memory.Limit()/pieceShare)
}

func (o *Env) circuitSizes() circuit.Sizes {
	s := circuit.Sizes{Piece: o.circuitPiece()}
	if o.Memory.Limit() >= partitionShare*minPartitionedBytes {
		s.Partition = minPartitionedBytes
	}
	return cmp.Or(o.Sizes, s)
}

// withOverflow returns a context under which a step moves output that is too large for memory to v.pending, which can spill to disk. That
// output is emitted in pieces at the end of the step.
func (v *view) withOverflow(ctx context.Context) context.Context {
	// size is the output that has overflowed so far, and held is how much output the step may keep in memory.
	size, held := limit.Bytes(0), 2*v.o.circuitPiece()
	if pool := v.o.Memory; pool != nil && v.o.Sizes.Piece == 0 {
		held = max(held, (pool.Size-pool.Used())/outputShare)
	}
	measureInputs := sync.OnceValue(v.measureInputs)
	return processors.WithOverflow(ctx, processors.Overflow{Bytes: int(held), Take: func(b processors.Batch) error {
		size += limit.Bytes(b.Footprint())
		ordinary := v.plausibleChangeSize()
		// A view that is not fully incremental may emit its whole result in one step, however small the step's input is.
		if v.program.Class != ivm.Incremental {
			ordinary += inputFactor * measureInputs()
		}
		// The output is limited for each append in the step, so that a runaway query, such as a cross join, cannot fill the disk.
		if (size-ordinary)/limit.Bytes(max(v.appends, 1)) > v.o.Memory.Limit() {
			return v.o.Memory.Exhausted("one change of the view", size)
		}
		if v.pending == nil {
			v.pending = v.newDifference()
			// The buffer sorts its rows by key, unless Ordered makes it keep the order in which the circuit has emitted them.
			v.pending.Ordered = v.rel.AppendOnly && (v.rel.Final || v.hasOrderedReader || !v.program.Interleaved)
		}
		return v.pending.AddResult(delta.Delta{Rows: b.Rows, Weights: b.Weights})
	}})
}

// plausibleChangeSize returns the size up to which the output of one step is plausible for this view, which is a multiple of the size of
// its stored rows and its state. That is enough to replace all rows, or to find one more match for each row in a join's state. The limits
// that stop a runaway query are added on top of this size.
func (v *view) plausibleChangeSize() limit.Bytes {
	const proportion, rowBytes = 4, 64
	stored := v.o.Views.Stats(v.rel.ID)
	size := limit.Bytes(stored.Bytes+rowBytes*stored.Rows) + v.program.Memory()
	if v.store != nil {
		size += v.store.Bytes()
	}
	return proportion * size
}

// needsSmallTicks reports whether only a few appends should be merged into one step of this view. Two things must hold. The step's memory
// grows with the rows that joins and table functions produce. And running out of memory would permanently stop this view or a view that
// reads it.
func (v *view) needsSmallTicks() bool {
	if v.phase == stopped {
		return false
	}
	wouldStopForGood := v.hasOrderedReader || v.isIrreplaceable()
	return wouldStopForGood && v.program.HoldsFanOut()
}
