package processors

import (
	"context"
	"io"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
)

// Batch is the change of one operator's output in one tick. It is a Z-set: rows with weights, where +1 inserts a row and -1 retracts it.
type Batch struct {
	// Rows has one row per change, and is nil in an empty Batch. A caller that receives a Batch as a result owns one reference to Rows.
	Rows arrow.Record
	// Weights has one entry per row; nil means that every weight is +1.
	Weights []int64
}

// Len is the number of rows.
func (b Batch) Len() int {
	if b.Rows == nil {
		return 0
	}
	return int(b.Rows.NumRows())
}

// Weight is the weight of row i.
func (b Batch) Weight(i int) int64 {
	if b.Weights == nil {
		return 1
	}
	return b.Weights[i]
}

// Retain takes one more reference to Rows.
func (b Batch) Retain() Batch {
	if b.Rows != nil {
		b.Rows.Retain()
	}
	return b
}

// Slice returns rows [from, to) without copying them. The caller releases the result.
func (b Batch) Slice(from, to int) Batch {
	part := Batch{Rows: b.Rows.NewSlice(int64(from), int64(to))}
	if b.Weights != nil {
		part.Weights = b.Weights[from:to:to]
	}
	return part
}

// Release gives one reference to Rows back.
func (b Batch) Release() {
	if b.Rows != nil {
		b.Rows.Release()
	}
}

// Operator is one node of a circuit.
type Operator interface {
	// Step maps the input deltas of the tick that ends at the Position to to the output delta. in has one entry per input, in a fixed order.
	// Step only borrows in, and the caller owns the result. An error leaves the operator's state undefined, so the circuit must then be
	// restored.
	Step(ctx context.Context, to delta.Position, in []Batch) (Batch, error)
}

// Stateful is an Operator that remembers something between ticks.
type Stateful interface {
	Operator
	// Checkpoint writes the state; it is called between ticks only.
	Checkpoint(w io.Writer) error
	// Restore reads what Checkpoint wrote, into an operator that has not stepped; bytes that Checkpoint cannot have written
	// are errs.Corrupt.
	Restore(r io.Reader) error
	// Size is the number of entries in the state and the memory that it takes.
	Size() (entries int, memory limit.Bytes)
}

// Circuit is a materialized view's computation. A new Circuit has empty state and is at Position zero, before the first append, unless
// Restore continues it from a checkpoint. A Circuit is used by one goroutine at a time.
//
// After a failed Step, the Circuit returns the same error until Restore. A Circuit at Position p reflects the log up to and including p.
type Circuit interface {
	// Inputs are the relations whose deltas Step wants, without duplicates.
	Inputs() []delta.RelationID
	// Position is the end of the last tick.
	Position() delta.Position
	// Step runs the tick (Position, to]. inputs holds the deltas of the input relations in that range, one per relation and
	// none for a relation without changes; deltas of other relations are ignored. Step borrows them. The log may be divided into ticks
	// differently from run to run, as long as each delta is the whole change of its relation in the range. The deltas of the first step may
	// be snapshots: all rows at to, with weight 1.
	//
	// The result is the change of the view, owned by the caller. It is consolidated: no row appears with opposite weights, and retractions come
	// before insertions. Equal rows may appear more than once.
	Step(ctx context.Context, inputs map[delta.RelationID]delta.Delta, to delta.Position) (delta.Delta, error)
	// Checkpoint writes the state and the Position, between ticks.
	Checkpoint(w io.Writer) error
	// Restore continues from a checkpoint, in a new or broken circuit. The checkpoint of another plan is errs.Conflict
	// (the caller starts from a snapshot instead); damage is errs.Corrupt.
	Restore(r io.Reader) error
}
