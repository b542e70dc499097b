package maintain

import (
	"slices"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// tableDecoder turns the edits of one version of a table into Arrow records.
type tableDecoder struct {
	// changes builds the deltas for circuits.
	changes *tick.Changes
	// empty and decode are for the column store, which decodes rows when it needs them.
	empty  arrow.Record
	decode columnar.Decoder
}

func (mt *maintainer) decoderOf(rel *catalog.Relation) *tableDecoder {
	if d := mt.decoders[rel.ID]; d != nil && d.changes.Rel == rel {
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
	if mt.decoders == nil {
		mt.decoders = map[delta.RelationID]*tableDecoder{}
	}
	mt.decoders[rel.ID] = d
	return d
}

// decodeEdits adds to t.Deltas the edits of each table that a circuit may read in this tick.
func (mt *maintainer) decodeEdits(t *tick.Tick) error {
	for _, d := range t.Changed {
		if d.Before != nil {
			delete(mt.decoders, d.Before.ID)
		}
	}
	for id, edits := range t.Edits {
		rel, ok := t.Catalog.ByID(id)
		if !ok || len(t.Changed) == 0 && !mt.isRead(id) {
			continue
		}
		if err := addEdits(t, mt.decoderOf(rel).changes, edits); err != nil {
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

// isRead reports whether a relation is an input of a view or of a backfill.
func (mt *maintainer) isRead(id delta.RelationID) bool {
	return slices.ContainsFunc(mt.views, func(v *view) bool { return slices.Contains(v.inputs, id) }) ||
		slices.ContainsFunc(mt.backfills, func(b *backfill) bool { return slices.Contains(b.view.inputs, id) })
}

// columnEdits returns the change of a table's columns. exact says that the columns have just the rows from before the edits.
func (mt *maintainer) columnEdits(rel *catalog.Relation, edits []heap.Edit, exact bool) columnar.RelationChange {
	d := mt.decoderOf(rel)
	return columnar.RelationChange{Relation: rel.ID, Rows: d.empty, Keys: [][]byte{}, Decode: d.decode, Edits: func(yield func(columnar.Edit) bool) {
		for i := range edits {
			if e := &edits[i]; !yield(columnar.Edit{Key: e.Key, Row: e.Row, New: exact && e.Old == nil}) {
				return
			}
		}
	}}
}
