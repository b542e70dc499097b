package schemachange

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// A final view has emit = 'on_window_close'. Over sharded streams it may have two stages: each shard computes hidden views (parts) from its
// own rows, and the second stage merges their results (stages.go).

// defineStreams gives a final view append-only parts, and reports whether it could. It cannot if a part may retract rows or has a type that
// the column store lacks, or if the second stage has no watermark to wait for.
func defineStreams(ctx context.Context, view *catalog.Relation, stages *dist.Stages) bool {
	var defined []catalog.ViewPart
	var parts []*catalog.Relation
	for i, part := range stages.Parts {
		stored := &catalog.Relation{ID: delta.RelationID(i + 1), Columns: partColumns(part), Semantics: view.Semantics, Timing: view.Timing}
		p, err := compileAs(ctx, view, part.Plan)
		if err != nil || part.Spread == nil {
			return false
		}
		p.Schema = row.ArrowSchema(stored.RowSchema()) // the plan's columns may have equal names
		if !storesAsStream(stored, p, part.Plan) {
			return false
		}
		stored.EventTimes, parts = p.EventTimes, append(parts, stored)
		defined = append(defined, catalog.ViewPart{Columns: stored.Columns, Key: p.Key, EventTimes: p.EventTimes, Spread: part.Spread})
	}
	const noTableYet = 0 // The program is only inspected, and the table of partial results may not exist yet.
	second, err := compileOverStreams(ctx, view, stages, parts, noTableYet)
	if err != nil || !second.IsStream() || stages.Gathers {
		return false
	}
	view.Stage.Parts, view.Stage.Streams, view.Stage.EventTimes = defined, true, second.EventTimes
	return true
}

// compileOverStreams compiles the second stage over append-only parts, whose rows arrive in the table partials.
func compileOverStreams(ctx context.Context, view *catalog.Relation, stages *dist.Stages, parts []*catalog.Relation, partials delta.RelationID) (*ivm.Program, error) {
	o, err := circuitOptions(view, neverRun) // a final view is never recomputed
	if err != nil {
		return nil, err
	}
	o.Arrivals = &ivm.Arrivals{Table: partials}
	for _, part := range parts {
		o.Arrivals.Parts = append(o.Arrivals.Parts, ivm.Arrived(part))
	}
	return compileCircuit(ctx, stages.Upper(func(i int, _ []plan.Column) plan.Node { return dist.ScanOf(o.Arrivals.Parts[i]) }), o)
}
