package circuit

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/processors"
)

// pacedBytes is about how much output one step of a join or an expansion has during a fill.
const pacedBytes = 4 << 20

// inputOf names one input of an operator.
type inputOf struct {
	node  Wire
	input int
}

// stepPaced feeds a piece to an operator that may make many rows of one. The first step takes one row. Each further step takes up to
// twice as many, as long as the output stays near pacedBytes. In a self-join both inputs have the piece.
func (f *filler) stepPaced(ctx context.Context, w Wire, in []processors.Batch) error {
	k := slices.IndexFunc(in, func(b processors.Batch) bool { return b.Len() > 0 })
	if k < 0 {
		_, err := f.step(ctx, w, in)
		return err
	}
	input := inputOf{w, k}
	for from := 0; from < in[k].Len(); {
		n := min(max(f.paces[input], 1), in[k].Len()-from)
		bytes, err := f.stepRows(ctx, w, in, from, from+n)
		if err != nil {
			return err
		}
		f.paces[input] = min(max(f.paces[input], 2*n), n*pacedBytes/max(bytes, 1))
		from += n
	}
	return nil
}

// stepRows is step for rows [from, to) of the inputs that have rows.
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
