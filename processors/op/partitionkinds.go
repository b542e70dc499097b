package op

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// This file has what each kind of operator needs to run as a Partitioned (partitioned.go): how to create an empty copy for one partition,
// and how to move the existing state into the copies.

// partitionable is an operator in which rows with different keys do not affect each other.
type partitionable interface {
	Evictor
	journaledOperator
	// newPartition returns an empty copy of the operator, and describes its inputs in p.
	newPartition(p *Partitioned) (partitionable, error)
	// scatter moves the operator's state into the partitions of to, by key.
	scatter(to *Partitioned)
}

// CanPartition reports whether NewPartitioned accepts an operator. It checks the concrete type, because other operators that embed one of
// these types have state that does not belong to a key.
func CanPartition(o processors.Operator) bool {
	switch o := o.(type) {
	case *Aggregate:
		return len(o.spec.Keys) > 0
	case *Closing: // It needs a key beside its window.
		return len(o.Windows) == 1 && len(o.Windows[0].spec.Keys) > 1
	case *Join:
		return len(o.spec.LeftKeys) > 0
	case *ExpiringJoin:
		return CanPartition(o.Join)
	case *TopK:
		return len(o.spec.Keys) > 0
	case *Sessions:
		return len(o.spec.Keys) > 0
	case *AsOf:
		return len(o.inputs[0].Keys) > 0
	case *Multiplicity:
		return len(o.spec.Keys) > 0
	}
	return false
}

// moveGroups moves each group of an operator into the partition of its key. It implements scatter for an operator that has no other state.
func moveGroups(from groupedOperator, to *Partitioned) {
	copyGroups(from, from.table().Used(), func(key []byte) groupedOperator { return to.operatorOf(key).(groupedOperator) })
	from.clearGroups()
}

// withLock wraps a function of the plan in p.lock, so that the partitions may call it concurrently.
func (p *Partitioned) withLock(f func(int64) int64) func(int64) int64 {
	return func(time int64) int64 {
		p.lock.Lock()
		defer p.lock.Unlock()
		return f(time)
	}
}

func (a *Aggregate) newPartition(p *Partitioned) (partitionable, error) {
	p.inputs = []keyedInput{{schema: a.input, keys: a.spec.Keys}}
	// These calls run functions of the plan, which the partitions share and no lock guards.
	p.sequential = slices.ContainsFunc(a.spec.Calls, func(c Call) bool { return c.Kind == Fold || c.Kind == Additive || c.Check != nil })
	return NewAggregate(a.input, a.spec)
}

func (a *Aggregate) scatter(to *Partitioned) {
	a.moveTo(func(key []byte) groupedOperator { return to.operatorOf(key).(*Aggregate) })
}

func (a *Aggregate) moveTo(targetOf func(key []byte) groupedOperator) {
	a.copyTo(a.groups.Used(), targetOf)
	a.clearGroups()
	a.store.afterRestore()
	for _, d := range a.distinct {
		if d != nil {
			d.clear()
		}
	}
}

func (c *Closing) newPartition(p *Partitioned) (partitionable, error) {
	w := c.Windows[0]
	a, err := w.Aggregate.newPartition(p)
	if err != nil {
		return nil, err
	}
	p.watermarks = []*Watermark{w.Watermark}
	own := &Window{Buckets: NewBuckets(a.(*Aggregate), w.time), Watermark: w.Watermark, Open: p.withLock(w.Open)}
	return &Closing{Windows: []*Window{own}, KeepLate: c.KeepLate}, nil
}

func (c *Closing) scatter(to *Partitioned) {
	c.Windows[0].moveTo(func(key []byte) groupedOperator { return to.operatorOf(key).(*Closing).Windows[0].Aggregate })
	c.Windows[0].parts = to
}

func (j *Join) newPartition(p *Partitioned) (partitionable, error) {
	p.inputs = []keyedInput{{schema: j.left.input, keys: j.left.keys}, {schema: j.right.input, keys: j.right.keys}}
	spec := j.spec
	if cond := spec.Cond; cond != nil {
		spec.Cond = func(pairs arrow.Record) (*array.Boolean, error) {
			p.lock.Lock()
			defer p.lock.Unlock()
			return cond(pairs)
		}
	}
	return NewJoin(j.left.input, j.right.input, spec)
}

func (j *Join) scatter(to *Partitioned) {
	j.moveTo(func(hash uint64) *Join { return to.partitions[partitionOf(hash)].operator.(*Join) })
}

func (j *Join) moveTo(targetOf func(hash uint64) *Join) {
	for i := range 2 {
		s := j.side(i)
		s.rows.Scatter(func(hash uint64) *state.Arrangement { return &targetOf(hash).side(i).rows })
		s.rows = state.Arrangement{}
		s.touched, s.oldDegrees = nil, nil
		s.marks.release()
	}
}

func (j *ExpiringJoin) newPartition(p *Partitioned) (partitionable, error) {
	join, err := j.Join.newPartition(p)
	if err != nil {
		return nil, err
	}
	own := &ExpiringJoin{Join: join.(*Join)}
	p.watermarks = nil
	for i, x := range j.Expiry {
		if x != nil {
			own.Expiry[i] = &Expiry{Own: x.Own, Other: x.Other, Slack: x.Slack, Watermark: x.Watermark, Open: p.withLock(x.Open)}
			p.watermarks = append(p.watermarks, x.Watermark)
		}
	}
	return own, nil
}

func (j *ExpiringJoin) scatter(to *Partitioned) {
	j.moveTo(func(hash uint64) *Join { return to.partitions[partitionOf(hash)].operator.(*ExpiringJoin).Join })
	j.parts = to
	for x := range j.eachSide {
		x.rowsAfterSweep = 0
	}
}

func (t *TopK) newPartition(p *Partitioned) (partitionable, error) {
	p.inputs = []keyedInput{{schema: t.inputs[0].Schema, keys: t.spec.Keys}}
	return NewTopK(t.inputs[0].Schema, t.spec)
}

func (t *TopK) scatter(to *Partitioned) { moveGroups(t, to) }

func (s *Sessions) newPartition(p *Partitioned) (partitionable, error) {
	p.inputs = []keyedInput{{schema: s.starts.Schema, keys: s.spec.Keys}}
	if s.spec.Watermark != nil {
		p.watermarks = []*Watermark{s.spec.Watermark}
	}
	return NewSessions(s.starts.Schema, s.spec)
}

func (s *Sessions) scatter(to *Partitioned) {
	moveGroups(s, to)
	s.store.afterRestore()
	s.parts = to
}

func (a *AsOf) newPartition(p *Partitioned) (partitionable, error) {
	left, right := a.inputs[0].SortedInput, a.inputs[1].SortedInput
	p.inputs = []keyedInput{{schema: left.Schema, keys: left.Keys}, {schema: right.Schema, keys: right.Keys}}
	return NewAsOf(left, right)
}

func (a *AsOf) scatter(to *Partitioned) { moveGroups(a, to) }

func (m *Multiplicity) newPartition(p *Partitioned) (partitionable, error) {
	p.inputs = slices.Repeat([]keyedInput{{schema: m.input, keys: m.spec.Keys}}, m.spec.Inputs)
	return NewMultiplicity(m.input, m.spec)
}

func (m *Multiplicity) scatter(to *Partitioned) { moveGroups(m, to) }
