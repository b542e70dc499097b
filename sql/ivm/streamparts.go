package ivm

import (
	"time"

	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
)

// If one append brings a stream more rows than fit in memory, they are passed on in parts, which Moment.Appends does not describe.
// Each part has a second delta that says which partition brought which of its rows. That delta takes the id under which a view
// passes on its watermarks (stages.go), so it is stored and delivered together with the rows.

// PartDeltas returns the deltas for one part of a large append: the rows, and a delta that says which partition each run of rows came from.
// It computes the second delta from the entries of appends for the same stream.
func PartDeltas(rows delta.Delta, appends []Append) map[delta.RelationID]delta.Delta {
	var runs []row.Row
	for _, a := range appends {
		if a.Relation == rows.Relation {
			runs = append(runs, row.Row{row.NewInt(int64(a.Partition)), row.NewInt(int64(a.End))})
		}
	}
	deltas := map[delta.RelationID]delta.Delta{rows.Relation: rows}
	if len(runs) > 0 {
		deltas[watermarksOf(rows.Relation)] = runsDelta(rows.Relation, runs)
	}
	return deltas
}

// partAppends returns the Appends that PartDeltas has encoded for a stream.
func partAppends(stream delta.RelationID, now time.Time, deltas map[delta.RelationID]delta.Delta) (appends []Append) {
	d := deltas[watermarksOf(stream)]
	for i := range d.Len() {
		partition, end := d.Rows.Column(0).(*array.Int64).Value(i), d.Rows.Column(1).(*array.Int64).Value(i)
		appends = append(appends, Append{Relation: stream, Partition: int32(partition), End: int(end), Time: now, More: true})
	}
	return appends
}
