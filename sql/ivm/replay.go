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
// first phase of resuming (resume.go). The events do not show which of them were late, so the view has saved crossings: the points of its
// input at which late rows arrived, each with the watermarks in force there. The replay proceeds from one crossing to the next (a stretch)
// and sets those watermarks, so the same rows are late as the first time, and the operators end with the state that they had.

// replay rebuilds the state of the graph. Of the results it emits only those on which the old query failed. It withholds the events on which
// the old query failed, and computes them at its end. Those events have held the watermark back, so they are not late at that point.
func (r *resumer) replay(ctx context.Context, crossings []crossing, yield func(processors.Batch) error) error {
	if r.t.correctable && r.t.moment.AwaitsCorrection {
		r.t.SelectResults(r.claimResults)
		r.replayed = yield
	}
	withheld := make([][]arrow.Record, len(r.inputs))
	for k, in := range r.inputs {
		if len(r.unfound) > 0 && !r.t.delaysAll {
			in.filter = func(b processors.Batch) processors.Batch { return r.withhold(r.t.events[k], b, &withheld[k]) }
		}
	}
	err := r.passCrossings(ctx, crossings)
	r.t.SelectResults(nil)
	for k, in := range r.inputs {
		in.filter = nil
		for i := 0; i < len(withheld[k]) && err == nil; i++ {
			err = r.t.stepStored(ctx, r.at, in.id, processors.Batch{Rows: withheld[k][i]}, stay, yield)
		}
	}
	return err
}

// withhold returns b without the events on which the old query had failed, and appends a copy of those events to withheld.
func (r *resumer) withhold(rel *catalog.Relation, b processors.Batch, withheld *[]arrow.Record) processors.Batch {
	var failed []int32
	others := op.Where(b, func(i int) bool {
		hasFailed := len(r.unfound) > 0 && r.claim(idOf(rel, b.Rows, i))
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

// claimResults returns the rows of b on which the old query had failed, and removes them from r.unfound.
func (r *resumer) claimResults(b processors.Batch) processors.Batch {
	var failed []int32
	for i := 0; i < b.Len() && len(r.unfound) > 0; i++ {
		id := idOfResult(b.Rows, i)
		for left := b.Weight(i); left > 0 && r.claim(id); left-- {
			failed = append(failed, int32(i))
		}
	}
	if len(failed) == 0 {
		return processors.Batch{}
	}
	r.hasEmittedLate = true
	return processors.Batch{Rows: op.TakeRecord(b.Rows, failed)}
}

// passCrossings feeds the graph the stored events. At each point where late rows arrived (a crossing), it sets the watermarks that were
// recorded there. It ends at the stored watermarks.
func (r *resumer) passCrossings(ctx context.Context, crossings []crossing) error {
	r.c.replayEnd = func(s *eventStream) int64 {
		if _, isWrong := r.wrong[s]; isWrong {
			return s.watermark.Old
		}
		return r.watermarkOf(s)
	}
	defer func() { r.c.replayEnd = nil }()
	crossings, err := r.keepValid(crossings)
	if err != nil {
		return err
	}
	r.lacksCrossings = int64(len(crossings)) < r.stored.end.number-r.stored.firstCrossing
	var stretches []stretch
	for _, x := range crossings {
		stretches = append(stretches, stretch{
			rows:  func(in *storedRows) int { return r.indexAt(&x, in) },
			limit: x.watermarksFor(r.c.streams),
		})
	}
	for _, next := range append(stretches, stretch{r.covered, r.watermarkOf}) {
		for s := range r.wrong {
			if next.limit(s) > s.plausibleAt(r.now) {
				return r.rewind(ctx, next)
			}
		}
		if err := r.replayStretch(ctx, next); err != nil {
			return err
		}
	}
	return nil
}

// replayStretch gives the graph the stored rows up to the end of s, and then moves the watermarks to the limits of s.
func (r *resumer) replayStretch(ctx context.Context, s stretch) error {
	if err := r.t.feedStored(ctx, r.at, r.inputs, s, r.replayed); err != nil {
		return err
	}
	return r.t.stepStored(ctx, r.at, 0, processors.Batch{}, s.limit, r.replayed)
}

// indexAt returns how many stored rows of an input precede the point that x records. It counts from the end, because the oldest rows may
// have expired.
func (r *resumer) indexAt(x *crossing, in *storedRows) int {
	if len(in.streams) == 0 {
		return r.covered(in)
	}
	s := in.streams[0]
	return r.covered(in) - int(max(s.taken.rows-x.places[x.find(s)].rows, 0))
}

// keepValid returns the records of where late rows arrived (crossings) that still follow the same row as when they were recorded. An
// erasure or the division of a shard removes rows from the middle of a stream, which invalidates the counts.
func (r *resumer) keepValid(crossings []crossing) ([]crossing, error) {
	for _, s := range r.c.streams {
		crossings = slices.DeleteFunc(crossings, func(x crossing) bool { return x.find(s) < 0 || r.stored.end.find(s) < 0 })
	}
	for _, in := range r.inputs {
		if len(in.streams) == 0 || len(crossings) == 0 {
			continue
		}
		var valid []crossing
		s := in.streams[0]
		_, hasExpired := r.Expiry(s.relation, s.column)
		for ; len(crossings) > 0 && r.indexAt(&crossings[0], in) <= 0; crossings = crossings[1:] {
			if x := crossings[0]; hasExpired || x.places[x.find(s)].last == op.Before {
				valid = append(valid, x)
			}
		}
		err := r.eachRecord(in.id, []int{s.column}, func(rec arrow.Record, first int) {
			for ; len(crossings) > 0 && r.indexAt(&crossings[0], in) <= first+int(rec.NumRows()); crossings = crossings[1:] {
				x := crossings[0]
				i, last := r.indexAt(&x, in)-1-first, x.places[x.find(s)].last
				if i >= 0 && (last == op.Before || last == op.TimeAt(rec.Column(0), i)) {
					valid = append(valid, x)
				}
			}
		})
		if err != nil {
			return nil, err
		}
		crossings = valid
	}
	return crossings, nil
}

// plausibleAt returns the latest event time that may move the watermark at a time of the log. For a view, its own watermark decides.
func (s *eventStream) plausibleAt(now int64) int64 {
	switch {
	case !s.stage:
		return now + s.rules.maxFuture
	case s.announced == op.Before:
		return op.Never
	}
	return max(s.announced, (now+clockTolerance)/s.unit)
}

// findWrongClock adds a stream to r.wrong if its stored watermark is one that its options do not allow.
func (r *resumer) findWrongClock(s *eventStream) error {
	plausible, earliest := s.plausibleAt(r.now), r.watermarkOf(s)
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
	r.wrong[s] = earliest
	return err
}

// rewind replays jump, the range of events in which a producer's wrong clock has moved the watermarks into the future. It raises them only
// as far as is needed to close the windows that the jump has closed, which the view has already emitted. Later rows that were late only
// because of the jump are then counted.
func (r *resumer) rewind(ctx context.Context, jump stretch) error {
	upTo := func(time int64) func(*eventStream) int64 {
		return func(s *eventStream) int64 {
			if earliest, isWrong := r.wrong[s]; isWrong {
				return max(s.watermark.New, min(time, earliest))
			}
			return jump.limit(s)
		}
	}
	from, until := op.Never, op.Before
	for s, earliest := range r.wrong {
		from, until = min(from, s.watermarkFor(s.reached)), max(until, earliest)
	}
	if err := r.t.feedStored(ctx, r.at, r.inputs, stretch{jump.rows, upTo(from)}, r.replayed); err != nil {
		return err
	}
	isDue := func(time int64) bool { return r.c.dueAt(r.c.measure(upTo(time))) }
	for time := op.Before / 2; isDue(until) && time < until; {
		time += int64(sort.Search(int(until-time), func(ahead int) bool { return isDue(time + int64(ahead)) }))
		if err := r.t.stepStored(ctx, r.at, 0, processors.Batch{}, upTo(time), r.replayed); err != nil {
			return err
		}
		if isDue(time) { // an operator may report work that it does not have
			break
		}
	}
	r.c.firstCrossing = r.c.crossings
	return r.replayStretch(ctx, stretch{r.covered, func(s *eventStream) int64 {
		if _, isWrong := r.wrong[s]; isWrong {
			return stay(s)
		}
		return r.watermarkOf(s)
	}})
}
