package ivm

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file compiles two special inputs of a view. With stream JOIN lookup(table), each event is joined with the table as it is when the
// event arrives, and later changes of the table revise no result. late_rows(stream) has the events that arrive behind the watermark.

func misplacedLookup(detail string) error {
	return errs.SQL(codes.InvalidObjectDefinition, "lookup() must be the right side of an inner or left join whose left side is a stream").WithDetail("%s", detail).
		WithHint("Write FROM stream JOIN lookup(table) ON ..., before other joins and aggregates.")
}

// isTemporalJoin reports whether a join is a temporal join, in which each event is joined once with the rows that a lookup() table has at that
// time. A join of two lookup() tables is an ordinary join within the right side of such a join.
func isTemporalJoin(n *plan.Join) bool {
	if !n.Temporal() {
		return false
	}
	_, events := plan.Lookups(n.Left)
	return events
}

// checkLookups refuses a lookup() outside the right side of a temporal join. seen has the WITH queries that have been checked.
func checkLookups(n plan.Node, seen map[*plan.Binding]bool) error {
	inputs := n.Inputs()
	switch n := n.(type) {
	case *plan.Scan:
		if n.Lookup {
			return misplacedLookup("No stream is joined with it.")
		}
	case *plan.CTEScan:
		if !seen[n.Binding] {
			seen[n.Binding], inputs = true, []plan.Node{n.Binding.Query}
		}
	case *plan.Join:
		switch {
		case !isTemporalJoin(n):
		case n.Lateral:
			return misplacedLookup("It is in a correlated subquery.")
		case n.Kind == plan.Right || n.Kind == plan.Full:
			return misplacedLookup("The join would show rows of the table that no event has matched.")
		default:
			// This is a valid temporal join, so only its left side remains to be checked.
			inputs = inputs[:1]
		}
	}
	looksUp := func(e expr.Expr) (found bool) {
		if s, ok := e.(*expr.Subquery); ok {
			found, _ = plan.Lookups(s.Plan.(plan.Node))
		}
		return found
	}
	if slices.ContainsFunc(plan.Exprs(n), func(e expr.Expr) bool { return anySubexpr(e, looksUp) }) {
		return misplacedLookup("It is in a subquery of an expression.")
	}
	for _, in := range inputs {
		if err := checkLookups(in, seen); err != nil {
			return err
		}
	}
	return nil
}

// LooksUp reports whether the view reads a relation, and only through lookup().
func (p *Program) LooksUp(id delta.RelationID) bool {
	if len(p.timed.lookupStreams) == 0 {
		return false
	}
	scans, lookups := 0, 0
	visitNodes(p.node, func(n plan.Node) {
		if s, ok := n.(*plan.Scan); ok && s.Relation.ID == id {
			scans++
			if s.Lookup {
				lookups++
			}
		}
	})
	return lookups > 0 && lookups == scans
}

// HasLookups reports whether the view joins events with lookup().
func (p *Program) HasLookups() bool { return len(p.timed.lookupStreams) > 0 }

// eventsIn lists the streams that a plan reads.
func eventsIn(n plan.Node) (streams []delta.RelationID) {
	visitNodes(n, func(n plan.Node) {
		switch n := n.(type) {
		case *plan.Scan:
			if n.Relation.OnlyAdds() && !n.Lookup {
				streams = append(streams, n.Relation.ID)
			}
		case *plan.CTEScan:
			if n.Binding.Query != nil {
				streams = append(streams, eventsIn(n.Binding.Query)...)
			}
		}
	})
	return streams
}

// withoutJoinedEvents wraps the source of a backfill. If the view keeps its stored rows (history.go), the source omits the streams that are
// joined with a lookup() table. Their events have already been joined with the table as it was when they arrived, which cannot be repeated.
func (t *timedCircuit) withoutJoinedEvents(read circuit.Source) circuit.Source {
	return func(id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		if t.history != nil && slices.Contains(t.lookupStreams, id) {
			return nil
		}
		return read(id, columns, yield)
	}
}

// joinOperator returns the operator for a hash join: an op.Lookup if later changes of the right side must not revise its rows, an
// op.ExpiringJoin if watermarks can free its state, and otherwise j. For an op.Lookup it extends the label.
func (c *compiler) joinOperator(n *plan.Join, j *op.Join, sides [2]*nodeOutput, keys [2][]int, label *string) (processors.Operator, error) {
	// Rows that a watermark has made final are joined with a changing relation as if it were in lookup(). A view from before
	// catalog.WatermarkSemantics does not apply this rule to an explicit lookup(), which the check below then refuses.
	if (!isTemporalJoin(n) || c.derived.watermarkSemantics) && c.derived.isImplicitLookup(n) {
		*label = "lookup: " + *label
		return &op.Lookup{Join: j}, nil
	}
	if !isTemporalJoin(n) {
		return c.wrapExpiringJoin(n, j, sides, keys)
	}
	delayed := c.derived.propertiesOf(n.Left).awaitedWatermark
	visitNodes(n.Left, func(n plan.Node) {
		_, grouped := n.(*plan.Aggregate)
		delayed = delayed || grouped || sessionsOf(n) != nil
	})
	if !sides[0].appendOnly || delayed {
		return nil, misplacedLookup("The rows of the left side are not single events: they may change, or appear later.")
	}
	c.timed.lookupStreams = append(c.timed.lookupStreams, eventsIn(n.Left)...)
	*label = "lookup: " + *label
	return &op.Lookup{Join: j}, nil
}

// readLate prepares a scan of late_rows(). It makes the view track the relation's watermarks, and pass the rows behind them to the scan.
func (c *compiler) readLate(n *plan.Scan) error {
	times := eventTimesOf(n)
	if len(times.bases) == 0 || !c.derived.streamSemantics {
		return errs.SQL(codes.ObjectNotInPrerequisiteState, "%q has no watermark, so none of its rows is late", n.Relation.Name)
	}
	for _, base := range times.bases {
		c.timed.watermarks.addStream(n.Relation, base.frontier.column).readsLate = true
	}
	return nil
}

// readsLateRows reports whether a view, whose Program may be nil, reads the late rows of a relation.
func readsLateRows(p *Program, id delta.RelationID) bool {
	if p == nil || p.timed.watermarks == nil {
		return false
	}
	return slices.ContainsFunc(p.timed.watermarks.streams, func(s *eventStream) bool { return s.id == id && s.readsLate })
}
