package txn

import (
	"bytes"
	"io"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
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
	d := c.disk
	loaded := blockScanner{scanner{d: d}, d.loaded.of(table)}
	next, err := loaded.nextStored()
	// loadedBefore passes on the loaded rows below a key, and skips the one at it; nil: all that are left.
	loadedBefore := func(key []byte) error {
		for ; err == nil && (key == nil || bytes.Compare(next.key, key) <= 0); next, err = loaded.nextStored() {
			if bytes.Equal(next.key, key) {
				continue
			}
			if err := fn(next.key, next.new); err != nil {
				return err
			}
		}
		if err == io.EOF {
			return nil
		}
		return err
	}
	prefix := appendResource(nil, Resource{ID: table})
	failed := d.space.Each(prefix, func(key, value []byte) error {
		at := decodeEntry(value).last
		if err := loadedBefore(key[len(prefix):]); err != nil || at == nowhere {
			return err
		}
		r, err := d.storedAt(at)
		if err != nil {
			return err
		}
		return fn(r.key, r.new)
	})
	if failed != nil {
		return failed
	}
	return loadedBefore(nil)
}

// Appended calls fn with the rows appended to a stream, in their order.
func (c *Committed) Appended(stream delta.RelationID, fn func(encoded []byte) error) error {
	for s := c.disk.scan(0); ; {
		r, err := s.nextStored()
		if err == io.EOF {
			return nil
		}
		if err == nil && r.id == stream {
			err = fn(r.new)
		}
		if err != nil {
			return err
		}
	}
}
