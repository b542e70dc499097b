package ivm

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/state"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file computes an aggregate that has no incremental form, such as string_agg, by running the row executor's accumulator over the
// stored elements of a group. An element encodes one input row: its sort key for the aggregate's ORDER BY, the aggregate's arguments, and
// the length of the key in four bytes.

const (
	// foldedBytes is about how many bytes of a group's encoded rows are decoded in one batch.
	foldedBytes = 32 << 10
	// repeatsMetered is how many duplicates of rows are added to an accumulator before their memory is charged to the step.
	repeatsMetered = 4096
)

// foldRun passes the encoded rows (elements) of one group to an aggregate's accumulator. It decodes a batch at a time, so that the group may be
// larger than memory.
type foldRun struct {
	call   *plan.AggregateCall
	codec  *state.Codec
	types  []row.Type
	direct []row.Value
	timed  *timedCircuit

	env *expr.Ctx
	acc expr.Accumulator
	// argsInMemory says that the accumulator keeps every argument in memory, as array_agg does. closeFiles is set once the accumulator has
	// been switched to temporary files instead, and closes them.
	argsInMemory bool
	closeFiles   func()
	// data, ends and counts hold the current batch: the encoded arguments of its elements, where each ends, and how often it occurs.
	data   []byte
	ends   []int
	counts []int64
	// repeats counts the duplicate rows that were added to the accumulator, but whose memory has not been charged yet.
	repeats int64
}

// foldOf returns the function that runs an accumulator of the aggregate call c over the encoded rows of one group.
func foldOf(c *plan.AggregateCall, codec *state.Codec, types []row.Type, direct []row.Value, t *timedCircuit) feeder {
	return func(acc expr.Accumulator, b array.Builder, each func(func([]byte, int64) bool)) error {
		_, collects := acc.(expr.Collector)
		// The built-in aggregates that list their arguments, such as array_agg and string_agg, are recognized by the suffix of their names.
		f := &foldRun{call: c, codec: codec, types: types, direct: direct, timed: t, env: t.exprContext(), acc: acc,
			argsInMemory: collects || strings.HasSuffix(c.Func.Name, "_agg")}
		// Take(0) charges no memory. It only returns an error if the step has been canceled, so that a long computation stops.
		f.env.Check = func() error { return t.meter.Take(0) }
		// If b is nil, the caller wants only the accumulator's new state, so no result is computed or appended.
		v, err := f.run(each, b != nil)
		if err != nil || b == nil {
			return explainSpillLimit(err)
		}
		// The result counts twice, because it is both emitted and kept for its later retraction.
		if err := t.meter.Take(2 * int(row.Row{v}.Bytes())); err != nil {
			return err
		}
		row.Append(b, c.Typ, v)
		return nil
	}
}

func (f *foldRun) run(each func(func([]byte, int64) bool), wantsResult bool) (row.Value, error) {
	// The memory that is charged for this group is given back when run returns.
	defer f.timed.meter.Reset(f.timed.meter.Taken())
	defer func() {
		if f.closeFiles != nil {
			f.closeFiles()
		}
	}()
	// size estimates the memory of the arguments that have not been charged yet, in their encoded and their decoded form.
	size := 0
	for element, count := range each {
		// The last four bytes have the length of the sort key, and the arguments lie between that key and those bytes.
		end := len(element) - 4
		arguments := element[binary.BigEndian.Uint32(element[end:]):end]
		f.data = append(f.data, arguments...)
		f.ends = append(f.ends, len(f.data))
		f.counts = append(f.counts, count)
		size += 2*len(arguments) + len(f.types)*row.ValueBytes
		if size < foldedBytes {
			continue
		}
		if err := f.charge(size); err != nil {
			return row.Null, err
		}
		size = 0
		if f.call.Distinct { // addBatch removes duplicates only within a batch, and they need not be adjacent, so the group stays one batch.
			continue
		}
		if err := f.addBatch(); err != nil {
			return row.Null, err
		}
	}
	if err := f.addBatch(); err != nil || !wantsResult {
		return row.Null, err
	}
	return f.acc.Result(f.env)
}

// charge accounts for size more bytes of arguments. They count against the step's memory only if they stay in memory. If the accumulator
// collects all its arguments (expr.Collector) and the view may spill, charge first switches the accumulator to temporary files.
func (f *foldRun) charge(size int) error {
	if c, ok := f.acc.(expr.Collector); ok && f.argsInMemory && f.timed.spill != nil {
		// The background context is enough, because each call of f.timed.meter.Take checks whether the step has been canceled.
		f.acc, f.closeFiles = exec.SpillItems(context.Background(), c, f.env, exec.Options{Pool: f.timed.meter.Pool(), Spill: f.timed.spill()})
		f.argsInMemory = false
	}
	// If the arguments are freed after each batch, the call of Take only checks for cancellation.
	if !f.argsInMemory && !f.call.Distinct {
		size = 0
	}
	return f.timed.meter.Take(size)
}

// addBatch passes the batch to the accumulator, and empties it.
func (f *foldRun) addBatch() error {
	cols := f.codec.Decode(len(f.ends), func(i int) []byte {
		if i == 0 {
			return f.data[:f.ends[0]]
		}
		return f.data[f.ends[i-1]:f.ends[i]]
	})
	first, seen := len(f.direct), map[string]bool{}
	arguments := func(i int) []row.Value {
		args := make([]row.Value, len(f.types))
		copy(args, f.direct)
		for k, col := range cols {
			args[first+k] = row.FromArrow(col, i, f.types[first+k])
		}
		return args
	}
	for _, i := range inputOrder(f.call, f.types, len(f.ends), arguments) {
		args := arguments(i)
		if f.call.Distinct {
			var key []byte
			for k := first; k < len(args); k++ {
				key = row.AppendKey(key, f.types[k], args[k], false)
			}
			if seen[string(key)] {
				continue
			}
			seen[string(key)], f.counts[i] = true, 1
		}
		if err := f.addRepeated(args, f.counts[i]); err != nil {
			return err
		}
	}
	for _, col := range cols {
		col.Release()
	}
	f.data, f.ends, f.counts = f.data[:0], f.ends[:0], f.counts[:0]
	return nil
}

// addRepeated adds the arguments of one row to the accumulator count times. Joins multiply counts, so there may be far more duplicates than
// stored rows, and their memory is charged too.
func (f *foldRun) addRepeated(args []row.Value, count int64) error {
	for n := range count {
		if err := f.acc.Add(f.env, args); err != nil {
			return err
		}
		f.repeats += min(n, 1) // The first occurrence is not a repetition.
		if f.repeats == repeatsMetered {
			f.repeats = 0
			if err := f.charge(repeatsMetered * row.ValueBytes); err != nil {
				return err
			}
		}
	}
	return nil
}

// inputOrder lists the indexes of n elements in the order in which the aggregate takes them. The elements are already sorted by its ORDER
// BY, if it has one. An aggregate that lists DISTINCT values without an ORDER BY gets them in ascending order.
func inputOrder(c *plan.AggregateCall, types []row.Type, n int, arguments func(i int) []row.Value) []int {
	order := indexes(n)
	// c.InputOrder returns c.OrderBy, except for a call such as array_agg(DISTINCT x), for which it returns a sort key for each argument.
	// Equal lengths therefore mean that the stored order is already the required one.
	if len(c.InputOrder()) == len(c.OrderBy) {
		return order
	}
	keys := make([][]byte, n)
	for i := range keys {
		for k, v := range arguments(i) {
			keys[i] = row.AppendKey(keys[i], types[k], v, false)
		}
	}
	slices.SortFunc(order, func(a, b int) int { return bytes.Compare(keys[a], keys[b]) })
	return order
}
