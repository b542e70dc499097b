package exec

import (
	"math"
	"slices"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// maxBuckets bounds the buckets of one series: a mistaken width or bound fails at once instead of sending rows for hours.
const maxBuckets = 10_000_000

// gapFillOp implements time_bucket_gapfill. A series is the rows of one group, which are equal in the columns node.Series. The operator sorts
// its input by series and time bucket, and adds a row for each bucket that a series lacks. Times are handled as points (expr.Point), which
// are integers.
type gapFillOp struct {
	node   *plan.GapFill
	input  operator
	typ    row.OID          // of the bucket
	grid   []expr.Evaluator // the width, and the zone if there is one
	bounds []expr.Evaluator
	fills  []*fillCall
}

func (c *compiler) gapFill(n *plan.GapFill) (_ operator, err error) {
	op := &gapFillOp{node: n, typ: n.Cols[n.Bucket].Type.OID}
	var order []plan.SortKey
	for _, i := range append(slices.Clone(n.Series), n.Bucket) {
		order = append(order, plan.SortKey{Expr: &expr.Column{Index: i, Typ: n.Cols[i].Type}})
	}
	if op.input, err = c.compile(&plan.Sort{Input: n.Input, Keys: order}); err != nil {
		return nil, err
	}
	grid, bounds := []expr.Expr{n.Width}, []expr.Expr{}
	if n.Zone != nil {
		grid = append(grid, n.Zone)
	}
	for _, b := range n.Bounds {
		bounds = append(bounds, b.Value)
	}
	if op.grid, err = c.exprs(grid); err != nil {
		return nil, err
	}
	for _, f := range n.Fills {
		compiled, err := c.fill(f, op.typ)
		if err != nil {
			return nil, err
		}
		op.fills = append(op.fills, compiled)
	}
	op.bounds, err = c.exprs(bounds)
	return op, err
}

type gapFillCursor struct {
	op      *gapFillOp
	x       *execution
	buckets expr.Buckets
	// first and last are the ends of the filled range, both inclusive. math.MinInt64 and math.MaxInt64 mean that there is no bound, so each
	// series is filled from its own first row or up to its own last row.
	first, last int64
	waiting     lookahead // the rows of the series that have not begun

	// The series that is being sent:
	rows      *spool
	sent      int     // how many of rows
	gap       row.Row // the columns of an added row
	at, until int64   // the next bucket of the range, and the range's last point
	fillers   []filler
}

func (op *gapFillOp) open(x *execution) (cursor, error) {
	c := &gapFillCursor{op: op, x: x, rows: newSpool(x.shared), at: math.MaxInt64, fillers: make([]filler, len(op.fills))}
	err := c.readRange()
	if err == nil {
		c.waiting.in, err = op.input.open(x)
	}
	if err == nil && len(op.node.Series) == 0 {
		if err = c.beginSeries(nil); err != nil {
			c.close()
		}
	}
	return c, err
}

// readRange computes the buckets and the bounds.
func (c *gapFillCursor) readRange() error {
	args, err := evalRow(c.x.ectx, slices.Concat(c.op.grid, c.op.bounds), nil)
	if err != nil {
		return err
	}
	if anyNull(args) {
		return errs.SQL(codes.InvalidParameterValue, "the width, time zone, start and finish of time_bucket_gapfill cannot be NULL")
	}
	if c.buckets, err = expr.NewBuckets(c.op.typ, args[0], args[1:len(c.op.grid)]...); err != nil {
		return err
	}
	step := int64(1) // between two values of the type
	c.first, c.last = math.MinInt64, math.MaxInt64
	switch c.op.typ {
	case row.Date:
		step = microsPerDay
	case row.Int2:
		c.last = math.MaxInt16
	case row.Int4:
		c.last = math.MaxInt32
	}
	if c.buckets.Width%step != 0 {
		return errs.SQL(codes.InvalidParameterValue, "time_bucket_gapfill over dates needs a width of whole days")
	}
	for i, v := range args[len(c.op.grid):] {
		point, op := expr.Point(v), c.op.node.Bounds[i].Op
		finite := point > math.MinInt64 && point <= math.MaxInt64-step
		switch {
		case op == ">" && finite:
			c.first = max(c.first, point+step)
		case op[0] == '>':
			c.first = max(c.first, point)
		case op == "<" && finite:
			c.last = min(c.last, point-1)
		default:
			c.last = min(c.last, point)
		}
	}
	return nil
}

// beginSeries takes the rows of the next series from those that wait. head is the first of them.
func (c *gapFillCursor) beginSeries(head row.Row) error {
	n := c.op.node
	c.gap, c.sent = make(row.Row, len(n.Cols)), 0
	for _, i := range n.Series {
		c.gap[i] = head[i]
	}
	c.rows.reset()
	first, last := c.first, c.last
	for {
		r, ok, err := c.waiting.peek()
		if err != nil {
			return err
		}
		if !ok || slices.ContainsFunc(n.Series, func(i int) bool {
			return r[i].IsNull() != c.gap[i].IsNull() || !r[i].IsNull() && row.CompareTyped(n.Cols[i].Type, r[i], c.gap[i]) != 0
		}) {
			break
		}
		c.waiting.take()
		if err := c.rows.add(r); err != nil {
			return err
		}
		if first == math.MinInt64 && onTimeLine(r[n.Bucket]) {
			first = expr.Point(r[n.Bucket])
		}
		if c.last == math.MaxInt64 && onTimeLine(r[n.Bucket]) {
			last = expr.Point(r[n.Bucket])
		}
	}
	for i, f := range c.op.fills {
		if err := c.fillers[i].begin(c.x.ectx, f, c.gap, c.rows, n.Bucket); err != nil {
			return err
		}
	}
	return c.beginRange(first, last)
}

// onTimeLine reports whether a time is neither NULL nor infinite.
func onTimeLine(bucket row.Value) bool { return !bucket.IsNull() && bucket.IsInf() == 0 }

// beginRange finds the buckets that a series must have.
func (c *gapFillCursor) beginRange(first, last int64) (err error) {
	c.at, c.until = math.MaxInt64, 0 // an empty range
	if first == math.MinInt64 || last == math.MaxInt64 || first > last {
		return nil
	}
	if width := c.buckets.Width; width > 0 && uint64(last-first)/uint64(width) >= maxBuckets {
		return errs.SQL(codes.ProgramLimitExceeded, "time_bucket_gapfill would produce more than %d buckets for a series", maxBuckets).
			WithHint("Use wider buckets or a shorter range.")
	}
	c.until = last
	c.at, err = c.buckets.Floor(first)
	return err
}

func (c *gapFillCursor) next() ([]row.Row, error) {
	var out []row.Row
	for len(out) < batchRows {
		if c.sent == c.rows.count && c.at > c.until {
			head, ok, err := c.waiting.peek()
			if !ok {
				return out, err
			}
			if err := c.beginSeries(head); err != nil {
				return nil, err
			}
		}
		r, err := c.nextRow()
		if err != nil {
			return nil, err
		}
		for i := range c.fillers {
			if r[len(r)-len(c.fillers)+i], err = c.fillers[i].valueOf(c.x.ectx, r, r[c.op.node.Bucket]); err != nil {
				return nil, err
			}
		}
		out = append(out, r)
	}
	return out, c.x.check()
}

// nextRow is the earlier of the series' next row and the range's next bucket.
func (c *gapFillCursor) nextRow() (_ row.Row, err error) {
	r, bucket := slices.Clone(c.gap), c.op.node.Bucket
	point := int64(math.MaxInt64)
	var head row.Row
	if c.sent < c.rows.count {
		if head, err = c.rows.at(c.sent); err != nil {
			return nil, err
		}
		if !head[bucket].IsNull() {
			point = expr.Point(head[bucket])
		}
	}
	due := c.at <= c.until && c.at <= point
	if due && c.at < point {
		r[bucket] = expr.ValueAt(c.op.typ, c.at)
	} else {
		copy(r, head)
		c.sent++
	}
	if due {
		c.at = c.buckets.Next(c.at)
	}
	return r, nil
}

func (c *gapFillCursor) close() {
	c.waiting.in.close()
	c.rows.close()
}
