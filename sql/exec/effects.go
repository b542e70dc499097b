package exec

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
)

// HasEffects reports whether computing a row of a plan may take a lock or call a volatile function.
//
// Every operator of such a plan passes one row at a time, and computes no row before it is asked for it. A function then runs only for the
// rows that are used, and sees what was done with the rows before its own.
func HasEffects(root plan.Node) (effects bool) {
	plan.EachNode(root, func(n plan.Node) {
		_, locks := n.(*plan.LockRows)
		effects = effects || locks || slices.ContainsFunc(plan.Exprs(n), plan.HasEffects)
	})
	return effects
}

// batch is the most rows that an operator computes at once.
func (s *shared) batch() int {
	if s.singly {
		return 1
	}
	return batchRows
}

// singlyOp hands on the batches of its input row by row.
type singlyOp struct{ input operator }

func (op singlyOp) open(x *execution) (cursor, error) {
	in, err := op.input.open(x)
	return &singlyCursor{cursor: in}, err
}

// unwrapped returns an operator without the singlyOp around it.
func unwrapped(op operator) operator {
	if singly, ok := op.(singlyOp); ok {
		return singly.input
	}
	return op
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
