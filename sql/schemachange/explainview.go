package schemachange

import (
	"context"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// compileNewView compiles a materialized view as CREATE would.
func (s *Changer) compileNewView(ctx context.Context, c *plan.CreateRelation) (*ivm.Program, error) {
	o, err := circuitOptions(c.Relation, neverRun)
	if err != nil {
		return nil, err
	}
	o.Semantics = s.chooseSemantics(c.Relation)
	p, err := compileCircuit(ctx, c.Query, o)
	return p.WithWarningsFor(c.Relation.Timing), err
}

// ExplainView describes the circuit that CREATE MATERIALIZED VIEW would build, and whether its state is bounded. It creates nothing.
func (s *Changer) ExplainView(ctx context.Context, c *plan.CreateRelation) (string, error) {
	p, err := s.compileNewView(ctx, c)
	if err != nil {
		return "", err
	}
	return ivm.ExplainNew(p), nil
}

// WarnOfUnboundedState sends a warning for each part of a new materialized view whose state grows without bound,
// and if the cost of a change does.
func (s *Changer) WarnOfUnboundedState(ctx context.Context, c *plan.CreateRelation) {
	p, err := s.compileNewView(ctx, c)
	if err != nil {
		return // the view exists, and miracledb_views shows why it has stopped
	}
	v := c.Relation
	s.noteAwaitedPartitions(v)
	mayReorder := p.AppendOnly && p.Interleaved && !v.Final
	isKeyedStream := func(r *catalog.Relation) bool { return r.Events != nil }
	if mayReorder && slices.ContainsFunc(s.snapshot().WithSources(v), isKeyedStream) {
		s.warn(codes.Warning, "the query of materialized view %q gives its rows no order: select _revision, and order the events of a key by it", v.Name)
	}
	if p.Class == ivm.Recompute || strings.Contains(p.Reason, ivm.OneGroup) {
		s.warn(codes.Warning, "each change under materialized view %q costs all its rows, because of %s", c.Relation.Name, p.Reason)
	} else if p.ReadsAll != "" {
		s.warn(codes.Warning, "a change under materialized view %q may cost all its rows, because of %s", c.Relation.Name, p.ReadsAll)
	}
	for _, warning := range p.Unbounded {
		if warning == p.NotFinal {
			s.warn(codes.Warning, "in materialized view %q %s", c.Relation.Name, warning)
		} else {
			s.warn(codes.Warning, "the state of materialized view %q grows without bound: %s", c.Relation.Name, warning)
		}
	}
}
