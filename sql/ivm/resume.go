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
// stored Progress says how much input it had read, and its backfill (Fill) resumes from there in two phases. It first replays the events that
// the Progress covers, and discards the result, which the view has stored already (replay.go). catchUp then applies the newer events, which
// the view has missed, and emits their result.
//
// The stored events do not show which of them were late. So the Progress also has a numbered list of late points, each of which records a
// point of the input at which late rows followed, and the watermarks there. The replay sets those watermarks, and so finds the same rows late.
// The "old query" is the query that has stored the Progress, and may be the same as the current one.

// Resumption has what an empty circuit needs in order to resume.
type Resumption struct {
	Progress
	// Missed has, for each relation that Program.Events returns, the number of rows that were appended after the Progress was stored.
	Missed map[delta.RelationID]int
	// Interrupted says that the view had stopped. Otherwise it has missed at most the one tick that has changed its definition.
	Interrupted bool
	// Failing says that the old query had failed on some rows, and that the view was waiting for a corrected query instead of skipping them.
	Failing bool
	// Empty says that the view has never had a row. The output of the replayed events is then emitted instead of discarded.
	Empty bool
	// Repeats says that the Progress was stored by the same query, and at the Position of the Fill. The Fill then only rebuilds the state.
	Repeats bool
	// IfInexact, unless it is nil, is the error that Fill returns if it cannot rebuild the former state exactly. If it is nil, Fill succeeds
	// in that case too.
	IfInexact error
	// FindsOtherRows reports whether lookup() may now find other rows than it did for the stored rows of an input from the given index on. If it
	// is nil, that is assumed.
	FindsOtherRows func(input delta.RelationID, first int) bool
	// IsAwaited says that another view may close its windows by the watermark that this view passes on.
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

// Resume makes the next Fill yield only the rows that the view had not yet emitted when it stored r.Progress. The Program must be new and
// Resumable. The Progress may come from another query, as after CREATE OR REPLACE.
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
	// watermarkOf returns the watermark that a stream had when the Progress was stored. The replay ends at that watermark.
	watermarkOf func(*eventStream) int64
	// wrongClocks has the streams whose stored watermark is implausibly far in the future, because a producer's clock was wrong. The value is
	// the earliest implausible time in the stream.
	wrongClocks map[*eventStream]int64
	// pendingFailures counts, by id, the events and computed rows on which the old query failed, and which the replay has not reached yet.
	pendingFailures map[EventID]int64
	// hasEmittedLate says that the replay has emitted a row on which the old query failed. That row is behind the view's watermark.
	hasEmittedLate bool
	// lacksLatePoints says that some late points are lost or invalid, so the replay may have treated late rows as on time.
	lacksLatePoints bool
	// yieldReplayed receives the output of the replayed events. It normally discards that output, because the view has already stored it.
	yieldReplayed func(processors.Batch) error
}

func discard(processors.Batch) error { return nil }

// resume implements Fill after a call of Program.Resume. It first loads the inputs that are not append-only, such as tables, as an ordinary
// backfill does. It then replays the events that the view had already read, and finally applies the newer events.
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
	// In a cluster the stored value of now() is ignored, because the members took their last steps at different times.
	if stored.clock != op.Before && !r.Replicated {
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
	// The count of late rows and the numbering of the late points continue from the Progress.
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
	if err := r.noteLoss(); err != nil {
		return err
	}
	return r.catchUp(ctx, yield)
}

// coveredRows returns how many of an input's stored rows the view had already read when it stored its Progress.
func (r *resumer) coveredRows(in *storedRows) int { return max(in.rows-r.Missed[in.id], 0) }

// needsRows reports whether an input must be read. A view without state for events reads it only to retry failed events or to apply new ones.
func (r *resumer) needsRows(in *storedRows) bool {
	return !r.timed.isRowByRow || len(r.pendingFailures) > 0 || r.Missed[in.id] > 0
}

// open prepares to read the stored rows of an input, and restores the event times of the input's streams (see restore).
func (r *resumer) open(rel *catalog.Relation) (*storedRows, error) {
	// Column 0 ensures that some column is read. The columns of the EventID are needed only if failed events are to be recognized by their ids.
	columns := []int{0}
	if !r.timed.delaysAllEvents {
		columns = idColumns(rel, len(rel.Columns))
	}
	in, err := r.timed.openStored(rel.ID, slices.Concat(columns, rel.Key), r.read)
	if err != nil {
		return nil, err
	}
	// openStored counts the rows only of an input that has a watermark.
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

// restore sets the state from which the watermark of s is computed: the newest event times of its partitions (streamState), and the event time
// to which the whole input has advanced (reached). That state has two sources. The Progress has the view's own copy, and the StreamTracker, which
// follows streams even while a view is stopped, has the current one. If the stream is new to the view, or its stored time is implausibly far
// in the future, s starts as in a new view instead.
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
	// If the input is a view, s.announced is the latest watermark that it has reported.
	s.reached = max(was.reached, s.announced)
	s.futureTimes = nil
	// s now has the view's own copy, and only the third case replaces it with known, the StreamTracker's. incomplete says that the stream may
	// have events which known does not reflect.
	known, incomplete := r.watermarks.initialProgress.decode(s.id)
	switch {
	case r.Repeats:
		// The Fill must reproduce the stored state, in which the earliest failed event holds the watermark back.
		s.earliestFailure = was.earliestFailure
	case s.isView: // The StreamTracker does not follow views, which report their own watermarks.
	case !incomplete || known.overall.newest > was.overall.newest:
		// known reflects all events, or at least a newer one than the view has seen. The idle timeout counts from the later activity of the two.
		known.overall.activeAt = max(known.overall.activeAt, was.overall.activeAt)
		s.streamState = known
		s.advance(r.now)
	case r.Interrupted:
		// known is incomplete and no newer, so only its open transactions are taken. The time for which the view was stopped must not count
		// as silence of the partitions.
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

// catchUp follows the replay, and feeds the operators the rows that were appended after the Progress was stored. How those rows were divided
// into appends is not known, so only the rows behind the stored watermark count as late.
func (r *resumer) catchUp(ctx context.Context, yield func(processors.Batch) error) error {
	// A new late point saves the watermarks at which the replay has ended, so that a future replay finds the same missed rows late. It is also
	// saved after a wrong clock, where those watermarks may differ from the stored ones.
	if r.hasMissed() || len(r.wrongClocks) > 0 {
		r.watermarks.recordLatePoint()
	}
	for _, s := range r.watermarks.streams {
		if missed := r.Missed[s.id]; missed > 0 {
			// The event time of the last row is not known here, and op.Before stands for that.
			s.consumed = rowsRead{s.consumed.rows + int64(missed), op.Before}
		}
	}
	// minWatermark expects event times and subtracts each stream's delay, so that delay is first added to the stream's watermark.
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
