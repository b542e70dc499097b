package broker

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/log"
)

// A restore to an earlier moment needs the properties and the partitions' start offsets of that moment, but their changes are not appends.
// This file records those changes with their times in log.History, and encodes that history for the snapshot of the log's state.

// timedEvent wraps a change of a start offset or of properties with its time, so that applying it also records the change in log.History.
type timedEvent struct {
	time   int64 // Unix nanoseconds
	change event
}

// timestampEvents wraps in a timedEvent, in place, each event that changes a start offset or a property, so that log.History records the change.
func timestampEvents(events []event, now int64) {
	for i, ev := range events {
		if k := ev.kind(); k == eventStart || k == eventProperties {
			events[i] = timedEvent{now, ev}
		}
	}
}

func (timedEvent) kind() eventKind { return eventTimed }

func (d timedEvent) apply(s *state) {
	switch c := d.change.(type) {
	case startMoved:
		c.move(s)
		s.history.NoteMove(log.StartMove{Stamp: s.stamp(d.time), Partition: c.partition, Start: c.start})
	case propertiesChanged:
		values := c.values()
		s.history.NoteChange(s.stamp(d.time), s.properties, values)
		s.setProperties(s.properties.With(values))
	}
}

func (d timedEvent) encode(e *encoder) {
	e.int(d.time)
	e.uint(uint64(d.change.kind()))
	d.change.encode(e)
}

func decodeTimedEvent(d *decoder) timedEvent {
	out := timedEvent{time: d.Int()}
	switch d.Uint() {
	case uint64(eventStart):
		out.change = startMoved{d.partition(), d.Int()}
	case uint64(eventProperties):
		out.change = decodePropertiesChanged(d)
	default:
		d.Fail()
	}
	return out
}

func (s *state) stamp(ns int64) log.Stamp { return log.Stamp{After: s.sequence, Time: unixNano(ns)} }

// noteResumed records the commit time of the first append after a restore, in that restore's log.Fork. It does nothing for any other append.
func (s *state) noteResumed() {
	if n := len(s.history.Forks); n > 0 && s.history.Forks[n-1].Resumed.IsZero() {
		s.history.Forks = slices.Clone(s.history.Forks) // The list is copied before it is changed, because readers may hold it.
		s.history.Forks[n-1].Resumed = unixNano(s.time)
	}
}

// History implements log.Log. It returns the durable changes that are not appends: those of properties and start offsets, and the restores.
func (b *Broker) History() log.History {
	jump := b.ClockJump()
	b.durable.mu.RLock()
	defer b.durable.mu.RUnlock()
	h := b.durable.mu.state.history
	h.Properties, h.Jumped = b.durable.mu.state.properties.Values, jump.At
	return h
}

// time encodes t as Unix nanoseconds, and the zero Time as 0.
func (e *encoder) time(t time.Time) {
	if t.IsZero() {
		e.int(0)
	} else {
		e.int(t.UnixNano())
	}
}

func (d *decoder) time() time.Time {
	if ns := d.Int(); ns != 0 {
		return unixNano(ns)
	}
	return time.Time{}
}

func (e *encoder) stamp(s log.Stamp) {
	e.uint(s.After)
	e.time(s.Time)
}

func (d *decoder) stamp() log.Stamp { return log.Stamp{After: d.Uint(), Time: d.time()} }

func encodeHistory(e *encoder, h *log.History) {
	e.stamp(h.Unrecorded)
	e.stamp(h.ChangesCut)
	e.stamp(h.MovesCut)
	e.uint(uint64(len(h.Changes)))
	for _, c := range h.Changes {
		e.stamp(c.Stamp)
		encodeProperties(e, c.Before)
	}
	e.uint(uint64(len(h.Moves)))
	for _, m := range h.Moves {
		e.stamp(m.Stamp)
		e.partition(m.Partition)
		e.int(m.Start)
	}
	e.uint(uint64(len(h.Forks)))
	for _, f := range h.Forks {
		e.string(f.Timeline)
		e.stamp(f.At)
		if f.Past {
			e.uint(1)
		} else {
			e.uint(0)
		}
		e.time(f.Resumed)
	}
}

func decodeHistory(d *decoder) log.History {
	h := log.History{Unrecorded: d.stamp(), ChangesCut: d.stamp(), MovesCut: d.stamp()}
	for range d.Count() {
		h.Changes = append(h.Changes, log.PropertyChange{Stamp: d.stamp(), Before: decodePropertiesChanged(d).values()})
	}
	for range d.Count() {
		h.Moves = append(h.Moves, log.StartMove{Stamp: d.stamp(), Partition: d.partition(), Start: d.Int()})
	}
	for range d.Count() {
		h.Forks = append(h.Forks, log.Fork{Timeline: d.Text(), At: d.stamp(), Past: d.Uint() == 1, Resumed: d.time()})
	}
	return h
}
