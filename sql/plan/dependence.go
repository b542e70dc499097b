package plan

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/sql/expr"
)

// ReadsZone reports whether the rows of a query may depend on the time zone in which it is evaluated.
func ReadsZone(q Node) (reads bool) {
	WalkAll(q, func(e expr.Expr, _ int) { reads = reads || expr.ReadsZone(e) })
	EachNode(q, func(n Node) {
		switch n := n.(type) {
		case *Join:
			reads = reads || slices.ContainsFunc(n.Eq, expr.ComparesZoned)
		case *Aggregate:
			reads = reads || slices.ContainsFunc(n.Calls, func(c AggregateCall) bool { return expr.CallReadsZone(c.Func, c.Args, c.Typ) })
		case *Match:
			reads = reads || slices.ContainsFunc(n.Aggregates(), func(c AggregateCall) bool { return expr.CallReadsZone(c.Func, c.Args, c.Typ) })
		case *Window:
			reads = reads || slices.ContainsFunc(n.Calls, WindowCall.readsZone)
		}
	})
	return reads
}

func (c WindowCall) readsZone() bool {
	if c.Frame.Mode == Range && len(c.OrderBy) == 1 { // the offset is added to the key
		for _, offset := range []expr.Expr{c.Frame.Start.Offset, c.Frame.End.Offset} {
			key := c.OrderBy[0].Expr
			if offset != nil && expr.CallReadsZone(&expr.Func{Name: "+", Volat: expr.Stable}, []expr.Expr{key, offset}, key.Type()) {
				return true
			}
		}
	}
	return expr.CallReadsZone(c.Func, c.Args, c.Typ)
}

// NeedsPresentOffset reports whether a query, evaluated in a zone, has an expression for which expr.NeedsPresentOffset holds.
func NeedsPresentOffset(q Node, zone *time.Location) (needs bool) {
	WalkAll(q, func(e expr.Expr, _ int) { needs = needs || expr.NeedsPresentOffset(e, zone) })
	return needs
}

// ReadsDateOrder reports whether a query parses text as a date, by the order of day and month in DateStyle.
func ReadsDateOrder(q Node) (reads bool) {
	WalkAll(q, func(e expr.Expr, _ int) { reads = reads || expr.ReadsDateOrder(e) })
	return reads
}

// SessionNeed names a part of a query that only a session can evaluate, or returns "".
func SessionNeed(q Node) (what string) {
	WalkAll(q, func(e expr.Expr, _ int) {
		switch e := e.(type) {
		case *expr.Call:
			if e.Func.NeedsSession() {
				what = e.Func.Name + "()"
			}
		case *expr.Cast:
			if expr.CastNeedsSession(e) {
				what = "a cast from " + expr.BaseName(e.Arg.Type()) + " to " + expr.BaseName(e.To)
			}
		}
	})
	return what
}
