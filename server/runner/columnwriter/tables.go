package columnwriter

import (
	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// A tick has the changes of tables as edits (heap.Edit), whose rows are encoded. This file converts edits for their two consumers. The views
// get decoded deltas. The column store gets the encoded rows, and a function with which it decodes them later.

// tableDecoder turns the edits of one version of a table into Arrow records.
type tableDecoder struct {
	// changes builds the deltas that are passed on to the views.
	changes *tick.Changes
	// empty is a record without rows, which gives the column store the table's schema. The store calls decode when it needs the encoded rows
	// as columns.
	empty  arrow.Record
	decode columnar.Decoder
}

func (c *Writer) decoderOf(rel *catalog.Relation) *tableDecoder {
	if d := c.decoders[rel.ID]; d != nil && d.changes.Rel == rel {
		return d
	}
	b := row.NewBuilder(nil, rel.RowSchema())
	d := &tableDecoder{changes: tick.NewChanges(rel), empty: b.NewRecord(), decode: func(encoded [][]byte) (_ arrow.Record, err error) {
		var r row.Row
		b.Reserve(len(encoded))
		for _, one := range encoded {
			if r, err = rows.DecodeBorrowed(rel, one, r); err != nil {
				return nil, err
			}
			b.AppendRow(r)
		}
		return b.NewRecord(), nil
	}}
	c.decoders[rel.ID] = d
	return d
}

// decodeEdits decodes the row changes in t.Edits, and adds them to t.Deltas. It skips the tables that no view reads.
func (c *Writer) decodeEdits(t *tick.Tick) error {
	for id, edits := range t.Edits {
		rel, ok := t.Catalog.ByID(id)
		if !ok || !c.readers.IsRead(id) {
			continue
		}
		if err := addEdits(t, c.decoderOf(rel).changes, edits); err != nil {
			return err
		}
	}
	return nil
}

// addEdits decodes the edits of a table with c, and adds them to t.Deltas.
func addEdits(t *tick.Tick, c *tick.Changes, edits []heap.Edit) error {
	for i := range edits {
		if err := c.AddEdit(&edits[i]); err != nil {
			return err
		}
	}
	t.Deltas[c.Rel.ID] = c.Delta(t.From, t.To)
	return nil
}

// columnEdits converts row changes of a table into a change for the column store. The parameter exact says that the store has exactly the rows
// from before these changes, so that it need not search for an existing row when a key is inserted.
func (c *Writer) columnEdits(rel *catalog.Relation, edits []heap.Edit, exact bool) columnar.RelationChange {
	d := c.decoderOf(rel)
	// With Edits, the store requires Rows and Keys to be empty but not nil. Rows then only gives the schema.
	return columnar.RelationChange{Relation: rel.ID, Rows: d.empty, Keys: [][]byte{}, Decode: d.decode, Edits: func(yield func(columnar.Edit) bool) {
		for i := range edits {
			if e := &edits[i]; !yield(columnar.Edit{Key: e.Key, Row: e.Row, New: exact && e.Old == nil}) {
				return
			}
		}
	}}
}
