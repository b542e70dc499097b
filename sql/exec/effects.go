package exec

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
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

// gateOp opens its input only if a condition holds that is the same for all rows, like PostgreSQL's one-time filter.
type gateOp struct {
	input operator
	cond  expr.Predicate
}

// gated wraps a filter's operator in a gateOp if some conditions read no input column, and the input calls a user-defined function in FROM.
// A recursive function may rely on such a condition to end its recursion.
func (c *compiler) gated(n *plan.Filter, op operator) (operator, error) {
	fixed := slices.DeleteFunc(slices.Clone(expr.Conjuncts(n.Cond)), func(e expr.Expr) bool {
		read := make([]bool, len(n.Input.Columns()))
		plan.MarkColumns(read, e)
		return slices.Contains(read, true) || plan.HasEffects(e)
	})
	if len(fixed) == 0 || !scansRoutine(n.Input) {
		return op, nil
	}
	cond, err := c.predicate(expr.Conjunction(fixed))
	return gateOp{op, cond}, err
}

func scansRoutine(root plan.Node) (found bool) {
	plan.Walk(root, func(n plan.Node) bool {
		if f, ok := n.(*plan.Function); ok {
			found = found || slices.ContainsFunc(f.Calls, func(e expr.Expr) bool {
				call, ok := e.(*expr.Call)
				return ok && call.Func.Routine != nil
			})
		}
		return !found
	})
	return found
}

func (op gateOp) open(x *execution) (cursor, error) {
	if ok, err := op.cond(x.ectx, nil); !ok || err != nil {
		return &listCursor{}, err
	}
	return op.input.open(x)
}
