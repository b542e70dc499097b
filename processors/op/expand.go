package op

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
)

// Expand maps each row to any number of rows, which get that row's weight. F must treat each row independently. A row on which F fails
// becomes a fault (faults.go).
//
// The output may be far larger than the input. If the step can pass output on early (processors.Overflow), Expand therefore gives F slices
// of the input, and adapts their length to the size of the results so far.
type Expand struct {
	F GroupFunc
	faults
}

// Step implements processors.Operator.
func (e *Expand) Step(ctx context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	// F does not say which input row each result comes from, so each call gets rows of only one weight.
	byWeight := map[int64][]int32{}
	for i := range in[0].Len() {
		w := in[0].Weight(i)
		byWeight[w] = append(byWeight[w], int32(i))
	}
	var out []processors.Batch
	defer func() { releaseAll(out) }()
	meter, overflow := processors.MeterOf(ctx), processors.OverflowOf(ctx)
	weights := slices.Sorted(maps.Keys(byWeight))
	size := chunkRows
	total, held := 0, 0 // the rows and the bytes of the output so far
	if overflow.Take != nil {
		slices.Reverse(weights) // Insertions come first, so early output never retracts a row before inserting it.
	}
	for _, w := range weights {
		if overflow.Take != nil {
			size = FirstSlice
		}
		for rows := byWeight[w]; len(rows) > 0; {
			taken, n := meter.Taken(), min(size, len(rows))
			rec, err := e.expand(ctx, in[0], rows[:n], ceilingFactor*overflow.Bytes)
			if errors.Is(err, errOversized) {
				meter.Reset(taken)
				size = max(1, n/FirstSlice)
				continue
			}
			if err != nil {
				return processors.Batch{}, err
			}
			b := processors.Batch{Rows: rec}
			if w != 1 {
				b.Weights = slices.Repeat([]int64{w}, b.Len())
			}
			rows = rows[n:]
			out = append(out, b)
			total += b.Len()
			held += b.Footprint()
			// The next slice is sized by this slice's output, or by half of the working memory of F if that is more.
			used := max(b.Footprint(), (meter.Taken()-taken)/2)
			meter.Reset(taken)
			if overflow.Take != nil {
				size = min(NextSlice(n, used, overflow.Bytes), chunkRows)
			}
			if overflow.Take == nil || held < overflow.Bytes {
				err = meterOutput(meter, b)
			} else { // held is never reset, so every later result is passed on at once too.
				for len(out) > 0 && err == nil {
					err = yieldAndRelease(out[0], overflow.Take)
					out = out[1:]
				}
			}
			if err := cmp.Or(CheckJoinRows(total), err); err != nil {
				return processors.Batch{}, err
			}
		}
	}
	return concat(out)
}

// FirstSlice is the number of rows in the first slice of an input whose rows may each need much memory.
const FirstSlice = 16

// NextSlice returns the number of rows for the next slice, so that it needs about wanted bytes. The last slice had the given rows and
// needed the given bytes. The number at most doubles.
func NextSlice(rows, bytes, wanted int) int {
	return max(1, min(2*rows, wanted/(1+bytes/rows)))
}

// ceilingFactor bounds the output for one slice of input rows, as a multiple of Overflow.Bytes. A slice that exceeds it is retried with
// fewer rows.
const ceilingFactor = 4

type ceilingKey struct{}

var errOversized = errors.New("the result of a slice of rows is too large")

// CheckCeiling is called by a GroupFunc with the size of its result so far. It fails if the operator should compute that result in pieces.
func CheckCeiling(ctx context.Context, bytes int) error {
	if ceiling, ok := ctx.Value(ceilingKey{}).(int); ok && bytes > ceiling {
		return errOversized
	}
	return nil
}

// expand runs F on some rows of the input, and leaves out the rows that fail. If ceiling is not 0 and the result of several rows may exceed
// that size, it returns errOversized and reports no fault.
func (e *Expand) expand(ctx context.Context, in processors.Batch, rows []int32, ceiling int) (arrow.Record, error) {
	run := func(ctx context.Context, rows []int32) (arrow.Record, error) {
		part := TakeRecord(in.Rows, rows)
		defer part.Release()
		return e.F(ctx, []Groups{{part, []int{len(rows)}}})
	}
	first := ctx
	if ceiling > 0 && len(rows) > 1 {
		first = context.WithValue(ctx, ceilingKey{}, ceiling)
	}
	rec, err := run(first, rows)
	switch {
	case !e.isFault(err):
		return rec, err
	case ceiling > 0 && len(rows) > FirstSlice: // the size of the rows after the failure is unknown
		return nil, errOversized
	}
	var good []int32
	err = e.isolate(0, len(rows), err, func(from, to int) error {
		rec, err := run(ctx, rows[from:to])
		if err == nil {
			good = append(good, rows[from:to]...)
			rec.Release()
		}
		return err
	}, func(i int, cause error) error { return e.inputRowReporter(in)(int(rows[i]), cause) })
	if err != nil {
		return nil, err
	}
	return run(ctx, good)
}
