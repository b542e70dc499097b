package ivm

import (
	"fmt"
	"math"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file compiles LIMIT and DISTINCT ON into op.TopK, which keeps the first rows of each group in an order.

// limit compiles LIMIT as a top-k with one group. Without ORDER BY the rows are in the order of their bytes.
func (c *compiler) limit(n *plan.Limit) (*nodeOutput, error) {
	if n.WithTies && n.Offset != nil {
		return nil, unsupported("FETCH FIRST WITH TIES after an OFFSET")
	}
	count, err := evalLimit(n.Count, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	offset, err := evalLimit(n.Offset, 0)
	if err != nil {
		return nil, err
	}
	input, keys := n.Input, n.Keys
	if p, ok := input.(*plan.Project); ok { // The limit moves below the projection, which may drop the columns of the ORDER BY.
		if s, ok := p.Input.(*plan.Sort); ok {
			cut := *n
			cut.Input = s
			pushed := *p
			pushed.Input = &cut
			return c.compile(&pushed, allColumns(n))
		}
	}
	if s, ok := input.(*plan.Sort); ok {
		input, keys = s.Input, s.Keys
	}
	spec := op.TopKSpec{Offset: offset, Limit: count}
	// WITH TIES keeps the rows whose rank() is at most the count.
	if n.WithTies {
		spec.Ranking = op.Rank
	}
	return c.topK(input, allColumns(input), nil, keys, spec)
}

// evalLimit returns the value of a LIMIT or OFFSET clause. If the clause is missing or NULL, it returns the parameter otherwise.
func evalLimit(e expr.Expr, otherwise int64) (int64, error) {
	if e == nil {
		return otherwise, nil
	}
	v, err := constantOf(e, expr.Settings{})
	if err != nil || v.IsNull() {
		return otherwise, err
	}
	if v.Int() < 0 {
		return 0, unsupported("a negative LIMIT or OFFSET")
	}
	return v.Int(), nil
}

// distinctOn compiles DISTINCT ON as a top-k that keeps the first row of each group.
func (c *compiler) distinctOn(n *plan.Distinct) (*nodeOutput, error) {
	input, keys := sortedInput(n.Input)
	return c.topK(input, allColumns(input), n.On, keys, op.TopKSpec{Limit: 1})
}

// topK compiles a top-k, which emits the needed columns of the first rows of each group. A rank, if one is needed, follows those columns.
func (c *compiler) topK(input plan.Node, need map[int]bool, groups []expr.Expr, keys []plan.SortKey, spec op.TopKSpec) (*nodeOutput, error) {
	in, err := c.compile(input, columnsOf(columnsOf(need, groups...), orderExprs(keys)...))
	if err != nil {
		return nil, err
	}
	s, sorted, err := c.addSortKey(in, nil, keys, sortedColumns(need))
	if err != nil {
		return nil, err
	}
	if s, spec.Keys, err = c.addGroupKeys(s, groups); err != nil {
		return nil, err
	}
	spec.Order = sorted.Order
	spec.Show = sorted.Columns
	spec.AppendOnly = in.appendOnly && spec.Offset == 0
	t, err := op.NewTopK(s.schema, spec)
	if err != nil {
		return nil, err
	}
	out := &nodeOutput{columnIndex: map[int]int{}, schema: t.Schema()}
	out.appendColumns(in, sortedColumns(need), 0)
	order := orderColumn(in, keys)
	label := fmt.Sprintf("top %d offset %d by %s in groups %v of %v", spec.Limit, spec.Offset, &order, spec.Keys, spec.Show)
	if spec.Numbered {
		out.columnIndex[len(input.Columns())], out.types = len(out.types), append(out.types, row.T(row.Int8))
		label += " with " + spec.Ranking.String()
	} else if spec.Ranking != op.RowNumber {
		label += " by " + spec.Ranking.String()
	}
	if spec.AppendOnly {
		label += ", append-only"
	}
	out.wire = c.graph.Add(t, label, s.wire)
	return out, nil
}
