package exec

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
)

// hasEffects reports whether computing a row of an operator may take a lock or change something.
func hasEffects(n plan.Node) (effects bool) {
	if j, ok := n.(*plan.Join); ok && j.Lateral {
		plan.EachNode(j.Right, func(n plan.Node) {
			_, locks := n.(*plan.LockRows)
			effects = effects || locks || slices.ContainsFunc(plan.Exprs(n), plan.Volatile)
		})
	}
	return effects || slices.ContainsFunc(plan.Exprs(n), plan.Volatile)
}

// inputOf compiles the first input of an operator. Below a limit, one that has effects gets a row at a time, so that it has none for
// rows that are never returned.
func (c *compiler) inputOf(n plan.Node) (operator, error) {
	input, err := c.compile(n.Inputs()[0])
	if c.limits > 0 && hasEffects(n) {
		input = singlyOp{input}
	}
	return input, err
}

type singlyOp struct{ input operator }

func (op singlyOp) open(x *execution) (cursor, error) {
	in, err := op.input.open(x)
	return &singlyCursor{cursor: in}, err
}

type singlyCursor struct {
	cursor
	rest []row.Row
}

func (c *singlyCursor) next() (first []row.Row, err error) {
	if len(c.rest) == 0 {
		if c.rest, err = c.cursor.next(); len(c.rest) == 0 {
			return nil, err
		}
	}
	first, c.rest = c.rest[:1:1], c.rest[1:]
	return first, err
}
