package op

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
)

// Expand makes any number of rows of each row, with that row's weight. F must treat each row by itself. A row on which it fails
// becomes a fault.
type Expand struct {
	F GroupFunc
	faults
}

// Step implements processors.Operator.
func (e *Expand) Step(ctx context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	byWeight := map[int64][]int32{}
	for i := range in[0].Len() {
		w := in[0].Weight(i)
		byWeight[w] = append(byWeight[w], int32(i))
	}
	var out []processors.Batch
	defer func() { releaseAll(out) }()
	meter, total := processors.MeterOf(ctx), 0
	for _, w := range slices.Sorted(maps.Keys(byWeight)) {
		for rows := range slices.Chunk(byWeight[w], chunkRows) {
			taken := meter.Taken()
			rec, err := e.expand(ctx, in[0], rows)
			if err != nil {
				return processors.Batch{}, err
			}
			b := processors.Batch{Rows: rec}
			if w != 1 {
				b.Weights = slices.Repeat([]int64{w}, b.Len())
			}
			out, total = append(out, b), total+b.Len()
			meter.Reset(taken)
			if err := cmp.Or(CheckJoinRows(total), gather(meter, b)); err != nil {
				return processors.Batch{}, err
			}
		}
	}
	return concat(out)
}

// expand computes some rows of the input, without those that fail.
func (e *Expand) expand(ctx context.Context, in processors.Batch, rows []int32) (arrow.Record, error) {
	run := func(rows []int32) (arrow.Record, error) {
		part := TakeRecord(in.Rows, rows)
		defer part.Release()
		return e.F(ctx, []Groups{{part, []int{len(rows)}}})
	}
	rec, err := run(rows)
	if err == nil {
		return rec, nil
	}
	var good []int32
	err = e.isolate(0, len(rows), err, func(from, to int) error {
		rec, err := run(rows[from:to])
		if err == nil {
			good = append(good, rows[from:to]...)
			rec.Release()
		}
		return err
	}, func(i int, cause error) error { return e.ofInput(in)(int(rows[i]), cause) })
	if err != nil {
		return nil, err
	}
	return run(good)
}
