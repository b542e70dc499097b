package txn

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"io"
	"slices"

	"github.com/RaduBerinde/btreemap"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/rows"
)

// A transaction's rows are sorted by an index when a scan first asks for that, and each later scan adds the changes since. So a write costs
// nothing for it, and a scan costs what it reads.

// order is that of an index of a table, or of its primary key if index is nil.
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

// difference is rows.ChangedEntries. Each entry ends with the key: a deferred constraint lets rows share a unique value.
func (o order) difference(before, after row.Row, key []byte) (gone, come [][]byte) {
	switch {
	case o.index != nil:
	case after == nil:
		return [][]byte{key}, nil
	default:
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

// memoryOrder has the entries of the first n changes in memory, and the keys of their rows.
type memoryOrder struct {
	order
	tree  *btreemap.BTreeMap[[]byte, []byte]
	n     int
	bytes int64
}

// advance adds the changes that it lacks. With keep, entries that they replace stay for readers of earlier changes.
func (o *memoryOrder) advance(r *recent, changes []Change, keep bool) {
	for ; o.n < len(changes); o.n++ {
		if c := &changes[o.n]; c.Relation.ID == o.rel.ID {
			o.replace(r.before(changes, o.n), c.New, c.Key, keep)
		}
	}
}

// retreat takes back the changes from n on. keep is as in advance.
func (o *memoryOrder) retreat(r *recent, changes []Change, n int, keep bool) {
	for ; o.n > n; o.n-- {
		if c := &changes[o.n-1]; c.Relation.ID == o.rel.ID {
			o.replace(c.New, r.before(changes, o.n-1), c.Key, keep)
		}
	}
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

// before is the version in memory that change i replaces; nil: none.
func (r *recent) before(changes []Change, i int) row.Row {
	if r.previous[i] < 0 {
		return nil
	}
	return changes[r.previous[i]].New
}

// orderBytes is about how much memory the orders take.
func (r *recent) orderBytes() (n int64) {
	for _, o := range r.orders {
		n += o.bytes
	}
	return n
}

// diskOrder has the entries of all versions of rows in the file up to a place. They are in the ordered map, behind a prefix.
type diskOrder struct {
	prefix []byte
	end    place
}

// sorted brings an order up to the end of the file.
func (d *spilled) sorted(by order) (*diskOrder, error) {
	o := d.orders[by.id()]
	if o == nil {
		d.prefixes++ // no resource has the id 0 and a key
		o = &diskOrder{prefix: binary.BigEndian.AppendUint32(appendKey(nil, 0, ""), d.prefixes)}
		d.orders[by.id()] = o
	}
	var full []byte
	for s := d.scanner(o.end, d.file.Flushed()); ; {
		r, err := s.nextStored()
		if err == io.EOF {
			if err = d.entries.Commit(); err == nil {
				o.end = s.place()
			}
			return o, err
		}
		if err != nil {
			return nil, err
		}
		if r.id != by.rel.ID || r.new == nil {
			continue
		}
		entries := [][]byte{r.key}
		if by.index != nil {
			decoded, err := rows.Decode(by.rel, r.new)
			if err != nil {
				return nil, err
			}
			_, entries = by.difference(nil, decoded, r.key)
		}
		for _, entry := range entries {
			full = append(append(full[:0], o.prefix...), entry...)
			if err := d.entries.Put(full, r.key); err != nil {
				return nil, err
			}
		}
	}
}

// forgetOrders follows the rollback of definitions, whose ids may come again.
func (tx *Tx) forgetOrders() {
	tx.recent.orders = nil
	if tx.disk != nil {
		clear(tx.disk.orders)
	}
}

// Table is the part of a Frozen that concerns one keyed relation. It implements exec.OwnRows.
type Table struct {
	f   *Frozen
	rel *catalog.Relation
}

// Table returns the changes of a keyed relation.
func (f *Frozen) Table(rel *catalog.Relation) Table { return Table{f, rel} }

// Row is Frozen.Own.
func (t Table) Row(key []byte) (r row.Row, changed bool) { return t.f.Own(t.rel.ID, key) }

// Entries returns the first n entries in [lower, upper) of an index, or of the primary key if x is nil; with reverse the last n, in falling
// order. A nil upper is no bound. Among them may be entries of other versions of the rows than Row returns.
func (t Table) Entries(x *catalog.Index, lower, upper []byte, reverse bool, n int) ([]rows.Pair, error) {
	found := t.inMemory(order{t.rel, x}, lower, upper, reverse, n)
	if !t.f.Large(t.rel.ID) {
		return found, nil
	}
	d := t.f.tx.disk
	o, err := d.sorted(order{t.rel, x})
	if err != nil {
		return nil, err
	}
	if upper == nil {
		upper = row.After(nil)
	}
	most := len(found) + n
	err = d.entries.Range(slices.Concat(o.prefix, lower), slices.Concat(o.prefix, upper), reverse, func(entry, key []byte) bool {
		found = append(found, rows.Pair{Entry: bytes.Clone(entry[len(o.prefix):]), Key: bytes.Clone(key)})
		return len(found) < most
	})
	slices.SortFunc(found, func(a, b rows.Pair) int { return bytes.Compare(a.Entry, b.Entry) })
	if found = slices.CompactFunc(found, func(a, b rows.Pair) bool { return bytes.Equal(a.Entry, b.Entry) }); reverse {
		slices.Reverse(found)
	}
	return found[:min(n, len(found))], cmp.Or(err, t.f.tx.failure())
}

// Lookup calls fn with the key of each row that has a value, as rows.Entry encodes it, in an ordered index.
func (t Table) Lookup(x *catalog.Index, value []byte, fn func(key []byte) error) error {
	const chunk = 256
	for lower := value; ; {
		entries, err := t.Entries(x, lower, row.After(value), false, chunk)
		for i := 0; i < len(entries) && err == nil; i++ {
			if r, _ := t.Row(entries[i].Key); r != nil {
				if entry, _ := rows.Entry(t.rel, x, r); bytes.Equal(entry, value) {
					err = fn(entries[i].Key)
				}
			}
		}
		if err != nil || len(entries) < chunk {
			return err
		}
		lower = append(bytes.Clone(entries[chunk-1].Entry), 0)
	}
}

func (t Table) inMemory(by order, lower, upper []byte, reverse bool, n int) (found []rows.Pair) {
	r := t.f.recent
	i := slices.IndexFunc(r.orders, func(o *memoryOrder) bool { return o.id() == by.id() })
	if i < 0 {
		i, r.orders = len(r.orders), append(r.orders, &memoryOrder{order: by, tree: btreemap.New[[]byte, []byte](treeDegree, bytes.Compare)})
	}
	o := r.orders[i]
	o.advance(r, t.f.changes, len(t.f.tx.frozen) > 1)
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
