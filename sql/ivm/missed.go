package ivm

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A view that has stopped is computed again when it resumes. If some of its input has expired, it keeps the stored rows of the affected
// groups (history.go), and those rows lack the events that have arrived since the stop. A plain backfill (Fill) would assume that the rows
// already include those events. So the operators are backfilled without the missed events, and then get them in ordinary steps, whose
// changes are merged into the stored rows.

// MergesMissedEvents reports whether the view can merge the events that it has missed during a stop into its stored groups (TakeMissed). A
// view that follows a watermark cannot, because it cannot tell which events would have been late.
func (p *Program) MergesMissedEvents() bool {
	t := p.timed
	return len(t.eventInputs) > 0 && t.watermarks == nil && t.arrivals == nil && p.continuation().shape == groupedRows
}

// TakeMissed tells the view how many events it has missed while it was stopped, for each relation that Program.Events returns. The missed
// events are the last rows of the relation. TakeMissed must be called after Continue and before Fill.
// isRead says that other views read this view.
func (p *Program) TakeMissed(missed map[delta.RelationID]int, isRead bool) {
	p.timed.history.missed, p.timed.history.isRead = missed, isRead
}

// GroupsSingleEvents reports whether the view aggregates events that affect it each by itself. Its stored groups then hold all that their
// events have contributed, which is not so with a join of two streams or a second grouping.
func (p *Program) GroupsSingleEvents() bool {
	top := p.continuation().top
	if _, isAggregate := top.(*plan.Aggregate); !isAggregate || plan.HasSubquery(top) {
		return false
	}
	isSingle := true
	visitNodes(top.Inputs()[0], func(n plan.Node) {
		switch n := n.(type) {
		case *plan.Scan:
			isSingle = isSingle && n.Relation.OnlyAdds()
		case *plan.SetOperation:
			isSingle = isSingle && n.Kind == plan.Union && n.All
		case *plan.Filter, *plan.Project, *plan.ProjectSet:
			isSingle = isSingle && !plan.HasSubquery(n)
		default:
			isSingle = false
		}
	})
	return isSingle && !p.timed.readsClock
}

// fillWithMissed implements Fill after a call of TakeMissed. It backfills the operators with the events from before the view stopped, and then
// applies the missed events as changes. Unlike an ordinary backfill, it therefore yields retractions too.
func (t *timedCircuit) fillWithMissed(ctx context.Context, at delta.Position, read circuit.Source, yield func(processors.Batch) error) error {
	// covered has, for each input, the number of leading rows that the view had read before it stopped.
	missed, covered := t.history.missed, map[delta.RelationID]int{}
	t.history.missed = nil
	for id, count := range missed {
		rows, err := countRows(read, id)
		if err != nil {
			return err
		}
		covered[id] = max(rows-count, 0)
		// Some missed rows may have expired, so their count is capped at the number of stored rows.
		missed[id] = rows - covered[id]
	}
	if err := t.fill(ctx, at, t.withoutJoinedEvents(withFirstRows(read, covered)), yield); err != nil {
		return err
	}
	// The retention is turned off until this function returns. No time bucket may expire here, because the views that downsample this view
	// learn of an expiry only in an ordinary step.
	defer func(timing catalog.Timing) { t.timing = timing }(t.timing)
	t.timing = catalog.Timing{}
	for _, rel := range t.eventInputs {
		if missed[rel.ID] == 0 {
			continue
		}
		if err := t.feedMissed(ctx, at, rel, covered[rel.ID], missed[rel.ID], read, yield); err != nil {
			return err
		}
	}
	return nil
}

func countRows(read circuit.Source, id delta.RelationID) (rows int, _ error) {
	err := read(id, []int{0}, func(b processors.Batch) error {
		rows += b.Len()
		return nil
	})
	return rows, err
}

// withFirstRows wraps read so that it yields only the first counts[id] rows of each relation in counts. Other relations are read in full.
func withFirstRows(read circuit.Source, counts map[delta.RelationID]int) circuit.Source {
	return func(id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		left, isLimited := counts[id]
		if !isLimited {
			return read(id, columns, yield)
		}
		return read(id, columns, func(b processors.Batch) error {
			if left == 0 {
				return nil
			}
			first := b.Slice(0, min(b.Len(), left))
			defer first.Release()
			left -= first.Len()
			return yield(first)
		})
	}
}

// feedMissed steps the view with the rows of rel that arrived while the view was stopped. The parameter covered is the number of earlier rows,
// which it skips, and missed is the number of rows to apply.
func (t *timedCircuit) feedMissed(ctx context.Context, at delta.Position, rel *catalog.Relation, covered, missed int, read circuit.Source, yield func(processors.Batch) error) error {
	// Column 0 ensures that some column is read, and the key columns identify a failing row in an error message.
	in, err := t.openStored(rel.ID, slices.Concat([]int{0}, rel.Key), read)
	if err != nil {
		return err
	}
	defer in.close()
	for in.consumed < covered {
		skipped, err := in.take(covered)
		if err != nil {
			return err
		}
		skipped.Release()
	}
	if t.pieceBytes > 0 {
		ctx = processors.WithOverflow(ctx, processors.Overflow{Bytes: int(t.pieceBytes), Take: yield})
	}
	for in.consumed < covered+missed {
		rows, err := in.take(covered + missed)
		if err != nil {
			return err
		}
		if err := t.stepMissed(ctx, at, rel.ID, rows, yield); err != nil {
			return err
		}
	}
	return nil
}

// stepMissed steps the view with some missed rows of an input, which it releases.
func (t *timedCircuit) stepMissed(ctx context.Context, at delta.Position, id delta.RelationID, rows processors.Batch, yield func(processors.Batch) error) error {
	defer t.meter.Reset(t.meter.Taken())
	defer rows.Release()
	out, err := t.Step(ctx, map[delta.RelationID]delta.Delta{id: {Relation: id, Rows: rows.Rows}}, at)
	if err != nil {
		return err
	}
	// Changes to time buckets that had expired before the stop are dropped, and do not reach coarser views.
	hidden := t.program.Expired()
	if hidden.Len() > 0 && t.history.isRead {
		t.loss.note(lostHidden)
	}
	hidden.Release()
	return t.yieldOutput(out, yield)
}
