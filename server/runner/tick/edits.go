package tick

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// An edit (heap.Edit) is the change of one row of a table: its key, and the encoded row before and after. This file decodes edits into the
// weighted rows that views read, and estimates their memory.

// EditDecoder decodes the rows of edits into memory that it reuses.
type EditDecoder struct{ old, now row.Row }

// Decode returns the row before and after an edit. before is nil for an insert, and now is nil for a delete. The rows share memory with the
// edit, and are valid until the next call.
func (d *EditDecoder) Decode(rel *catalog.Relation, e *heap.Edit) (before, now row.Row, err error) {
	if e.Old != nil {
		d.old, err = rows.DecodeBorrowed(rel, e.Old, d.old)
		before = d.old
	}
	if e.Row != nil && err == nil {
		d.now, err = rows.DecodeBorrowed(rel, e.Row, d.now)
		now = d.now
	}
	return before, now, err
}

// AddEdit adds an edit as the deletion of its old row and the insertion of its new row.
func (c *Changes) AddEdit(e *heap.Edit) error {
	before, now, err := c.decoder.Decode(c.Rel, e)
	if before != nil {
		c.Add(before, -1)
	}
	if now != nil {
		c.Add(now, 1)
	}
	return err
}

// editOverhead is the size of a heap.Edit.
const editOverhead = 80

// EditBytes estimates how many bytes of memory the edits take.
func EditBytes(edits ...heap.Edit) (n int64) {
	for i := range edits {
		n += int64(editOverhead + len(edits[i].Key) + len(edits[i].Row) + len(edits[i].Old))
	}
	return n
}

// PaddingBytes estimates by how many bytes a stored row may grow when it is decoded. A row that was stored before a column was added lacks
// that column, and decoding fills in the column's default.
func PaddingBytes(rel *catalog.Relation) (n int) {
	for i := range rel.Columns {
		if before := rel.Columns[i].Before; before != nil {
			n += len(*before)
		}
	}
	return n
}
