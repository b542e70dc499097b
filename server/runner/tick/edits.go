package tick

import (
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/rows"
)

// EditDecoder decodes the rows of edits into memory that it reuses.
type EditDecoder struct{ old, now row.Row }

// Decode returns a key's row before and after an edit, or nil where it has none. The rows refer to the edit, and are valid until the next
// call.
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

// EditBytes estimates the memory of edits.
func EditBytes(edits ...heap.Edit) (n int64) {
	for i := range edits {
		n += int64(editOverhead + len(edits[i].Key) + len(edits[i].Row) + len(edits[i].Old))
	}
	return n
}

// PaddingBytes estimates by how much a stored row may grow when it is decoded, because it lacks the defaults of columns that were added later.
func PaddingBytes(rel *catalog.Relation) (n int) {
	for i := range rel.Columns {
		if before := rel.Columns[i].Before; before != nil {
			n += len(*before)
		}
	}
	return n
}
