package ivm

import (
	"context"
	"fmt"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// An append-only view may fail on an event, as in a division by zero. The event cannot be updated, so the view waits for the user to
// correct its query, unless it skips failing rows or is one shard's part of a larger view (see Moment.AwaitsCorrection). The corrected query
// replays the stored events (resume.go), and this file records what it needs in order to compute the missing rows.
//
// The failing event holds the view's watermark back (holdAt), which keeps the event's window open in this view and in the views that read it.
// Where rows do not wait for that watermark, the view records the ids of the events that have produced no rows yet. If only the view's last
// expressions fail, on a computed row (a result) such as a closed window, the view records that result's id, since nothing else depends on it.
//
// stepGraph intercepts each fault, which is an operator's report of a failing row. It identifies the event with findFailed if the operators keep
// no state for events, and with noteFault otherwise. Both count ids with noteFailed. noteEvents runs at compile time, and decides among these cases.

// EventID is a hash that identifies an input event, or a computed row, on which a view's query has failed. Equal rows of a view have the same
// id. Failures that no corrected query can repair are counted under the zero EventID.
type EventID [16]byte

// idColumns returns the columns that identify an event of a relation. These are its partition and offset if the relation has them, and
// otherwise its first width columns.
func idColumns(rel *catalog.Relation, width int) []int {
	partition, offset := rel.SystemColumn(catalog.SystemPartition), rel.SystemColumn(catalog.SystemOffset)
	if partition < 0 || offset < 0 {
		return indexes(width)
	}
	return []int{partition, offset}
}

// idOf returns the EventID of row i. It ignores NULLs, so that an event keeps its id when a column is added to the relation.
func idOf(rel *catalog.Relation, rows arrow.Record, i int) EventID {
	text := fmt.Append(nil, rel.ID)
	for _, column := range idColumns(rel, int(rows.NumCols())) {
		if values := rows.Column(column); values.IsValid(i) {
			text = fmt.Appendf(text, " %d %q", column, values.ValueStr(i))
		}
	}
	return xxh3.Hash128(text).Bytes()
}

// idOfResult returns the EventID of row i of a computed result, such as a closed window, to which the view's output expressions are yet to be
// applied. A corrected query gets the same id if it computes the same values at that point.
func idOfResult(rows arrow.Record, i int) EventID {
	var text []byte
	for column, values := range rows.Columns() {
		text = fmt.Appendf(text, " %q %v %q", rows.ColumnName(column), values.IsValid(i), values.ValueStr(i))
	}
	return xxh3.Hash128(text).Bytes()
}

func (t *timedCircuit) noteFailed(id EventID, count int64) {
	if t.failed == nil {
		t.failed = map[EventID]int64{}
	}
	t.failed[id] += count
}

// stepGraph takes one step of the view's operators. If the view waits for a corrected query after an error, stepGraph also records the events
// on which the operators fail.
func (t *timedCircuit) stepGraph(ctx context.Context, inputs map[delta.RelationID]delta.Delta, to delta.Position) (delta.Delta, error) {
	if !t.moment.AwaitsCorrection || !t.correctable {
		return t.Circuit.Step(ctx, inputs, to)
	}
	sink, failed := processors.FaultSinkOf(ctx), false
	if sink == nil {
		return t.Circuit.Step(ctx, inputs, to)
	}
	out, err := t.Circuit.Step(processors.WithFaults(ctx, func(f processors.Fault) error {
		switch {
		// A weight that is not positive retracts an earlier fault, and is only passed on.
		case f.Weight <= 0:
		case t.isRowByRow: // findFailed identifies the events after the step.
			failed = true
		// The window of such an event has been emitted, so the event is late and its error is ignored.
		case t.isTumblingAggregate && f.Input.Relation != 0 && t.finalWatermarks.hasClosed(f.Input):
			return nil
		default:
			t.noteFault(f)
		}
		return sink(f)
	}), inputs, to)
	for i := 0; failed && err == nil && i < len(t.eventInputs); i++ {
		err = t.findFailed(ctx, t.eventInputs[i], batchOf(inputs[t.eventInputs[i].ID]))
	}
	return out, err
}

// noteFault records what a corrected query needs in order to compute the row on which the query has failed. It is for views whose operators
// keep state for events. Other views use findFailed.
func (t *timedCircuit) noteFault(f processors.Fault) {
	in := f.Input
	if in.Relation == 0 && in.Rows != nil { // The failing row is a computed result, and not an event of an input.
		t.noteFailed(idOfResult(in.Rows, in.Index), f.Weight)
		return
	}
	held := t.finalWatermarks.holdAt(in)
	switch {
	// No id is needed if the event's result is still to be emitted, because the corrected query replays the event first. That is so if all events
	// wait for the watermark, which is now held. It is also so in a tumbling window, because stepGraph has ignored the events of closed windows.
	case held && t.delaysAllEvents, t.isTumblingAggregate && in.Relation != 0:
	// Outside a replay (replayEnd is nil), the id is recorded. That needs a single scan, because a second one might have produced rows from the event.
	case held && t.scanCounts[in.Relation] == 1 && t.finalWatermarks.replayEnd == nil:
		i := slices.IndexFunc(t.eventInputs, func(rel *catalog.Relation) bool { return rel.ID == in.Relation })
		t.noteFailed(idOf(t.eventInputs[i], in.Rows, in.Index), 1)
	// A corrected query cannot repair any other failure, so it is counted under the zero id.
	default:
		t.noteFailed(EventID{}, 1)
	}
}

// hasClosed reports whether the window of an event has been emitted already. It is for views in which each event belongs to one window
// (timedCircuit.isTumblingAggregate).
func (c *watermarkTracker) hasClosed(event processors.InputRow) bool {
	s := c.streams[0]
	time, watermark := op.TimeAt(event.Rows.Column(s.column), event.Index), s.watermark.Old
	// During a replay, the windows that count as emitted are those that are closed at its end.
	if c.replayEnd != nil {
		watermark = c.replayEnd(s)
	}
	return time < watermark && !c.awaitsTime(time, func(*eventStream) int64 { return watermark })
}

// IgnoresClosedEvents reports whether the view ignores an error on a late event whose window it has already emitted.
func (p *Program) IgnoresClosedEvents() bool {
	return p.timed.isTumblingAggregate && p.timed.correctable
}

// findFailed finds and records the failing events among rows, by bisection. It steps the operators again with the same rows, so it is only
// for views whose operators keep no state for events (timedCircuit.isRowByRow).
func (t *timedCircuit) findFailed(ctx context.Context, rel *catalog.Relation, rows processors.Batch) error {
	if rows.Len() == 0 {
		return nil
	}
	fails, emits, err := t.probeEvents(ctx, rel.ID, rows)
	switch {
	case err != nil || !fails:
		return err
	case rows.Len() > 1:
		first, second := rows.Slice(0, rows.Len()/2), rows.Slice(rows.Len()/2, rows.Len())
		defer first.Release()
		defer second.Release()
		if err := t.findFailed(ctx, rel, first); err != nil {
			return err
		}
		return t.findFailed(ctx, rel, second)
	case emits: // The event has also produced rows, which computing it again would duplicate, so it cannot be repaired.
		t.noteFailed(EventID{}, 1)
	default:
		t.noteFailed(idOf(rel, rows.Rows, 0), 1)
		t.watermarks.holdAt(processors.InputRow{Relation: rel.ID, Rows: rows.Rows})
	}
	return nil
}

// probeEvents steps the operators with some events and discards the output. It reports whether the query fails on any of the events, and
// whether they produce any row.
func (t *timedCircuit) probeEvents(ctx context.Context, id delta.RelationID, rows processors.Batch) (fails, emits bool, _ error) {
	defer t.meter.Reset(t.meter.Taken())
	ctx = processors.WithFaults(ctx, func(processors.Fault) error {
		fails = true
		return nil
	})
	ctx = t.withPieces(ctx, func(processors.Batch) error {
		emits = true
		return nil
	})
	out, err := t.Circuit.Step(ctx, map[delta.RelationID]delta.Delta{id: {Relation: id, Rows: rows.Rows}}, t.Position())
	defer out.Release()
	return fails, emits || out.Len() > 0, err
}

// holdAt stops the watermarks at the time of a failing event, from the running step on, so that its window stays open for a corrected
// query. It reports false if the watermark had already passed the earliest failing event. No earlier step can have passed an event that is
// on time, so the result does not depend on where steps end. c may be nil.
func (c *watermarkTracker) holdAt(event processors.InputRow) (held bool) {
	if c == nil || !c.follows(event.Relation) {
		return false
	}
	for _, s := range c.streams {
		if s.id != event.Relation {
			continue
		}
		s.earliestFailure = min(s.earliestFailure, op.TimeAt(event.Rows.Column(s.column), event.Index), op.Never-1) // An event without a time is noted too.
		held = held || s.earliestFailure >= s.watermark.Old
		// A replay must reach the stored watermarks, so the stream's watermark is lowered only outside a replay.
		if c.replayEnd == nil {
			s.watermark.New = max(s.watermark.Old, min(s.watermark.New, s.earliestFailure))
		}
	}
	c.watermark.New = max(c.watermark.Old, min(c.watermark.New, c.currentWatermark()))
	c.updateFrontiers()
	return held
}

// noteEvents records, at compile time, how the view's rows depend on the events of its inputs. The view needs these facts to resume after it
// has lost its state, and to compute failed events under a corrected query. top has the properties of node, the root of the plan.
func (t *timedCircuit) noteEvents(node plan.Node, top *properties, o Options) {
	t.scanCounts = map[delta.RelationID]int{}
	t.countScans(node, map[*plan.Binding]int{})
	t.isTumblingAggregate = t.finalWatermarks != nil && len(t.finalWatermarks.streams) == 1 && top.appendOnly() && isOneWindow(node)
	visitNodes(node, func(n plan.Node) {
		s, ok := n.(*plan.Scan)
		if !ok || !s.Relation.OnlyAdds() || s.Lookup {
			return
		}
		isListed := slices.ContainsFunc(t.eventInputs, func(r *catalog.Relation) bool { return r.ID == s.Relation.ID })
		if !isListed {
			t.eventInputs = append(t.eventInputs, s.Relation)
		}
	})
	t.isRowByRow, t.delaysAllEvents = top.rowByRow, top.delaysAllEvents
	t.correctable = o.Semantics >= catalog.WatermarkSemantics && top.appendOnly() && o.Arrivals == nil
	if c := t.watermarks; c != nil {
		// A view that can be corrected stores how much input it has read. A final view also stores where late rows arrived, which a replay needs.
		c.keepsProgress, c.recordsLatePoints = t.correctable, t.correctable && o.Final
	}
}

// countScans sets t.scanCounts. It follows a WITH query at most twice, which is enough to tell one scan from several.
func (t *timedCircuit) countScans(n plan.Node, followed map[*plan.Binding]int) {
	switch n := n.(type) {
	case *plan.Scan:
		t.scanCounts[n.Relation.ID]++
	case *plan.CTEScan:
		followed[n.Binding]++
		if followed[n.Binding] <= 2 && n.Binding.Query != nil {
			t.countScans(n.Binding.Query, followed)
		}
	}
	for _, in := range n.Inputs() {
		t.countScans(in, followed)
	}
}

// isOneWindow reports whether a plan has one aggregate over one input, and each event belongs to one of its groups.
func isOneWindow(node plan.Node) bool {
	aggregates, isPlain := 0, true
	visitNodes(node, func(n plan.Node) {
		switch n := n.(type) {
		case *plan.Aggregate:
			aggregates++
			isPlain = isPlain && !n.Panes && n.Sets == nil
		case *plan.Scan, *plan.Filter, *plan.Project, *plan.Sort:
		default:
			isPlain = false
		}
	})
	return isPlain && aggregates == 1
}
