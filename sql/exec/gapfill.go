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

// gapFillOp sorts its input by series and bucket, and adds the missing rows while it sends them.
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
	mem     reservation
	buckets expr.Buckets
	// first and last are the ends of the filled range, both inclusive. The extremes of int64 stand for each series' own ends.
	first, last int64
	waiting     []row.Row // the rows of the series that have not begun

	// The series that is being sent:
	rows      []row.Row
	gap       row.Row // the columns of an added row
	at, until int64   // the next bucket of the range, and the range's last point
	fillers   []filler
}

func (op *gapFillOp) open(x *execution) (cursor, error) {
	c := &gapFillCursor{op: op, x: x, mem: reservation{s: x.shared}, at: math.MaxInt64, fillers: make([]filler, len(op.fills))}
	err := c.readRange()
	if err == nil {
		c.waiting, err = drain(x, op.input, &c.mem)
	}
	if err == nil && len(op.node.Series) == 0 {
		err = c.beginSeries()
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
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

// beginSeries takes the rows of the next series from those that wait.
func (c *gapFillCursor) beginSeries() error {
	n := c.op.node
	c.gap = make(row.Row, len(n.Cols))
	for _, i := range n.Series {
		c.gap[i] = c.waiting[0][i]
	}
	end := slices.IndexFunc(c.waiting, func(r row.Row) bool {
		return slices.ContainsFunc(n.Series, func(i int) bool {
			return r[i].IsNull() != c.gap[i].IsNull() || !r[i].IsNull() && row.CompareTyped(n.Cols[i].Type, r[i], c.gap[i]) != 0
		})
	})
	if end < 0 {
		end = len(c.waiting)
	}
	c.rows, c.waiting = c.waiting[:end], c.waiting[end:]
	timed := slices.DeleteFunc(slices.Clone(c.rows), func(r row.Row) bool { return !onTimeLine(r[n.Bucket]) })
	for i, f := range c.op.fills {
		if err := c.fillers[i].begin(c.x.ectx, f, c.gap, timed, n.Bucket); err != nil {
			return err
		}
	}
	return c.beginRange(timed)
}

func onTimeLine(bucket row.Value) bool { return !bucket.IsNull() && bucket.IsInf() == 0 }

// beginRange finds the buckets that a series must have.
func (c *gapFillCursor) beginRange(timed []row.Row) (err error) {
	first, last := c.first, c.last
	if len(timed) > 0 && first == math.MinInt64 {
		first = expr.Point(timed[0][c.op.node.Bucket])
	}
	if len(timed) > 0 && last == math.MaxInt64 {
		last = expr.Point(timed[len(timed)-1][c.op.node.Bucket])
	}
	c.at, c.until = math.MaxInt64, 0
	if first == math.MinInt64 || last == math.MaxInt64 || first > last {
		return nil
	}
	if width := c.buckets.Width; width > 0 && uint64(last-first)/uint64(width) >= maxBuckets {
		return errs.SQL(codes.ProgramLimitExceeded, "time_bucket_gapfill would make more than %d buckets for a series", maxBuckets).
			WithHint("Use wider buckets or a shorter range.")
	}
	c.until = last
	c.at, err = c.buckets.Floor(first)
	return err
}

func (c *gapFillCursor) next() ([]row.Row, error) {
	var out []row.Row
	for len(out) < batchRows {
		if len(c.rows) == 0 && c.at > c.until {
			if len(c.waiting) == 0 {
				break
			}
			if err := c.beginSeries(); err != nil {
				return nil, err
			}
		}
		r := c.nextRow()
		for i := range c.fillers {
			var err error
			if r[len(r)-len(c.fillers)+i], err = c.fillers[i].valueOf(c.x.ectx, r, r[c.op.node.Bucket]); err != nil {
				return nil, err
			}
		}
		out = append(out, r)
	}
	return out, c.x.check()
}

// nextRow is the earlier of the series' next row and the range's next bucket.
func (c *gapFillCursor) nextRow() row.Row {
	r, bucket := slices.Clone(c.gap), c.op.node.Bucket
	point := int64(math.MaxInt64)
	if len(c.rows) > 0 && !c.rows[0][bucket].IsNull() {
		point = expr.Point(c.rows[0][bucket])
	}
	due := c.at <= c.until && c.at <= point
	if due && c.at < point {
		r[bucket] = expr.ValueAt(c.op.typ, c.at)
	} else {
		copy(r, c.rows[0])
		c.rows = c.rows[1:]
	}
	if due {
		c.at = c.buckets.Next(c.at)
	}
	return r
}

func (c *gapFillCursor) close() { c.mem.release() }
