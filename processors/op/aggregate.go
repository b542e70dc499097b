package op

import (
	"context"
	"io"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// AggregateSpec describes an Aggregate.
type AggregateSpec struct {
	// Keys are the GROUP BY columns, in normal form (equal values have equal bytes). Without keys there is one group, which has a row even
	// when the input is empty.
	Keys []int
	// Show are the key columns as the output shows them. Where equal keys are written differently, such as 1.0 and 1.00, the form with the
	// least bytes among the group's rows is shown. If Show is nil, the output has Keys.
	Show  []int
	Calls []Call
}

// Aggregate is GROUP BY. Its output has the group's keys, then one column per aggregate call. For each group whose result a tick changes,
// it emits a retraction of the old row and then the new row; all retractions come first. It stores the rows that it has emitted, so a
// retraction is exactly the row that was inserted.
//
// A step has two phases: load adds the input to the accumulators of the groups, and emit (emit.go) computes the results of the touched
// groups. A group is identified by its id in the table groups, which indexes the slices that are marked "by group".
//
// Each aggregate call has an accumulator, whose state for a group is a fixed number of int64s, called words. A state that is larger, such
// as all values of min(x), is stored elsewhere, and the words only locate it.
type Aggregate struct {
	faults
	spec   AggregateSpec
	input  *arrow.Schema
	schema *arrow.Schema
	accs   []accumulator      // by call
	states []accumulatorState // by call: where the accumulator finds its part of words
	stride int                // the number of words of one group

	keyCodec       *state.Codec
	outputKeyCodec *state.Codec // nil if the output shows the keys themselves
	outCodec       *state.Codec // of the calls' results

	groups     state.Table
	words      []int64        // by group: the number of rows, then the state of each accumulator
	outputKeys []arenaSpan    // by group: the key as the output shows it; unused without outputKeyCodec
	emitted    []arenaSpan    // by group: the results last emitted; zero or failedResult if there is no row
	distinct   []*distinctSet // by call; nil for a call without DISTINCT
	bytes      state.Arena    // holds the bytes of outputKeys and emitted, and the large sums of floats
	started    bool           // set by the first step
	// store moves groups to disk when memory is short, and back when a row needs them. In a windowed aggregate it also has timers, which
	// order the groups by the event time at which they are due.
	store store

	spellings    spellings         // counts the other forms in which a group's rows write its key
	oldSpellings map[uint32][]byte // during emit: the old form of each key whose form has changed, as from 1.00 to 1.0

	// touched lists the groups that the current step has changed, and marks keeps a group from being listed twice.
	touched []uint32
	marks   marks

	// These buffers are reused for each chunk of rows.
	keys, outputKeyRows, results state.Rows
	ids                          []uint32
	weights                      []int64
}

// arenaSpan locates a byte string in an arena. If ref is 0, there is no string.
type arenaSpan struct {
	ref    state.Ref
	length uint32
}

// word packs the span into one number, and spanOf unpacks it.
func (p arenaSpan) word() uint64 { return uint64(p.ref)<<32 | uint64(p.length) }

func spanOf(word uint64) arenaSpan { return arenaSpan{state.Ref(word >> 32), uint32(word)} }

// NewAggregate makes an Aggregate over input columns of schema.
func NewAggregate(schema *arrow.Schema, spec AggregateSpec) (*Aggregate, error) {
	a := &Aggregate{spec: spec, input: schema, stride: 1}
	a.store.operator = a
	var err error
	if a.keyCodec, err = state.NewKeyCodec(pick(schema, spec.Keys), 0); err != nil {
		return nil, err
	}
	shown := spec.Keys
	if spec.Show != nil {
		shown = spec.Show
		if a.outputKeyCodec, err = state.NewCodec(pick(schema, spec.Show), 0); err != nil {
			return nil, err
		}
	}
	fields := pick(schema, shown).Fields()
	for i := range spec.Calls {
		c := &spec.Calls[i]
		var arg arrow.DataType
		if c.Arg >= 0 {
			arg = schema.Field(c.Arg).Type
		}
		acc, typ, err := newAccumulator(c, arg)
		if err != nil {
			return nil, err
		}
		c.Result.Type, c.Result.Nullable = typ, c.Kind != Count
		a.accs = append(a.accs, acc)
		a.states = append(a.states, accumulatorState{offset: a.stride, bytes: &a.bytes})
		a.stride += acc.words()
		fields = append(fields, c.Result)
		var d *distinctSet
		if c.Distinct {
			if d, err = newDistinctSet(schema, c.DistinctArg); err != nil {
				return nil, err
			}
		}
		a.distinct = append(a.distinct, d)
	}
	a.schema = arrow.NewSchema(fields, nil)
	a.outCodec, err = state.NewCodec(arrow.NewSchema(fields[len(shown):], nil), 0)
	return a, err
}

// pick returns the schema of the given columns.
func pick(s *arrow.Schema, cols []int) *arrow.Schema {
	fields := make([]arrow.Field, len(cols))
	for i, c := range cols {
		fields[i] = s.Field(c)
	}
	return arrow.NewSchema(fields, nil)
}

func columns(rec arrow.Record, cols []int) []arrow.Array {
	out := make([]arrow.Array, len(cols))
	for i, c := range cols {
		out[i] = rec.Column(c)
	}
	return out
}

// Schema is the output's columns.
func (a *Aggregate) Schema() *arrow.Schema { return a.schema }

// Step implements processors.Operator.
func (a *Aggregate) Step(_ context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	if err := a.load(in, true); err != nil {
		return processors.Batch{}, err
	}
	defer a.sweepDistinct()
	return a.emit()
}

// sweepDistinct forgets the arguments of DISTINCT calls that no row of their group has any more.
func (a *Aggregate) sweepDistinct() {
	for _, d := range a.distinct {
		if d != nil {
			d.sweep()
		}
	}
}

// Load implements processors.Loader.
func (a *Aggregate) Load(in []processors.Batch) error { return a.load(in, false) }

// load adds rows to their groups, and lists those groups in touched. emits is set if the caller computes the results next.
func (a *Aggregate) load(in []processors.Batch, emits bool) error {
	a.marks.beginPass()
	a.touched = a.touched[:0]
	if !a.started && len(a.spec.Keys) == 0 {
		a.resolveGroups(nil, 0, 1, nil) // This creates the single group, which has a result even if no row ever comes.
		a.touch(a.ids)
	}
	a.started = true
	b, err := a.dropInvalidRows(in[0])
	if err != nil {
		return err
	}
	defer b.Release()
	for from := 0; from < b.Len(); from += chunkRows {
		n := min(chunkRows, b.Len()-from)
		var weights []int64
		if b.Weights != nil {
			weights = b.Weights[from : from+n]
		}
		if err := a.update(b.Rows, from, n, weights); err != nil {
			return err
		}
		// An aggregate whose values arrive sorted adds each chunk to its running state and drops the values, which bounds its memory. The
		// last chunk is left to emit, which does the same when it computes the results.
		if emits && from+n == b.Len() {
			break
		}
		if err := a.foldSortedValues(); err != nil {
			return err
		}
	}
	// Touch marks the groups for the next incremental checkpoint. Upsert does that too, but is not called for the group without keys.
	a.groups.Touch(a.touched...)
	a.store.updateTimers(a.touched)
	return nil
}

// dropInvalidRows returns b without the rows whose argument fails an aggregate's Call.Check, and reports those rows as faults.
func (a *Aggregate) dropInvalidRows(b processors.Batch) (_ processors.Batch, err error) {
	if b.Len() == 0 || !slices.ContainsFunc(a.spec.Calls, func(c Call) bool { return c.Check != nil }) {
		return b.Retain(), nil
	}
	out := Where(b, func(i int) bool {
		for k := 0; k < len(a.spec.Calls) && err == nil; k++ {
			c := &a.spec.Calls[k]
			if c.Check == nil || a.rowWeight(c, b.Rows, i) == 0 {
				continue
			}
			if err = c.Check(b.Rows.Column(c.Arg), i); a.isFault(err) {
				err = a.report(processors.Fault{Weight: b.Weight(i)}, stringAt(b.Rows.Column(c.Arg), i), err)
				return false
			}
		}
		return true
	})
	return out, err
}

// rowWeight returns 0 if an aggregate call skips row i, because of its filter or a null argument, and otherwise 1.
func (a *Aggregate) rowWeight(c *Call, rec arrow.Record, i int) int64 {
	if w := a.callWeights(c, rec, i, 1, nil); w != nil {
		return w[0]
	}
	return 1
}

// resolveGroups sets a.ids to the group of each row in [from, from+n), and creates the groups that are new. rec may be nil if there are no keys.
func (a *Aggregate) resolveGroups(rec arrow.Record, from, n int, weights []int64) {
	if cap(a.ids) < n {
		a.ids = make([]uint32, max(n, chunkRows))
	}
	a.ids = a.ids[:n]
	if len(a.spec.Keys) == 0 {
		clear(a.ids)
		if a.groups.Len() == 0 {
			a.keyCodec.Encode(nil, 0, 1, &a.keys)
			a.groups.Upsert(&a.keys, a.ids[:1])
		}
	} else {
		a.keyCodec.Encode(columns(rec, a.spec.Keys), from, from+n, &a.keys)
		a.store.fetch(&a.keys, a.ids)
		a.groups.Upsert(&a.keys, a.ids)
	}
	a.extendGroups()
	if a.outputKeyCodec == nil || rec == nil {
		return
	}
	// A new group shows its key as its first row writes it. Other forms are counted, so that emit can choose among them.
	a.outputKeyCodec.Encode(columns(rec, a.spec.Show), from, from+n, &a.outputKeyRows)
	for i, g := range a.ids {
		if b, p := a.outputKeyRows.Row(i), a.outputKeys[g]; p.ref == 0 {
			a.outputKeys[g] = arenaSpan{a.bytes.Add(b), uint32(len(b))}
		} else if string(b) != string(a.bytes.At(p.ref, int(p.length))) {
			a.spellings.add(g, string(b), processors.Batch{Weights: weights}.Weight(i))
		}
	}
}

// extendGroups makes room for the groups that were added to the table.
func (a *Aggregate) extendGroups() {
	m := a.groups.IDs()
	a.words = extend(a.words, m*a.stride)
	a.emitted = extend(a.emitted, m)
	a.marks.extendTo(m)
	a.shareWords()
	if a.outputKeyCodec != nil {
		a.outputKeys = extend(a.outputKeys, m)
	}
}

// shareWords gives the accumulators a.words. It must be called whenever that slice has been replaced.
func (a *Aggregate) shareWords() {
	for i := range a.states {
		a.states[i].words, a.states[i].stride = a.words, a.stride
	}
}

func extend[T any](s []T, n int) []T { return state.Extend(s, n) }

func (a *Aggregate) touch(ids []uint32) {
	for _, g := range ids {
		if a.marks.mark(g) {
			a.touched = append(a.touched, g)
		}
	}
}

// update adds rows [from, from+n) to their groups' row counts and accumulators.
func (a *Aggregate) update(rec arrow.Record, from, n int, weights []int64) error {
	a.resolveGroups(rec, from, n, weights)
	a.touch(a.ids)
	rows := accumulatorState{words: a.words, stride: a.stride} // The first word of a group is its count(*).
	if err := (counter{}).add(&rows, a.ids, nil, 0, weights); err != nil {
		return err
	}
	for i := range a.spec.Calls {
		c := &a.spec.Calls[i]
		ws := a.callWeights(c, rec, from, n, weights)
		if d := a.distinct[i]; d != nil {
			ws = d.distinctWeights(&a.groups, a.ids, rec.Column(c.DistinctArg), from, ws)
		}
		var col arrow.Array
		if c.Arg >= 0 {
			col = rec.Column(c.Arg)
		}
		if err := a.accs[i].add(&a.states[i], a.ids, col, from, ws); err != nil {
			return err
		}
	}
	return nil
}

// callWeights returns the weights of rows [from, from+n) for one aggregate call: 0 where the filter is not true or the argument is null.
func (a *Aggregate) callWeights(c *Call, rec arrow.Record, from, n int, weights []int64) []int64 {
	var arg arrow.Array
	if c.Arg >= 0 && rec.Column(c.Arg).NullN() > 0 {
		arg = rec.Column(c.Arg)
	}
	if arg == nil && c.Filter < 0 {
		return weights
	}
	a.weights = extend(a.weights[:0], n)
	for i := range a.weights {
		a.weights[i] = 1
	}
	if weights != nil {
		copy(a.weights, weights)
	}
	if c.Filter >= 0 {
		f := rec.Column(c.Filter).(*array.Boolean)
		keepWhereSet(a.weights, f.Data(), valuesBuffer, from)
		if f.NullN() > 0 {
			keepWhereSet(a.weights, f.Data(), validityBuffer, from)
		}
	}
	if arg != nil {
		for i := range n {
			if arg.IsNull(from + i) {
				a.weights[i] = 0
			}
		}
	}
	return a.weights
}

// keepWhereSet zeroes the weights of the rows whose bit is not set in one of a boolean array's two bitmaps. weights[0] belongs to row from.
// The loop has no branch, because filters are hard to predict.
func keepWhereSet(weights []int64, of arrow.ArrayData, buffer, from int) {
	bits, first := bytesOf(of, buffer), uint(of.Offset()+from)
	if len(bits) == 0 { // an array of nulls may lack its buffers
		clear(weights)
		return
	}
	for i := range weights {
		at := first + uint(i)
		weights[i] *= int64(bits[at/8] >> (at % 8) & 1)
	}
}

// Size implements processors.Stateful.
func (a *Aggregate) Size() (int, limit.Bytes) {
	m := a.groups.Memory() + a.store.memory() + a.bytes.Memory() + a.spellings.bytes + a.marks.memory()
	m += int64(cap(a.words)+cap(a.outputKeys)+cap(a.emitted)) * 8
	for i, acc := range a.accs {
		if h, ok := acc.(multisetAccumulator); ok {
			m += h.set().Memory()
		}
		if d := a.distinct[i]; d != nil {
			m += d.values.Memory() + int64(cap(d.counts))*8
		}
	}
	return a.groups.Len(), limit.Bytes(m)
}

// Checkpoint implements processors.Stateful.
func (a *Aggregate) Checkpoint(out io.Writer) error {
	w := state.NewWriter(out)
	w.Bool(a.started)
	a.groups.Checkpoint(w)
	state.WriteWords(w, a.words)
	a.spellings.checkpoint(w, a.outputKeys)
	writeSpans(w, a.emitted)
	a.bytes.Checkpoint(w)
	for i, acc := range a.accs {
		if h, ok := acc.(multisetAccumulator); ok {
			h.set().Checkpoint(w)
		}
		if d := a.distinct[i]; d != nil {
			d.values.Checkpoint(w)
			state.WriteWords(w, d.counts)
		}
	}
	return w.Close()
}

// Restore implements processors.Stateful.
func (a *Aggregate) Restore(in io.Reader) error {
	r := state.NewReader(in)
	a.started = r.Bool()
	a.groups.Restore(r)
	a.words = state.ReadWords[int64](r, maxWords)
	a.outputKeys = a.spellings.restore(r)
	a.emitted = readSpans(r)
	a.bytes.Restore(r)
	n := a.groups.IDs()
	if len(a.words) != n*a.stride || len(a.emitted) != n || a.outputKeyCodec != nil && len(a.outputKeys) != n {
		r.Fail("an aggregate's parts have different lengths")
	}
	for _, p := range append(append([]arenaSpan(nil), a.outputKeys...), a.emitted...) {
		if p.ref != 0 && !a.bytes.Valid(p.ref, int(p.length)) {
			r.Fail("an aggregate's row is outside its arena")
		}
	}
	a.shareWords()
	for i := range a.accs {
		a.restoreCall(r, i)
	}
	a.marks = marks{lastPass: make([]uint32, n)}
	a.store.afterRestore()
	return r.Close()
}

// restoreCall reads what aggregate call i stores outside the groups' words, and checks that the words of every group point into it.
func (a *Aggregate) restoreCall(r *state.Reader, i int) {
	n := uint32(a.groups.IDs())
	switch acc := a.accs[i].(type) {
	case multisetAccumulator: // Its first word is the root node of the group's sorted values.
		acc.set().Restore(r)
		for g := uint32(0); r.Err() == nil && g < n; g++ {
			if root := a.states[i].ofGroup(g)[0]; root != int64(uint32(root)) || !acc.set().Valid(uint32(root)) {
				r.Fail("an aggregate's values are outside their set")
			}
		}
	case floatSum: // A sum that does not fit in its words is in the arena.
		for g := uint32(0); r.Err() == nil && g < n; g++ {
			if p, isWide := wideSpanOf(a.states[i].ofGroup(g)); isWide && !a.bytes.Valid(p.ref, int(p.length)) {
				r.Fail("an aggregate's sum is outside its arena")
			}
		}
	}
	if d := a.distinct[i]; d != nil {
		d.values.Restore(r)
		d.counts = state.ReadWords[int64](r, maxWords)
		if len(d.counts) != d.values.IDs() {
			r.Fail("an aggregate's distinct values have no counts")
		}
	}
}

// maxWords bounds the length of a list in a checkpoint. A greater length is taken for damage.
const maxWords = 1 << 36

func writeSpans(w *state.Writer, ps []arenaSpan) {
	w.Uint(uint64(len(ps)))
	for _, p := range ps {
		w.Uint(p.word())
	}
}

func readSpans(r *state.Reader) []arenaSpan {
	words := state.ReadWords[uint64](r, maxWords)
	ps := make([]arenaSpan, len(words))
	for i, u := range words {
		ps[i] = spanOf(u)
	}
	return ps
}
