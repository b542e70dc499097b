package op

import (
	"context"
	"slices"
	"sync"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// Partitions is the number of partitions of a Partitioned. It is part of the checkpoint format, and does not depend on the machine.
const Partitions = 16

// partitionOf uses the low bits of a key's hash, because a state.Table uses the high bits.
func partitionOf(hash uint64) int { return int(hash % Partitions) }

// Partitioned is a join, an aggregate or a top-k whose state is divided by key among copies of the operator. A step sends each row to the
// partition of its key, and returns the outputs in the order of the partitions, however many workers have computed them. The partitions
// are also saved one at a time, between their steps: see partitionsave.go.
type Partitioned struct {
	faults
	inputs     []keyedInput
	partitions [Partitions]partition
	// sequential is set when the partitions share something that lock does not guard: functions of the plan, or evicted state.
	sequential bool
	// lock guards the rest of the circuit during a step: its meter, its faults, a join's condition and the readers of the output.
	lock sync.Mutex
	keys state.Rows
}

// keyedInput is an input of an operator that can be partitioned.
type keyedInput struct {
	schema             *arrow.Schema
	keys               []int
	keyCodec, rowCodec *state.Codec
}

type partition struct {
	// The mutex is held while the operator is changed or saved, and guards saved.
	sync.Mutex
	operator partitionable
	saved    savedPartition
	// entries and memory are the operator's size after its last change. They belong to the goroutine of the step.
	entries int
	memory  limit.Bytes
	step    Reporting
}

// partitionable is an operator in which rows with different keys do not affect each other.
type partitionable interface {
	Evictor
	processors.Replayer
	// scatter copies the state to empty operators of the same kind.
	scatter(to *Partitioned)
}

// CanPartition reports whether NewPartitioned accepts an operator. Operators that embed one of these have state beside their keys.
func CanPartition(o processors.Operator) bool {
	switch o := o.(type) {
	case *Aggregate:
		return len(o.spec.Keys) > 0
	case *Join:
		return len(o.spec.LeftKeys) > 0
	case *TopK:
		return len(o.spec.Keys) > 0
	}
	return false
}

// NewPartitioned returns the replacement of an operator, with a copy of its state. None of that state may have been evicted.
func NewPartitioned(whole processors.Operator) (_ *Partitioned, err error) {
	p := &Partitioned{}
	if f, ok := whole.(Fallible); ok {
		p.faults = *f.Faults()
	}
	for i := range p.partitions {
		part := &p.partitions[i]
		if part.operator, err = p.newPartition(whole); err != nil {
			return nil, err
		}
		if f, ok := part.operator.(Fallible); ok {
			*f.Faults() = Faults{Step: &part.step, Operator: p.Operator, Describe: p.Describe}
		}
	}
	for i := range p.inputs {
		in := &p.inputs[i]
		if in.keyCodec, err = state.NewKeyCodec(pick(in.schema, in.keys), 0); err != nil {
			return nil, err
		}
		in.rowCodec, _ = state.NewCodec(in.schema, 0) // without a codec, a partition that changes is saved whole
	}
	whole.(partitionable).scatter(p)
	return p, p.each(func(*partition) error { return nil })
}

// newPartition returns an empty copy of an operator, and describes its inputs in p.
func (p *Partitioned) newPartition(whole processors.Operator) (partitionable, error) {
	switch o := whole.(type) {
	case *Aggregate:
		p.inputs = []keyedInput{{schema: o.input, keys: o.spec.Keys}}
		p.sequential = slices.ContainsFunc(o.spec.Calls, func(c Call) bool { return c.Kind == Fold || c.Kind == Additive || c.Check != nil })
		return NewAggregate(o.input, o.spec)
	case *Join:
		p.inputs = []keyedInput{{schema: o.left.input, keys: o.left.keys}, {schema: o.right.input, keys: o.right.keys}}
		spec := o.spec
		if cond := spec.Cond; cond != nil {
			spec.Cond = func(pairs arrow.Record) (*array.Boolean, error) {
				p.lock.Lock()
				defer p.lock.Unlock()
				return cond(pairs)
			}
		}
		return NewJoin(o.left.input, o.right.input, spec)
	}
	o := whole.(*TopK)
	p.inputs = []keyedInput{{schema: o.inputs[0].Schema, keys: o.spec.Keys}}
	return NewTopK(o.inputs[0].Schema, o.spec)
}

func (j *Join) scatter(to *Partitioned) {
	of := func(hash uint64) *Join { return to.partitions[partitionOf(hash)].operator.(*Join) }
	j.left.rows.Scatter(func(hash uint64) *state.Arrangement { return &of(hash).left.rows })
	j.right.rows.Scatter(func(hash uint64) *state.Arrangement { return &of(hash).right.rows })
}

func (t *TopK) scatter(to *Partitioned) {
	copyGroups(t, t.groups.Used(), func(key []byte) grouped { return to.operatorOf(key).(*TopK) })
}

func (a *Aggregate) scatter(to *Partitioned) {
	a.copyTo(a.groups.Used(), func(key []byte) grouped { return to.operatorOf(key).(*Aggregate) })
}

func (p *Partitioned) operatorOf(key []byte) partitionable {
	return p.partitions[partitionOf(state.HashBytes(key))].operator
}

// Kind returns one of the partitions, which has the type of the operator that was partitioned.
func (p *Partitioned) Kind() processors.Operator { return p.partitions[0].operator }

// Step implements processors.Operator.
func (p *Partitioned) Step(ctx context.Context, to delta.Position, in []processors.Batch) (processors.Batch, error) {
	rows, total := make([][Partitions][]int32, len(in)), 0
	for k, b := range in {
		rows[k], total = p.exchange(&p.inputs[k], b), total+b.Len()
	}
	if total == 0 {
		return processors.Batch{}, nil
	}
	workers := processors.WorkersOf(ctx, total)
	if p.sequential {
		workers = processors.InTurn
	}
	outs := make([]processors.Batch, Partitions)
	defer releaseAll(outs)
	err := workers(Partitions, func(i int) (err error) {
		if !slices.ContainsFunc(rows, func(r [Partitions][]int32) bool { return len(r[i]) > 0 }) {
			return nil
		}
		own := make([]processors.Batch, len(in))
		defer releaseAll(own)
		for k, b := range in {
			own[k] = Select(b, rows[k][i])
		}
		outs[i], err = p.stepPartition(ctx, &p.partitions[i], to, own)
		return err
	})
	if err != nil {
		return processors.Batch{}, err
	}
	return Union{}.Step(ctx, to, outs)
}

// exchange returns the rows of a batch that belong to each partition.
func (p *Partitioned) exchange(in *keyedInput, b processors.Batch) (rows [Partitions][]int32) {
	if b.Len() == 0 {
		return rows
	}
	for _, c := range b.Rows.Columns() {
		c.NullN() // an array caches the count, which the workers must not do side by side
	}
	for i := range rows {
		rows[i] = make([]int32, 0, b.Len()/(Partitions-2))
	}
	for from := 0; from < b.Len(); from += chunkRows {
		in.keyCodec.Encode(columns(b.Rows, in.keys), from, min(from+chunkRows, b.Len()), &p.keys)
		for i, hash := range p.keys.Hashes {
			rows[partitionOf(hash)] = append(rows[partitionOf(hash)], int32(from+i))
		}
	}
	return rows
}

// stepPartition may run beside the steps of the other partitions.
func (p *Partitioned) stepPartition(ctx context.Context, part *partition, to delta.Position, in []processors.Batch) (out processors.Batch, err error) {
	ctx, overflowed := processors.WithSharedMeter(ctx, &p.lock), 0
	if o := processors.OverflowOf(ctx); o.Take != nil {
		ctx = processors.WithOverflow(ctx, processors.Overflow{Bytes: o.Bytes / Partitions, Take: func(b processors.Batch) error {
			p.lock.Lock()
			defer p.lock.Unlock()
			overflowed += b.Footprint()
			return o.Take(b)
		}})
	}
	part.step = Reporting{Meter: processors.MeterOf(ctx)}
	defer func() { part.step = Reporting{} }()
	if step := p.faults.Step; step != nil && step.Sink != nil {
		part.step.Sink = func(f processors.Fault) error {
			p.lock.Lock()
			defer p.lock.Unlock()
			return step.Sink(f)
		}
	}
	err = part.change(func(*partition) error {
		out, err = part.operator.Step(ctx, to, in)
		part.saved.record(p.inputs, in, overflowed+out.Bytes())
		return err
	})
	return out, err
}

// change calls do while the partition is not being saved.
func (part *partition) change(do func(*partition) error) error {
	part.Lock()
	defer part.Unlock()
	err := do(part)
	part.entries, part.memory = part.operator.Size()
	part.memory += limit.Bytes(cap(part.saved.steps))
	return err
}

func (p *Partitioned) each(do func(*partition) error) error {
	return processors.InTurn(Partitions, func(i int) error { return p.partitions[i].change(do) })
}

// Size implements processors.Stateful.
func (p *Partitioned) Size() (entries int, memory limit.Bytes) {
	for i := range p.partitions {
		entries, memory = entries+p.partitions[i].entries, memory+p.partitions[i].memory
	}
	return entries, memory
}

// Replays implements processors.Replayer.
func (p *Partitioned) Replays() bool { return p.partitions[0].operator.Replays() }

// Replay implements processors.Replayer. Only inherited state is replayed, which is all in memory.
func (p *Partitioned) Replay(yield func(processors.Batch) error) error {
	return p.each(func(part *partition) error {
		if p.faults.Step != nil {
			part.step = *p.faults.Step
		}
		return part.operator.Replay(yield)
	})
}

// Attach implements Evictor. The partitions have different keys, so they share one place on disk.
func (p *Partitioned) Attach(d Disk) {
	p.sequential = true
	_ = p.each(func(part *partition) error {
		part.operator.Attach(d)
		part.saved = savedPartition{unrepeatable: true}
		return nil
	})
}

// Evict implements Evictor.
func (p *Partitioned) Evict() {
	_ = p.each(func(part *partition) error {
		part.operator.Evict()
		return nil
	})
}
