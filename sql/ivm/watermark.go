package ivm

import (
	"fmt"
	"slices"
	"time"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// maxEarly is how far an event's time may be ahead of its commit and still move the watermark. Without it one wrong clock would
// close all windows for years. A day covers local times in a column without a time zone.
const maxEarly = 24 * time.Hour

// closer keeps the watermark of a view with emit = 'on_window_close': the least, over the streams whose time its windows follow,
// of the newest event time less the stream's delay. The watermark moves between appends, so the way ticks are cut leaves no trace.
type closer struct {
	streams   []*eventStream
	watermark op.Watermark
	// late counts the rows that came behind the watermark.
	late int64
}

type eventStream struct {
	relation      delta.RelationID
	column        int
	delay, newest int64
	// rows is the tick's delta, of which those before seen have moved newest and those before given are in the graph.
	rows        delta.Delta
	seen, given int
}

// follow adds the stream of a timeline.
func (c *closer) follow(t *timeline) *op.Watermark {
	if c.stream(t.relation.ID) == nil {
		delay, _ := plan.Watermark(t.relation)
		c.streams = append(c.streams, &eventStream{relation: t.relation.ID, column: t.column, delay: delay.Microseconds(), newest: op.Before})
	}
	return &c.watermark
}

func (c *closer) stream(id delta.RelationID) *eventStream {
	if i := slices.IndexFunc(c.streams, func(s *eventStream) bool { return s.relation == id }); i >= 0 {
		return c.streams[i]
	}
	return nil
}

// reached is the watermark of the rows seen.
func (c *closer) reached() int64 {
	least := op.Never
	for _, s := range c.streams {
		least = min(least, max(s.newest, op.Before+s.delay)-s.delay)
	}
	return least
}

// see moves newest over times [from, to) of a column, and counts those behind a watermark.
func (s *eventStream) see(times arrow.Array, from, to int, committed time.Time, watermark int64) (late int64) {
	plausible := committed.Add(maxEarly).UnixMicro()
	for i := from; i < to; i++ {
		if t := op.TimeAt(times, i); t < watermark {
			late++
		} else if t <= plausible {
			s.newest = max(s.newest, t)
		}
	}
	return late
}

// fill finds the newest event times among the rows that are there.
func (c *closer) fill(now time.Time, read circuit.Source) error {
	for _, s := range c.streams {
		err := read(s.relation, []int{s.column}, func(b processors.Batch) error {
			s.see(b.Rows.Column(0), 0, b.Len(), now, op.Before)
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// step takes a tick in as few steps of the graph as give the result of one step for each append: a new step begins before an
// append that has late rows, if the watermark has moved.
func (c *closer) step(m Moment, inputs map[delta.RelationID]delta.Delta, step stepper) (processors.Batch, error) {
	appends := slices.Clip(m.Appends)
	for _, s := range c.streams {
		s.rows, s.seen, s.given = inputs[s.relation], 0, 0
		appends = append(appends, Append{s.relation, s.rows.Len(), m.Now})
	}
	var outs []processors.Batch
	watermark := c.watermark.New
	for _, a := range appends {
		s := c.stream(a.Relation)
		if s == nil || min(a.End, s.rows.Len()) <= s.seen {
			continue
		}
		late := s.see(s.rows.Rows.Column(s.column), s.seen, a.End, a.Time, watermark)
		if c.late += late; late > 0 && watermark > c.watermark.New {
			out, err := c.advance(watermark, inputs, step)
			if err != nil {
				return out, err
			}
			outs = append(outs, out)
		}
		if s.seen = a.End; !m.Partial {
			watermark = c.reached()
		}
	}
	if !m.Partial {
		watermark = c.reached()
	}
	out, err := c.advance(watermark, inputs, step)
	if err != nil {
		return out, err
	}
	return joined(append(outs, out)...)
}

// advance gives the graph the rows that were seen, and any other inputs, and then closes the windows up to a watermark.
func (c *closer) advance(watermark int64, inputs map[delta.RelationID]delta.Delta, step stepper) (processors.Batch, error) {
	defer clear(inputs)
	for _, s := range c.streams {
		if delete(inputs, s.relation); s.given < s.seen {
			rows := s.rows.Rows.NewSlice(int64(s.given), int64(s.seen))
			defer rows.Release()
			inputs[s.relation], s.given = delta.Delta{Relation: s.relation, Rows: rows}, s.seen
		}
	}
	c.watermark = op.Watermark{Old: c.watermark.New, New: watermark}
	return step(inputs)
}

// Watermark gives the watermark of a view with final rows in Unix microseconds, and how many rows came behind it. ok is false
// when the view has none yet.
func (p *Program) Watermark() (at, late int64, ok bool) {
	if c := p.time.closer; c != nil {
		return c.watermark.New, c.late, c.watermark.New != op.Before
	}
	return 0, 0, false
}

// closing gives the operator that puts out each group of an Aggregate once, when its window closes; nil when its groups are no
// windows of a watermark.
func (c *closer) closing(n *plan.Aggregate, a *op.Aggregate, zone *time.Location) (*op.Closing, error) {
	if overWholeSessions(n) { // the rows of a session come together, when it has closed
		w := &op.Window{Buckets: op.Buckets{Aggregate: a, Time: len(n.Groups) - 1}, Open: func(int64) int64 { return op.Never }}
		return &op.Closing{Windows: []*op.Window{w}, Watermark: &c.watermark, KeepLate: true}, nil
	}
	key, line := windowKey(n, func(_ int, t *timeline) bool { return t.watermarked() })
	if line == nil {
		return nil, nil
	}
	closing, seen := &op.Closing{Watermark: c.follow(line), KeepLate: n.Panes}, map[string]bool{}
	for stream := line.relation.ID; line != nil; {
		open, err := line.open(zone)
		if err != nil {
			return nil, err
		}
		closing.Windows, seen[line.windows()] = append(closing.Windows, &op.Window{Buckets: op.Buckets{Aggregate: a, Time: key}, Open: open}), true
		key, line = windowKey(n, func(_ int, t *timeline) bool { return t.relation.ID == stream && t.watermarked() && !seen[t.windows()] })
	}
	return closing, nil
}

// sessionsOf is the call of an operator that gives rows the start of their session; nil for other operators.
func sessionsOf(n plan.Node) *plan.WindowCall {
	if w, ok := n.(*plan.Window); ok && len(w.Calls) == 1 && w.Calls[0].Func == expr.SessionStart {
		return &w.Calls[0]
	}
	return nil
}

// closingTime is the event time of sessions that a watermark can close; nil when n makes no such sessions.
func closingTime(n plan.Node) *timeline {
	if call := sessionsOf(n); call != nil {
		if t := timelineOf(n.Inputs()[0], call.Args[0]); t != nil && t.watermarked() && expr.Children(t.least) == nil {
			return t
		}
	}
	return nil
}

// overWholeSessions reports whether each group of an Aggregate is a session that a watermark can close.
func overWholeSessions(n *plan.Aggregate) bool {
	if closingTime(n.Input) == nil || n.Sets != nil {
		return false
	}
	start := len(n.Input.Columns()) - 1
	return slices.EqualFunc(n.Groups, append(slices.Clip(sessionsOf(n.Input).PartitionBy), &expr.Column{Index: start, Typ: n.Input.Columns()[start].Type}), expr.Equal)
}

func (c *compiler) sessions(n *plan.Window, need map[int]bool) (*stream, error) {
	call, width := sessionsOf(n), len(n.Input.Columns())
	kept, _ := sidesOf(need, width)
	s, err := c.compile(n.Input, columnsOf(kept, plan.Exprs(n)...))
	if err != nil {
		return nil, err
	}
	s, keys, err := c.groupedBy(s, append(slices.Clip(call.PartitionBy), call.Args[0]))
	if err != nil {
		return nil, err
	}
	last := len(keys) - 1
	spec := op.SessionsSpec{Keys: keys[:last], Time: keys[last], Columns: s.places(sortedColumns(kept)), Gap: call.Args[1].(*expr.Const).Value.Int()}
	label := fmt.Sprintf("sessions by %v of $%d gap %v keep %v", spec.Keys, spec.Time, time.Duration(spec.Gap)*time.Microsecond, spec.Columns)
	if line := closingTime(n); line != nil && c.time.closer != nil {
		spec.Watermark, label = c.time.closer.follow(line), label+onClose
	}
	sessions, err := op.NewSessions(s.schema, spec)
	if err != nil {
		return nil, err
	}
	out := &stream{at: map[int]int{width: len(kept)}, schema: sessions.Schema(), key: s.key, appendOnly: spec.Watermark != nil}
	out.carry(s, sortedColumns(kept), 0)
	out.types, out.wire = append(out.types, call.Typ), c.graph.Add(sessions, label, s.wire)
	return out, nil
}

// onClose ends the label of an operator that waits for the watermark.
const onClose = ", on window close"
