package processors

import (
	"context"
	"io"
)

// This file has three services that the caller may offer to a circuit, which has no goroutines or files of its own: Workers for parallel
// steps, an Overflow for output that is too large for memory, and a Splicer for incremental checkpoints.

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
	workers Workers
	minRows int
}

// WithWorkers returns a context under which operators with partitioned state use w for steps of at least minRows rows.
func WithWorkers(ctx context.Context, w Workers, minRows int) context.Context {
	return context.WithValue(ctx, workersKey{}, offeredWorkers{w, minRows})
}

// HasWorkers reports whether ctx offers Workers to a step with the given number of rows.
func HasWorkers(ctx context.Context, rows int) bool {
	o, ok := ctx.Value(workersKey{}).(offeredWorkers)
	return ok && rows >= o.minRows
}

// WorkersOf returns the Workers for a step with the given number of rows, or InTurn if ctx offers none.
func WorkersOf(ctx context.Context, rows int) Workers {
	if HasWorkers(ctx, rows) {
		return ctx.Value(workersKey{}).(offeredWorkers).workers
	}
	return InTurn
}

// Overflow receives pieces of a step's output while the step runs, so that a large output is never in memory all at once. The step's result
// is the sum of the pieces and of what Step returns. With the zero Overflow, Step returns everything.
type Overflow struct {
	// Bytes is the Batch.Footprint at which the output so far is passed to Take. The batch is valid only during that call.
	Bytes int
	Take  func(Batch) error
}

type overflowKey struct{}

// WithOverflow returns a context under which a circuit or an operator may pass its output to o.Take in pieces while it steps.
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

// Saved is an opaque handle of bytes that a Splicer has stored. A handle that is written into a checkpoint stays valid after a restart. An
// empty Saved refers to nothing.
type Saved []byte

// Splicer is a writer of checkpoints that can store bytes in advance, and then include them by reference in the current checkpoint and in
// later ones. State that has not changed therefore need not be written again.
type Splicer interface {
	io.Writer
	// Store stores what a function writes, without adding it to the checkpoint. After an error the result is nil.
	Store(write func(io.Writer) error) (Saved, error)
	// Has reports whether Splice can use the bytes.
	Has(Saved) bool
	// Splice adds the stored bytes to the checkpoint, with the same effect as writing them.
	Splice(Saved) error
}
