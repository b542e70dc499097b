package op

import (
	"context"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"
	"github.com/apache/arrow/go/v17/arrow/memory"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
)

// SessionsSpec describes Sessions.
type SessionsSpec struct {
	// Keys are the columns that identify the group, in a form in which equal values have equal bytes. Time is a column of finite
	// timestamps. Columns are put out.
	Keys    []int
	Time    int
	Columns []int
	// Gap is the silence, in microseconds, that ends a session.
	Gap int64
	// Watermark, when set, holds the rows of a session back until the watermark reaches its end, and then forgets them. Rows behind
	// the watermark are dropped unless they fall into an open session.
	Watermark *Watermark
	// ShowsLast adds the last time of each row's session, after its start. It needs a Watermark.
	ShowsLast bool
}

// Sessions assigns rows to session windows: it emits each row with the start of its session as one more column. For each group it stores
// the rows and the sessions' start times, both in time order. A tick costs the changed rows plus the rows whose start changes, because
// their session is split, is merged with an earlier session, or gets a new first row.
type Sessions struct {
	sortedGroups
	spec   SessionsSpec
	schema *arrow.Schema
	// Both have a sorted set for each group. An entry of rows is a time followed by the encoded row, and an entry of starts is only a time.
	rows, starts *sortedRows
	// ends has the last time of each group's first session. It is nil without a watermark.
	ends *timers
	// parts holds the state while it is divided by key for parallel steps, and is otherwise nil.
	parts *Partitioned

	// These fields collect the output until batch returns it.
	out        [][]byte
	outStarts  []arrow.Timestamp
	outLasts   []arrow.Timestamp
	outWeights []int64
	key        []byte
}

// NewSessions makes Sessions over input columns of schema.
func NewSessions(schema *arrow.Schema, spec SessionsSpec) (*Sessions, error) {
	shown := append(slices.Clone(spec.Columns), spec.Time)
	if spec.ShowsLast {
		shown = append(shown, spec.Time)
	}
	s := &Sessions{spec: spec, schema: pick(schema, shown)}
	ordered := arrow.NewSchema(append(schema.Fields(), arrow.Field{Name: "order", Type: arrow.BinaryTypes.Binary}), nil)
	rows := SortedInput{Schema: ordered, Keys: spec.Keys, Order: schema.NumFields(), Columns: spec.Columns}
	starts := SortedInput{Schema: schema}
	if err := s.init(rows, starts); err != nil {
		return nil, err
	}
	s.rows, s.starts = s.inputs[0], s.inputs[1]
	if spec.Watermark != nil {
		s.ends = s.store.addTimers(timers{ofGroup: s.firstEnd, followsWatermark: true})
	}
	return s, nil
}

// Schema is the output's columns.
func (s *Sessions) Schema() *arrow.Schema { return s.schema }

// Monotone implements processors.Monotone.
func (s *Sessions) Monotone(int) bool { return s.ends != nil }

// Step implements processors.Operator.
func (s *Sessions) Step(ctx context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	ordered := s.withOrder(in[0])
	defer ordered.Release()
	s.stage([]processors.Batch{ordered})
	emitter := newRangeEmitter(ctx, &s.rows.rows, func() (processors.Batch, error) { return s.batch(), nil })
	for slot, g := range s.touched {
		if s.spec.Watermark != nil {
			s.hold(g, s.rows.changes(slot))
		} else if err := s.update(g, s.rows.changes(slot), emitter); err != nil {
			return processors.Batch{}, err
		}
	}
	defer s.endTick(dropEmptyGroups)
	return s.batch(), nil
}

// withOrder returns b with one more column: each row's time, in bytes that sort as the times do.
func (s *Sessions) withOrder(b processors.Batch) processors.Batch {
	if b.Len() == 0 {
		return processors.Batch{}
	}
	orders := array.NewBinaryBuilder(memory.DefaultAllocator, arrow.BinaryTypes.Binary)
	defer orders.Release()
	for i := range b.Len() {
		s.key = AppendTime(s.key[:0], TimeAt(b.Rows.Column(s.spec.Time), i))
		orders.Append(s.key)
	}
	col := orders.NewArray()
	defer col.Release()
	return processors.Batch{Rows: array.NewRecord(s.rows.Schema, append(slices.Clone(b.Rows.Columns()), col), int64(b.Len())), Weights: b.Weights}
}

// timeAtOrAfter is the least time at or after t among a group's rows or starts, or Never.
func (s *Sessions) timeAtOrAfter(set *sortedRows, g uint32, t int64) int64 {
	var key [8]byte
	found := Never
	set.rows.AscendFrom(set.roots[g], AppendTime(key[:0], t), func(n uint32, _ int64) bool { found = s.timeAt(set, n); return false })
	return found
}

// timeBefore is the greatest time before t, or Before.
func (s *Sessions) timeBefore(set *sortedRows, g uint32, t int64) int64 {
	var key [8]byte
	found := Before
	set.rows.DescendBelow(set.roots[g], AppendTime(key[:0], t), func(n uint32, _ int64) bool { found = s.timeAt(set, n); return false })
	return found
}

func (s *Sessions) timeAt(set *sortedRows, n uint32) int64 {
	s.key = set.rows.AppendKey(s.key[:0], n)
	return timeOf(s.key)
}

// startOf returns the last start of a session at or before t.
func (s *Sessions) startOf(g uint32, t int64) int64 { return s.timeBefore(s.starts, g, t+1) }

// startChange is a time that has become the start of a session, or has ceased to be a start. oldStart is the start of the session to which that
// time belonged before.
type startChange struct{ at, oldStart int64 }

// apply changes a group's rows and session starts. It returns, in order, the times that have become a start or have ceased to be one. That
// can happen only to the time of a changed row and to the next time after it.
func (s *Sessions) apply(g uint32, changes []change) (moved []startChange) {
	s.rows.apply(g, changes)
	var times []int64
	for _, c := range changes {
		t := timeOf(c.entry)
		times = append(times, t)
		if next := s.timeAtOrAfter(s.rows, g, t+1); next != Never {
			times = append(times, next)
		}
	}
	slices.Sort(times)
	for _, t := range slices.Compact(times) {
		previous := s.timeBefore(s.rows, g, t)
		followsGap := previous == Before || uint64(t-previous) >= uint64(s.spec.Gap)
		starts := followsGap && s.timeAtOrAfter(s.rows, g, t) == t
		if was := s.startOf(g, t); starts != (was == t) {
			moved = append(moved, startChange{t, was})
		}
	}
	for _, b := range moved {
		start := change{entry: AppendTime(nil, b.at), weight: 1}
		if b.oldStart == b.at {
			start.weight = -1
		}
		s.starts.apply(g, []change{start})
	}
	return moved
}

// update applies a group's changes if there is no watermark. It emits the deleted rows, the rows whose session start changes, and the
// inserted rows.
func (s *Sessions) update(g uint32, changes []change, emitter *rangeEmitter) error {
	for _, c := range changes {
		if c.weight < 0 {
			s.put(c.entry, s.startOf(g, timeOf(c.entry)), c.weight)
		}
	}
	moved := s.apply(g, changes)
	for i, b := range moved {
		start, end := s.startOf(g, b.at), s.timeAtOrAfter(s.starts, g, b.at+1)
		if i+1 < len(moved) {
			end = min(end, moved[i+1].at)
		}
		err := emitter.ascend(s.rows.roots[g], AppendTime(nil, b.at), func(entry []byte, count int64) int {
			if timeOf(entry) >= end {
				return 0 // This ends the scan. Any other result is the size of the added output.
			}
			count = countUnchanged(entry, count, changes)
			s.put(entry, b.oldStart, -count)
			s.put(entry, start, count)
			return 2 * (len(entry) + rowOverheadBytes)
		})
		if err != nil {
			return err
		}
	}
	for _, c := range changes {
		if c.weight > 0 {
			s.put(c.entry, s.startOf(g, timeOf(c.entry)), c.weight)
		}
	}
	return nil
}

// hold stores a group's changes until Release, without the rows that are behind the watermark and before the first open session.
func (s *Sessions) hold(g uint32, changes []change) {
	open := min(s.spec.Watermark.Old, s.timeAtOrAfter(s.starts, g, Before))
	s.apply(g, slices.DeleteFunc(changes, func(c change) bool { return timeOf(c.entry) < open }))
}

// Release implements Waiting. It puts out and removes the sessions that have ended at the watermark.
func (s *Sessions) Release(_ context.Context, size int) (_ processors.Batch, more bool, _ error) {
	if s.ends == nil {
		return processors.Batch{}, false, nil
	}
	open := s.minOpenTime(s.spec.Watermark.New)
	groups, _, more := s.ends.earliestDue(open, size)
	for i := 0; i < len(groups) && size > 0; i++ {
		g := groups[i]
		s.touch(g)
		for end := s.firstEnd(g); end < open && size > 0; end = s.firstEnd(g) {
			size = s.closeFirstSession(g, end, size)
		}
	}
	defer s.endTick(dropEmptyGroups)
	return s.batch(), more || size <= 0, nil
}

// closeFirstSession puts out and removes about size bytes of a group's first session, whose last time is end. It returns what is left of size.
func (s *Sessions) closeFirstSession(g uint32, end int64, size int) int {
	var rows []change
	whole := true
	s.rows.rows.Ascend(s.rows.roots[g], func(n uint32, count int64) bool {
		entry := s.rows.entry(n)
		if timeOf(entry) > end {
			return false
		}
		whole = size > 0
		if whole {
			rows = append(rows, change{entry: entry, weight: -count})
			size -= len(entry) + rowOverheadBytes
		}
		return whole
	})
	start := s.timeAtOrAfter(s.starts, g, Before)
	for _, r := range rows {
		s.put(r.entry, start, -r.weight)
		if s.spec.ShowsLast {
			s.outLasts = append(s.outLasts, arrow.Timestamp(end))
		}
	}
	s.rows.apply(g, rows)
	if whole {
		s.starts.apply(g, []change{{entry: AppendTime(nil, start), weight: -1}})
	}
	return size
}

// firstEnd returns the last time of a group's first session, or Never.
func (s *Sessions) firstEnd(g uint32) int64 {
	first := s.timeAtOrAfter(s.starts, g, Before)
	if first == Never {
		return Never
	}
	return s.timeBefore(s.rows, g, s.timeAtOrAfter(s.starts, g, first+1))
}

func (s *Sessions) put(entry []byte, start, weight int64) {
	if weight != 0 {
		s.out = append(s.out, rowOf(entry))
		s.outStarts = append(s.outStarts, arrow.Timestamp(start))
		s.outWeights = append(s.outWeights, weight)
	}
}

func (s *Sessions) batch() processors.Batch {
	if len(s.out) == 0 {
		return processors.Batch{}
	}
	times := array.NewBuilder(memory.DefaultAllocator, s.schema.Field(len(s.spec.Columns)).Type).(*array.TimestampBuilder)
	defer times.Release()
	times.AppendValues(s.outStarts, nil)
	cols := append(s.rows.rowCodec.DecodeRows(s.out), times.NewArray())
	if s.spec.ShowsLast {
		times.AppendValues(s.outLasts, nil)
		cols = append(cols, times.NewArray())
	}
	b := processors.Batch{Rows: newRecord(s.schema, cols, len(s.out)), Weights: s.outWeights}
	s.out, s.outStarts, s.outLasts, s.outWeights = nil, nil, nil, nil
	return b
}

// minOpenTime returns the least time that the last row of a session must have for the session to be still open at a watermark.
func (s *Sessions) minOpenTime(watermark int64) int64 {
	return max(watermark, Before+s.spec.Gap) - s.spec.Gap + 1 // max keeps the subtraction from overflowing.
}

// Due reports whether a watermark may close a session.
func (s *Sessions) Due(watermark int64) bool {
	if s.parts != nil {
		return anyPartition(s.parts, func(part *Sessions) bool { return part.Due(watermark) })
	}
	return s.ends.hasDue(Before, s.minOpenTime(watermark))
}

// Attach implements Evictor.
func (s *Sessions) Attach(d Disk) {
	s.parts = nil
	s.sortedGroups.Attach(d)
}
