package route

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/dist"
	"github.com/miracledb/miracledb/sql/duck"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
)

// A query over sharded relations has a coordinator, the node that received it, which sends sub-plans (tasks) to the nodes with the shards
// (sharded.go). This file is the side of such a node, a worker. It runs a task without a session or a transaction.

// Work runs a task, which is a sub-plan of another node's query, over this node's shard in the snapshot v. It chooses between the row
// executor and DuckDB as for any local query.
func (d *Stores) Work(ctx context.Context, v Version, task *dist.Task) (dist.Rows, error) {
	ectx, err := task.Context()
	if err != nil {
		return nil, err
	}
	w := &workerTask{ctx: ctx, ectx: ectx, disclosed: task.Disclosed, catalog: v.Value.Catalog, modes: Modes{Route: task.Route, Settings: ectx.Settings(), TempFileLimit: limit.Bytes(task.TempFileLimit)}}
	s := &Frame{Reader: d.Reader(w), statement: w, outerVersion: v, workerEffort: &w.effort}
	r, err := s.Plan(ctx, prepare(task.Plan, task.Plan, task.Plan), task.Params)
	if err != nil {
		return nil, err
	}
	c, err := s.choose(r, task.Params)
	// If the session forces DuckDB (miracledb.route = analytic) and DuckDB cannot run the task, the executor is chosen as usual instead of
	// failing the query.
	if errs.Is(err, errs.Unsupported) {
		w.modes.Route = "auto"
		c, err = s.choose(r, task.Params)
	}
	if err == nil {
		w.rows, err = s.runChoice(ctx, r, c, task.Params, skipDefinitionCheck)
	}
	if err != nil {
		return nil, err
	}
	return w, nil
}

// workerTask is a task that runs on a worker. It implements Session and Statement in place of the real ones, which are on the coordinator.
type workerTask struct {
	ctx       context.Context
	ectx      *expr.Ctx
	catalog   *catalog.Snapshot
	modes     Modes
	rows      *Rows
	disclosed []delta.RelationID // the relations that the coordinator's role may read whole
	effort    dist.Effort
}

var errNoSession = errs.New(errs.Internal, "a worker was given a plan that needs its session")

func (w *workerTask) Next() ([]row.Row, error) { return w.rows.Next(w.ctx) }
func (w *workerTask) Close() error             { return w.rows.Close() }

func (w *workerTask) Effort() dist.Effort {
	w.effort.Executor = w.rows.engine
	return w.effort
}

// Announce does nothing, because the node that runs the query has the client.
func (w *workerTask) Announce(*errs.Error) {}

func (w *workerTask) Warn(_ codes.Code, format string, args ...any) {
	w.effort.Warnings = append(w.effort.Warnings, fmt.Sprintf(format, args...))
}

func (w *workerTask) Expression([]row.Value, Version) *expr.Ctx { return w.ectx }
func (w *workerTask) Catalog() *catalog.Snapshot                { return w.catalog }
func (w *workerTask) Modes() *Modes                             { return &w.modes }
func (w *workerTask) Context() context.Context                  { return w.ctx }
func (*workerTask) Tx() *txn.Tx                                 { return nil }
func (*workerTask) Begin() *txn.Tx                              { return nil }
func (*workerTask) InBlock() bool                               { return false }
func (*workerTask) LockTimeout() time.Duration                  { return 0 }
func (w *workerTask) ReadsAll(rel *catalog.Relation) bool {
	return slices.Contains(w.disclosed, rel.ID)
}
func (*workerTask) ReadsSince(...auth.Read) log.Position { return log.Position{} }
func (*workerTask) Format() row.Format                   { return row.Format{} }

func (*workerTask) Lock(context.Context, *catalog.Relation, txn.Mode) error { return errNoSession }

func (*workerTask) Computed(context.Context, *catalog.Relation) ([]row.Row, error) {
	return nil, errNoSession
}

func (*workerTask) Changes(context.Context, row.Row, []row.Type) (exec.Iterator, error) {
	return nil, errNoSession
}

func (*workerTask) Modify(context.Context, Frame, plan.Statement, []row.Value) ([]row.Row, error) {
	return nil, errNoSession
}

// countingIterator counts the rows of a scan in effort.Read, which a shard reports to the node that coordinates the query.
type countingIterator struct {
	exec.Iterator
	effort *dist.Effort
}

func (c countingIterator) Next() ([]row.Row, error) {
	rows, err := c.Iterator.Next()
	c.effort.Read += int64(len(rows))
	return rows, err
}

// rowsIn counts the rows that the analytical engine is given.
func rowsIn(src *duck.Source) (n int64) {
	for _, segment := range src.Segments {
		n += segment.Rows
	}
	for _, tail := range src.Tails {
		n += tail.Rows
	}
	for _, inline := range src.Inline {
		for _, rec := range inline.Records {
			n += rec.NumRows()
		}
	}
	return n
}

func (*workerTask) Restated(*catalog.Relation) *columnar.Relation { return nil }
