package plan

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// The arguments of changes(), by their places in a checked call.
const (
	ChangesRelation = iota
	ChangesSince
	ChangesSnapshot
	ChangesFollow
)

// ChangesFunc has no implementation of its own: the row executor asks its source for the rows.
var ChangesFunc = &expr.Func{Name: "changes", Args: []row.OID{row.Oid, row.Text, row.Bool, row.Bool}, Ret: row.Record, Kind: expr.SetFunc, Volat: expr.Volatile}

// ChangesCall returns the call when n is changes() in FROM, else nil. Its columns are _token, _op, the relation's visible ones, and _before.
func ChangesCall(n Node) *expr.Call {
	if f, ok := n.(*Function); ok && len(f.Calls) == 1 {
		if call, ok := f.Calls[0].(*expr.Call); ok && call.Func == ChangesFunc {
			return call
		}
	}
	return nil
}

// WaitsForCommits reports whether a call of changes() waits for further commits.
func WaitsForCommits(call *expr.Call) bool {
	return call.Args[ChangesFollow].(*expr.Const).Value.Bool()
}

// Follows reports whether a plan passes on the rows of a changes() that waits for further commits, each as it comes.
func Follows(n Node) bool {
	switch n.(type) {
	case *Filter, *Project, *ProjectSet, *Limit:
		return Follows(n.Inputs()[0])
	}
	call := ChangesCall(n)
	return call != nil && WaitsForCommits(call)
}
