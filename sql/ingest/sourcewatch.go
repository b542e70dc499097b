package ingest

import (
	"context"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/internal/row/mapping"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/record"
	"github.com/miracledb/miracledb/views/catalog"
)

// Debezium has no event for a dropped column: the later rows lack its field. So do the rows from before a column was added, and a replay could
// not tell the two apart. Such events are therefore not rejected, and only the newest one is compared with the table.

// watchedRecords is how many records at the end of each partition are searched for a row.
const watchedRecords = 200

// SourceWatch finds the columns of one definition of a table that its source lacks. It is not for concurrent use.
type SourceWatch struct {
	Table *catalog.Relation
	// Lacking names a column for which the newest of Debezium's rows has no field, or is "".
	Lacking string
	// newest is the Position of that row, and searched has the offset up to which each partition is known.
	newest   log.Position
	searched map[int32]int64
}

// Update reads the records that have arrived since the last call. layouts are the table's.
func (w *SourceWatch) Update(ctx context.Context, l log.Log, layouts []catalog.Layout, compile func(*catalog.Relation) (*Codec, error)) error {
	if w.searched == nil {
		w.searched = map[int32]int64{}
	}
	topic, _ := l.TopicByID(w.Table.Topic)
	var codec *Codec
	for i := range topic.Partitions {
		p := log.Partition{Topic: topic.ID, Index: i}
		bounds, err := l.Bounds(p)
		if err != nil {
			return err
		}
		if bounds.Stable <= w.searched[i] {
			continue
		}
		if codec == nil {
			if codec, err = compile(w.Table); err != nil || codec.decoder == nil {
				return err
			}
		}
		if err := w.search(ctx, l, p, max(w.searched[i], bounds.Stable-watchedRecords), codec, layouts); err != nil {
			return err
		}
		w.searched[i] = bounds.Stable
	}
	return nil
}

func (w *SourceWatch) search(ctx context.Context, l log.Log, p log.Partition, from int64, c *Codec, layouts []catalog.Layout) error {
	reader, err := record.ReadCommittedFrom(l, p, from)
	if err != nil {
		return err
	}
	c.begin(Place{})
	for reader.Next(ctx) {
		unfilled, hasRow, err := c.findLastRow(reader)
		if err != nil {
			return err
		}
		if !hasRow {
			continue
		}
		at, err := reader.Position()
		isLocal := false
		if err == nil && c.Relation.Options[mapping.Envelope] == "debezium" { // SQL's records then look like flattened events.
			isLocal, err = record.IsFromSQL(ctx, l, at)
		}
		if err != nil {
			return err
		}
		if !isLocal && !at.Less(w.newest) {
			w.newest, w.Lacking = at, c.nameLacking(unfilled, layoutAt(layouts, at))
		}
	}
	return reader.Err()
}

// findLastRow returns the columns without a field in the last of Debezium's rows in a reader's batch.
func (c *Codec) findLastRow(reader *record.Reader) (unfilled []int, hasRow bool, _ error) {
	if err := c.it.Reset(reader.Batch()); err != nil {
		return nil, false, err
	}
	for c.it.Next() {
		r := c.it.Record()
		if !reader.Within(r.Offset) || r.Value == nil || hasHeader(r, retriedHeader) {
			continue
		}
		_, err := c.decoder.mapValue(&r, true)
		if columns, isRow := c.decoder.values.TakeUnfilled(); isRow && err == nil {
			unfilled, hasRow = columns, true
		}
	}
	return unfilled, hasRow, errors.Join(c.it.Err(), c.takeRegistryErr())
}

// layoutAt returns the definition that has read the records at a Position.
func layoutAt(layouts []catalog.Layout, at log.Position) *catalog.Relation {
	for _, l := range slices.Backward(layouts) {
		if l.From.Less(at) {
			return l.Relation
		}
	}
	return layouts[0].Relation
}

// nameLacking returns the first of some columns that the source should fill, and that an earlier definition had too.
func (c *Codec) nameLacking(unfilled []int, earlier *catalog.Relation) string {
	for _, i := range unfilled {
		column, former := &c.Relation.Columns[i], c.schema.Columns[i].Former
		isSame := func(e catalog.Column) bool { return e.Name == column.Name || slices.Contains(former, e.Name) }
		if !column.Hidden && column.Generated == "" && !isNow(column.Default) && slices.ContainsFunc(earlier.Columns, isSame) {
			return column.Name
		}
	}
	return ""
}
