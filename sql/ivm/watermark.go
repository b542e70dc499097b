package ivm

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// watermarkTracker keeps the watermarks of a view that has emit = 'on_window_close', passes event times on to its readers, or reads late rows.
// It has an eventStream for each event-time column of the inputs, and computes from them the frontiers, which are the watermarks by which
// operators close their windows.
//
// The watermark of an eventStream s is computed in three steps:
//
//  1. s.reached is the event time to which the input has advanced. The rows of a stream raise it, and so do the timeouts of its partitions. An
//     input view raises it by reporting a watermark (s.announced). An input without any rows infers it from other streams (inferredTimeAt).
//  2. s.watermarkFor subtracts the stream's delay from that time.
//  3. stepGraph gives the result to the operators, as s.watermark. Old is the value before their latest step, and New the value after it.
//
// Definitions of earlier releases keep their rules. A view from before catalog.StreamSemantics has one combined watermark for all its inputs.
// A stream from before the later catalog.WatermarkSemantics has legacy rules for its timeouts (isLegacy).
//
// For each tick, the method step reads the appends in the log's order. observeAppend counts an append's late rows, and commit advances the
// streams' event times. stepGraph steps the operators with the rows seen so far and the new watermarks. A watermark moves only between appends,
// and each late row is compared with the exact watermark at its append, so the result does not depend on how the log is divided into ticks.
type watermarkTracker struct {
	settings expr.Settings
	// view is the view's id.
	view delta.RelationID
	// isSharded says that the view reads sharded streams, whose watermarks move only by an Announcement (shards.go).
	isSharded bool
	// initialProgress has the event times of the streams' partitions, from which the view's watermarks start when its backfill ends.
	initialProgress Streams
	// now is the time of the last tick.
	now int64
	// streams has an entry for each event-time column of an input that the view follows.
	streams []*eventStream
	// awaited are the streams that windows wait for.
	awaited []*eventStream
	// watermark is the view's combined watermark. It is the least watermark of the streams in the field awaited, or of all streams if that is empty.
	watermark op.Watermark
	// lateRows counts the rows that came behind the watermark.
	lateRows int64
	// filling is set until the backfill ends. Rows count as older than the view meanwhile, so none is late.
	filling bool

	// waits says when each operator emits its rows.
	waits []watermarkWait
	latePointLog
	exportedWatermarks

	// frontiers has the watermarks that are derived from those of the inputs. Each comes after the elements from which it is computed.
	frontiers        []*frontierValue
	valuesByFrontier map[*frontier]*frontierValue
	// output collects the rows of a tick in which the operators take several steps.
	output gatheredOutput
	// dropsLate says that late rows are removed before they reach the operators. It is set in a view with emit = 'on_window_close' that reads
	// another view and a further input. The log does not order the rows of those inputs relative to each other. In a replay, a late row could
	// therefore arrive under a different watermark of the other input, and give a different result.
	dropsLate bool
	// hasSeveralRelations says that the view follows the watermarks of more than one relation. It is never set in a view from before
	// catalog.StreamSemantics. If it is set, sources has the streams from which those watermarks are computed, directly or through views.
	hasSeveralRelations bool
	sources             []*eventStream
	// running finds the Programs of the views between those streams and this view.
	running Running

	// legacyDueChecks and joinLags are only for the views of earlier releases (legacyfinal.go). Each check reports whether an operator
	// would have work in a tick without rows whose commit time is now.
	legacyDueChecks []func(now int64) bool
	joinLags        []joinLag
}

// latePointLog records where late rows arrived, so that a view which is computed again finds the same rows late.
type latePointLog struct {
	// keepsProgress is set if the view records the events on which its query fails (timedCircuit.correctable). recordsLatePoints is set if such a
	// view has emit = 'on_window_close'. It then also records where late rows arrived and under which watermarks, for a replay (progress.go).
	keepsProgress, recordsLatePoints bool
	// The view's records of where late rows arrived (latePoint) have the numbers in [firstLatePoint, nextLatePoint).
	firstLatePoint, nextLatePoint int64
	// unsavedLatePoints has the encoded latePoint records that were made since the last call of Program.TakeProgress.
	unsavedLatePoints map[uint16][]byte
	// replayEnd is nil except while stored events are replayed (replay.go). It returns a watermark that the stream is certain to have
	// reached at the end of the replay.
	replayEnd func(*eventStream) int64
}

// exportedWatermarks has what a view tells the views that read it about its watermarks.
type exportedWatermarks struct {
	// exported are the view's event-time columns, whose watermarks it passes on to its readers.
	exported []exportedTime
	// runs divides the view's new rows of the last tick into runs. A run is consecutive rows that were emitted under the same watermarks,
	// and its element has their count and those watermarks.
	runs []row.Row
}

func newWatermarkTracker(settings expr.Settings) *watermarkTracker {
	return &watermarkTracker{settings: settings, watermark: op.Watermark{Old: op.Before, New: op.Before}, valuesByFrontier: map[*frontier]*frontierValue{}}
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

// complete sets the fields that depend on the whole list of streams, so it must follow the last addStream. final says that the view has
// emit = 'on_window_close'. It is not called for a view from before catalog.StreamSemantics.
func (c *watermarkTracker) complete(final bool) {
	readsView := false
	for _, s := range c.streams {
		s.usesOwnWatermark, s.owner = true, c
		readsView = readsView || s.isView
		c.hasSeveralRelations = c.hasSeveralRelations || s.id != c.streams[0].id
	}
	c.dropsLate = final && readsView && c.hasSeveralRelations
}

// await makes each of the view's windows stay open until the watermark of s is lag microseconds past the window.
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

// inputs returns the ids of the deltas that the tracker reads: the rows of each relation that it follows, and the delta that accompanies them
// (watermarksOf).
func (c *watermarkTracker) inputs() (ids []delta.RelationID) {
	for _, s := range c.streams {
		ids = append(ids, s.id, watermarksOf(s.id))
	}
	return ids
}

// minWatermark returns the view's combined watermark in microseconds. The function reached supplies the event time that each stream has reached.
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

// isDue reports whether a tick without rows at the log's time now would have an effect. It would if the timeout of a partition runs out and
// lets a watermark advance, or if an operator would have work, such as closing a window.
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

// step processes a tick. Its result is as if the operators took one step for each append, but it combines appends into as few steps as possible.
// A new step begins only before an append that has late rows, and only if a watermark has moved.
func (c *watermarkTracker) step(m Moment, inputs map[delta.RelationID]delta.Delta, step stepper) (processors.Batch, error) {
	c.runs = nil
	appends := c.beginTick(&m, inputs)
	if m.EndsOutage && !c.filling {
		c.now = max(c.now, m.Previous.UnixMicro())
		c.discountOutage(m.Now.UnixMicro())
	}
	c.now = m.Now.UnixMicro()
	for _, a := range appends {
		// The rows before a late append are stepped first, so that the operators meet its rows under the watermark that makes them late.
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
		// The event times advance at the end of each atomic write. In a cluster (Replicated), only a write that concerns these streams counts.
		if !a.More && !c.filling && (!m.Replicated || c.hasPendingProgress()) {
			c.commit(a.Time.UnixMicro())
		}
	}
	// At the end of the tick, the streams advance to its time, and a backfill ends. That waits if more of a large append follows (Partial), or
	// if the view's definition is not yet in the log (Ahead). In a cluster, time alone passes only in a tick that all members end together.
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
	// A last element of Runs, without rows, tells the views that read this one the watermarks at the end of the tick.
	c.noteRun(0, func(w op.Watermark) int64 { return w.New })
	return c.output.finish(out)
}

// beginTick hands each eventStream its rows of the tick. It returns Appends that cover all those rows, in the order in which they are to be read.
func (c *watermarkTracker) beginTick(m *Moment, inputs map[delta.RelationID]delta.Delta) []Append {
	now, appends := m.Now.UnixMicro(), slices.Clip(m.Appends)
	if m.Ahead {
		m.Running = nil
	}
	c.findSources(m.Running)
	if m.Catalog != nil { // The Moment of a backfill has neither Catalog nor Streams, and must not clear the progress that StartAt has set.
		c.initialProgress = m.Streams
	}
	for _, s := range c.streams {
		s.recent = append(s.recent[:0], s.overall) // The record of the stream's progress during this tick begins with its present progress.
		s.updateRules(m.Catalog, now, c.filling)
		// An event on which the query has failed keeps its window open, so that a corrected query can still count it. That ends when the view
		// stops waiting for such a query.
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
		} else if part := partAppends(s.id, m.Now, inputs); part != nil {
			// The rows of a part of a large append go first, because a transaction's rows must precede its commit.
			appends = append(part, appends...)
		}
		// A last Append takes any rows that the others leave out.
		appends = append(appends, Append{Relation: s.id, Partition: AllPartitions, End: s.rows.Len(), Time: m.Now, More: true})
		delete(inputs, watermarksOf(s.id))
	}
	return appends
}

// observeAppend reads the rows that a describes, and returns the number of those that are late at a.Time.
func (c *watermarkTracker) observeAppend(a Append) (late int64) {
	for _, s := range c.streams {
		if s.id != a.Relation {
			continue
		}
		if a.Txn != 0 && !c.filling && !s.rules.isLegacy() {
			s.noteTxn(a)
		}
		// An append of an input view has the watermarks that this view has reported for its rows.
		if watermark, ok := a.watermarks[s.column]; ok {
			s.announced = max(s.announced, watermark)
			if !c.filling {
				s.reached = max(s.reached, s.announced)
			}
		}
		if min(a.End, s.rows.Len()) <= s.rowsObserved {
			continue
		}
		// Time passes up to this append, so that its rows are compared with the watermark at its commit.
		for _, each := range c.streams {
			if !s.isView { // The rows of an input view have no commit time of their own.
				each.advance(a.Time.UnixMicro())
			}
		}
		s.reached = max(s.reached, s.inferredTimeAt(a.Time.UnixMicro()))
		// A row is compared with the watermark of its own stream. Only a view from before catalog.StreamSemantics may use the combined one.
		watermark, given := c.currentWatermark(), c.watermark.New
		if s.usesOwnWatermark {
			watermark, given = s.watermarkFor(s.reached), s.watermark.New
		}
		// After the stream's delay has been raised, the watermark that the operators already have is ahead of the computed one.
		if !s.rules.isLegacy() || c.keepsProgress {
			watermark = max(watermark, given)
		}
		late = max(late, s.observeAppend(a, watermark))
	}
	c.lateRows += late
	return late
}

// hasPendingProgress reports whether the append that is being read may move a watermark, because it has rows or ends a transaction. In a cluster,
// time passes only at such appends and at the Positions where all members end a tick. Otherwise the members, which divide the log into ticks
// differently, would close windows at different points.
func (c *watermarkTracker) hasPendingProgress() bool {
	return slices.ContainsFunc(c.streams, func(s *eventStream) bool { return len(s.pendingTimes) > 0 || s.endsTxn() })
}

// commit advances the streams to the event times of the append that has just been read, and lets the log's time pass until now.
func (c *watermarkTracker) commit(now int64) {
	for _, s := range c.streams {
		s.commit(now)
	}
}

// hasWatermarkMoved reports whether a stream's watermark has advanced since the operators' last step.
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
		// addGraphInput runs now. Only the function that it returns is deferred, which releases its batches after the step.
		defer c.addGraphInput(s, rows, inputs)()
	}
	c.watermark = op.Watermark{Old: c.watermark.New, New: max(c.watermark.New, c.currentWatermark())}
	c.updateFrontiers()
	out, err := step(inputs)
	if err != nil || len(c.exported) == 0 {
		return out, err
	}
	// The views that read this one are told how many rows this step has emitted under the old watermarks. takeEarly counts the rows that a
	// large step has already passed on before it returned.
	rows, err := op.CountAppended(out)
	if err != nil {
		out.Release()
		return processors.Batch{}, err
	}
	c.noteRun(c.output.takeEarly()+rows, func(w op.Watermark) int64 { return w.Old })
	return out, nil
}

// addGraphInput enters rows of the stream s into inputs, the deltas for the operators' next step. It also enters the late rows as a separate delta
// if the query reads late_rows(), and leaves them out of the stream's delta if c.dropsLate is set. The caller calls release after the step.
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

// InputWatermarks returns the watermark of each event-time column of the view's inputs. It returns nil unless the view has emit = 'on_window_close'.
func (p *Program) InputWatermarks() (watermarks []int64) {
	if c := p.timed.finalWatermarks; c != nil {
		for _, s := range c.streams {
			watermarks = append(watermarks, s.watermark.New)
		}
	}
	return watermarks
}

// TimedInputs returns the relation of each of the InputWatermarks.
func (p *Program) TimedInputs() (ids []delta.RelationID) {
	if c := p.timed.finalWatermarks; c != nil {
		for _, s := range c.streams {
			ids = append(ids, s.id)
		}
	}
	return ids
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
