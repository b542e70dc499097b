package ivm

import (
	"bufio"
	"context"
	"io"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/processors/state"
	"github.com/miracledb/miracledb/views/catalog"
)

// Moment is what a tick knows of time. All of it comes from the log, so a replay gives the same view.
type Moment struct {
	// Now is the commit time of the tick's last append. It is now() in a view.
	Now time.Time
	// Appends divides the rows of streams that have a watermark, in the log's order. Rows that it leaves out are one last append.
	Appends []Append
	// Partial says that more rows of the same append follow.
	Partial bool
	// Reprieve is when the server resumed after a restore to the past: see catalog.Timing.Reprieved.
	Reprieve time.Time
}

// Append says that the rows of a stream's delta up to End had been committed at Time.
type Append struct {
	Relation delta.RelationID
	End      int
	Time     time.Time
}

// timed is the processors.Circuit of a Program. It gives the graph the clock and the watermark, and applies a tier's retention.
type timed struct {
	*circuit.Circuit
	moment Moment
	timing catalog.Timing
	zone   *time.Location // Options.Zone
	// meter is that of the running step, for the functions that the compiler has put into operators.
	meter processors.Meter

	inputs []delta.RelationID
	// clocked says that the graph reads the clock, whose row has the time now.
	clocked    bool
	now        int64
	thresholds []*op.Threshold
	closer     *closer // nil unless the view is final
	tier       *tier   // nil unless the view groups by a bucket
}

// over completes t with its graph.
func (t *timed) over(graph *circuit.Circuit) *timed {
	t.Circuit, t.now = graph, op.Before
	t.clocked = slices.Contains(graph.Inputs(), clock.ID)
	t.inputs = slices.DeleteFunc(graph.Inputs(), func(id delta.RelationID) bool { return id == clock.ID })
	if t.tier != nil && t.tier.line.relation.Kind == catalog.MaterializedView {
		t.inputs = append(t.inputs, ExpiredOf(t.tier.line.relation.ID))
	}
	return t
}

// At gives the moment of the next Step or Fill, and the view's options then.
func (p *Program) At(m Moment, timing catalog.Timing) {
	if p.time.moment, p.time.timing = m, timing; p.time.tier != nil {
		p.time.tier.reprieve = m.Reprieve
	}
}

// Due reports whether a tick without rows would change the view at a time. It is false for what Restless covers.
func (p *Program) Due(now time.Time) bool {
	t := p.time
	return t.tier != nil && t.tier.due(t.timing, now) || slices.ContainsFunc(t.thresholds, func(f *op.Threshold) bool { return f.Due(now.UnixMicro()) })
}

// Inputs implements processors.Circuit.
func (t *timed) Inputs() []delta.RelationID { return t.inputs }

// Step implements processors.Circuit.
func (t *timed) Step(ctx context.Context, deltas map[delta.RelationID]delta.Delta, to delta.Position) (delta.Delta, error) {
	if t.meter = processors.MeterOf(ctx); !t.clocked && t.closer == nil && t.tier == nil {
		return t.Circuit.Step(ctx, deltas, to)
	}
	inputs := map[delta.RelationID]delta.Delta{}
	for _, id := range t.inputs {
		inputs[id] = deltas[id]
	}
	if now := t.moment.Now.UnixMicro(); t.clocked && now > t.now {
		inputs[clock.ID], t.now = clockDelta(t.now, now), now
		defer inputs[clock.ID].Release()
	}
	out := delta.Delta{Relation: t.View(), From: t.Position(), To: to}
	step := func(inputs map[delta.RelationID]delta.Delta) (processors.Batch, error) {
		d, err := t.Circuit.Step(ctx, inputs, to)
		return batchOf(d), err
	}
	var b processors.Batch
	var err error
	switch {
	case t.closer != nil:
		b, err = t.closer.step(t.moment, inputs, step)
		defer b.Release()
		b = t.Consolidate(b)
	case t.tier != nil:
		b, err = t.tier.step(t.tier.horizonAt(t.timing, t.moment.Now), inputs, step)
	default:
		b, err = step(inputs)
	}
	out.Rows, out.Weights = b.Rows, b.Weights
	return out, err
}

// stepper steps the graph.
type stepper func(map[delta.RelationID]delta.Delta) (processors.Batch, error)

func batchOf(d delta.Delta) processors.Batch {
	return processors.Batch{Rows: d.Rows, Weights: d.Weights}
}

// joined puts batches one behind the other, and releases them.
func joined(batches ...processors.Batch) (processors.Batch, error) {
	for _, b := range batches {
		defer b.Release()
	}
	return op.Union{}.Step(context.Background(), delta.Position{}, batches)
}

// fill is circuit.Circuit.Fill at the moment. No row that is already there counts as late.
func (t *timed) fill(ctx context.Context, at delta.Position, read circuit.Source, yield func(processors.Batch) error) error {
	t.now, t.meter = t.moment.Now.UnixMicro(), processors.MeterOf(ctx)
	if t.tier != nil {
		read, yield = t.tier.filling(t.tier.horizonAt(t.timing, t.moment.Now), read, yield)
	}
	err := t.Fill(ctx, at, func(id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		if id != clock.ID {
			return read(id, columns, yield)
		}
		return yieldColumns(batchOf(clockDelta(op.Before, t.now)), columns, yield)
	}, yield)
	if err != nil || t.closer == nil {
		return err
	}
	if err := t.closer.fill(t.moment.Now, read); err != nil {
		return err
	}
	closed, err := t.Step(ctx, nil, at)
	if err != nil || closed.Len() == 0 {
		return err
	}
	defer closed.Release()
	return yield(batchOf(closed))
}

// yieldColumns yields some columns of a batch; nil: all.
func yieldColumns(b processors.Batch, columns []int, yield func(processors.Batch) error) error {
	b = op.Columns(b, columns)
	defer b.Release()
	return yield(b)
}

// timedMagic begins the section that precedes the graph's checkpoint in a view that keeps times: docs/internals/format/circuit.md.
const timedMagic = "MIRACLET\x01"

// times lists what that section holds.
func (t *timed) times() []*int64 {
	times := []*int64{&t.now}
	if t.tier != nil {
		times = append(times, &t.tier.horizon, &t.tier.forgotten)
	}
	if c := t.closer; c != nil {
		times = append(times, &c.watermark.New, &c.late)
		for _, s := range c.streams {
			times = append(times, &s.newest)
		}
	}
	return times
}

// Checkpoint implements processors.Circuit.
func (t *timed) Checkpoint(out io.Writer) error {
	if t.clocked || t.closer != nil || t.expiring() {
		if _, err := io.WriteString(out, timedMagic); err != nil {
			return err
		}
		w := state.NewWriter(out)
		for _, time := range t.times() {
			w.Uint(uint64(*time))
		}
		if err := w.Close(); err != nil {
			return err
		}
	}
	return t.Circuit.Checkpoint(out)
}

func (t *timed) expiring() bool { return t.tier != nil && t.tier.horizon != op.Before }

// Restore implements processors.Circuit.
func (t *timed) Restore(in io.Reader) error {
	buffered := bufio.NewReader(in)
	if start, _ := buffered.Peek(len(timedMagic)); string(start) == timedMagic {
		_, _ = buffered.Discard(len(timedMagic))
		r := state.NewReader(buffered)
		for _, time := range t.times() {
			*time = r.Int()
		}
		if err := r.Close(); err != nil {
			return err
		}
	}
	return t.Circuit.Restore(buffered)
}
