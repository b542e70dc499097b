package ivm

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/views/catalog"
)

// watermarkTracker keeps the watermarks of a view that is final (emit = 'on_window_close'), passes event times on to its readers, or reads late rows.
// It has an eventStream for each event-time column of the inputs, and computes from them the frontiers, which are the watermarks by which
// operators close their windows.
//
// For each tick, step reads the appends in the log's order. observeAppend counts an append's late rows, commit moves the streams' times, and stepGraph
// steps the graph with the rows seen so far and the new watermarks. A watermark moves only between appends, and each late row meets the exact
// watermark of its append, so the result does not depend on how the log is divided into ticks.
type watermarkTracker struct {
	zone *time.Location
	// view is the view's id.
	view delta.RelationID
	// isSharded says that the view reads sharded streams, whose watermarks move only by an Announcement (shards.go).
	isSharded bool
	// initialProgress is the progress of the streams at the end of the fill.
	initialProgress Streams
	// now is the time of the last tick.
	now int64
	// streams has an entry for each event-time column of an input that the view follows.
	streams []*eventStream
	// awaited are the streams that windows wait for.
	awaited []*eventStream
	// watermark is the least watermark of the awaited streams, or of all streams if none is awaited.
	watermark op.Watermark
	// lateRows counts the rows that came behind the watermark.
	lateRows int64
	// filling is set until the backfill ends. Rows count as older than the view meanwhile, so none is late.
	filling bool

	// keepsProgress is set if the view records its failing events (timedCircuit.correctable).
	// recordsLatePoints is set if such a view is final. It then also records late points: the watermarks at which late rows arrived
	// (progress.go).
	keepsProgress, recordsLatePoints bool
	// The view's late points have the numbers in [firstLatePoint, nextLatePoint).
	firstLatePoint, nextLatePoint int64
	// unsavedLatePoints has the encoded late points that Program.TakeProgress has not returned yet.
	unsavedLatePoints map[uint16][]byte
	// replayEnd is nil except while stored events are replayed (replay.go). It returns a watermark that the stream is certain to have
	// reached at the end of the replay.
	replayEnd func(*eventStream) int64
	waits     []watermarkWait // when each operator emits its rows

	// frontiers are in an order in which each follows those that it is computed from.
	frontiers        []*frontierValue
	valuesByFrontier map[*frontier]*frontierValue
	// exported are the view's event-time columns, whose watermarks it passes on to its readers.
	exported []exportedTime
	// runs has those watermarks for the rows of the last step: see Runs.
	runs   []row.Row
	output gatheredOutput
	// dropsLate says that late rows are removed before they reach the graph. It is set in a final view that reads a view and another input.
	// The log does not order the rows of those inputs relative to each other, so a late row could meet a different watermark of the other
	// input in a replay, and give a different result.
	dropsLate bool
	// hasSeveralRelations says that a view with catalog.StreamSemantics follows more than one relation. sources are then the streams behind them.
	hasSeveralRelations bool
	sources             []*eventStream
	running             Running

	// legacyDueChecks and joinLags are only for the views of earlier releases (legacyfinal.go). Each check reports whether an operator
	// has work at a time of the log, without any more rows.
	legacyDueChecks []func(now int64) bool
	joinLags        []joinLag
}

func newWatermarkTracker(zone *time.Location) *watermarkTracker {
	return &watermarkTracker{zone: zone, watermark: op.Watermark{Old: op.Before, New: op.Before}, valuesByFrontier: map[*frontier]*frontierValue{}}
}

// addStream returns the eventStream of an event-time column, and creates it if necessary.
func (c *watermarkTracker) addStream(rel *catalog.Relation, column int) *eventStream {
	i := slices.IndexFunc(c.streams, func(s *eventStream) bool { return s.id == rel.ID && s.column == column })
	if i < 0 {
		i, c.streams = len(c.streams), append(c.streams, newEventStream(rel, column))
		s := c.streams[i]
		s.isSharded = c.isSharded && !s.isView
	}
	return c.streams[i]
}

// complete is called after the last addStream, in a view with catalog.StreamSemantics.
func (c *watermarkTracker) complete(final bool) {
	readsView := false
	for _, s := range c.streams {
		s.usesOwnWatermark, s.owner = true, c
		readsView = readsView || s.isView
		c.hasSeveralRelations = c.hasSeveralRelations || s.id != c.streams[0].id
	}
	c.dropsLate = final && readsView && c.hasSeveralRelations
}

// await makes the view's windows wait until s is lag past them.
func (c *watermarkTracker) await(s *eventStream, lag int64) {
	s.lag = max(s.lag, lag)
	if !s.isAwaited {
		s.isAwaited, c.awaited = true, append(c.awaited, s)
	}
}

// follows reports whether the view follows a watermark of a relation.
func (c *watermarkTracker) follows(id delta.RelationID) bool {
	return slices.ContainsFunc(c.streams, func(s *eventStream) bool { return s.id == id })
}

// inputs returns what the tracker reads beside the inputs of the graph.
func (c *watermarkTracker) inputs() (ids []delta.RelationID) {
	for _, s := range c.streams {
		ids = append(ids, s.id, watermarksOf(s.id))
	}
	return ids
}

// minWatermark is the view's watermark, given how far each stream has come.
func (c *watermarkTracker) minWatermark(reached func(*eventStream) int64) int64 {
	least := op.Never
	for _, s := range c.streams {
		if s.isAwaited || len(c.awaited) == 0 {
			least = min(least, subSaturating(s.inMicros(s.watermarkFor(reached(s))), s.lag))
		}
	}
	return least
}

func (c *watermarkTracker) currentWatermark() int64 {
	return c.minWatermark(func(s *eventStream) int64 { return s.reached })
}

// isDue reports whether a tick without rows would give up waiting for a partition, or close something.
func (c *watermarkTracker) isDue(now int64, running Running) bool {
	partitionTimesOut := func(s *eventStream) bool { return s.minPartitionTime(now) > s.reached }
	if slices.ContainsFunc(c.streams, partitionTimesOut) {
		return true
	}
	wouldAdvance := func(s *eventStream) bool { return s.predictReached(now, running) > s.reached }
	if !slices.ContainsFunc(c.streams, wouldAdvance) {
		return false
	}
	hasLegacyWork := slices.ContainsFunc(c.legacyDueChecks, func(isDue func(int64) bool) bool { return isDue(now) })
	return hasLegacyWork || c.isAnyFrontierDue(now, running)
}

// fill begins a backfill: it reads each stream's stored rows to find its newest event time.
func (c *watermarkTracker) fill(now time.Time, read circuit.Source) error {
	c.filling = true
	for _, s := range c.streams {
		if s.isView {
			continue
		}
		err := read(s.id, []int{s.column}, func(b processors.Batch) error {
			s.observeStored(b.Rows.Column(0), now.UnixMicro())
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// step processes a tick. The result is that of one step of the graph for each append, but it uses as few steps as possible: a new step begins
// only before an append that has late rows, and only if a watermark has moved.
func (c *watermarkTracker) step(m Moment, inputs map[delta.RelationID]delta.Delta, step stepper) (processors.Batch, error) {
	c.runs = nil
	appends := c.beginTick(&m, inputs)
	if m.EndsOutage && !c.filling {
		c.now = max(c.now, m.Previous.UnixMicro())
		c.discountOutage(m.Now.UnixMicro())
	}
	c.now = m.Now.UnixMicro()
	for _, a := range appends {
		hasLate := c.observeAppend(a) > 0
		if hasLate && c.hasWatermarkMoved() {
			out, err := c.stepGraph(inputs, step)
			if err != nil {
				return processors.Batch{}, err
			}
			if err := c.output.add(out); err != nil {
				return processors.Batch{}, err
			}
		}
		if hasLate {
			c.noteLate(a.Relation)
		}
		for _, s := range c.streams {
			s.markObserved(a)
		}
		if !a.More && !c.filling && (!m.Replicated || c.hasPendingProgress()) {
			c.commit(a.Time.UnixMicro())
		}
	}
	isCompleteTick := !m.Partial && !m.Ahead
	mayAdvanceTime := !m.isLocalTick() || c.filling || c.hasPendingProgress()
	if isCompleteTick && mayAdvanceTime {
		now := m.Now.UnixMicro()
		for _, s := range c.streams {
			if c.filling {
				s.initProgress(c.initialProgress, now)
			}
		}
		c.filling = false
		c.commit(now)
	}
	c.applyInferredTimes()
	c.applyAnnouncements(&m)
	out, err := c.stepGraph(inputs, step)
	if err != nil {
		return out, err
	}
	c.noteRun(0, func(w op.Watermark) int64 { return w.New })
	return c.output.finish(out)
}

// beginTick gives each stream its rows of a tick, and returns the appends that divide them.
func (c *watermarkTracker) beginTick(m *Moment, inputs map[delta.RelationID]delta.Delta) []Append {
	now, appends := m.Now.UnixMicro(), slices.Clip(m.Appends)
	if m.Ahead {
		m.Running = nil
	}
	c.findSources(m.Running)
	if m.Catalog != nil { // The moment of a fill has neither Catalog nor Streams.
		c.initialProgress = m.Streams
	}
	for _, s := range c.streams {
		s.recent = append(s.recent[:0], s.overall)
		s.updateRules(m.Catalog, now, c.filling)
		if !m.AwaitsCorrection {
			s.earliestFailure = op.Never
		}
		s.rows, s.rowsObserved, s.rowsFed = inputs[s.id], 0, 0
		if c.filling && s.rows.Len() > 0 {
			s.observeStored(s.rows.Rows.Column(s.column), now)
			s.rowsObserved = s.rows.Len()
		}
		if s.isView {
			appends = append(appends, viewAppends(m, s.id, inputs[watermarksOf(s.id)])...)
		} else if part := partAppends(s.id, m.Now, inputs); part != nil { // A transaction's rows precede the event of its commit.
			appends = append(part, appends...)
		}
		// A last Append takes any rows that the others leave out.
		appends = append(appends, Append{Relation: s.id, Partition: AllPartitions, End: s.rows.Len(), Time: m.Now, More: true})
		delete(inputs, watermarksOf(s.id))
	}
	return appends
}

// observeAppend reads a part of an append at its time, and counts its late rows.
func (c *watermarkTracker) observeAppend(a Append) (late int64) {
	for _, s := range c.streams {
		if s.id != a.Relation {
			continue
		}
		if a.Txn != 0 && !c.filling && !s.rules.isLegacy() {
			s.noteTxn(a)
		}
		if watermark, ok := a.watermarks[s.column]; ok {
			s.announced = max(s.announced, watermark)
			if !c.filling {
				s.reached = max(s.reached, s.announced)
			}
		}
		if min(a.End, s.rows.Len()) <= s.rowsObserved {
			continue
		}
		for _, each := range c.streams {
			if !s.isView { // The rows of an input view have no commit time of their own.
				each.advance(a.Time.UnixMicro())
			}
		}
		s.reached = max(s.reached, s.inferredTimeAt(a.Time.UnixMicro()))
		watermark, given := c.currentWatermark(), c.watermark.New
		if s.usesOwnWatermark {
			watermark, given = s.watermarkFor(s.reached), s.watermark.New
		}
		if !s.rules.isLegacy() || c.keepsProgress { // the graph's watermark is ahead after the stream's delay has been raised
			watermark = max(watermark, given)
		}
		late = max(late, s.observeAppend(a, watermark))
	}
	c.lateRows += late
	return late
}

// hasPendingProgress reports whether the append that is being read has rows, or ends a transaction, that may move a watermark. In a cluster, time
// passes only at such appends and at the Positions where all members end a tick, because windows close at the end of a tick and every
// member must end one at the same place.
func (c *watermarkTracker) hasPendingProgress() bool {
	return slices.ContainsFunc(c.streams, func(s *eventStream) bool { return len(s.pendingTimes) > 0 || s.endsTxn() })
}

func (c *watermarkTracker) commit(now int64) {
	for _, s := range c.streams {
		s.commit(now)
	}
}

// hasWatermarkMoved reports whether a watermark is ahead of the one that the graph has.
func (c *watermarkTracker) hasWatermarkMoved() bool {
	return slices.ContainsFunc(c.streams, func(s *eventStream) bool { return s.watermarkFor(s.reached) > s.watermark.New })
}

// stepGraph steps the graph with the rows that have been seen since the last step, any other inputs, and the new watermarks.
func (c *watermarkTracker) stepGraph(inputs map[delta.RelationID]delta.Delta, step stepper) (processors.Batch, error) {
	defer clear(inputs) // A later step of the same tick must not get the other inputs again.
	for _, s := range c.streams {
		s.watermark = op.Watermark{Old: s.watermark.New, New: max(s.watermark.New, s.floor, s.watermarkFor(s.reached))}
	}
	for _, s := range c.streams {
		delete(inputs, s.id)
		if s.rowsFed == s.rowsObserved {
			continue
		}
		rows := processors.Batch{Rows: s.rows.Rows}.Slice(s.rowsFed, s.rowsObserved)
		defer rows.Release()
		s.rowsFed = s.rowsObserved
		defer c.addGraphInput(s, rows, inputs)()
	}
	c.watermark = op.Watermark{Old: c.watermark.New, New: max(c.watermark.New, c.currentWatermark())}
	c.updateFrontiers()
	out, err := step(inputs)
	if err != nil || len(c.exported) == 0 {
		return out, err
	}
	rows, err := op.CountAppended(out)
	if err != nil {
		out.Release()
		return processors.Batch{}, err
	}
	c.noteRun(c.output.takeEarly()+rows, func(w op.Watermark) int64 { return w.Old })
	return out, nil
}

// addGraphInput adds rows of a stream to the inputs of the graph. The caller calls release after the step.
func (c *watermarkTracker) addGraphInput(s *eventStream, rows processors.Batch, inputs map[delta.RelationID]delta.Delta) (release func()) {
	var behind, onTime processors.Batch
	inputs[s.id] = delta.Delta{Relation: s.id, Rows: rows.Rows}
	if s.readsLate {
		behind = op.Where(rows, func(i int) bool { return c.isLate(s.id, rows, i) })
		inputs[lateOf(s.id)] = delta.Delta{Relation: lateOf(s.id), Rows: behind.Rows}
	}
	if c.dropsLate {
		onTime = op.Where(rows, func(i int) bool { return !c.isLate(s.id, rows, i) })
		inputs[s.id] = delta.Delta{Relation: s.id, Rows: onTime.Rows}
	}
	return func() {
		behind.Release()
		onTime.Release()
	}
}

// isLate reports whether row i of a relation's rows in a step is behind the watermark of one of its event times.
func (c *watermarkTracker) isLate(id delta.RelationID, rows processors.Batch, i int) bool {
	return slices.ContainsFunc(c.streams, func(s *eventStream) bool {
		return s.id == id && op.TimeAt(rows.Rows.Column(s.column), i) < s.watermark.Old
	})
}

// Watermark returns the watermark of a final view in Unix microseconds, and the number of late rows. ok is false if the view has no watermark
// yet.
func (p *Program) Watermark() (at, late int64, ok bool) {
	if c := p.timed.finalWatermarks; c != nil {
		return c.watermark.New, c.lateRows, c.watermark.New != op.Before
	}
	return 0, 0, false
}

// InputWatermarks returns the watermark of each event time that a view with final rows follows, and nil for any other view.
func (p *Program) InputWatermarks() (watermarks []int64) {
	if c := p.timed.finalWatermarks; c != nil {
		for _, s := range c.streams {
			watermarks = append(watermarks, s.watermark.New)
		}
	}
	return watermarks
}

// PinWatermarks makes Fill end at the InputWatermarks of another Program of the same definition, whatever the stored rows suggest.
// The view must not be stepped afterwards.
func (p *Program) PinWatermarks(watermarks []int64) {
	if c := p.timed.finalWatermarks; c != nil && len(c.streams) == len(watermarks) {
		for i, s := range c.streams {
			s.pinned = &watermarks[i]
		}
	}
}
