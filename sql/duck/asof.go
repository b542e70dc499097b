package duck

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// asOfJoin writes a left as-of join of optimize.JoinSeeks, whose right side is a subquery without a filter of its own.
func asOfJoin(l, r *rel, on []string) *rel {
	from := fromOrUnit(l) + " ASOF LEFT JOIN " + r.from + " ON " + strings.Join(on, " AND ")
	return &rel{from: from, isJoin: true, where: l.where, cols: slices.Concat(l.cols, r.cols)}
}

// refuseSeek leaves to the row executor a search in time that JoinSeeks could not make a join of. DuckDB would pair each row with
// all earlier rows of its key.
func refuseSeek(n *plan.Limit) {
	if sort, ok := n.Input.(*plan.Sort); ok && n.Count != nil {
		if s := optimize.SeekOf(sort); s != nil && len(s.From) > 0 {
			fail("a search for the rows nearest in an order")
		}
	}
}
