package buffer

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/RaduBerinde/btreemap"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/internal/spill"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// An index scan must see the transaction's own rows in index order. This file keeps such an order for each index that a scan has used: a
// B-tree for the records in memory (memoryOrder), and a spill.Map for those on disk (diskOrder). Snapshot.Entries merges the two.
//
// An order is built when a scan first needs it, and each later scan adds the changes made since, so writes cost nothing extra. An order may
// have entries of other row versions than a Snapshot sees, which the caller of Entries must filter out.

// order identifies a sort order: that of an index of a table, or of its primary key if index is nil.
type order struct {
	rel   *catalog.Relation
	index *catalog.Index
}

func (o order) id() delta.RelationID {
	if o.index == nil {
		return o.rel.ID
	}
	return o.index.ID
}

// difference returns the index entries that a change of a row removes and adds, as rows.ChangedEntries does. Every entry ends with the row's key,
// even in a unique index, because a deferred constraint lets rows share a value until it is checked.
func (o order) difference(before, after row.Row, key []byte) (gone, come [][]byte) {
	if o.index == nil { // In the order of the primary key, the only entry of a row is its key.
		if after == nil {
			return [][]byte{key}, nil
		}
		return nil, [][]byte{key}
	}
	gone, come = rows.ChangedEntries(o.rel, o.index, before, after, key)
	if o.index.Unique {
		for _, list := range [][][]byte{gone, come} {
			for i := range list {
				list[i] = append(list[i], key...)
			}
		}
	}
	return gone, come
}

const (
	treeDegree = 16
	// treeEntryBytes is the approximate memory overhead of one entry in a B-tree.
	treeEntryBytes = 80
)

// orders are the transaction's changes, sorted by each index that a scan has used. Each index has a memoryOrder for the records in memory, and a
// diskOrder for the records on disk.
type orders struct {
	inMemory []*memoryOrder
	onDisk   map[delta.RelationID]*diskOrder // keyed by the id of the index, or of the table for its primary key
	entries  *spill.Map                      // the entries of all diskOrders; nil until there is one
	prefixes uint32                          // the last key prefix that was given to a diskOrder
}

func (all *orders) bytes() (n int64) {
	for _, o := range all.inMemory {
		n += o.bytes
	}
	return n
}

// ForgetOrders discards the sorted copies of the changes that index scans use. It must be called after DDL has been rolled back, because the
// copies are found by the ids of indexes and tables, and later DDL may reuse those ids.
func (b *Buffer) ForgetOrders() {
	b.orders.inMemory = nil
	clear(b.orders.onDisk)
}

// version decodes a row so that its index entries can be computed. The order of the primary key needs no column values, so it gets an empty row
// that only says that the row exists.
func (o order) version(encoded []byte) (row.Row, error) {
	switch {
	case encoded == nil:
		return nil, nil
	case o.index == nil:
		return row.Row{}, nil
	}
	return rows.DecodeBorrowed(o.rel, encoded, nil)
}

// memoryOrder is a B-tree that maps index entries to the keys of their rows. It covers the changes that are in memory, up to the offset end.
type memoryOrder struct {
	order
	tree  *btreemap.BTreeMap[[]byte, []byte]
	end   int64
	bytes int64
}

// versions returns a row as the transaction's previous change of it has left it, and as the change r leaves it. The first result is nil if there
// is no previous change at or after the offset from.
func (b *Buffer) versions(o order, r *Record, from int64) (before, after row.Row, err error) {
	var previous Record
	if r.previous >= from {
		if previous, err = b.recordAt(r.previous); err != nil {
			return nil, nil, err
		}
	}
	if before, err = o.version(previous.New); err != nil {
		return nil, nil, err
	}
	after, err = o.version(r.New)
	return before, after, err
}

// move updates the B-tree of o so that it covers the changes up to the given offset. It adds later changes, or undoes those beyond the offset. If
// keep is set, the entries of replaced row versions are not removed, because an open Snapshot may need them.
func (b *Buffer) move(o *memoryOrder, to int64, keep bool) error {
	var changes []Record
	for r, err := range b.scan(min(o.end, to), max(o.end, to)) {
		if err != nil {
			return err
		}
		if r.changes(o.rel.ID) {
			changes = append(changes, r)
		}
	}
	// To undo changes, the loop below takes them newest first, and swaps the row versions before and after each.
	if to < o.end {
		slices.Reverse(changes)
	}
	for i := range changes {
		// The B-tree has no entries for records on disk, so a previous version on disk counts as none.
		before, after, err := b.versions(o.order, &changes[i], b.records.Spilled())
		if err != nil {
			return err
		}
		if to < o.end {
			before, after = after, before
		}
		o.replace(before, after, changes[i].Key, keep)
	}
	o.end = to
	return nil
}

func (o *memoryOrder) replace(before, after row.Row, key []byte, keep bool) {
	gone, come := o.difference(before, after, key)
	for i := 0; i < len(gone) && !keep; i++ {
		if _, _, had := o.tree.Delete(gone[i]); had {
			o.bytes -= int64(len(gone[i]) + treeEntryBytes)
		}
	}
	for _, entry := range come {
		if _, _, had := o.tree.ReplaceOrInsert(entry, key); !had {
			o.bytes += int64(len(entry) + treeEntryBytes)
		}
	}
}

// rollbackOrders undoes the changes at and after an offset in the sorted copies that index scans use. It reads the records of those changes, so
// it must run before they are removed.
func (b *Buffer) rollbackOrders(to int64) error {
	for id, o := range b.orders.onDisk {
		if to < o.removed && b.restoreEntries(o, to) != nil {
			// A rollback must work on a full disk, so an order that cannot be repaired is dropped. The next scan builds it again.
			delete(b.orders.onDisk, id)
		}
		o.end, o.removed = min(o.end, to), min(o.removed, to)
	}
	// A rollback into the records on disk removes all records in memory, so the B-trees are dropped.
	if to < b.records.Spilled() {
		b.orders.inMemory = nil
	}
	for _, o := range b.orders.inMemory {
		if err := b.move(o, min(o.end, to), len(b.snapshots) > 0); err != nil {
			return err
		}
	}
	return nil
}

// memoryOrder returns the B-tree for an index, which it creates if necessary. It first adds the changes in memory up to the offset end. The tree
// may have later changes too.
func (b *Buffer) memoryOrder(by order, end int64) (*memoryOrder, error) {
	all := &b.orders
	i := slices.IndexFunc(all.inMemory, func(o *memoryOrder) bool { return o.id() == by.id() })
	if i < 0 {
		i = len(all.inMemory)
		start := max(b.records.Spilled(), b.first(by.rel.ID).offset)
		all.inMemory = append(all.inMemory, &memoryOrder{order: by, end: start, tree: btreemap.New[[]byte, []byte](treeDegree, bytes.Compare)})
	}
	o := all.inMemory[i]
	return o, b.move(o, max(o.end, end), b.hasOtherSnapshots())
}

// hasOtherSnapshots reports whether a Snapshot is open besides the one that is being scanned. Such a Snapshot may still need the index entries of
// older row versions.
func (b *Buffer) hasOtherSnapshots() bool { return len(b.snapshots) > 1 }

// diskOrder has the index entries of the changes on disk, up to the offset end. They are stored in the shared map orders.entries, with prefix
// before each key. An entry is removed by giving it an empty value. All changes that have removed an entry lie before the offset in the field
// removed, so a rollback to a later offset has no entries to restore.
type diskOrder struct {
	order
	prefix       []byte
	end, removed int64
}

// diskOrder returns the on-disk order for an index, after adding all changes on disk that it lacks. end is the end offset of the Snapshot that
// is being scanned. A change beyond end removes no entries, because that Snapshot still needs them.
func (b *Buffer) diskOrder(by order, end int64) (_ *diskOrder, err error) {
	all := &b.orders
	if all.entries == nil {
		if all.entries, err = b.space.NewMap(); err != nil {
			return nil, err
		}
		all.onDisk = map[delta.RelationID]*diskOrder{}
	}
	o := all.onDisk[by.id()]
	if o == nil {
		all.prefixes++
		o = &diskOrder{order: by, prefix: binary.BigEndian.AppendUint32(nil, all.prefixes), end: b.first(by.rel.ID).offset}
		all.onDisk[by.id()] = o
	}
	// DDL may have replaced the definition of the table or the index since the last scan.
	o.order = by
	for r, err := range b.scan(o.end, b.records.Spilled()) {
		if err == nil && r.changes(by.rel.ID) {
			err = b.addEntries(o, &r, b.hasOtherSnapshots() || r.offset >= end)
		}
		if err != nil {
			return nil, err
		}
	}
	o.end = b.records.Spilled()
	return o, all.entries.Commit()
}

// addEntries adds the index entries of a change to o, and removes those of the row version that it replaces. If keep is set, it removes nothing,
// because a Snapshot from before the change may need those entries.
func (b *Buffer) addEntries(o *diskOrder, r *Record, keep bool) error {
	// versions ignores a previous change before the offset from. With keep it thus finds no previous version, and no entry is removed.
	from := b.first(o.rel.ID).offset
	if keep {
		from = r.offset
	}
	before, after, err := b.versions(o.order, r, from)
	if err != nil {
		return err
	}
	gone, come := o.difference(before, after, r.Key)
	if len(gone) > 0 && before != nil {
		o.removed = max(o.removed, r.offset+1)
		if err := b.putEntries(o, gone, nil); err != nil {
			return err
		}
	}
	return b.putEntries(o, come, r.Key)
}

// restoreEntries puts back the index entries that were removed by the changes at and after the offset from, which are being rolled back.
func (b *Buffer) restoreEntries(o *diskOrder, from int64) error {
	for r, err := range b.scan(from, o.removed) {
		// The version to restore is a row's last change before from, to which only the row's first undone change points.
		if err == nil && r.changes(o.rel.ID) && r.previous != nowhere && r.previous < from {
			var previous Record
			if previous, err = b.recordAt(r.previous); err == nil {
				err = b.addEntries(o, &previous, true)
			}
		}
		if err != nil {
			return err
		}
	}
	return b.orders.entries.Commit()
}

func (b *Buffer) putEntries(o *diskOrder, entries [][]byte, key []byte) (err error) {
	for i := 0; i < len(entries) && err == nil; i++ {
		err = b.orders.entries.Put(slices.Concat(o.prefix, entries[i]), key)
	}
	return err
}

// Entries returns the first n index entries in [lower, upper) of the rows that the transaction has changed. x is the index, or nil for the primary
// key. With reverse it returns the last n, in descending order. A nil upper means no bound. The result may include entries of row versions that
// the Snapshot does not see, so the caller must check each against Snapshot.Row.
func (s *Snapshot) Entries(rel *catalog.Relation, x *catalog.Index, lower, upper []byte, reverse bool, n int) ([]rows.Pair, error) {
	if !s.Changed(rel.ID) {
		return nil, nil
	}
	recent, err := s.b.memoryOrder(order{rel, x}, s.end.offset)
	if err != nil {
		return nil, err
	}
	found := recent.entries(lower, upper, reverse, n)
	// Large reports whether the relation has changes on disk too.
	if !s.Large(rel.ID) {
		return found, nil
	}
	o, err := s.b.diskOrder(order{rel, x}, s.end.offset)
	if err != nil {
		return nil, err
	}
	if upper == nil {
		// This bound is above all keys, and keeps the range within the order's prefix.
		upper = row.After(nil)
	}
	// Up to n entries from disk join those from memory. The first n of the merged list, without duplicates, are the result.
	most := len(found) + n
	err = s.b.orders.entries.Range(slices.Concat(o.prefix, lower), slices.Concat(o.prefix, upper), reverse, func(entry, key []byte) bool {
		if len(key) == 0 { // An empty value marks an entry that has been removed.
			return true
		}
		found = append(found, rows.Pair{Entry: bytes.Clone(entry[len(o.prefix):]), Key: bytes.Clone(key)})
		return len(found) < most
	})
	slices.SortFunc(found, func(a, b rows.Pair) int { return bytes.Compare(a.Entry, b.Entry) })
	found = slices.CompactFunc(found, func(a, b rows.Pair) bool { return bytes.Equal(a.Entry, b.Entry) })
	if reverse {
		slices.Reverse(found)
	}
	return found[:min(n, len(found))], err
}

func (o *memoryOrder) entries(lower, upper []byte, reverse bool, n int) (found []rows.Pair) {
	from, to := btreemap.GE(lower), btreemap.Max[[]byte]()
	if upper != nil {
		to = btreemap.LT(upper)
	}
	take := func(entry, key []byte) bool {
		found = append(found, rows.Pair{Entry: entry, Key: key})
		return len(found) < n
	}
	if reverse {
		o.tree.DescendFunc(to, from, take)
	} else {
		o.tree.AscendFunc(from, to, take)
	}
	return found
}
