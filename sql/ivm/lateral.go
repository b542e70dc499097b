package ivm

import (
	"fmt"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/optimize"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file compiles the plan nodes that compute rows from each row of their input: lateral joins, correlated subqueries, set-returning
// functions and as-of joins. All but the as-of join use a subplan, which is a part of the plan that the row executor runs. subplan.addInput returns a
// placeholder node for rows that the circuit supplies, and subplan.prepare takes the plan over those placeholders. expandRows runs a subplan for
// each row without state, whereas regroup stores the rows by key and runs it again for each group that changes.

// sidesOf divides columns of a joined row into those of the left side, which has width columns, and those of the right.
func sidesOf(cols map[int]bool, width int) (left, right map[int]bool) {
	left, right = map[int]bool{}, map[int]bool{}
	for i := range cols {
		if i < width {
			left[i] = true
		} else {
			right[i-width] = true
		}
	}
	return left, right
}

// function compiles functions in FROM that refer to no other FROM item. They become the right side of a lateral join whose left side is a
// single row. Arguments that contain subqueries are computed in that row, so that the functions themselves read no relation.
func (c *compiler) function(n *plan.Function, need map[int]bool) (*nodeOutput, error) {
	left := &plan.Project{Input: &plan.Values{Rows: [][]expr.Expr{{}}}}
	// lift moves an argument with a subquery into the left row, and returns a reference to that column of the outer row.
	lift := func(e expr.Expr) expr.Expr {
		if !plan.HasSubquery(&plan.Project{Exprs: []expr.Expr{e}}) {
			return e
		}
		left.Exprs, left.Cols = append(left.Exprs, e), append(left.Cols, plan.Column{Type: e.Type()})
		return &expr.Column{Depth: 1, Index: len(left.Exprs) - 1, Typ: e.Type()}
	}
	right := n.MapExprs(func(e expr.Expr) expr.Expr {
		if call, ok := e.(*expr.Call); ok && call.Func.Kind == expr.SetFunc {
			return expr.MapChildren(e, lift)
		}
		return lift(e)
	})
	if len(left.Exprs) == 0 {
		return c.lateral(&plan.Join{Output: n.Output, Left: left.Input, Right: n, Lateral: true}, need)
	}
	join := &plan.Join{Output: plan.Output{Cols: slices.Concat(left.Cols, n.Cols)}, Left: left, Right: right, Lateral: true}
	shown := &plan.Project{Output: n.Output, Input: join}
	for i, col := range n.Cols {
		shown.Exprs = append(shown.Exprs, &expr.Column{Index: len(left.Cols) + i, Typ: col.Type})
	}
	return c.compile(shown, need)
}

func (c *compiler) projectSet(n *plan.ProjectSet, need map[int]bool) (*nodeOutput, error) {
	p, part := &subplan{timed: c.timed}, *n
	part.Exprs = slices.Clone(n.Exprs)
	// A plain column that nobody reads becomes NULL, so that the input need not supply it. Set-returning calls decide the number of rows, and stay.
	for i, e := range part.Exprs {
		if _, plain := e.(*expr.Column); plain && !need[i] {
			part.Exprs[i] = &expr.Const{Typ: e.Type()}
		}
	}
	read := columnsOf(nil, part.Exprs...)
	part.Input = p.addInput(n.Input.Columns(), read)
	out, err := p.prepare(&part, need)
	if err != nil {
		return nil, err
	}
	return out, c.expandRows(out, p, n.Input, read)
}

// expandRows compiles input, and adds a stateless operator that runs the subplan p over each of its rows. It sets out.wire to that operator's
// output. read has the input columns that p needs.
func (c *compiler) expandRows(out *nodeOutput, p *subplan, input plan.Node, read map[int]bool) error {
	in, err := c.compile(input, read)
	if err != nil {
		return err
	}
	var exprs []expr.Expr
	for _, at := range in.indexesOf(p.inputs[0].read) {
		exprs = append(exprs, in.column(at))
	}
	if in, err = c.project(in, exprs, make([]string, len(exprs))); err != nil {
		return err
	}
	out.wire = c.addFallible(&op.Expand{F: p.run}, "expand each row: "+p.label, p.inputs[0].naming, in.wire)
	return nil
}

// lateral compiles a join whose right side depends on the left row. The parts of the right side that do not depend on it become ordinary
// operators. The row executor runs the rest again for the keys that a tick changes. A right side that reads no relation needs no state.
func (c *compiler) lateral(n *plan.Join, need map[int]bool) (*nodeOutput, error) {
	if plan.HasSubquery(n) {
		return nil, unsupported("a subquery in the condition of a lateral join")
	}
	// read has the left columns that the parent, the condition or the right side reads. The right side is wrapped as a subquery to find those.
	read, _ := sidesOf(optimize.ColumnsRead(need, n.Cond, &expr.Subquery{Plan: n.Right}), len(n.Left.Columns()))
	p, join := &subplan{timed: c.timed}, *n
	join.Left = p.addInput(n.Left.Columns(), read)
	var parts []optimize.Independent
	var ok bool
	join.Right, ok = optimize.ReplaceIndependent(n.Right, func(part optimize.Independent) plan.Node {
		parts = append(parts, part)
		return p.addInput(part.Query.Columns(), part.Read)
	})
	if !ok {
		return nil, unsupported("WITH in a correlated query")
	}
	out, err := p.prepare(&join, need)
	if err != nil {
		return nil, err
	}
	if len(parts) == 0 {
		return out, c.expandRows(out, p, n.Left, read)
	}
	keys, err := commonKeys(parts)
	if err != nil {
		return nil, err
	}
	spec := op.RegroupSpec{F: p.run, Output: out.schema, Margin: op.WholeGroup}
	// If a LIMIT or EXISTS makes an error depend on how the rows are batched, each input must reach the executor as a single batch.
	spec.NeedsOneBatch = dependsOnBatches(join.Right, firstRows)
	var wires []circuit.Wire
	for i, part := range append([]optimize.Independent{{Query: n.Left, Read: read}}, parts...) {
		s, in, err := c.sortedSide(part.Query, part.Read, keys[i], slices.Repeat([]bool{true}, len(keys[i])), nil)
		if err != nil {
			return nil, err
		}
		spec.Inputs, wires = append(spec.Inputs, in), append(wires, s.wire)
	}
	return out, c.regroup(out, spec, "a subquery", p, wires...)
}

// commonKeys finds the keys by which the inputs of a correlated subquery can be grouped. parts are the subquery's uncorrelated inputs, and a
// key is a value of the outer row that the subquery equates with an expression of every part. Element 0 of the result has the keys as
// expressions over the outer row, and element i+1 has them as expressions over parts[i].
func commonKeys(parts []optimize.Independent) ([][]expr.Expr, error) {
	keys := make([][]expr.Expr, 1+len(parts))
	for _, left := range parts[0].LeftKeys {
		equal := []expr.Expr{left}
		for _, part := range parts {
			if at := slices.IndexFunc(part.LeftKeys, func(e expr.Expr) bool { return expr.Equal(e, left) }); at >= 0 {
				if _, ok := keyType(left.Type(), part.Keys[at].Type()); ok {
					equal = append(equal, part.Keys[at])
				}
			}
		}
		// The value is a key only if every part has contributed an expression for it.
		if t, _ := keyType(left.Type(), left.Type()); len(equal) == len(keys) {
			for i, e := range equal {
				keys[i] = append(keys[i], widenKey(e, t))
			}
		}
	}
	// Without a key, all rows would form one group that is searched row by row. Running the whole query again is preferred, because that can
	// use the relations' indexes.
	if len(keys[0]) == 0 && len(parts) > 1 {
		return nil, unsupported("a subquery whose relations are not all read by one key")
	}
	return keys, nil
}

// sortedSide compiles one input of a join operator that stores its rows grouped by keys and sorted by order. kept has the columns to store.
func (c *compiler) sortedSide(n plan.Node, kept map[int]bool, keys []expr.Expr, normal []bool, order []plan.SortKey) (*nodeOutput, op.SortedInput, error) {
	s, places, err := c.joinSide(n, columnsOf(columnsOf(kept, keys...), orderExprs(order)...), keys, normal)
	if err != nil {
		return nil, op.SortedInput{}, err
	}
	return c.addSortKey(s, places, order, sortedColumns(kept))
}

// OneGroup is appended, in Program.Reason, to each part of the query that has no grouping key, and so is recomputed from all its rows for each
// change.
const OneGroup = " (all rows are one group)"

// regroup adds an op.Regroup, which runs p again for changed groups, and connects out to its output. The argument what names this part of
// the query in Program.Reason, if the operator recomputes whole groups.
func (c *compiler) regroup(out *nodeOutput, spec op.RegroupSpec, what string, p *subplan, wires ...circuit.Wire) error {
	spec.Stream = p.stream
	for _, in := range p.inputs {
		spec.RowBytes = max(spec.RowBytes, len(in.types)*row.ValueBytes)
	}
	r, err := op.NewRegroup(spec)
	if err != nil {
		return err
	}
	// spec.Margin is the number of neighbouring rows on which a result depends, and spec.Near is set for RANGE frames.
	label := fmt.Sprintf("recompute %d rows around changes", spec.Margin)
	if spec.Near != nil {
		label = "recompute the frames"
	}
	if spec.Margin == op.WholeGroup {
		label = "recompute affected groups"
		if len(spec.Inputs[0].Keys) == 0 {
			what += OneGroup
		}
		if !slices.Contains(c.regrouped, what) {
			c.regrouped = append(c.regrouped, what)
		}
	}
	out.wire = c.addFallible(r, fmt.Sprintf("%s %s: %s", label, describeInputs(spec.Inputs...), p.label), p.inputs[0].naming, wires...)
	return nil
}

// asOfJoin compiles an as-of join. Both sides are sorted by time and then by a constant that breaks ties. The constant puts a left row before
// the right rows of the same time, so that they can match it. If the comparison is strict, the constant puts the left row after them.
func (c *compiler) asOfJoin(n *optimize.NearestJoin, need map[int]bool) (*nodeOutput, error) {
	p := partsOf(&n.Join)
	if p.cond != nil {
		return nil, unsupported("an as-of join by keys of different types")
	}
	// In a view with emit = 'on_window_close', a join of two event times waits for the watermark instead (finalasof.go).
	if c.derived.joinsAtEventTime(n) {
		return c.finalAsOf(n, p, need)
	}
	order := func(time expr.Expr, tie int64) []plan.SortKey {
		return []plan.SortKey{{Expr: time, Desc: n.Order[0].Desc}, {Expr: &expr.Const{Value: row.NewInt(tie), Typ: row.T(row.Int2)}}}
	}
	leftOrder := order(n.Time, -1)
	if n.Strict {
		leftOrder = order(n.Time, 1)
	}
	leftNeed, rightNeed := sidesOf(need, len(n.Left.Columns()))
	l, left, err := c.sortedSide(n.Left, leftNeed, p.left, p.needsNormalizing, leftOrder)
	if err != nil {
		return nil, err
	}
	r, right, err := c.sortedSide(n.Right, rightNeed, p.right, p.needsNormalizing, append(order(n.Order[0].Expr, 0), n.Order[1:]...))
	if err != nil {
		return nil, err
	}
	join, err := op.NewAsOf(left, right)
	if err != nil {
		return nil, err
	}
	out := &nodeOutput{columnIndex: map[int]int{}, schema: join.Schema()}
	out.appendColumns(l, sortedColumns(leftNeed), 0)
	out.appendColumns(r, sortedColumns(rightNeed), len(n.Left.Columns()))
	out.wire = c.graph.Add(join, "as-of join "+describeInputs(left, right), l.wire, r.wire)
	return out, nil
}

// appendColumns appends to s the columns cols of an input's plan node. Column i of the input is column i+shift of the node that s describes.
func (s *nodeOutput) appendColumns(in *nodeOutput, cols []int, shift int) {
	for _, col := range cols {
		s.columnIndex[col+shift], s.types = len(s.types), append(s.types, in.types[in.columnIndex[col]])
	}
}
