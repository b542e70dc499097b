package op

import (
	"cmp"
	"context"
	"encoding/binary"
	"io"
	"math"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// This file has Sequence, which buffers events until the watermark has passed them, and then feeds them in time order to a state machine
// for each PARTITION BY key. It serves computations that need their events in order, such as MATCH_RECOGNIZE.

// SequenceSpec describes a Sequence.
type SequenceSpec struct {
	// Input names the partition of each row, the order of rows that have the same time, and the columns that the Machine reads.
	Input SortedInput
	// Time is the input's column of event times.
	Time int
	// ByArrival orders rows that are otherwise equal by their arrival, instead of by their bytes. The input must not retract rows.
	ByArrival bool
	Watermark *Watermark
	// KeepLate releases rows that arrive behind the watermark at once. Otherwise they are dropped. The Machine must not keep rows then.
	KeepLate bool
	// Bound may be set if the rows of a partition have one time and are never retracted. The Machine then gets only the wanted rows.
	Bound   *RankBound
	Machine Machine
}

// Machine is the state machine that a Sequence runs over each partition (PARTITION BY group) of a query. One call handles several
// partitions, each of which has a Turn. Group i of rows has the released rows of turns[i], in order: the rows whose time the watermark has
// passed. The Machine returns its output with an event time for each row. It must be deterministic, and allow concurrent calls.
type Machine func(ctx context.Context, rows Groups, turns []Turn, watermark int64) (out arrow.Record, times []int64, err error)

// Turn is one partition during one call of a Machine.
type Turn struct {
	// Times has the event time of each released row. The first Seen rows were kept from earlier calls.
	Times []int64
	Seen  int
	// Carry is the Machine's state for the partition apart from the rows, or nil. The Machine may replace it.
	Carry []byte

	// The Machine sets the remaining fields. Drop is the number of leading rows that it no longer needs.
	Drop int
	// Wake asks for another call for this partition once the watermark has passed this time, even if no row is released. It is Never unless
	// it is set.
	Wake int64
	// Faults are the rows on which the Machine has failed, and which it has skipped.
	Faults []RowFault
	// Err reports that the Machine has failed on the partition as a whole. The partition then starts again, without its state and without
	// the rows of this call.
	Err error
}

// RowFault identifies a row on which a Machine or a RunningFunc has failed.
type RowFault struct {
	Row int
	Err error
	// Stays is set if the row is still among the partition's rows, because only one result has failed.
	Stays bool
}

// Sequence releases rows in time order once the watermark has passed their time, and runs a state machine over each partition. Its output
// is in time order and has no retractions. A row may be retracted while it waits. A row without a finite time is dropped.
type Sequence struct {
	faults
	sortedGroups
	spec SequenceSpec
	// Both have a sorted set for each partition. An entry of rows is a sort key, which begins with the row's time, followed by the encoded
	// row. machineStates has at most one entry: an encoded machineState.
	rows, machineStates *sortedRows
	// due has, for each partition, the time that the watermark must pass before the Machine is called for it again.
	due      *timers
	arrivals uint64 // counts the rows, for SequenceSpec.ByArrival
	// span is the range of event time that the last Release has covered if it stopped short of its target, and otherwise 0. The next
	// Release tries at most twice that range.
	span uint64
}

// machineState is what a Sequence stores about the Machine's last call for a partition. The Machine has seen the rows with a time before seenBefore.
// wake and carry are Turn.Wake and Turn.Carry.
type machineState struct {
	seenBefore, wake int64
	carry            []byte
}

// NewSequence makes a Sequence.
func NewSequence(spec SequenceSpec) (*Sequence, error) {
	s := &Sequence{spec: spec}
	if err := s.init(spec.Input, SortedInput{Schema: spec.Input.Schema}); err != nil {
		return nil, err
	}
	s.rows, s.machineStates = s.inputs[0], s.inputs[1]
	s.due = s.store.addTimers(timers{ofGroup: s.nextTurn, byKey: true, followsWatermark: true})
	return s, nil
}

// Step implements processors.Operator. It adds a change to the waiting rows.
func (s *Sequence) Step(_ context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	ordered := s.admit(in[0])
	defer ordered.Release()
	s.stage([]processors.Batch{ordered})
	for slot, g := range s.touched {
		s.rows.apply(g, s.rows.changes(slot))
		if s.spec.Bound != nil {
			s.dropBeyondBound(g)
		}
	}
	s.endTick(dropEmptyGroups)
	return processors.Batch{}, nil
}

// admit returns the rows that are not late. Their order column begins with their time.
func (s *Sequence) admit(b processors.Batch) processors.Batch {
	b = Where(b, func(i int) bool {
		t := TimeAt(b.Rows.Column(s.spec.Time), i)
		return t != Never && (s.spec.KeepLate || t >= s.spec.Watermark.Old)
	})
	defer b.Release()
	if b.Len() == 0 {
		return processors.Batch{}
	}
	orders := array.NewBinaryBuilder(memory.DefaultAllocator, arrow.BinaryTypes.Binary)
	defer orders.Release()
	var order []byte
	for i := range b.Len() {
		order = append(AppendTime(order[:0], TimeAt(b.Rows.Column(s.spec.Time), i)), stringAt(b.Rows.Column(s.rows.Order), i)...)
		if s.spec.ByArrival {
			s.arrivals++
			order = binary.BigEndian.AppendUint64(order, s.arrivals)
		}
		orders.Append(order)
	}
	cols := slices.Clone(b.Rows.Columns())
	cols[s.rows.Order] = orders.NewArray()
	defer cols[s.rows.Order].Release()
	return processors.Batch{Rows: array.NewRecord(b.Rows.Schema(), cols, int64(b.Len())), Weights: b.Weights}
}

// round is the input of one call of the Machine: some partitions, each with a Turn and its rows.
type round struct {
	partitions []uint32
	turns      []Turn
	watermark  int64
	// entries has the rows of all turns. Those of turn i end at ends[i].
	entries [][]byte
	ends    []int
	// keptBytes is the size of the rows that were kept from earlier turns, and newBytes is the size of the newly released rows.
	keptBytes, newBytes int
}

// Release implements Waiting. It divides a large advance of the watermark into several smaller advances.
func (s *Sequence) Release(ctx context.Context, size int) (_ processors.Batch, more bool, _ error) {
	due, until, more := s.due.earliestDue(s.spec.Watermark.New, size)
	if len(due) == 0 {
		s.span = 0
		return processors.Batch{}, more, nil
	}
	defer s.endTick(dropEmptyGroups)
	earliest, watermark := s.due.index.times[due[0]], until
	if s.span > 0 && uint64(until-earliest)/2 > s.span {
		watermark = earliest + int64(2*s.span)
	}
	s.groups.SortIDs(due)
	for {
		due = s.due.keepBefore(due, watermark)
		isMinWatermark := watermark == earliest+1
		r, whole := s.gather(due, watermark, size, isMinWatermark)
		if !whole {
			watermark = max(r.medianTime(), earliest+1)
			continue
		}
		s.span = 0
		if watermark < until {
			s.span = uint64(watermark - earliest)
		}
		out, err := s.run(ctx, r)
		return out, more || watermark < until || len(r.partitions) < len(due), err
	}
}

// gather collects the rows of partitions that are below a watermark. If the new rows exceed size bytes, it gives up and reports false, so
// that the caller lowers the watermark. With isMinWatermark the watermark cannot be lowered, and gather leaves out the remaining partitions
// instead. The Machine reads the kept rows again in each call, so the new rows may also be as large as the kept rows.
func (s *Sequence) gather(partitions []uint32, watermark int64, size int, isMinWatermark bool) (r *round, whole bool) {
	r = &round{watermark: watermark}
	isFull := func() bool { return r.newBytes > max(size, r.keptBytes) }
	for i, g := range partitions {
		last := s.machineStateOf(g)
		turn := Turn{Carry: last.carry, Wake: Never}
		s.rows.rows.Ascend(s.rows.roots[g], func(n uint32, count int64) bool {
			entry := s.rows.entry(n)
			t := timeOf(entry)
			if t >= watermark {
				return false
			}
			for range count {
				r.entries, turn.Times = append(r.entries, entry), append(turn.Times, t)
			}
			if rowBytes := int(count) * (len(entry) + rowOverheadBytes); t < last.seenBefore {
				turn.Seen, r.keptBytes = len(turn.Times), r.keptBytes+rowBytes
			} else {
				r.newBytes += rowBytes
			}
			return isMinWatermark || !isFull()
		})
		r.partitions = partitions[:i+1]
		r.turns = append(r.turns, turn)
		r.ends = append(r.ends, len(r.entries))
		if isFull() {
			return r, isMinWatermark
		}
	}
	return r, true
}

// medianTime returns the median of the times of the released rows.
func (r *round) medianTime() int64 {
	var times []int64
	for _, turn := range r.turns {
		times = append(times, turn.Times[turn.Seen:]...)
	}
	slices.Sort(times)
	return times[len(times)/2]
}

// run calls the Machine for the partitions in r, stores their new states, and returns the output in time order.
func (s *Sequence) run(ctx context.Context, r *round) (processors.Batch, error) {
	turns, encoded := r.turns, make([][]byte, len(r.entries))
	for i, entry := range r.entries {
		encoded[i] = rowOf(entry)
	}
	if err := processors.MeterOf(ctx).Take(r.keptBytes + r.newBytes); err != nil {
		return processors.Batch{}, err
	}
	rows := Groups{decodeRows(s.rows.rowCodec, encoded), r.ends}
	defer rows.Rows.Release()
	out, times, err := s.spec.Machine.callInParallel(ctx, rows, turns, r.watermark)
	if err != nil {
		return processors.Batch{}, err
	}
	defer out.Release()
	for i, g := range r.partitions {
		if err := s.checkTurn(g, &turns[i], rows, i); err != nil {
			return processors.Batch{}, err
		}
		for _, f := range turns[i].Faults {
			if err := s.reportRow(rows.Rows, rows.start(i)+f.Row, 1, false, f.Err); err != nil {
				return processors.Batch{}, err
			}
		}
		s.endTurn(g, &turns[i], r.entries[rows.start(i):r.ends[i]], r.watermark)
	}
	return inTimeOrder(out, times), nil
}

// checkTurn reports a fault if the Machine has failed on a partition, and then makes the partition start again.
func (s *Sequence) checkTurn(g uint32, turn *Turn, rows Groups, i int) error {
	cause := turn.Err
	if cause == nil || !s.isFault(cause) {
		return cause
	}
	fault := processors.Fault{Weight: 1}
	if len(turn.Times) > 0 {
		fault.Row = s.describe(rows.Rows, rows.start(i))
	}
	*turn = Turn{Times: turn.Times, Drop: len(turn.Times), Wake: Never}
	return s.report(fault, s.groups.Key(g), cause)
}

// endTurn stores what the Machine keeps of a partition.
func (s *Sequence) endTurn(g uint32, turn *Turn, released [][]byte, watermark int64) {
	for _, entry := range released[:turn.Drop] {
		s.rows.roots[g] = s.rows.rows.Add(s.rows.roots[g], entry, -1)
	}
	kept := len(released) - turn.Drop
	for _, f := range turn.Faults {
		if !f.Stays && f.Row >= turn.Drop {
			s.rows.roots[g] = s.rows.rows.Add(s.rows.roots[g], released[f.Row], -1)
			kept--
		}
	}
	s.machineStates.rows.Clear(s.machineStates.roots[g])
	s.machineStates.roots[g] = 0
	if kept > 0 || turn.Carry != nil {
		entry := append(AppendTime(AppendTime(nil, watermark), turn.Wake), turn.Carry...)
		s.machineStates.roots[g] = s.machineStates.rows.Add(0, entry, 1)
	}
	s.touch(g)
}

func (s *Sequence) machineStateOf(g uint32) machineState {
	n := machineState{seenBefore: Before, wake: Never}
	s.machineStates.rows.Ascend(s.machineStates.roots[g], func(node uint32, _ int64) bool {
		entry := s.machineStates.entry(node)
		n.seenBefore, n.wake = timeOf(entry), timeOf(entry[timeBytes:])
		if len(entry) > 2*timeBytes {
			n.carry = entry[2*timeBytes:]
		}
		return false
	})
	return n
}

// nextTurn returns the time at which the Machine must next run for a partition: that of its first waiting row, or the time that its Machine
// has asked for.
func (s *Sequence) nextTurn(g uint32) int64 {
	last := s.machineStateOf(g)
	next := max(last.wake, last.seenBefore)
	var from [timeBytes]byte
	s.rows.rows.AscendFrom(s.rows.roots[g], AppendTime(from[:0], last.seenBefore), func(n uint32, _ int64) bool {
		next = min(next, timeOf(s.rows.entry(n)))
		return false
	})
	return next
}

// inTimeOrder sorts rows by their times, and keeps the order of rows with equal times.
func inTimeOrder(rec arrow.Record, times []int64) processors.Batch {
	if len(times) == 0 {
		return processors.Batch{}
	}
	if slices.IsSorted(times) {
		return processors.Batch{Rows: rec}.Retain()
	}
	order := make([]int32, len(times))
	for i := range order {
		order[i] = int32(i)
	}
	slices.SortFunc(order, func(a, b int32) int { return cmp.Or(cmp.Compare(times[a], times[b]), cmp.Compare(a, b)) })
	return processors.Batch{Rows: TakeRecord(rec, order)}
}

// Due reports whether a watermark may make the Machine run for a partition.
func (s *Sequence) Due(watermark int64) bool { return s.due.hasDue(Before, watermark) }

// Monotone implements processors.Monotone.
func (s *Sequence) Monotone(int) bool { return true }

// Checkpoint implements processors.Stateful.
func (s *Sequence) Checkpoint(out io.Writer) error {
	w := state.NewWriter(out)
	w.Uint(s.arrivals)
	if err := w.Close(); err != nil {
		return err
	}
	return s.sortedGroups.Checkpoint(out)
}

// Restore implements processors.Stateful.
func (s *Sequence) Restore(in io.Reader) error {
	r := state.NewReader(in)
	s.arrivals = r.Uint(math.MaxUint64)
	if err := r.Close(); err != nil {
		return err
	}
	return s.sortedGroups.Restore(in)
}
