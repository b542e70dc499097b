package plan

import (
	"slices"

	"github.com/miracledb/miracledb/sql/expr"
)

// AllColumns marks every column of n as needed.
func AllColumns(n Node) []bool { return slices.Repeat([]bool{true}, len(n.Columns())) }

// MarkColumns marks the columns of the input row that expressions of any kind read.
func MarkColumns(need []bool, es ...expr.Expr) {
	// The Values only carries the expressions into WalkAll, which skips nil and enters subqueries.
	WalkAll(&Values{Rows: [][]expr.Expr{es}}, func(e expr.Expr, depth int) {
		if c, ok := e.(*expr.Column); ok && c.Depth == depth {
			need[c.Index] = true
		}
	})
}

// InputNeeds reports which columns of each input the row executor reads to give the needed columns of n.
func InputNeeds(n Node, need []bool) (needs [][]bool) {
	for _, in := range n.Inputs() {
		needs = append(needs, AllColumns(in))
	}
	switch n := n.(type) {
	case *Filter, *Sort, *Limit, *Window, *With, *Secured:
		copy(needs[0], need)
		MarkColumns(needs[0], Exprs(n)...)
	case *Match:
		all := make([]bool, n.ReadColumn(len(n.Reads)))
		copy(all, need[:len(needs[0])])
		MarkColumns(all, Exprs(n)...)
		copy(needs[0], all)
	case *Aggregate:
		clear(needs[0])
		MarkColumns(needs[0], Exprs(n)...)
	case *Project, *ProjectSet:
		clear(needs[0])
		for i, e := range Exprs(n) {
			if _, passed := e.(*expr.Column); !passed || need[i] {
				MarkColumns(needs[0], e)
			}
		}
	case *Join:
		if width := len(needs[0]); !n.Lateral {
			both := make([]bool, width+len(needs[1]))
			copy(both, need)
			MarkColumns(both, n.Cond)
			needs[0], needs[1] = both[:width], both[width:]
			MarkColumns(needs[0], n.LeftKeys...)
			MarkColumns(needs[1], n.RightKeys...)
		}
	}
	return needs
}
