package op

import (
	"context"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/arrays"
	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
)

// chunkRows is how many rows an operator processes at a time. Its scratch memory then stays in the CPU cache, and a backfill that arrives
// as one delta needs no more scratch memory than an ordinary tick.
const chunkRows = 8192

// chunkBytes ends a chunk of wide rows early, where one input row can appear in many output rows.
const chunkBytes = 4 << 20

// meterOutput charges the meter for a part of an operator's output, and for the copy of it that concat makes.
func meterOutput(m processors.Meter, b processors.Batch) error { return m.Take(2 * b.Bytes()) }

// Func computes a record of the same number of rows. It must be pure: the same row gives the same result at any time.
type Func func(in arrow.Record) (arrow.Record, error)

// Predicate computes a condition for each row. A row is kept if the result is true, and dropped if it is false or null.
type Predicate func(in arrow.Record) (*array.Boolean, error)

// Map applies a Func. A row on which it fails becomes a fault.
type Map struct {
	F Func
	faults
}

// Step implements processors.Operator.
func (m *Map) Step(_ context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	m.kept = nil
	if in[0].Len() == 0 {
		return processors.Batch{}, nil
	}
	rec, err := m.F(in[0].Rows)
	if err == nil {
		return processors.Batch{Rows: rec, Weights: in[0].Weights}, nil
	}
	m.kept, err = m.goodRows(in[0].Rows, err, func(part arrow.Record) error {
		rec, err := m.F(part)
		if err == nil {
			rec.Release()
		}
		return err
	}, m.inputRowReporter(in[0]))
	if err != nil || len(m.kept) == 0 {
		return processors.Batch{}, err
	}
	good := Select(in[0], m.kept)
	defer good.Release()
	rec, err = m.F(good.Rows)
	return processors.Batch{Rows: rec, Weights: good.Weights}, err
}

// Filter keeps the rows for which a Predicate is true. A row on which it fails becomes a fault.
type Filter struct {
	Keep Predicate
	faults
}

// Step implements processors.Operator.
func (f *Filter) Step(_ context.Context, _ delta.Position, in []processors.Batch) (_ processors.Batch, err error) {
	f.kept = nil
	if in[0].Len() == 0 {
		return processors.Batch{}, nil
	}
	if f.kept, err = f.filterRows(in[0].Rows, f.Keep, f.inputRowReporter(in[0])); err != nil {
		return processors.Batch{}, err
	}
	return Select(in[0], f.kept), nil
}

// Where returns the rows of a batch that keep accepts.
func Where(b processors.Batch, keep func(i int) bool) processors.Batch {
	rows := make([]int32, 0, b.Len())
	for i := range b.Len() {
		if keep(i) {
			rows = append(rows, int32(i))
		}
	}
	return Select(b, rows)
}

// Select returns the rows of a batch at the given indexes, which must be ascending.
func Select(b processors.Batch, rows []int32) processors.Batch {
	switch len(rows) {
	case 0:
		return processors.Batch{}
	case b.Len():
		return b.Retain()
	}
	out := processors.Batch{Rows: TakeRecord(b.Rows, rows)}
	if b.Weights != nil {
		out.Weights = takeWeights(b.Weights, rows)
	}
	return out
}

// Columns returns the given columns of a batch, or all columns if cols is nil. The batch must not be empty.
func Columns(b processors.Batch, cols []int) processors.Batch {
	if cols == nil {
		return b.Retain()
	}
	return processors.Batch{Rows: array.NewRecord(pick(b.Rows.Schema(), cols), columns(b.Rows, cols), b.Rows.NumRows()), Weights: b.Weights}
}

func trueRows(mask *array.Boolean) []int32 {
	rows := make([]int32, 0, mask.Len())
	nulls := mask.NullN() > 0
	for i := range mask.Len() {
		if mask.Value(i) && (!nulls || mask.IsValid(i)) {
			rows = append(rows, int32(i))
		}
	}
	return rows
}

func takeWeights(w []int64, rows []int32) []int64 {
	out := make([]int64, len(rows))
	for i, r := range rows {
		out[i] = w[r]
	}
	return out
}

// Union adds its inputs up (UNION ALL). All have the same columns.
type Union struct{}

// Step implements processors.Operator.
func (Union) Step(_ context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	return concat(in)
}

// concat concatenates batches. The caller owns the result, and the arguments are only borrowed.
func concat(all []processors.Batch) (processors.Batch, error) {
	var bs []processors.Batch
	for _, b := range all {
		if b.Len() > 0 { // an empty batch may have no record
			bs = append(bs, b)
		}
	}
	switch len(bs) {
	case 0:
		return processors.Batch{}, nil
	case 1:
		return bs[0].Retain(), nil
	}
	n, weighted := 0, false
	for _, b := range bs {
		n += b.Len()
		weighted = weighted || b.Weights != nil
	}
	schema := bs[0].Rows.Schema()
	cols := make([]arrow.Array, schema.NumFields())
	for c := range cols {
		parts := make([]arrow.Array, len(bs))
		for i, b := range bs {
			parts[i] = b.Rows.Column(c)
		}
		col, err := arrays.Concatenate(parts)
		if err != nil {
			return processors.Batch{}, err
		}
		cols[c] = col
	}
	out := processors.Batch{Rows: newRecord(schema, cols, n)}
	if weighted {
		out.Weights = make([]int64, 0, n)
		for _, b := range bs {
			for i := range b.Len() {
				out.Weights = append(out.Weights, b.Weight(i))
			}
		}
	}
	return out, nil
}

// newRecord makes a record that owns cols.
func newRecord(schema *arrow.Schema, cols []arrow.Array, n int) arrow.Record {
	rec := array.NewRecord(schema, cols, int64(n))
	for _, c := range cols {
		c.Release()
	}
	return rec
}
