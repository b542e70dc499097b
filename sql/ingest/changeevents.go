package ingest

import (
	"fmt"
	"strings"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log/record"
)

// A table that Debezium feeds equals its source unless a change event is among its rejected records. An event with a field that has no column
// is partial: it is applied, so that the other columns stay current, and also listed there, so that Retry can fill the column later.

const partialPrefix = "applied without "

// IsPartial reports whether the reason of a rejected record is that of a partial event.
func IsPartial(reason string) bool { return strings.HasPrefix(reason, partialPrefix) }

// partialReason returns the reason for the record decoded last if it is partial, and otherwise "".
func (c *Codec) partialReason() string {
	if c.omitted == "" {
		return ""
	}
	return fmt.Sprintf("%sthe field %.200q, which has no column", partialPrefix, c.omitted)
}

// IsChangeEvent reports whether a row of a table's rejected records is Debezium's change of rows.
func (c *Codec) IsChangeEvent(rejected row.Row) (bool, error) {
	const reason, key, value = 0, 1, 2 // These are indexes in catalog.RejectedColumns.
	if IsPartial(rejected[reason].Str()) {
		return true, nil
	}
	if c.decoder == nil || rejected[value].IsNull() {
		return false, nil
	}
	c.begin(Place{})
	_, err := c.decoder.mapValue(&record.Record{Value: record.Unreadable(rejected[value].Str())}, true)
	if c.decoder.values.TakeIsChange() {
		return true, c.takeRegistryErr()
	}
	// An event cannot be told from any other value while its schema or its format is unknown.
	return err != nil && c.Relation.Options[mapping.Envelope] == "debezium" && !rejected[key].IsNull(), c.takeRegistryErr()
}
