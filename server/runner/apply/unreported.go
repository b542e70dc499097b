package apply

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// This file lists the rows that a cascade has changed, until their table's topic has a record of them (ingest.CascadeRecord). The list is the
// index that has the table's id. An entry is a row's key, and its value is a row with only the key columns, which a tombstone needs.

// writeEffect writes a change that the action of a foreign key has caused.
func (a *Applier) writeEffect(f *effect) error {
	if err := a.writeRow(&f.RecordChange); err != nil || !ingest.ReportsCascades(f.Relation) {
		return err
	}
	version := f.Row
	if version == nil {
		version = f.old
	}
	key := make(row.Row, len(version))
	for _, column := range f.Relation.Key {
		key[column] = version[column]
	}
	a.noteUnreported(f.Relation)
	return a.batch.SetIndex(f.Relation.ID, f.Key, rows.Encode(key))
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
