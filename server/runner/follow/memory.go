package follow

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

// editBytes is what encoding a changed row takes beside its values: two edits, a sort key and an origin.
const editBytes = 192

// encodingBytes is about what a change of a view takes on its way into the heap: keys and rows, and their copies in the batch with
// the undo records.
func encodingBytes(d delta.Delta) limit.Bytes {
	return limit.Bytes(3*processors.Batch{Rows: d.Rows}.Bytes() + editBytes*d.Len())
}

// encodedAtOnce bounds the encodingBytes of a change that is written in one piece.
func (o *options) encodedAtOnce() limit.Bytes {
	if o.Memory == nil {
		return math.MaxInt64
	}
	return o.Memory.Size / 8
}

// inPieces yields a change of a view in pieces that are small enough to encode. yield borrows them.
func (o *options) inPieces(ctx context.Context, d delta.Delta, yield func(delta.Delta) error) error {
	pieces := 1 + int(encodingBytes(d)/o.encodedAtOnce())
	size := (d.Len() + pieces - 1) / pieces
	for from := 0; from < d.Len(); from += size {
		piece, part := d, processors.Batch{Rows: d.Rows, Weights: d.Weights}.Slice(from, min(from+size, d.Len()))
		piece.Rows, piece.Weights = part.Rows, part.Weights
		err := yield(piece)
		if piece.Release(); err != nil || ctx.Err() != nil {
			return cmp.Or(err, context.Cause(ctx))
		}
	}
	return nil
}

// settle ends a step: the view's account holds its state and nothing else. It reports whether the state of all views fits.
func (v *view) settle() (fits bool) {
	v.worked = max(v.account.Work(), v.worked/2)
	v.account.SetWork(0)
	return v.account.SetState(v.memory())
}

// release frees what the view holds beside its circuit, and returns its memory to the pool.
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

func (v *view) dropBuffers() { v.unsorted, v.edits, v.encoded, v.origins = nil, nil, nil, nil }

// trimBuffers lets the views keep an eighth of their pool in buffers for the next tick.
func (f *follower) trimBuffers(v *view) {
	if pool := f.o.Memory; pool != nil && cap(v.encoded)+editBytes*cap(v.unsorted) > int(pool.Size)/8/len(f.views) {
		v.dropBuffers()
	}
}

// fitState evicts state until the rest fits. When nothing more can be evicted it stops views, first the largest that can be computed again.
func (f *follower) fitState() {
	f.stopFailed()
	pool := f.o.Memory
	for pool != nil && pool.Used() > pool.Size/2 && f.needsRoom() && f.evictLargest() {
	}
	for pool != nil && pool.Used() > pool.MaxState() {
		var all limit.Bytes // without backfills, which fail by themselves
		for _, v := range f.views {
			all += v.account.State()
		}
		if all <= pool.MaxState() {
			return
		}
		if f.evictLargest() {
			continue
		}
		v := f.victim(all)
		if v == nil {
			return
		}
		f.breaks(v, pool.Exhausted("the view's state", v.account.State()))
	}
}

// needsRoom reports whether steps may need more than the pool has free. Those that read from disk do.
func (f *follower) needsRoom() bool {
	var work limit.Bytes
	for _, v := range f.views {
		if work += v.worked; v.store != nil {
			return true
		}
	}
	return f.o.Memory.Used()+3*work > f.o.Memory.Size
}

// victim is the view to stop when the state of all views is too large; nil when none should be.
//
// A view that keeps expired rows cannot start again. It may take the whole pool, and it is never stopped for the state that it was
// loaded with: a start with too small a budget must not destroy it.
func (f *follower) victim(all limit.Bytes) *view {
	pool := f.o.Memory
	largest := slices.Clone(f.views)
	slices.SortStableFunc(largest, func(a, b *view) int { return int(b.account.State() - a.account.State()) })
	var last *view
	for _, v := range largest {
		switch state := v.account.State(); {
		case state == 0:
		case !f.spared(v) && (v == largest[0] || state > pool.Size/smallShare):
			return v
		case last == nil && all > pool.Size && state > pool.Size/smallShare && state > v.loaded+v.loaded/4:
			last = v
		}
	}
	return last
}

// preserves reports whether a view keeps rows that have expired from its inputs, so that it cannot be computed again.
func (f *follower) preserves(v *view) bool {
	programOf := func(rel *catalog.Relation) *ivm.Program {
		if v := f.find(rel.ID); v != nil {
			return v.program
		}
		return nil
	}
	return ivm.Preserves(v.rel, f.catalog, programOf) != nil
}

// smallShare of the pool is too little state to stop a view for, while a larger view goes on.
const smallShare = 64

// admits reports whether a view's checkpoint should be loaded: it fits, or the view cannot do without it.
func (f *follower) admits(v *view, size limit.Bytes) bool {
	for !v.account.SetState(size) && f.evictLargest() {
	}
	if v.account.SetState(size) || f.spared(v) {
		return true
	}
	if v.rel.Final || v.rel.Temporal || f.o.Replicated { // the others are computed again, and evict as they go
		f.breaks(v, f.o.Memory.Exhausted("the view's state", size))
	}
	v.account.SetState(0)
	return false
}
