package ivm

import (
	"fmt"

	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/plan"
)

// match compiles MATCH_RECOGNIZE. Unless a watermark makes the matches final, it keeps the rows of each partition, and searches a partition
// again when one of its rows changes.
func (c *compiler) match(n *plan.Match, need map[int]bool) (*nodeOutput, error) {
	part := *n
	part.PartitionBy = nil // The operator does the partitioning, and passes the row executor one partition at a time.
	read, _ := sidesOf(columnsOf(need, plan.Exprs(&part)...), len(n.Input.Columns()))
	if c.derived.closesMatches(n) {
		return c.finalMatch(n, read, need)
	}
	p := &subplan{timed: c.timed}
	part.Input = p.addInput(n.Input.Columns(), read)
	out, err := p.prepare(&part, need)
	if err != nil {
		return nil, err
	}
	s, err := c.compile(n.Input, columnsOf(read, n.PartitionBy...))
	if err != nil {
		return nil, err
	}
	s, keys, err := c.addGroupKeys(s, n.PartitionBy)
	if err != nil {
		return nil, err
	}
	// The operator stores the rows by the first sort key only, because the row executor's plan still has the whole ORDER BY.
	s, in, err := c.addSortKey(s, keys, n.OrderBy[:1], sortedColumns(read))
	if err != nil {
		return nil, err
	}
	spec := op.RegroupSpec{Inputs: []op.SortedInput{in}, F: p.run, Output: out.schema, Margin: op.WholeGroup}
	return out, c.regroup(out, spec, "MATCH_RECOGNIZE", p, s.wire)
}

// describeMatch returns the part of a Match's description that its expressions do not show.
func describeMatch(n *plan.Match) string {
	text := fmt.Sprintf(" pattern (%s) within %v%s variables %q sets %v skip %d %d all rows %v %v %v", n.Pattern, n.Within, describeDirections(n.OrderBy),
		n.Variables, n.Sets, n.Skip, n.SkipSet, n.AllRows, n.OmitEmpty, n.WithUnmatched)
	for i, condition := range n.Define {
		if condition != nil {
			text += fmt.Sprintf(" define %d", i)
		}
	}
	for _, r := range n.Reads {
		text += fmt.Sprintf(" read %d final %v", r.Set, r.Final)
		if a := r.Aggregate; a != nil {
			text += fmt.Sprintf(" %s/%d distinct %v filter %v%s", a.Func.Name, len(a.Args), a.Distinct, a.Filter != nil, describeDirections(a.OrderBy))
		} else {
			text += fmt.Sprintf(" first %v %d %+d", r.First, r.Offset, r.Shift)
		}
	}
	return text
}
