package op

import (
	"context"
	"io"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// JoinKind is the kind of a Join.
type JoinKind uint8

// The kinds. Semi and Anti put out the left columns only.
const (
	Inner JoinKind = iota
	Left
	Right
	Full
	Semi
	Anti
)

var joinNames = [...]string{"inner", "left", "right", "full", "semi", "anti"}

func (k JoinKind) String() string { return joinNames[k] }

// maxJoinRows bounds the rows that one join may emit in one tick, so that an accidental product of two large inputs is an error and does
// not kill the process.
const maxJoinRows = 1 << 26

// JoinSpec describes a Join.
type JoinSpec struct {
	Kind JoinKind
	// LeftKeys and RightKeys are the key columns of the two inputs. They have equal Arrow types, and equal values have equal bytes. A row
	// with a null key matches nothing. Without keys every pair matches.
	LeftKeys, RightKeys []int
	// LeftColumns and RightColumns are kept and put out, left ones first.
	LeftColumns, RightColumns []int
	// Cond, when not nil, must be true for a pair to match; it sees the left and right columns.
	Cond Predicate
}

// Join is an incremental hash join. It stores the rows of each input by key, in a state.Arrangement. For outer, semi and anti joins, each
// row of a preserved side has a degree: the total weight of the rows that it matches. When a degree leaves or reaches zero, the join
// retracts or emits the row's unmatched form. A semi join does the opposite.
//
// A tick makes three passes: the retractions of the left, the changes of the right, and the insertions of the left. Each pass joins with
// the other side as the earlier passes have left it. So every pair that a tick forms existed before the tick or exists after it. A pair on
// which the condition fails becomes a fault, and does not match.
type Join struct {
	origins *origins // records the left row of each output row; nil except in a step of a Lookup
	faults
	spec            JoinSpec
	left, right     side
	pairSchema      *arrow.Schema
	outSchema       *arrow.Schema
	outConsolidator *Consolidator

	meter processors.Meter
	out   []processors.Batch // the step's output that has not been passed on
	rows  int                // the number of rows that the step has emitted
	// overflow receives the batches in out early, once they are large. outBytes is their footprint, and chargedBytes is how much the meter has
	// charged for them.
	overflow               processors.Overflow
	outBytes, chargedBytes int
	// unpaired collects the changes of right rows without a partner while holdsUnpaired is set. Most of them cancel out by the end of the
	// step, so they must not be passed on early.
	unpaired      []processors.Batch
	holdsUnpaired bool
	// The pending pairs are matches by key that flush has not emitted yet. Pair i is the stored entry entries[i], whose weight is
	// weights[i], and row probeRows[i] of the changing side's chunk.
	entries      []uint32
	probeRows    []int32
	weights      []int64
	bytes        int     // of the pending pairs
	matchWeights []int64 // by row of the chunk: the total weight of the rows that it matches
}

// side is one input of a Join.
type side struct {
	keys, cols   []int
	input        *arrow.Schema
	schema       *arrow.Schema // of cols
	keyCodec     *state.Codec
	rowCodec     *state.Codec
	consolidator *Consolidator // of the input
	rows         state.Arrangement
	// preserved is set if the side emits its rows that lack a partner or, in a semi join, that have one. Each of its stored rows then has a
	// degree: the total weight of the rows that it matches.
	preserved bool
	// keepsNoRows is set for the left side of a lookup join, whose rows are joined once and never stored.
	keepsNoRows bool
	isRight     bool

	// marks has the stored rows whose degree the current pass has changed. A step makes up to three passes: see Join.
	marks marks
	// touched lists those rows.
	touched []uint32
	// oldDegrees has the degree that each row in touched had before the pass.
	oldDegrees []int64

	keyRows, encoded state.Rows
	ids              []uint32
}

// NewJoin makes a Join of inputs with the given columns.
func NewJoin(left, right *arrow.Schema, spec JoinSpec) (*Join, error) {
	j := &Join{spec: spec, right: side{isRight: true}}
	err := j.left.init(left, spec.LeftKeys, spec.LeftColumns)
	if err == nil {
		err = j.right.init(right, spec.RightKeys, spec.RightColumns)
	}
	if err != nil {
		return nil, err
	}
	j.left.preserved = spec.Kind == Left || spec.Kind == Full || spec.Kind == Semi || spec.Kind == Anti
	j.right.preserved = spec.Kind == Right || spec.Kind == Full
	fields := append(append([]arrow.Field(nil), j.left.schema.Fields()...), j.right.schema.Fields()...)
	j.pairSchema = arrow.NewSchema(append([]arrow.Field(nil), fields...), nil)
	n := len(spec.LeftColumns)
	for i := range fields {
		isLeft := i < n
		if (isLeft && j.right.preserved) || (!isLeft && j.left.preserved) {
			fields[i].Nullable = true
		}
	}
	if j.isSemiOrAnti() {
		fields = fields[:n]
	}
	j.outSchema = arrow.NewSchema(fields, nil)
	j.outConsolidator, err = NewConsolidator(j.outSchema)
	return j, err
}

func (s *side) init(schema *arrow.Schema, keys, cols []int) (err error) {
	s.keys, s.cols, s.input, s.schema = keys, cols, schema, pick(schema, cols)
	if s.keyCodec, err = state.NewKeyCodec(pick(schema, keys), 0); err == nil {
		s.rowCodec, err = state.NewCodec(s.schema, state.RowPrefix)
	}
	if err == nil {
		s.consolidator, err = NewConsolidator(schema)
	}
	return err
}

// isSemiOrAnti reports whether the join emits only left rows, and no pairs.
func (j *Join) isSemiOrAnti() bool { return j.spec.Kind == Semi || j.spec.Kind == Anti }

// Schema is the output's columns.
func (j *Join) Schema() *arrow.Schema { return j.outSchema }

// Step implements processors.Operator.
func (j *Join) Step(ctx context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	j.out, j.rows, j.meter = nil, 0, processors.MeterOf(ctx)
	j.overflow, j.outBytes, j.chargedBytes = processors.OverflowOf(ctx), 0, 0
	defer func() {
		releaseAll(j.out)
		releaseAll(j.unpaired)
		j.out, j.unpaired, j.overflow = nil, nil, processors.Overflow{}
	}()
	left, right := in[0], in[1]
	j.holdsUnpaired = left.Len() > 0 && right.Len() > 0
	// A row that is inserted and deleted in this tick exists neither before nor after it, and must form no pair. In output that is passed
	// on early, its retraction could also precede its insertion.
	if right.Len() > 0 && Retracts(left) || j.overflow.Take != nil {
		left, right = j.left.consolidator.Consolidate(left), j.right.consolidator.Consolidate(right)
		defer left.Release()
		defer right.Release()
	}
	if right.Len() > 0 && Retracts(left) {
		retracted := 0 // Consolidate has put the retractions first.
		for retracted < left.Len() && left.Weights[retracted] < 0 {
			retracted++
		}
		if err := j.pass(&j.left, &j.right, left, 0, retracted); err != nil {
			return processors.Batch{}, err
		}
		return j.finish(left, retracted, right)
	}
	return j.finish(left, 0, right)
}

// finish makes the last two of a tick's three passes (see Join): it joins all changes of the right, and the changes of the left from row
// from on. It returns the tick's output.
func (j *Join) finish(left processors.Batch, from int, right processors.Batch) (processors.Batch, error) {
	if err := j.pass(&j.right, &j.left, right, 0, right.Len()); err != nil {
		return processors.Batch{}, err
	}
	if err := j.pass(&j.left, &j.right, left, from, left.Len()); err != nil {
		return processors.Batch{}, err
	}
	j.left.rows.Sweep()
	j.right.rows.Sweep()
	j.out, j.unpaired = append(j.out, j.unpaired...), nil
	out, err := concat(j.out)
	if err != nil || !j.right.preserved || !j.holdsUnpaired {
		return out, err
	}
	defer out.Release()
	// A right row that had no partner only between two passes was emitted with nulls and then retracted. Those two rows cancel here.
	return j.outConsolidator.Consolidate(out), nil
}

func (s *side) begin() {
	s.marks.beginPass()
	s.touched, s.oldDegrees = s.touched[:0], s.oldDegrees[:0]
}

// pass runs rows [from, to) of the changes b of side s against the other side, and adds them to s.
func (j *Join) pass(s, other *side, b processors.Batch, from, to int) error {
	other.begin()
	for ; from < to; from += chunkRows {
		chunk := b.Slice(from, min(from+chunkRows, to))
		j.origins.beginChunk(from)
		err := j.changeChunk(s, other, chunk)
		chunk.Release()
		if err != nil {
			return err
		}
	}
	return j.emitTransitions(other)
}

// changeChunk joins a chunk of the changes of s with the other side, stores the chunk in s, and emits its unmatched rows if s is preserved.
func (j *Join) changeChunk(s, other *side, b processors.Batch) error {
	keyed, keyless := s.splitNullKeys(b.Rows)
	if keyless != nil {
		if s.preserved && j.spec.Kind != Semi {
			j.origins.add(keyless)
			if err := j.emitUnpaired(s, columnsOf(b.Rows, s.cols, keyless), selectWeights(b.Weights, keyless), len(keyless)); err != nil {
				return err
			}
		}
		j.origins.narrow(keyed)
		b = processors.Batch{Rows: TakeRecord(b.Rows, keyed), Weights: selectWeights(b.Weights, keyed)}
		defer b.Release()
	}
	n := b.Len()
	if n == 0 {
		return nil
	}
	s.keyCodec.Encode(columns(b.Rows, s.keys), 0, n, &s.keyRows)
	s.ids = extend(s.ids[:0], n)
	// Probe sets s.ids to the other side's ids of the keys. large are the keys that have too many rows there to be read from disk at once.
	large := other.rows.Probe(&s.keyRows, s.ids)
	j.matchWeights = extend(j.matchWeights[:0], n)
	clear(j.matchWeights)
	s.rowCodec.Encode(columns(b.Rows, s.cols), 0, n, &s.encoded)
	if err := j.match(s, other, b); err != nil {
		return err
	}
	for _, key := range large {
		if err := j.matchEvicted(s, other, b, key); err != nil {
			return err
		}
	}
	if !s.keepsNoRows {
		s.rows.Update(&s.keyRows, &s.encoded, b.Weights, s.ids) // s.ids now has the ids of the stored rows.
	}
	if !s.preserved {
		return nil
	}
	var unpaired []int32
	for i, e := range s.ids {
		if !s.keepsNoRows {
			s.rows.SetDegree(e, j.matchWeights[i])
		}
		if (j.matchWeights[i] > 0) == (j.spec.Kind == Semi) { // A semi join emits the rows with a match, and other joins those without.
			unpaired = append(unpaired, int32(i))
		}
	}
	if len(unpaired) == 0 {
		return nil
	}
	j.origins.add(unpaired)
	return j.emitUnpaired(s, columnsOf(b.Rows, s.cols, unpaired), selectWeights(b.Weights, unpaired), len(unpaired))
}

// splitNullKeys returns the rows with and without a key; keyless is nil when all have one.
func (s *side) splitNullKeys(rec arrow.Record) (keyed, keyless []int32) {
	some := false
	for _, k := range s.keys {
		some = some || rec.Column(k).NullN() > 0
	}
	if !some {
		return nil, nil
	}
	for i := range int(rec.NumRows()) {
		null := false
		for _, k := range s.keys {
			null = null || rec.Column(k).IsNull(i)
		}
		if null {
			keyless = append(keyless, int32(i))
		} else {
			keyed = append(keyed, int32(i))
		}
	}
	return keyed, keyless
}

func columnsOf(rec arrow.Record, cols []int, rows []int32) []arrow.Array {
	out := make([]arrow.Array, len(cols))
	for i, c := range cols {
		out[i] = Take(rec.Column(c), rows)
	}
	return out
}

func selectWeights(w []int64, rows []int32) []int64 {
	if w == nil {
		return nil
	}
	return takeWeights(w, rows)
}

// match finds the pairs of b's rows with the other side's entries and puts them out.
func (j *Join) match(s, other *side, b processors.Batch) error {
	j.entries, j.probeRows, j.weights = j.entries[:0], j.probeRows[:0], j.weights[:0]
	for i, key := range s.ids {
		if key == state.None {
			continue
		}
		own := len(s.encoded.Row(i))
		for e := other.rows.First(key); e != state.None; e = other.rows.Next(e) {
			w := other.rows.Weight(e)
			if w == 0 {
				continue
			}
			j.entries = append(j.entries, e)
			j.probeRows = append(j.probeRows, int32(i))
			j.weights = append(j.weights, w)
			j.bytes += own + len(other.rows.Row(e))
			if len(j.entries) >= chunkRows || j.bytes >= chunkBytes || j.overflows(j.bytes) {
				if err := j.flush(s, other, b); err != nil {
					return err
				}
			}
		}
	}
	return j.flush(s, other, b)
}

// matchEvicted joins the rows of b that have a key with the other side's rows on disk, one block of those at a time.
func (j *Join) matchEvicted(s, other *side, b processors.Batch, key []byte) error {
	return other.rows.EachBlock(key, func(block *state.Arrangement) error {
		part := &side{rowCodec: other.rowCodec, rows: *block, preserved: other.preserved, isRight: other.isRight}
		part.begin()
		part.rows.Lookup(&s.keyRows, s.ids)
		if err := j.match(s, part, b); err != nil {
			return err
		}
		return j.emitTransitions(part)
	})
}

// flush checks the condition on the pairs that match has found by key, adds to each row's count of matches, and emits the pairs.
func (j *Join) flush(s, other *side, b processors.Batch) error {
	n := len(j.entries)
	if n == 0 {
		return nil
	}
	taken := j.meter.Taken()
	if err := j.meter.Take(j.bytes); err != nil {
		return err
	}
	var rec arrow.Record
	if j.spec.Cond != nil || !j.isSemiOrAnti() {
		rec = j.pairs(s, other, b)
		defer func() { rec.Release() }()
	}
	if j.spec.Cond != nil {
		rows, err := j.filterRows(rec, j.spec.Cond, func(i int, cause error) error {
			return j.reportRow(rec, i, j.weights[i]*b.Weight(int(j.probeRows[i])), false, cause)
		})
		if err != nil {
			return err
		}
		if len(rows) < n {
			kept := TakeRecord(rec, rows)
			rec.Release()
			rec = kept
			for i, r := range rows {
				j.entries[i], j.probeRows[i], j.weights[i] = j.entries[r], j.probeRows[r], j.weights[r]
			}
			n = len(rows)
		}
	}
	ones := true
	for i := range n {
		e, r, w := j.entries[i], j.probeRows[i], b.Weight(int(j.probeRows[i]))
		j.matchWeights[r] += j.weights[i]
		if other.preserved {
			other.addDegree(e, w)
		}
		j.weights[i] *= w
		ones = ones && j.weights[i] == 1
	}
	weights := append([]int64(nil), j.weights[:n]...)
	if !j.isSemiOrAnti() {
		j.origins.add(j.probeRows[:n])
	}
	j.entries, j.probeRows, j.weights = j.entries[:0], j.probeRows[:0], j.weights[:0]
	j.bytes = 0
	j.meter.Reset(taken)
	if j.isSemiOrAnti() || n == 0 {
		return nil
	}
	if ones {
		weights = nil
	}
	return j.put(array.NewRecord(j.outSchema, rec.Columns(), int64(n)), weights)
}

// pairs builds the record of the pending pairs: left columns, then right ones.
func (j *Join) pairs(s, other *side, b processors.Batch) arrow.Record {
	n := len(j.entries)
	changing := columnsOf(b.Rows, s.cols, j.probeRows)
	arranged := other.rowCodec.Decode(n, func(i int) []byte { return other.rows.Row(j.entries[i]) })
	if !s.isRight {
		return newRecord(j.pairSchema, append(changing, arranged...), n)
	}
	return newRecord(j.pairSchema, append(arranged, changing...), n)
}

// addDegree adds w to a stored row's degree (the weight of its matches), and notes the earlier degree for emitTransitions.
func (s *side) addDegree(e uint32, w int64) {
	s.marks.extendTo(int(e) + 1)
	d := s.rows.Degree(e)
	if s.marks.mark(e) {
		s.touched, s.oldDegrees = append(s.touched, e), append(s.oldDegrees, d)
	}
	s.rows.SetDegree(e, d+w)
}

// emitTransitions emits or retracts the rows of s that have gained their first match or lost their last one.
func (j *Join) emitTransitions(s *side) error {
	var entries []uint32
	var weights []int64
	for i, e := range s.touched {
		had, has := s.oldDegrees[i] > 0, s.rows.Degree(e) > 0
		w := s.rows.Weight(e)
		if had == has || w == 0 {
			continue
		}
		if has != (j.spec.Kind == Semi) { // A first match retracts the row, except in a semi join, where the loss of the last does.
			w = -w
		}
		entries, weights = append(entries, e), append(weights, w)
	}
	if len(entries) == 0 {
		return nil
	}
	cols := s.rowCodec.Decode(len(entries), func(i int) []byte { return s.rows.Row(entries[i]) })
	return j.emitUnpaired(s, cols, weights, len(entries))
}

// emitUnpaired emits n rows of s without a partner. In an outer join, the other side's columns are null. It takes ownership of cols.
func (j *Join) emitUnpaired(s *side, cols []arrow.Array, weights []int64, n int) error {
	if !j.isSemiOrAnti() {
		other := &j.right
		if s.isRight {
			other = &j.left
		}
		nulls := make([]arrow.Array, len(other.cols))
		for i, f := range other.schema.Fields() {
			nulls[i] = allNull(f.Type, n)
		}
		if !s.isRight {
			cols = append(cols, nulls...)
		} else {
			cols = append(nulls, cols...)
		}
	}
	b := processors.Batch{Rows: newRecord(j.outSchema, cols, n), Weights: append([]int64(nil), weights...)}
	if s.isRight && j.holdsUnpaired {
		j.unpaired = append(j.unpaired, b)
		return meterOutput(j.meter, b)
	}
	return j.put(b.Rows, b.Weights)
}

func allNull(t arrow.DataType, n int) arrow.Array {
	return array.MakeArrayOfNull(memory.DefaultAllocator, t, n)
}

// put adds rows to the step's output, and passes the output so far on to the next operator (j.overflow) once it is large enough.
func (j *Join) put(rec arrow.Record, weights []int64) error {
	if len(weights) == 0 {
		weights = nil
	}
	b := processors.Batch{Rows: rec, Weights: weights}
	j.out = append(j.out, b)
	j.rows += b.Len()
	j.outBytes += b.Footprint()
	taken := j.meter.Taken()
	err := CheckJoinRows(j.rows)
	if err == nil {
		err = meterOutput(j.meter, b)
	}
	j.chargedBytes += j.meter.Taken() - taken
	if err != nil || !j.overflows(j.outBytes) {
		return err
	}
	piece, err := concat(j.out)
	releaseAll(j.out)
	j.meter.Reset(j.meter.Taken() - j.chargedBytes)
	j.out, j.outBytes, j.chargedBytes = nil, 0, 0
	if err != nil {
		return err
	}
	return yieldAndRelease(piece, j.overflow.Take)
}

func (j *Join) overflows(bytes int) bool {
	return j.overflow.Take != nil && bytes >= j.overflow.Bytes
}

// CheckJoinRows fails when one operator has made too many rows in one tick.
func CheckJoinRows(n int) error {
	return limit.Check("the number of rows that a join of a materialized view produces from one change", int64(n), maxJoinRows)
}

// Size implements processors.Stateful.
func (j *Join) Size() (int, limit.Bytes) {
	return j.left.rows.Len() + j.right.rows.Len(),
		limit.Bytes(j.left.rows.Memory() + j.right.rows.Memory() + j.left.marks.memory() + j.right.marks.memory())
}

// Checkpoint implements processors.Stateful.
func (j *Join) Checkpoint(out io.Writer) error {
	w := state.NewWriter(out)
	j.left.rows.Checkpoint(w)
	j.right.rows.Checkpoint(w)
	return w.Close()
}

// Restore implements processors.Stateful.
func (j *Join) Restore(in io.Reader) error {
	r := state.NewReader(in)
	j.left.rows.Restore(r)
	j.right.rows.Restore(r)
	for _, s := range []*side{&j.left, &j.right} {
		s.marks.release()
	}
	if err := r.Close(); err != nil {
		return errs.New(errs.KindOf(err), "join: %w", err)
	}
	return nil
}
