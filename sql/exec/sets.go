package exec

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// distinctOp removes duplicates, keeping the first row of equals.
type distinctOp struct {
	input operator
	types []row.Type
	on    []expr.Evaluator // DISTINCT ON; nil: the whole row
}

func (c *compiler) distinct(n *plan.Distinct) (operator, error) {
	input, err := c.compile(n.Input)
	if err != nil {
		return nil, err
	}
	op := &distinctOp{input: input, types: n.Input.OutputTypes()}
	if n.On != nil {
		op.types = make([]row.Type, len(n.On))
		for i, e := range n.On {
			op.types[i] = e.Type()
		}
		if op.on, err = c.exprs(n.On); err != nil {
			return nil, err
		}
	}
	return c.inRuns(n, input, func(in operator) operator {
		each := *op
		each.input = in
		return &each
	})
}

func (op *distinctOp) open(x *execution) (cursor, error) {
	in, err := op.input.open(x)
	return &distinctCursor{op: op, x: x, in: in, seen: newTable(op.types), mem: reservation{s: x.shared}}, err
}

type distinctCursor struct {
	op   *distinctOp
	x    *execution
	in   cursor
	seen *table // nil once the rest of the input has lost its duplicates on disk
	mem  reservation
	out  []row.Row
}

func (c *distinctCursor) next() ([]row.Row, error) {
	for {
		if c.mem.full() {
			if err := c.spill(); err != nil {
				return nil, err
			}
		}
		rows, err := c.in.next()
		if err != nil || len(rows) == 0 || c.seen == nil {
			return rows, err
		}
		if err := c.x.check(); err != nil {
			return nil, err
		}
		c.out = c.out[:0]
		for _, r := range rows {
			key, err := c.key(r)
			if err != nil {
				return nil, err
			}
			if _, fresh := c.seen.put(key); fresh {
				c.out = append(c.out, r)
				c.mem.grow(key.Bytes() + 16)
			}
		}
		if len(c.out) > 0 {
			return c.out, nil
		}
	}
}

func (c *distinctCursor) key(r row.Row) (row.Row, error) {
	if c.op.on == nil {
		return r, nil
	}
	return evalRow(c.x.ectx, c.op.on, r)
}

// spill replaces the rest of the input by its rows with new keys. One sort finds the first row of each key, and a second one
// restores the input's order.
func (c *distinctCursor) spill() error {
	byKey, byPlace := newSorter(c.x, ascending(c.op.types...)), newSorter(c.x, ascending(row.T(row.Int8)))
	defer byKey.close()
	rest, place := opened{c.in}, int64(0)
	c.in = byPlace.cursor()
	err := eachRow(c.x, rest, func(r row.Row) error {
		key, err := c.key(r)
		if err != nil || c.seen.find(key) >= 0 {
			return err
		}
		place++
		return byKey.add(key, append(row.Row{row.NewInt(place)}, r...))
	})
	c.seen = nil
	c.mem.release()
	if err == nil {
		byKey.sort()
	}
	for previous := row.Row(nil); err == nil; {
		k, ok, failed := byKey.next()
		if !ok {
			byPlace.sort()
			return failed
		}
		if previous == nil || byKey.keys.compare(previous, k.keys) != 0 {
			err = byPlace.add(k.row[:1], k.row[1:])
		}
		previous = k.keys
	}
	return err
}

func (c *distinctCursor) close() {
	c.in.close()
	c.mem.release()
}

// setOp is UNION, INTERSECT and EXCEPT.
type setOp struct {
	left, right operator
	kind        plan.SetKind
	all         bool
	types       []row.Type
}

func (c *compiler) setOperation(n *plan.SetOperation) (operator, error) {
	op := &setOp{kind: n.Kind, all: n.All, types: n.OutputTypes()}
	var err error
	if op.left, err = c.compile(n.Left); err != nil {
		return nil, err
	}
	if op.right, err = c.compile(n.Right); err != nil {
		return nil, err
	}
	if n.Kind == plan.Union && !n.All {
		return &distinctOp{input: &setOp{left: op.left, right: op.right, kind: plan.Union, all: true}, types: op.types}, nil
	}
	return op, nil
}

func (op *setOp) open(x *execution) (cursor, error) {
	if op.kind == plan.Union {
		left, err := op.left.open(x)
		return &appendCursor{x: x, in: left, rest: op.right}, err
	}
	s := newSorter(x, ascending(op.types...))
	for i, side := range []operator{op.right, op.left} {
		isRight := row.Row{row.NewBool(i == 0)}
		if err := eachRow(x, side, func(r row.Row) error { return s.add(r, isRight) }); err != nil {
			return nil, err
		}
	}
	s.sort()
	return &rowCursor{read: op.combine(s), release: s.close}, nil
}

// combine reads both sides in one order, in which right rows come before equal left rows. INTERSECT keeps the left rows
// that have a right one, EXCEPT those that have none; ALL uses each right row once.
func (op *setOp) combine(s *sorter) rowReader {
	var current row.Row
	// rights counts the unused right rows that equal current, and given says that such a row has been returned.
	begun, given, rights := false, false, 0
	return func() (row.Row, bool, error) {
		for {
			k, ok, err := s.next()
			if !ok {
				return nil, false, err
			}
			if !begun || s.keys.compare(current, k.keys) != 0 {
				current, begun, given, rights = k.keys, true, false, 0
			}
			if k.row[0].Bool() {
				rights++
				continue
			}
			there := rights > 0
			if there && op.all {
				rights--
			}
			if there == (op.kind == plan.Intersect) && (op.all || !given) {
				given = true
				return k.keys, true, nil
			}
		}
	}
}

// appendCursor yields one input after the other.
type appendCursor struct {
	x    *execution
	in   cursor
	rest operator
}

func (c *appendCursor) next() ([]row.Row, error) {
	for {
		rows, err := c.in.next()
		if err != nil || len(rows) > 0 || c.rest == nil {
			return rows, err
		}
		c.in.close()
		next, err := c.rest.open(c.x)
		if err != nil {
			c.in = &listCursor{}
			return nil, err
		}
		c.in, c.rest = next, nil
	}
}

func (c *appendCursor) close() { c.in.close() }
