package ivm

import (
	"context"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
)

// This file has the entry points of a fill: the backfill that computes a new Program's state and rows from the stored rows of its inputs.

// Inherit copies from old into a new Program the state of the sub-plans that both have. The caller then calls Fill at the Position of old.
func (p *Program) Inherit(old *Program) error {
	if !old.hasAllGroups() || !meaningsOf(p.source).agree(meaningsOf(old.source)) {
		return nil
	}
	return p.graph.Inherit(old.graph)
}

// hasAllGroups reports whether the operators' state covers all of the view's rows. It does unless a time bucket has expired, or stored rows
// were kept from an earlier computation (history.go).
func (p *Program) hasAllGroups() bool { return !p.timed.hasExpiredBuckets() && p.timed.history == nil }

// Unread lists the relations that Fill will read. A relation is listed once for each time that it is read.
func (p *Program) Unread() []delta.RelationID {
	if p.Class == Recompute {
		return nil
	}
	return p.graph.Unread()
}

// WaitingRows is circuit.Circuit.WaitingRows. Any goroutine may call it.
func (p *Program) WaitingRows() int64 { return p.graph.WaitingRows() }

// Fill computes a new Program from all rows of its inputs: see circuit.Circuit.Fill.
func (p *Program) Fill(ctx context.Context, at delta.Position, read circuit.Source, yield func(processors.Batch) error) error {
	if p.Class == Recompute { // Such a view runs its whole query, which reads the relations itself.
		return p.graph.Fill(ctx, at, func(delta.RelationID, []int, func(processors.Batch) error) error { return nil }, yield)
	}
	// After Resume, the view replays its stored events without emitting their rows again (resume.go).
	if p.timed.resumption != nil {
		return p.timed.resume(ctx, at, read, yield)
	}
	// After TakeMissed, the view merges the events that it has missed during a stop into its stored rows (missed.go).
	if h := p.timed.history; h != nil && h.missed != nil {
		return p.timed.fillWithMissed(ctx, at, read, yield)
	}
	// The wrappers read the shards' partial results if the view has those, and omit events whose lookup() cannot be repeated.
	return p.timed.fill(ctx, at, p.timed.withoutJoinedEvents(p.timed.withArrived(read)), yield)
}
