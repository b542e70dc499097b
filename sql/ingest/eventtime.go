package ingest

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log/record"
)

// EventTime returns the event time of a stream's record, or NULL if it has none or would be rejected.
func (c *Codec) EventTime(r record.Record, partition int32) (row.Value, error) {
	at := Place{Topic: c.Relation.Topic, Partition: partition}
	c.begin(at)
	decoded, effect, reason := c.decode(r, at)
	if err := c.takeRegistryErr(); err != nil || reason != "" || effect != writesRow {
		return row.Null, err
	}
	return decoded[c.Relation.EventTime()], nil
}
