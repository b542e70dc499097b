package apply

import (
	"context"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file lists the rows whose last record in their table's topic is outdated, until the topic has a new one (ingest.ReportRecord). A cascade
// has changed them, or an overtaken transaction has. The list is the index that has the table's id. An entry is a row's key, and its value is a
// row with only the key columns, which a tombstone needs.

// writeEffect writes a change that the action of a foreign key has caused.
func (a *Applier) writeEffect(f *effect) error {
	if err := a.writeRow(&f.RecordChange); err != nil || !ingest.TakesReports(f.Relation) {
		return err
	}
	if f.Row == nil {
		return a.addUnreported(f.Relation, f.old)
	}
	return a.addUnreported(f.Relation, f.Row)
}

// addOvertaken lists the rows for which the transactions that a producer commits with e are overtaken. applied counts the offsets that
// they have in each partition of a table.
func (a *Applier) addOvertaken(ctx context.Context, e *log.Entry, applied map[log.Partition]int64) error {
	for _, t := range e.Commits {
		table, _ := a.o.Catalog.Current().ByTopic(t.Partition.Topic)
		if own := applied[t.Partition]; own == 0 || own == t.Marker-t.First || !ingest.TakesReports(table) {
			continue
		}
		codec, err := a.codecOf(table)
		if err != nil { // It has rejected the records.
			continue
		}
		if err := codec.EachOvertaken(ctx, a.o.Log, t, e.Position, func(r row.Row) error { return a.addUnreported(table, r) }); err != nil {
			return err
		}
	}
	return nil
}

func (a *Applier) addUnreported(table *catalog.Relation, r row.Row) error {
	key := make(row.Row, len(r))
	for _, column := range table.Key {
		key[column] = r[column]
	}
	a.noteUnreported(table)
	return a.batch.SetIndex(table.ID, rows.Key(nil, table, key), rows.Encode(key))
}

// removeReported removes the rows from the list whose present version a record has reported.
func (a *Applier) removeReported(table *catalog.Relation, reports []ingest.Report) error {
	if len(reports) == 0 {
		return nil
	}
	if err := a.writeRuns(); err != nil {
		return err
	}
	for _, r := range reports {
		stored, _, err := a.batch.Get(table.ID, r.Key)
		if err != nil {
			return err
		}
		if !r.IsOf(stored) {
			a.noteUnreported(table)
		} else if err := a.batch.DeleteIndex(table.ID, r.Key); err != nil {
			return err
		}
	}
	return nil
}

func (a *Applier) noteUnreported(table *catalog.Relation) {
	if a.o.Cascaded != nil {
		a.o.Cascaded(table.ID)
	}
}
