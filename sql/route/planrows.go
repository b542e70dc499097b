package route

import "github.com/miracledb/miracledb/sql/plan"

// planRows estimates the rows of one loop of a node as those of the largest relation below it.
func (s *Frame) planRows(_ *explainedRun, n plan.Node) (most float64) {
	plan.Walk(n, func(n plan.Node) bool {
		if scan, ok := n.(*plan.Scan); ok {
			most = max(most, float64(s.Estimate(scan.Relation)))
		}
		return true
	})
	return most
}
