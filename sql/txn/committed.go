package txn

import (
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/spill"
)

// Committed is the attachment of a large transaction's append: its rows as its own file has them, so that the applier need not decode the
// log. It can be read until the append is applied.
type Committed struct{ disk *spilled }

// Relations lists the changed tables and streams.
func (c *Committed) Relations() (ids []delta.RelationID) {
	for _, r := range c.disk.relations {
		if !c.disk.dropped[r.ID] {
			ids = append(ids, r.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// Sorted calls fn with the last version of each changed row of a table, in key order; encoded is nil for a deleted row. A row may lack the
// columns that the transaction added after it. The bytes are fn's to keep.
func (c *Committed) Sorted(table delta.RelationID, fn func(key, encoded []byte) error) error {
	const fromMap, fromBlocks = 0, 1
	d, prefix := c.disk, appendKey(nil, table, "")
	blocks := blockScanner{d.scanner(place{}, 0), d.loaded.of(table)}
	entries, done := d.entries.Cursor(prefix)
	defer done()
	cursors := []spill.Cursor{fromMap: entries, fromBlocks: blocks.nextRow, d.loaded.sorter.Sorted(prefix)}
	return spill.Merge(cursors, func(source int, key, value []byte) error {
		if source == fromBlocks {
			return fn(key, value)
		}
		e := decodeEntry(value)
		if e.last == nowhere {
			return nil
		}
		if source != fromMap && len(e.key) > 0 {
			return fn(key, e.key)
		}
		r, err := d.storedAt(e.last)
		if err != nil {
			return err
		}
		return fn(r.key, r.new)
	})
}
