package op

import (
	"bytes"
	"encoding/binary"
	"io"
	"iter"
	"maps"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// SortedInput describes an input whose rows an operator keeps by group and in order.
type SortedInput struct {
	Schema *arrow.Schema
	// Keys are the columns that identify the group. They have the same Arrow types in all inputs, and equal values have equal bytes. Nulls
	// are equal. Without keys there is one group.
	Keys []int
	// Order is a binary column whose bytes order the rows; no value is a prefix of another (row.AppendKey). Rows of equal order are sorted by
	// their bytes, so no answer depends on history.
	Order int
	// Columns are the columns that are stored for each row.
	Columns []int
}

// sortedGroups is the state of operators that need each group's rows in order, such as TopK, AsOf and Regroup. Several inputs may share the
// groups. In a tick the operator calls stage, then changes and apply for each touched group, and finally endTick. Between stage and apply it
// sees both the old rows and the changes. A group's index in touched is called its slot.
type sortedGroups struct {
	groups  state.Table
	inputs  []*sortedRows
	touched []uint32
	slots   []uint32 // by group: its index in touched plus 1, or 0
	// failing has the groups on which the function of a Regroup fails, if that Regroup otherwise computes only the rows near a change. A
	// checkpoint appends them to the first input's roots.
	failing map[uint32]bool
	store   store

	keys, encoded state.Rows
	ids           []uint32
}

// sortedRows is one input of sortedGroups. It stores each row as an entry: the row's sort key (its order), the encoded row, and the length
// of the sort key in 4 bytes.
type sortedRows struct {
	SortedInput
	keyCodec, rowCodec *state.Codec
	roots              []uint32 // by group
	rows               state.Ordered

	arrived, staged []change // the tick's changes, in order of arrival and sorted by slot
	starts          []int    // by slot: where its changes begin in staged
	scratch         scratch
}

// change is an entry with a weight.
type change struct {
	entry  []byte
	weight int64
	slot   uint32
}

// orderOf returns the sort key of an entry, and rowOf its encoded row.
func orderOf(entry []byte) []byte { return entry[:binary.BigEndian.Uint32(entry[len(entry)-4:])] }

func rowOf(entry []byte) []byte { return entry[len(orderOf(entry)) : len(entry)-4] }

func (s *sortedGroups) init(inputs ...SortedInput) (err error) {
	s.store.operator = s
	for _, in := range inputs {
		r := &sortedRows{SortedInput: in}
		if r.keyCodec, err = state.NewKeyCodec(pick(in.Schema, in.Keys), 0); err != nil {
			return err
		}
		if r.rowCodec, err = state.NewCodec(pick(in.Schema, in.Columns), 0); err != nil {
			return err
		}
		s.inputs = append(s.inputs, r)
	}
	return nil
}

// stage finds the touched groups, and orders the changes of each input by slot with a counting sort.
func (s *sortedGroups) stage(in []processors.Batch) {
	for i, b := range in {
		for from := 0; from < b.Len(); from += chunkRows {
			s.stageChunk(s.inputs[i], b, from, min(from+chunkRows, b.Len()))
		}
	}
	for _, r := range s.inputs {
		r.roots = extend(r.roots, s.groups.IDs())
		r.starts, r.staged = extend(r.starts[:0], len(s.touched)+1), extend(r.staged[:0], len(r.arrived))
		clear(r.starts)
		for _, c := range r.arrived {
			r.starts[c.slot]++
		}
		for slot := range s.touched {
			r.starts[slot+1] += r.starts[slot]
		}
		for _, c := range slices.Backward(r.arrived) {
			r.starts[c.slot]--
			r.staged[r.starts[c.slot]] = c
		}
	}
}

func (s *sortedGroups) stageChunk(r *sortedRows, b processors.Batch, from, to int) {
	r.keyCodec.Encode(columns(b.Rows, r.Keys), from, to, &s.keys)
	r.rowCodec.Encode(columns(b.Rows, r.Columns), from, to, &s.encoded)
	s.ids = extend(s.ids[:0], to-from)
	s.store.fetch(&s.keys, s.ids)
	s.groups.Upsert(&s.keys, s.ids)
	orders := b.Rows.Column(r.Order)
	for i, g := range s.ids {
		s.touch(g)
		order, row := stringAt(orders, from+i), s.encoded.Row(i)
		entry := append(append(r.scratch.take(len(order)+len(row)+4), order...), row...)
		entry = binary.BigEndian.AppendUint32(entry, uint32(len(order)))
		r.arrived = append(r.arrived, change{entry: entry, weight: b.Weight(from + i), slot: s.slots[g] - 1})
	}
}

// changes returns this tick's changes of the group touched[slot], sorted, with the weights of equal rows added up. It may be called only
// once for a slot.
func (r *sortedRows) changes(slot int) []change {
	list := r.staged[r.starts[slot]:r.starts[slot+1]]
	slices.SortFunc(list, func(a, b change) int { return bytes.Compare(a.entry, b.entry) })
	out := list[:0]
	for _, c := range list {
		if last := len(out) - 1; last >= 0 && bytes.Equal(out[last].entry, c.entry) {
			c.weight, out = c.weight+out[last].weight, out[:last]
		}
		if c.weight != 0 {
			out = append(out, c)
		}
	}
	return out
}

func (r *sortedRows) apply(g uint32, changes []change) {
	for _, c := range changes {
		r.roots[g] = r.rows.Add(r.roots[g], c.entry, c.weight)
	}
}

// scan returns all entries of a group with their counts: see state.Ordered.Scan.
func (r *sortedRows) scan(g uint32) iter.Seq2[[]byte, int64] { return r.rows.Scan(r.roots[g], nil) }

// entry copies the entry of a node; the copy is valid until endTick.
func (r *sortedRows) entry(node uint32) []byte {
	return r.rows.AppendKey(r.scratch.take(r.rows.KeyLen(node)), node)
}

// touch adds a group to those that this tick has changed, so that endTick updates its timers, or deletes it if it is empty.
func (s *sortedGroups) touch(g uint32) {
	s.slots = extend(s.slots, s.groups.IDs())
	if s.slots[g] == 0 {
		s.touched = append(s.touched, g)
		s.slots[g] = uint32(len(s.touched))
	}
}

// fetchGroup touches the group of a key, which may be on disk or not exist.
func (s *sortedGroups) fetchGroup(key []byte) uint32 {
	var id [1]uint32
	s.store.fetch(s.keys.Set(key), id[:])
	s.groups.Upsert(&s.keys, id[:])
	for _, in := range s.inputs {
		in.roots = extend(in.roots, s.groups.IDs())
	}
	s.touch(id[0])
	return id[0]
}

// These are the arguments of endTick.
const dropEmptyGroups, keepEmptyGroups = true, false

// endTick ends a tick, and updates the timers. With sweep it forgets the groups that have no rows.
func (s *sortedGroups) endTick(sweep bool) {
	s.groups.Touch(s.touched...)
	for _, g := range s.touched {
		s.slots[g] = 0
		if sweep && !slices.ContainsFunc(s.inputs, func(r *sortedRows) bool { return r.roots[g] != 0 }) {
			s.groups.Delete(g)
		}
	}
	s.store.updateTimers(s.touched)
	s.touched = s.touched[:0]
	for _, r := range s.inputs {
		r.arrived = r.arrived[:0]
		if !r.scratch.reset() { // The old changes point into the freed block, and would keep it alive.
			r.arrived, r.staged = nil, nil
		}
	}
}

// Size implements processors.Stateful.
func (s *sortedGroups) Size() (int, limit.Bytes) {
	entries, memory := 0, s.groups.Memory()+s.store.memory()+int64(cap(s.slots))*4
	for _, r := range s.inputs {
		entries, memory = entries+r.rows.Len(), memory+r.rows.Memory()+int64(cap(r.roots))*4
	}
	return entries, limit.Bytes(memory)
}

// Checkpoint implements processors.Stateful.
func (s *sortedGroups) Checkpoint(out io.Writer) error {
	w := state.NewWriter(out)
	s.groups.Checkpoint(w)
	failing := slices.Sorted(maps.Keys(s.failing))
	for _, r := range s.inputs {
		state.WriteWords(w, append(slices.Clip(r.roots), failing...))
		failing = nil
		r.rows.Checkpoint(w)
	}
	return w.Close()
}

// Restore implements processors.Stateful.
func (s *sortedGroups) Restore(in io.Reader) error {
	r := state.NewReader(in)
	s.groups.Restore(r)
	for _, input := range s.inputs {
		input.roots = state.ReadWords[uint32](r, maxWords)
		input.rows.Restore(r)
	}
	s.failing = map[uint32]bool{}
	if first, n := s.inputs[0], s.groups.IDs(); len(first.roots) > n {
		for _, g := range first.roots[n:] {
			s.failing[g] = true
		}
		first.roots = slices.Clone(first.roots[:n])
	}
	s.afterRestore(r)
	return r.Close()
}

// afterRestore checks what was read, and drops the changes that a failed tick has gathered.
func (s *sortedGroups) afterRestore(r *state.Reader) {
	s.store.afterRestore()
	s.endTick(keepEmptyGroups)
	for _, input := range s.inputs {
		if len(input.roots) != s.groups.IDs() || slices.ContainsFunc(input.roots, func(root uint32) bool { return !input.rows.Valid(root) }) {
			r.Fail("a group's rows are outside their set")
		}
	}
}

// scratch gives out bytes that stay in place until reset.
type scratch struct{ block []byte }

// maxKeptScratch is the size of the largest block that is kept for the next tick, so that the memory of a backfill is freed.
const maxKeptScratch = 32 << 20

// take returns an empty slice with room for n bytes.
func (s *scratch) take(n int) []byte {
	if cap(s.block)-len(s.block) < n {
		s.block = state.GrowBuffer(nil, max(n, min(2*cap(s.block), 2*maxKeptScratch), 1<<10))[:0]
	}
	at := len(s.block)
	s.block = s.block[:at+n]
	return s.block[at : at : at+n]
}

// reset frees all bytes, and reports whether their memory is kept.
func (s *scratch) reset() bool {
	s.block = s.block[:0]
	if cap(s.block) > maxKeptScratch {
		s.block = nil
	}
	return s.block != nil
}

// decodeRows makes a record of encoded rows.
func decodeRows(codec *state.Codec, rows [][]byte) arrow.Record {
	return newRecord(codec.Schema(), codec.DecodeRows(rows), len(rows))
}

// Sorting says in which order an operator should get the chunks of a large change of one input. In any other order, every chunk could
// change the same results again. SortKeyEncoder computes a row's sort key in that order.
type Sorting struct {
	input SortedInput
	// ByGroup says that the operator reads each touched group whole, so that the order within a group does not matter.
	ByGroup bool
	// Together says that a change of one row makes the operator compute all rows with the same sort key, so the changes of those
	// rows belong in one chunk.
	Together bool
	// Causal says that the result of a row depends on no row with a later sort key.
	Causal bool
	// Defers says that the operator computes a very large set of rows with one sort key only after the last chunk that changes it, so the
	// set may be divided between chunks at little cost. That applies only if the circuit offers Spilling.
	Defers bool
	// OnlyOnDisk says that the order only spares reads of evicted rows, so that an operator whose state fits in memory needs no sort.
	OnlyOnDisk bool
}

// Chunked is an operator with a Sorting.
type Chunked interface {
	// BeginChunks announces that the next steps are the chunks of one change of one input, in the order of its Sorting. Each step may then
	// leave work to the next step, which would otherwise repeat it. An empty step completes the change.
	BeginChunks()
	// EndChunks is called after that empty step, or after a failure.
	EndChunks()
}

// SortingOf returns the Sorting of an input, if the order of its rows matters to the operator's cost.
func SortingOf(o processors.Operator, input int) (_ Sorting, ok bool) {
	switch o := o.(type) {
	case *Running:
		return Sorting{input: o.spec.Input, Together: o.spec.ByPeers, Causal: true, Defers: true}, true
	case *Regroup:
		byGroup := o.spec.Margin == WholeGroup
		hasOuterRows := len(o.spec.Inputs) > 1 && input == 0 // A correlated subquery computes each outer row by itself.
		together := (byGroup && !hasOuterRows) || o.spec.Near != nil
		return Sorting{input: o.spec.Inputs[input], ByGroup: byGroup, Together: together, Causal: byGroup,
			Defers: byGroup && !o.spec.NeedsOneBatch}, true
	case *TopK: // Unless its input only adds rows, it keeps all of them.
		return Sorting{input: o.input, OnlyOnDisk: true}, !o.spec.AppendOnly
	case *Aggregate:
		return o.sorting()
	case *Folding:
		return o.sorting()
	}
	return Sorting{}, false
}

// sorting implements SortingOf. Only an aggregate that keeps the values of its groups has one. Its groups are read from disk whole, so
// chunks that each touch all groups would read and write the whole state again. Sorting loses the order of arrival, which
// Call.InOrder needs.
func (a *Aggregate) sorting() (_ Sorting, ok bool) {
	keepsValues := func(acc accumulator) bool {
		if e, isExtreme := acc.(*extreme); isExtreme {
			return !e.appendOnly
		}
		_, isMultiset := acc.(multisetAccumulator)
		return isMultiset
	}
	needsOrder := func(c Call) bool { return c.InOrder }
	sorting := Sorting{input: SortedInput{Schema: a.input, Keys: a.spec.Keys}, ByGroup: true, OnlyOnDisk: true}
	return sorting, len(a.spec.Keys) > 0 && slices.ContainsFunc(a.accs, keepsValues) && !slices.ContainsFunc(a.spec.Calls, needsOrder)
}

// BeginChunks implements Chunked. No step leaves work to the next.
func (a *Aggregate) BeginChunks() {}

// EndChunks implements Chunked.
func (a *Aggregate) EndChunks() {}

// SortKeyEncoder returns a function that encodes the sort keys of rows [from, to), whose bytes are in the order of the Sorting. With ByGroup, the
// rows of a group have one sort key.
func (s Sorting) SortKeyEncoder() (func(rec arrow.Record, from, to int, into *state.Rows), error) {
	in := s.input
	codec, err := state.NewKeyCodec(pick(in.Schema, in.Keys), 0)
	var keys state.Rows
	var place []byte
	return func(rec arrow.Record, from, to int, into *state.Rows) {
		codec.Encode(columns(rec, in.Keys), from, to, &keys)
		into.Reset(0)
		for i := range to - from {
			place = appendBytes(place[:0], keys.Row(i))
			if !s.ByGroup {
				place = append(place, stringAt(rec.Column(in.Order), from+i)...)
			}
			into.Append(place)
		}
	}, err
}
