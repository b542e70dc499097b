package schemachange

import (
	"slices"

	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/write"
	"github.com/miracledb/miracledb/views/catalog"
)

// comparesNoEncrypted refuses a new version of a table or stream that begins to compare a column which holds an encrypted value.
func (d *definer) comparesNoEncrypted(r *catalog.Record) error {
	old, exists := d.s.snapshot().ByID(r.ID)
	if r.Relation == nil || !exists {
		return nil
	}
	next := *r.Relation
	next.Enums = d.s.snapshot().Enums()
	columns := bind.ComparedBytes(&next)
	if len(columns) == 0 {
		return nil
	}
	before := bind.ComparedBytes(old)
	columns = slices.DeleteFunc(columns, func(i int) bool { return i >= len(old.Columns) || slices.Contains(before, i) })
	if len(columns) == 0 {
		return nil
	}
	if err := d.freeze(old.ID); err != nil {
		return err
	}
	return d.s.eachRow(d.ctx, old, func(stored row.Row) error { return write.RefuseEncrypted(old, columns, stored) })
}
