package ivm

import (
	"context"
	"slices"
	"time"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/sql/exec"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/views/catalog"
)

// The operators of a circuit (its graph) read no clock. This file connects them with the log's time, on which now(), watermarks and retention
// depend. timedCircuit does that for each tick in Step, and for the backfill from the stored rows in fill.
//
// A backfill has up to three stages. fillWithout loads the stored rows through the graph's own Fill. If the view follows a watermark, either
// fillByTime then feeds the inputs that fillWithout has left out, or watermarkTracker.fill only reads their event times. endFill finally moves
// the watermarks to the current moment.

// Moment has the time of a tick, and the other facts about it that watermarks and retention depend on. All of it comes from the log, so a
// replay gives the same view.
type Moment struct {
	// Now is the commit time of the tick's last append. It is now() in a view.
	Now time.Time
	// Appends says which append brought which rows of the streams that have a watermark, in the log's order. Any rows that it does not cover
	// count as one last append.
	Appends []Append
	// Partial says that the step has only a part of a large append, and that more rows of that append follow in the next step.
	Partial bool
	// Expiring says that the step only retracts some expired rows: see Program.ExpiresInParts.
	Expiring bool
	// RetentionGraceStart is when the server resumed after a restore to the past, or when its clock jumped. Nothing expires for one retention period
	// from then on: see catalog.Timing.IsExpirySuspended.
	RetentionGraceStart time.Time
	// Catalog has the options and partitions of the streams. If it is nil, they are as they were when the view was compiled.
	Catalog *catalog.Snapshot
	// Streams is the progress of the streams at the end of the tick.
	Streams Streams
	// Running returns the Programs of the views that this view reads, which have already processed the tick. It may be nil.
	Running Running
	// Ahead says that the view is being backfilled before its definition is in the log. All rows then count as older than the view, so none is late.
	Ahead bool
	// Replicated says that other members of a cluster compute the view too, and may divide the log into ticks differently. Shared says that all
	// members end a tick at the Position where this tick ends.
	Replicated, Shared bool
	// EndsOutage says that the server has accepted no records, or has kept a producer waiting, since the previous append. That time does not count
	// as silence of a partition. Such an append is a tick of its own, and Previous is the time of the previous append if that is known.
	EndsOutage bool
	Previous   time.Time
	// Announcements are the event times of sharded streams that take effect at the end of the tick: see shards.go.
	Announcements []Announcement
	// AwaitsCorrection says that an event on which the query fails is not skipped, but waits for a corrected query: see failedevents.go.
	AwaitsCorrection bool
}

// Append describes consecutive rows of a stream's delta that were committed together, at Time. They begin after the rows of the stream's
// previous Append, and end before the index End.
type Append struct {
	Relation delta.RelationID
	// Partition is the partition to which a Kafka client has produced the rows, or AllPartitions if SQL has inserted them.
	Partition int32
	End       int
	Time      time.Time
	// More says that the next element of Moment.Appends belongs to the same atomic write to the log.
	More bool
	// Txn is set, instead of End, if the append begins, continues or ends the Kafka transaction of Producer in the Partition.
	Txn      TxnEvent
	Producer int64

	// watermarks has, for consecutive rows of an input view, the watermark of each event-time column when they arrived.
	watermarks map[int]int64
}

// TxnEvent is what an append does to a Kafka transaction.
type TxnEvent uint8

// These are the values of TxnEvent. In Moment.Appends, the rows of a transaction precede its TxnCommits, and belong to the same atomic write.
const (
	TxnWrites TxnEvent = iota + 1
	TxnCommits
	TxnAborts
	// TxnsAbandoned ends all transactions of a stream, as a restore does.
	TxnsAbandoned
)

// AllPartitions is the Partition of rows that SQL has inserted.
const AllPartitions = -1

// timedCircuit is the processors.Circuit of a Program. It wraps the graph of operators, which reads no clock, with everything that depends on time.
// Before a step it gives the graph the clock's row and the watermarks, and afterwards it applies the view's retention (tier.go) to the
// output, and merges it with rows kept from an earlier computation (history.go). The caller sets the time of each step with Program.At.
type timedCircuit struct {
	*circuit.Circuit
	moment Moment
	timing catalog.Timing
	// lookupStreams are the streams whose events are joined with a lookup() table.
	lookupStreams []delta.RelationID
	settings      expr.Settings
	// meter accounts for the memory of the running step. It is kept here for the compiled expressions, which get no context from their operators.
	meter processors.Meter
	// spill is the argument of Program.UseSpill, or nil.
	spill func() exec.Spill
	// keyedAggregates are the aggregates that group a keyed stream by its key: see Program.InheritUnerased.
	keyedAggregates []keyedAggregate
	// pieceBytes is the size of the batches in which a large change is processed (circuit.Sizes.Piece).
	pieceBytes limit.Bytes

	// volatile says that the view's result may change although its inputs have not, as with random().
	volatile bool

	// hasSequence says that the graph has an op.Sequence, which holds rows until the watermark has passed them and then processes them in time order.
	hasSequence bool
	// holdsSessions says that it has an op.Sessions which holds rows until the watermark has closed their session.
	holdsSessions bool
	// neighbours has an element for each operator at which other events decide when an event is emitted (neighbours.go).
	neighbours []func() string
	// eventLifetime is how long an event may affect other rows after the watermark has closed its window. op.Never means without a bound.
	eventLifetime int64

	// eventInputs are the inputs that only add rows.
	eventInputs []*catalog.Relation
	// isRowByRow says that each row of the view comes from a single event, and that the graph keeps no state for events.
	// delaysAllEvents says that no event affects the view before the watermark has passed it.
	isRowByRow, delaysAllEvents bool
	// isTumblingAggregate says that the view is a single windowed aggregate in which each event belongs to exactly one window.
	isTumblingAggregate bool
	// scanCounts counts how often the plan reads each relation. It only needs to tell one scan from several.
	scanCounts map[delta.RelationID]int
	// correctable says that the view records the events on which it fails, so that a corrected query can compute them (failedevents.go).
	correctable bool
	// failed counts, by id, the events on which the query has failed since the last call of Program.TakeProgress.
	failed map[EventID]int64
	// resumption is set between Program.Resume and the Fill.
	resumption *Resumption
	// loss is the next result of Program.TakeLoss. unfilled is the argument of Program.LeaveUnfilled.
	loss     Loss
	unfilled []int

	inputs []delta.RelationID
	// readsClock says that the query uses now(). The field now is the time that the operators have last got for it, and thresholds are the
	// operators of the filters on now().
	readsClock      bool
	now             int64
	thresholds      []*op.Threshold
	watermarks      *watermarkTracker // nil unless the view follows a watermark
	finalWatermarks *watermarkTracker // equals watermarks with emit = 'on_window_close', and is otherwise nil
	tier            *tier             // nil unless the view groups by a time bucket that can expire
	// keptInputs are the inputs whose expired rows still count in the view's time buckets (keeps.go).
	keptInputs []*keptInput
	history    *history     // nil unless the view keeps rows of an earlier computation
	disk       circuit.Disk // where the rows in history go when they leave memory
	program    *Program
	ownsRow    func(arrow.Record, int) bool // see Restrict
	arrivals   *Arrivals                    // Options.Arrivals
}

// attachGraph completes t with its graph.
func (t *timedCircuit) attachGraph(graph *circuit.Circuit) *timedCircuit {
	t.Circuit, t.now = graph, op.Before
	t.readsClock = slices.Contains(graph.Inputs(), clock.ID)
	// The clock and the late rows (lateBit) are pseudo-relations whose deltas are made here, so the caller does not supply them. It does supply
	// the watermarks of the inputs, and the changes to the expired rows of input views (ExpiredOf).
	t.inputs = slices.DeleteFunc(graph.Inputs(), func(id delta.RelationID) bool { return id == clock.ID || id&lateBit != 0 })
	if t.watermarks != nil {
		for _, id := range t.watermarks.inputs() {
			if !slices.Contains(t.inputs, id) {
				t.inputs = append(t.inputs, id)
			}
		}
	}
	for _, k := range t.keptInputs {
		if k.isView() {
			t.inputs = append(t.inputs, ExpiredOf(k.relation.ID))
		}
	}
	return t
}

// At sets the moment of the next Step or Fill, and the view's options at that moment.
func (p *Program) At(m Moment, timing catalog.Timing) {
	p.timed.moment, p.timed.timing = m, timing
	if p.timed.tier != nil {
		p.timed.tier.retentionGraceStart = m.RetentionGraceStart
	}
}

// Due reports whether the passing of time alone, up to now, would change the view, as by closing a window. It does not cover a view with
// ChangesWithClock, whose rows may change at any time.
func (p *Program) Due(now time.Time, running Running) bool {
	t := p.timed
	if t.tier != nil && t.hasRowsToExpire(now) {
		return true
	}
	if t.finalWatermarks != nil && t.finalWatermarks.isDue(now.UnixMicro(), running) {
		return true
	}
	return t.thresholdsDue(now.UnixMicro())
}

// Inputs implements processors.Circuit.
func (t *timedCircuit) Inputs() []delta.RelationID {
	if t.arrivals != nil {
		return []delta.RelationID{t.arrivals.Table}
	}
	return t.inputs
}

// Step implements processors.Circuit.
func (t *timedCircuit) Step(ctx context.Context, deltas map[delta.RelationID]delta.Delta, to delta.Position) (delta.Delta, error) {
	t.meter = processors.MeterOf(ctx)
	dependsOnTime := t.readsClock || t.watermarks != nil || len(t.keptInputs) > 0
	if !dependsOnTime && t.history == nil && t.ownsRow == nil { // Nothing has to be done before or after the graph's step.
		return t.stepGraph(ctx, deltas, to)
	}
	// A large output leaves the step in pieces, through the Overflow in ctx. graphOverflow wraps that Overflow to filter the pieces, and
	// output.begin below wraps it again to count them and keep them in order.
	ctx = processors.WithOverflow(ctx, t.graphOverflow(processors.OverflowOf(ctx)))
	if t.moment.Expiring {
		return t.expirePart(ctx, to)
	}
	if t.watermarks != nil {
		ctx = t.watermarks.output.begin(ctx)
	}
	// A view that merges the results of shards gets all its inputs packed into one table (arrivals.go).
	if t.arrivals != nil {
		arrived, err := t.arrivals.unpack(deltas[t.arrivals.Table])
		for _, d := range arrived {
			defer d.Release()
		}
		deltas = arrived
		if err != nil {
			return delta.Delta{}, err
		}
	}
	inputs := map[delta.RelationID]delta.Delta{}
	for _, id := range t.inputs {
		inputs[id] = deltas[id]
	}
	if now := t.moment.Now.UnixMicro(); t.readsClock && now > t.now {
		inputs[clock.ID], t.now = clockDelta(t.now, now), now
		defer inputs[clock.ID].Release()
	}
	out := delta.Delta{Relation: t.View(), From: t.Position(), To: to}
	step := t.stepper(ctx, to)
	// Rows that expire from an input view still count in this view's time buckets, so withExpired cancels their deletes.
	for _, k := range t.keptInputs {
		all, err := k.withExpired(inputs)
		if err != nil {
			return out, err
		}
		defer all.Release()
	}
	var b processors.Batch
	var err error
	// The watermarkTracker may step the graph several times in a tick, so its output is consolidated. stepTier applies the retention.
	switch {
	case t.watermarks != nil && t.tier != nil:
		b, err = t.stepTier(inputs, func(inputs map[delta.RelationID]delta.Delta) (processors.Batch, error) {
			if inputs == nil { // This step only retracts expired buckets, and is not a tick.
				return step(nil)
			}
			all, err := t.watermarks.step(t.moment, inputs, step)
			defer all.Release()
			return t.Consolidate(all), err
		})
	case t.watermarks != nil:
		b, err = t.mergeWithHistory(t.watermarks.step(t.moment, inputs, step))
		defer b.Release()
		b = t.Consolidate(b)
	case t.tier != nil:
		b, err = t.stepTier(inputs, t.tierStepper(ctx, to))
	default:
		b, err = t.mergeWithHistory(step(inputs))
	}
	b = t.filterOwned(b)
	out.Rows, out.Weights = b.Rows, b.Weights
	return out, err
}

// stepper takes one step of the graph with the given input deltas, which may be nil, and returns the graph's output.
type stepper func(map[delta.RelationID]delta.Delta) (processors.Batch, error)

func (t *timedCircuit) stepper(ctx context.Context, to delta.Position) stepper {
	return func(inputs map[delta.RelationID]delta.Delta) (processors.Batch, error) {
		d, err := t.stepGraph(ctx, inputs, to)
		return batchOf(d), err
	}
}

func batchOf(d delta.Delta) processors.Batch {
	return processors.Batch{Rows: d.Rows, Weights: d.Weights}
}

// concatBatches concatenates batches, and releases them.
func concatBatches(batches ...processors.Batch) (processors.Batch, error) {
	for _, b := range batches {
		defer b.Release()
	}
	return op.Union{}.Step(context.Background(), delta.Position{}, batches)
}

// fill backfills the view as of t.moment: see circuit.Circuit.Fill. No stored row counts as late.
func (t *timedCircuit) fill(ctx context.Context, at delta.Position, read circuit.Source, yield func(processors.Batch) error) error {
	t.now, t.meter = t.moment.Now.UnixMicro(), processors.MeterOf(ctx)
	t.moment.AwaitsCorrection = false // Otherwise a cluster member that backfills would record different failing events than the other members.
	read = t.withHiddenRows(read)
	defer t.dropHiddenRows()
	// The backfill omits expired time buckets, but none that the view had stored until now.
	if t.tier != nil {
		t.tier.horizon = min(t.tier.horizonAt(t.timing, t.moment.Now), t.history.oldest())
		yield = t.tier.withoutExpired(yield)
	}
	if t.history != nil {
		t.history.rows.commit()
		yield = t.history.onlyNewRows(yield)
	}
	// With byTime, the inputs that have a watermark are fed last, while the watermarks rise. Otherwise all rows are loaded at once, and the
	// watermarks are then found from the stored event times.
	byTime := t.canFillByTime()
	err := t.fillWithout(ctx, at, read, func(id delta.RelationID) bool { return byTime && t.watermarks.follows(id) }, yield)
	if err != nil || t.watermarks == nil {
		return err
	}
	if byTime {
		err = t.fillByTime(ctx, at, read, yield)
	} else {
		err = t.watermarks.fill(t.moment.Now, read)
	}
	if err != nil {
		return err
	}
	return t.endFill(ctx, at, yield)
}

// fillWithout backfills the operators with the current value of now() and with the stored rows of the inputs. It leaves out each input for which
// the function follows returns true. The caller feeds those inputs afterwards, in steps.
func (t *timedCircuit) fillWithout(ctx context.Context, at delta.Position, read circuit.Source, follows func(delta.RelationID) bool, yield func(processors.Batch) error) error {
	return t.Fill(ctx, at, func(id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		// No stored row counts as late, so the pseudo-relations of late_rows() (lateBit) start empty.
		if id&lateBit != 0 || follows(id) {
			return nil
		}
		if id != clock.ID {
			return read(id, columns, yield)
		}
		return yieldColumns(batchOf(clockDelta(op.Before, t.now)), columns, yield)
	}, yield)
}

// withPieces returns a context under which a step passes a large output to yield in pieces. It returns ctx unchanged unless the view is
// append-only, because a later piece could otherwise retract rows of an earlier one.
func (t *timedCircuit) withPieces(ctx context.Context, yield func(processors.Batch) error) context.Context {
	if !t.program.AppendOnly || t.pieceBytes == 0 {
		return ctx
	}
	return processors.WithOverflow(ctx, processors.Overflow{Bytes: int(t.pieceBytes), Take: yield})
}

// endFill ends a backfill with a step without input, which advances the watermarks and the clock to t.moment. It yields the resulting rows,
// such as those of the windows that close.
func (t *timedCircuit) endFill(ctx context.Context, at delta.Position, yield func(processors.Batch) error) error {
	closed, err := t.Step(t.withPieces(ctx, yield), nil, at)
	if err != nil || closed.Len() == 0 {
		return err
	}
	defer closed.Release()
	return yield(batchOf(closed))
}

// yieldColumns yields some columns of a batch, or all of them if columns is nil.
func yieldColumns(b processors.Batch, columns []int, yield func(processors.Batch) error) error {
	b = op.Columns(b, columns)
	defer b.Release()
	return yield(b)
}

// exprContext returns a context for the expressions that the running step computes row by row.
func (t *timedCircuit) exprContext() *expr.Ctx {
	return t.settings.Ctx().WithMaxValue(t.meter.MaxValue())
}
