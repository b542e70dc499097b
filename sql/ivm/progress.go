package ivm

import (
	"encoding/binary"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/views/catalog"
)

// This file has what a view stores with its rows, so that an empty circuit can go on from there: see resume.go. None of it depends on the
// view's query. docs/internals/format/heap.md has the encoding.

// Progress says how far a view has got.
type Progress struct {
	// Times has the state of the watermarks.
	Times []byte
	// Crossings has the encoded crossings by their slots.
	Crossings map[uint16][]byte
	// Failed counts the events that await a corrected query.
	Failed map[EventID]int64
}

// keptCrossings is the number of slots. A new crossing takes that of the oldest.
const keptCrossings = 1 << 14

// crossing is a point in a view's input at which late rows follow. The stored events do not tell which of them were late, but the
// crossings do, because any other row gives the same result under every watermark that it is not behind.
type crossing struct {
	number int64
	places []place
}

// place is where one eventStream is in a crossing.
type place struct {
	relation, column int64
	counted
	watermark int64
}

// counted is the number of rows that a view has read of an input, from any beginning, and the event time of the last of them.
type counted struct{ rows, last int64 }

func (x *crossing) fields(f fields) {
	f.words(&x.number)
	if n := f.count(len(x.places), maxListed); f.reads() {
		x.places = make([]place, n)
	}
	for i := range x.places {
		p := &x.places[i]
		f.words(&p.relation, &p.column, &p.rows, &p.last, &p.watermark)
	}
}

// find returns the index of a stream's place, or -1.
func (x *crossing) find(s *eventStream) int {
	return slices.IndexFunc(x.places, func(p place) bool { return p.relation == int64(s.id) && p.column == int64(s.column) })
}

// here returns the view's present point.
func (c *closer) here() crossing {
	x := crossing{number: c.crossings}
	for _, s := range c.streams {
		x.places = append(x.places, place{int64(s.id), int64(s.column), s.taken, s.watermark.New})
	}
	return x
}

// noteLate adds a crossing before late rows of a relation, unless the last crossing has the watermarks that judge them.
func (c *closer) noteLate(id delta.RelationID) {
	moved := false
	for _, s := range c.streams {
		if s.id == id || !c.dropsLate {
			moved = moved || s.crossed != s.watermark.New
			s.crossed = s.watermark.New
		}
	}
	if moved {
		c.noteCrossing()
	}
}

func (c *closer) noteCrossing() {
	if !c.notesCrossings {
		return
	}
	if c.unsaved == nil {
		c.unsaved = map[uint16][]byte{}
	}
	x, list := c.here(), &wordList{}
	x.fields(fields{list: list})
	c.unsaved[uint16(c.crossings%keptCrossings)] = list.bytes
	c.crossings++
}

// storedTimes is Progress.Times.
type storedTimes struct {
	clock, late, firstCrossing int64
	end                        crossing
	// streams belong to the places of end.
	streams []*eventStream
}

func (st *storedTimes) fields(f fields) {
	f.words(&st.clock, &st.late, &st.firstCrossing)
	st.end.fields(f)
	for i := range st.end.places {
		if f.reads() {
			st.streams = append(st.streams, &eventStream{})
		}
		st.streams[i].partitionFields(f)
		st.streams[i].txnFields(f)
		f.words(&st.streams[i].failed)
	}
}

// decode returns the times, and the crossings that lead to them in their order.
func (p *Progress) decode() (st storedTimes, list []crossing, err error) {
	if err := decodeWords(p.Times, st.fields); err != nil {
		return st, nil, err
	}
	for number := max(st.firstCrossing, st.end.number-keptCrossings); number < st.end.number; number++ {
		encoded, ok := p.Crossings[uint16(number%keptCrossings)]
		if !ok {
			continue
		}
		var x crossing
		if err := decodeWords(encoded, x.fields); err != nil {
			return st, nil, err
		}
		if x.number == number {
			list = append(list, x)
		}
	}
	return st, list, nil
}

// Resumable reports whether the view has a Progress. A view that may retract rows is computed again instead. The rows that a second stage
// has read are gone, and the one watermark of a released join says too little about its streams.
func (p *Program) Resumable() bool {
	c := p.time.watermarks
	return p.AppendOnly && p.time.arrivals == nil && (p.options.Semantics >= catalog.StreamSemantics || p.time.closer != nil && len(c.streams) == 1)
}

// TakeProgress returns the Times after the last step, with the crossings and failing events that are new since the last call.
func (p *Program) TakeProgress() Progress {
	t := p.time
	taken, st, list := Progress{Failed: t.failed}, storedTimes{clock: op.Before}, &wordList{}
	t.failed = nil
	if t.clocked {
		st.clock = t.now
	}
	if c := t.watermarks; c != nil {
		st.late, st.firstCrossing, st.end, st.streams = c.late, c.firstCrossing, c.here(), c.streams
		taken.Crossings, c.unsaved = c.unsaved, nil
		list.bytes = make([]byte, 0, 256)
	}
	st.fields(fields{list: list})
	taken.Times = list.bytes
	return taken
}

// wordList writes or reads words as varints.
type wordList struct {
	bytes            []byte
	reading, damaged bool
}

func (l *wordList) pass(word *int64) {
	if !l.reading {
		l.bytes = binary.AppendVarint(l.bytes, *word)
		return
	}
	value, n := binary.Varint(l.bytes)
	*word, l.bytes, l.damaged = value, l.bytes[max(n, 0):], l.damaged || n <= 0
}

// count passes the length of a list, whose elements take at least a byte each.
func (l *wordList) count(n int) int {
	length := int64(n)
	l.pass(&length)
	if l.reading && (length < 0 || length > int64(len(l.bytes))) {
		l.damaged = true
		return 0
	}
	return int(length)
}

func decodeWords(encoded []byte, pass func(fields)) error {
	list := &wordList{bytes: encoded, reading: true}
	pass(fields{list: list})
	if list.damaged {
		return errs.New(errs.Corrupt, "the stored progress of a materialized view is damaged")
	}
	return nil
}
