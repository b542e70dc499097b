package ivm

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file makes now() incremental. The log's time is the one row of a pseudo-relation, clock, and withClock turns a use of now() in a filter,
// a projection or an aggregate into a join with it. A condition such as ts > now() - interval '1 hour' is a temporal filter. thresholdOf
// recognizes its join, and compiler.threshold compiles it to an op.Threshold, which keeps the rows in order and emits only those that the
// moving limit passes.

// clock is the pseudo-relation from which a view reads now(). Its one row has the log's time. It is in no catalog, and each Program makes the
// deltas for it.
var clock = &catalog.Relation{ID: 1 << 31, Name: "clock", Kind: catalog.Table, Columns: []catalog.Column{{Name: "now", Type: row.T(row.TimestampTZ)}}}

// clockDelta returns the delta that moves the clock from one time to another. from is op.Before if the clock has no row yet.
func clockDelta(from, to int64) delta.Delta {
	b := row.NewBuilder(nil, clock.RowSchema())
	defer b.Release()
	d := delta.Delta{Relation: clock.ID}
	if from != op.Before {
		b.AppendRow(row.Row{row.NewTimestamp(from)})
		d.Weights = []int64{-1, 1}
	}
	b.AppendRow(row.Row{row.NewTimestamp(to)})
	d.Rows = b.NewRecord()
	return d
}

func isNow(e expr.Expr) bool {
	return expr.CallOf(e, "now", "transaction_timestamp", "statement_timestamp") != nil
}

func anySubexpr(e expr.Expr, is func(expr.Expr) bool) (found bool) {
	expr.Walk(e, func(x expr.Expr) bool {
		found = found || is(x)
		return !found
	})
	return found
}

func hasNow(e expr.Expr) bool { return anySubexpr(e, isNow) }

func isSubquery(e expr.Expr) bool { _, ok := e.(*expr.Subquery); return ok }

// callsNow reports whether any part of a plan calls now() or another function of the current time.
func callsNow(node plan.Node) (found bool) {
	readsClock := func(e expr.Expr) bool {
		if age := expr.CallOf(e, "age"); age != nil {
			return len(age.Args) == 1 // With one argument, age subtracts from the current date.
		}
		return isNow(e) || expr.CallOf(e, "clock_timestamp") != nil
	}
	visitNodes(node, func(n plan.Node) {
		found = found || slices.ContainsFunc(plan.Exprs(n), func(e expr.Expr) bool { return anySubexpr(e, readsClock) })
	})
	return found
}

// withClock rewrites a plan node that calls now(), so that it reads the time from a join with the one-row relation clock. A filter condition
// becomes a semi join, which compiles to an op.Threshold if it compares a value of each row with the time.
func withClock(n plan.Node, zoned bool) plan.Node {
	if !slices.ContainsFunc(plan.Exprs(n), hasNow) {
		return n
	}
	switch n := n.(type) {
	case *plan.Filter:
		in := n.Input
		for _, timed := range []bool{false, true} { // Conditions without now() come first, so that the Threshold does not store rows that they reject.
			for _, cond := range expr.Conjuncts(n.Cond) {
				switch {
				case hasNow(cond) != timed:
				case timed && !anySubexpr(cond, isSubquery):
					in = joinClock(plan.Semi, in, readClock(in, rewriteAgeCondition(cond, zoned)))
				default:
					in = &plan.Filter{Input: in, Cond: cond}
				}
			}
		}
		return in
	case *plan.Project, *plan.Aggregate:
		in := n.Inputs()[0]
		return n.WithInputs([]plan.Node{joinClock(plan.Inner, in, nil)}).MapExprs(func(e expr.Expr) expr.Expr { return readClock(in, e) })
	}
	return n
}

func joinClock(kind plan.JoinKind, in plan.Node, cond expr.Expr) plan.Node {
	scan := &plan.Scan{Output: plan.Output{Cols: []plan.Column{{Name: "now", Type: clock.Columns[0].Type}}}, Relation: clock}
	j := &plan.Join{Output: plan.Output{Cols: in.Columns()}, Kind: kind, Left: in, Right: scan, Cond: cond}
	if kind == plan.Inner {
		j.Cols = slices.Concat(j.Cols, scan.Cols)
	}
	return j
}

// readClock replaces each call of now() in e with the clock's column, which follows the columns of in.
func readClock(in plan.Node, e expr.Expr) expr.Expr {
	return rewrite(e, func(x expr.Expr) expr.Expr {
		if isNow(x) {
			return &expr.Column{Index: len(in.Columns()), Typ: x.Type()}
		}
		return nil
	})
}

// commutedOperator maps a comparison to the one that holds with its sides exchanged.
var commutedOperator = map[string]string{"<": ">", "<=": ">=", ">": "<", ">=": "<="}

// rewriteAgeCondition rewrites a condition such as now() - ts < interval into now() - interval < ts, which has now() and the row's value on
// different sides. zoned says that the view has a time zone, in which a day may not have 24 hours.
func rewriteAgeCondition(cond expr.Expr, zoned bool) expr.Expr {
	test, ok := cond.(*expr.Call)
	if !ok || commutedOperator[test.Func.Name] == "" {
		return cond
	}
	age, isCall := test.Args[0].(*expr.Call)
	limit, isConst := test.Args[1].(*expr.Const)
	if !isCall || !isConst || age.Func != expr.Lookup("-", row.TimestampTZ, row.TimestampTZ) || hasMonths(limit.Value) {
		return cond
	}
	// In a difference of timestamps a day always has 24 hours, so the days of the interval are converted to microseconds.
	if length, ok := plan.Duration(limit.Value); zoned && ok {
		limit = &expr.Const{Value: row.NewInterval(0, 0, length.Microseconds()), Typ: limit.Typ}
	}
	then := &expr.Call{Func: expr.Lookup("-", row.TimestampTZ, row.Interval), Args: []expr.Expr{age.Args[0], limit}, Typ: row.T(row.TimestampTZ)}
	return &expr.Call{Func: expr.Lookup(test.Func.Name, row.TimestampTZ, row.TimestampTZ), Args: []expr.Expr{then, age.Args[1]}, Typ: test.Typ}
}

// threshold is a comparison such as ts > now() - interval '1 hour'. value, the left side, is computed from each row. limit, the right side, is
// the same for all rows. operator is <, <=, > or >=.
type threshold struct {
	value, limit expr.Expr
	operator     string
}

// thresholdOf recognizes a semi join with the clock that compares a value of each row with the time. It returns nil for any other join.
func thresholdOf(n *plan.Join) *threshold {
	scan, isScan := n.Right.(*plan.Scan)
	call, isCall := n.Cond.(*expr.Call)
	if !isScan || scan.Relation != clock || !isCall || commutedOperator[call.Func.Name] == "" {
		return nil
	}
	// The clock's column follows the left side's columns. The operands are swapped if necessary, so that t.limit is the one that reads it.
	// t.limit must read no other column, and t.value must not read the clock.
	now := len(n.Left.Columns())
	t := &threshold{call.Args[0], call.Args[1], call.Func.Name}
	if columnsOf(nil, t.value)[now] {
		t = &threshold{t.limit, t.value, commutedOperator[t.operator]}
	}
	if columnsOf(nil, t.value)[now] || len(columnsOf(nil, t.limit)) != 1 {
		return nil
	}
	t.limit = shiftColumns(t.limit, -now)
	for _, side := range []*expr.Expr{&t.value, &t.limit} { // Both sides are compared as encoded keys, so they must have the same type.
		switch (*side).Type().OID {
		case row.Date, row.Timestamp:
			*side = &expr.Cast{Arg: *side, To: row.T(row.TimestampTZ), Context: expr.Implicit}
		case row.Int2, row.Int4:
			*side = widenKey(*side, row.T(row.Int8))
		}
	}
	if t.value.Type().OID != t.limit.Type().OID {
		return nil
	}
	return t
}

// isMonotonic reports whether t.limit never decreases as now() advances, except when the view's time zone changes its offset.
func (t *threshold) isMonotonic() bool {
	for e := t.limit; e != nil; e = monotonicLimitArg(e) {
		if _, ok := e.(*expr.Column); ok {
			return true
		}
	}
	return false
}

// monotonicLimitArg returns the argument of which e is a non-decreasing function, or nil. Beyond what monotonicArg recognizes, it accepts a conversion
// to UTC and arithmetic on the epoch.
func monotonicLimitArg(e expr.Expr) expr.Expr {
	switch e := e.(type) {
	case *expr.Cast:
		if isNumber(e.To) && isNumber(e.Arg.Type()) {
			return e.Arg
		}
	case *expr.Call:
		switch name := e.Func.Name; {
		case len(e.Args) != 2:
		case name == "timezone" && isTime(e.Typ) && constantText(e.Args[0]) == "utc",
			(name == "extract" || name == "date_part") && constantText(e.Args[0]) == "epoch":
			return e.Args[1]
		case isNumber(e.Typ) && slices.Contains([]string{"+", "-", "*", "/"}, name):
			// Arithmetic with a positive constant as its second operand preserves the order of the first.
			if by, _ := strconv.ParseFloat(constantText(e.Args[1]), 64); by > 0 {
				return e.Args[0]
			}
		}
	}
	arg, _ := monotonicArg(e)
	return arg
}

func isNumber(t row.Type) bool {
	return t.OID == row.Int4 || t.OID == row.Int8 || t.OID == row.Float8 || t.OID == row.Numeric
}

// constantText returns the text of a constant in lower case. It returns "" for NULL and for an expression that is not a constant.
func constantText(e expr.Expr) string {
	if c, ok := e.(*expr.Const); ok && !c.Value.IsNull() {
		return strings.ToLower(c.Value.Text(c.Typ))
	}
	return ""
}

// limitKeyFunc returns a function that evaluates t.limit for a value of now(), and encodes the result for comparison with the rows' sort keys
// (see limitKey).
func (t *threshold) limitKeyFunc(settings expr.Settings) (func(int64) ([]byte, error), error) {
	limit, err := expr.Compile(t.limit)
	return func(now int64) ([]byte, error) {
		v, err := limit(settings.Ctx(), row.Row{row.NewTimestamp(now)})
		if err != nil {
			return nil, err
		}
		return t.limitKey(v), nil
	}, err
}

// floorKeyFunc is like limitKeyFunc, but its function returns the least value that t.limit has at the given time or at any later time. The two
// differ only if the limit falls when the time zone changes its offset. floorKeyFunc returns nil if that cannot happen.
func (t *threshold) floorKeyFunc(settings expr.Settings) (func(int64) ([]byte, error), error) {
	if settings.Zone == nil || !anySubexpr(t.limit, func(e expr.Expr) bool { return shiftedArgument(e) != nil }) {
		return nil, nil
	}
	least, err := acrossClockChanges(t.limit)
	if err != nil {
		return nil, err
	}
	return (&threshold{t.value, least, t.operator}).limitKeyFunc(settings)
}

// limitKey returns the byte string that divides the rows' sort keys into those below and above a limit. Such a key is the byte 1 followed by
// the encoded value, so nil is below all keys and 0xff above them.
func (t *threshold) limitKey(limit row.Value) []byte {
	switch {
	case limit.IsNull() && t.operator[0] == '<': // No row satisfies a comparison with NULL.
		return nil
	case limit.IsNull():
		return []byte{0xff}
	}
	key := row.AppendKey([]byte{1}, t.limit.Type(), limit, false)
	if t.operator == ">" || t.operator == "<=" {
		key = append(key, 0) // The extra byte puts the returned key after the rows that equal the limit.
	}
	return key
}

// thresholdInput compiles the left side of n as the input of an op.Threshold. It drops the rows in which t.value is NULL, and adds a sort key
// over t.value.
func (c *compiler) thresholdInput(n *plan.Join, t *threshold, need map[int]bool) (s *nodeOutput, spec op.ThresholdSpec, err error) {
	s, err = c.compile(&plan.Filter{Input: n.Left, Cond: &expr.IsNull{Arg: t.value, Negated: true}}, columnsOf(need, t.value))
	if err != nil {
		return nil, spec, err
	}
	s, in, err := c.addSortKey(s, nil, []plan.SortKey{{Expr: t.value}}, sortedColumns(need))
	return s, op.ThresholdSpec{Order: in.Order, Columns: in.Columns, Below: t.operator[0] == '<'}, err
}

func (c *compiler) threshold(n *plan.Join, t *threshold, need map[int]bool) (*nodeOutput, error) {
	s, spec, err := c.thresholdInput(n, t, need)
	if err != nil {
		return nil, err
	}
	spec.Rising = t.isMonotonic()
	if spec.LimitKeyAt, err = t.limitKeyFunc(c.timed.settings); err != nil {
		return nil, err
	}
	// Under a Rising limit, the operator drops the rows below it. Floor makes it keep those to which the limit may fall back when the time zone
	// changes its offset. An append-only filter gets no Floor, because it must not retract a row when the limit falls.
	if spec.Rising && !c.derived.propertiesOf(n).appendOnly() {
		if spec.Floor, err = t.floorKeyFunc(c.timed.settings); err != nil {
			return nil, err
		}
	}
	filter, err := op.NewThreshold(s.schema, spec)
	if err != nil {
		return nil, err
	}
	c.timed.thresholds = append(c.timed.thresholds, filter)
	out := &nodeOutput{columnIndex: map[int]int{}, schema: filter.Schema()}
	out.appendColumns(s, sortedColumns(need), 0)
	label := fmt.Sprintf("temporal filter: key %d %s %s keep %v", spec.Order, t.operator, describe(t.limit), spec.Columns)
	out.wire = c.graph.Add(filter, label, s.wire, c.graph.Input(clock.ID, nil, "clock"))
	return out, nil
}
