package schemachange

import (
	"context"
	"slices"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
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
	return p.Under(c.Relation.Timing), err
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
	if v := c.Relation; p.AppendOnly && p.Interleaved && !v.Final && slices.ContainsFunc(s.snapshot().WithSources(v), func(r *catalog.Relation) bool { return r.Events != nil }) {
		s.warn(codes.Warning, "materialized view %q may emit the events of a key in another order than that of their revisions", v.Name)
	}
	if p.Class == ivm.Recompute || strings.Contains(p.Reason, ivm.OneGroup) {
		s.warn(codes.Warning, "each change under materialized view %q costs all its rows, because of %s", c.Relation.Name, p.Reason)
	}
	for _, warning := range p.Unbounded {
		if warning == p.NotFinal {
			s.warn(codes.Warning, "in materialized view %q %s", c.Relation.Name, warning)
		} else {
			s.warn(codes.Warning, "the state of materialized view %q grows without bound: %s", c.Relation.Name, warning)
		}
	}
}

// checkMembersReadQuery refuses a view whose query a member of the cluster with an earlier release could not parse or bind.
func (s *Changer) checkMembersReadQuery(query plan.Node) error {
	if query == nil || s.db.upgraded() {
		return nil
	}
	what := ""
	plan.EachNode(query, func(n plan.Node) {
		switch n := n.(type) {
		case *plan.Match:
			what = "MATCH_RECOGNIZE"
		case *plan.Window:
			if n.Calls[0].Func == expr.StartsSpan {
				what = "deduplicate()"
			}
		case *plan.Scan:
			if n.Late {
				what = "late_rows()"
			} else if n.Lookup && n.Relation.Kind != catalog.Table {
				what = "lookup() of a view"
			}
		}
	})
	plan.WalkAll(query, func(e expr.Expr, _ int) {
		if call := expr.CallOf(e, "encrypt", "decrypt", "encrypt_iv", "decrypt_iv"); call != nil {
			what = call.Func.Name + "()"
		} else if expr.CallOf(e, expr.CumulateEnds.Name) != nil {
			what = "cumulate()"
		}
	})
	if what == "" {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "a view cannot use %s until all members of the cluster are upgraded", what)
}
