package ingest

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// Debezium has no event for a dropped column: the later rows lack its field. So do the rows from before a column was added, and a replay could
// not tell the two apart. Such events are therefore not rejected. The applier stores which columns the newest one lacks.

// LackingKey is the only entry of the index that has the id of a table's rejected records. Its value is Decoded.Lacking.
var LackingKey = []byte("lacking")

// noteLacking follows the decoding of a record. isApplied says that it has written a row.
func (c *Codec) noteLacking(d *Decoded, r *record.Record, isApplied bool) {
	if c.decoder == nil {
		return
	}
	unfilled, hasRow := c.decoder.values.TakeUnfilled()
	if !hasRow || !isApplied {
		return
	}
	lacks := slices.ContainsFunc(unfilled, func(i int) bool { return needsField(&c.Relation.Columns[i]) })
	// A retried event is not the newest. It only shows that a corrected definition has a field for each column.
	if lacks && hasHeader(*r, retriedHeader) {
		return
	}
	d.HasSourceRow, d.Lacking = true, d.Lacking[:0]
	for _, i := range unfilled {
		if column := &c.Relation.Columns[i]; needsField(column) {
			d.Lacking = append(append(d.Lacking, column.Name...), 0)
		}
	}
}

func needsField(c *catalog.Column) bool { return !c.Hidden && c.Generated == "" && !isNow(c.Default) }

// FindLacking returns the first column of a table's present definition that is among names and still needs a field, or "".
func FindLacking(table *catalog.Relation, names []string) string {
	ignored := mapping.ListIgnored(table.Options)
	for i := range table.Columns {
		c := &table.Columns[i]
		isNamed := func(name string) bool { return name == c.Name || slices.Contains(c.Former, name) }
		if needsField(c) && slices.ContainsFunc(names, isNamed) && !slices.Contains(ignored, c.Name) {
			return c.Name
		}
	}
	return ""
}
