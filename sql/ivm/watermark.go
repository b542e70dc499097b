package ivm

import (
	"fmt"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// closer keeps the watermarks of a view with emit = 'on_window_close'. Windows close by the least over the streams whose time they
// follow. A watermark moves between appends, so the way ticks are cut leaves no trace.
type closer struct {
	streams []*eventStream
	// awaited are those that windows wait for.
	awaited   []*eventStream
	watermark op.Watermark
	// late counts the rows that came behind the watermark.
	late int64
	// filling says that the rows still count as older than the view.
	filling bool
	// waiting tell whether an operator has work at a time of the log, without any more rows.
	waiting []func(now int64) bool
	// holds are those of the joins that have been compiled.
	holds []hold
}

// hold says that a join may pair a row of the streams own with one of other that is up to lag later.
type hold struct {
	own   []delta.RelationID
	other *eventStream
	lag   int64
}

// add returns the stream of a timeline.
func (c *closer) add(t *timeline) *eventStream {
	if c.stream(t.relation.ID) == nil {
		c.streams = append(c.streams, newEventStream(t))
	}
	return c.stream(t.relation.ID)
}

// follow makes windows wait for the stream of a timeline, and for the partners that joins below may still find for its rows.
func (c *closer) follow(t *timeline) *op.Watermark {
	c.await(c.add(t), 0)
	lag := int64(0)
	for _, h := range c.holds { // in a chain of joins the lags add up
		if slices.Contains(h.own, t.relation.ID) {
			lag += h.lag
			c.await(h.other, lag)
		}
	}
	return &c.watermark
}

func (c *closer) await(s *eventStream, lag int64) {
	if s.lag = max(s.lag, lag); !s.closes {
		s.closes, c.awaited = true, append(c.awaited, s)
	}
}

// wakes notes an operator that a watermark may give work.
func (c *closer) wakes(due func(watermark int64) bool) {
	c.waiting = append(c.waiting, func(now int64) bool { return due(c.watermarkAt(now)) })
}

func (c *closer) stream(id delta.RelationID) *eventStream {
	if i := slices.IndexFunc(c.streams, func(s *eventStream) bool { return s.id == id }); i >= 0 {
		return c.streams[i]
	}
	return nil
}

// least is the view's watermark, given how far each stream has come.
func (c *closer) least(reached func(*eventStream) int64) int64 {
	least := op.Never
	for _, s := range c.streams {
		if s.closes || len(c.awaited) == 0 {
			least = min(least, max(s.behind(reached(s)), op.Before+s.lag)-s.lag)
		}
	}
	return least
}

func (c *closer) current() int64 { return c.least(func(s *eventStream) int64 { return s.reached }) }

// watermarkAt is the view's watermark at a time of the log, if no more rows arrive.
func (c *closer) watermarkAt(now int64) int64 {
	return c.least(func(s *eventStream) int64 { return s.reachedAt(now) })
}

// due reports whether a tick without rows would give up waiting for a partition, or close something.
func (c *closer) due(now int64) bool {
	return slices.ContainsFunc(c.streams, func(s *eventStream) bool { return s.partitionsAt(now) > s.reached }) ||
		slices.ContainsFunc(c.streams, func(s *eventStream) bool { return s.reachedAt(now) > s.reached }) &&
			slices.ContainsFunc(c.waiting, func(has func(int64) bool) bool { return has(now) })
}

// fill finds the newest event times among the rows that are there.
func (c *closer) fill(now time.Time, read circuit.Source) error {
	c.filling = true
	for _, s := range c.streams {
		err := read(s.id, []int{s.column}, func(b processors.Batch) error {
			s.seeOld(b.Rows.Column(0), now.UnixMicro())
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// step takes a tick in as few steps of the graph as give the result of one step for each append: a new step begins before an
// append that has late rows, if a watermark has moved.
func (c *closer) step(m Moment, inputs map[delta.RelationID]delta.Delta, step stepper) (processors.Batch, error) {
	now, appends := m.Now.UnixMicro(), slices.Clip(m.Appends)
	for _, s := range c.streams {
		s.follow(m.Catalog, now)
		s.rows, s.seen, s.given = inputs[s.id], 0, 0
		if c.filling && s.rows.Len() > 0 {
			s.seeOld(s.rows.Rows.Column(s.column), now)
			s.seen = s.rows.Len()
		}
		appends = append(appends, Append{Relation: s.id, Partition: Everywhere, End: s.rows.Len(), Time: m.Now, More: true})
	}
	var outs []processors.Batch
	for _, a := range appends {
		if s := c.stream(a.Relation); s != nil && min(a.End, s.rows.Len()) > s.seen {
			if c.see(s, a) > 0 && c.moved() {
				out, err := c.advance(inputs, step)
				if err != nil {
					return out, err
				}
				outs = append(outs, out)
			}
			s.seen = a.End
		}
		if !a.More && !c.filling && (!m.Replicated || c.staged()) {
			c.commit(a.Time.UnixMicro())
		}
	}
	if !m.Partial && !m.Ahead && (!m.local() || c.filling || c.staged()) {
		for _, s := range c.streams {
			if c.filling {
				s.begin(now)
			}
		}
		c.filling = false
		c.commit(now)
	}
	out, err := c.advance(inputs, step)
	if err != nil {
		return out, err
	}
	return joined(append(outs, out)...)
}

// see reads a part of an append at its time, and counts its late rows.
func (c *closer) see(s *eventStream, a Append) (late int64) {
	for _, each := range c.streams {
		each.advance(a.Time.UnixMicro())
	}
	watermark := c.current()
	if s.joins {
		watermark = s.behind(s.reached)
	}
	late = s.see(a, watermark)
	c.late += late
	return late
}

// staged reports whether the append that is being read has rows that may move a watermark. In a replicated database only those and
// shared cuts let time pass: windows close at the end of a tick, and every member must end one there.
func (c *closer) staged() bool {
	return slices.ContainsFunc(c.streams, func(s *eventStream) bool { return len(s.staged) > 0 })
}

func (c *closer) commit(now int64) {
	for _, s := range c.streams {
		s.commit(now)
	}
}

// moved reports whether a watermark is ahead of the one that the graph has.
func (c *closer) moved() bool {
	return slices.ContainsFunc(c.streams, func(s *eventStream) bool { return s.behind(s.reached) > s.watermark.New })
}

// advance gives the graph the rows that were seen, and any other inputs, and then the watermarks.
func (c *closer) advance(inputs map[delta.RelationID]delta.Delta, step stepper) (processors.Batch, error) {
	defer clear(inputs)
	for _, s := range c.streams {
		if delete(inputs, s.id); s.given < s.seen {
			rows := s.rows.Rows.NewSlice(int64(s.given), int64(s.seen))
			defer rows.Release()
			inputs[s.id], s.given = delta.Delta{Relation: s.id, Rows: rows}, s.seen
		}
		s.watermark = op.Watermark{Old: s.watermark.New, New: s.behind(s.reached)}
	}
	c.watermark = op.Watermark{Old: c.watermark.New, New: max(c.watermark.New, c.current())}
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
	if spec.Watermark != nil {
		c.time.closer.wakes(sessions.Due)
	}
	out := &stream{at: map[int]int{width: len(kept)}, schema: sessions.Schema(), key: s.key, appendOnly: spec.Watermark != nil}
	out.carry(s, sortedColumns(kept), 0)
	out.types, out.wire = append(out.types, call.Typ), c.graph.Add(sessions, label, s.wire)
	return out, nil
}

// onClose ends the label of an operator that waits for the watermark.
const onClose = ", on window close"
