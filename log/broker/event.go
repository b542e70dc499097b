package broker

import (
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
)

// event is a change of the log's state other than an append, such as a new start offset or the start of a transaction. It is written to the
// journal and replayed like an append, but it has no Position and readers do not see it. An item has events, an append, or both, in which
// case they take effect together.
type event interface {
	apply(s *state)
	kind() eventKind
	encode(e *encoder)
}

type eventKind byte

// These values identify the type of an event in the journal. docs/internals/format/journal.md specifies their encodings.
const (
	eventStart      eventKind = 1
	eventTxn        eventKind = 2
	eventTxnJoined  eventKind = 3
	eventTxnOffsets eventKind = 4
	eventProperties eventKind = 5
	eventForgotten  eventKind = 6
	eventTimed      eventKind = 7
	eventHold       eventKind = 8
	eventEvicted    eventKind = 9
)

// producerIDsAllocated is the event that reserves all producer ids below its value. Unlike other events, it is stored in the journal under its own
// tag, kindProducerIDs, by encodeEvents. Its methods kind and encode therefore do nothing.
type producerIDsAllocated int64

func (ids producerIDsAllocated) apply(s *state)    { s.producerIDs = max(s.producerIDs, int64(ids)) }
func (producerIDsAllocated) kind() eventKind       { return 0 }
func (ids producerIDsAllocated) encode(e *encoder) {}

// startMoved advances a partition's start offset, which deletes the records below it.
type startMoved struct {
	partition log.Partition
	start     int64
}

// apply moves the start offset, and marks log.History as incomplete up to this point. It is called only for journal entries from a release that
// kept no history of such moves. Newer releases wrap the move in a timedEvent.
func (m startMoved) apply(s *state) {
	s.history.Unrecorded = s.stamp(s.time)
	m.move(s)
}

func (m startMoved) move(s *state) {
	if p := s.partitions[m.partition]; p != nil {
		p.start = min(max(p.start, m.start), p.next)
		if !s.keepsAborted {
			p.forgetAborted(p.start)
		}
	}
}

func (m startMoved) kind() eventKind { return eventStart }

func (m startMoved) encode(e *encoder) {
	e.partition(m.partition)
	e.int(m.start)
}

// abortedForgotten removes the aborted transactions of a partition whose markers are below an offset, because compaction has removed their records.
// Only the journals of earlier releases contain this event. This release applies it without writing it to the journal, because each cluster member
// compacts on its own.
type abortedForgotten struct {
	partition log.Partition
	below     int64
}

func (f abortedForgotten) apply(s *state) {
	if p := s.partitions[f.partition]; p != nil {
		p.forgetAborted(f.below)
	}
}

func (f abortedForgotten) kind() eventKind { return eventForgotten }

func (f abortedForgotten) encode(e *encoder) {
	e.partition(f.partition)
	e.int(f.below)
}

// encodeEvents encodes events as items of a journal payload.
func encodeEvents(events []event) []byte {
	var p []byte
	for _, ev := range events {
		if ids, ok := ev.(producerIDsAllocated); ok {
			p = append(p, kindProducerIDs)
			p = binary.BigEndian.AppendUint64(p, uint64(ids))
			continue
		}
		var e encoder
		ev.encode(&e)
		p = append(p, kindEvent, byte(ev.kind()))
		p = binary.BigEndian.AppendUint32(p, uint32(len(e.p)))
		p = append(p, e.p...)
	}
	return p
}

// decodeEvent reads the event at the start of p, and returns it with the rest of p.
func decodeEvent(p []byte) (event, []byte, error) {
	if p[0] == kindProducerIDs {
		if len(p) < 9 {
			return nil, nil, errBody
		}
		return producerIDsAllocated(binary.BigEndian.Uint64(p[1:])), p[9:], nil
	}
	if len(p) < eventFields {
		return nil, nil, errBody
	}
	size := binary.BigEndian.Uint32(p[2:])
	if uint64(size) > uint64(len(p)-eventFields) {
		return nil, nil, errBody
	}
	d := newDecoder(p[eventFields : eventFields+int(size)])
	var ev event
	switch eventKind(p[1]) {
	case eventStart:
		ev = startMoved{d.partition(), d.Int()}
	case eventForgotten:
		ev = abortedForgotten{d.partition(), d.Int()}
	case eventTxn:
		ev = txnChanged{decodeTxnHeader(d)}
	case eventTxnJoined:
		ev = decodeTxnJoined(d)
	case eventTxnOffsets:
		ev = decodeTxnOffsets(d)
	case eventProperties:
		ev = decodePropertiesChanged(d)
	case eventHold:
		ev = holdChanged{holder: d.Text(), at: d.position(), released: d.Uint() == 1}
	case eventEvicted:
		ev = decodeTxnsEvicted(d)
	case eventTimed:
		ev = decodeTimedEvent(d)
	default:
		return nil, nil, errs.New(errs.Unsupported, "journal event of an unknown kind %d: written by a newer program", p[1])
	}
	if !d.Done() {
		return nil, nil, errBody
	}
	return ev, p[eventFields+int(size):], nil
}
