package maintain

import (
	"cmp"
	"context"
	"math"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
)

// editBytes estimates the memory for encoding one changed row, apart from its values: two heap.Edit values, two heap.SortKeys
// and an entry of view.origins.
const editBytes = 216

// encodingBytes estimates the memory for writing a change of a view to the heap: the encoded keys and rows, their
// copies in the batch, and the undo records.
func encodingBytes(d delta.Delta) limit.Bytes {
	return limit.Bytes(3*processors.Batch{Rows: d.Rows}.Bytes() + editBytes*d.Len())
}

// encodedAtOnce is the largest encodingBytes of a change that is written in one piece.
func (o *options) encodedAtOnce() limit.Bytes {
	if o.Memory == nil {
		return math.MaxInt64
	}
	return o.Memory.Size / 8
}

// splitIntoPieces passes a change of a view to yield in pieces that are small enough to encode. A piece is valid only
// during the call.
func (o *options) splitIntoPieces(ctx context.Context, d delta.Delta, yield func(delta.Delta) error) error {
	pieces := 1 + int(encodingBytes(d)/o.encodedAtOnce())
	size := (d.Len() + pieces - 1) / pieces
	for from := 0; from < d.Len(); from += size {
		piece, part := d, processors.Batch{Rows: d.Rows, Weights: d.Weights}.Slice(from, min(from+size, d.Len()))
		piece.Rows, piece.Weights = part.Rows, part.Weights
		err := yield(piece)
		piece.Release()
		if err != nil || ctx.Err() != nil {
			return cmp.Or(err, context.Cause(ctx))
		}
	}
	return nil
}

// settle ends a step: it frees the working memory in the view's account, and records the size of the view's state. It
// reports whether the state of all views fits into the pool.
func (v *view) settle() (fits bool) {
	v.worked = max(v.account.Work(), v.worked/2)
	v.account.SetWork(0)
	return v.account.SetState(v.memory())
}

// release frees everything that the view holds apart from its circuit, and returns its memory to the pool.
func (v *view) release() {
	v.closeStore()
	v.releaseMemory()
}

func (v *view) releaseMemory() {
	v.pending.close()
	v.pending = nil
	v.faults.close()
	v.dropBuffers()
	v.account.Close()
}

func (v *view) dropBuffers() {
	v.unsorted, v.edits, v.encoded, v.origins, v.order = nil, nil, nil, nil, nil
}

// trimBuffers frees the view's encoding buffers if they are too large to keep for the next tick. Together the views may
// keep an eighth of their pool in such buffers.
func (k *task) trimBuffers() {
	v := k.v
	size := editBytes * cap(v.unsorted)
	for _, buf := range v.encoded {
		size += cap(buf)
	}
	if pool := k.o.Memory; pool != nil && size > int(pool.Size)/8/max(1, len(*k.s.tasks.Load())) {
		v.dropBuffers()
	}
}
