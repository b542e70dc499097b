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
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
)

// An ordinary fill holds the watermark back until all stored rows are in, because none of them may be late. The operators behind the
// watermark then keep the whole history, most of it on disk. A fill by time gives the graph its streams piece by piece instead, and moves each watermark
// up to the earliest time among the rows that are still to come.

// FillsByTime reports whether the view keeps far fewer rows if it is filled at the Position of its definition, and not ahead of it.
func (p *Program) FillsByTime() bool { return p.time.sequenced && p.AppendOnly }

// canFillByTime reports whether the watermarks may move during the fill. They must follow from the stored rows alone.
func (t *timed) canFillByTime() bool {
	closesAlone := t.program.AppendOnly && t.closer != nil && !t.closer.shared && t.arrivals == nil && t.own == nil
	isInherited := func(n circuit.Node) bool { return n.Inherited }
	return (closesAlone || t.program.FillsByTime()) && !t.moment.Ahead && !slices.ContainsFunc(t.Nodes(), isInherited)
}

// blockRows is the number of stored rows for which a fill by time remembers one earliest time.
const blockRows = 1024

// noteStored takes the next stored times of a stream.
func (s *eventStream) noteStored(times arrow.Array, first int) {
	for i := range times.Len() {
		if (first+i)/blockRows == len(s.earliest) {
			s.earliest = append(s.earliest, op.Never)
		}
		last := &s.earliest[len(s.earliest)-1]
		*last = min(*last, op.TimeAt(times, i))
	}
}

// storedWatermark returns the highest watermark behind which none of the stored rows from an index on falls.
func (s *eventStream) storedWatermark(next, all int) int64 {
	watermark := max(s.behind(s.reachedByOld()), s.announced)
	if next < all {
		watermark = min(watermark, s.earliest[next/blockRows])
	}
	return watermark
}

// storedRows reads one input piece by piece.
type storedRows struct {
	streams     []*eventStream
	columns     []int
	next        func() (processors.Batch, bool)
	given, rows int
	err         error
}

// openStored reads the event times of an input, and prepares to read its rows. The caller calls stop.
func (t *timed) openStored(id delta.RelationID, read circuit.Source) (in *storedRows, stop func(), err error) {
	in = &storedRows{}
	for _, s := range t.watermarks.streams {
		if s.id != id {
			continue
		}
		in.streams, in.columns, in.rows = append(in.streams, s), slices.Concat(in.columns, s.relation.Key, []int{s.column}), 0
		err := read(id, s.oldColumns(), func(b processors.Batch) error {
			s.noteStored(s.seeStored(b.Rows, t.now), in.rows)
			in.rows += b.Len()
			return nil
		})
		if err != nil {
			return nil, nil, err
		}
		for i := len(s.earliest) - 2; i >= 0; i-- {
			s.earliest[i] = min(s.earliest[i], s.earliest[i+1])
		}
	}
	for _, input := range t.program.Inputs {
		if input.Relation == id {
			in.columns = append(in.columns, input.Columns...)
		}
	}
	in.columns = slices.Compact(slices.Sorted(slices.Values(in.columns)))
	in.next, stop = iter.Pull(func(yield func(processors.Batch) bool) {
		in.err = read(id, in.columns, func(b processors.Batch) error {
			if !yield(b) {
				return errors.ErrUnsupported // the fill has failed, and nobody reads this error
			}
			return nil
		})
	})
	return in, stop, nil
}

// widen puts the columns that were read at their places in the relation. The graph reads no other column.
func (in *storedRows) widen(rec arrow.Record) arrow.Record {
	width := in.columns[len(in.columns)-1] + 1
	fields, arrays := slices.Repeat(rec.Schema().Fields()[:1], width), slices.Repeat(rec.Columns()[:1], width)
	for i, column := range in.columns {
		fields[column], arrays[column] = rec.Schema().Field(i), rec.Column(i)
	}
	return array.NewRecord(arrow.NewSchema(fields, nil), arrays, rec.NumRows())
}

// fillByTime gives a graph that has all its other inputs the stored rows of the inputs that have a watermark.
func (t *timed) fillByTime(ctx context.Context, at delta.Position, read circuit.Source, yield func(processors.Batch) error) error {
	c, inputs := t.watermarks, []*storedRows{}
	c.filling = true
	for i, s := range c.streams {
		defer func() { s.earliest = nil }()
		if slices.ContainsFunc(c.streams[:i], func(earlier *eventStream) bool { return earlier.id == s.id }) {
			continue
		}
		in, stop, err := t.openStored(s.id, read)
		if err != nil {
			return err
		}
		defer stop()
		inputs = append(inputs, in)
	}
	for len(inputs) > 0 {
		in := slices.MinFunc(inputs, func(a, b *storedRows) int { return cmp.Compare(a.streams[0].watermark.New, b.streams[0].watermark.New) })
		piece, ok := in.next()
		if !ok {
			if inputs = slices.DeleteFunc(inputs, func(other *storedRows) bool { return other == in }); in.err != nil {
				return in.err
			}
		} else if err := t.stepStored(ctx, at, in, piece, yield); err != nil {
			return err
		}
	}
	return nil
}

// stepStored steps the graph with one piece of stored rows.
func (t *timed) stepStored(ctx context.Context, at delta.Position, in *storedRows, piece processors.Batch, yield func(processors.Batch) error) error {
	defer t.meter.Reset(t.meter.Taken())
	in.given += piece.Len()
	for _, s := range t.watermarks.streams {
		if s.watermark.Old = s.watermark.New; slices.Contains(in.streams, s) {
			s.watermark.New = s.storedWatermark(in.given, in.rows)
		}
	}
	t.watermarks.moveGauges()
	rows := delta.Delta{Relation: in.streams[0].id, Rows: in.widen(piece.Rows)}
	defer rows.Release()
	out, err := t.Circuit.Step(ctx, map[delta.RelationID]delta.Delta{rows.Relation: rows}, at)
	if err != nil {
		return err
	}
	defer out.Release()
	if err := t.FitState(t.meter, t.history.memory()); err != nil || out.Len() == 0 {
		return err
	}
	return yield(batchOf(out))
}
