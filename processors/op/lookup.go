package op

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// Lookup is a lookup join: each left row, such as an event, is joined with the right side as it is at that moment. It keeps no left row, so
// a change of the right side revises no result. The left input has no retractions, and the kind is Inner, Left, Semi or Anti. Within a Step
// the right side changes first. The output has the order of the left input.
type Lookup struct{ *Join }

// Step implements processors.Operator.
func (l *Lookup) Step(ctx context.Context, to delta.Position, in []processors.Batch) (processors.Batch, error) {
	overflow := processors.OverflowOf(ctx)
	if overflow.Take == nil {
		return l.stepBuffered(ctx, to, in)
	}
	ctx = processors.WithOverflow(ctx, processors.Overflow{}) // Output that a Join passes on early has no order.
	// The right rows are stored first. That emits nothing, because no left row is kept.
	none, err := l.Join.Step(ctx, to, []processors.Batch{{}, in[1]})
	none.Release()
	if err != nil || in[0].Len() == 0 {
		return processors.Batch{}, err
	}
	for rest, total := in[0], 0; ; {
		taken := l.meter.Taken()
		n := l.countFitting(rest, overflow.Bytes)
		own := ctx
		if n == 1 { // The pairs of one row need no order.
			own = processors.WithOverflow(ctx, overflow)
		}
		out, err := l.joinInOrder(own, to, rest.Slice(0, n))
		if err != nil || n == rest.Len() {
			return out, err
		}
		l.meter.Reset(taken)
		rest, total = rest.Slice(n, rest.Len()), total+out.Len()
		if err := CheckJoinRows(total); err != nil {
			return processors.Batch{}, err
		}
		if err := yieldAndRelease(out, overflow.Take); err != nil {
			return processors.Batch{}, err
		}
	}
}

// stepBuffered is Step for a caller that needs all output at once. The left rows are still joined in several batches, to preserve their order:
// within one batch, the Join emits last the pairs of a key whose right rows stay on disk.
func (l *Lookup) stepBuffered(ctx context.Context, to delta.Position, in []processors.Batch) (processors.Batch, error) {
	var pieces []processors.Batch
	defer func() { releaseAll(pieces) }()
	keep := func(b processors.Batch) error {
		pieces = append(pieces, b.Retain())
		return meterOutput(l.meter, b)
	}
	last, err := l.Step(processors.WithOverflow(ctx, processors.Overflow{Bytes: math.MaxInt, Take: keep}), to, in)
	if err != nil {
		return processors.Batch{}, err
	}
	pieces = append(pieces, last)
	return concat(pieces)
}

// countFitting returns how many leading left rows can be joined at once: their partners are in memory, and their pairs take less than
// bytes. The result is at least 1.
func (l *Lookup) countFitting(b processors.Batch, bytes int) int {
	s, partners, own := &l.left, &l.right.rows, b.Footprint()/b.Len()
	// Probe reads evicted partners back from disk, so the rows are probed in slices that begin small and double.
	for from, size := 0, FirstSlice; from < b.Len(); {
		s.keyCodec.Encode(columns(b.Rows, s.keys), from, min(from+size, b.Len()), &s.keyRows)
		s.ids = extend(s.ids[:0], s.keyRows.Len())
		large := partners.Probe(&s.keyRows, s.ids)
		for i, key := range s.ids {
			if slices.ContainsFunc(large, func(evicted []byte) bool { return slices.Equal(evicted, s.keyRows.Row(i)) }) {
				return max(from+i, 1)
			}
			if key == state.None {
				continue
			}
			for e := partners.First(key); e != state.None; e = partners.Next(e) {
				bytes -= own + len(partners.Row(e))
			}
			if bytes <= 0 {
				return max(from+i, 1)
			}
		}
		from += size
		size = min(2*size, chunkRows)
	}
	return b.Len()
}

// joinInOrder looks up some left rows, and releases them.
func (l *Lookup) joinInOrder(ctx context.Context, to delta.Position, b processors.Batch) (processors.Batch, error) {
	defer b.Release()
	l.left.keepsNoRows = true
	defer func() { l.origins = nil }()
	if (l.spec.Kind == Left || l.spec.Kind == Anti) && b.Len() > 1 { // The Join emits the rows without a partner or a key apart from the others.
		l.origins = &origins{}
	}
	out, err := l.Join.Step(ctx, to, []processors.Batch{b, {}})
	if err != nil || l.origins == nil || slices.IsSorted(l.origins.rows) {
		return out, err
	}
	defer out.Release()
	order := l.origins.order()
	return processors.Batch{Rows: TakeRecord(out.Rows, order), Weights: selectWeights(out.Weights, order)}, nil
}

// origins records the left row from which each output row of a join comes. Its methods do nothing on nil.
type origins struct {
	rows []int32
	// first is the left row at which the current chunk begins. chosen lists the chunk's rows that are being joined, or is nil for all.
	first  int32
	chosen []int32
}

func (o *origins) beginChunk(first int) {
	if o != nil {
		o.first, o.chosen = int32(first), nil
	}
}

func (o *origins) narrow(chosen []int32) {
	if o != nil {
		o.chosen = chosen
	}
}

// add records output rows by their rows in the chunk.
func (o *origins) add(rows []int32) {
	if o == nil {
		return
	}
	for _, r := range rows {
		if o.chosen != nil {
			r = o.chosen[r]
		}
		o.rows = append(o.rows, o.first+r)
	}
}

// order returns the indexes of the output rows in the order of their left rows.
func (o *origins) order() []int32 {
	order := make([]int32, len(o.rows))
	for i := range order {
		order[i] = int32(i)
	}
	slices.SortStableFunc(order, func(a, b int32) int { return cmp.Compare(o.rows[a], o.rows[b]) })
	return order
}

// Replays implements processors.Replayer.
func (l *Lookup) Replays() bool { return false }
