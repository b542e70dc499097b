package op

import (
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
)

// Buckets is an Aggregate one of whose keys is a time. Its owner can have old groups retracted or forgotten. Until then it costs
// what the Aggregate costs, and its checkpoint is the Aggregate's.
type Buckets struct {
	*Aggregate
	// Time is the place of the time among the keys.
	Time int

	index     *timeIndex // nil until it is needed
	retracted []uint32
	// fetched is the time before which no group is on disk.
	fetched int64
}

// Step implements processors.Operator.
func (b *Buckets) Step(ctx context.Context, to delta.Position, in []processors.Batch) (processors.Batch, error) {
	if groups := b.retracted; groups != nil {
		b.retracted = nil
		return b.retractions(groups), nil
	}
	out, err := b.Aggregate.Step(ctx, to, in)
	b.list(b.touched)
	return out, err
}

func (b *Buckets) retractions(groups []uint32) processors.Batch {
	b.mute() // the groups stay, and so do the faults of their rows
	groups = slices.DeleteFunc(groups, func(g uint32) bool { return b.emitted[g] == faulted })
	cols := b.outCodec.DecodeRows(nil)
	defer newRecord(b.outCodec.Schema(), cols, 0).Release()
	return b.changes(groups, nil, nil, cols)
}

// Restore implements processors.Stateful.
func (b *Buckets) Restore(r io.Reader) error {
	b.index, b.retracted = nil, nil
	return b.Aggregate.Restore(r)
}

// list brings the index up to date for groups that may have come or gone.
func (b *Buckets) list(groups []uint32) {
	if b.index == nil {
		return
	}
	var fresh []uint32
	var keys [][]byte
	for _, g := range groups {
		if !b.groups.Has(g) {
			b.index.remove(g)
		} else if !b.index.has(g) {
			fresh, keys = append(fresh, g), append(keys, b.groups.Key(g))
		}
	}
	for i, t := range b.timesOf(keys) {
		b.index.set(fresh[i], t)
	}
}

func (b *Buckets) timesOf(keys [][]byte) []int64 {
	if len(keys) == 0 {
		return nil
	}
	rec := decodeRows(b.keyCodec, keys)
	defer rec.Release()
	times := make([]int64, len(keys))
	for i := range times {
		times[i] = TimeAt(rec.Column(b.Time), i)
	}
	return times
}

// between returns the groups in [from, to), and moves them into memory.
func (b *Buckets) between(from, to int64) []uint32 {
	if first := max(from, b.fetched); b.cold.Used() && first < to {
		var groups []uint32
		b.cold.TakeRange(appendTime(nil, first), appendTime(nil, to), func(key, group []byte) {
			groups = append(groups, b.cold.install(b.cold.keyOf(key), group))
		})
		if b.list(groups); first == b.fetched {
			b.fetched = to
		}
	}
	return b.inMemory(from, to)
}

func (b *Buckets) inMemory(from, to int64) []uint32 {
	if b.index == nil {
		b.index = &timeIndex{}
		b.list(allGroups(&b.groups))
	}
	return b.index.between(from, to)
}

// Has reports whether a group has a time in [from, to).
func (b *Buckets) Has(from, to int64) bool {
	return len(b.inMemory(from, to)) > 0 || b.cold.Used() && from < to && b.cold.Any(appendTime(nil, from), appendTime(nil, to))
}

// Retract makes the next Step, which must have no input, retract the rows of the groups in [from, to). The groups stay.
func (b *Buckets) Retract(from, to int64) { b.retracted = b.between(from, to) }

// Forget removes the groups before a time and emits nothing. A later row of such a group starts it again.
func (b *Buckets) Forget(before int64) { b.forget(b.between(Before, before)) }

func (b *Buckets) forget(groups []uint32) {
	if len(groups) == 0 {
		return
	}
	alive := slices.DeleteFunc(slices.Clone(groups), func(g uint32) bool { return !b.groups.Has(g) })
	b.settle(alive, nil, nil, alive)
	b.list(groups)
	for _, d := range b.distinct {
		if d == nil {
			continue
		}
		for _, v := range allGroups(&d.values) {
			if !b.groups.Has(binary.LittleEndian.Uint32(d.values.Key(v))) {
				d.counts[v] = 0
				d.values.Delete(v)
			}
		}
	}
}

// Watermark is how far event time has come before a Step, and how far after it. The circuit's owner sets it.
type Watermark struct{ Old, New int64 }

// Waiting is an operator that follows a Watermark.
type Waiting interface {
	processors.Operator
	// StepPiece takes a part of the input of the next Step. It judges late rows as that Step does, and leaves the new watermark to it.
	StepPiece(ctx context.Context, to delta.Position, in []processors.Batch) (processors.Batch, error)
}

// Closing is an aggregate by window that puts out each group once, when the watermark has closed its window, and then forgets it.
type Closing struct {
	// Windows has an entry for each key that is a window, all of one Aggregate. A group closes with the first of its windows.
	Windows []*Window
	// KeepLate makes rows of closed windows a group of their own, which is put out at once. Otherwise they are dropped.
	KeepLate bool
}

// Window is a key of a Closing.
type Window struct {
	Buckets
	Watermark *Watermark
	// Open gives the time of the earliest window that is open at a watermark.
	Open func(watermark int64) int64
}

// StepPiece implements Waiting.
func (c *Closing) StepPiece(_ context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	b, rows := c.Windows[0], in[0]
	for _, w := range c.Windows {
		if all, open := rows, w.Open(w.Watermark.Old); !c.KeepLate {
			rows = Where(all, func(i int) bool { return TimeAt(all.Rows.Column(w.spec.Keys[w.Time]), i) >= open })
			defer rows.Release()
		}
	}
	if err := b.Load([]processors.Batch{rows}); err != nil {
		return processors.Batch{}, err
	}
	for _, w := range c.Windows {
		w.list(b.touched)
	}
	return processors.Batch{}, nil
}

// Step implements processors.Operator.
func (c *Closing) Step(ctx context.Context, to delta.Position, in []processors.Batch) (processors.Batch, error) {
	if _, err := c.StepPiece(ctx, to, in); err != nil {
		return processors.Batch{}, err
	}
	b := c.Windows[0]
	var closed []uint32
	for _, w := range c.Windows {
		closed = append(closed, w.between(Before, w.Open(w.Watermark.New))...)
	}
	times := b.index.times // a final view is a stream, so earlier windows come first
	slices.SortFunc(closed, func(x, y uint32) int { return cmp.Or(cmp.Compare(times[x], times[y]), cmp.Compare(x, y)) })
	closed = slices.Compact(closed)
	b.touched = slices.Clone(closed)
	out, err := b.emit()
	if err != nil {
		return out, err
	}
	b.forget(closed)
	for _, w := range c.Windows[1:] {
		w.list(closed)
	}
	return out, nil
}

// Due reports whether a watermark would close a window.
func (w *Window) Due(watermark int64) bool { return w.Has(Before, w.Open(watermark)) }

// Faults implements Fallible.
func (c *Closing) Faults() *Faults { return c.Windows[0].Faults() }

// Checkpoint implements processors.Stateful.
func (c *Closing) Checkpoint(w io.Writer) error { return c.Windows[0].Checkpoint(w) }

// Restore implements processors.Stateful.
func (c *Closing) Restore(r io.Reader) error {
	for _, w := range c.Windows {
		w.index = nil
	}
	return c.Windows[0].Restore(r)
}

// Size implements processors.Stateful.
func (c *Closing) Size() (int, limit.Bytes) { return c.Windows[0].Size() }
