package ivm

import (
	"fmt"
	"slices"
	"strings"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// In WHERE x > (SELECT avg(x) FROM t), nearly every change moves the subquery's value, and a join would then compare all rows again. This
// file compiles such a condition as an op.Threshold instead, which keeps the rows sorted by x and reads only the rows between the old and
// the new value.

// comparisonOf recognizes a join that only compares each left row with the one row of an uncorrelated subquery, as in WHERE x > (SELECT
// avg(x) ...). The comparison must be <, <=, > or >= of numbers or times, and its subquery side must not be able to fail (see mayFail).
// The result is nil for any other join, in a view with emit = 'on_window_close', and in a view from before catalog.WatermarkSemantics.
func (d *deriver) comparisonOf(n *plan.Join, need map[int]bool) *threshold {
	width := len(n.Left.Columns())
	call, isCall := n.Cond.(*expr.Call)
	_, neededOfRight := sidesOf(need, width)
	isFilter := (n.Kind == plan.Inner || n.Kind == plan.Semi) && len(n.LeftKeys) == 0 && len(neededOfRight) == 0
	if !d.hasOrderedOperators || d.final || !isFilter {
		return nil
	}
	isInequality := isCall && commutedOperator[call.Func.Name] != "" && call.Func.Routine == nil
	if !isInequality || !hasOneRow(n.Right) || isTemporalJoin(n) {
		return nil
	}
	t := &threshold{call.Args[0], call.Args[1], call.Func.Name}
	// The operands are swapped if the subquery is written first, so that t.value is the row's value and t.limit is the subquery's.
	if _, right := sidesOf(columnsOf(nil, t.value), width); len(right) > 0 {
		t = &threshold{t.limit, t.value, commutedOperator[t.operator]}
	}
	_, right := sidesOf(columnsOf(nil, t.value), width)
	left, _ := sidesOf(columnsOf(nil, t.limit), width)
	mixesSides := len(right) > 0 || len(left) > 0 // t.value may read only the left row, and t.limit only the subquery's row.
	typ, comparable := keyType(t.value.Type(), t.limit.Type())
	if mixesSides || !comparable || !isNumberOrTime(typ) || anySubexpr(t.limit, mayFail) {
		return nil
	}
	t.value, t.limit = widenKey(t.value, typ), widenKey(shiftColumns(t.limit, -width), typ)
	if t.value.Type().OID != t.limit.Type().OID {
		return nil
	}
	return t
}

// hasOneRow reports whether a plan has at most one row, because it aggregates without groups.
func hasOneRow(n plan.Node) bool {
	switch n := n.(type) {
	case *plan.Project, *plan.Filter:
		return hasOneRow(n.Inputs()[0])
	case *plan.Aggregate:
		return len(n.Groups) == 0 && n.Sets == nil
	}
	return false
}

// hasFixedSize reports whether the number of a plan's rows has a bound that does not depend on the data.
func hasFixedSize(n plan.Node) bool {
	switch n.(type) {
	case *plan.Values, *plan.Project, *plan.Filter, *plan.Join:
		return !slices.ContainsFunc(n.Inputs(), func(in plan.Node) bool { return !hasFixedSize(in) })
	}
	return hasOneRow(n)
}

// mayFail reports whether the top operation of e can fail on ordinary values, as a division can. A comparison whose subquery side may fail
// must not become an op.Threshold. That operator always evaluates this side, whereas the query does so only if it has a row to compare.
func mayFail(e expr.Expr) bool {
	switch e := e.(type) {
	case *expr.Column, *expr.Const, *expr.Coalesce:
		return false
	case *expr.Cast:
		return e.Context != expr.Implicit && !isWidening(e)
	case *expr.Call:
		if e.Func.Routine != nil {
			return true
		}
		if e.Func.Name == "/" {
			return !isNonzero(e.Args[1])
		}
		return !slices.Contains([]string{"+", "-", "*", "abs", "round", "trunc", "floor", "ceil", "ceiling"}, e.Func.Name)
	}
	return true
}

// isWidening reports whether a cast converts a number to float8, or to numeric without a precision.
func isWidening(c *expr.Cast) bool {
	from, to := row.KindOf(c.Arg.Type().OID), c.Type()
	isNumber := from == row.KindInt || from == row.KindFloat || from == row.KindNumeric
	return isNumber && (to.OID == row.Float8 || to.OID == row.Numeric && to.Mod == 0)
}

func isNonzero(e expr.Expr) bool {
	c, isConst := e.(*expr.Const)
	return isConst && strings.ContainsAny(c.Value.Text(c.Typ), "123456789")
}

// comparison compiles a join that comparisonOf has recognized as an op.Threshold: a filter whose limit is the subquery's current value.
func (c *compiler) comparison(n *plan.Join, t *threshold, need map[int]bool) (*nodeOutput, error) {
	s, spec, err := c.thresholdInput(n, t, need)
	if err != nil {
		return nil, err
	}
	typ := t.limit.Type()
	limit, err := c.compile(&plan.Project{Output: plan.Output{Cols: []plan.Column{{Type: typ}}}, Input: n.Right, Exprs: []expr.Expr{t.limit}}, map[int]bool{0: true})
	if err != nil {
		return nil, err
	}
	// A subquery without a row has the value NULL, so no row passes the filter then.
	spec.None = t.limitKey(row.Null)
	spec.LimitKeyOf = func(rec arrow.Record, i int) []byte {
		return t.limitKey(row.PeekArrow(rec.Column(limit.columnIndex[0]), i, typ))
	}
	filter, err := op.NewThreshold(s.schema, spec)
	if err != nil {
		return nil, err
	}
	out := &nodeOutput{columnIndex: map[int]int{}, schema: filter.Schema()}
	out.appendColumns(s, sortedColumns(need), 0)
	label := fmt.Sprintf("compare with a subquery: $%d %s its $%d keep %v", spec.Order, t.operator, limit.columnIndex[0], spec.Columns)
	out.wire = c.graph.Add(filter, label, s.wire, limit.wire)
	return out, nil
}
