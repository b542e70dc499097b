package apply

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// load applies a large transaction of SQL from its own file. A replay decodes its records instead.
func (a *Applier) load(tx *txn.Committed) (err error) {
	if err := a.writeRuns(); err != nil {
		return err
	}
	snap := a.o.Catalog.Current()
	for _, id := range tx.Relations() {
		switch rel, ok := snap.ByID(id); {
		case !ok, a.large && !rel.Keyed(): // the view maintainer reads a stream's many rows from the log
		case !rel.Keyed():
			err = a.loadStream(tx, rel)
		case a.large && a.touched[id] == nil: // else the batch has rows already, from the past of the table's topic
			err = a.loadSorted(tx, rel)
		default:
			err = tx.Sorted(id, func(key, encoded []byte) error {
				return a.gather(&ingest.RecordChange{Relation: rel, Key: key, Encoded: encoded})
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (a *Applier) loadStream(tx *txn.Committed, rel *catalog.Relation) error {
	var r row.Row
	c := a.changes(rel)
	return tx.Appended(rel.ID, func(encoded []byte) (err error) {
		if r, err = rows.DecodeBorrowed(rel, encoded, r); err == nil {
			c.Add(r, 1)
		}
		return err
	})
}

// loadSorted writes a table's rows straight into sorted files. They are decoded only for its indexes.
func (a *Applier) loadSorted(tx *txn.Committed, rel *catalog.Relation) error {
	a.touched[rel.ID] = rel
	indexes := indexesOf(rel)
	return a.batch.Load(rel.ID, func(l *heap.Loader) error {
		return tx.Sorted(rel.ID, func(key, encoded []byte) error {
			old, err := l.Put(key, encoded)
			if err != nil || len(indexes) == 0 {
				return err
			}
			return a.indexEdit(rel, indexes, &heap.Edit{Key: key, Row: encoded, Old: old}, l.SetIndex)
		})
	})
}

// attachedRows applies the changes that SQL attached to its append, table by table as they come.
func (a *Applier) attachedRows(cs []ingest.RecordChange) error {
	for len(cs) > 0 {
		n := 1
		for n < len(cs) && cs[n].Relation == cs[0].Relation {
			n++
		}
		// A comment or a privilege may have changed since the rows were written. A tick has one definition of each relation.
		if now, ok := a.o.Catalog.Current().ByID(cs[0].Relation.ID); ok && cs[0].Relation.Version < now.Version {
			for i := range cs[:n] {
				cs[i].Relation = now
			}
		}
		if err := a.rows(cs[:n], log.PartitionBatch{}); err != nil {
			return err
		}
		cs = cs[n:]
	}
	return nil
}

// attachedColumns applies the rows of a stream that COPY has attached as columns.
func (a *Applier) attachedColumns(d *ingest.Decoded) {
	for _, rec := range d.Columns {
		switch now, ok := a.o.Catalog.Current().ByID(d.Stream.ID); {
		case !ok:
		case now == d.Stream:
			rec.Retain() // the sequencer may still read it
			a.changes(now).AddPiece(rec)
		default: // a comment, a privilege or an enum has changed meanwhile, and the tick's rows must have one schema
			c := a.changes(now)
			for i := range int(rec.NumRows()) {
				c.Rows.AppendFrom(rec, i)
			}
		}
	}
}
