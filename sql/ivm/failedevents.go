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

// An event cannot be corrected, so a failing view waits for a corrected query. The event holds the view's watermark until then, which keeps
// its window open here and in all readers. A view that computes each event by itself also remembers which events have no rows yet.

// EventID names an event. Equal rows of a view have the same id. The zero value stands for results that no correction can bring back.
type EventID [16]byte

// idColumns returns the columns from which the ids of a relation's events are computed, among its first width columns.
func idColumns(rel *catalog.Relation, width int) []int {
	partition, offset := rel.SystemColumn(catalog.SystemPartition), rel.SystemColumn(catalog.SystemOffset)
	if partition < 0 || offset < 0 {
		return indexes(width)
	}
	return []int{partition, offset}
}

// idOf returns the id of row i. It leaves out NULLs, which a new column has in the earlier rows.
func idOf(rel *catalog.Relation, rows arrow.Record, i int) EventID {
	text := fmt.Append(nil, rel.ID)
	for _, column := range idColumns(rel, int(rows.NumCols())) {
		if values := rows.Column(column); values.IsValid(i) {
			text = fmt.Appendf(text, " %d %q", column, values.ValueStr(i))
		}
	}
	return xxh3.Hash128(text).Bytes()
}

func (t *timed) noteFailed(id EventID) {
	if t.failed == nil {
		t.failed = map[EventID]int64{}
	}
	t.failed[id]++
}

// stepGraph steps the graph, and notes the events on which it fails.
func (t *timed) stepGraph(ctx context.Context, inputs map[delta.RelationID]delta.Delta, to delta.Position) (delta.Delta, error) {
	if !t.moment.AwaitsCorrection || !t.correctable {
		return t.Circuit.Step(ctx, inputs, to)
	}
	sink, failed := processors.FaultSinkOf(ctx), false
	if sink == nil {
		return t.Circuit.Step(ctx, inputs, to)
	}
	out, err := t.Circuit.Step(processors.WithFaults(ctx, func(f processors.Fault) error {
		switch {
		case f.Weight <= 0:
		case t.byEvent:
			failed = true
		case t.closer == nil || !t.closer.holdAt(f.Input) || !t.delaysAll:
			t.noteFailed(EventID{})
		}
		return sink(f)
	}), inputs, to)
	for i := 0; failed && err == nil && i < len(t.events); i++ {
		err = t.findFailed(ctx, t.events[i], batchOf(inputs[t.events[i].ID]))
	}
	return out, err
}

// findFailed notes the failing events among some rows, by computing ever smaller parts of them again. The graph keeps nothing of an event.
func (t *timed) findFailed(ctx context.Context, rel *catalog.Relation, rows processors.Batch) error {
	if rows.Len() == 0 {
		return nil
	}
	fails, emits, err := t.try(ctx, rel.ID, rows)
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
	case emits: // computing the event again would repeat its other rows
		t.noteFailed(EventID{})
	default:
		t.noteFailed(idOf(rel, rows.Rows, 0))
		t.watermarks.holdAt(processors.InputRow{Relation: rel.ID, Rows: rows.Rows})
	}
	return nil
}

// try reports whether some events cause a fault, and whether they give rows.
func (t *timed) try(ctx context.Context, id delta.RelationID, rows processors.Batch) (fails, emits bool, _ error) {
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

// holdAt keeps the watermarks from passing an event, from the running step on, and reports whether they had not passed it. No earlier
// watermark is beyond a punctual event, so the result does not depend on where steps end. c may be nil.
func (c *closer) holdAt(event processors.InputRow) (held bool) {
	if c == nil || !c.follows(event.Relation) {
		return false
	}
	for _, s := range c.streams {
		if s.id != event.Relation {
			continue
		}
		s.failed = min(s.failed, op.TimeAt(event.Rows.Column(s.column), event.Index))
		held = held || s.failed >= s.watermark.Old
		if !c.replaying {
			s.watermark.New = max(s.watermark.Old, min(s.watermark.New, s.failed))
		}
	}
	c.watermark.New = max(c.watermark.Old, min(c.watermark.New, c.current()))
	c.moveGauges()
	return held
}

// noteEvents completes a compiled view with what its Progress needs to know of the plan.
func (t *timed) noteEvents(node plan.Node, top *properties, o Options) {
	visitNodes(node, func(n plan.Node) {
		s, ok := n.(*plan.Scan)
		if ok && s.Relation.OnlyAdds() && !s.Lookup && !slices.ContainsFunc(t.events, func(r *catalog.Relation) bool { return r.ID == s.Relation.ID }) {
			t.events = append(t.events, s.Relation)
		}
	})
	t.byEvent, t.delaysAll = top.rowByRow, top.delaysAll
	t.correctable = o.Semantics >= catalog.WatermarkSemantics && top.appendOnly() && o.Arrivals == nil
	if c := t.watermarks; c != nil {
		c.keepsProgress, c.notesCrossings = t.correctable, t.correctable && o.Final
	}
}
