package plan

import (
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// Inverted is a conjunct that an inverted index serves: a rows.Match whose value is still to be computed.
type Inverted struct {
	Column   int // among the index's columns
	Operator rows.Operator
	Value    expr.Expr
}

// commuted has the operators that may have the indexed value on their right.
var commuted = map[rows.Operator]rows.Operator{rows.Contains: rows.ContainedBy, rows.ContainedBy: rows.Contains, rows.Overlaps: rows.Overlaps}

// InvertedCondition reports whether x is an inverted index that finds candidates for a conjunct over the rows of rel. The conjunct must
// still be checked on them. fixed reports whether an expression has one value for the whole scan.
func InvertedCondition(rel *catalog.Relation, x *catalog.Index, conjunct expr.Expr, fixed func(expr.Expr) bool) (Inverted, bool) {
	call, ok := conjunct.(*expr.Call)
	if !ok || !x.Inverted || len(call.Args) != 2 {
		return Inverted{}, false
	}
	written := rows.Operator(call.Func.Name)
	for side, op := range []rows.Operator{written, commuted[written]} {
		indexed, value := call.Args[side], call.Args[1-side]
		for column, place := range x.Columns {
			if op.Serves(rel, x, column, value.Type()) && isAt(rel, place, indexed) && fixed(value) {
				return Inverted{column, op, value}, true
			}
		}
	}
	return Inverted{}, false
}

// isAt reports whether e is what an index has at a place: the column of that number, or an indexed expression if place is negative.
func isAt(rel *catalog.Relation, place int, e expr.Expr) bool {
	if place < 0 {
		return expr.Equal(ProgramOf(rel).Exprs[-1-place], e)
	}
	c, ok := e.(*expr.Column)
	return ok && c.Depth == 0 && c.Index == place
}
