package ingest

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// Debezium's truncate event names no row, so it decodes as a fault. The applier empties the table in its place where it can, and otherwise
// rejects the event, which raises an alarm.

// Truncates reports whether the fault is a truncate event that empties a relation. The event has no key, so it is in order with the other
// records only if there is one partition. As for TRUNCATE, no foreign key may refer to the table. Earlier rules rejected every such event.
func (f Fault) Truncates(snap *catalog.Snapshot, rel *catalog.Relation) bool {
	return strings.HasPrefix(f.Reason, mapping.TruncateEvent) && rel.Kind == catalog.Table && rel.Mapping >= catalog.ExactSemantics &&
		rel.Partitions == 1 && !snap.IsReferredTo(rel.ID) && rel.GuardingTrigger(catalog.OnTruncate, false) == nil
}

// Truncates reports whether one of the records empties a relation. d may be nil.
func (d *Decoded) Truncates(snap *catalog.Snapshot, rel *catalog.Relation) bool {
	return d != nil && slices.ContainsFunc(d.Faults, func(f Fault) bool { return f.Truncates(snap, rel) })
}

// IsTruncateEvent reports whether a record is a truncate event, whether or not it was applied.
func (c *Codec) IsTruncateEvent(r record.Record, partition int32) (bool, error) {
	if c.decoder == nil {
		return false, nil
	}
	_, _, reason := c.decoder.decodeChange(r, Place{Topic: c.Relation.Topic, Partition: partition}, true)
	return strings.HasPrefix(reason, mapping.TruncateEvent), c.takeRegistryErr()
}
