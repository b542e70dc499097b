package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// In a view with emit = 'on_window_close', the operator for session windows emits all rows of a session in one step, when the watermark has
// closed the session. An aggregate or a window function whose groups each lie within one session therefore has complete groups at the end
// of that step, and can emit its results then. This file recognizes such groups.

// sessionGroups describes a list of GROUP BY or PARTITION BY expressions whose groups each lie within one session window.
type sessionGroups struct {
	// sessions is the plan node that forms the session windows. start is the index of the expression that is the start of the session.
	sessions plan.Node
	start    int
	// ends has the indexes of the expressions that depend only on the session's end, such as window_end. They are constant within a
	// session, so they are not needed in a unique key.
	ends []int
}

// findSessions reports whether each group that the expressions in groups form lies within one session window that a watermark closes. That is so
// if they include the session's keys and its start. It returns nil otherwise. The expressions are over the columns of n.
func (d *deriver) findSessions(n plan.Node, groups []expr.Expr) *sessionGroups {
	groups = slices.Clone(groups)
	var ends []int
	// The loop descends to the node that forms the sessions, and rewrites the groups in terms of each node's input.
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
				// The session's start is the column that follows the input's columns.
				start := slices.IndexFunc(groups, func(e expr.Expr) bool { return columnOf(e) == width })
				if start < 0 || slices.ContainsFunc(sessionsOf(n).PartitionBy, func(key expr.Expr) bool { return !containsExpr(groups, key) }) {
					return nil
				}
				return &sessionGroups{n, start, ends}
			}
			if !d.propertiesOf(n).bySession {
				return nil
			}
			// This node has window functions over whole sessions. A group that reads one of their results does not exist below the node, and
			// becomes NULL. If it reads only the session's last time, it is recorded in ends.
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

// endOfSession returns the watermark for the time of each session's last event, from which window_end is computed. n forms the sessions. A session
// is emitted only when its gap has passed, so this watermark is one gap behind the input's.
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
	// The call must partition by the keys of the sessions plus the session's start, and must read the time that forms the sessions.
	return len(call.PartitionBy) == len(sessions.PartitionBy)+1 && expr.Equal(call.Args[0], sessions.Args[0])
}

// sessionsWithEnd recognizes a Window node that only computes the time of the last event of each closed session window. It returns the node below
// that forms the sessions, or nil for any other n. The session operator already knows that time, whereas a window function would have to hold a
// whole session in memory.
func (d *deriver) sessionsWithEnd(n *plan.Window) *plan.Window {
	whole := plan.Frame{End: plan.Bound{Kind: plan.UnboundedFollowing}}
	if len(n.Calls) != 1 || !computesSessionEnd(n) || n.Calls[0].Frame != whole || !d.propertiesOf(n).bySession {
		return nil
	}
	sessions, _ := d.lower(n.Input).(*plan.Window)
	return sessions
}
