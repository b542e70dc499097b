package physical

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/statistics"
	"github.com/miracledb/miracledb/views/catalog"
)

// A band is a range whose bounds come from another row, as in a join on "b.at BETWEEN a.at AND a.at + interval '5 minutes'". Its position
// is not known when the query is planned, but often its width is.

// estimateBandShare returns the fraction of a relation's rows in a band.
func (p *planner) estimateBandShare(rel *catalog.Relation, place int, low, high expr.Expr) float64 {
	lowBase, lowOffset := splitOffset(low)
	highBase, highOffset := splitOffset(high)
	if !expr.Equal(lowBase, highBase) || !plan.SameOrder(rel.TypeOf(place), lowBase.Type()) {
		return betweenShare
	}
	return p.estimateShare(question{rel: rel, place: place, kind: "band", a: low, b: high}, betweenShare, func(_ Environment, c *statistics.Column) float64 {
		if share, known := c.Band(highOffset - lowOffset); known {
			return share
		}
		return betweenShare
	})
}

// splitOffset reads an integer, date or timestamp as a base plus a constant, which is in the unit of the type.
func splitOffset(e expr.Expr) (base expr.Expr, offset float64) {
	call := expr.CallOf(e, "+", "-")
	if call == nil || len(call.Args) != 2 || !plan.SameOrder(call.Typ, call.Args[0].Type()) {
		return e, 0
	}
	switch v := expr.FoldedValue(call.Args[1]); v.Kind() {
	case row.KindInt:
		offset = float64(v.Int())
	case row.KindInterval:
		length, _ := plan.Duration(v)
		offset = float64(length.Microseconds())
	default:
		return e, 0
	}
	if call.Func.Name == "-" {
		offset = -offset
	}
	return call.Args[0], offset
}

// pairBounds finds the pairs of join conditions that bound one column from both sides, and gives each pair the selectivity of its band.
// resolve returns the input that a column of the joined row comes from, and the column in that input.
func (p *planner) pairBounds(edges []edge, resolve func(expr.Expr) (plan.Node, expr.Expr)) {
	paired := make([]bool, len(edges))
	for i, e := range edges {
		call := expr.CallOf(e.cond, "<", "<=", ">", ">=")
		for side := 0; call != nil && side < 2 && !paired[i]; side++ {
			bounded := call.Args[side]
			op, low := optimize.ComparedWith(call, bounded)
			if _, isColumn := findColumn(bounded); !isColumn || op[0] != '>' {
				continue
			}
			var high expr.Expr
			j := slices.IndexFunc(edges, func(other edge) bool {
				op, high = optimize.ComparedWith(other.cond, bounded)
				return high != nil && op[0] == '<' && other.inputs == e.inputs
			})
			if j < 0 || paired[j] {
				continue
			}
			paired[i], paired[j] = true, true
			edges[i].share, edges[j].share = betweenShare, 1 // The lower bound carries the selectivity of both.
			if rel, place := findStoredColumn(resolve(bounded)); rel != nil {
				edges[i].share = p.estimateBandShare(rel, place, low, high)
			}
		}
	}
}

// findStoredColumn follows a column of an operator down to the relation that stores it. rel is nil if the column is computed.
func findStoredColumn(n plan.Node, e expr.Expr) (rel *catalog.Relation, place int) {
	column, ok := findColumn(e)
	if !ok {
		return nil, 0
	}
	switch n := n.(type) {
	case *plan.Scan:
		return n.Relation, column
	case *plan.Filter:
		return findStoredColumn(n.Input, e)
	}
	return findStoredColumn(findOrigin(n, column))
}
