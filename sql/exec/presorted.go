package exec

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/plan"
)

// presortedOp runs a sort or a grouping over an input that is in the order of its first keys already, for one run of equal keys at a time.
type presortedOp struct {
	input operator
	first *sortKeys                   // the keys by which the input is sorted already
	over  func(run operator) operator // builds the sort or grouping of one run
	// sorts says that a run of one row is its own result.
	sorts bool
}

// inRuns builds an operator by calling over. If the input is already sorted by some of the keys (Step.Runs), the operator is applied
// separately to each run of rows that are equal in those keys. Otherwise it is applied to the whole input.
func (c *compiler) inRuns(n plan.Node, input operator, over func(operator) operator) (operator, error) {
	runs := c.step(n).Runs
	if runs == nil {
		return over(input), nil
	}
	first, err := c.sortKeys(runs)
	_, sorts := n.(*plan.Sort)
	return &presortedOp{input, first, over, sorts}, err
}

func (op *presortedOp) open(x *execution) (cursor, error) {
	in, err := op.input.open(x)
	if err != nil {
		return nil, err
	}
	return &presortedCursor{op: op, runs: runCursor{x: x, keys: op.first, in: in}}, nil
}

type presortedCursor struct {
	op     *presortedOp
	runs   runCursor
	sorted cursor // the current run; nil: none
}

func (c *presortedCursor) next() (rows []row.Row, err error) {
	for {
		if c.sorted != nil {
			if rows, err = c.sorted.next(); err != nil || len(rows) > 0 {
				return rows, err
			}
			c.sorted.close()
		}
		c.sorted, c.runs.key = nil, nil
		if rows, err = c.runs.next(); err != nil || len(rows) == 0 {
			return rows, err
		}
		// Rows are left over in the batch only if they begin the next run.
		isRunComplete := len(c.runs.rest) > 0
		if c.op.sorts && isRunComplete && len(rows) == 1 {
			return rows, nil
		}
		if c.sorted, err = c.op.over(opened{&prefixed{rows: rows, cursor: &c.runs}}).open(c.runs.x); err != nil {
			c.sorted = nil
			return nil, err
		}
	}
}

func (c *presortedCursor) close() {
	if c.sorted != nil {
		c.sorted.close()
	}
	c.runs.in.close()
}

// runCursor ends at the first row whose keys differ from key. A nil key begins the next run.
type runCursor struct {
	x     *execution
	keys  *sortKeys
	in    cursor
	rest  []row.Row
	ended bool
	key   row.Row
}

func (c *runCursor) next() (rows []row.Row, err error) {
	if len(c.rest) == 0 && !c.ended {
		if c.rest, err = c.in.next(); err != nil {
			return nil, err
		}
		c.ended = len(c.rest) == 0
	}
	n := 0
	for ; n < len(c.rest); n++ {
		key, err := evalRow(c.x.ectx, c.keys.exprs, c.rest[n])
		if err != nil {
			return nil, err
		}
		if c.key == nil {
			c.key = key
		} else if c.keys.compare(c.key, key) != 0 {
			break
		}
	}
	rows, c.rest = c.rest[:n:n], c.rest[n:]
	return rows, nil
}

// close leaves the input open for the next run.
func (c *runCursor) close() {}
