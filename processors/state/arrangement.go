package state

import (
	"encoding/binary"
)

// RowPrefix is the length of the prefix of each row in an Arrangement. The prefix is the id of the row's key.
const RowPrefix = 4

// Arrangement stores one side of a join: a multimap from key to weighted rows. Equal rows of a key are one entry, and the entries of a key
// form a doubly linked list, its chain. Each entry has a degree, which the join sets to the total weight of the other side's rows that it
// matches.
//
// The zero Arrangement is empty and ready. Entries whose weight becomes zero stay until Sweep.
type Arrangement struct {
	keys    Table
	heads   []uint32 // by key id: link of the first entry
	rows    Table    // key id and row bytes → entry
	weights []int64  // by entry
	degrees []int64
	// next and prev link the entries of a key. A link is an entry's id plus linkOffset, or chainEnd. next is 0 for an entry that is in no
	// chain.
	next, prev        []uint32
	zeroWeightEntries []uint32 // entries that had weight zero since the last Sweep

	keyIDs []uint32

	cold    Cold  // the entries that were evicted to disk
	fetched Table // the keys that were read back from disk; cold has no entry of them, unless they are in largeKeys
	// largeKeys has the keys with too many evicted entries to read at once (see Probe).
	largeKeys map[string]bool
}

const (
	chainEnd   = 1
	linkOffset = 2
)

// Lookup sets ids[i] to the id of key i, or to None if the key has no row. It is for an Arrangement that has evicted nothing: see Probe.
func (a *Arrangement) Lookup(keys *Rows, ids []uint32) { a.keys.Lookup(keys, ids) }

// Update adds weights[i], or 1 if weights is nil, to the entry for key i and row i, and sets entries[i] to that entry's id. It fills in the
// prefix of each row.
func (a *Arrangement) Update(keys, rows *Rows, weights []int64, entries []uint32) {
	n := keys.Len()
	a.keyIDs = grow(a.keyIDs, n)
	a.keys.Upsert(keys, a.keyIDs)
	a.heads = Extend(a.heads, a.keys.IDs())
	for i, id := range a.keyIDs {
		binary.LittleEndian.PutUint32(rows.Data[rows.Offsets[i]:], id)
	}
	rows.Hash()
	a.rows.Upsert(rows, entries)
	a.extendEntries()
	for i, e := range entries[:n] {
		if a.next[e] == 0 {
			a.link(a.keyIDs[i], e)
		}
		w := int64(1)
		if weights != nil {
			w = weights[i]
		}
		if a.weights[e] += w; a.weights[e] == 0 {
			a.zeroWeightEntries = append(a.zeroWeightEntries, e)
		}
	}
}

// extendEntries makes room for the entries that were added to the table.
func (a *Arrangement) extendEntries() {
	m := a.rows.IDs()
	a.weights, a.degrees = Extend(a.weights, m), Extend(a.degrees, m)
	a.next, a.prev = Extend(a.next, m), Extend(a.prev, m)
}

func (a *Arrangement) link(key, e uint32) {
	head := a.heads[key]
	if head == 0 {
		head = chainEnd
	}
	a.next[e], a.prev[e] = head, chainEnd
	if head != chainEnd {
		a.prev[head-linkOffset] = e + linkOffset
	}
	a.heads[key] = e + linkOffset
}

// First returns the first entry of a key id, or None if the key has no entry.
func (a *Arrangement) First(key uint32) uint32 { return entryOfLink(a.heads[key]) }

// Next returns the next entry with the same key as e, or None.
func (a *Arrangement) Next(e uint32) uint32 { return entryOfLink(a.next[e]) }

func entryOfLink(l uint32) uint32 {
	if l < linkOffset {
		return None
	}
	return l - linkOffset
}

// Row returns the id of entry e's key, followed by its row. The bytes are valid until the next Update.
func (a *Arrangement) Row(e uint32) []byte { return a.rows.Key(e) }

// Drop gives entry e the weight zero, so that Sweep removes it.
func (a *Arrangement) Drop(e uint32) {
	a.weights[e], a.zeroWeightEntries = 0, append(a.zeroWeightEntries, e)
}

// Weight is the weight of entry e.
func (a *Arrangement) Weight(e uint32) int64 { return a.weights[e] }

// Degree returns the total weight of the rows on the join's other side that entry e matches.
func (a *Arrangement) Degree(e uint32) int64 { return a.degrees[e] }

// SetDegree sets the value that Degree returns for entry e.
func (a *Arrangement) SetDegree(e uint32, d int64) {
	a.degrees[e] = d
	a.rows.Touch(e) // The next incremental checkpoint must include the entry.
}

// Sweep removes the entries that were left with weight zero.
func (a *Arrangement) Sweep() {
	for _, e := range a.zeroWeightEntries {
		if !a.rows.Has(e) || a.weights[e] != 0 {
			continue
		}
		if key := a.keyOf(e); a.detach(key, e) {
			a.keys.Delete(key)
		}
		a.rows.Delete(e)
	}
	a.zeroWeightEntries = a.zeroWeightEntries[:0]
}

func (a *Arrangement) keyOf(e uint32) uint32 { return binary.LittleEndian.Uint32(a.rows.Key(e)) }

// detach removes an entry from the linked list of its key, and reports whether the list is then empty.
func (a *Arrangement) detach(key, e uint32) (isEmpty bool) {
	next, prev := a.next[e], a.prev[e]
	a.next[e], a.prev[e] = 0, 0
	a.weights[e], a.degrees[e] = 0, 0
	if next >= linkOffset {
		a.prev[next-linkOffset] = prev
	}
	switch {
	case prev >= linkOffset:
		a.next[prev-linkOffset] = next
	case next >= linkOffset:
		a.heads[key] = next
	default:
		a.heads[key] = 0
		return true
	}
	return false
}

// Journals tells an incremental checkpoint how to encode and restore changed keys and entries. An entry is encoded as its weight and its
// degree.
func (a *Arrangement) Journals() Journals {
	keys := Records{
		Table:  &a.keys,
		Append: func(dst []byte, _ uint32, _ int) ([]byte, bool) { return dst, true },
		Free:   func(uint32, bool) {},
		Read:   func(uint32, []byte) { a.heads = Extend(a.heads, a.keys.IDs()) },
	}
	entries := Records{
		Table: &a.rows,
		Append: func(dst []byte, e uint32, _ int) ([]byte, bool) {
			return binary.AppendVarint(binary.AppendVarint(dst, a.weights[e]), a.degrees[e]), true
		},
		Free: func(e uint32, keyStays bool) {
			if !keyStays {
				a.detach(a.keyOf(e), e)
			}
		},
		Read: func(e uint32, record []byte) {
			a.extendEntries()
			if a.next[e] == 0 {
				a.link(a.keyOf(e), e)
			}
			a.weights[e], a.degrees[e] = sumsOf(record)
		},
	}
	return Journals{keys, entries}
}

// Len is the number of entries.
func (a *Arrangement) Len() int { return a.rows.Len() }

// Keys is the number of keys.
func (a *Arrangement) Keys() int { return a.keys.Len() }

// Memory is the bytes that the Arrangement takes.
func (a *Arrangement) Memory() int64 {
	return a.keys.Memory() + a.rows.Memory() + a.fetched.Memory() + int64(cap(a.heads)+cap(a.next)+cap(a.prev))*4 + int64(cap(a.weights)+cap(a.degrees))*8
}

// Checkpoint writes the Arrangement; Sweep must have removed its entries of weight zero.
func (a *Arrangement) Checkpoint(w *Writer) {
	a.keys.Checkpoint(w)
	WriteWords(w, a.heads)
	a.rows.Checkpoint(w)
	WriteWords(w, a.weights)
	WriteWords(w, a.degrees)
	WriteWords(w, a.next)
	WriteWords(w, a.prev)
}

// Restore reads what Checkpoint wrote.
func (a *Arrangement) Restore(r *Reader) {
	*a = Arrangement{}
	a.keys.Restore(r)
	a.heads = ReadWords[uint32](r, maxIDs)
	a.rows.Restore(r)
	a.weights = ReadWords[int64](r, maxIDs)
	a.degrees = ReadWords[int64](r, maxIDs)
	a.next = ReadWords[uint32](r, maxIDs)
	a.prev = ReadWords[uint32](r, maxIDs)
	if r.Err() != nil {
		return
	}
	n := a.rows.IDs()
	if len(a.heads) != a.keys.IDs() || len(a.weights) != n || len(a.degrees) != n || len(a.next) != n || len(a.prev) != n {
		r.fail("an arrangement's parts have different lengths")
		return
	}
	// Walking the linked list of every key once proves that each entry is in the list of its own key, and that no list has a cycle.
	seen := 0
	for key, link := range a.heads {
		prev := uint32(chainEnd)
		for link >= linkOffset {
			e := link - linkOffset
			seen++
			isLinked := seen <= a.rows.Len() && a.rows.Has(e) && a.prev[e] == prev
			if !isLinked || !hasKeyID(a.rows.Key(e), uint32(key)) {
				r.fail("an arrangement's chain is broken")
				return
			}
			prev, link = link, a.next[e]
		}
	}
	if seen != a.rows.Len() {
		r.fail("an arrangement has entries in no chain")
	}
}

// hasKeyID reports whether a stored row begins with the id of a key.
func hasKeyID(stored []byte, id uint32) bool {
	return len(stored) >= RowPrefix && binary.LittleEndian.Uint32(stored) == id
}
