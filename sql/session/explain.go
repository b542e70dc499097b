package session

import (
	"context"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/route"
	"github.com/miracledb/miracledb/views/catalog"
)

// explain answers EXPLAIN. With ANALYZE it runs the statement and discards its rows.
func (s *frame) explain(ctx context.Context, p *prepared, st *plan.Explain, args []row.Value) (_ *result, err error) {
	inner := &prepared{statement: p.statement, plan: st.Statement, columns: s.resultColumns(st.Statement)}
	inner.calls.Reads = p.calls.Reads
	if named, ok := st.Statement.(*plan.Execute); ok {
		if inner, args, err = s.bindNamed(ctx, named, args); err != nil {
			return nil, err
		}
	}
	asJSON, start := st.Options["format"] == "json", s.db.o.Clock.Now()
	// option returns the value of a Boolean option of EXPLAIN. Its second argument is the default.
	option := func(name string, unset bool) bool { return st.Options[name] == "on" || st.Options[name] == "" && unset }
	e, err := s.reads.Explain(inner.plan, args, route.ExplainOptions{Analyze: st.Analyze, Costs: option("costs", st.Analyze || asJSON),
		Timing: option("timing", true), Summary: option("summary", st.Analyze)})
	if err != nil {
		return nil, err
	}
	// For CREATE MATERIALIZED VIEW, the output also shows the circuit, the dataflow of operators that would maintain the view.
	if create, ok := inner.plan.(*plan.CreateRelation); ok && create.Relation.Kind == catalog.MaterializedView {
		circuit, err := s.changer.ExplainView(ctx, create)
		if err != nil {
			return nil, err
		}
		e.AddView(create.Relation.Name, circuit)
	}
	planned := s.db.o.Clock.Now()
	e.Outcome.Planning = planned.Sub(start)
	if st.Analyze {
		r, err := s.execute(ctx, inner, args)
		if err == nil {
			err = drain(ctx, r, func(row.Row) error { return nil })
		}
		if err != nil {
			return nil, err
		}
		e.Outcome.Tag, e.Outcome.Rows, e.Outcome.Execution = r.Tag(), r.count, s.db.o.Clock.Now().Sub(planned)
	}
	var lines []string
	if asJSON {
		document, err := e.JSON()
		if err != nil {
			return nil, err
		}
		lines = []string{document}
	} else {
		lines = e.Text()
	}
	batch := make([]row.Row, len(lines))
	for i, line := range lines {
		batch[i] = row.Row{row.NewText(line)}
	}
	return &result{tag: "EXPLAIN", columns: describe(st.ResultColumns()), rows: &memoryRows{batch}}, nil
}
