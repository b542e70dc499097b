package ivm

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/views/catalog"
)

// An append-only view must not emit a row twice, even after it has lost its circuit's state. So it normally (see Resumable) stores a
// Progress with its rows: how much input it has read, and under which watermarks. An empty circuit resumes from there (resume.go). The
// Progress describes the input and not the query, so a replacement of the query can use it too. docs/internals/format/heap.md has the
// encoding.

// Progress is what an append-only view stores with its rows, so that it can resume without emitting a row twice after it has lost its state.
type Progress struct {
	// Times has the encoded number of rows read from each input, and the state of the watermarks (see storedTimes).
	Times []byte
	// LatePoints has the encoded records of where late rows arrived (see latePoint). The key is a record's number modulo maxLatePoints.
	LatePoints map[uint16][]byte
	// Failed counts, by id, the events on which the query has failed, and which a corrected query must compute.
	Failed map[EventID]int64
}

// maxLatePoints bounds how many records of where late rows arrived (latePoint) a view stores. Beyond that, a new record overwrites the oldest.
const maxLatePoints = 1 << 14

// latePoint records a point in a view's input at which late rows follow, with the watermarks at that point. The stored events do not show
// which of them were late, so a replay needs the late points. It needs no other watermarks, because a row that is on time gives the same result
// under every watermark that it is not behind.
type latePoint struct {
	number int64
	inputs []inputPosition
}

// inputPosition has, for one event-time column of an input, the number of rows that the view had read and the watermark at that point.
type inputPosition struct {
	relation, column int64
	rowsRead
	watermark int64
}

func (p inputPosition) isOf(s *eventStream) bool {
	return p.relation == int64(s.id) && p.column == int64(s.column)
}

// rowsRead has the number of rows that a view has read from an input, and the event time of the last one. The count starts at an arbitrary
// point, so only differences have a meaning.
type rowsRead struct{ rows, last int64 }

func (x *latePoint) fields(f fieldCodec) {
	f.int64s(&x.number)
	if n := f.count(len(x.inputs), maxListLength); f.isDecoding() {
		x.inputs = make([]inputPosition, n)
	}
	for i := range x.inputs {
		p := &x.inputs[i]
		f.int64s(&p.relation, &p.column, &p.rows, &p.last, &p.watermark)
	}
}

// find returns the index of a stream in x.inputs, or -1.
func (x *latePoint) find(s *eventStream) int {
	return slices.IndexFunc(x.inputs, func(p inputPosition) bool { return p.isOf(s) })
}

// watermarksFor returns a function that gives the watermark which x records for a stream. After CREATE OR REPLACE, x may come from the old
// query, while the parameter streams lists the inputs of the new query. An added input then gets the least watermark of the removed inputs, or
// of all inputs if none was removed. If inputs were only removed, their least watermark caps the others, because it has held the old query's
// results back.
func (x *latePoint) watermarksFor(streams []*eventStream) func(*eventStream) int64 {
	var all, removed []int64
	for _, p := range x.inputs {
		all = append(all, p.watermark)
		if !slices.ContainsFunc(streams, p.isOf) {
			removed = append(removed, p.watermark)
		}
	}
	// The new query keeps len(all)-len(removed) of the old query's inputs. If it has more inputs than that, it has added one.
	hasNew := len(streams) > len(all)-len(removed)
	return func(s *eventStream) int64 {
		switch i := x.find(s); {
		case i >= 0 && (len(removed) == 0 || hasNew):
			return all[i]
		case i >= 0:
			return min(all[i], slices.Min(removed))
		case len(removed) > 0:
			return slices.Min(removed)
		// An added input of dates (s.unit is not 1) counts in days, and gets no watermark from the other inputs.
		case len(all) > 0 && s.unit == 1:
			return slices.Min(all)
		}
		return op.Before
	}
}

// currentPoint returns the current row count and watermark of each input.
func (c *watermarkTracker) currentPoint() latePoint {
	x := latePoint{number: c.nextLatePoint}
	for _, s := range c.streams {
		x.inputs = append(x.inputs, inputPosition{int64(s.id), int64(s.column), s.consumed, s.watermark.New})
	}
	return x
}

// noteLate records the current watermarks (a late point) before late rows of a relation, so that a replay finds the same rows late. It does
// nothing if the last record has the same watermarks.
func (c *watermarkTracker) noteLate(id delta.RelationID) {
	moved := false
	for _, s := range c.streams {
		if s.id == id || !c.dropsLate { // With dropsLate, a late row never reaches the operators, so only its own relation's watermarks matter.
			moved = moved || s.recordedWatermark != s.watermark.New
			s.recordedWatermark = s.watermark.New
		}
	}
	if moved {
		c.recordLatePoint()
	}
}

func (c *watermarkTracker) recordLatePoint() {
	if !c.recordsLatePoints {
		return
	}
	if c.unsavedLatePoints == nil {
		c.unsavedLatePoints = map[uint16][]byte{}
	}
	x := c.currentPoint()
	c.unsavedLatePoints[uint16(c.nextLatePoint%maxLatePoints)] = encodeWords(x.fields)
	c.nextLatePoint++
}

// storedTimes is the decoded form of Progress.Times. clock is the view's value of now(), or op.Before if it uses none. end has the row counts and
// watermarks after the last step, in the form of a latePoint. The view's late points have the numbers in [firstLatePoint, end.number).
type storedTimes struct {
	clock, lateRows, firstLatePoint int64
	// hasLoss is the result of fieldCodec.releasedLoss.
	hasLoss bool
	end     latePoint
	// streams has the state of each input in end.inputs.
	streams []*eventStream
}

func (st *storedTimes) fields(f fieldCodec) {
	f.int64s(&st.clock, &st.lateRows, &st.firstLatePoint)
	st.hasLoss = f.releasedLoss()
	st.end.fields(f)
	for i := range st.end.inputs {
		if f.isDecoding() {
			st.streams = append(st.streams, &eventStream{})
		}
		s := st.streams[i]
		f.int64s(&s.reached, &s.earliestFailure)
		s.streamState.fields(f)
	}
}

// decode returns the stored watermarks, and the records of where late rows arrived, oldest first.
func (p *Progress) decode() (st storedTimes, list []latePoint, err error) {
	if err := decodeWords(p.Times, st.fields); err != nil {
		return st, nil, err
	}
	for number := max(st.firstLatePoint, st.end.number-maxLatePoints); number < st.end.number; number++ {
		encoded, ok := p.LatePoints[uint16(number%maxLatePoints)]
		if !ok {
			continue
		}
		var x latePoint
		if err := decodeWords(encoded, x.fields); err != nil {
			return st, nil, err
		}
		// The keys wrap around, so the slot may hold a record with another number.
		if x.number == number {
			list = append(list, x)
		}
	}
	return st, list, nil
}

// Resumable reports whether the view stores a Progress, from which an empty circuit can resume. These views store none:
//   - A view that may retract rows, because it is computed again instead.
//   - A view that merges the results of shards, because its input rows are deleted once it has read them.
//   - A view from before catalog.StreamSemantics, unless it has emit = 'on_window_close' and follows one stream. A join in such a view has a
//     single watermark, which says too little about its streams.
func (p *Program) Resumable() bool {
	t := p.timed
	if !p.AppendOnly || t.arrivals != nil {
		return false
	}
	if p.options.Semantics >= catalog.StreamSemantics {
		return true
	}
	return t.finalWatermarks != nil && len(t.watermarks.streams) == 1
}

// TakeProgress returns the Progress after the last step. Its LatePoints and Failed have only what is new since the last call.
func (p *Program) TakeProgress() Progress {
	t := p.timed
	taken := Progress{Times: p.Times(), Failed: t.failed}
	t.failed = nil
	if c := t.watermarks; c != nil {
		taken.LatePoints, c.unsavedLatePoints = c.unsavedLatePoints, nil
	}
	return taken
}

// Times returns the Progress.Times after the last step.
func (p *Program) Times() []byte {
	t, st := p.timed, storedTimes{clock: op.Before}
	if t.readsClock {
		st.clock = t.now
	}
	if c := t.watermarks; c != nil {
		st.lateRows = c.lateRows
		st.firstLatePoint = c.firstLatePoint
		st.end = c.currentPoint()
		st.streams = c.streams
	}
	return encodeWords(st.fields)
}

// IsCoveredBy reports whether progress has a watermark for every event-time column that the view follows.
func (p *Program) IsCoveredBy(progress Progress) bool {
	var st storedTimes
	return decodeWords(progress.Times, st.fields) == nil && !slices.ContainsFunc(p.timed.streams(), func(s *eventStream) bool { return st.end.find(s) < 0 })
}
