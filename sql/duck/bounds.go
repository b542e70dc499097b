package duck

import (
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// Bound says that a query reads only rows whose integer, date or timestamp column lies from Low to High, both included.
type Bound struct {
	Column    int
	Low, High int64
}

// Bounds are those of Relations[relation]: its Source may leave out rows that are outside any of them.
func (t *Translated) Bounds(relation int) (bounds []Bound) {
	scans := 0
	for _, n := range t.nodes {
		if n.Relation == t.Relations[relation] {
			scans, bounds = scans+1, t.bounds[n]
		}
	}
	if scans > 1 { // they share one Source
		return nil
	}
	return bounds
}

// noteBounds finds the comparisons of a column with a constant in a filter over a scan.
func (t *translator) noteBounds(f *plan.Filter) {
	scan, ok := f.Input.(*plan.Scan)
	if !ok {
		return
	}
	for _, term := range expr.Conjuncts(f.Cond) {
		call, ok := term.(*expr.Call)
		if !ok || !isComparison(call) {
			continue
		}
		for side, arg := range call.Args {
			column, isColumn := arg.(*expr.Column)
			v, isConstant := t.constant(call.Args[1-side])
			isOwnColumn, hasValue := isColumn && column.Depth == 0, isConstant && !v.IsNull()
			if !isOwnColumn || !hasValue || !sameUnit(column.Typ, call.Args[1-side].Type()) {
				continue
			}
			b := Bound{column.Index, v.Int(), v.Int()}
			switch sign := call.Func.Name[0]; {
			case sign == '=':
			case (sign == '<') == (side == 0): // "column < constant" or "constant > column"
				b.Low = math.MinInt64
			default:
				b.High = math.MaxInt64
			}
			t.bounds[scan] = append(t.bounds[scan], b)
		}
	}
}

func isComparison(c *expr.Call) bool {
	return len(c.Args) == 2 && slices.Contains([]string{"=", "<", "<=", ">", ">="}, c.Func.Name)
}

// sameUnit reports whether values of two types compare as their integers do.
func sameUnit(a, b row.Type) bool {
	areIntegers := intBits[a.OID] > 0 && intBits[b.OID] > 0
	return areIntegers || a.OID == b.OID && isMoment(a)
}

func isMoment(t row.Type) bool {
	return t.OID == row.Date || t.OID == row.Timestamp || t.OID == row.TimestampTZ
}

// FoldTimes computes the times and intervals that are constant in one statement, such as now() - $1::interval. A comparison with
// them then bounds the scan, in any time zone.
func FoldTimes(n plan.Node, ectx *expr.Ctx) plan.Node {
	return plan.RewriteExprs(n, func(e expr.Expr, _ int) expr.Expr {
		return expr.Rewrite(e, func(e expr.Expr) expr.Expr {
			switch e := e.(type) {
			case *expr.Cast:
				return foldTime(e, ectx)
			case *expr.Call:
				if isComparison(e) {
					return inColumnType(e, ectx)
				}
				if e.Func.Kind == expr.ScalarFunc && e.Func.Volat != expr.Volatile && !e.Func.Queries && e.Func.Routine == nil {
					return foldTime(e, ectx)
				}
			}
			return e
		})
	})
}

func isFixed(e expr.Expr) bool {
	switch e.(type) {
	case *expr.Const, *expr.Param:
		return true
	}
	return false
}

// foldTime gives e's value when e is a time or an interval of constants. An error is left for the executor to raise.
func foldTime(e expr.Expr, ectx *expr.Ctx) expr.Expr {
	if !isMoment(e.Type()) && e.Type().OID != row.Interval {
		return e
	}
	for _, arg := range expr.Children(e) {
		if p, ok := arg.(*expr.Param); !isFixed(arg) || ok && p.N > len(ectx.Params) {
			return e
		}
	}
	if eval, err := expr.Compile(e); err == nil {
		if v, err := eval(ectx, nil); err == nil && !v.IsNull() {
			return &expr.Const{Value: v, Typ: e.Type()}
		}
	}
	return e
}

// inColumnType converts the constant that a timestamp of another type is compared with, where no answer changes by that.
func inColumnType(c *expr.Call, ectx *expr.Ctx) expr.Expr {
	for side, constant := range c.Args {
		from, to := constant.Type(), row.T(c.Args[1-side].Type().OID)
		if !isFixed(constant) || !isMoment(from) || !isMoment(to) || from.OID == to.OID {
			continue
		}
		// A date would lose the time of day, and outside UTC two instants can have the same local time.
		if to.OID == row.Date || from.OID == row.TimestampTZ && ectx.Location.String() != "UTC" {
			continue
		}
		converted := foldTime(&expr.Cast{Arg: constant, To: to, Context: expr.Explicit}, ectx)
		if f, _, _, err := expr.ResolveOperator(c.Func.Name, to, to); err == nil && isFixed(converted) {
			same := *c
			same.Func, same.Args = f, slices.Clone(c.Args)
			same.Args[side] = converted
			return &same
		}
	}
	return c
}
