package apply

import (
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// SQL has its rows in typed form when it commits, and attaches them to its append (log.Entry.Attachment), which saves the applier from
// decoding the records again. This file applies the three forms of attachment: a large transaction's write buffer (loadWriteBuffer), a list of row
// changes (applyAttachedRows), and a stream's columns from COPY (applyAttachedColumns). Attachments exist only in memory, so a replay and a follower
// decode the records instead. An Applier skips the relations that it does not own, which are those that another Applier writes
// (background.go).

// applyAttachedTables applies the changes of tables from the typed rows that SQL has attached to an append, and reports whether it could. It
// leaves out the rows of streams, because the attachment lacks their partitions and offsets. attached may be nil.
func (a *Applier) applyAttachedTables(e *log.Entry, attached *ingest.Decoded) (done bool, err error) {
	if tx, ok := e.Attachment.(*txn.Committed); ok && a.batch != nil && !slices.Contains(tx.Relations(), ingest.Rejections.ID) {
		return true, a.loadWriteBuffer(tx)
	}
	if attached != nil && attached.FromSQL {
		return true, a.applyAttachedRows(attached.Changes)
	}
	return false, nil
}

// loadWriteBuffer applies the table changes of a large SQL transaction from the transaction's write buffer. A replay decodes its records instead.
func (a *Applier) loadWriteBuffer(tx *txn.Committed) (err error) {
	if err := a.writeRuns(); err != nil {
		return err
	}
	snap := a.o.Catalog.Current()
	for _, id := range tx.Relations() {
		switch rel, ok := snap.ByID(id); {
		case !ok, !rel.Keyed(), !a.owns(id):
		case a.size.isLargeAppend() && a.touched[id] == nil: // otherwise the batch already has rows from the topic's earlier records
			err = a.loadSorted(tx, rel)
		default:
			err = tx.Each(id, func(key, encoded []byte) error {
				// Both slices lie in a block with the old rows, which gather would keep in memory without counting them.
				return a.gather(&ingest.RecordChange{Relation: rel, Key: slices.Clone(key), Encoded: slices.Clone(encoded)})
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// loadSorted writes a table's rows straight into sorted files. They are decoded only for its indexes.
func (a *Applier) loadSorted(tx *txn.Committed, rel *catalog.Relation) error {
	a.touched[rel.ID] = rel
	indexes := indexesOf(rel)
	return a.batch.Load(rel.ID, func(l *heap.Loader) error {
		return tx.Each(rel.ID, func(key, encoded []byte) error {
			old, err := l.Put(key, encoded)
			if err != nil || len(indexes) == 0 {
				return err
			}
			return a.indexEdit(rel, indexes, &heap.Edit{Key: key, Row: encoded, Old: old}, l.SetIndex)
		})
	})
}

// applyAttachedRows applies the changes that SQL attached to its append, table by table as they come.
func (a *Applier) applyAttachedRows(cs []ingest.RecordChange) error {
	for len(cs) > 0 {
		n := 1
		for n < len(cs) && cs[n].Relation == cs[0].Relation {
			n++
		}
		if rel := cs[0].Relation; !rel.Keyed() || rel.Events != nil || !a.owns(rel.ID) {
			cs = cs[n:]
			continue
		}
		// A comment or a privilege may have changed since the rows were written. A tick has one definition of each relation.
		if now, ok := a.o.Catalog.Current().ByID(cs[0].Relation.ID); ok && cs[0].Relation.Version < now.Version {
			for i := range cs[:n] {
				cs[i].Relation = now
			}
		}
		if err := a.applyRowChanges(cs[:n], log.PartitionBatch{}); err != nil {
			return err
		}
		cs = cs[n:]
	}
	return nil
}

// applyAttachedColumns applies the rows of a stream that COPY has attached as columns. It leaves them to be decoded if they are spread over
// partitions, or if a comment, a privilege or an enum has changed meanwhile. d may be nil.
func (a *Applier) applyAttachedColumns(e *log.Entry, d *ingest.Decoded) (done bool, err error) {
	if d == nil || len(d.Columns) == 0 || len(e.Batches) != 1 || a.background == nil { // The background takes no rows of streams.
		return false, nil
	}
	if now, _ := a.o.Catalog.Current().ByID(d.Stream.ID); now != d.Stream {
		return false, nil
	}
	blocks, err := ingest.WithPlaces(d.Stream, d.Columns, e.Batches[0].Batch, a.placeOfBatch(e.Batches[0]))
	for i := 0; i < len(blocks) && err == nil; i++ {
		a.changesOf(d.Stream).AddPiece(blocks[i])
	}
	return true, err
}
