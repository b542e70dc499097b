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
	// foldedBytes is about the size of the elements that are decoded at once.
	foldedBytes = 32 << 10
	// repeatsMetered is how many repetitions of elements are added between two calls of the meter.
	repeatsMetered = 4096
)

// foldRun passes the elements of one group to an accumulator, a batch at a time, so that the group may be larger than memory.
type foldRun struct {
	call   *plan.AggregateCall
	codec  *state.Codec
	types  []row.Type
	direct []row.Value
	timed  *timedCircuit

	env *expr.Ctx
	acc expr.Accumulator
	// argsInMemory says that the accumulator has all its arguments in memory. closeFiles is set once it has them on disk instead.
	argsInMemory bool
	closeFiles   func()
	// data, ends and counts hold the current batch: the encoded arguments of its elements, where each ends, and how often it occurs.
	data   []byte
	ends   []int
	counts []int64
	// repeats counts the repetitions of elements that are not charged yet.
	repeats int64
}

// foldOf runs the aggregate's accumulator over a group's elements.
func foldOf(c *plan.AggregateCall, codec *state.Codec, types []row.Type, direct []row.Value, t *timedCircuit) feeder {
	return func(acc expr.Accumulator, b array.Builder, each func(func([]byte, int64) bool)) error {
		_, collects := acc.(expr.Collector)
		f := &foldRun{call: c, codec: codec, types: types, direct: direct, timed: t, env: t.exprContext(), acc: acc,
			argsInMemory: collects || strings.HasSuffix(c.Func.Name, "_agg")}
		f.env.Check = func() error { return t.meter.Take(0) }
		v, err := f.run(each, b != nil)
		if err != nil || b == nil {
			return explainSpillLimit(err)
		}
		if err := t.meter.Take(2 * int(row.Row{v}.Bytes())); err != nil { // The result is put out, and kept for its retraction.
			return err
		}
		row.Append(b, c.Typ, v)
		return nil
	}
}

func (f *foldRun) run(each func(func([]byte, int64) bool), wantsResult bool) (row.Value, error) {
	defer f.timed.meter.Reset(f.timed.meter.Taken())
	defer func() {
		if f.closeFiles != nil {
			f.closeFiles()
		}
	}()
	size := 0
	for element, count := range each {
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
		if f.call.Distinct { // Equal values need not be adjacent, so all are one batch.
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

// charge counts the memory of further arguments if they are kept. An expr.Collector keeps them on disk instead, if the view can spill.
func (f *foldRun) charge(size int) error {
	if c, ok := f.acc.(expr.Collector); ok && f.argsInMemory && f.timed.spill != nil {
		// No context is needed here, because each call of the meter checks whether the step has been canceled.
		f.acc, f.closeFiles = exec.SpillItems(context.Background(), c, f.env, exec.Options{Pool: f.timed.meter.Pool(), Spill: f.timed.spill()})
		f.argsInMemory = false
	}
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

// addRepeated adds an element as often as it occurs. Joins multiply counts, so there may be far more of them than stored rows.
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
