package physical

import (
	"math"

	"github.com/miracledb/miracledb/sql/expr"
)

// Costs are microseconds of CPU time.
const (
	seekCost   = 5.0  // to start a pass over an index
	getCost    = 2.5  // to read a row by its primary key
	fetchCost  = 2.5  // to read a row through a secondary index
	rowCost    = 0.35 // to read the next row
	entryCost  = 0.2  // to read the next index entry alone
	exprCost   = 0.05 // to evaluate a condition or an output column
	hashCost   = 0.3  // to put a row into a hash table
	probeCost  = 0.1  // to search a hash table
	joinedCost = 0.1  // to make a joined row
	openCost   = 0.7  // to start an operator again
)

// Estimates for relations and expressions without statistics.
const (
	defaultRows     = 1000
	defaultDistinct = 200
	defaultList     = 10
	halfOpenShare   = 0.25  // of a range with one bound
	betweenShare    = 0.01  // of a range with two
	rareShare       = 0.001 // of containment and text search
	// leastScan is the size that a scan of a whole relation is charged for at least, since small relations grow.
	leastScan = 100
)

// estimateSort estimates the cost of sorting rows of which only the first kept rows are needed.
func estimateSort(rows, kept float64) float64 {
	return rows*probeCost + min(rows, kept)*(hashCost+0.05*math.Log2(2+min(rows, kept)))
}

// estimateFilter estimates the cost of evaluating a condition on one row. A nil condition costs nothing.
func estimateFilter(cond expr.Expr) (cost float64) {
	expr.Walk(cond, func(e expr.Expr) bool {
		if len(expr.Children(e)) > 0 {
			cost += exprCost
		}
		return true
	})
	return cost
}
