package op

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// Groups are the rows of one input for several groups: those of group i end at Ends[i].
type Groups struct {
	Rows arrow.Record
	Ends []int
}

// GroupFunc computes each group independently from its rows in all inputs, and returns the rows of all results. It must be pure and allow
// concurrent calls. A group without rows in the first input must have no result.
type GroupFunc func(ctx context.Context, in []Groups) (arrow.Record, error)

// WholeGroup is the Margin of a function whose every row may depend on all rows of the group.
const WholeGroup = math.MaxInt64

// RegroupSpec describes a Regroup.
type RegroupSpec struct {
	// Inputs are stored by group. If there are several, F must treat each row of the first input independently, as a lateral join does.
	Inputs []SortedInput
	F      GroupFunc
	// Stream takes the place of F for a large group or result (largegroup.go). It may be nil.
	Stream StreamFunc
	// NeedsOneBatch says that Stream must get each input as one record, so that only the result may be larger than memory.
	NeedsOneBatch bool
	// RowBytes is the memory that F takes for a row beside its values.
	RowBytes int
	Output   *arrow.Schema
	// Margin applies if there is one input. It is the number of preceding plus following rows on which a row's result depends.
	Margin int64
	// Near, if it is not nil, says that a row's result also depends on a range of the order. It reports whether two values of the order are no
	// further apart than the ends of such a range.
	Near func(a, b []byte) bool
}

// Regroup maintains the result of any function of groups. It runs the function over the touched groups before and after the change, and
// emits the difference, so it stores no result.
//
// The rows of a group that the function gets are called a range. With a Margin, a range has only the changed rows, Margin rows on each side,
// and the rows that are Near (see extent). Rows at the edge of such a range get a wrong result. But they see no changed row, so the result is
// the same in both runs, and cancels.
//
// If the function fails on a group, the group becomes a fault and has no rows. With several inputs, only the failing row of the first input
// becomes a fault.
//
// Each input keeps the rows of a group in a sorted set. An entry of that set is a row's sort key followed by the encoded row, and a change
// is an entry with a weight. A group's set is empty if its root node (roots[g]) is 0.
type Regroup struct {
	faults
	sortedGroups
	spec          RegroupSpec
	outCodec      *state.Codec
	before, after []rowRanges // by input
	rangeGroups   []uint32    // the group of each run of rows in before and after
	out           []processors.Batch
	// onlyNearbyRows is set while the function gets only the rows near a change, and not whole groups. applied counts the changes applied in that
	// mode, so that stepSingleInput can undo them.
	onlyNearbyRows bool
	applied        int
	// rowsPerCall is about how many rows the function gets at once.
	rowsPerCall int
	// changed lists the groups that the step's input touches. A group's index in this list is its slot.
	changed []uint32
	// changes has one list of changes for each slot and input: see changesOf.
	changes [][]change
	// spillThreshold is the size in bytes from which this step streams a group instead of computing it in memory, or 0 for never.
	spillThreshold int
	// open is the group that is being streamed, or nil. It outlasts a step only while inChunks is set.
	open *openGroup
	// inChunks is set between BeginChunks and EndChunks.
	inChunks bool
}

// rowRanges collects the input of one call of the function, as encoded rows. Each range is a run of consecutive rows of one group, and range i ends
// at ends[i].
type rowRanges struct {
	rows [][]byte
	ends []int
	// bytes is the size of the rows once they are decoded. When it exceeds maxBytes, add only counts further rows, and flush fails.
	bytes, maxBytes int
	// rowBytes is the extra memory that the function needs for each row (RegroupSpec.RowBytes). It is counted in bytes, so that the
	// limit covers it too.
	rowBytes int
	// endedBytes is the part of bytes that belongs to the ranges in ends.
	endedBytes int
}

func (c *rowRanges) end() { c.ends, c.endedBytes = append(c.ends, len(c.rows)), c.bytes }

// current returns the rows that were added since the last call of end, and their size.
func (c *rowRanges) current() rowRanges {
	start := 0
	if len(c.ends) > 0 {
		start = c.ends[len(c.ends)-1]
	}
	return rowRanges{rows: c.rows[start:], bytes: c.bytes - c.endedBytes}
}

// poolBytesPerRow is the number of bytes of the memory pool for each row that the function gets at once. The function needs about a kilobyte
// for a row, and runs for several views at once.
const poolBytesPerRow = 64 << 10

// rowOverheadBytes estimates the memory that a row collected for processing takes beside its values.
const rowOverheadBytes = 48

func (c *rowRanges) add(entry []byte, count int64) {
	if count <= 0 {
		return
	}
	added := collectedBytes(entry, count) + int(min(count, math.MaxInt32))*c.rowBytes
	c.bytes = min(c.bytes+added, math.MaxInt/8) // The cap keeps sums of these sizes from overflowing.
	if c.bytes > c.maxBytes {
		return
	}
	for range count {
		c.rows = append(c.rows, rowOf(entry))
	}
}

// NewRegroup makes a Regroup.
func NewRegroup(spec RegroupSpec) (*Regroup, error) {
	codec, err := state.NewCodec(spec.Output, 0)
	if err != nil {
		return nil, err
	}
	r := &Regroup{spec: spec, outCodec: codec}
	return r, r.init(spec.Inputs...)
}

// Step implements processors.Operator.
func (r *Regroup) Step(ctx context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	defer func() {
		releaseAll(r.out)
		r.before, r.after, r.out, r.changes = nil, nil, nil, nil
		if !r.inChunks {
			r.discardOpen()
		}
	}()
	r.spillThreshold = r.faults.Step.spillThreshold(ctx)
	r.stage(in)
	r.changed, r.changes = r.touched, make([][]change, 0, len(r.touched)*len(in))
	for slot := range r.changed {
		for _, input := range r.inputs {
			r.changes = append(r.changes, input.changes(slot))
		}
	}
	err := r.continueOpen(ctx)
	switch {
	case err != nil:
	case len(in) == 1:
		err = r.stepSingleInput(ctx)
	default:
		err = r.stepSeveralInputs(ctx)
	}
	if err != nil {
		return processors.Batch{}, err
	}
	r.endTick(dropEmptyGroups)
	return concat(r.out)
}

// resetRanges discards the collected rows and the output, and sizes the function's input to the memory pool.
func (r *Regroup) resetRanges(ctx context.Context) {
	releaseAll(r.out)
	r.before = make([]rowRanges, len(r.inputs))
	r.after = make([]rowRanges, len(r.inputs))
	r.rangeGroups = r.rangeGroups[:0]
	r.out = nil
	most := math.MaxInt
	if pool := processors.MeterOf(ctx).Pool(); pool != nil {
		most = int(pool.Size)
	}
	r.rowsPerCall = min(max(most/poolBytesPerRow, 1), chunkRows)
	empty := rowRanges{maxBytes: most}
	if r.onlyNearbyRows && r.spillThreshold > 0 {
		empty = rowRanges{maxBytes: slowSpillFactor * r.spillThreshold, rowBytes: r.spec.RowBytes}
	}
	for i := range r.inputs {
		r.before[i], r.after[i] = empty, empty
	}
}

// changesOf returns the changes of each input for the group in a slot.
func (r *Regroup) changesOf(slot int) [][]change {
	return r.changes[slot*len(r.inputs):][:len(r.inputs)]
}

// eachChanged calls step for each changed group that can be computed in memory, and stepLarge for the others.
func (r *Regroup) eachChanged(ctx context.Context, step func(g uint32, changes [][]change) error) error {
	r.resetRanges(ctx)
	for slot, g := range r.changed {
		var err error
		switch changes := r.changesOf(slot); {
		case !hasChanges(changes):
		case !r.onlyNearbyRows && r.mayHaveResult(g, changes) && r.isLarge(g, changes):
			err = r.stepLarge(ctx, g, changes)
		default:
			err = step(g, changes)
		}
		if err != nil {
			return err
		}
	}
	return r.flush(ctx, anyRows)
}

// mayHaveResult reports whether the first input has rows of a group, before or after some changes.
func (r *Regroup) mayHaveResult(g uint32, changes [][]change) bool {
	return len(changes[0]) > 0 || r.inputs[0].roots[g] != 0
}

// errRangeTooLarge says that the rows near a change, or their results, do not fit in memory.
var errRangeTooLarge = errors.New("the rows near a change are too many")

// stepSingleInput applies the changes if there is only one input. If possible, it computes only the rows near each change. It undoes that work
// and computes whole groups in two cases: if the function fails, because a part of a group does not show whether the whole group fails, and
// if the nearby rows do not fit in memory, because only whole groups can be streamed.
func (r *Regroup) stepSingleInput(ctx context.Context) error {
	in, changes := r.inputs[0], r.changes
	run := func(margin int64) error {
		r.onlyNearbyRows, r.applied = margin != WholeGroup, 0
		return r.eachChanged(ctx, func(g uint32, changes [][]change) error { return r.stepGroup(ctx, g, changes[0], margin) })
	}
	isFailing := func(g uint32) bool { return r.failing[g] }
	if r.spec.Margin == WholeGroup || (len(r.failing) > 0 && slices.ContainsFunc(r.changed, isFailing)) {
		return run(WholeGroup)
	}
	margin := r.spec.Margin
	if r.spec.Near == nil {
		margin = max(margin, 1)
	}
	if err := run(margin); err != errRangeTooLarge && processors.DataError(err) == nil {
		return err
	}
	for slot, g := range r.changed {
		for _, c := range changes[slot][:min(r.applied, len(changes[slot]))] {
			in.apply(g, []change{{entry: c.entry, weight: -c.weight}})
			r.applied--
		}
	}
	return run(WholeGroup)
}

// stepGroup applies the changes of one group. If results depend only on nearby rows, a large change is divided into pieces, which bounds
// the function's memory. A range (Near) may span the whole group, so a piece has at least as many changes as the previous piece has read
// unchanged rows.
func (r *Regroup) stepGroup(ctx context.Context, g uint32, changes []change, margin int64) error {
	// The changes take at most a quarter of the function's memory limit, so that only their neighbours can exceed it.
	fitting := 1 + r.before[0].maxBytes/4/(collectedBytes(changes[0].entry, 1)+r.before[0].rowBytes)
	for size := int(max(margin, int64(min(r.rowsPerCall, fitting)))); len(changes) > 0; {
		piece, read := changes[:min(size, len(changes))], 0
		changes = changes[len(piece):]
		for rest := piece; len(rest) > 0; {
			earlier := len(r.before[0].rows)
			rest = r.collectRange(0, g, rest, margin)
			read += len(r.before[0].rows) - earlier
			r.endRange(g)
			if err := r.flush(ctx, r.rowsPerCall); err != nil {
				return err
			}
		}
		if r.spec.Near != nil {
			size = max(size, read-len(piece))
		}
		r.inputs[0].apply(g, piece)
		r.applied += len(piece)
	}
	return nil
}

// stepSeveralInputs applies the changes if there are several inputs.
func (r *Regroup) stepSeveralInputs(ctx context.Context) error {
	var current uint32
	emitter := newRangeEmitter(ctx, &r.inputs[0].rows, func() (processors.Batch, error) { return r.flushPartialGroup(ctx, current) })
	return r.eachChanged(ctx, func(g uint32, changes [][]change) error {
		current = g
		return r.stepCorrelatedGroup(ctx, g, changes, emitter)
	})
}

// stepCorrelatedGroup applies the changes of one group of a correlated subquery, whose first input has the outer rows. Unchanged outer rows are
// computed again only if another input has changed.
func (r *Regroup) stepCorrelatedGroup(ctx context.Context, g uint32, changes [][]change, emitter *rangeEmitter) error {
	first, wanted := changes[0], r.mayHaveResult(g, changes)
	emitter.minPieceBytes = 0 // The function gets the other inputs with each piece, which should therefore be no smaller than they are.
	for i := 1; i < len(r.inputs); i++ {
		if wanted {
			r.collectRange(i, g, changes[i], WholeGroup)
		}
		r.inputs[i].apply(g, changes[i])
		emitter.minPieceBytes += r.after[i].current().bytes
	}
	for _, c := range first {
		r.before[0].add(c.entry, -c.weight)
		r.after[0].add(c.entry, c.weight)
	}
	r.inputs[0].apply(g, first)
	if hasChanges(changes[1:]) {
		err := emitter.ascend(r.inputs[0].roots[g], nil, func(entry []byte, count int64) int {
			count = countUnchanged(entry, count, first)
			r.before[0].add(entry, count)
			r.after[0].add(entry, count)
			return 2 * int(max(count, 1)) * (len(entry) + rowOverheadBytes)
		})
		if err != nil {
			return err
		}
	}
	r.endRange(g)
	return r.flush(ctx, r.rowsPerCall)
}

// flushPartialGroup computes the rows collected so far in the middle of group g, and returns and clears the output. It keeps g's rows of all inputs
// but the first, because the group's remaining outer rows need them too.
func (r *Regroup) flushPartialGroup(ctx context.Context, g uint32) (processors.Batch, error) {
	others := map[*rowRanges]rowRanges{}
	for i := 1; i < len(r.inputs); i++ {
		for _, c := range []*rowRanges{&r.before[i], &r.after[i]} {
			open := c.current()
			open.rows = slices.Clone(open.rows)
			others[c] = open
		}
	}
	meter := processors.MeterOf(ctx)
	defer meter.Reset(meter.Taken())
	r.endRange(g)
	if err := r.flush(ctx, anyRows); err != nil {
		return processors.Batch{}, err
	}
	for c, open := range others {
		c.rows, c.bytes = append(c.rows, open.rows...), c.bytes+open.bytes
	}
	out := r.out
	r.out = nil
	defer releaseAll(out)
	return concat(out)
}

// collectRange adds one run of consecutive rows of input i to r.before and r.after: the first change with the neighbours that it can affect (see
// extent), and any further changes among those rows with their neighbours. It returns the changes that lie beyond the run.
func (r *Regroup) collectRange(i int, g uint32, changes []change, margin int64) []change {
	in, before, after := r.inputs[i], &r.before[i], &r.after[i]
	var start []byte
	reach := extent{margin: margin, remaining: margin}
	if margin != WholeGroup {
		start, reach.near = changes[0].entry, r.spec.Near
		reach.restart(start)
		// The rows before the first change are found backwards, and are the same before and after it.
		at, bytes := len(before.rows), before.bytes
		in.rows.DescendBelow(in.roots[g], start, func(n uint32, count int64) bool {
			entry := in.entry(n)
			count, more := reach.take(entry, count)
			before.add(entry, count)
			return more && before.bytes <= before.maxBytes
		})
		slices.Reverse(before.rows[at:])
		after.rows, after.bytes = append(after.rows, before.rows[at:]...), after.bytes+before.bytes-bytes
	}
	atEnd := in.rows.AscendFrom(in.roots[g], start, func(n uint32, count int64) bool {
		entry := in.entry(n)
		for len(changes) > 0 && bytes.Compare(changes[0].entry, entry) < 0 {
			after.add(changes[0].entry, changes[0].weight)
			reach.restart(changes[0].entry)
			changes = changes[1:]
		}
		weight, more := int64(0), true
		if len(changes) > 0 && bytes.Equal(changes[0].entry, entry) {
			reach.restart(entry)
			weight, changes = changes[0].weight, changes[1:]
		} else {
			count, more = reach.take(entry, count)
		}
		before.add(entry, count)
		after.add(entry, count+weight)
		return more && before.bytes <= before.maxBytes
	})
	if !atEnd {
		return changes
	}
	for _, c := range changes {
		after.add(c.entry, c.weight)
	}
	return nil
}

func (r *Regroup) endRange(g uint32) {
	r.rangeGroups = append(r.rangeGroups, g)
	for i := range r.inputs {
		r.before[i].end()
		r.after[i].end()
	}
}

// anyRows is the argument with which flush computes whatever has been collected.
const anyRows = 1

// flush runs the function on the rows collected in r.before and r.after, and emits the difference. It does nothing while they have fewer
// than least rows and take little memory.
func (r *Regroup) flush(ctx context.Context, least int) error {
	meter, bytes := processors.MeterOf(ctx), 0
	for i := range r.inputs {
		least -= len(r.before[i].rows) + len(r.after[i].rows)
		size := max(r.before[i].bytes, r.after[i].bytes)
		bytes += size
		if size > r.before[i].maxBytes && r.onlyNearbyRows && r.spillThreshold > 0 {
			return errRangeTooLarge
		}
		if size > r.before[i].maxBytes {
			return meter.Pool().Exhausted("one group", limit.Bytes(size))
		}
	}
	if least > 0 && bytes < min(chunkBytes, r.before[0].maxBytes/2) {
		return nil
	}
	taken := meter.Taken()
	if err := meter.Take(bytes); err != nil {
		return err
	}
	results := &rangeResults{regroup: r}
	defer func() { results.spilled.close() }()
	if err := r.run(ctx, r.before, -1, results); err != nil {
		return err
	}
	if err := r.run(ctx, r.after, 1, results); err != nil {
		return err
	}
	r.rangeGroups = r.rangeGroups[:0]
	meter.Reset(taken)
	if results.spilled != nil {
		return results.spilled.emit(processors.OverflowOf(ctx), nil)
	}
	out := results.batch()
	if out.Len() == 0 {
		return nil
	}
	r.out = append(r.out, out)
	return meterOutput(meter, out)
}

// run calls the function on the rows collected in inputs, and empties inputs. Its results and faults get the weight sign.
func (r *Regroup) run(ctx context.Context, inputs []rowRanges, sign int64, results *rangeResults) error {
	all, first := make([]Groups, len(inputs)), inputs[0].rows
	for i, c := range inputs {
		all[i] = Groups{decodeRows(r.inputs[i].rowCodec, c.rows), c.ends}
		defer all[i].Rows.Release()
		inputs[i] = rowRanges{rows: c.rows[:0], ends: c.ends[:0], maxBytes: c.maxBytes, rowBytes: c.rowBytes}
	}
	compute := func(groups []Groups) error { return results.compute(ctx, groups, sign) }
	err := compute(all)
	if err == nil || r.onlyNearbyRows {
		return err
	}
	// isolate finds the failing ranges by computing ever fewer at once. With several inputs, a second search finds the failing outer rows.
	tryRanges := func(from, to int) error { return compute(sliceGroups(all, from, to)) }
	return r.isolate(0, len(r.rangeGroups), err, tryRanges, func(failed int, cause error) error {
		g, one, start := r.rangeGroups[failed], sliceGroups(all, failed, failed+1), all[0].start(failed)
		if len(all) == 1 {
			return r.reportGroup(g, sign, one[0].Rows, cause)
		}
		return r.isolate(start, all[0].Ends[failed], cause, func(from, to int) error {
			one[0] = Groups{all[0].Rows.NewSlice(int64(from), int64(to)), []int{to - from}}
			return compute(one)
		}, func(i int, cause error) error {
			return r.reportOuterRow(g, sign, first[i], r.describe(all[0].Rows, i), cause)
		})
	})
}

// reportGroup reports that the function fails on the group of the only input, which begins with the given rows.
func (r *Regroup) reportGroup(g uint32, sign int64, rows arrow.Record, cause error) error {
	r.noteFailing(g, sign > 0)
	return r.report(processors.Fault{Weight: sign, Row: r.describe(rows, 0)}, r.groups.Key(g), cause)
}

// reportOuterRow reports that the function fails on a row of the first of several inputs.
func (r *Regroup) reportOuterRow(g uint32, sign int64, row []byte, description string, cause error) error {
	return r.report(processors.Fault{Weight: sign, Row: description}, slices.Concat(r.groups.Key(g), row), cause)
}

// noteFailing remembers the groups on which the function fails. They must be computed whole, even if a result depends only on nearby rows.
func (r *Regroup) noteFailing(g uint32, failing bool) {
	switch {
	case !failing || r.spec.Margin == WholeGroup:
		delete(r.failing, g)
	case r.failing == nil:
		r.failing = map[uint32]bool{g: true}
	default:
		r.failing[g] = true
	}
}

// start is the first row of group i.
func (g Groups) start(i int) int {
	if i == 0 {
		return 0
	}
	return g.Ends[i-1]
}

// sliceGroups returns groups [from, to) of each input.
func sliceGroups(all []Groups, from, to int) []Groups {
	some := make([]Groups, len(all))
	for i, g := range all {
		some[i].Rows = g.Rows.NewSlice(int64(g.start(from)), int64(g.start(to)))
		for _, end := range g.Ends[from:to] {
			some[i].Ends = append(some[i].Ends, end-g.start(from))
		}
	}
	return some
}

func releaseAll(batches []processors.Batch) {
	for _, b := range batches {
		b.Release()
	}
}
