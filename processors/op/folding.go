package op

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// Folding is an Aggregate that must read a whole group to compute its result. A large change arrives in several calls of Step, so Step only
// marks the groups as stale, and Release computes each stale group once, after the last call.
type Folding struct {
	*Aggregate
	// isStale marks the groups that have changed since they were emitted. The timers in stale find them, also on disk: a stale group is due
	// at staleTime, and any other group never.
	isStale []bool
	stale   *timers
}

const staleTime = 0

// NewFolding makes a Folding of an Aggregate that has not stepped.
func NewFolding(a *Aggregate) *Folding {
	f := &Folding{Aggregate: a}
	a.store.operator = f
	f.stale = a.store.addTimers(timers{ofGroup: func(g uint32) int64 {
		if int(g) < len(f.isStale) && f.isStale[g] {
			return staleTime
		}
		return Never
	}})
	return f
}

func (f *Folding) setStale(g uint32, isStale bool) {
	f.isStale = state.Extend(f.isStale, int(g)+1)
	f.isStale[g] = isStale
}

// Step implements processors.Operator.
func (f *Folding) Step(_ context.Context, _ delta.Position, in []processors.Batch) (processors.Batch, error) {
	err := f.Load(in)
	for _, g := range f.touched {
		f.setStale(g, true)
	}
	f.store.updateTimers(f.touched)
	f.sweepDistinct()
	return processors.Batch{}, err
}

// Release implements Waiting.
func (f *Folding) Release(_ context.Context, size int) (out processors.Batch, more bool, err error) {
	due, _, more := f.stale.earliestDue(staleTime+1, size)
	groups := due[:f.countFitting(due, min(size, chunkBytes))]
	f.touched = slices.Clone(groups) // emit computes the results of the groups in this list.
	if len(groups) > 0 {
		out, err = f.emit()
	}
	for _, g := range groups {
		f.setStale(g, false)
	}
	f.store.updateTimers(groups)
	return out, more || len(groups) < len(due), err
}

// appendGroup encodes a group for the disk. Its last byte says whether the group is stale.
func (f *Folding) appendGroup(dst []byte, g uint32) []byte {
	return append(f.Aggregate.appendGroup(dst, g), byte(b2i(f.stale.ofGroup(g) == staleTime)))
}

func (f *Folding) readGroup(g uint32, r *recordReader) {
	f.Aggregate.readGroup(g, r)
	f.setStale(g, r.next(1)[0] == 1)
}

func (f *Folding) clearGroups() {
	f.Aggregate.clearGroups()
	f.isStale = nil
}
