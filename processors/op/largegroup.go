package op

import (
	"bytes"
	"context"
	"iter"
	"math"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/processors"
)

// A Regroup runs a function, such as a window function, over a group's rows before and after a change, and emits the difference. This file
// does that for a group that is too large for memory, in three phases:
//
//  1. The group's old rows stream through RegroupSpec.Stream, and the results go into a difference on disk. The group is now "open".
//  2. The changes are applied. If a large change comes in chunks, the group stays open until a chunk has a later group or is empty.
//     The group is therefore computed only twice, however many chunks change it.
//  3. The new rows stream through the same function, and the new results minus the old results are emitted.
//
// An entry is a stored row with its sort key. A difference sums the old results, with the weight -1, and the new results on disk.

// StreamFunc is a GroupFunc for one group, which may be larger than memory. It may read each input several times, and keep the records. It
// must yield the rows that the GroupFunc returns, and fail if that fails.
type StreamFunc func(ctx context.Context, in []iter.Seq[arrow.Record], yield func(arrow.Record) error) error

// openGroup is a large group whose new result is not computed yet. It is known by its key, because it may be evicted between two chunks.
type openGroup struct {
	key     []byte
	results *difference
}

// slowSpillFactor raises the size from which rows spill (Spilling.LargeFrom) in three cases where spilling is especially slow:
//   - The rows of a correlated subquery would be read again for each outer row.
//   - The whole group would be computed instead of only the rows near a change.
//   - The result of a Recompute would be compared on disk after each change.
const slowSpillFactor = 4

// BeginChunks implements Chunked.
func (r *Regroup) BeginChunks() { r.inChunks = true }

// EndChunks implements Chunked.
func (r *Regroup) EndChunks() {
	r.inChunks = false
	r.discardOpen()
}

func (r *Regroup) discardOpen() {
	if r.open != nil {
		r.open.results.close()
		r.open = nil
	}
}

// collectedBytes estimates the memory for computing count copies of an entry.
func collectedBytes(entry []byte, count int64) int {
	return int(min(max(count, 0), math.MaxInt32)) * (len(entry) + rowOverheadBytes)
}

// isLarge reports whether group g, with the rows that changes insert, is too large to be computed in memory. If there are several inputs,
// the first does not count, because its rows can be computed a few at a time.
func (r *Regroup) isLarge(g uint32, changes [][]change) bool {
	if r.spillThreshold == 0 || r.spec.NeedsOneBatch {
		return false
	}
	mostBytes, first := r.spillThreshold, 0
	if len(r.inputs) > 1 {
		mostBytes, first = slowSpillFactor*r.spillThreshold, 1
	}
	mostRows := int64(slowSpillFactor * r.spillThreshold / max(r.spec.RowBytes, 1))
	exceeds := func(entry []byte, count int64) bool {
		mostBytes -= collectedBytes(entry, count)
		mostRows -= max(count, 0)
		return mostBytes < 0 || mostRows < 0
	}
	for i := first; i < len(r.inputs); i++ {
		for _, c := range changes[i] {
			if exceeds(c.entry, c.weight) {
				return true
			}
		}
		for entry, count := range r.inputs[i].scan(g) {
			if exceeds(entry, count) {
				return true
			}
		}
	}
	return false
}

// stepLarge opens the large group g, computes its old results, and applies its changes. No other group may be open.
func (r *Regroup) stepLarge(ctx context.Context, g uint32, changes [][]change) error {
	r.open = &openGroup{bytes.Clone(r.groups.Key(g)), newDifference(r.faults.Step.Spilling, r.outCodec)}
	if len(r.inputs) > 1 && !hasChanges(changes[1:]) {
		return r.stepOuterRows(ctx, g, changes[0])
	}
	if err := r.streamGroup(ctx, g, -1); err != nil {
		return err
	}
	return r.changeOpen(ctx, g, changes)
}

func hasChanges(inputs [][]change) bool {
	return slices.ContainsFunc(inputs, func(changes []change) bool { return len(changes) > 0 })
}

// continueOpen begins a step. It takes the changes of the group that the previous chunk has left open, if there is one.
func (r *Regroup) continueOpen(ctx context.Context) error {
	if r.open == nil {
		return nil
	}
	g := r.fetchGroup(r.open.key)
	var changes [][]change
	if slot := slices.Index(r.changed, g); slot >= 0 {
		changes = r.changesOf(slot)
		defer clear(changes) // This keeps the rest of the step from applying them again.
	}
	return r.changeOpen(ctx, g, changes)
}

// changeOpen applies changes to the open group, and completes the group unless the next chunk may have more of it.
func (r *Regroup) changeOpen(ctx context.Context, g uint32, changes [][]change) error {
	for i := range changes {
		r.inputs[i].apply(g, changes[i])
	}
	if r.inChunks && len(r.changed) > 0 && g == r.changed[len(r.changed)-1] {
		return nil
	}
	if err := r.streamGroup(ctx, g, 1); err != nil {
		return err
	}
	return r.emitOpen(ctx)
}

func (r *Regroup) emitOpen(ctx context.Context) error {
	defer r.discardOpen()
	return r.open.results.emit(processors.OverflowOf(ctx), nil)
}

// stepOuterRows handles a correlated subquery in which only outer rows (the first input) have changed. The results of the other outer rows
// stay the same, so it computes only the changed rows.
func (r *Regroup) stepOuterRows(ctx context.Context, g uint32, changes []change) error {
	for _, sign := range []int64{-1, 1} {
		err := r.streamOuterRows(ctx, g, sign, func(yield func([]byte, int64) bool) {
			for _, c := range changes {
				if sign*c.weight > 0 && !yield(c.entry, sign*c.weight) {
					return
				}
			}
		})
		if err != nil {
			return err
		}
	}
	r.inputs[0].apply(g, changes)
	return r.emitOpen(ctx)
}

// streamGroup runs the function over the stored rows of the large group g, and adds the results to r.open.results. Results and faults get
// the weight sign, which is -1 before the changes are applied and +1 afterwards.
func (r *Regroup) streamGroup(ctx context.Context, g uint32, sign int64) error {
	if len(r.inputs) > 1 {
		return r.streamOuterRows(ctx, g, sign, r.inputs[0].scan(g))
	}
	if r.inputs[0].roots[g] == 0 {
		return nil
	}
	err := r.attempt(ctx, g, sign, r.recordsOf(0, g))
	if r.isFault(err) {
		for first := range r.recordsOf(0, g) { // The fault describes the group by its first row.
			return r.reportGroup(g, sign, first, err)
		}
	}
	return err
}

// streamOuterRows runs a correlated subquery for some outer rows of the large group g, and adds the results to r.open.results with the
// weight sign. An outer row on which the subquery fails is reported and left out.
func (r *Regroup) streamOuterRows(ctx context.Context, g uint32, sign int64, entries iter.Seq2[[]byte, int64]) error {
	for rows := range inBatches(entries, r.spillThreshold) {
		rec := decodeRows(r.inputs[0].rowCodec, rows)
		try := func(from, to int) error {
			return r.attempt(ctx, g, sign, slices.Values([]arrow.Record{rec.NewSlice(int64(from), int64(to))}))
		}
		err := r.isolate(0, len(rows), try(0, len(rows)), try, func(i int, cause error) error {
			return r.reportOuterRow(g, sign, rows[i], r.describe(rec, i), cause)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// attempt runs the function once, over the given rows of the first input and the stored rows of the others.
func (r *Regroup) attempt(ctx context.Context, g uint32, sign int64, first iter.Seq[arrow.Record]) error {
	in := []iter.Seq[arrow.Record]{first}
	for i := 1; i < len(r.inputs); i++ {
		in = append(in, r.recordsOf(i, g))
	}
	err := r.spec.Stream(ctx, in, func(rec arrow.Record) error { return r.open.results.addRecord(rec, sign) })
	r.open.results.endAttempt(err)
	return err
}

func (r *Regroup) recordsOf(input int, g uint32) iter.Seq[arrow.Record] {
	in := r.inputs[input]
	return func(yield func(arrow.Record) bool) {
		for rows := range inBatches(in.scan(g), r.spillThreshold) {
			if !yield(decodeRows(in.rowCodec, rows)) {
				return
			}
		}
	}
}
