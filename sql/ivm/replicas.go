package ivm

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// local reports whether other members of a cluster may have no tick that ends at this moment. Changes that time alone causes and that
// cannot be undone, such as closing a window, then wait for a shared cut: a Position at which all members end a tick.
func (m *Moment) local() bool { return m.Replicated && !m.Shared }

// Replicable fails if the query calls a function whose result the log does not decide.
func (p *Program) Replicable() error {
	name := ""
	visitNodes(p.source, func(n plan.Node) {
		for _, e := range plan.Exprs(n) {
			has(e, func(x expr.Expr) bool {
				if c, ok := x.(*expr.Call); ok && c.Func.Volat == expr.Volatile {
					name = c.Func.Name
				}
				return name != ""
			})
		}
	})
	if name == "" {
		return nil
	}
	return errs.SQL(codes.FeatureNotSupported, "a materialized view in a cluster cannot call volatile function %s", name).
		WithDetail("Each member would compute other rows.").WithHint("Store the function's result in a table, or use a plain view.")
}

// Triggers returns the streams whose events make the view emit rows that depend on its other inputs or on the clock at the end of the tick,
// and that are never revised. Replicas compute the same rows only if they end a tick at each append to these streams.
func (p *Program) Triggers() (streams []delta.RelationID) {
	t := p.time
	if t.clocked {
		streams = slices.Clone(t.lookingUp)
	}
	if c := t.closer; c != nil && (t.clocked || slices.ContainsFunc(t.inputs, func(id delta.RelationID) bool { return !c.follows(id &^ watermarksBit) })) {
		for _, s := range c.streams {
			streams = append(streams, s.id)
		}
	}
	return streams
}
