package dist

import (
	"container/heap"
	"context"
	"errors"
	"io"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// This file runs a part, a sub-plan for the shards, on one worker of each shard, and combines their rows into one result.

// Retries is how often a part, and how often a statement, starts again after a worker was lost.
const Retries = 2

// ErrLost is in the 40001 of a part whose worker has failed after its first rows. Another run goes to another replica.
var ErrLost = errors.New("a worker was lost")

// Share is what one worker has done for a part.
type Share struct {
	Shard log.Shard
	// Address is "" for the coordinator itself.
	Address string
	Effort
	Sent int64
}

// Run starts a part in its shards; v is this node's version at the cut. report is called for each worker when the rows are closed.
func (cut *Cut) Run(ctx context.Context, v Version, part *Part, task Task, report func(Share)) (_ exec.Rows, err error) {
	task.Plan = part.Plan
	for range Retries + 1 {
		g := &gathered{ctx: ctx, cut: cut, order: part.Order}
		if err = g.start(v, part, &task); err == nil {
			g.report = report
			return g, nil
		}
		_ = g.Close()
		if !errors.Is(err, ErrLost) {
			break
		}
	}
	return nil, err
}

// input is the rows of one worker.
type input struct {
	assignment
	rows  Rows
	batch []row.Row // those not yet passed on
	sent  int64
}

// gathered are the rows of all workers of a part: in turns, or merged by an order.
type gathered struct {
	ctx    context.Context
	cut    *Cut
	order  []plan.SortKey
	report func(Share)
	all    []*input
	// open are the inputs that have not ended. With an order they are a heap by their next rows.
	open []*input
	out  []row.Row
}

// start returns once each worker has sent its first rows, so that most failures come before any row is used.
func (g *gathered) start(v Version, part *Part, task *Task) error {
	workers, err := g.cut.assign(g.ctx, part)
	if err != nil {
		return err
	}
	var ticket []byte
	for _, w := range workers {
		in := &input{assignment: w}
		g.all = append(g.all, in)
		if w.address == "" {
			continue
		}
		if ticket == nil {
			if ticket, err = encodeTask(task); err != nil {
				return err
			}
		}
		rows, err := g.cut.c.get(g.ctx, w.member, g.cut.at, ticket)
		if err != nil {
			return g.failed(in, err)
		}
		in.rows = rows
	}
	for _, in := range g.all { // this node computes while the others do
		if in.address != "" {
			continue
		}
		if in.rows, err = g.cut.c.o.Work(g.ctx, v, task); err == nil {
			err = g.admit(in)
		}
		if err != nil {
			return err
		}
	}
	for _, in := range g.all {
		if r, ok := in.rows.(*remote); ok {
			if in.spare { // Another replica could answer, so a worker that stays silent is given up.
				err = g.failed(in, r.accepted())
			}
			if err == nil {
				err = g.admit(in)
			}
		}
		if err != nil {
			return err
		}
	}
	if g.order != nil {
		heap.Init(g)
	}
	return nil
}

// admit reads the first batch of an input, and adds the input to open unless it has no rows.
func (g *gathered) admit(in *input) error {
	more, err := g.fill(in)
	if more {
		g.open = append(g.open, in)
	}
	return err
}

// fill reads the next batch of an input that has none left.
func (g *gathered) fill(in *input) (more bool, err error) {
	if len(in.batch) == 0 {
		if in.batch, err = in.rows.Next(); err == io.EOF {
			return false, nil
		}
		in.sent += int64(len(in.batch))
	}
	return err == nil, g.failed(in, err)
}

// failed distinguishes the loss of a worker from an error of the query, which another replica would have too.
func (g *gathered) failed(in *input, err error) error {
	e, _ := errors.AsType[*errs.Error](err)
	isWorkerFault := e != nil && (e.Kind == errs.Unavailable || e.Kind == errs.Canceled || e.Kind == errs.Corrupt)
	isRemote := in.address != ""
	if !isWorkerFault || !isRemote || g.ctx.Err() != nil {
		return err
	}
	g.cut.lose(in.member, err)
	return causedBy(errRetry("the worker of shard %v was lost during the query", in.shard).WithDetail("Node %s: %v.", in.address, err), ErrLost)
}

func (g *gathered) Next() ([]row.Row, error) {
	for len(g.open) > 0 {
		in := g.open[0]
		switch {
		case len(in.batch) == 0:
			if more, err := g.fill(in); err != nil {
				return nil, err
			} else if !more {
				g.open[0], g.open = g.open[len(g.open)-1], g.open[:len(g.open)-1]
			}
			if g.order != nil && len(g.open) > 0 {
				heap.Fix(g, 0)
			}
		case g.order != nil:
			return g.merge(), nil
		default:
			batch := in.batch
			in.batch, g.open = nil, append(g.open[1:], in)
			return batch, nil
		}
	}
	return nil, io.EOF
}

// merge takes rows in order until the batch of the first input is used up.
func (g *gathered) merge() []row.Row {
	g.out = g.out[:0]
	for {
		in := g.open[0]
		if g.out, in.batch = append(g.out, in.batch[0]), in.batch[1:]; len(in.batch) == 0 {
			return g.out
		}
		heap.Fix(g, 0)
		if len(g.out) == batchRows {
			return g.out
		}
	}
}

func (g *gathered) Len() int      { return len(g.open) }
func (g *gathered) Swap(i, j int) { g.open[i], g.open[j] = g.open[j], g.open[i] }
func (g *gathered) Push(any)      { panic("inputs are added before the heap is built") }
func (g *gathered) Pop() any      { panic("an input that ends is replaced by the last") }

func (g *gathered) Less(i, j int) bool {
	for _, key := range g.order {
		column := key.Expr.(*expr.Column)
		a, b := g.open[i].batch[0][column.Index], g.open[j].batch[0][column.Index]
		if a.IsNull() != b.IsNull() {
			return a.IsNull() == key.NullsFirst
		}
		if a.IsNull() {
			continue
		}
		if c := row.CompareTyped(column.Typ, a, b); c != 0 {
			return c < 0 != key.Desc
		}
	}
	return false
}

// Close cancels the workers that have not ended.
func (g *gathered) Close() (err error) {
	for _, in := range g.all {
		if in.rows == nil {
			continue
		}
		if g.report != nil {
			g.report(Share{Shard: in.shard, Address: in.address, Effort: in.rows.Effort(), Sent: in.sent})
		}
		err = errors.Join(err, in.rows.Close())
	}
	g.all, g.open = nil, nil
	return err
}
