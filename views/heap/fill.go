package heap

import (
	"bytes"
	"encoding/binary"

	"github.com/miracledb/miracledb/internal/delta"
)

// fillBytes is about how much Fill writes at once: far below the 4 GiB that a batch of Pebble holds.
const fillBytes = 4 << 20

// Fill gives a new index the entries of a relation's rows; entries makes those of one row. They are written in batches of
// their own, before b commits, so that an index may be of any size: nobody reads it until its definition holds. After a crash the next Fill
// of the index goes on where the last one was, for the relation has the same rows then. b must not have written to it.
func (b *Batch) Fill(index, rel delta.RelationID, entries func(key, row []byte) ([][]byte, error)) error {
	mark := binary.BigEndian.AppendUint32(bytes.Clone(metaFill), uint32(index))
	from, found, err := b.store.get(nil, mark)
	if err != nil {
		return err
	}
	if found {
		from = append(bytes.Clone(from), 0)
	}
	it := b.store.Scan(rel, from, nil, false)
	defer func() { _ = it.Close() }()
	out := b.store.db.NewBatch()
	defer func() { _ = out.Close() }()
	var full []byte
	for it.Next() {
		list, err := entries(it.Key(), it.Value())
		if err != nil {
			return err
		}
		for _, e := range list {
			full = appendKey(full[:0], spaceIndex, index, e)
			if err := out.Set(full, it.Key(), nil); err != nil {
				return wrap("fill", err)
			}
		}
		if out.Len() < fillBytes {
			continue
		}
		if err := out.Set(mark, it.Key(), nil); err != nil {
			return wrap("fill", err)
		}
		if err := b.store.apply(out); err != nil {
			return wrap("fill", err)
		}
		out.Reset()
	}
	if err := it.Err(); err != nil {
		return err
	}
	if err := b.store.apply(out); err != nil {
		return wrap("fill", err)
	}
	return b.fail(b.b.Delete(mark, nil))
}
