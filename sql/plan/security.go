package plan

import "github.com/miracledb/miracledb/sql/expr"

// Secured is a barrier over a table with row-level security. Its input is the Scan with the Filter of the policies. No condition that can
// fail may move below the barrier, because its error or its running time would reveal hidden rows.
type Secured struct{ Input Node }

// HasSecured reports whether policies hide rows from a plan.
func HasSecured(n Node) bool {
	found := false
	EachNode(n, func(n Node) {
		_, is := n.(*Secured)
		found = found || is
	})
	return found
}

// RowPolicy is what policies demand of a row that is written, over the table's columns.
type RowPolicy struct {
	// Name is that of a restrictive policy, "" for what the others allow together.
	Name string
	Cond expr.Expr
	// Existing is set for what ON CONFLICT demands of the row that is there.
	Existing bool
	// View is set if the condition is no policy, but that of the view through which ON CONFLICT would change the row.
	View string
}

// ViewCheck is what WITH CHECK OPTION demands of a row that was written through a view, over the table's columns.
type ViewCheck struct {
	View string
	Cond expr.Expr
}
