package ivm

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// Each member of a cluster computes its views by itself, and may batch the log into other ticks than the other members. All must still get
// the same rows. This file finds what in a query could make them differ: volatile functions, the order of rows, and where ticks end.

// isLocalTick reports whether other members of a cluster may have no tick that ends at this moment. Changes that time alone causes and that
// cannot be undone, such as closing a window, then wait for a shared cut: a Position at which all members end a tick.
func (m *Moment) isLocalTick() bool { return m.Replicated && !m.Shared }

// Replicable returns an error if the query calls a volatile function, such as random(), because the members of a cluster would then compute
// different rows.
func (p *Program) Replicable() error {
	name := ""
	visitNodes(p.source, func(n plan.Node) {
		for _, e := range plan.Exprs(n) {
			anySubexpr(e, func(x expr.Expr) bool {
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

// ShowsHashOrder reports whether the rows of a query may depend on the order in which a join, a grouping or a set operation returns its
// rows. That order changes when the row executor spills.
func ShowsHashOrder(query plan.Node) bool {
	hashes := func(n plan.Node) bool {
		switch n.(type) {
		case *plan.Join, *plan.Aggregate, *plan.Distinct, *plan.SetOperation, *plan.CTEScan:
			return true
		}
		return false
	}
	return anyNode(query, func(n plan.Node) bool {
		return observesOrder(n) && slices.ContainsFunc(inputsOf(n), func(in plan.Node) bool { return anyNode(in, hashes) })
	})
}

func anyNode(n plan.Node, is func(plan.Node) bool) bool {
	return is(n) || slices.ContainsFunc(inputsOf(n), func(in plan.Node) bool { return anyNode(in, is) })
}

// observesOrder reports whether the rows of a node may depend on the order of its inputs. An ORDER BY does not prevent that, because rows
// may tie.
func observesOrder(n plan.Node) bool {
	observes := false
	switch n := n.(type) {
	case *plan.Limit, *plan.Window, *plan.Match:
		observes = true
	case *plan.Distinct:
		observes = len(n.On) > 0
	case *plan.Aggregate:
		observes = slices.ContainsFunc(n.Calls, func(c plan.AggregateCall) bool { return !commutes(&c) })
	}
	isArray := func(e expr.Expr) bool {
		s, ok := e.(*expr.Subquery)
		return ok && s.Kind == expr.ArrayOf
	}
	return observes || slices.ContainsFunc(plan.Exprs(n), func(e expr.Expr) bool { return anySubexpr(e, isArray) })
}

// commutes reports whether an aggregate is known to give an equal result for any order of its rows.
func commutes(c *plan.AggregateCall) bool {
	switch c.Func.Name {
	case "count", "min", "max", "bool_and", "bool_or", "every":
		return true
	case "sum", "avg":
		return row.KindOf(c.Typ.OID) != row.KindFloat
	}
	return false
}

// ReadsClock reports whether the view's query uses now().
func (p *Program) ReadsClock() bool { return p.timed.readsClock || p.ChangesWithClock }

// Triggers returns the streams at whose appends all members of a cluster must end a tick in order to compute the same rows. An event of such a
// stream makes the view emit rows that are never revised. Those rows depend on the view's other inputs, or on now(), as of the end of the tick.
func (p *Program) Triggers() (streams []delta.RelationID) {
	t := p.timed
	if t.readsClock {
		streams = slices.Clone(t.lookupStreams)
	}
	c := t.finalWatermarks
	// Clearing watermarksBit maps the delta that carries an input's watermarks to that input. An input without a watermark, such as a table,
	// is read as it is when a window closes.
	lacksWatermark := func(id delta.RelationID) bool { return !c.follows(id &^ watermarksBit) }
	if c != nil && (t.readsClock || slices.ContainsFunc(t.inputs, lacksWatermark)) {
		for _, s := range c.streams {
			streams = append(streams, s.id)
		}
	}
	return streams
}
