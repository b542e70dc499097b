package exec

import (
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// setCall is a compiled call of a set-returning function; of a scalar function it gives one row.
type setCall struct {
	args    []expr.Evaluator
	set     func(ctx *expr.Ctx, args []row.Value) ([]row.Row, error)
	series  func(ctx *expr.Ctx, args []row.Value) (expr.Series, error)
	scalar  expr.Evaluator
	strict  bool
	spread  bool // the last argument is a VARIADIC array, whose elements become arguments
	columns int
}

func (c *compiler) setCall(e expr.Expr) (*setCall, error) {
	call, ok := e.(*expr.Call)
	if !ok || call.Func.Kind != expr.SetFunc {
		scalar, err := c.expr(e)
		return &setCall{scalar: scalar, columns: 1}, err
	}
	types := make([]row.Type, len(call.Args))
	for i, a := range call.Args {
		types[i] = a.Type()
	}
	args, err := c.exprs(call.Args)
	return &setCall{args: args, set: call.Func.BindSet(types, call.Typ), strict: call.Func.Strict, spread: call.VariadicArray,
		series: call.Func.Series, columns: len(call.Func.SetColumns)}, err
}

func (s *setCall) open(x *execution, in row.Row) (c setCursor, err error) {
	ectx := x.ectx
	if s.scalar != nil {
		v, err := s.scalar(ectx, in)
		return setCursor{listCursor: listCursor{rows: []row.Row{{v}}}}, err
	}
	args := make([]row.Value, len(s.args))
	for i, a := range s.args {
		v, err := a(ectx, in)
		if err != nil || v.IsNull() && s.strict {
			return c, err
		}
		args[i] = v
	}
	if s.spread {
		args = append(args[:len(args)-1:len(args)-1], expr.Elements(args[len(args)-1])...)
	}
	c.x = x
	if s.series != nil {
		c.series, err = s.series(ectx, args)
	} else {
		c.rows, err = s.set(ectx, args)
	}
	return c, err
}

// setCursor gives the rows of one call. Every batch but the last has batchRows rows, so several calls keep in step.
type setCursor struct {
	listCursor
	x      *execution
	series expr.Series // makes the rows as they are read; nil: they are listed
	made   int
	out    []row.Row
}

func (c *setCursor) next() ([]row.Row, error) {
	if c.series == nil {
		return c.listCursor.next()
	}
	values, err := c.series(make([]row.Value, 0, max(len(c.out), 4)), batchRows)
	if err != nil {
		return nil, err
	}
	if c.made += len(values); c.x.finite && c.made > maxSeries {
		return nil, errLongSeries()
	}
	if len(values) < batchRows {
		c.series = nil
	}
	c.out = slices.Grow(c.out[:0], len(values))
	for i := range values {
		c.out = append(c.out, values[i:i+1:i+1])
	}
	return c.out, c.x.check()
}

// zipped reads several calls side by side.
type zipped struct {
	cursors []setCursor
	lists   [][]row.Row // the current batch of each call
}

// open begins the calls over an input row. A nil call has no rows.
func (z *zipped) open(x *execution, calls []*setCall, in row.Row) (err error) {
	if z.cursors == nil {
		z.cursors, z.lists = make([]setCursor, len(calls)), make([][]row.Row, len(calls))
	}
	for i := 0; i < len(calls) && err == nil; i++ {
		if calls[i] != nil {
			z.cursors[i], err = calls[i].open(x, in)
		}
	}
	return err
}

// advance reads the next batches, and gives the length of the longest.
func (z *zipped) advance() (longest int, err error) {
	for i := 0; i < len(z.cursors) && err == nil; i++ {
		z.lists[i], err = z.cursors[i].next()
		longest = max(longest, len(z.lists[i]))
	}
	return longest, err
}

// functionOp is set-returning functions in FROM.
type functionOp struct {
	calls      []*setCall
	ordinality bool
	width      int
}

func (c *compiler) function(n *plan.Function) (operator, error) {
	if call := plan.ChangesCall(n); call != nil {
		args, err := c.exprs(call.Args)
		return &changesOp{args, n.OutputTypes()}, err
	}
	op := &functionOp{ordinality: n.Ordinality, width: len(n.Cols)}
	for _, e := range n.Calls {
		call, err := c.setCall(e)
		if err != nil {
			return nil, err
		}
		op.calls = append(op.calls, call)
	}
	return op, nil
}

func (op *functionOp) open(x *execution) (cursor, error) {
	if len(op.calls) == 1 && !op.ordinality { // a lateral call is opened for each row, so this case allocates little
		c, err := op.calls[0].open(x, nil)
		if err == nil && len(c.rows) > 0 && len(c.rows[0]) != op.width {
			err = errRowMismatch()
		}
		return &c, err
	}
	c := &functionCursor{op: op}
	return c, c.calls.open(x, op.calls, nil)
}

func errRowMismatch() error {
	return errs.SQL(codes.DatatypeMismatch, "function return row and query-specified return row do not match")
}

type functionCursor struct {
	op      *functionOp
	calls   zipped
	ordinal int64
}

func (c *functionCursor) next() ([]row.Row, error) {
	longest, err := c.calls.advance()
	if err != nil {
		return nil, err
	}
	op, lists := c.op, c.calls.lists
	out := make([]row.Row, longest)
	values := make([]row.Value, longest*op.width)
	for n := range out {
		r := row.Row(values[:0:op.width])
		values = values[op.width:]
		for i, list := range lists {
			if n < len(list) {
				r = append(r, list[n]...)
			} else {
				r = append(r, make(row.Row, op.calls[i].columns)...)
			}
		}
		if op.ordinality {
			c.ordinal++
			r = append(r, row.NewInt(c.ordinal))
		}
		if len(r) != op.width {
			return nil, errRowMismatch()
		}
		out[n] = r
	}
	return out, nil
}

func (c *functionCursor) close() {}

// projectSetOp is a projection in which some expressions are set-returning: rows are padded with NULLs to the longest.
type projectSetOp struct {
	input operator
	exprs []expr.Evaluator // nil where sets has the call
	sets  []*setCall
}

func (c *compiler) projectSet(n *plan.ProjectSet) (operator, error) {
	input, err := c.compile(n.Input)
	if err != nil {
		return nil, err
	}
	op := &projectSetOp{input: input, exprs: make([]expr.Evaluator, len(n.Exprs)), sets: make([]*setCall, len(n.Exprs))}
	for i, e := range n.Exprs {
		if call, ok := e.(*expr.Call); ok && call.Func.Kind == expr.SetFunc {
			op.sets[i], err = c.setCall(e)
		} else {
			op.exprs[i], err = c.expr(e)
		}
		if err != nil {
			return nil, err
		}
	}
	return op, nil
}

func (op *projectSetOp) open(x *execution) (cursor, error) {
	in, err := op.input.open(x)
	return &projectSetCursor{op: op, x: x, in: in}, err
}

type projectSetCursor struct {
	op *projectSetOp
	x  *execution
	in cursor
	// rest is what is left of the input's batch. calls are open over current.
	rest    []row.Row
	current row.Row
	calls   zipped
	// longest is the number of rows in the current batches of the calls, of which expanded are done.
	longest, expanded int
}

func (c *projectSetCursor) next() (out []row.Row, err error) {
	for len(out) < c.x.batch() {
		if c.expanded == c.longest {
			c.expanded = 0
			c.longest, err = c.calls.advance()
		}
		switch {
		case err != nil:
		case c.longest > 0:
			out, err = c.expand(out)
		case len(c.rest) > 0:
			c.current, c.rest = c.rest[0], c.rest[1:]
			err = c.calls.open(c.x, c.op.sets, c.current)
		case len(out) > 0: // the input may wait for its next rows
			return out, nil
		default:
			if c.rest, err = c.in.next(); err != nil || len(c.rest) == 0 {
				return nil, err
			}
			err = c.x.check()
		}
		if err != nil {
			return nil, err
		}
	}
	return out, c.x.check()
}

// expand appends the next rows of the calls' current batches.
func (c *projectSetCursor) expand(out []row.Row) ([]row.Row, error) {
	r, lists := c.current, c.calls.lists
	for ; c.expanded < c.longest && (!c.x.singly || len(out) == 0); c.expanded++ {
		n := c.expanded
		o := make(row.Row, len(c.op.sets))
		for i, s := range c.op.sets {
			switch {
			case s == nil:
				v, err := c.op.exprs[i](c.x.ectx, r)
				if err != nil {
					return nil, err
				}
				o[i] = v
			case n >= len(lists[i]):
			case s.columns == 1:
				o[i] = lists[i][n][0]
			default: // a function of several columns gives a composite
				o[i] = row.NewRecord(lists[i][n])
			}
		}
		out = append(out, o)
	}
	return out, nil
}

func (c *projectSetCursor) close() { c.in.close() }
