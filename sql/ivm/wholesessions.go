package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// In a view with emit = 'on_window_close', the operator for session windows emits all rows of a session in one step, when the watermark has
// closed the session. An aggregate or a window function whose groups each lie within one session therefore has complete groups at the end
// of that step, and can emit its results then. This file recognizes such groups.

// sessionGroups says that some expressions divide rows into sessions, or into parts of them.
type sessionGroups struct {
	// sessions is the node that makes the sessions, and start the index of the expression that is their start.
	sessions plan.Node
	start    int
	// ends has the indexes of the expressions that depend only on the session's end, such as window_end. They are constant within a
	// session, so they are not needed in a unique key.
	ends []int
}

// findSessions returns nil unless expressions over the columns of n include the keys and the start of sessions that a watermark closes.
func (d *deriver) findSessions(n plan.Node, groups []expr.Expr) *sessionGroups {
	groups = slices.Clone(groups)
	var ends []int
	for ; d.watermarkSemantics && !plan.HasSubquery(n); n = n.Inputs()[0] {
		switch n := n.(type) {
		case *plan.Filter, *plan.Sort:
		case *plan.Project:
			for i, e := range groups {
				groups[i] = plan.Substitute(e, func(c *expr.Column) expr.Expr { return n.Exprs[c.Index] })
			}
		case *plan.Window:
			width := len(n.Input.Columns())
			if d.closesSessions(n) {
				start := slices.IndexFunc(groups, func(e expr.Expr) bool { return columnOf(e) == width })
				if start < 0 || slices.ContainsFunc(sessionsOf(n).PartitionBy, func(key expr.Expr) bool { return !containsExpr(groups, key) }) {
					return nil
				}
				return &sessionGroups{n, start, ends}
			}
			if !d.propertiesOf(n).bySession {
				return nil
			}
			for i, e := range groups {
				if read := columnsOf(nil, e); computesSessionEnd(n) && len(read) == 1 && read[width] {
					ends = append(ends, i)
				}
				if plan.ReadsFrom(width, []expr.Expr{e}) {
					groups[i] = &expr.Const{Typ: e.Type()}
				}
			}
		default:
			return nil
		}
	}
	return nil
}

// frontierOfSessions returns the watermark that closes the sessions of a node.
func (d *deriver) frontierOfSessions(n plan.Node) *frontier {
	events := n.Inputs()[0]
	return d.propertiesOf(events).frontierOf(events, sessionsOf(n).Args[0])
}

// endOfSession describes the last time of each session as an event time, from which window_end is computed.
func (d *deriver) endOfSession(n plan.Node) timeBase {
	events, args := n.Inputs()[0], sessionsOf(n).Args
	return timeBase{frontier: d.frontierOfSessions(n).withLag(args[1].(*expr.Const).Value.Int()), loose: !d.propertiesOf(events).hasStrictFrontier(events, args[0])}
}

// computesSessionEnd reports whether a node is the window function with which session() finds the last time of each session.
func computesSessionEnd(n *plan.Window) bool {
	sessions, call := sessionsOf(n.Input), &n.Calls[0]
	isPlainMax := call.Func.Name == "max" && call.Filter == nil && len(call.OrderBy) == 0
	if sessions == nil || !isPlainMax {
		return false
	}
	// The call partitions by the keys of the sessions and by the session itself, and reads the same time.
	return len(call.PartitionBy) == len(sessions.PartitionBy)+1 && expr.Equal(call.Args[0], sessions.Args[0])
}

// sessionsWithEnd returns the final sessions below a node that only adds their last time, or nil. Their operator knows that time, while a window
// function would have to hold a whole session in memory.
func (d *deriver) sessionsWithEnd(n *plan.Window) *plan.Window {
	whole := plan.Frame{End: plan.Bound{Kind: plan.UnboundedFollowing}}
	if len(n.Calls) != 1 || !computesSessionEnd(n) || n.Calls[0].Frame != whole || !d.propertiesOf(n).bySession {
		return nil
	}
	sessions, _ := d.lower(n.Input).(*plan.Window)
	return sessions
}
