package maintain

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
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
	v.dropEarly(len(v.early))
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
func (mt *maintainer) trimBuffers(v *view) {
	size := editBytes * cap(v.unsorted)
	for _, buf := range v.encoded {
		size += cap(buf)
	}
	if pool := mt.o.Memory; pool != nil && size > int(pool.Size)/8/len(mt.views) {
		v.dropBuffers()
	}
}

// fitState evicts state to disk until the state in memory fits into the pool. When nothing more can be evicted, it
// stops the views that chooseVictim selects.
func (mt *maintainer) fitState() {
	mt.stopFailed()
	mt.overfull = false
	pool := mt.o.Memory
	for pool != nil && pool.Used() > pool.Size/2 && mt.needsRoom() && mt.evictLargest() {
	}
	for pool != nil && pool.Used() > pool.MaxState() {
		var all limit.Bytes // backfills are not counted, because they check their own memory
		for _, v := range mt.views {
			all += v.account.State()
		}
		if all <= pool.MaxState() {
			return
		}
		if mt.evictLargest() {
			continue
		}
		v := mt.chooseVictim(all)
		if mt.overfull = v != nil && len(v.early) > 0; v == nil || mt.overfull {
			return
		}
		mt.stopView(v, pool.Exhausted("the view's state", v.account.State()))
	}
}

// needsRoom reports whether the next steps may need more memory than the pool has free. That is assumed whenever a view
// has evicted state, which its steps must read back.
func (mt *maintainer) needsRoom() bool {
	var work limit.Bytes
	for _, v := range mt.views {
		work += v.worked
		if v.store != nil {
			return true
		}
	}
	return mt.o.Memory.Used()+3*work > mt.o.Memory.Size
}

// chooseVictim returns the view to stop because the state of all views, whose total size is all, is too large. It
// returns nil when no view should be stopped. It prefers the largest view that can be computed again.
//
// A spared view may not be computable again, so it may use the whole pool. It is never stopped for the state that it
// was loaded with: starting the server with too small a budget must not destroy it.
func (mt *maintainer) chooseVictim(all limit.Bytes) *view {
	pool := mt.o.Memory
	largest := slices.Clone(mt.views)
	slices.SortStableFunc(largest, func(a, b *view) int { return int(b.account.State() - a.account.State()) })
	var last *view
	for _, v := range largest {
		switch state := v.account.State(); {
		case state == 0:
		case !mt.isSpared(v) && (v == largest[0] || state > pool.Size/smallShare):
			return v
		case last == nil && all > pool.Size && state > pool.Size/smallShare && state > v.loaded+v.loaded/4:
			last = v
		}
	}
	return last
}

// preservesHistory reports whether a view keeps results of input rows that have since expired or changed, so that it
// cannot be computed again from its inputs alone.
func (mt *maintainer) preservesHistory(v *view) bool {
	programOf := func(rel *catalog.Relation) *ivm.Program {
		if v := mt.find(rel.ID); v != nil {
			return v.program
		}
		return nil
	}
	return ivm.Preserves(v.rel, mt.catalog, programOf) != nil
}

// A view whose state is at most 1/smallShare of the pool is not stopped while a larger view keeps running.
const smallShare = 64

// admit reserves memory for a view's checkpoint, evicting other views if necessary, and reports whether the checkpoint
// should be loaded. It should if it fits, or if the view is spared and so cannot do without it.
func (mt *maintainer) admit(v *view, size limit.Bytes) bool {
	for !v.account.SetState(size) && mt.evictLargest() {
	}
	if v.account.SetState(size) || mt.isSpared(v) {
		return true
	}
	// Any other view is computed again from its inputs, and can evict state while that happens.
	if v.rel.Final || v.rel.Temporal || mt.o.Replicated {
		mt.stopView(v, mt.o.Memory.Exhausted("the view's state", size))
	}
	v.account.SetState(0)
	return false
}
