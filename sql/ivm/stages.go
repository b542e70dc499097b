package ivm

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
)

// A view that only adds rows passes the watermarks of its event-time columns to the views that read it. They travel with the tick's deltas,
// as the rows of a relation that is in no catalog. Each of those rows describes a run of the view's new rows: how many there are, and the
// watermark of each event-time column when they arrived. The last run is empty, and has the watermarks at the end of the step.
//
// The emitting view records the runs with noteRun. Its caller fetches them with TakeRuns and makes deltas of them with TakeFirst, and the reading
// view decodes those with viewAppends. Outside a tick's deltas, a reader gets an input view's watermark from StartAt, before its backfill, or from
// inputViewWatermark. A frontier is a watermark inside a view's plan, and each column that the view exports has one.

// Each of these bits turns a relation's id into the id of a pseudo-relation. That has the relation's watermarks (watermarksOf), its late rows
// (lateOf), or the rows that shards have computed for it (Arrived). The ids of real relations are smaller than all of these bits.
const (
	watermarksBit = 1 << 30
	lateBit       = 1 << 29
	arrivedBit    = 1 << 28
)

// watermarksOf returns the id of the pseudo-relation that carries a view's watermarks to its readers.
func watermarksOf(view delta.RelationID) delta.RelationID { return view | watermarksBit }

// lateOf returns the id of the pseudo-relation that has the rows which arrive behind the watermark of a relation.
func lateOf(stream delta.RelationID) delta.RelationID { return stream | lateBit }

// Running returns the Program of a view that is running and up to date; nil for any other relation.
type Running func(delta.RelationID) *Program

// export makes the view pass on the watermarks of its event-time columns.
func (c *watermarkTracker) export(times *eventTimes, columns []int) error {
	for _, column := range columns {
		g, err := c.trackFrontier(times.frontierAt(times.columns[column]))
		if err != nil {
			return err
		}
		c.exported = append(c.exported, exportedTime{column, g})
	}
	return nil
}

type exportedTime struct {
	column   int
	frontier *frontierValue
}

// noteRun appends an element to the view's Runs, which tells the views that read it which watermarks apply to its next rows. The parameter rows
// is the number of those rows, and at selects the old or the new value of each watermark.
func (c *watermarkTracker) noteRun(rows int, at func(op.Watermark) int64) {
	if len(c.exported) == 0 {
		return
	}
	run := row.Row{row.NewInt(int64(rows))}
	for _, e := range c.exported {
		run = append(run, row.NewInt(int64(e.column)), row.NewInt(at(e.frontier.Watermark)))
	}
	c.runs = append(c.runs, run)
}

// Runs tells the readers of a view which watermarks applied to its new rows. Each element describes consecutive rows that share their
// watermarks. Its first value is the count of those rows, and the rest are pairs of a column index and that column's watermark.
type Runs []row.Row

// TakeRuns returns and clears the watermarks for the rows of the last step (see Runs). They also cover the rows that the step has passed on early,
// in pieces. The result is nil for a view without an event-time column.
func (p *Program) TakeRuns() (runs Runs) {
	if c := p.timed.watermarks; c != nil {
		runs, c.runs = c.runs, nil
	}
	return runs
}

// TakeFirst removes from r the watermarks for the view's next rows, and returns them as the delta that accompanies those rows. The parameter rows
// is their number. An element of r that covers further rows too is divided. If all is set, TakeFirst removes every element.
func (r *Runs) TakeFirst(view delta.RelationID, rows int64, all bool) delta.Delta {
	countOf := func(run row.Row) int64 { return run[0].Int() }
	// The first n elements are removed whole, and rows becomes the number of rows that they leave uncovered.
	n := 0
	for ; n < len(*r) && (all || countOf((*r)[n]) <= rows); n++ {
		rows -= countOf((*r)[n])
	}
	cut := (*r)[:n:n]
	*r = (*r)[n:]
	if len(*r) > 0 && rows > 0 {
		divided := (*r)[0]
		cut = append(cut, append(row.Row{row.NewInt(rows)}, divided[1:]...))
		divided[0] = row.NewInt(countOf(divided) - rows)
	}
	if len(cut) == 0 {
		return delta.Delta{}
	}
	return runsDelta(view, cut)
}

// ResumedWatermarks returns the delta that passes the view's watermarks to its readers (see Runs) after Resume and Fill. rows is the number of
// rows that Fill has yielded. The delta advances the watermarks only after those rows, so it does not make them late.
func (p *Program) ResumedWatermarks(rows int) delta.Delta {
	if c := p.timed.watermarks; c != nil {
		c.runs = nil
		c.noteRun(rows, func(op.Watermark) int64 { return op.Before })
		c.noteRun(0, func(w op.Watermark) int64 { return w.New })
	}
	runs := p.TakeRuns()
	return runs.TakeFirst(p.graph.View(), 0, true)
}

func runsDelta(view delta.RelationID, runs []row.Row) delta.Delta {
	b := row.NewBuilder(nil, &row.Schema{Columns: slices.Repeat([]row.Column{{Type: row.T(row.Int8)}}, len(runs[0]))})
	defer b.Release()
	for _, run := range runs {
		b.AppendRow(run)
	}
	return delta.Delta{Relation: watermarksOf(view), Rows: b.NewRecord()}
}

// viewAppends converts the Runs of an input view into Appends, each with the watermarks under which its rows arrived.
func viewAppends(m *Moment, view delta.RelationID, runs delta.Delta) (appends []Append) {
	value := func(run, field int) int64 { return runs.Rows.Column(field).(*array.Int64).Value(run) }
	end := 0
	for run := range runs.Len() {
		end += int(value(run, 0))
		a := Append{Relation: view, End: end, Time: m.Now, More: true, watermarks: map[int]int64{}}
		for field := 1; field < int(runs.Rows.NumCols()); field += 2 {
			a.watermarks[int(value(run, field))] = value(run, field+1)
		}
		appends = append(appends, a)
	}
	return appends
}

// predictReached returns the event time that an input will have reached at the log's time now, if no more rows arrive.
func (s *eventStream) predictReached(now int64, running Running) int64 {
	if !s.isView {
		return s.reachedAt(now)
	}
	return max(s.reachedAt(now), s.inputViewWatermark(running, func(c *watermarkTracker) []int64 { return c.predictFrontiers(now, running) }))
}

// findView returns the watermarkTracker of the input s, which is itself a view. It returns nil if that view is not running.
func (s *eventStream) findView(running Running) *watermarkTracker {
	if running != nil {
		if p := running(s.id); p != nil {
			return p.timed.watermarks
		}
	}
	return nil
}

// inputViewWatermark is for an input s that is itself a view. It returns that view's watermark for the column s.column, or op.Before if the view
// is not running or has none. measure must return a value for each element of that view's watermarkTracker.frontiers.
func (s *eventStream) inputViewWatermark(running Running, measure func(*watermarkTracker) []int64) int64 {
	if view := s.findView(running); view != nil {
		for _, e := range view.exported {
			if e.column == s.column {
				return measure(view)[e.frontier.index]
			}
		}
	}
	return op.Before
}

// Exported returns the watermark of each event-time column after the last step. It is nil if the view has no event time.
func (p *Program) Exported() map[int]int64 {
	c := p.timed.watermarks
	if c == nil || len(c.exported) == 0 {
		return nil
	}
	values := c.computeFrontiers(func(in *eventStream) int64 { return in.watermark.New })
	byColumn := map[int]int64{}
	for _, e := range c.exported {
		byColumn[e.column] = values[e.frontier.index]
	}
	return byColumn
}

// StartAt gives a view the starting points of its watermarks, and is called before Fill. streams has the progress of the streams. The function
// exported returns the result of Program.Exported for an input view. If it has no watermark for an input view, this view gets that watermark
// with the input's next step.
func (p *Program) StartAt(streams Streams, exported func(delta.RelationID) map[int]int64) {
	if p.timed.watermarks == nil {
		return
	}
	p.timed.watermarks.initialProgress = streams
	for _, s := range p.timed.watermarks.streams {
		if !s.isView {
			continue
		}
		s.announced = op.Before
		if watermark, ok := exported(s.id)[s.column]; ok {
			s.announced = watermark
		}
	}
}
