package op

import (
	"cmp"
	"context"
	"io"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
)

// This file has the window aggregate that emits each result once, when the watermark closes its window. It also has Watermark and Waiting,
// which all operators that wait for event time use.

// Watermark is the event time that an input has reached before (Old) and after (New) a step of a circuit. The circuit's owner sets it.
type Watermark struct{ Old, New int64 }

// Waiting is an operator that defers work until it has seen all input of a step. If it follows a Watermark, Step uses the watermark from
// before the step to recognize late rows, and Release does the work that the new watermark makes due.
type Waiting interface {
	processors.Operator
	// Release follows the last Step of a circuit's step. It does about size bytes of the work that is due, and is
	// called again for as long as it reports that more is left.
	Release(ctx context.Context, size int) (out processors.Batch, more bool, err error)
}

// Closing is an aggregate by window that puts out each group once, when the watermark has closed its window, and then forgets it.
type Closing struct {
	// Windows has an entry for each key that is a window. All entries share one Aggregate. A group closes when the first of its windows
	// does.
	Windows []*Window
	// KeepLate makes rows of closed windows a group of their own, which is put out at once. Otherwise they are dropped.
	KeepLate bool
}

// Window is a GROUP BY key of a Closing that is the time of a window.
type Window struct {
	*Buckets
	Watermark *Watermark
	// Open returns the time of the earliest window that is still open at a watermark.
	Open func(watermark int64) int64
	// parts holds the state while it is divided by key for parallel steps, and is otherwise nil.
	parts *Partitioned
}

// Step implements processors.Operator. It adds the rows to their groups, and leaves all output to Release.
func (c *Closing) Step(_ context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	b, rows := c.Windows[0], in[0]
	for _, w := range c.Windows {
		all, open := rows, w.Open(w.Watermark.Old)
		if !c.KeepLate {
			rows = Where(all, func(i int) bool { return TimeAt(all.Rows.Column(w.spec.Keys[w.time]), i) >= open })
			defer rows.Release()
		}
	}
	return processors.Batch{}, b.Load([]processors.Batch{rows})
}

// Release implements Waiting.
func (c *Closing) Release(ctx context.Context, size int) (out processors.Batch, more bool, err error) {
	return c.releaseBefore(ctx, Never, size)
}

// releaseBefore emits and forgets about size bytes of the groups whose windows have closed and whose time is before until.
func (c *Closing) releaseBefore(_ context.Context, until int64, size int) (out processors.Batch, more bool, err error) {
	var closed []uint32
	for _, w := range c.Windows {
		groups, _, left := w.timers.earliestDue(min(w.Open(w.Watermark.New), until), size)
		closed, more = append(closed, groups...), more || left
	}
	if len(closed) == 0 {
		return out, more, nil
	}
	b := c.Windows[0]
	closed, later := b.chooseEarliest(closed, size)
	b.touched = slices.Clone(closed) // emit computes the results of the groups in this list.
	if out, err = b.emit(); err != nil {
		return out, false, err
	}
	b.forget(closed)
	return out, more || len(later) > 0, nil
}

// chooseEarliest sorts groups by time and splits the list: chosen are the earliest groups, whose results take about size bytes, and later
// are the rest. The order matters because the output is stored as a stream.
func (w *Window) chooseEarliest(groups []uint32, size int) (chosen, later []uint32) {
	slices.SortFunc(groups, func(x, y uint32) int { return cmp.Or(cmp.Compare(w.timeOf(x), w.timeOf(y)), cmp.Compare(x, y)) })
	groups = slices.Compact(groups)
	n := w.countFitting(groups, size)
	return groups[:n], groups[n:]
}

func (w *Window) timeOf(g uint32) int64 { return w.timers.index.times[g] }

// Due reports whether a watermark would close a window.
func (w *Window) Due(watermark int64) bool {
	if w.parts != nil {
		return anyPartition(w.parts, func(c *Closing) bool { return c.Windows[0].Due(watermark) })
	}
	return w.Has(Before, w.Open(watermark))
}

// Monotone implements processors.Monotone.
func (c *Closing) Monotone(int) bool { return true }

// Faults implements Fallible.
func (c *Closing) Faults() *Faults { return c.Windows[0].Faults() }

// Attach implements Evictor.
func (c *Closing) Attach(d Disk) {
	c.Windows[0].parts = nil // An operator with state on disk is not partitioned.
	c.Windows[0].Attach(d)
}

// Evict implements Evictor.
func (c *Closing) Evict() { c.Windows[0].Evict() }

// Checkpoint implements processors.Stateful.
func (c *Closing) Checkpoint(w io.Writer) error { return c.Windows[0].Checkpoint(w) }

// Restore implements processors.Stateful.
func (c *Closing) Restore(r io.Reader) error { return c.Windows[0].Restore(r) }

// Size implements processors.Stateful.
func (c *Closing) Size() (int, limit.Bytes) { return c.Windows[0].Size() }
