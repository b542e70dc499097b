package exec

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// joinOp joins by a hash table over the right side when there are hashable equalities, else by nested loops; a lateral
// right side is opened for each left row.
type joinOp struct {
	kind                  plan.JoinKind
	left, right           operator
	leftKeys, rightKeys   []expr.Evaluator
	keyTypes              []row.Type
	cond                  expr.Predicate
	unhashed              []unhashed
	lateral               bool
	leftWidth, rightWidth int
	// ordered says that the left rows must keep their order: the join fails with errNoRoom instead of spilling.
	ordered bool
	// level is how often the two sides were partitioned on disk.
	level int
}

// unhashed is an equality of the two sides that cannot be hashed (date = timestamp).
type unhashed struct {
	left, right expr.Evaluator
	eq          func(ctx *expr.Ctx, args []row.Value) (row.Value, error)
}

func (u *unhashed) holds(ectx *expr.Ctx, l, r row.Row) (bool, error) {
	a, err := u.left(ectx, l)
	if err != nil || a.IsNull() {
		return false, err
	}
	b, err := u.right(ectx, r)
	if err != nil || b.IsNull() {
		return false, err
	}
	v, err := u.eq(ectx, []row.Value{a, b})
	return err == nil && !v.IsNull() && v.Bool(), err
}

func (c *compiler) join(n *plan.Join) (operator, error) {
	left, err := c.compile(n.Left)
	if err != nil {
		return nil, err
	}
	if a := c.step(n).Adaptive; a != nil {
		return c.adaptive(left, a)
	}
	return c.joinTo(left, n)
}

// joinTo compiles a join whose left side is compiled.
func (c *compiler) joinTo(left operator, n *plan.Join) (op *joinOp, err error) {
	op = &joinOp{kind: n.Kind, left: left, lateral: n.Lateral, leftWidth: len(n.Left.Columns()), rightWidth: len(n.Right.Columns())}
	if op.right, err = c.compile(n.Right); err != nil {
		return nil, err
	}
	var leftKeys, rightKeys []expr.Expr
	for i := range n.LeftKeys {
		if n.Eq[i].Hashable() && !n.Lateral {
			leftKeys, rightKeys = append(leftKeys, n.LeftKeys[i]), append(rightKeys, n.RightKeys[i])
			op.keyTypes = append(op.keyTypes, n.LeftKeys[i].Type())
			continue
		}
		l, err := c.expr(n.LeftKeys[i])
		if err != nil {
			return nil, err
		}
		r, err := c.expr(n.RightKeys[i])
		if err != nil {
			return nil, err
		}
		types := []row.Type{n.LeftKeys[i].Type(), n.RightKeys[i].Type()}
		op.unhashed = append(op.unhashed, unhashed{l, r, n.Eq[i].Bind(types, row.T(row.Bool))})
	}
	if op.leftKeys, err = c.exprs(leftKeys); err != nil {
		return nil, err
	}
	if op.rightKeys, err = c.exprs(rightKeys); err != nil {
		return nil, err
	}
	op.cond, err = c.predicate(n.Cond)
	return op, err
}

func (op *joinOp) open(x *execution) (cursor, error) {
	left, err := op.left.open(x)
	if err != nil {
		return nil, err
	}
	return op.over(x, left)
}

// over starts the join of some left rows.
func (op *joinOp) over(x *execution, left cursor) (cursor, error) {
	c := &joinCursor{op: op, x: x, left: left, mem: reservation{s: x.shared}}
	if op.lateral {
		c.inner = x.nested(nil)
		return c, nil
	}
	right, err := op.right.open(x)
	if err != nil {
		c.close()
		return nil, err
	}
	rows, ended, err := readWhileRoom(right, &c.mem, op.entryBytes())
	if !ended && op.ordered { // Without ended, the right side does not fit in memory.
		right.close()
		c.close()
		return nil, errNoRoom
	} else if !ended {
		right = &prefixed{rows: rows, cursor: right}
		if len(op.rightKeys) > 0 && op.level < joinLevels {
			return op.partitioned(x, c.left, right, &c.mem)
		}
		c.mem.release() // the first block counts these rows again
		return op.inBlocks(x, c.left, right)
	}
	right.close()
	c.rows = rows
	if err == nil {
		err = c.build()
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// entryBytes is what a right row takes in the hash table.
func (op *joinOp) entryBytes() int { return (80 + row.ValueBytes) * len(op.rightKeys) }

type joinCursor struct {
	op   *joinOp
	x    *execution
	left cursor
	mem  reservation

	// inner is where a lateral right side runs.
	inner *execution
	// lefts are the rows of the last left batch that are not joined yet. The output batch may fill up before the left batch ends.
	lefts []row.Row
	// paused is the lateral right side of lefts[0], after it has filled a batch.
	paused cursor

	rows    []row.Row // the right side
	table   *table
	chains  [][]int32 // entry of table → rows
	matched []bool    // right rows that found a left row (right and full joins)
	scratch row.Row
	// blocks is set when rows is only one block of the right side.
	blocks *blockMatches

	tail bool // the left side is done, unmatched right rows are being sent
	at   int
}

// prefixed yields rows that were read ahead, then the rest.
type prefixed struct {
	rows []row.Row
	cursor
}

func (p *prefixed) next() ([]row.Row, error) {
	if len(p.rows) > 0 {
		rows := p.rows[:min(len(p.rows), batchRows)]
		p.rows = p.rows[len(rows):]
		return rows, nil
	}
	p.rows = nil
	return p.cursor.next()
}

// build indexes the right rows.
func (c *joinCursor) build() error {
	if c.op.kind == plan.Right || c.op.kind == plan.Full {
		c.matched = make([]bool, len(c.rows))
	}
	if len(c.op.rightKeys) == 0 {
		return nil
	}
	c.table = newTable(c.op.keyTypes)
	for i, r := range c.rows {
		key, err := evalRow(c.x.ectx, c.op.rightKeys, r)
		if err != nil {
			return err
		}
		if anyNull(key) {
			continue // NULL joins nothing
		}
		e, fresh := c.table.put(key)
		if fresh {
			c.chains = append(c.chains, nil)
		}
		c.chains[e] = append(c.chains[e], int32(i))
	}
	return nil
}

func anyNull(r row.Row) bool {
	for i := range r {
		if r[i].IsNull() {
			return true
		}
	}
	return false
}

func (c *joinCursor) next() ([]row.Row, error) {
	for !c.tail {
		if len(c.lefts) == 0 {
			var err error
			if c.lefts, err = c.left.next(); err != nil {
				return nil, err
			}
			if len(c.lefts) == 0 {
				c.tail = true
				break
			}
		}
		if err := c.x.check(); err != nil {
			return nil, err
		}
		var out []row.Row
		for len(c.lefts) > 0 && len(out) < c.x.batch() {
			var err error
			if out, err = c.joinRow(out, c.lefts[0]); err != nil {
				return nil, err
			}
			if c.paused == nil {
				c.lefts = c.lefts[1:]
			}
		}
		if len(out) > 0 {
			return out, nil
		}
	}
	return c.unmatched(), nil
}

// unmatched are the right rows that found no left row.
func (c *joinCursor) unmatched() []row.Row {
	var out []row.Row
	for ; c.at < len(c.matched) && len(out) < batchRows; c.at++ {
		if !c.matched[c.at] {
			out = append(out, c.join(nil, c.rows[c.at]))
		}
	}
	return out
}

// join makes a joined row; a nil side is NULLs.
func (c *joinCursor) join(l, r row.Row) row.Row {
	out := make(row.Row, c.op.leftWidth+c.op.rightWidth)
	copy(out, l)
	copy(out[c.op.leftWidth:], r)
	return out
}

// joinRow appends what one left row gives.
func (c *joinCursor) joinRow(out []row.Row, l row.Row) ([]row.Row, error) {
	found := c.paused != nil // A lateral right side pauses only after it has matched.
	// try joins l with the right row r, which is c.rows[index], if they match. more is false if no further right row is needed.
	try := func(r row.Row, index int) (more bool, err error) {
		for i := range c.op.unhashed {
			if ok, err := c.op.unhashed[i].holds(c.x.ectx, l, r); err != nil || !ok {
				return true, err
			}
		}
		var joined row.Row
		if c.op.cond != nil {
			joined = c.join(l, r)
			ok, err := c.op.cond(c.x.ectx, joined)
			if err != nil || !ok {
				return true, err
			}
		}
		found = true
		if c.matched != nil {
			c.matched[index] = true
		}
		if c.op.kind == plan.Semi || c.op.kind == plan.Anti {
			return false, nil
		}
		if joined == nil {
			joined = c.join(l, r)
		}
		out = append(out, joined)
		return true, nil
	}
	var err error
	if c.op.lateral {
		err = c.lateralRows(l, try, func() bool { return len(out) >= c.x.batch() })
	} else {
		err = c.candidates(l, try)
	}
	if err != nil {
		return nil, err
	}
	if c.blocks != nil {
		found = c.blocks.note(found)
		if !c.blocks.last {
			return out, nil
		}
	}
	switch c.op.kind {
	case plan.Semi:
		if found {
			out = append(out, l)
		}
	case plan.Anti:
		if !found {
			out = append(out, l)
		}
	case plan.Left, plan.Full:
		if !found {
			out = append(out, c.join(l, nil))
		}
	}
	return out, nil
}

// candidates tries the right rows that may join with l.
func (c *joinCursor) candidates(l row.Row, try func(r row.Row, index int) (bool, error)) error {
	if c.table == nil {
		for i, r := range c.rows {
			if err := c.x.tick(); err != nil {
				return err
			}
			if more, err := try(r, i); err != nil || !more {
				return err
			}
		}
		return nil
	}
	key, err := c.leftKey(l)
	if err != nil || key == nil {
		return err
	}
	e := c.table.find(key)
	if e < 0 {
		return nil
	}
	for _, i := range c.chains[e] {
		if err := c.x.tick(); err != nil {
			return err
		}
		if more, err := try(c.rows[i], int(i)); err != nil || !more {
			return err
		}
	}
	return nil
}

// leftKey computes a left row's key; nil when a part is NULL.
func (c *joinCursor) leftKey(l row.Row) (row.Row, error) {
	c.scratch = c.scratch[:0]
	for _, e := range c.op.leftKeys {
		v, err := e(c.x.ectx, l)
		if err != nil || v.IsNull() {
			return nil, err
		}
		c.scratch = append(c.scratch, v)
	}
	return c.scratch, nil
}

// lateralRows tries the rows that the right side has for l, and pauses when the batch is full.
func (c *joinCursor) lateralRows(l row.Row, try func(r row.Row, index int) (bool, error), full func() bool) (err error) {
	right := c.paused
	c.paused = nil
	if right == nil {
		c.inner.ectx.Outer[len(c.inner.ectx.Outer)-1] = l
		if right, err = c.op.right.open(c.inner); err != nil {
			return err
		}
	}
	for !full() {
		rows, err := right.next()
		more := len(rows) > 0
		for i := 0; i < len(rows) && more && err == nil; i++ {
			more, err = try(rows[i], 0)
		}
		if err != nil || !more {
			right.close()
			return err
		}
	}
	c.paused = right
	return nil
}

func (c *joinCursor) close() {
	if c.paused != nil {
		c.paused.close()
	}
	c.left.close()
	c.mem.release()
}
