package op

import (
	"context"
	"slices"
	"sync"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// Partitions is the number of partitions of a Partitioned. It is part of the checkpoint format, and does not depend on the machine.
const Partitions = 16

// partitionOf uses the low bits of a key's hash, because a state.Table uses the high bits.
func partitionOf(hash uint64) int { return int(hash % Partitions) }

// Partitioned is an operator whose state is divided by key among copies of the operator (partitionkinds.go). A step sends each row to the
// partition of its key, and returns the outputs in the order of the partitions, however many workers have computed them. The partitions
// are also saved one at a time, between their steps: see saving.go.
type Partitioned struct {
	faults
	original partitionable
	inputs   []keyedInput
	// watermarks are those that the partitions follow.
	watermarks []*Watermark
	partitions [Partitions]partition
	// sequential is set when the partitions must not run in parallel, because they share something that lock does not guard:
	// functions of the plan, or evicted state.
	sequential bool
	// lock guards the rest of the circuit during a step: its meter, its faults, a join's condition and the readers of the output.
	lock sync.Mutex
	keys state.Rows
}

// keyedInput is an input of an operator that can be partitioned.
type keyedInput struct {
	schema   *arrow.Schema
	keys     []int
	keyCodec *state.Codec
}

type partition struct {
	// The mutex is held while the operator is changed or saved, and guards saver and isAttached.
	sync.Mutex
	operator partitionable
	saver    Saver
	// isAttached says that the operator may have evicted state.
	isAttached bool
	// entries and memory are the operator's size after its last change. They are written under the mutex, and the goroutine of the step may
	// read them without it.
	entries int
	memory  limit.Bytes
	step    Reporting
}

// NewPartitioned returns a Partitioned that replaces the operator whole, and moves the state into it. None of that state may have been
// evicted.
func NewPartitioned(whole processors.Operator) (_ *Partitioned, err error) {
	p := &Partitioned{original: whole.(partitionable)}
	if f, ok := whole.(Fallible); ok {
		p.faults = *f.Faults()
	}
	for i := range p.partitions {
		part := &p.partitions[i]
		if part.operator, err = p.original.newPartition(p); err != nil {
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
	}
	p.original.scatter(p)
	return p, p.each(func(*partition) error { return nil }) // each records the size of every partition.
}

func (p *Partitioned) operatorOf(key []byte) partitionable {
	return p.partitions[partitionOf(state.HashBytes(key))].operator
}

// Original returns the operator that was partitioned. It has no state in memory.
func (p *Partitioned) Original() processors.Operator { return p.original }

// Step implements processors.Operator.
func (p *Partitioned) Step(ctx context.Context, to delta.Position, in []processors.Batch) (processors.Batch, error) {
	rows, total := make([][Partitions][]int32, len(in)), 0
	for k, b := range in {
		rows[k], total = p.partitionRows(&p.inputs[k], b), total+b.Len()
	}
	if total == 0 {
		return processors.Batch{}, nil
	}
	outs := make([]processors.Batch, Partitions)
	defer releaseAll(outs)
	err := p.workers(ctx, total)(Partitions, func(i int) (err error) {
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

// partitionRows returns the rows of a batch that belong to each partition.
func (p *Partitioned) partitionRows(in *keyedInput, b processors.Batch) (rows [Partitions][]int32) {
	if b.Len() == 0 {
		return rows
	}
	for _, c := range b.Rows.Columns() {
		c.NullN() // An array caches its null count at the first call, which would be a data race among the workers.
	}
	for i := range rows {
		rows[i] = make([]int32, 0, b.Len()/(Partitions-2)) // This is a little more than an even share.
	}
	for from := 0; from < b.Len(); from += chunkRows {
		in.keyCodec.Encode(columns(b.Rows, in.keys), from, min(from+chunkRows, b.Len()), &p.keys)
		for i, hash := range p.keys.Hashes {
			rows[partitionOf(hash)] = append(rows[partitionOf(hash)], int32(from+i))
		}
	}
	return rows
}

func (p *Partitioned) workers(ctx context.Context, rows int) processors.Workers {
	if p.sequential {
		return processors.InTurn
	}
	return processors.WorkersOf(ctx, rows)
}

// stepPartition steps one partition. It may run concurrently with the steps of the other partitions.
func (p *Partitioned) stepPartition(ctx context.Context, part *partition, to delta.Position, in []processors.Batch) (out processors.Batch, err error) {
	if o := processors.OverflowOf(ctx); o.Take != nil {
		ctx = processors.WithOverflow(ctx, processors.Overflow{Bytes: o.Bytes / Partitions, Take: func(b processors.Batch) error {
			p.lock.Lock()
			defer p.lock.Unlock()
			return o.Take(b)
		}})
	}
	err = p.runOnPartition(ctx, part, func(ctx context.Context, part *partition) error {
		out, err = part.operator.Step(ctx, to, in)
		return err
	})
	return out, err
}

// runOnPartition calls do to change a partition during a step. The partitions share the step's memory meter and fault sink, so it guards both with
// p.lock.
func (p *Partitioned) runOnPartition(ctx context.Context, part *partition, do func(context.Context, *partition) error) error {
	ctx = processors.WithSharedMeter(ctx, &p.lock)
	part.step = Reporting{Meter: processors.MeterOf(ctx)}
	defer func() { part.step = Reporting{} }()
	if step := p.faults.Step; step != nil && step.Sink != nil {
		part.step.Sink = func(f processors.Fault) error {
			p.lock.Lock()
			defer p.lock.Unlock()
			return step.Sink(f)
		}
	}
	return part.change(func(*partition) error { return do(ctx, part) })
}

// change calls do while the partition is not being saved, and then records its size.
func (part *partition) change(do func(*partition) error) error {
	part.Lock()
	defer part.Unlock()
	err := do(part)
	part.entries, part.memory = part.operator.Size()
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
func (p *Partitioned) Replays() bool {
	r, ok := p.original.(processors.Replayer)
	return ok && r.Replays()
}

// Replay implements processors.Replayer. Only state taken over from an older circuit is replayed, and that state is all in memory.
func (p *Partitioned) Replay(yield func(processors.Batch) error) error {
	return p.each(func(part *partition) error {
		if p.faults.Step != nil {
			part.step = *p.faults.Step
		}
		return part.operator.(processors.Replayer).Replay(yield)
	})
}

// Attach implements Evictor. The partitions have different keys, so they share one place on disk. They take further steps after Attach only
// if they were restored from a checkpoint of an earlier release.
func (p *Partitioned) Attach(d Disk) {
	p.sequential = true
	_ = p.each(func(part *partition) error {
		part.operator.Attach(d)
		part.isAttached = true
		return nil
	})
}

// Evict implements Evictor. Partitions that share the disk cannot run in parallel, so the caller must then replace p by Original, and
// attach that operator.
func (p *Partitioned) Evict() {
	_ = p.each(func(part *partition) error {
		part.operator.Evict()
		return nil
	})
}
