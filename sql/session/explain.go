package session

import (
	"context"
	"fmt"
	"io"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
)

// explain answers EXPLAIN: the route with its reason, the plan, and for views how they are kept. ANALYZE runs the statement
// and tells rows and time.
func (s *frame) explain(ctx context.Context, p *prepared, st *plan.Explain, args []row.Value) (*result, error) {
	lines, err := s.reads.Explain(st.Statement, args)
	if err != nil {
		return nil, err
	}
	if st.Analyze {
		start := s.db.o.Clock.Now()
		r, err := s.execute(ctx, &prepared{statement: p.statement, plan: st.Statement, columns: s.resultColumns(st.Statement)}, args)
		if err != nil {
			return nil, err
		}
		for {
			if _, err := r.Next(ctx); err == io.EOF {
				break
			} else if err != nil {
				return nil, err
			}
		}
		lines = append(lines, s.reads.Workers()...)
		lines = append(lines, fmt.Sprintf("Execution: %s, %.3f ms", r.Tag(), float64(s.db.o.Clock.Now().Sub(start).Microseconds())/1000))
	}
	out := make([][]string, len(lines))
	for i, l := range lines {
		out[i] = []string{l}
	}
	return texts("EXPLAIN", []string{"QUERY PLAN"}, out), nil
}
