package bind_test

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/plan"
)

// follow gives a plan's answer as a live view, which is what runs Unnest's results: half of the rows come, then the others, then
// the first half goes and comes again. It gives nil for a view that is recomputed whole or reads the clock.
func (w *world) follow(n plan.Node) answer {
	p, err := ivm.Compile(context.Background(), n, ivm.Options{})
	if errs.Is(err, errs.Unsupported) || err == nil && p.ChangesWithClock {
		return nil
	}
	if err != nil {
		return ourError(err)
	}
	schema, _ := row.FromArrowSchema(p.Schema)
	rows, counts := map[string]row.Row{}, map[string]int64{}
	for tick, step := range []struct{ half, weight int }{{0, 1}, {1, 1}, {0, -1}, {0, 1}} {
		inputs := map[delta.RelationID]delta.Delta{}
		for _, in := range p.Inputs {
			rel, _ := w.cat.Current().ByID(in.Relation)
			b := row.NewBuilder(nil, rel.RowSchema())
			for i := step.half; i < len(w.rows[rel.ID]); i += 2 {
				b.AppendRow(w.rows[rel.ID][i])
			}
			inputs[rel.ID] = delta.Delta{Weights: slices.Repeat([]int64{int64(step.weight)}, b.Len()), Rows: b.NewRecord()}
		}
		out, err := p.Circuit.Step(context.Background(), inputs, delta.Position{Sequence: uint64(tick + 1)})
		if err != nil {
			return ourError(err)
		}
		for i := range out.Len() {
			r := row.RowAt(out.Rows, i, schema, nil)
			key := string(row.EncodeRow(nil, r))
			rows[key], counts[key] = r, counts[key]+out.Weight(i)
		}
	}
	var result []row.Row
	for key, r := range rows {
		result = append(result, slices.Repeat([]row.Row{r}, int(counts[key]))...)
	}
	return tableOf(n, result, false)
}
