package ivm

import (
	"context"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/ivm/vector"
)

// This file bounds the resources of a view: the size of the plan that is compiled, and the memory of the running view, whose state can be
// moved to disk.

// Bounds on compiling one view. A plan that is too deep or too large for a circuit is recomputed instead.
const (
	// maxDepth bounds how deeply plan nodes are nested. A UNION ALL of n queries has a depth of n.
	maxDepth = 5_000
	// maxOperators bounds the number of plan nodes that are compiled, including the nodes that rewrites add.
	maxOperators = 50_000
	// maxLabels bounds the total bytes of the operators' descriptions. They spell out every expression, so they measure the circuit's size.
	maxLabels = 64 << 20
	// maxConstant bounds the size of a constant that is evaluated at compile time.
	maxConstant = 16 * limit.MiB
)

// enter counts one more operator and one more level of nesting, and checks the bounds. leave ends that level.
func (c *compiler) enter() error {
	c.depth, c.operators = c.depth+1, c.operators+1
	switch {
	case c.ctx.Err() != nil:
		return context.Cause(c.ctx)
	case c.depth > maxDepth:
		return unsupported("operators nested more than %d deep", maxDepth)
	case c.operators > maxOperators:
		return unsupported("more than %d operators", maxOperators)
	case c.graph.LabelBytes() > maxLabels:
		return errs.SQL(codes.StatementTooComplex, "the query is too large for a materialized view").WithHint("Split it into several views.")
	}
	return nil
}

func (c *compiler) leave() { c.depth-- }

// compileExprs compiles expressions over the columns of s. They use the view's time zone, and charge their memory to the running step.
func (c *compiler) compileExprs(exprs []expr.Expr, names []string, s *nodeOutput) (*vector.Program, error) {
	p, err := vector.Compile(exprs, names, s.types)
	if err == nil {
		p.Meter = &c.timed.meter
		p.SetSettings(c.timed.settings)
	}
	return p, err
}

// RunOptions returns the limits of the row executor when it runs a part of a view. ctx is the context of the step.
func RunOptions(ctx context.Context) exec.Options {
	return exec.Options{Pool: processors.MeterOf(ctx).Pool(), Finite: true}
}

// Memory is the size of the program's state.
func (p *Program) Memory() limit.Bytes { return p.graph.Memory() + p.timed.history.memory() }

// UseDisk lets the view move its state to disk: see circuit.Circuit.UseDisk. Here and in the next four methods, the state includes the rows
// that the view has kept from an earlier computation (history.go).
func (p *Program) UseDisk(d circuit.Disk, evicted bool) error {
	if p.AppendOnly { // Computing a large group through temporary files would change the order of its rows.
		d.LargeGroup = 0
	}
	p.timed.disk = d
	return p.graph.UseDisk(d, evicted)
}

// Evictable returns about how much memory Evict would free, or 0 if that is too little to be worth an eviction.
func (p *Program) Evictable() limit.Bytes {
	if sum := p.Movable(); sum >= p.timed.disk.Least {
		return sum
	}
	return 0
}

// Movable returns about how much memory Evict would free, however little that is.
func (p *Program) Movable() limit.Bytes { return p.graph.Movable() + p.timed.history.movable() }

// Evict moves the large parts of the view's state to disk. It is called between steps.
func (p *Program) Evict() error {
	// The rows kept from an earlier computation stay in memory if they are a small share, because evicting them adds disk reads.
	if h := p.timed.history; h.movable() > p.Movable()/16 {
		if err := errs.Guard(h.rows.evict); err != nil {
			return err
		}
	}
	return p.graph.Evict()
}

// MayExceed reports whether a new view may continue although the memory pool is full: see circuit.Circuit.MayExceed.
func (p *Program) MayExceed() bool {
	return p.graph.MayExceed(p.timed.history.memory() - p.timed.history.movable())
}

// Discard frees the state of a Program that will not be stepped again. Fields that describe the view, such as Output and Key, remain valid.
func (p *Program) Discard(reason error) {
	p.graph.Discard(reason)
	// The remaining lines drop everything that refers to operators or holds rows, so that their memory can be collected.
	p.timed.thresholds, p.timed.history = nil, nil
	if t := p.timed.tier; t != nil {
		t.buckets, t.expired = &op.Buckets{}, processors.Batch{}
	}
	if c := p.timed.watermarks; c != nil {
		c.legacyDueChecks = nil
		for _, g := range c.frontiers {
			g.due = nil
		}
	}
	p.timed.dropHiddenRows()
	p.DetachFinerTiers()
}
