package ingest

import (
	"slices"
	"strings"

	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// Debezium has no event for a dropped column: the later rows lack its field. So do the rows from before a column was added, and a replay could
// not tell the two apart. Such events are therefore not rejected. The applier stores which columns they lack.

// These entries of the index that has the id of a table's rejected records are lists of columns: see SplitNames.
var (
	// LackingKey has the columns for which the newest change event has no field.
	LackingKey = []byte("lacking")
	// LostKey has those whose field has ended and begun again within a partition. Unchanged rows keep the values from before.
	LostKey = []byte("lost")
)

// EventRun describes consecutive change events that write rows, and have fields for the same columns.
type EventRun struct {
	Lacking []string
	// ChangedAt is the source's time of the newest, in Unix milliseconds, or 0.
	ChangedAt int64
}

// JoinNames is the inverse of SplitNames.
func JoinNames(names []string) []byte { return []byte(strings.Join(names, "\x00")) }

// SplitNames reads a list of columns.
func SplitNames(list []byte) []string {
	return strings.FieldsFunc(string(list), func(r rune) bool { return r == 0 })
}

// noteLacking follows the decoding of a record. isApplied says that it has written a row.
func (c *Codec) noteLacking(d *Decoded, r *record.Record, isApplied bool) {
	if c.decoder == nil {
		return
	}
	unfilled, changedAt, hasRow := c.decoder.values.TakeUnfilled()
	if !hasRow || !isApplied {
		return
	}
	lacks := slices.ContainsFunc(unfilled, func(i int) bool { return needsField(&c.Relation.Columns[i]) })
	// A retried event is not the newest. It only shows that a corrected definition has a field for each column.
	if lacks && hasHeader(*r, retriedHeader) {
		return
	}
	var lacking []string
	for _, i := range unfilled {
		if column := &c.Relation.Columns[i]; needsField(column) {
			lacking = append(lacking, column.Name)
		}
	}
	if n := len(d.Runs); n == 0 || !slices.Equal(d.Runs[n-1].Lacking, lacking) {
		d.Runs = append(d.Runs, EventRun{Lacking: lacking})
	}
	run := &d.Runs[len(d.Runs)-1]
	run.ChangedAt = max(run.ChangedAt, changedAt)
}

// ListFilled returns the columns of a table that need a field, apart from some.
func ListFilled(table *catalog.Relation, lacking []string) (names []string) {
	for i := range table.Columns {
		if c := &table.Columns[i]; needsField(c) && !slices.Contains(lacking, c.Name) {
			names = append(names, c.Name)
		}
	}
	return names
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
