package exec

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// isIntegerSeries reports whether a function in FROM is one generate_series of integers.
func isIntegerSeries(n *plan.Function) bool {
	call, ok := n.Calls[0].(*expr.Call)
	return ok && len(n.Cols) == 1 && call.Func.Name == "generate_series" && row.KindOf(call.Typ.OID) == row.KindInt
}

// openIntegerSeries makes the rows as they are read, so a series may have any length.
func openIntegerSeries(x *execution, call *setCall) (cursor, error) {
	args, err := evalRow(x.ectx, call.args, nil)
	if err != nil || anyNull(args) {
		return &listCursor{}, err
	}
	c := &integerSeries{x: x, at: args[0].Int(), to: args[1].Int(), step: 1}
	if len(args) > 2 {
		c.step = args[2].Int()
	}
	if c.step == 0 {
		_, err = call.set(x.ectx, args) // raises the function's own error
	}
	return c, err
}

type integerSeries struct {
	x            *execution
	at, to, step int64
	overflowed   bool
	out          []row.Row
}

func (c *integerSeries) next() ([]row.Row, error) {
	values := make([]row.Value, 0, len(c.out))
	for len(values) < batchRows && !c.overflowed && (c.step > 0 && c.at <= c.to || c.step < 0 && c.at >= c.to) {
		values = append(values, row.NewInt(c.at))
		c.overflowed = (c.at+c.step > c.at) != (c.step > 0)
		c.at += c.step
	}
	c.out = c.out[:0]
	for i := range values {
		c.out = append(c.out, values[i:i+1:i+1])
	}
	return c.out, c.x.check()
}

func (c *integerSeries) close() {}
