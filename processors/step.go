package processors

import (
	"context"
	"io"
)

// Workers calls do for each task in [0, tasks), possibly side by side, and returns when all calls have. A circuit starts no goroutine
// itself, and its result does not depend on its Workers.
type Workers func(tasks int, do func(task int) error) error

// InTurn is the Workers that uses the calling goroutine alone.
func InTurn(tasks int, do func(task int) error) (err error) {
	for task := 0; task < tasks && err == nil; task++ {
		err = do(task)
	}
	return err
}

type workersKey struct{}

type offeredWorkers struct {
	workers   Workers
	leastRows int
}

// WithWorkers returns a context under which keyed operators use the workers for steps of at least leastRows rows.
func WithWorkers(ctx context.Context, w Workers, leastRows int) context.Context {
	return context.WithValue(ctx, workersKey{}, offeredWorkers{w, leastRows})
}

// HasWorkers reports whether a step of some rows is offered more than the calling goroutine.
func HasWorkers(ctx context.Context, rows int) bool {
	o, ok := ctx.Value(workersKey{}).(offeredWorkers)
	return ok && rows >= o.leastRows
}

// WorkersOf returns the Workers for a step of some rows.
func WorkersOf(ctx context.Context, rows int) Workers {
	if HasWorkers(ctx, rows) {
		return ctx.Value(workersKey{}).(offeredWorkers).workers
	}
	return InTurn
}

// Overflow takes a step's output early, so that a large output is never in memory whole. The step's result is the sum of the pieces and of
// what Step returns. With the zero Overflow, Step returns everything.
type Overflow struct {
	// Bytes is the Footprint from which output is passed to Take, which borrows it.
	Bytes int
	Take  func(Batch) error
}

type overflowKey struct{}

// WithOverflow returns the context for the step of a circuit or an operator whose output may overflow.
func WithOverflow(ctx context.Context, o Overflow) context.Context {
	return context.WithValue(ctx, overflowKey{}, o)
}

// OverflowOf returns the Overflow of a step's context.
func OverflowOf(ctx context.Context) Overflow {
	o, _ := ctx.Value(overflowKey{}).(Overflow)
	return o
}

// rowOverhead is about what an operator needs for a row beside its values.
const rowOverhead = 32

// Footprint estimates the memory for processing the batch.
func (b Batch) Footprint() int { return b.Bytes() + rowOverhead*b.Len() }

// Saved names bytes that a Splicer has stored. A checkpoint may have that name, which is then valid after a restart. An empty Saved names nothing.
type Saved []byte

// Splicer is a writer of checkpoints that can store bytes ahead of a checkpoint, and include them in that checkpoint and in later ones.
type Splicer interface {
	io.Writer
	// Store stores what a function writes, without adding it to the checkpoint. After an error the result is nil.
	Store(write func(io.Writer) error) (Saved, error)
	// Has reports whether Splice can use the bytes.
	Has(Saved) bool
	// Splice has the effect of a Write of the bytes.
	Splice(Saved) error
}
