package ivm

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
)

// This file bounds the memory of a step with a large input or output. The caller may divide a large input into parts, one for each Step. A
// large output is handed to a processors.Overflow in pieces while the step runs. The output of the operators (the graph) is not always the
// view's change, however: a tier, which is a view of time buckets with a retention, must first take out the rows of its expired buckets.

// SetSizes sets the sizes above which the view's circuit divides its work into smaller pieces: see circuit.Sizes.
func (p *Program) SetSizes(s circuit.Sizes) {
	s.KeepsOrder = p.DependsOnOrder()
	p.graph.SetSizes(s)
	p.timed.pieceBytes = s.Piece
}

// DependsOnOrder reports whether the order of the rows within a tick matters to the view.
func (p *Program) DependsOnOrder() bool {
	t := p.timed
	return p.AppendOnly || t.watermarks != nil || t.hasSequence || len(t.lookupStreams) > 0
}

// BeginParts announces that the following steps are parts of one large change: see circuit.Circuit.BeginParts.
func (p *Program) BeginParts(changeOf func(delta.RelationID) circuit.Change) {
	p.graph.BeginParts(changeOf)
}

// EndParts announces that the next step is the last part of the change.
func (p *Program) EndParts() { p.graph.EndParts() }

// Partitioned returns the operators whose state can be saved while the view runs.
func (p *Program) Partitioned() []*op.Partitioned { return p.graph.Partitioned() }

// HoldsFanOut reports whether a step keeps all the rows that joins and table functions produce in memory, instead of passing them on in pieces.
func (p *Program) HoldsFanOut() bool {
	t := p.timed
	// t.history has the stored rows kept from an earlier computation. Changes are merged into them, unless they never change (finalRows).
	mergesHistory := t.history != nil && t.history.shape != finalRows
	needsWholeOutput := t.holdsOutput() || t.tier != nil || mergesHistory
	return needsWholeOutput && p.graph.FansOut()
}

// holdsOutput reports whether the graph's output for a step must be kept whole, because the view's change is computed from all of it.
// Otherwise a large output may overflow: it is handed on in pieces during the step.
func (t *timedCircuit) holdsOutput() bool {
	return t.watermarks != nil && (t.tier != nil || t.watermarks.isSharded)
}

// graphOverflow wraps view, the Overflow that takes pieces of the view's change during a step, so that it can take pieces of the operators'
// output. The wrapper holds back changes of groups whose stored rows are kept (history.go), and drops the rows of other shards. The result is
// the zero Overflow if the output must be kept whole.
func (t *timedCircuit) graphOverflow(view processors.Overflow) processors.Overflow {
	if view.Take == nil || t.holdsOutput() {
		return processors.Overflow{}
	}
	return processors.Overflow{Bytes: view.Bytes, Take: func(b processors.Batch) error {
		b, err := t.mergePieceWithHistory(b.Retain())
		b = t.filterOwned(b)
		defer b.Release()
		if err != nil || b.Len() == 0 {
			return err
		}
		return view.Take(b)
	}}
}

// ExpiresFirst reports whether the caller should take a step without input before a large change, because time buckets expire at the moment
// set by At. A step in which buckets expire keeps its whole output in memory, so it should not include that change.
func (p *Program) ExpiresFirst() bool {
	t := p.timed
	return t.tier != nil && !t.holdsOutput() && t.hasRowsToExpire(t.moment.Now)
}

// bufferingStepper returns a function that steps the operators and returns their whole output. It ignores any processors.Overflow in ctx, which
// would take a large output in pieces.
func (t *timedCircuit) bufferingStepper(ctx context.Context, to delta.Position) stepper {
	return t.stepper(processors.WithOverflow(ctx, processors.Overflow{}), to)
}

// tierStepper returns the function that steps the operators of a view whose time buckets can expire (a tier). If ctx has an Overflow, a large
// output goes there in pieces, except for the rows of expired buckets, which Program.Expired returns. A step in which buckets expire emits
// nothing early, because a view over this one must get the deletes of those buckets together with the rows that cancel them (keeps.go).
func (t *timedCircuit) tierStepper(ctx context.Context, to delta.Position) stepper {
	overflow := processors.OverflowOf(ctx)
	if overflow.Take == nil || t.hasRowsToExpire(t.moment.Now) {
		return t.bufferingStepper(ctx, to)
	}
	return func(inputs map[delta.RelationID]delta.Delta) (processors.Batch, error) {
		// hidden collects the rows of expired buckets from each piece. They are returned with the rest of the output, where stepTier finds them.
		var hidden []processors.Batch
		size := limit.Bytes(0)
		takeShown := func(b processors.Batch) error {
			if expired := t.tier.selectRows(b, true); expired.Len() > 0 {
				hidden = append(hidden, expired)
				size += limit.Bytes(expired.Footprint())
			}
			if pool := t.meter.Pool(); size > pool.Limit() {
				return pool.Exhausted("one change of a tier's expired buckets", size)
			}
			return t.tier.withoutExpired(overflow.Take)(b)
		}
		rest, err := t.stepper(processors.WithOverflow(ctx, processors.Overflow{Bytes: overflow.Bytes, Take: takeShown}), to)(inputs)
		if err != nil || hidden == nil {
			return rest, err
		}
		all, err := concatBatches(append(hidden, rest)...)
		defer all.Release()
		return t.Consolidate(all), err
	}
}

// gatheredOutput collects the output of a tick that takes several steps of the operators. When that output grows too large, it is passed on,
// in order, to the field overflow.
type gatheredOutput struct {
	overflow processors.Overflow
	batches  []processors.Batch
	bytes    int
	// early counts the rows that the operators have passed on in pieces before the end of their running step.
	early int
}

// begin starts a tick, and returns the context for the steps of the graph.
func (g *gatheredOutput) begin(ctx context.Context) context.Context {
	*g = (gatheredOutput{overflow: processors.OverflowOf(ctx)})
	if g.overflow.Take == nil {
		return ctx
	}
	return processors.WithOverflow(ctx, processors.Overflow{Bytes: g.overflow.Bytes, Take: func(b processors.Batch) error {
		for i := range b.Len() {
			g.early += int(b.Weight(i))
		}
		return g.add(b.Retain())
	}})
}

func (g *gatheredOutput) takeEarly() (rows int) {
	rows, g.early = g.early, 0
	return rows
}

// add takes ownership of the result of a step.
func (g *gatheredOutput) add(b processors.Batch) (err error) {
	g.batches, g.bytes = append(g.batches, b), g.bytes+b.Footprint()
	if g.overflow.Take == nil || g.bytes < g.overflow.Bytes {
		return nil
	}
	for ; len(g.batches) > 0 && err == nil; g.batches = g.batches[1:] {
		err = g.overflow.Take(g.batches[0])
		g.batches[0].Release()
	}
	g.batches, g.bytes = nil, 0
	return err
}

// finish returns the results that were not handed to the Overflow, followed by the last result.
func (g *gatheredOutput) finish(last processors.Batch) (processors.Batch, error) {
	defer func() { *g = gatheredOutput{} }()
	return concatBatches(append(g.batches, last)...)
}
