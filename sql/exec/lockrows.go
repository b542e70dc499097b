package exec

import (
	"bytes"
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// RowLocker is a Source whose rows can be locked after they were read.
type RowLocker interface {
	// LockRow locks the row with the key of seen, and returns its newest version, or nil if it has been deleted. changed says that this
	// version differs from seen. ok is false if SKIP LOCKED skips the row.
	LockRow(ctx context.Context, rel *catalog.Relation, seen row.Row, strength plan.LockStrength, wait plan.WaitPolicy) (newest row.Row, changed, ok bool, err error)
}

// lockRowsOp implements FOR UPDATE and FOR SHARE. It locks the table rows from which each input row was computed.
type lockRowsOp struct {
	node         *plan.LockRows
	input, again operator // again computes a result row from the newest versions of its table rows
}

func (c *compiler) lockRows(n *plan.LockRows) (operator, error) {
	op := &lockRowsOp{node: n}
	var err error
	if op.input, err = c.compile(n.Input); err != nil {
		return nil, err
	}
	op.again, err = c.compile(n.Again)
	return op, err
}

// lockedPoint recognizes SELECT ... FOR UPDATE over one filtered table. It returns the query without its LockRows node, and the strength of
// the lock, so that a pointPlan can read and lock the row. Any other plan is returned unchanged, with NoLock.
func lockedPoint(n plan.Node) (plan.Node, plan.LockStrength) {
	top, ok := n.(*plan.Project)
	if !ok {
		return n, plan.NoLock
	}
	locks, ok := top.Input.(*plan.LockRows)
	if !ok || len(locks.Leaves) != 1 || locks.Leaves[0].Wait != plan.Wait {
		return n, plan.NoLock
	}
	list, ok := locks.Input.(*plan.Project)
	if !ok {
		return n, plan.NoLock
	}
	filter, ok := list.Input.(*plan.Filter)
	if !ok {
		return n, plan.NoLock
	}
	if _, ok := filter.Input.(*plan.Scan); !ok || columnsOnly(top.Exprs) == nil {
		return n, plan.NoLock
	}
	out := &plan.Project{Output: top.Output, Input: filter}
	for _, i := range columnsOnly(top.Exprs) {
		out.Exprs = append(out.Exprs, list.Exprs[i])
	}
	return out, locks.Leaves[0].Lock
}

// find returns the row at a key if it meets the condition, or else nil. It locks only a row that does.
func (p *pointPlan) find(ctx context.Context, src Source, ectx *expr.Ctx, key []row.Value) (row.Row, error) {
	r, found, err := src.Get(ctx, p.rel, key, p.want, plan.NoLock)
	if found && err == nil && p.cond != nil {
		found, err = p.cond(ectx, r)
	}
	if err != nil || !found {
		return nil, err
	}
	if p.lock == plan.NoLock {
		return r, nil
	}
	locker, ok := src.(RowLocker)
	if !ok {
		return nil, errs.SQL(codes.FeatureNotSupported, "row locks are not possible here")
	}
	now, changed, ok, err := locker.LockRow(ctx, p.rel, r, p.lock, plan.Wait)
	if err != nil || !ok || now == nil {
		return nil, err
	}
	if changed && !bytes.Equal(rows.Key(nil, p.rel, now), rows.Key(nil, p.rel, r)) {
		return nil, nil
	}
	if changed && p.cond != nil {
		if ok, err := p.cond(ectx, now); err != nil || !ok {
			return nil, err
		}
	}
	return now, nil
}

func (op *lockRowsOp) open(x *execution) (cursor, error) {
	src, ok := x.src.(RowLocker)
	if !ok {
		return nil, errs.SQL(codes.FeatureNotSupported, "row locks are not possible here")
	}
	in, err := op.input.open(x)
	return &lockRowsCursor{op: op, x: x, src: src, in: in}, err
}

type lockRowsCursor struct {
	op   *lockRowsOp
	x    *execution
	src  RowLocker
	in   cursor
	rest []row.Row
	out  [1]row.Row
}

// next gives one row at a time: a limit above must not lock more than it lets through.
func (c *lockRowsCursor) next() ([]row.Row, error) {
	for {
		if len(c.rest) == 0 {
			rows, err := c.in.next()
			if err != nil || len(rows) == 0 {
				return nil, err
			}
			c.rest = rows
		}
		r := c.rest[0]
		c.rest = c.rest[1:]
		if err := c.x.check(); err != nil {
			return nil, err
		}
		r, err := c.lock(r)
		if err != nil {
			return nil, err
		}
		if r != nil {
			c.out[0] = r
			return c.out[:], nil
		}
	}
}

// lock locks the table rows from which r was computed. If any of them has changed, it computes r again from their newest versions, like
// PostgreSQL's EvalPlanQual. It returns nil if a row is skipped or deleted, or if the query's conditions no longer hold.
func (c *lockRowsCursor) lock(r row.Row) (row.Row, error) {
	leaves := c.op.node.Leaves
	var newest []row.Row
	for i, l := range leaves {
		seen := r[l.At : l.At+l.Width]
		if l.Relation == nil || l.Lock == plan.NoLock || absent(seen) {
			continue
		}
		now, changed, ok, err := c.src.LockRow(c.x.ctx, l.Relation, seen, l.Lock, l.Wait)
		if err != nil || !ok || now == nil {
			return nil, err
		}
		if changed {
			if newest == nil {
				newest = make([]row.Row, len(leaves))
			}
			newest[i] = now
		}
	}
	if newest == nil {
		return r, nil
	}
	c.x.leaves = make(map[*plan.Leaf]row.Row, len(leaves))
	defer func() { c.x.leaves = nil }()
	for i, l := range leaves {
		if now := newest[i]; now != nil {
			c.x.leaves[l] = now
		} else if seen := r[l.At : l.At+l.Width]; !absent(seen) {
			c.x.leaves[l] = seen
		}
	}
	again, err := c.op.again.open(c.x)
	if err != nil {
		return nil, err
	}
	defer again.close()
	rows, err := again.next()
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	return rows[0], nil
}

// absent reports whether a table's columns in a joined row are all NULL, which means that an outer join has padded them.
func absent(r row.Row) bool {
	for _, v := range r {
		if !v.IsNull() {
			return false
		}
	}
	return true
}

func (c *lockRowsCursor) close() { c.in.close() }

// givenOp replaces a table's scan while lockRowsCursor.lock computes a result row again. It yields only that table's part of the row.
type givenOp struct{ leaf *plan.Leaf }

func (op *givenOp) open(x *execution) (cursor, error) {
	if r, ok := x.leaves[op.leaf]; ok {
		return &listCursor{rows: []row.Row{r}}, nil
	}
	return &listCursor{}, nil
}
