package exec

import (
	"context"
	"errors"
	"io"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/physical"
	"github.com/miracledb/miracledb/sql/plan"
)

// ErrDeclined is the error with which another executor gives a Delegated plan back.
var ErrDeclined = errors.New("the executor cannot answer exactly")

// Delegated is a leaf that stands for a sub-plan which another executor runs. A plan with such leaves is prepared for one run.
type Delegated struct {
	// Node is the sub-plan. It refers to no outer row.
	plan.Node
	// Executor names the other executor for EXPLAIN.
	Executor string
	// Start runs it. Columns that the plan above does not read may be NULL.
	Start func(context.Context) (Rows, error)
	// Fallback gives the plan to run after ErrDeclined.
	Fallback func() plan.Node
	// MayDeclineLate says that ErrDeclined may follow rows, so no row is passed on before all have come.
	MayDeclineLate bool
	// Repeated says that the leaf may be read many times in one run. Its rows are then fetched once and kept.
	Repeated bool
}

// Replaced implements physical.Opaque.
func (d *Delegated) Replaced() plan.Node { return d.Node }

// Inputs hides the sub-plan.
func (*Delegated) Inputs() []plan.Node { return nil }

// WithInputs implements plan.Node.
func (d *Delegated) WithInputs([]plan.Node) plan.Node { return d }

// MapExprs implements plan.Node.
func (d *Delegated) MapExprs(func(expr.Expr) expr.Expr) plan.Node { return d }

type delegatedOp struct {
	node     *Delegated
	compiler *compiler // compiles the fallback when it is needed
}

func (op *delegatedOp) open(x *execution) (cursor, error) {
	if op.node.Repeated {
		return op.kept(x)
	}
	c, err := op.start(x)
	if !errors.Is(err, ErrDeclined) {
		return c, err
	}
	late := *op.compiler
	late.plan = physical.Choose(op.node.Fallback(), late.env)
	late.profile.declined(op.node, err, late.plan)
	fallback, err := late.compile(late.plan.Root)
	if err != nil {
		return nil, err
	}
	return fallback.open(x)
}

func (op *delegatedOp) kept(x *execution) (cursor, error) {
	if x.fetched[op.node] == nil {
		c, err := op.start(x)
		if err != nil {
			return nil, err
		}
		all, err := spoolOf(x, opened{c})
		if err != nil {
			return nil, err
		}
		if x.fetched == nil {
			x.fetched = map[*Delegated]*spool{}
		}
		x.fetched[op.node] = all
	}
	return x.fetched[op.node].open(x)
}

func (op *delegatedOp) start(x *execution) (cursor, error) {
	rows, err := op.node.Start(x.ctx)
	if err != nil {
		return nil, err
	}
	x.delegated = append(x.delegated, rows)
	if !op.node.MayDeclineLate {
		return delegatedCursor{rows}, nil
	}
	all, err := spoolOf(x, opened{delegatedCursor{rows}})
	if err != nil {
		return nil, err
	}
	return all.readOnce(), nil
}

type delegatedCursor struct{ rows Rows }

func (c delegatedCursor) next() ([]row.Row, error) {
	rows, err := c.rows.Next()
	if err == io.EOF {
		return nil, nil
	}
	return rows, err
}

func (c delegatedCursor) close() { _ = c.rows.Close() } // a failure to close does not affect the rows that were read
