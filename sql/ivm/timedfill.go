package ivm

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
)

// An ordinary fill (backfill) holds the watermark back until all stored rows are in, because none of them may be late. The operators behind
// the watermark then keep the whole history, most of it on disk. A fill by time gives the graph its streams piece by piece instead, and
// moves each watermark up to the earliest time among the rows that are still to come.

// FillsByTime reports whether the view needs far less state if it is filled at the Position of its definition. A fill that starts before the
// definition is in the log (Moment.Ahead) cannot move the watermarks.
func (p *Program) FillsByTime() bool { return p.timed.hasSequence && p.AppendOnly }

// canFillByTime reports whether the watermarks may move during the fill. They must follow from the stored rows alone.
func (t *timedCircuit) canFillByTime() bool {
	hasLocalWatermarks := t.finalWatermarks != nil && !t.finalWatermarks.isSharded && t.arrivals == nil
	closesAlone := t.program.AppendOnly && hasLocalWatermarks && t.ownsRow == nil
	if !closesAlone && !t.program.FillsByTime() {
		return false
	}
	isInherited := func(n circuit.Node) bool { return n.Inherited }
	return !t.moment.Ahead && !slices.ContainsFunc(t.Nodes(), isInherited)
}

// blockRows is the number of stored rows for which a fill by time remembers one earliest time.
const blockRows = 1024

// noteStored records in s.earliest the earliest time of each block of stored rows. times are those of the rows from the index first on.
func (s *eventStream) noteStored(times arrow.Array, first int) {
	for i := range times.Len() {
		if (first+i)/blockRows == len(s.earliest) {
			s.earliest = append(s.earliest, op.Never)
		}
		last := &s.earliest[len(s.earliest)-1]
		*last = min(*last, op.TimeAt(times, i))
	}
}

// storedRows reads one input piece by piece.
type storedRows struct {
	id      delta.RelationID
	streams []*eventStream
	columns []int
	next    func() (processors.Batch, bool)
	stop    func()
	// filter, unless it is nil, selects the rows that take returns.
	filter func(processors.Batch) processors.Batch
	// piece is the batch that next has last returned.
	piece processors.Batch
	// size is the number of rows in piece, and used is how many of them take has consumed.
	used, size int
	// rows is the number of stored rows in the input, and consumed is how many of them take has consumed.
	consumed, rows int
	err            error
}

// openStored reads the event times of an input, and prepares to read its rows with some further columns. The caller closes the result.
func (t *timedCircuit) openStored(id delta.RelationID, columns []int, read circuit.Source) (*storedRows, error) {
	in := &storedRows{id: id, columns: columns}
	for _, s := range t.streams() {
		if s.id != id {
			continue
		}
		in.streams = append(in.streams, s)
		in.columns = slices.Concat(in.columns, s.relation.Key, []int{s.column})
		in.rows = 0
		err := read(id, []int{s.column}, func(b processors.Batch) error {
			s.observeStored(b.Rows.Column(0), t.now)
			s.noteStored(b.Rows.Column(0), in.rows)
			in.rows += b.Len()
			return nil
		})
		if err != nil {
			return nil, err
		}
		for i := len(s.earliest) - 2; i >= 0; i-- { // Each block's time becomes the earliest from that block on.
			s.earliest[i] = min(s.earliest[i], s.earliest[i+1])
		}
	}
	for _, input := range t.program.Inputs {
		if input.Relation == id {
			in.columns = append(in.columns, input.Columns...)
		}
	}
	in.columns = slices.Compact(slices.Sorted(slices.Values(in.columns)))
	in.next, in.stop = iter.Pull(func(yield func(processors.Batch) bool) {
		in.err = read(id, in.columns, func(b processors.Batch) error {
			if !yield(b) {
				return errors.ErrUnsupported // the fill has failed, and nobody reads this error
			}
			return nil
		})
	})
	return in, nil
}

func (t *timedCircuit) streams() []*eventStream {
	if t.watermarks == nil {
		return nil
	}
	return t.watermarks.streams
}

func (in *storedRows) close() {
	in.stop()
	for _, s := range in.streams {
		s.earliest = nil
	}
}

// take returns the next rows, but none from the index end on. They are valid until the next call, and the caller releases them.
func (in *storedRows) take(end int) (processors.Batch, error) {
	for in.used == in.size {
		piece, ok := in.next()
		if !ok {
			return piece, cmp.Or(in.err, errFewerRows)
		}
		in.piece, in.used, in.size = piece, 0, piece.Len()
	}
	count := min(in.size-in.used, end-in.consumed)
	rows := in.piece.Slice(in.used, in.used+count)
	defer rows.Release()
	in.used, in.consumed = in.used+count, in.consumed+count
	wide := processors.Batch{Rows: in.widen(rows.Rows)}
	if in.filter == nil {
		return wide, nil
	}
	defer wide.Release()
	return in.filter(wide), nil
}

var errFewerRows error = errs.New(errs.Internal, "an input of the view has lost rows while it was read")

// watermark returns the value by which feedStored chooses the next input. An input without a watermark comes first.
func (in *storedRows) watermark() int64 {
	if len(in.streams) == 0 {
		return op.Before
	}
	return in.streams[0].watermark.New
}

// earliestLeft returns a time that none of the remaining rows precedes in one of the input's streams.
func (in *storedRows) earliestLeft(s *eventStream) int64 {
	if in.consumed == in.rows {
		return op.Never
	}
	return s.earliest[in.consumed/blockRows]
}

// widen puts the columns that were read at their places in the relation. The graph reads no other column, so the first array fills the gaps.
func (in *storedRows) widen(rec arrow.Record) arrow.Record {
	width := in.columns[len(in.columns)-1] + 1
	fields, arrays := slices.Repeat(rec.Schema().Fields()[:1], width), slices.Repeat(rec.Columns()[:1], width)
	for i, column := range in.columns {
		fields[column], arrays[column] = rec.Schema().Field(i), rec.Column(i)
	}
	return array.NewRecord(arrow.NewSchema(fields, nil), arrays, rec.NumRows())
}

// fillByTime gives a graph that has all its other inputs the stored rows of the inputs that have a watermark.
func (t *timedCircuit) fillByTime(ctx context.Context, at delta.Position, read circuit.Source, yield func(processors.Batch) error) error {
	c, inputs := t.watermarks, []*storedRows{}
	c.filling = true
	for i, s := range c.streams {
		if slices.ContainsFunc(c.streams[:i], func(earlier *eventStream) bool { return earlier.id == s.id }) {
			continue
		}
		in, err := t.openStored(s.id, nil, read)
		if err != nil {
			return err
		}
		defer in.close()
		inputs = append(inputs, in)
	}
	return t.feedStored(ctx, at, inputs, replayRange{
		endRow: func(in *storedRows) int { return in.rows },
		maxWatermark: func(s *eventStream) int64 {
			return max(s.watermarkFor(s.reachedAfterBackfill(c.initialProgress, t.now)), s.announced)
		},
	}, yield)
}

// replayRange is a range of the stored rows to feed to the graph. endRow returns the index at which the range ends in an input, and
// maxWatermark returns how far a stream's watermark may rise meanwhile.
type replayRange struct {
	endRow       func(*storedRows) int
	maxWatermark func(*eventStream) int64
}

// currentWatermark leaves a watermark where it is.
func currentWatermark(s *eventStream) int64 { return s.watermark.New }

// feedStored steps the graph with the stored rows up to the end of part, and raises the watermarks as far as the remaining rows allow. No
// watermark moves while a late row may remain, because several watermarks may decide whether that row is late.
func (t *timedCircuit) feedStored(ctx context.Context, at delta.Position, inputs []*storedRows, part replayRange, yield func(processors.Batch) error) error {
	isDone := func(in *storedRows) bool { return in.consumed >= part.endRow(in) }
	mayBeLate := func(in *storedRows) bool {
		return !isDone(in) && slices.ContainsFunc(in.streams, func(s *eventStream) bool { return in.earliestLeft(s) < s.watermark.New })
	}
	for left := slices.DeleteFunc(slices.Clone(inputs), isDone); len(left) > 0; left = slices.DeleteFunc(left, isDone) {
		// The input with the lowest watermark goes next. At equal watermarks, an input that has none goes first.
		in := slices.MinFunc(left, func(a, b *storedRows) int {
			return cmp.Or(cmp.Compare(a.watermark(), b.watermark()), cmp.Compare(min(len(a.streams), 1), min(len(b.streams), 1)))
		})
		rows, err := in.take(part.endRow(in))
		if err != nil {
			return err
		}
		waits := slices.ContainsFunc(left, mayBeLate)
		err = t.stepStored(ctx, at, in.id, rows, func(s *eventStream) int64 {
			if waits || s.id != in.id {
				return currentWatermark(s)
			}
			return min(part.maxWatermark(s), in.earliestLeft(s))
		}, yield)
		if err != nil {
			return err
		}
	}
	return nil
}

// stepStored steps the graph with stored rows of one input, which it releases, and raises the watermarks.
func (t *timedCircuit) stepStored(ctx context.Context, at delta.Position, id delta.RelationID, rows processors.Batch, watermark func(*eventStream) int64, yield func(processors.Batch) error) error {
	defer t.meter.Reset(t.meter.Taken())
	defer rows.Release()
	inputs := map[delta.RelationID]delta.Delta{id: {Relation: id, Rows: rows.Rows}}
	if c := t.watermarks; c != nil {
		for _, s := range c.streams {
			s.watermark = op.Watermark{Old: s.watermark.New, New: max(s.watermark.New, watermark(s))}
		}
		c.updateFrontiers()
		if i := slices.IndexFunc(c.streams, func(s *eventStream) bool { return s.id == id }); i >= 0 {
			defer c.addGraphInput(c.streams[i], rows, inputs)()
		}
	}
	out, err := t.stepGraph(t.withPieces(ctx, yield), inputs, at)
	if err != nil {
		return err
	}
	return t.yieldOutput(out, yield)
}

// yieldOutput ends a step within a fill: it fits the state into memory, and yields the step's output, which it releases.
func (t *timedCircuit) yieldOutput(out delta.Delta, yield func(processors.Batch) error) error {
	defer out.Release()
	if err := t.FitState(t.meter, t.history.memory()); err != nil || out.Len() == 0 {
		return err
	}
	return yield(batchOf(out))
}
