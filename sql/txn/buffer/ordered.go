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
// B-tree for the records in memory, and a spill.Map for those on disk. An order is built when a scan first needs it, and each later scan adds
// the changes since. So writes cost nothing extra. An order may have entries of replaced versions, which the reader must filter out.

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

// difference returns the entries that a change removes and adds, as rows.ChangedEntries does. Every entry ends with the row's key, even in a
// unique index, because a deferred constraint lets rows share a value.
func (o order) difference(before, after row.Row, key []byte) (gone, come [][]byte) {
	if o.index == nil { // The only entry of a row is its key.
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
	// treeEntryBytes is about what an entry takes in a tree beside its bytes.
	treeEntryBytes = 80
)

// orders are the transaction's changes, sorted by each index that a scan has used. Each has a part for the records in memory, and one for
// those on disk.
type orders struct {
	inMemory []*memoryOrder
	onDisk   map[delta.RelationID]*diskOrder // by order.id
	entries  *spill.Map                      // of all diskOrders; nil until there is one
	prefixes uint32                          // how many diskOrders there have been
}

func (all *orders) bytes() (n int64) {
	for _, o := range all.inMemory {
		n += o.bytes
	}
	return n
}

// ForgetOrders discards the sorted copies of the changes that index scans use. It must follow a rollback of definitions, because their ids
// may be reused.
func (b *Buffer) ForgetOrders() {
	b.orders.inMemory = nil
	clear(b.orders.onDisk)
}

// version decodes a row for sorting. The order of the primary key needs none of its values.
func (o order) version(encoded []byte) (row.Row, error) {
	switch {
	case encoded == nil:
		return nil, nil
	case o.index == nil:
		return row.Row{}, nil
	}
	return rows.DecodeBorrowed(o.rel, encoded, nil)
}

// memoryOrder has the entries of the changes in memory up to an offset, and the keys of their rows.
type memoryOrder struct {
	order
	tree  *btreemap.BTreeMap[[]byte, []byte]
	end   int64
	bytes int64
}

// versions returns a row before and after a change. before is nil if the previous change lies below the offset from.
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

// move makes a B-tree reflect the changes up to the offset to, by adding later changes or undoing them. If keep is set, replaced entries
// stay for other snapshots.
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
	if to < o.end {
		slices.Reverse(changes)
	}
	for i := range changes {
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

// rollbackOrders undoes the changes from an offset on in the sorted copies that index scans use. It must run before their records are
// removed.
func (b *Buffer) rollbackOrders(to int64) error {
	for id, o := range b.orders.onDisk {
		if to < o.removed && b.restoreEntries(o, to) != nil {
			delete(b.orders.onDisk, id) // A rollback must work on a full disk. The next scan sorts again.
		}
		o.end, o.removed = min(o.end, to), min(o.removed, to)
	}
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

// memoryOrder returns a B-tree, sorted by an index, that has at least the changes in memory up to an offset.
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

// hasOtherSnapshots reports, during the scan of a Snapshot, whether another one is open. That one may need the entries of older versions.
func (b *Buffer) hasOtherSnapshots() bool { return len(b.snapshots) > 1 }

// diskOrder has the entries of the changes on disk up to the offset end. They are stored in orders.entries under prefix. A removed entry
// stays there with an empty value. Every change that has removed an entry begins below the offset removed.
type diskOrder struct {
	order
	prefix       []byte
	end, removed int64
}

// diskOrder returns all changes on disk, sorted by an index, for the snapshot that ends at an offset.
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

// addEntries adds the index entries of a change to o. With keep, replaced entries stay for the snapshots that lack the change.
func (b *Buffer) addEntries(o *diskOrder, r *Record, keep bool) error {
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

// restoreEntries puts back what the changes from an offset on have removed.
func (b *Buffer) restoreEntries(o *diskOrder, from int64) error {
	for r, err := range b.scan(from, o.removed) {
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

// Entries returns the first n entries in [lower, upper) of an index, or of the primary key if x is nil. With reverse it returns the last n,
// in descending order. A nil upper is no bound. The result may include entries of other versions of the rows than Row returns.
func (s *Snapshot) Entries(rel *catalog.Relation, x *catalog.Index, lower, upper []byte, reverse bool, n int) ([]rows.Pair, error) {
	if !s.Changed(rel.ID) {
		return nil, nil
	}
	recent, err := s.b.memoryOrder(order{rel, x}, s.end.offset)
	if err != nil {
		return nil, err
	}
	found := recent.entries(lower, upper, reverse, n)
	if !s.Large(rel.ID) {
		return found, nil
	}
	o, err := s.b.diskOrder(order{rel, x}, s.end.offset)
	if err != nil {
		return nil, err
	}
	if upper == nil {
		upper = row.After(nil)
	}
	most := len(found) + n
	err = s.b.orders.entries.Range(slices.Concat(o.prefix, lower), slices.Concat(o.prefix, upper), reverse, func(entry, key []byte) bool {
		if len(key) == 0 { // The entry has been removed.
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
