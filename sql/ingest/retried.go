package ingest

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/rows"
)

// A record that a relation has rejected may fit after the definition has changed. Retry then appends a copy of it, with a header that names
// the original. This file writes and reads that header, so that the copy can take the original's place among the rejected records or as a
// row.

// retriedHeader marks the copy of a rejected record. Its value is "topic id/partition/offset" of the original.
const retriedHeader = "miracledb.retry-of"

// Retried is the copy of a rejected record that takes the original's place.
type Retried struct {
	// Partition and Offset are the original's; Key and Value are the copy's bytes.
	Partition  int32
	Offset     int64
	Key, Value []byte
}

func retryOf(topic log.TopicID, partition int32, offset int64) record.Header {
	return record.Header{Key: []byte(retriedHeader), Value: fmt.Appendf(nil, "%s/%d/%d", topic, partition, offset)}
}

// retriedFrom reads a record's retriedHeader. It ignores a header that names another topic, as that of a mirrored record does. The result
// refers to the record's bytes.
func (c *Codec) retriedFrom(r record.Record) (Retried, bool) {
	for _, h := range r.Headers {
		if string(h.Key) != retriedHeader {
			continue
		}
		place, ours := strings.CutPrefix(string(h.Value), c.Relation.Topic.String()+"/")
		first, second, _ := strings.Cut(place, "/")
		partition, err1 := strconv.ParseInt(first, 10, 32)
		offset, err2 := strconv.ParseInt(second, 10, 64)
		return Retried{int32(partition), offset, r.Key, r.Value}, ours && err1 == nil && err2 == nil
	}
	return Retried{}, false
}

// noteRetried remembers a copy for Codec.Retried.
func (c *Codec) noteRetried(one Retried) {
	one.Key, one.Value = slices.Clone(one.Key), slices.Clone(one.Value)
	c.retried = append(c.retried, one)
}

// Retried returns the copies of rejected records among those that the last call decoded, whether they became rows or faults.
func (c *Codec) Retried() []Retried { return c.retried }

// findRowKey decodes a record under the current definition. It returns the key of the table row that the record changes, or nil if that is
// unknown, and whether the record passes the relation's own rules. The relation must have the current mapping.
func (c *Codec) findRowKey(r record.Record, partition int32) (key []byte, passes bool, err error) {
	if isForConsumers(&r) {
		return nil, false, nil
	}
	m, at := c.decoder, Place{Topic: c.Relation.Topic, Partition: partition}
	into, deleted, reason := m.decodeChange(r, at, true)
	passes = reason == "" && c.omitted == ""
	if passes && !deleted {
		passes = c.rules.Generate(into) == nil && c.Invalid(into) == ""
	}
	passes = passes && c.canonicalKeyFault(into, r.Key, at) == ""
	if reason != "" && c.Relation.Keyed() { // the record's key alone may still identify the row
		into = make(row.Row, len(c.schema.Columns))
		reason = m.fillTombstoneKey(into, r.Key, at)
	}
	if reason == "" && c.Relation.Keyed() && !c.generatedRowID {
		key = rows.Key(nil, c.Relation, into)
	}
	return key, passes, c.takeRegistryErr()
}
