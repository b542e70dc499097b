package ivm

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file compiles the window functions (OVER) that do not wait for a watermark. Their operator stores each partition's rows in order.
// After a change it resumes a running function from a saved state, recomputes the neighbouring rows if the frames are bounded, and
// otherwise recomputes the partition. A filter on a rank, as in WHERE rn <= 10, becomes a top-k instead.

// compileWindow compiles the window functions of n whose columns are in need. Each distinct OVER clause gets one operator. It adds the operator
// for the clause of the last needed function, and calls itself for the remaining functions, which become that operator's input.
func (c *compiler) compileWindow(n *plan.Window, need map[int]bool) (*nodeOutput, error) {
	if plan.HasSubquery(n) {
		return nil, unsupported("a subquery in a window function")
	}
	if inInputOrder(n) {
		return nil, unsupported("a window function that takes its order from a subquery")
	}
	width := len(n.Input.Columns())
	_, wanted := sidesOf(need, width)
	if len(wanted) == 0 {
		return c.compile(n.Input, need)
	}
	last := &n.Calls[slices.Max(sortedColumns(wanted))]
	// part is the plan that the row executor runs. It reads rows with n's columns, in which the results of its own calls are still missing,
	// and appends those results.
	part, read := &plan.Window{Output: plan.Output{Cols: slices.Clone(n.Cols)}}, columnsOf(need)
	// shown has the columns of part that the operator emits, and places maps a call's column in n to its column in part.
	shown, places := columnsOf(need), map[int]int{}
	var names []string
	for _, i := range sortedColumns(wanted) {
		if call := n.Calls[i]; identifyWindow(&call) == identifyWindow(last) {
			delete(read, width+i)
			delete(shown, width+i)
			places[width+i], shown[len(part.Cols)] = len(part.Cols), true
			call.PartitionBy = nil // The operator does the partitioning, and passes the row executor one partition at a time.
			part.Calls = append(part.Calls, call)
			part.Cols = append(part.Cols, n.Cols[width+i])
			names = append(names, call.Func.Name)
		}
	}
	read = columnsOf(read, plan.Exprs(part)...)
	p := &subplan{timed: c.timed}
	part.Input = p.addInput(n.Cols, read)
	out, err := p.prepare(part, shown)
	if err != nil {
		return nil, err
	}
	for col, at := range places {
		out.columnIndex[col] = out.columnIndex[at]
	}
	s, err := c.compileWindow(n, columnsOf(read, last.PartitionBy...))
	if err != nil {
		return nil, err
	}
	s, keys, err := c.addGroupKeys(s, last.PartitionBy)
	if err != nil {
		return nil, err
	}
	s, in, err := c.addSortKey(s, keys, last.OrderBy, sortedColumns(read), windowArguments(part.Calls)...)
	if err != nil {
		return nil, err
	}
	if functions := c.derived.runningFunctions(part.Calls); functions != nil {
		return out, c.addRunningOperator(out, functions, in, p, s)
	}
	spec := op.RegroupSpec{Inputs: []op.SortedInput{in}, F: p.run, Output: out.schema, Margin: rowMargin(part.Calls)}
	// With bounded RANGE frames, a change affects only the rows whose sort keys are near its own, plus the margin of the other calls.
	if span, others := splitRangeFrames(part.Calls); span != nil && rowMargin(others) != op.WholeGroup && c.derived.streamSemantics {
		spec.Margin, spec.Near = rowMargin(others), span.near
	}
	return out, c.regroup(out, spec, strings.Join(names, ", ")+" over a window", p, s.wire)
}

// inInputOrder reports whether a window without ORDER BY reads sorted rows, as in row_number() OVER ().
func inInputOrder(n *plan.Window) bool {
	return optimize.Presorted(n.Input) && slices.ContainsFunc(n.Calls, func(c plan.WindowCall) bool { return len(c.OrderBy) == 0 })
}

func identifyWindow(call *plan.WindowCall) string {
	return identify(call.PartitionBy...) + "; " + identify(orderExprs(call.OrderBy)...) + describeDirections(call.OrderBy)
}

// rowMargin returns how many rows before the current row plus how many after it the calls read, or op.WholeGroup if that has no bound.
func rowMargin(calls []plan.WindowCall) int64 {
	var first, last int64
	for i := range calls {
		for _, b := range rowBounds(&calls[i]) {
			rows, ok := rowOffset(b)
			if !ok {
				return op.WholeGroup
			}
			first, last = min(first, rows), max(last, rows)
		}
	}
	return last - first
}

// rowBounds returns the bounds, counted in rows from the current row, of the rows that a window function reads. It returns UNBOUNDED PRECEDING
// for a function whose reach cannot be counted in rows.
func rowBounds(call *plan.WindowCall) []plan.Bound {
	switch name := call.Func.Name; {
	case (name == "lag" || name == "lead") && !call.IgnoreNulls:
		return []plan.Bound{shiftOf(call)}
	case call.Frame.Mode == plan.Rows && readsFrame(call):
		return []plan.Bound{call.Frame.Start, call.Frame.End}
	}
	return []plan.Bound{{Kind: plan.UnboundedPreceding}}
}

// shiftOf returns the position of the row that a call of lag or lead reads, as a frame bound such as 1 PRECEDING.
func shiftOf(call *plan.WindowCall) plan.Bound {
	b := plan.Bound{Kind: plan.Following, Offset: expr.Bigint(1)}
	if call.Func.Name == "lag" {
		b.Kind = plan.Preceding
	}
	if len(call.Args) > 1 {
		b.Offset = call.Args[1]
	}
	return b
}

// readsFrame reports whether a call reads only the rows of its frame.
func readsFrame(call *plan.WindowCall) bool {
	name := call.Func.Name
	return call.Func.Kind == expr.AggregateFunc || name == "first_value" || name == "last_value" || name == "nth_value"
}

// rowOffset returns how many rows after the current row a frame bound lies, which is negative for PRECEDING. ok is false unless that number is
// a constant that fits into 32 bits.
func rowOffset(b plan.Bound) (rows int64, ok bool) {
	if b.Offset == nil {
		return 0, b.Kind == plan.CurrentRow
	}
	v, err := constantOf(b.Offset, expr.Settings{})
	rows = v.Int()
	if b.Kind == plan.Preceding {
		rows = -rows
	}
	return rows, err == nil && rows == int64(int32(rows))
}

var rankings = map[string]op.Ranking{"row_number": op.RowNumber, "rank": op.Rank, "dense_rank": op.DenseRank}

// rankBound describes a filter on a rank, as in WHERE rn <= 10. window is the node below the filter that computes the rank, and spec is the
// top-k that can replace both. rest has the filter's conditions that the top-k does not enforce.
type rankBound struct {
	window *plan.Window
	spec   op.TopKSpec
	rest   []expr.Expr
}

// rankBoundOf returns the rankBound of a node, or nil if the node is not such a filter.
func rankBoundOf(n plan.Node) *rankBound {
	f, ok := n.(*plan.Filter)
	if !ok {
		return nil
	}
	w, ok := f.Input.(*plan.Window)
	if !ok || len(w.Calls) != 1 || inInputOrder(w) {
		return nil
	}
	ranking, ok := rankings[w.Calls[0].Func.Name]
	conds := []expr.Expr{f.Cond}
	if and, several := f.Cond.(*expr.And); several {
		conds = slices.Clone(and.Args)
	}
	// The loop looks for the first condition of the form rank <= k, rank < k or rank = k, where k is an integer constant.
	for i, cond := range conds {
		name, other := optimize.ComparedWith(cond, &expr.Column{Index: len(w.Input.Columns()), Typ: w.Calls[0].Typ})
		most, fixed := other.(*expr.Const)
		if !ok || !fixed || name[0] == '>' || most.Value.Kind() != row.KindInt {
			continue
		}
		spec := op.TopKSpec{Limit: max(most.Value.Int(), 0), Ranking: ranking}
		if name == "<" {
			spec.Limit--
		}
		// The top-k enforces the condition, except that rank = k with k other than 1 must still reject the lower ranks.
		if name != "=" || spec.Limit == 1 {
			conds = slices.Delete(conds, i, i+1)
		}
		return &rankBound{w, spec, conds}
	}
	return nil
}

// topRanks compiles a filter on a rank, such as WHERE rn <= 10, together with its window function as a top-k.
func (c *compiler) topRanks(b *rankBound, need map[int]bool) (*nodeOutput, error) {
	input, call := b.window.Input, &b.window.Calls[0]
	kept, rank := sidesOf(columnsOf(need, b.rest...), len(input.Columns()))
	b.spec.Numbered = len(rank) > 0
	s, err := c.topK(input, kept, call.PartitionBy, call.OrderBy, b.spec)
	if err != nil || len(b.rest) == 0 {
		return s, err
	}
	return c.addFilter(s, s.remap(&expr.And{Args: b.rest}))
}
