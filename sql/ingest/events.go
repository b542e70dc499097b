package ingest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// A keyed stream numbers the events of each key with consecutive revisions. A producer may state conditions in a record's headers, such as
// the revision that it expects. This file reads those headers (Codec.Events) for the admission hook in sql/txn, which checks them and assigns
// the revisions. Stamp then rewrites the batch as it is to be stored.

// The headers of a keyed stream's records.
const (
	// revisionHeader has the event's revision as a decimal number. The server writes it before the append, so every replay finds the same revision.
	revisionHeader = "miracledb.revision"
	// ExpectedRevisionHeader has the revision that the key must have before the event, or 0 if the key must have no events.
	ExpectedRevisionHeader = "miracle-expected-revision"
	// ExpectNoEventsHeader has, as JSON, the condition that no event with some tags has arrived after a position (Boundary). It may be
	// repeated.
	ExpectNoEventsHeader = "miracle-expect-no-events"
)

// Boundary is the condition that no event with all of some tags has arrived after a position.
type Boundary struct {
	Tags  []string `json:"tags" minItems:"1"`
	After int64    `json:"after" minimum:"0" doc:"a value of _position"`
}

// Event is a produced record of a keyed stream before its append.
type Event struct {
	// Row has the revision that the event must get, or NULL.
	Row        row.Row
	Boundaries []Boundary
	// Defaulted are the columns that have got the record's timestamp as their default.
	Defaulted []int
	Receipt
}

// Receipt is the outcome of appending an event.
type Receipt struct {
	Revision int64
	// Duplicate says that the stream had the event's id already. Revision is then that of the stored event.
	Duplicate bool
}

// SameEvent reports whether an event repeats an earlier one with its id. It ignores the columns that the server may fill differently each time.
// defaulted are the columns for which the event's writer has given no value.
func SameEvent(stream *catalog.Relation, earlier, event row.Row, defaulted []int) bool {
	for i := range stream.Columns {
		c := &stream.Columns[i]
		hasComputedDefault := c.Const == nil && c.Default != "" || c.Identity != ""
		filledByServer := c.Generated != "" || hasComputedDefault && slices.Contains(defaulted, i)
		if c.Hidden || c.Dropped || filledByServer {
			continue
		}
		switch mapping.SourceOf(c.Options).Part {
		case mapping.Partition, mapping.Offset, mapping.Timestamp, mapping.Headers:
			continue
		}
		if !bytes.Equal(rows.Encode(earlier[i:i+1]), rows.Encode(event[i:i+1])) {
			return false
		}
	}
	return true
}

// Receipts may be the attachment of a produced append. The admission hook then adds the receipts of each partition of a keyed stream.
// The sender holds the ROW EXCLUSIVE locks of those streams.
type Receipts map[log.Partition][]Receipt

// Events returns the events of produced batches that have decoded into d without a rejected record. Errors: *log.RecordError.
func (c *Codec) Events(batches []byte, d *Decoded) ([]Event, error) {
	events := make([]Event, len(d.Changes))
	return events, c.it.Each(batches, func(index int32, r record.Record) error {
		e := &events[index]
		e.Row = d.Changes[index].Row
		for _, column := range c.nowDefaults {
			i := column.index
			if now := column.at(r.Timestamp); !e.Row[i].IsNull() && !isMissing(now) && row.CompareTyped(c.schema.Columns[i].Type, e.Row[i], now) == 0 {
				e.Defaulted = append(e.Defaulted, i)
			}
		}
		for _, h := range r.Headers {
			if want := e.readCondition(h, &e.Row[c.system.revision]); want != "" {
				return &log.RecordError{Index: int(index), Message: fmt.Sprintf("header %s is %.100q: want %s", h.Key, h.Value, want)}
			}
		}
		return nil
	})
}

// readCondition adds the condition in a header, if it has one, to the event. For an invalid header it returns a description of a valid one.
func (e *Event) readCondition(h record.Header, revision *row.Value) (want string) {
	switch string(h.Key) {
	case ExpectedRevisionHeader:
		n, err := strconv.ParseUint(string(h.Value), 10, 62)
		if err != nil {
			return "a revision as a decimal number"
		}
		if !revision.IsNull() && revision.Int() != int64(n)+1 {
			return "the revision before the event's own " + catalog.SystemRevision
		}
		*revision = row.NewInt(int64(n) + 1)
	case ExpectNoEventsHeader:
		var b Boundary
		decoder := json.NewDecoder(bytes.NewReader(h.Value))
		decoder.DisallowUnknownFields()
		if decoder.Decode(&b) != nil {
			return `{"tags": [...], "after": POSITION}`
		}
		e.Boundaries = append(e.Boundaries, b)
	}
	return ""
}

func isEventHeader(h record.Header) bool {
	name := string(h.Key)
	return name == revisionHeader || name == ExpectedRevisionHeader || name == ExpectNoEventsHeader
}

func withRevision(headers []record.Header, revision int64) []record.Header {
	return append(headers, record.Header{Key: []byte(revisionHeader), Value: strconv.AppendInt(nil, revision, 10)})
}

// Stamp returns produced batches as they are to be stored: with the events' revisions in place of their conditions, and without duplicates.
// A duplicate leaves its offset unused, because an idempotent producer has counted it.
func Stamp(batches []byte, events []Event) (stamped []byte, _ error) {
	var it record.Iterator
	for b, err := range record.Batches(batches) {
		if err != nil {
			return nil, err
		}
		if err := b.ValidateProduced(); err != nil {
			return nil, err
		}
		edited, err := record.Edit(b, &it, func(r *record.Record) bool {
			e := &events[0]
			events = events[1:]
			r.Headers = withRevision(slices.DeleteFunc(r.Headers, isEventHeader), e.Revision)
			return !e.Duplicate
		})
		if err != nil {
			return nil, err
		}
		stamped = append(stamped, edited...)
	}
	return stamped, nil
}

// isKeyOf reports whether the record's key is the key of a keyed stream. e may be nil.
func (m *Metadata) isKeyOf(e *catalog.Events) bool {
	return e != nil && m.HasKey() && slices.Equal(m.keySchema.Key, []int{e.Key})
}

// partitioningKey returns the bytes whose hash chooses the partition of a row with a record key. The events of a key must share a partition
// even if their records have other keys or spell the key differently, because the batches of one append take effect one after the other.
func (m *Metadata) partitioningKey(rel *catalog.Relation, r row.Row, recordKey []byte) []byte {
	if rel.Events == nil || !m.HasKey() {
		return recordKey
	}
	if m.isKeyOf(rel.Events) && HasOneKeyPerRow(rel.AsTable()) {
		return recordKey
	}
	return rows.HeadEntry(rel, r)
}

// eraseEvent adds the tombstone of an erased event.
func (e *Encoder) eraseEvent(event row.Row) (index int32, err error) {
	s := e.layout
	key, err := s.metadata.AppendKey(nil, event)
	if err != nil {
		return 0, err
	}
	partition := PartitionBy(s.partitioner, s.metadata.partitioningKey(s.rel, event, key), e.partitionCount)
	return e.add(log.Partition{Topic: s.rel.Topic, Index: partition}, key, nil, withValues(nil, s.rel.AsTable().Key, event)...)
}
