package exec

import (
	"errors"
	"math"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/physical"
)

// adaptiveOp is a join that changes its method while it runs. It begins with an index lookup for each left row, which is cheap for few rows.
// Once the lookups have cost patience (in the units of physical.LookupCost), it builds a hash table of the right side for the remaining rows.
type adaptiveOp struct {
	lookups, hash *joinOp
	patience      float64
}

// errNoRoom says that a join which must keep its order cannot hold its right side in memory.
var errNoRoom = errors.New("the hash table does not fit in memory")

func (c *compiler) adaptive(left operator, a *physical.Adaptive) (_ operator, err error) {
	op := &adaptiveOp{patience: a.Patience}
	if op.lookups, err = c.joinTo(left, a.Lookups); err != nil {
		return nil, err
	}
	if op.hash, err = c.joinTo(left, a.Hash); err != nil {
		return nil, err
	}
	op.hash.ordered = a.Ordered
	return op, nil
}

func (op *adaptiveOp) open(x *execution) (cursor, error) {
	left, err := op.lookups.left.open(x)
	if err != nil {
		return nil, err
	}
	c := &adaptiveCursor{op: op, left: meteredLeft{x: x, in: left, patience: op.patience, size: 1}}
	if c.join, err = op.lookups.over(x, &c.left); err != nil {
		left.close()
		return nil, err
	}
	return c, nil
}

type adaptiveCursor struct {
	op   *adaptiveOp
	left meteredLeft
	join cursor
}

func (c *adaptiveCursor) next() (rows []row.Row, err error) {
	l := &c.left
	for {
		l.mark = l.x.read
		rows, err = c.join.next()
		l.read += l.x.read - l.mark
		if err != nil || len(rows) > 0 || !l.impatient {
			return rows, err
		}
		c.join.close()
		// The join switches only once. If the hash table does not fit, it continues with lookups to the end.
		l.impatient, l.patience, l.size = false, math.Inf(1), batchRows
		if c.join, err = c.op.hash.over(l.x, l); errors.Is(err, errNoRoom) {
			c.join, err = c.op.lookups.over(l.x, l)
		}
		if err != nil {
			c.join = &listCursor{}
			return nil, err
		}
	}
}

func (c *adaptiveCursor) close() {
	c.join.close()
	c.left.in.close()
}

// meteredLeft passes on left rows until their lookups have cost too much. It then ends early, and sets impatient.
type meteredLeft struct {
	x    *execution
	in   cursor
	rest []row.Row
	size int // of the next batch; it starts at 1 and doubles, so that the cost is checked early
	// given counts the left rows that were passed on.
	// read counts the rows that their lookups have read.
	// mark is the value of shared.read from which further reads have yet to be added to read.
	given, read, mark int
	patience          float64
	impatient         bool
}

func (l *meteredLeft) next() (rows []row.Row, err error) {
	l.read += l.x.read - l.mark
	if len(l.rest) == 0 {
		l.rest, err = l.in.next()
	}
	l.mark = l.x.read
	if err != nil || len(l.rest) == 0 {
		return nil, err
	}
	if l.impatient = physical.LookupCost(l.given, l.read) >= l.patience; l.impatient {
		return nil, nil
	}
	n := min(l.size, len(l.rest))
	rows, l.rest, l.given = l.rest[:n:n], l.rest[n:], l.given+n
	l.size = max(l.size, min(2*l.size, 64))
	return rows, nil
}

// close leaves the input open, because the hash join continues with the remaining left rows.
func (l *meteredLeft) close() {}
