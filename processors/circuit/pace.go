package circuit

import (
	"cmp"
	"context"
	"slices"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
)

// During a backfill (Fill), a small batch of input can make an operator emit, or read from disk, more than fits in memory, as in a join
// with many matches for each row. This file divides such a batch (a piece) into slices, and sizes each slice by the cost of the previous
// slice.

// sliceTargetBytes is about how much one step of an operator should emit or read from disk during a fill.
const sliceTargetBytes = 4 << 20

// inputOf names one input of an operator.
type inputOf struct {
	node  Wire
	input int
}

// stepInSlices feeds a piece to an operator during Fill. An operator that may turn one row into many, or that reads from disk, takes the piece
// in slices so that no step needs much memory. The first slice has one row, and the slices grow as long as a step stays near sliceTargetBytes. In
// a self-join both inputs have the piece.
func (f *filler) stepInSlices(ctx context.Context, w Wire, in []processors.Batch) error {
	k := slices.IndexFunc(in, func(b processors.Batch) bool { return b.Len() > 0 })
	node := &f.nodes[w]
	if k < 0 || !node.usesDisk && !node.multipliesRows() {
		_, err := f.step(ctx, w, in)
		return err
	}
	input := inputOf{w, k}
	for from := 0; from < in[k].Len(); {
		f.sliceRows[input] = max(f.sliceRows[input], 1)
		n := min(f.sliceRows[input], in[k].Len()-from)
		read := node.diskBytesRead
		output, err := f.stepRows(ctx, w, in, from, from+n)
		if err != nil {
			return err
		}
		wanted := min(sliceTargetBytes, cmp.Or(int(f.sizes.Piece), sliceTargetBytes))
		next := node.nextSliceRows(n, node.diskBytesRead-read, output, wanted)
		// A slice that the end of the batch has cut short counts only if it was too costly to be doubled.
		if n == f.sliceRows[input] || next < 2*n {
			f.sliceRows[input] = next
		}
		from += n
	}
	return nil
}

// nextSliceRows returns how many input rows the node should take in its next step. rows is the number in its last step, for which read and
// output count the bytes read from disk and emitted. wanted is the target in bytes.
func (n *node) nextSliceRows(rows, read, output, wanted int) int {
	if n.multipliesRows() {
		return op.NextSlice(rows, max(read, output), wanted)
	}
	// The rows of other operators differ less in their cost, and the disk is more efficient with many keys at once, so their slices grow
	// faster.
	const growthFactor = 4
	return op.NextSlice(growthFactor*rows, growthFactor*read, wanted)
}

// stepRows steps an operator with rows [from, to) of each input that has rows.
func (f *filler) stepRows(ctx context.Context, w Wire, in []processors.Batch, from, to int) (int, error) {
	if err := context.Cause(ctx); err != nil {
		return 0, err
	}
	part := make([]processors.Batch, len(in))
	for k, b := range in {
		if b.Len() > 0 {
			part[k] = b.Slice(from, to)
			defer part[k].Release()
		}
	}
	f.nodes[w].firstRow = from
	defer func() { f.nodes[w].firstRow = 0 }()
	return f.step(ctx, w, part)
}
