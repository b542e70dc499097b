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

// An ordinary backfill (fill) holds the watermark back until all stored rows are in, because none of them may be late. The operators that wait
// for the watermark then keep all those rows, most of them on disk. This file implements the fill by time, which avoids that. It feeds the
// streams to the operators batch by batch, and with each batch raises the watermark to the earliest event time among the remaining rows.
//
// canFillByTime decides whether a fill works this way, and fillByTime runs it with three helpers. openStored reads the event times of an input,
// and returns a reader for its rows. feedStored interleaves the inputs, and stepStored passes one batch to the operators. A view that replays
// its input after losing its state (resume.go, replay.go) uses the same helpers.

// FillsByTime reports whether the view needs far less state if its watermarks move during its backfill, because it holds rows in an op.Sequence
// until the watermark has passed them. The caller should then run the backfill at the Position of the view's definition, and not earlier in the
// background (Moment.Ahead), where watermarks cannot move. This is only advice to the caller. canFillByTime decides for each actual backfill.
func (p *Program) FillsByTime() bool { return p.timed.hasSequence && p.AppendOnly }

// ClosesSessionsByTime is the same advice for a view of session windows, whose backfill would otherwise hold every stored row until its end.
func (p *Program) ClosesSessionsByTime() bool { return p.timed.holdsSessions && p.timed.closesAlone() }

// closesAlone reports whether the view is append-only, has emit = 'on_window_close', and has watermarks that follow from the stored rows alone.
func (t *timedCircuit) closesAlone() bool {
	// The watermarks of sharded streams depend on the other shards too. A view that merges the results of shards (t.arrivals) gets its
	// watermarks from those shards.
	hasLocalWatermarks := t.finalWatermarks != nil && !t.finalWatermarks.isSharded && t.arrivals == nil
	// Step applies the filter of a split shard (t.ownsRow) to the windows that close after an ordinary backfill, whereas stepStored applies none.
	return t.program.AppendOnly && hasLocalWatermarks && t.ownsRow == nil
}

// canFillByTime reports whether the backfill that is about to start may move the watermarks while it reads the stored rows. Two kinds of views
// qualify: those for which Program.FillsByTime or closesAlone is true.
func (t *timedCircuit) canFillByTime() bool {
	if !t.closesAlone() && !t.program.FillsByTime() {
		return false
	}
	// Two cases rule out both kinds of views. State that was copied from a replaced view (Inherited) already includes the stored rows, which
	// this backfill would add to it again. And before the view's definition is in the log (Ahead), more rows may come that must not be late.
	isInherited := func(n circuit.Node) bool { return n.Inherited }
	return !t.moment.Ahead && !slices.ContainsFunc(t.Nodes(), isInherited)
}

// blockRows is the number of consecutive stored rows for which a backfill in time order remembers a single earliest event time.
const blockRows = 1024

// noteStored records in s.earliest the earliest event time of each block of blockRows stored rows. times has the event times of consecutive
// rows, and first is the index of the first of them among all stored rows.
func (s *eventStream) noteStored(times arrow.Array, first int) {
	for i := range times.Len() {
		if (first+i)/blockRows == len(s.earliest) {
			s.earliest = append(s.earliest, op.Never)
		}
		last := &s.earliest[len(s.earliest)-1]
		*last = min(*last, op.TimeAt(times, i))
	}
}

// storedRows reads the stored rows of one input batch by batch, so that the caller can alternate between inputs. streams has an entry for each
// event-time column of the input that the view follows. columns lists the columns that are read, and next and stop come from iter.Pull.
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

// openStored reads all event times of an input once, to find its newest time and the earliest time of each block of rows. It returns a reader
// for the input's rows, which reads the columns that the view needs and also the given columns. The caller closes the reader.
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
				return errors.ErrUnsupported // This only ends the read after in.stop, so any error will do.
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

// take returns the next batch of rows, which stops before the row with the index end. The batch is valid until the next call, and the caller
// releases it.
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

// earliestLeft returns a lower bound for the event times of the rows that have not been read yet, in the column that s tracks.
func (in *storedRows) earliestLeft(s *eventStream) int64 {
	if in.consumed == in.rows {
		return op.Never
	}
	return s.earliest[in.consumed/blockRows]
}

// widen returns a record in which each column of rec is at its index in the relation. The operators never read the columns in between, so the
// first column of rec serves as a placeholder for them.
func (in *storedRows) widen(rec arrow.Record) arrow.Record {
	width := in.columns[len(in.columns)-1] + 1
	fields, arrays := slices.Repeat(rec.Schema().Fields()[:1], width), slices.Repeat(rec.Columns()[:1], width)
	for i, column := range in.columns {
		fields[column], arrays[column] = rec.Schema().Field(i), rec.Column(i)
	}
	return array.NewRecord(arrow.NewSchema(fields, nil), arrays, rec.NumRows())
}

// fillByTime feeds the operators the stored rows of the inputs that have a watermark, and raises the watermarks as it goes. The caller has
// already loaded all other inputs.
func (t *timedCircuit) fillByTime(ctx context.Context, at delta.Position, read circuit.Source, yield func(processors.Batch) error) error {
	c, inputs := t.watermarks, []*storedRows{}
	c.filling = true
	for i, s := range c.streams {
		// A relation with several event-time columns has several entries in c.streams, and is opened only once.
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
			// A watermark must not pass the value that it would have after an ordinary backfill, or later rows could become late. For a stream, that
			// value follows from its partitions' progress. For an input view, it is the watermark that this view has reported (s.announced).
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

// currentWatermark returns the watermark that s has now. Passed to stepStored, it keeps the watermarks from moving.
func currentWatermark(s *eventStream) int64 { return s.watermark.New }

// feedStored steps the operators with the stored rows of inputs, up to part.endRow. With each batch it raises that input's watermark as far as
// it can without making a remaining row late. No watermark moves while a remaining row may already be late, because the watermarks of several
// inputs may decide whether that row is late.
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

// stepStored steps the operators with one batch of stored rows of the input id, releases the batch, and yields the output. In the same step, it
// raises the watermark of each stream to the result of the function watermark.
func (t *timedCircuit) stepStored(ctx context.Context, at delta.Position, id delta.RelationID, rows processors.Batch, watermark func(*eventStream) int64, yield func(processors.Batch) error) error {
	// A backfill takes many steps under one meter, so the working memory that this step charges is given back when it ends.
	defer t.meter.Reset(t.meter.Taken())
	defer rows.Release()
	inputs := map[delta.RelationID]delta.Delta{id: {Relation: id, Rows: rows.Rows}}
	if c := t.watermarks; c != nil {
		for _, s := range c.streams {
			s.watermark = op.Watermark{Old: s.watermark.New, New: max(s.watermark.New, watermark(s))}
		}
		c.updateFrontiers()
		if i := slices.IndexFunc(c.streams, func(s *eventStream) bool { return s.id == id }); i >= 0 {
			// addGraphInput runs now, and separates the late rows if the view needs that. Only the function that it returns is deferred, which
			// releases those batches after the step.
			defer c.addGraphInput(c.streams[i], rows, inputs)()
		}
	}
	out, err := t.stepGraph(t.withPieces(ctx, yield), inputs, at)
	if err != nil {
		return err
	}
	return t.yieldOutput(out, yield)
}

// yieldOutput ends a step within a backfill. It evicts the operators' state to disk if that does not fit into memory, and then yields and
// releases the step's output.
func (t *timedCircuit) yieldOutput(out delta.Delta, yield func(processors.Batch) error) error {
	defer out.Release()
	if err := t.FitState(t.meter, t.history.memory()); err != nil || out.Len() == 0 {
		return err
	}
	return yield(batchOf(out))
}
