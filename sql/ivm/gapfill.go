package ivm

import (
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// gapFill compiles gap filling, which adds a row for each time bucket that a series lacks. The operator stores the buckets of each series,
// and fills a series again when one of its buckets changes.
func (c *compiler) gapFill(n *plan.GapFill, need map[int]bool) (*nodeOutput, error) {
	if plan.HasSubquery(n) {
		return nil, unsupported("a subquery in gap filling")
	}
	width := len(n.Input.Columns())
	input := n.Input
	// Without series columns, a placeholder row keeps the only group from being empty. The row executor's plan filters it out again below.
	if len(n.Series) == 0 {
		input = withPlaceholder(input)
	}
	columns, read := columnRefs(input), allColumns(input)
	// p runs part, a copy of the node, in the row executor over the rows of one series.
	p, part := &subplan{timed: c.timed}, *n
	part.Input = p.addInput(input.Columns(), read)
	if len(n.Series) == 0 {
		part.Input = &plan.Project{Output: plan.Output{Cols: n.Cols[:width]}, Exprs: columns[:width],
			Input: &plan.Filter{Input: part.Input, Cond: columns[width]}}
	}
	out, err := p.prepare(&part, need)
	if err != nil {
		return nil, err
	}
	s, err := c.compile(input, read)
	if err != nil {
		return nil, err
	}
	var series []expr.Expr
	for _, i := range n.Series {
		series = append(series, columns[i])
	}
	s, keys, err := c.addGroupKeys(s, series)
	if err != nil {
		return nil, err
	}
	s, in, err := c.addSortKey(s, keys, []plan.SortKey{{Expr: columns[n.Bucket]}}, sortedColumns(read))
	if err != nil {
		return nil, err
	}
	spec := op.RegroupSpec{Inputs: []op.SortedInput{in}, F: p.run, Output: out.schema, Margin: op.WholeGroup}
	return out, c.regroup(out, spec, "gap filling", p, s.wire)
}

// withPlaceholder adds one placeholder row of NULLs to a plan, and a column that is true in all other rows. An op.Regroup computes only
// groups that have a row, but gap filling without series columns must return its buckets even for an empty input.
func withPlaceholder(n plan.Node) plan.Node {
	boolean := row.T(row.Bool)
	out := plan.Output{Cols: append(slices.Clone(n.Columns()), plan.Column{Name: "real", Type: boolean})}
	var nulls []expr.Expr
	for _, c := range out.Cols {
		nulls = append(nulls, &expr.Const{Typ: c.Type})
	}
	marked := &plan.Project{Output: out, Input: n, Exprs: append(columnRefs(n), &expr.Const{Value: row.NewBool(true), Typ: boolean})}
	return &plan.SetOperation{Output: out, All: true, Left: marked, Right: &plan.Values{Output: out, Rows: [][]expr.Expr{nulls}}}
}

// columnRefs returns a column reference for each output column of n.
func columnRefs(n plan.Node) (columns []expr.Expr) {
	for i, c := range n.Columns() {
		columns = append(columns, &expr.Column{Index: i, Typ: c.Type, Name: c.Name})
	}
	return columns
}

// describeGapFill returns the part of a GapFill's description that its expressions do not show.
func describeGapFill(n *plan.GapFill) string {
	text := fmt.Sprintf(" series %v bucket %d", n.Series, n.Bucket)
	for _, b := range n.Bounds {
		text += " " + b.Op
	}
	for _, f := range n.Fills {
		text += fmt.Sprintf(" %s nulls %v max_gap %v prev %v", f.Method, f.KeepNulls, f.MaxGap != nil, f.Prev != nil)
	}
	return text
}
