package routine

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
)

// integerFunc computes an integer, or a comparison as 0 or 1, from the variables. Counters and loop conditions spend most of their time on
// copying row.Value, which this avoids. It gives up (ok is false) on a NULL and on anything that may be an error, and the general
// evaluator then decides.
type integerFunc func(vars []row.Value) (n int64, ok bool)

// widens reports whether each value of one type is also a value of another.
func widens(from, to row.OID) bool { return from == to || from == row.Int4 && to == row.Int8 }

func isInteger(e expr.Expr) bool { return widens(e.Type().OID, row.Int8) }

// compileInteger returns nil unless an expression consists of integer variables, constants and operators.
func compileInteger(e expr.Expr) integerFunc {
	switch e := e.(type) {
	case *expr.Const:
		if n := e.Value.Int(); isInteger(e) && !e.Value.IsNull() {
			return func([]row.Value) (int64, bool) { return n, true }
		}
	case *expr.Param:
		if slot := e.N - 1; isInteger(e) {
			return func(vars []row.Value) (int64, bool) { return vars[slot].Int(), !vars[slot].IsNull() }
		}
	case *expr.Cast:
		if isInteger(e.Arg) && e.To.OID == row.Int8 {
			return compileInteger(e.Arg)
		}
	case *expr.Call:
		if operator := integerOperators[e.Func.Name]; operator != nil && len(e.Args) == 2 && isInteger(e.Args[0]) && isInteger(e.Args[1]) {
			return applyOperator(operator, compileInteger(e.Args[0]), compileInteger(e.Args[1]), e.Typ.OID == row.Int8)
		}
	}
	return nil
}

func applyOperator(operator func(x, y int64) (int64, bool), left, right integerFunc, wide bool) integerFunc {
	if left == nil || right == nil {
		return nil
	}
	return func(vars []row.Value) (int64, bool) {
		x, leftOK := left(vars)
		y, rightOK := right(vars)
		n, ok := operator(x, y)
		fitsType := wide || fitsInt4(n)
		return n, leftOK && rightOK && ok && fitsType
	}
}

func fitsInt4(n int64) bool { return n == int64(int32(n)) }

func truth(holds bool) (int64, bool) {
	if holds {
		return 1, true
	}
	return 0, true
}

var integerOperators = map[string]func(x, y int64) (int64, bool){
	"+":  func(x, y int64) (int64, bool) { return x + y, (x+y > x) == (y > 0) },
	"-":  func(x, y int64) (int64, bool) { return x - y, (x-y < x) == (y > 0) },
	"*":  func(x, y int64) (int64, bool) { return x * y, fitsInt4(x) && fitsInt4(y) },
	"/":  func(x, y int64) (int64, bool) { return x / max(y, 1), y > 0 },
	"%":  func(x, y int64) (int64, bool) { return x % max(y, 1), y > 0 },
	"=":  func(x, y int64) (int64, bool) { return truth(x == y) },
	"<>": func(x, y int64) (int64, bool) { return truth(x != y) },
	"<":  func(x, y int64) (int64, bool) { return truth(x < y) },
	"<=": func(x, y int64) (int64, bool) { return truth(x <= y) },
	">":  func(x, y int64) (int64, bool) { return truth(x > y) },
	">=": func(x, y int64) (int64, bool) { return truth(x >= y) },
}
