package op

import (
	"context"
	"io"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// Buckets is an Aggregate in which one of the keys is a time. The owner of the circuit can have the groups of a range of times retracted
// from the output, or removed from the state. Until it does so, Buckets costs no more than the Aggregate. Its checkpoint is the
// Aggregate's.
type Buckets struct {
	*Aggregate
	// time is the index of the time among the keys.
	time   int
	timers *timers // finds the groups of a range of times, in memory and on disk
	// toRetract lists the groups whose rows the next Step retracts.
	toRetract []uint32
	// retractCursor is the key on disk at which the next RetractPart continues, or nil before the first part.
	retractCursor []byte
}

// NewBuckets orders the groups of an Aggregate by the time in one of its keys.
func NewBuckets(a *Aggregate, time int) *Buckets {
	b := &Buckets{Aggregate: a, time: time}
	b.timers = a.store.addTimers(timers{ofKeys: b.timesOf})
	return b
}

// Step implements processors.Operator.
func (b *Buckets) Step(ctx context.Context, to delta.Position, in []processors.Batch) (processors.Batch, error) {
	if groups := b.toRetract; groups != nil {
		b.toRetract = nil
		return b.retractions(groups), nil
	}
	out, err := b.Aggregate.Step(ctx, to, in)
	b.store.updateTimers(b.touched)
	return out, err
}

// retractions returns the rows that some groups have last emitted, with the weight -1. It changes no group.
func (b *Buckets) retractions(groups []uint32) processors.Batch {
	b.mute() // The groups stay, so the faults that later operators have reported for their rows must stay too.
	groups = slices.DeleteFunc(groups, func(g uint32) bool { return b.emitted[g] == failedResult })
	noResults := b.outCodec.DecodeRows(nil) // buildOutput needs the columns of the new results even if they are empty.
	defer newRecord(b.outCodec.Schema(), noResults, 0).Release()
	return b.buildOutput(groups, nil, nil, noResults)
}

// Restore implements processors.Stateful.
func (b *Buckets) Restore(r io.Reader) error {
	b.toRetract, b.retractCursor = nil, nil
	return b.Aggregate.Restore(r)
}

func (b *Buckets) timesOf(keys [][]byte) []int64 {
	if len(keys) == 0 {
		return nil
	}
	rec := decodeRows(b.keyCodec, keys)
	defer rec.Release()
	times := make([]int64, len(keys))
	for i := range times {
		times[i] = TimeAt(rec.Column(b.time), i)
	}
	return times
}

// Has reports whether a group has a time in [from, to).
func (b *Buckets) Has(from, to int64) bool { return b.timers.hasDue(from, to) }

// Retract makes the next Step, which must have no input, retract the rows of the groups in [from, to). The groups stay.
func (b *Buckets) Retract(from, to int64) { b.toRetract = b.timers.dueBetween(from, to) }

// HasEvicted reports whether a group on disk has a time in [from, to).
func (b *Buckets) HasEvicted(from, to int64) bool { return b.timers.hasEvicted(from, to) }

// RetractPart is like Retract, for a range that has groups on disk (see HasEvicted). Each call selects the next groups, of about size bytes
// in all. While it reports that more groups are left, the operator must get no input.
func (b *Buckets) RetractPart(from, to int64, size int) (more bool) {
	next := b.retractCursor
	if next == nil {
		b.Evict() // With all groups on disk, one key separates the retracted groups from the others.
		next = AppendTime(nil, from)
	}
	b.retractCursor = nil
	var keys state.Rows
	keys.Reset(0)
	b.timers.cold.Peek(next, AppendTime(nil, to), func(key, record []byte) bool {
		if size < 0 {
			b.retractCursor = slices.Clone(key)
			return false
		}
		size -= dueGroupBytes + len(key) + len(record)
		keys.Append(key[timeBytes:])
		return true
	})
	keys.Hash()
	b.toRetract = make([]uint32, keys.Len())
	b.store.fetch(&keys, b.toRetract)
	b.groups.Lookup(&keys, b.toRetract)
	return b.retractCursor != nil
}

// EndParts makes the next RetractPart begin at the start of its range, even if groups were left.
func (b *Buckets) EndParts() { b.retractCursor = nil }

// forgetBatchBytes is how much of the state Forget reads at a time.
const forgetBatchBytes = 1 << 20

// Forget removes the groups before a time and emits nothing. A later row of such a group starts it again.
func (b *Buckets) Forget(before int64) {
	for more := true; more; {
		var groups []uint32
		groups, _, more = b.timers.earliestDue(before, forgetBatchBytes)
		b.forget(groups)
	}
}

// forget removes groups that are in memory, and the values of their DISTINCT calls. It skips the ids that are already free.
func (b *Buckets) forget(groups []uint32) {
	if len(groups) == 0 {
		return
	}
	alive := slices.DeleteFunc(slices.Clone(groups), func(g uint32) bool { return !b.groups.Has(g) })
	for _, d := range b.distinct {
		if d != nil && d.cold.Used() {
			d.cold.DropCounters(b.store.keysOf(alive))
		}
	}
	b.storeEmitted(alive, nil, nil, alive) // This frees their emitted rows and deletes the groups.
	b.store.updateTimers(groups)
	for _, d := range b.distinct {
		if d != nil {
			d.dropOrphans(&b.groups)
		}
	}
}
