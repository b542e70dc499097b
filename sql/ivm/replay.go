package ivm

import (
	"context"
	"slices"
	"sort"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file rebuilds the state of an append-only view that starts with an empty circuit, by feeding it the stored events again. That is the
// first phase of resuming (resume.go). The events do not show which of them were late, so the view has saved late points: the points of its
// input at which late rows arrived, each with the watermarks in force there. The replay proceeds from one late point to the next
// and sets those watermarks, so the same rows are late as the first time, and the operators end with the state that they had.
//
// replay handles the rows on which the old query, from before the resumption, has failed. It calls replayLatePoints, which divides the events
// into ranges at the late points and passes each range to replayRange. If a producer's wrong clock has moved a watermark far into the future,
// replayClockJump takes over from that range on, and ends at a lower watermark.

// replay rebuilds the operators' state from the stored events. It emits only the output that the old query could not compute. That is, it
// emits the computed rows on which the old query's output expressions failed. And it holds back the events on which the old query failed, and
// applies them at the end. Those events are not late then, because they have held the watermark back.
func (r *resumer) replay(ctx context.Context, latePoints []latePoint, yield func(processors.Batch) error) error {
	// The replay's output is normally discarded, because the view has stored it already. If the old query failed on some results, those are
	// missing from the view. SelectResults then filters out all other results, and the output is emitted.
	if r.timed.correctable && r.timed.moment.AwaitsCorrection {
		r.timed.SelectResults(r.takeFailedResults)
		r.yieldReplayed = yield
	}
	withheld := make([][]arrow.Record, len(r.inputs))
	for k, in := range r.inputs {
		// If all events wait for the watermark, a failed event has affected no emitted row, and is replayed in its place like any other.
		if len(r.pendingFailures) > 0 && !r.timed.delaysAllEvents {
			in.filter = func(b processors.Batch) processors.Batch { return r.withhold(r.timed.eventInputs[k], b, &withheld[k]) }
		}
	}
	err := r.replayLatePoints(ctx, latePoints)
	r.timed.SelectResults(nil)
	for k, in := range r.inputs {
		in.filter = nil
		for i := 0; i < len(withheld[k]) && err == nil; i++ {
			err = r.timed.stepStored(ctx, r.at, in.id, processors.Batch{Rows: withheld[k][i]}, currentWatermark, yield)
		}
	}
	return err
}

// withhold returns b without the events on which the old query had failed, and appends a copy of those events to withheld.
func (r *resumer) withhold(rel *catalog.Relation, b processors.Batch, withheld *[]arrow.Record) processors.Batch {
	var failed []int32
	others := op.Where(b, func(i int) bool {
		hasFailed := len(r.pendingFailures) > 0 && r.takeFailure(idOf(rel, b.Rows, i))
		if hasFailed {
			failed = append(failed, int32(i))
		}
		return !hasFailed
	})
	if len(failed) > 0 {
		*withheld = append(*withheld, op.TakeRecord(b.Rows, failed))
	}
	return others
}

// takeFailedResults returns the rows of b on which the old query had failed, and removes them from r.pendingFailures.
func (r *resumer) takeFailedResults(b processors.Batch) processors.Batch {
	var failed []int32
	for i := 0; i < b.Len() && len(r.pendingFailures) > 0; i++ {
		id := idOfResult(b.Rows, i)
		for left := b.Weight(i); left > 0 && r.takeFailure(id); left-- {
			failed = append(failed, int32(i))
		}
	}
	if len(failed) == 0 {
		return processors.Batch{}
	}
	r.hasEmittedLate = true
	return processors.Batch{Rows: op.TakeRecord(b.Rows, failed)}
}

// replayLatePoints feeds the graph the stored events. At each point where late rows arrived, it sets the watermarks that were
// recorded there. It ends at the stored watermarks.
func (r *resumer) replayLatePoints(ctx context.Context, latePoints []latePoint) error {
	// The replay ends at the stored watermark, except in a stream whose watermark a producer's wrong clock has moved into the future.
	r.watermarks.replayEnd = func(s *eventStream) int64 {
		if _, isWrong := r.wrongClocks[s]; isWrong {
			return s.watermark.Old
		}
		return r.watermarkOf(s)
	}
	defer func() { r.watermarks.replayEnd = nil }()
	latePoints, err := r.keepValid(latePoints)
	if err != nil {
		return err
	}
	// The late points were numbered from firstLatePoint up to end.number, so a shorter list means that some are lost or invalid.
	r.lacksLatePoints = int64(len(latePoints)) < r.stored.end.number-r.stored.firstLatePoint
	var ranges []replayRange
	for _, x := range latePoints {
		ranges = append(ranges, replayRange{
			endRow:       func(in *storedRows) int { return r.indexAt(&x, in) },
			maxWatermark: x.watermarksFor(r.watermarks.streams),
		})
	}
	// A last range has the rows after the last late point. replayClockJump takes over from the first range with an implausible watermark.
	for _, next := range append(ranges, replayRange{r.coveredRows, r.watermarkOf}) {
		for s := range r.wrongClocks {
			if next.maxWatermark(s) > s.maxPlausibleTime(r.now) {
				return r.replayClockJump(ctx, next)
			}
		}
		if err := r.replayRange(ctx, next); err != nil {
			return err
		}
	}
	return nil
}

// replayRange feeds the operators the stored rows of each input up to s.endRow, and then raises the watermarks to s.maxWatermark.
func (r *resumer) replayRange(ctx context.Context, s replayRange) error {
	if err := r.timed.feedStored(ctx, r.at, r.inputs, s, r.yieldReplayed); err != nil {
		return err
	}
	return r.raiseWatermarks(ctx, s.maxWatermark)
}

// raiseWatermarks steps the graph without rows, to move its watermarks.
func (r *resumer) raiseWatermarks(ctx context.Context, to func(*eventStream) int64) error {
	const noInput = 0
	return r.timed.stepStored(ctx, r.at, noInput, processors.Batch{}, to, r.yieldReplayed)
}

// indexAt returns how many stored rows of an input precede the point that x records. It counts from the end, because the oldest rows may
// have expired.
func (r *resumer) indexAt(x *latePoint, in *storedRows) int {
	if len(in.streams) == 0 {
		return r.coveredRows(in)
	}
	s := in.streams[0]
	// The difference of the two counts is the number of rows that the view had read after x.
	return r.coveredRows(in) - int(max(s.consumed.rows-x.inputs[x.find(s)].rows, 0))
}

// keepValid returns the late points that still match the stored rows. A late point records, by a row count, where late rows arrived in the
// input. An erasure or the split of a shard removes rows from the middle of a stream, which invalidates such counts.
func (r *resumer) keepValid(latePoints []latePoint) ([]latePoint, error) {
	for _, s := range r.watermarks.streams {
		latePoints = slices.DeleteFunc(latePoints, func(x latePoint) bool { return x.find(s) < 0 || r.stored.end.find(s) < 0 })
	}
	for _, in := range r.inputs {
		if len(in.streams) == 0 || len(latePoints) == 0 {
			continue
		}
		var valid []latePoint
		s := in.streams[0]
		_, hasExpired := r.Expiry(s.relation, s.column)
		// A point is valid if the row before it still has the recorded event time. A point before the first stored row has no such row. It is
		// accepted if rows have expired, or if it has recorded no time.
		for ; len(latePoints) > 0 && r.indexAt(&latePoints[0], in) <= 0; latePoints = latePoints[1:] {
			if x := latePoints[0]; hasExpired || x.inputs[x.find(s)].last == op.Before {
				valid = append(valid, x)
			}
		}
		err := r.eachRecord(in.id, []int{s.column}, func(rec arrow.Record, first int) {
			for ; len(latePoints) > 0 && r.indexAt(&latePoints[0], in) <= first+int(rec.NumRows()); latePoints = latePoints[1:] {
				x := latePoints[0]
				i, last := r.indexAt(&x, in)-1-first, x.inputs[x.find(s)].last
				if i >= 0 && (last == op.Before || last == op.TimeAt(rec.Column(0), i)) {
					valid = append(valid, x)
				}
			}
		})
		if err != nil {
			return nil, err
		}
		latePoints = valid
	}
	return latePoints, nil
}

// maxPlausibleTime returns the latest event time that may move the watermark at the log's time now. A later time is taken to come from a wrong
// clock. For an input that is a view, the bound is at least the watermark that this view has reported (s.announced), and there is no bound
// until it has reported one.
func (s *eventStream) maxPlausibleTime(now int64) int64 {
	switch {
	case !s.isView:
		return now + s.rules.maxFuture
	case s.announced == op.Before:
		return op.Never
	}
	return max(s.announced, (now+clockTolerance)/s.unit)
}

// findWrongClock adds a stream to r.wrongClocks if its stored watermark is further in the future than its max_future allows.
func (r *resumer) findWrongClock(s *eventStream) error {
	plausible, earliest := s.maxPlausibleTime(r.now), r.watermarkOf(s)
	if earliest <= plausible {
		return nil
	}
	err := r.eachRecord(s.id, []int{s.column}, func(rec arrow.Record, _ int) {
		for i := range int(rec.NumRows()) {
			if t := op.TimeAt(rec.Column(0), i); t > plausible {
				earliest = min(earliest, t)
			}
		}
	})
	r.wrongClocks[s] = earliest
	return err
}

// replayClockJump replays the range of events (jump) in which a producer's wrong clock has moved the watermarks into the future. It raises the
// watermarks only far enough to close the windows that the wrong clock has closed, because the view has already emitted those. Later rows that
// were late only because of the wrong clock are then on time.
func (r *resumer) replayClockJump(ctx context.Context, jump replayRange) error {
	upTo := func(time int64) func(*eventStream) int64 {
		return func(s *eventStream) int64 {
			if earliest, isWrong := r.wrongClocks[s]; isWrong {
				return max(s.watermark.New, min(time, earliest))
			}
			return jump.maxWatermark(s)
		}
	}
	// from is the least watermark that these streams have without their wrong times. until is the greatest of their earliest wrong times.
	from, until := op.Never, op.Before
	for s, earliest := range r.wrongClocks {
		from, until = min(from, s.watermarkFor(s.reached)), max(until, earliest)
	}
	if err := r.timed.feedStored(ctx, r.at, r.inputs, replayRange{jump.endRow, upTo(from)}, r.yieldReplayed); err != nil {
		return err
	}
	isDue := func(time int64) bool { return r.watermarks.isDueAt(r.watermarks.computeFrontiers(upTo(time))) }
	// Each iteration moves to the earliest time at which an operator has work. The start is halved so that until-time cannot overflow.
	for time := op.Before / 2; isDue(until) && time < until; {
		time += int64(sort.Search(int(until-time), func(ahead int) bool { return isDue(time + int64(ahead)) }))
		if err := r.raiseWatermarks(ctx, upTo(time)); err != nil {
			return err
		}
		if isDue(time) { // An operator may report work that it does not have, and the loop would then never end.
			break
		}
	}
	// The recorded late points no longer describe this state, so they are all discarded.
	r.watermarks.firstLatePoint = r.watermarks.nextLatePoint
	return r.replayRange(ctx, replayRange{r.coveredRows, func(s *eventStream) int64 {
		if _, isWrong := r.wrongClocks[s]; isWrong {
			return currentWatermark(s)
		}
		return r.watermarkOf(s)
	}})
}
