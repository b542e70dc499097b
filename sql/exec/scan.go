package exec

import (
	"context"
	"io"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/physical"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// scanOp reads a relation along the path that the planner has chosen. A path is a list of ranges of the primary key or of indexes, each with
// a condition for what its bounds do not cover.
type scanOp struct {
	path   *physical.Path
	ranges []*rangeOp
	// singly says that the condition is not evaluated beyond a row that passes: see HasEffects.
	singly bool
}

// scan compiles a scan with the condition above it, which may be nil.
func (c *compiler) scan(n *plan.Scan, cond expr.Expr) (operator, error) {
	op := &scanOp{path: c.step(n).Path}
	if op.path == nil { // in an expression that the planner has not entered
		op.path = &physical.Path{Of: n, Ranges: []*physical.Range{{Rest: cond}}}
	}
	for _, r := range op.path.Ranges {
		compiled, err := c.scanRange(r)
		if err != nil {
			return nil, err
		}
		op.ranges = append(op.ranges, compiled)
	}
	op.singly = cond != nil && plan.Volatile(cond)
	if op.path.Skip {
		return skipScanOf(op.path), nil
	}
	return op, nil
}

func (op *scanOp) open(x *execution) (cursor, error) {
	s := op.path.Of
	c := &scanCursor{x: x, ranges: op.ranges, singly: op.singly, base: ScanRequest{Relation: s.Relation, Columns: op.path.Columns, Few: op.path.Few, Lock: s.Lock, Wait: s.Wait}}
	if op.path.Overlap {
		c.seen = map[string]struct{}{}
	}
	return c, nil
}

type scanCursor struct {
	x    *execution
	base ScanRequest
	// ranges are the ranges that have not begun. passes produces the requests of the current range.
	ranges []*rangeOp
	passes passes
	it     Iterator
	out    []row.Row
	// untested are the rows of the last batch after the one that was returned, if singly is set.
	singly   bool
	untested []row.Row
	// seen, if not nil, has the keys of the rows that were returned.
	seen map[string]struct{}
}

func (c *scanCursor) next() (rows []row.Row, err error) {
	for {
		if len(c.untested) > 0 {
			rows, c.untested = c.untested, nil
			c.x.read -= len(rows) // They were counted with their batch.
		} else if c.it == nil {
			var more bool
			if rows, more, err = c.start(); !more {
				return nil, err
			}
		} else if rows, err = c.it.Next(); err == nil && len(rows) == 0 {
			c.it.Close()
			c.it = nil
		} else {
			c.x.noteScanned(len(rows))
		}
		if err == nil {
			err = c.x.check()
		}
		if err != nil {
			return nil, err
		}
		c.x.read += len(rows)
		if rows, err = c.keep(rows); err != nil || len(rows) > 0 {
			return rows, err
		}
	}
}

// start begins the next request, if there is one. A request for a whole primary key needs no iterator, so start returns its row directly.
func (c *scanCursor) start() (rows []row.Row, more bool, err error) {
	q, ok, err := c.passes.next()
	for !ok && err == nil && len(c.ranges) > 0 {
		if err = c.passes.start(c.x, c.ranges[0], c.base); err == nil {
			q, ok, err = c.passes.next()
		}
		c.ranges = c.ranges[1:]
	}
	if !ok || err != nil {
		return nil, false, err
	}
	if q.Index != nil || len(q.Equal) == 0 || len(q.Equal) < len(q.Relation.Key) || anyNull(q.Equal) {
		request := q
		c.it, err = c.x.src.Scan(c.x.ctx, &request)
		return nil, err == nil, err
	}
	r, found, err := c.x.src.Get(c.x.ctx, q.Relation, q.Equal, q.Columns, q.Lock)
	if found {
		rows = append(c.out[:0], r)
		c.out = rows
	}
	return rows, err == nil, err
}

// keep returns the rows that pass the range's condition, without those that an earlier, overlapping range has returned. The keys of the
// last range need not be remembered.
func (c *scanCursor) keep(in []row.Row) (_ []row.Row, err error) {
	cond := c.passes.cond
	if cond == nil && c.seen == nil {
		return in, nil
	}
	var key []byte
	c.out = c.out[:0]
	for i, r := range in {
		if c.seen != nil {
			key = rows.Key(key[:0], c.base.Relation, r)
			if _, again := c.seen[string(key)]; again {
				continue
			}
		}
		ok := true
		if cond != nil {
			ok, err = cond(c.x.ectx, r)
		}
		if ok && err == nil && c.seen != nil && len(c.ranges) > 0 {
			c.seen[string(key)] = struct{}{}
			err = c.passes.mem.hold(int64(len(key)) + 48)
		}
		if err != nil {
			return nil, err
		}
		if ok {
			c.out = append(c.out, r)
			if c.singly {
				c.untested = in[i+1:]
				break
			}
		}
	}
	return c.out, nil
}

func (c *scanCursor) close() {
	if c.it != nil {
		c.it.Close()
		c.it = nil
	}
	if c.passes.mem.n > 0 {
		c.passes.mem.release()
	}
}

// pointPlan is Project(Filter(Scan)) by the whole primary key: the statement that applications run most.
type pointPlan struct {
	rel   *catalog.Relation
	lock  plan.LockStrength
	key   []expr.Evaluator
	cond  expr.Predicate
	exprs []expr.Evaluator // nil: the row as it is
	// columns replaces exprs if the projection has only plain columns. It lists their indexes in the row.
	columns []int
	// want are the columns of the row that are read.
	want []int
}

// pointPlan compiles node as a point read; nil when it is none.
func (c *compiler) pointPlan(node plan.Node) (*pointPlan, error) {
	node, lock := lockedPoint(node)
	project, _ := node.(*plan.Project)
	if project != nil {
		node = project.Input
	}
	filter, ok := node.(*plan.Filter)
	if !ok {
		return nil, nil
	}
	scan, ok := filter.Input.(*plan.Scan)
	if !ok {
		return nil, nil
	}
	path := c.step(scan).Path
	if !path.Point() || expr.HasSubquery(filter.Cond) {
		return nil, nil
	}
	if project != nil && plan.HasSubquery(project) {
		return nil, nil
	}
	p := &pointPlan{rel: scan.Relation, lock: max(lock, scan.Lock)}
	r, err := c.scanRange(path.Ranges[0])
	if err != nil {
		return nil, err
	}
	p.key, p.cond = r.equal, r.cond
	if project == nil {
		return p, nil
	}
	if p.lock == plan.NoLock {
		p.want = path.Columns
	}
	if p.columns = columnsOnly(project.Exprs); p.columns == nil {
		p.exprs, err = c.exprs(project.Exprs)
	}
	return p, err
}

// PrimaryKey returns the key's values and the rest of the condition of a plan that reads one row by its whole primary key, or else nil.
func (p *Prepared) PrimaryKey() (key []expr.Evaluator, rest expr.Predicate) {
	if p.point == nil {
		return nil, nil
	}
	return p.point.key, p.point.cond
}

// columnsOnly gives the columns when all expressions are input columns.
func columnsOnly(list []expr.Expr) []int {
	out := make([]int, len(list))
	for i, e := range list {
		c, ok := e.(*expr.Column)
		if !ok || c.Depth != 0 {
			return nil
		}
		out[i] = c.Index
	}
	return out
}

// pointRows is at most one row.
type pointRows struct {
	rows [1]row.Row
	done bool
}

func (r *pointRows) Next() ([]row.Row, error) {
	if r.done {
		return nil, io.EOF
	}
	r.done = true
	return r.rows[:], nil
}

func (r *pointRows) Close() error { return nil }

func (p *Prepared) runPoint(ctx context.Context, src Source, ectx *expr.Ctx) (Rows, error) {
	r, err := p.point.get(ctx, src, ectx)
	if err != nil {
		return nil, err
	}
	return &pointRows{rows: [1]row.Row{r}, done: r == nil}, nil
}

// get reads the row and applies the projection. It returns nil if no row matches.
func (p *pointPlan) get(ctx context.Context, src Source, ectx *expr.Ctx) (row.Row, error) {
	var stack [4]row.Value
	key := stack[:0]
	for _, e := range p.key {
		v, err := e(ectx, nil)
		if err != nil || v.IsNull() {
			return nil, err
		}
		key = append(key, v)
	}
	r, err := p.find(ctx, src, ectx, key)
	if err != nil || r == nil {
		return nil, err
	}
	switch {
	case p.columns != nil:
		out := make(row.Row, len(p.columns))
		for i, c := range p.columns {
			out[i] = r[c]
		}
		return out, nil
	case p.exprs != nil:
		out := make(row.Row, len(p.exprs))
		for i, e := range p.exprs {
			if out[i], err = e(ectx, r); err != nil {
				return nil, err
			}
		}
		return out, nil
	}
	return r, nil
}
