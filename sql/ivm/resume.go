package ivm

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/views/catalog"
)

// An append-only view whose circuit is empty, for example after CREATE OR REPLACE, must go on without emitting its stored rows again. Its
// stored Progress says how much input it had read, and it resumes from there in two phases. It first replays the events that the Progress
// covers, under the watermarks that they met the first time, and discards the result, which the view has stored already (replay.go). It
// then takes the remaining events, and emits their result.

// Resumption has what an empty circuit needs in order to resume.
type Resumption struct {
	Progress
	// Missed has, for each relation of Program.Events, the number of its last rows that the Progress does not cover.
	Missed map[delta.RelationID]int
	// Interrupted says that the view had stopped, and so has missed more than the one tick that has changed its definition.
	// Lost says that some of the missed rows have expired.
	Interrupted, Lost bool
	// Failing says that the view had faults, and did not skip them.
	Failing bool
	// Empty says that the view has never had a row, so that the replay of the covered events emits its result too.
	Empty bool
	// Repeats says that the same query has stored the Progress at the same Position, so the Fill only rebuilds the circuit's state.
	Repeats bool
	// IfInexact, unless it is nil, is the error of a Fill that could not compute the former state exactly.
	IfInexact error
	// IsAwaited says that a reader may close windows by the watermark that the view passes on.
	IsAwaited bool
	// Replicated says that other members of a cluster compute the view too.
	Replicated bool
	Expiry     Expiry
}

// Events returns the inputs that only add rows.
func (p *Program) Events() []*catalog.Relation { return p.timed.eventInputs }

func (p *Program) eventIDs() (ids []delta.RelationID) {
	for _, rel := range p.timed.eventInputs {
		ids = append(ids, rel.ID)
	}
	slices.Sort(ids)
	return ids
}

// Resume makes the Fill of a new Program that is Resumable yield only the rows that follow a Progress, which may be that of another query.
func (p *Program) Resume(r Resumption) { p.timed.resumption = &r }

// resumer has the state of one Fill that resumes from a Progress.
type resumer struct {
	Resumption
	timed *timedCircuit
	// watermarks tracks the view's watermarks. It is empty, not nil, if the view follows no watermark.
	watermarks *watermarkTracker
	at         delta.Position
	now        int64
	read       circuit.Source
	stored     storedTimes
	inputs     []*storedRows
	// watermarkOf returns the watermark at which the replay of the covered events ends.
	watermarkOf func(*eventStream) int64
	// wrongClocks has the streams whose watermark comes from a wrong clock, each with the earliest time that this clock has given.
	wrongClocks map[*eventStream]int64
	// pendingFailures counts the events and results that had failed, and that the replay has not met yet.
	pendingFailures map[EventID]int64
	// hasEmittedLate says that a result which had failed has been emitted, behind the watermark.
	hasEmittedLate bool
	// lacksLatePoints says that some records of where late rows arrived were lost, so the replay may have counted such rows.
	lacksLatePoints bool
	// yieldReplayed takes the result of the replay.
	yieldReplayed func(processors.Batch) error
}

func discard(processors.Batch) error { return nil }

// resume is the Fill after Program.Resume. It loads the inputs other than events, such as tables, as an ordinary backfill does, and then
// runs the two phases over the events.
func (t *timedCircuit) resume(ctx context.Context, at delta.Position, read circuit.Source, yield func(processors.Batch) error) error {
	stored, latePoints, err := t.resumption.decode()
	if err != nil {
		return err
	}
	r := &resumer{
		Resumption:  *t.resumption,
		timed:       t,
		watermarks:  cmp.Or(t.watermarks, &watermarkTracker{}),
		at:          at,
		now:         t.moment.Now.UnixMicro(),
		read:        t.withHiddenRows(read),
		stored:      stored,
		watermarkOf: stored.end.watermarksFor(t.streams()),
		wrongClocks: map[*eventStream]int64{},
	}
	t.resumption = nil
	t.meter = processors.MeterOf(ctx)
	t.now = r.now
	if stored.clock != op.Before && !r.Replicated { // members have taken their last steps at different times
		t.now = stored.clock
	}
	r.yieldReplayed = discard
	if r.Empty {
		r.yieldReplayed, r.Failing = yield, false
		t.moment.AwaitsCorrection = false // As in any backfill, a failing event does not hold the watermark back.
	}
	if r.Failing {
		r.pendingFailures = maps.Clone(r.Failed)
	}
	r.watermarks.lateRows = stored.lateRows
	r.watermarks.nextLatePoint = stored.end.number
	r.watermarks.firstLatePoint = stored.firstLatePoint
	isEvents := func(id delta.RelationID) bool {
		return slices.ContainsFunc(t.eventInputs, func(rel *catalog.Relation) bool { return rel.ID == id })
	}
	if err := t.fillWithout(ctx, at, r.read, isEvents, r.yieldReplayed); err != nil {
		return err
	}
	for _, rel := range t.eventInputs {
		in, err := r.open(rel)
		if err != nil {
			return err
		}
		defer in.close()
		r.inputs = append(r.inputs, in)
	}
	if t.isRowByRow {
		err = r.retryFailedEvents(ctx, yield)
	} else {
		err = r.replay(ctx, latePoints, yield)
	}
	if err != nil {
		return err
	}
	if err := r.noteGaps(); err != nil {
		return err
	}
	return r.catchUp(ctx, yield)
}

// coveredRows returns the number of an input's stored rows that the Progress covers.
func (r *resumer) coveredRows(in *storedRows) int { return max(in.rows-r.Missed[in.id], 0) }

// needsRows reports whether the graph may get any row of an input.
func (r *resumer) needsRows(in *storedRows) bool {
	return !r.timed.isRowByRow || len(r.pendingFailures) > 0 || r.Missed[in.id] > 0
}

// open prepares to read an input, and gives its streams the state that they have after all its rows.
func (r *resumer) open(rel *catalog.Relation) (*storedRows, error) {
	columns := []int{0}
	if !r.timed.delaysAllEvents {
		columns = idColumns(rel, len(rel.Columns))
	}
	in, err := r.timed.openStored(rel.ID, slices.Concat(columns, rel.Key), r.read)
	if err != nil {
		return nil, err
	}
	if len(in.streams) == 0 && r.needsRows(in) {
		in.rows, err = countRows(r.read, rel.ID)
	}
	for i := 0; i < len(in.streams) && err == nil; i++ {
		err = r.restore(in.streams[i])
	}
	if err != nil {
		in.close()
	}
	return in, err
}

// eachRecord calls visit with some columns of all rows of an input, and with the index of the record's first row.
func (r *resumer) eachRecord(id delta.RelationID, columns []int, visit func(rec arrow.Record, first int)) error {
	first := 0
	return r.read(id, columns, func(b processors.Batch) error {
		visit(b.Rows, first)
		first += b.Len()
		return nil
	})
}

// restore sets the event time of s from the stored Progress, and normally the progress of its partitions from the StreamTracker. If the
// stream is new to the view, or its stored time is implausibly far in the future, it starts as in a new view instead.
func (r *resumer) restore(s *eventStream) error {
	i := r.stored.end.find(s)
	if i >= 0 {
		s.consumed = r.stored.end.inputs[i].rowsRead
	}
	isNew := i < 0
	isImplausible := !isNew && !r.Repeats && max(r.stored.streams[i].overall.newest, r.watermarkOf(s)) > s.maxPlausibleTime(r.now)
	if isNew || isImplausible {
		s.initProgress(r.watermarks.initialProgress, r.now)
		s.advance(r.now)
		return r.findWrongClock(s)
	}
	was := r.stored.streams[i]
	s.streamState = was.streamState
	s.reached = max(was.reached, s.announced)
	s.futureTimes = nil
	known, incomplete := r.watermarks.initialProgress.decode(s.id)
	switch {
	case r.Repeats:
		s.earliestFailure = was.earliestFailure
	case s.isView: // The input is a view that reports its own watermark, so the stored state stays.
	case !incomplete || known.overall.newest > was.overall.newest:
		known.overall.activeAt = max(known.overall.activeAt, was.overall.activeAt)
		s.streamState = known
		s.advance(r.now)
	case r.Interrupted:
		// The view's stored progress is more complete than the tracker's, so it is kept. The time of the stop must not count as silence.
		s.discountOutage(s.overall.activeAt, r.now)
		s.openTxns = known.openTxns
	}
	return nil
}

// retryFailedEvents replaces the replay in a view that computes each event by itself. Such a view has no state to rebuild, so it computes only the
// events on which the old query had failed.
func (r *resumer) retryFailedEvents(ctx context.Context, yield func(processors.Batch) error) error {
	for _, s := range r.watermarks.streams {
		if _, isWrong := r.wrongClocks[s]; !isWrong {
			s.watermark.New = r.watermarkOf(s)
		}
	}
	for k, in := range r.inputs {
		if !r.needsRows(in) {
			in.consumed = in.rows
		}
		for in.consumed < r.coveredRows(in) {
			rows, err := in.take(r.coveredRows(in))
			if err != nil {
				return err
			}
			failed := op.Where(rows, func(i int) bool {
				return len(r.pendingFailures) > 0 && r.takeFailure(idOf(r.timed.eventInputs[k], rows.Rows, i))
			})
			rows.Release()
			if err := r.timed.stepStored(ctx, r.at, in.id, failed, currentWatermark, yield); err != nil {
				return err
			}
		}
	}
	return nil
}

// takeFailure reports whether the old query had failed on an event, and removes the event from r.pendingFailures.
func (r *resumer) takeFailure(id EventID) bool {
	count := r.pendingFailures[id]
	if count > 1 {
		r.pendingFailures[id]--
	} else {
		delete(r.pendingFailures, id)
	}
	return count > 0
}

// catchUp follows the replay: it feeds the graph the rows that the Progress does not cover. How those rows were divided into appends is not
// known, so only the rows behind the stored watermark are late.
func (r *resumer) catchUp(ctx context.Context, yield func(processors.Batch) error) error {
	if r.hasMissed() || len(r.wrongClocks) > 0 {
		r.watermarks.recordLatePoint()
	}
	for _, s := range r.watermarks.streams {
		if missed := r.Missed[s.id]; missed > 0 {
			s.consumed = rowsRead{s.consumed.rows + int64(missed), op.Before}
		}
	}
	r.watermarks.watermark.New = r.watermarks.minWatermark(func(s *eventStream) int64 { return addSaturating(s.watermark.New, s.delay) })
	all := replayRange{endRow: func(in *storedRows) int { return in.rows }, maxWatermark: func(s *eventStream) int64 { return s.watermarkFor(s.reached) }}
	if err := r.timed.feedStored(ctx, r.at, r.inputs, all, yield); err != nil {
		return err
	}
	return r.timed.endFill(ctx, r.at, yield)
}

func (r *resumer) hasMissed() bool {
	return slices.ContainsFunc(r.inputs, func(in *storedRows) bool { return r.Missed[in.id] > 0 })
}
