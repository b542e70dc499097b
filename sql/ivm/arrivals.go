package ivm

import (
	"encoding/json"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/views/catalog"
)

// A view with emit = 'on_window_close' over sharded streams may run in two stages (catalog.Stage.Streams). In the first stage, each shard
// computes append-only sub-queries, called parts. The second stage is an ordinary view over those parts. It receives the rows and watermarks
// of all parts as inserts into one table of partial results, and this file unpacks them. A delete from that table only frees its space,
// and is ignored here.

// Arrivals names the table of partial results, and the relations that a plan reads from it.
type Arrivals struct {
	Table delta.RelationID
	// Parts has one relation for each sub-query that the shards compute. The function Arrived makes these relations.
	Parts []*catalog.Relation
}

// Arrived returns the relation that has the rows that all shards have computed for one append-only sub-query (part). It is in no catalog, and
// its id is the part's id with arrivedBit set.
func Arrived(part *catalog.Relation) *catalog.Relation {
	return &catalog.Relation{ID: part.ID | arrivedBit, Name: "partial results", Kind: catalog.MaterializedView, Columns: part.Columns,
		AppendOnly: true, Interleaved: true, EventTimes: part.EventTimes}
}

// decodeArrived decodes the rows of one sub-query (part) from changes of the table of partial results. It also returns the watermarks, by
// column, that apply after those rows. The table's columns are the part's id, a key and the encoded row.
func decodeArrived(part *catalog.Relation, changes processors.Batch) (_ processors.Batch, watermarks map[int]int64, err error) {
	b := row.NewBuilder(nil, part.RowSchema())
	defer b.Release()
	const idField, keyField, rowField = 0, 1, 2
	value := func(column, i int) string {
		return row.PeekArrow(changes.Rows.Column(column), i, row.T(row.Bytea)).Str()
	}
	for i := 0; i < changes.Len() && err == nil; i++ {
		var one row.Row
		switch {
		// Deletes and the rows of other parts are skipped.
		case changes.Weight(i) <= 0 || row.PeekArrow(changes.Rows.Column(idField), i, row.T(row.Int8)).Int() != int64(part.ID&^arrivedBit):
		case value(keyField, i) == catalog.WatermarksKey:
			err = json.Unmarshal([]byte(value(rowField, i)), &watermarks)
		default:
			if one, _, err = row.DecodeRow([]byte(value(rowField, i)), nil, nil); err == nil {
				b.AppendRow(one)
			}
		}
	}
	return processors.Batch{Rows: b.NewRecord()}, watermarks, err
}

// unpack splits the changes of the table of partial results into two deltas for each of a.Parts: its new rows and its watermarks. The caller
// releases the deltas.
func (a *Arrivals) unpack(changes delta.Delta) (map[delta.RelationID]delta.Delta, error) {
	deltas := map[delta.RelationID]delta.Delta{}
	for _, part := range a.Parts {
		added, watermarks, err := decodeArrived(part, batchOf(changes))
		deltas[part.ID] = (delta.Delta{Relation: part.ID, Rows: added.Rows})
		if err != nil {
			return deltas, err
		}
		// Watermarks are passed on as runs, each of which is a row count followed by pairs of a column and its watermark. The first run has
		// the new rows, and does not move the watermarks. A second, empty run then advances them.
		before, after := row.Row{row.NewInt(int64(added.Len()))}, row.Row{row.NewInt(0)}
		for column, at := range watermarks {
			// op.Before precedes all times, so it moves no watermark.
			before = append(before, row.NewInt(int64(column)), row.NewInt(op.Before))
			after = append(after, row.NewInt(int64(column)), row.NewInt(at))
		}
		deltas[watermarksOf(part.ID)] = runsDelta(part.ID, []row.Row{before, after})
	}
	return deltas, nil
}

// withArrived makes a backfill read the shards' rows from the table of partial results. It records the watermarks in that table as the latest
// that each part has reported (eventStream.announced).
func (t *timedCircuit) withArrived(read circuit.Source) circuit.Source {
	if t.arrivals == nil {
		return read
	}
	return func(id delta.RelationID, columns []int, yield func(processors.Batch) error) error {
		part := t.arrivals.Parts[slices.IndexFunc(t.arrivals.Parts, func(r *catalog.Relation) bool { return r.ID == id })]
		return read(t.arrivals.Table, nil, func(stored processors.Batch) error {
			added, watermarks, err := decodeArrived(part, stored)
			defer added.Release()
			for _, s := range t.watermarks.streams {
				if at, ok := watermarks[s.column]; ok && s.id == id {
					s.announced = at
				}
			}
			if err != nil || added.Len() == 0 {
				return err
			}
			return yieldColumns(added, columns, yield)
		})
	}
}
