package apply

import (
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/sql/ingest"
	"github.com/miracledb/miracledb/sql/txn"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

// SQL has its rows in decoded form when it commits, and attaches them to its append (log.Entry.Attachment), which saves the applier from
// decoding the records again. This file applies the three forms of attachment: a large transaction's write buffer (loadWriteBuffer), a list of
// row changes (applyAttachedRows), and a stream's columns from COPY (applyAttachedColumns). Attachments exist only in memory, so a replay and
// a follower decode the records instead. The main Applier and the Appliers of background jobs each skip the relations that another one writes
// (background.go).

// applyAttachedTables applies the changes of tables from the typed rows that SQL has attached to an append, and reports whether it could. It
// leaves out the rows of streams, because the attachment lacks their partitions and offsets. attached may be nil.
func (a *Applier) applyAttachedTables(e *log.Entry, attached *ingest.Decoded) (done bool, err error) {
	// The write buffer is not used in a replay (a.batch is nil). Nor is it used if the transaction has written rejected records, which are
	// stored only when its records are decoded.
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
		// The first case skips dropped relations, streams, and the tables that another Applier writes.
		switch rel, ok := snap.ByID(id); {
		case !ok, !rel.Keyed(), !a.owns(id):
		// A large append writes sorted files directly. It cannot if the write batch already has rows of the table, which come from the earlier
		// records of its topic.
		case a.size.isLargeAppend() && a.touched[id] == nil:
			err = a.loadSorted(tx, rel)
		default:
			err = tx.Each(id, func(key, encoded []byte) error {
				// The key and the row are copied, because they are slices of a block that also holds the old rows. gather would keep that
				// whole block in memory without counting it.
				return a.gather(&ingest.RecordChange{Relation: rel, Key: slices.Clone(key), Encoded: slices.Clone(encoded)})
			})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// loadSorted writes a transaction's rows of one table directly into sorted files of the heap. It decodes the rows only if the table has
// indexes.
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

// applyAttachedRows applies the decoded row changes that SQL has attached to its append. It handles consecutive changes of one table together,
// and skips streams and the tables that another Applier writes.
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
		// A COMMENT or a GRANT may have changed the table's definition since the transaction wrote these rows. The rows get the current
		// definition, because a tick must use one definition of each relation.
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

// applyAttachedColumns applies the rows of a stream that COPY has attached to its append as Arrow columns, and reports whether it has. It
// returns false if the rows are spread over several partitions, or if a comment, a privilege or an enum has changed the stream's definition
// meanwhile. The caller must then decode the records. d may be nil.
func (a *Applier) applyAttachedColumns(e *log.Entry, d *ingest.Decoded) (done bool, err error) {
	// a.background is nil in the Applier of a background job, which gathers no rows of streams.
	if d == nil || len(d.Columns) == 0 || len(e.Batches) != 1 || a.background == nil {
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
