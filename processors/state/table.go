package state

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"
)

// None is the id of a key that is not in a Table.
const None = math.MaxUint32

// maxIDs bounds the keys of one Table. An id has 32 bits, a slot stores the id plus 1, and None is reserved.
const maxIDs = math.MaxUint32 - 1

// An entry of entrySize bytes holds the key of one id. Its last byte is 0 if the id is free. For a key that is stored in the entry itself,
// that byte is the key's length plus 1. For a longer key it is inArena, and the entry begins with the key's Ref and length.
const (
	entryBits = 4
	entrySize = 1 << entryBits
	inArena   = 0xff
)

// Table is a hash table with linear probing that maps byte strings to dense ids from 0. The zero Table is empty and ready.
//
// Keys of up to 15 bytes are stored in their 16-byte entry, so that finding such a key takes two cache misses. A slot is tag<<32 | id+1,
// where tag is the upper half of the key's hash. The tag's low bits select the slot at which probing starts, so growing the table reads no
// key. The load factor is at most 3/4. Delete shifts later slots back, so there are no tombstones.
type Table struct {
	slots        []uint64
	entries      []byte // by id
	free         []uint32
	arena        Arena
	prefetchSink uint64 // the sum of what probeByTag has prefetched; storing it keeps the compiler from removing those reads
	journal      *journal
}

// Len is the number of keys.
func (t *Table) Len() int { return t.IDs() - len(t.free) }

// IDs is one more than the largest id ever given: the length that the owner's slices need.
func (t *Table) IDs() int { return len(t.entries) >> entryBits }

// Key is the key of id; it must not be kept over an Upsert.
func (t *Table) Key(id uint32) []byte {
	e := t.entries[int(id)<<entryBits:][:entrySize:entrySize]
	if n := e[entrySize-1]; n != inArena {
		return e[: n-1 : n-1]
	}
	return t.arena.At(Ref(binary.LittleEndian.Uint32(e)), int(binary.LittleEndian.Uint32(e[4:])))
}

// keyEquals reports whether id's key is key.
func (t *Table) keyEquals(id uint32, key []byte) bool {
	e := t.entries[int(id)<<entryBits:][:entrySize:entrySize]
	if len(key) < entrySize {
		return int(e[entrySize-1]) == len(key)+1 && string(e[:len(key)]) == string(key)
	}
	ref, length := Ref(binary.LittleEndian.Uint32(e)), int(binary.LittleEndian.Uint32(e[4:]))
	return e[entrySize-1] == inArena && length == len(key) && string(t.arena.At(ref, len(key))) == string(key)
}

// Has reports whether id is in use.
func (t *Table) Has(id uint32) bool {
	return int(id) < t.IDs() && t.entries[int(id)<<entryBits+entrySize-1] != 0
}

// SortIDs sorts ids by their keys.
func (t *Table) SortIDs(ids []uint32) {
	// Sorting by the first 8 bytes after the common prefix decides most comparisons without an access to the table.
	type sortKey struct {
		prefix uint64
		id     uint32
	}
	keys, shared := make([]sortKey, len(ids)), t.sharedPrefix(ids)
	for i, id := range ids {
		keys[i] = sortKey{prefixOf(t.Key(id)[shared:]), id}
	}
	slices.SortFunc(keys, func(a, b sortKey) int {
		if a.prefix != b.prefix {
			return cmp.Compare(a.prefix, b.prefix)
		}
		return bytes.Compare(t.Key(a.id), t.Key(b.id))
	})
	for i, k := range keys {
		ids[i] = k.id
	}
}

// sharedPrefix returns the number of leading bytes that the keys of all ids have in common.
func (t *Table) sharedPrefix(ids []uint32) int {
	if len(ids) == 0 {
		return 0
	}
	shared := t.Key(ids[0])
	for _, id := range ids {
		key := t.Key(id)
		if bytes.HasPrefix(key, shared) {
			continue
		}
		n := 0
		for n < len(key) && key[n] == shared[n] {
			n++
		}
		shared = shared[:n]
	}
	return len(shared)
}

// Used lists the ids that are in use.
func (t *Table) Used() []uint32 {
	ids := make([]uint32, 0, t.Len())
	for id := range uint32(t.IDs()) {
		if t.Has(id) {
			ids = append(ids, id)
		}
	}
	return ids
}

// Memory is the bytes that the Table takes.
func (t *Table) Memory() int64 {
	return t.arena.Memory() + t.journal.memory() + int64(cap(t.slots))*8 + int64(cap(t.entries)) + int64(cap(t.free))*4
}

// blockKeys is how many keys are looked up together. They are enough for their cache misses to overlap, and few enough for their pages to
// stay in the TLB from one pass to the next.
const blockKeys = 128

// Upsert sets ids[i] to the id of row i of keys, and adds the keys that are new. It grows the Table first, so that each block of keys can
// be looked up in passes: first the slots, then the keys.
func (t *Table) Upsert(keys *Rows, ids []uint32) {
	n := keys.Len()
	t.reserve(n)
	for i := range n {
		if i%blockKeys == 0 {
			t.probeByTag(keys.Hashes[i:min(i+blockKeys, n)], ids[i:])
		}
		if key := keys.Row(i); ids[i] == None || !t.keyEquals(ids[i], key) {
			ids[i] = t.upsert(key, keys.Hashes[i])
		}
	}
	t.Touch(ids[:n]...)
}

// Lookup sets ids[i] to the id of row i of keys, or to None.
func (t *Table) Lookup(keys *Rows, ids []uint32) {
	n := keys.Len()
	if len(t.slots) == 0 {
		for i := range n {
			ids[i] = None
		}
		return
	}
	for i := range n {
		if i%blockKeys == 0 {
			t.probeByTag(keys.Hashes[i:min(i+blockKeys, n)], ids[i:])
		}
		if ids[i] != None && !t.keyEquals(ids[i], keys.Row(i)) { // A None from probeByTag is final, because probeByTag has probed up to an empty slot.
			ids[i], _ = t.find(keys.Row(i), uint32(keys.Hashes[i]>>32))
		}
	}
}

// probeByTag sets ids[i] to the first id whose slot has the tag of hashes[i], or to None. The caller must still compare the keys. The first and
// the last loop only prefetch slots and entries: no branch depends on what they read, so their cache misses overlap.
func (t *Table) probeByTag(hashes []uint64, ids []uint32) {
	slots, mask := t.slots, uint32(len(t.slots)-1)
	var fetched uint64
	for _, h := range hashes {
		fetched += slots[uint32(h>>32)&mask]
	}
	for i, h := range hashes {
		tag := uint32(h >> 32)
		s := slots[tag&mask]
		for at := tag + 1; s != 0 && uint32(s>>32) != tag; at++ {
			s = slots[at&mask]
		}
		ids[i] = uint32(s) - 1 // None for an empty slot
	}
	for _, id := range ids[:len(hashes)] {
		if id != None {
			fetched += uint64(t.entries[int(id)<<entryBits])
		}
	}
	t.prefetchSink = fetched
}

// find returns the id of key, or None and the empty slot where it belongs.
func (t *Table) find(key []byte, tag uint32) (id uint32, slot uint32) {
	mask := uint32(len(t.slots) - 1)
	for at := tag & mask; ; at = (at + 1) & mask {
		s := t.slots[at]
		if s == 0 {
			return None, at
		}
		if uint32(s>>32) != tag {
			continue
		}
		if id := uint32(s) - 1; t.keyEquals(id, key) {
			return id, at
		}
	}
}

func (t *Table) upsert(key []byte, hash uint64) uint32 {
	tag := uint32(hash >> 32)
	id, slot := t.find(key, tag)
	if id != None {
		return id
	}
	if n := len(t.free); n > 0 {
		id = t.free[n-1]
		t.free = t.free[:n-1]
	} else {
		if t.IDs() >= maxIDs {
			panic(errFull("entries"))
		}
		id = uint32(t.IDs())
		t.entries = Extend(t.entries, len(t.entries)+entrySize)
	}
	t.setKey(id, key, tag, slot)
	return id
}

// setKey gives a free id a key, whose empty slot find has returned.
func (t *Table) setKey(id uint32, key []byte, tag, slot uint32) {
	e := t.entries[int(id)<<entryBits:][:entrySize]
	if len(key) < entrySize {
		copy(e, key)
		e[entrySize-1] = byte(len(key) + 1)
	} else {
		binary.LittleEndian.PutUint32(e, uint32(t.arena.Add(key)))
		binary.LittleEndian.PutUint32(e[4:], uint32(len(key)))
		e[entrySize-1] = inArena
	}
	t.slots[slot] = uint64(tag)<<32 | uint64(id+1)
}

// reserve makes room for n more keys. Callers divide large batches, because n also counts keys that turn out to exist already.
func (t *Table) reserve(n int) {
	need := (t.Len() + n) * 4 / 3
	size := max(len(t.slots), 16)
	for size <= need {
		size *= 2
	}
	if size == len(t.slots) {
		return
	}
	old := t.slots
	t.slots = allocate[uint64](size)
	mask := uint32(size - 1)
	for _, s := range old {
		if s == 0 {
			continue
		}
		at := uint32(s>>32) & mask
		for t.slots[at] != 0 {
			at = (at + 1) & mask
		}
		t.slots[at] = s
	}
}

// Delete removes the key of id; the id may be given to another key.
func (t *Table) Delete(id uint32) {
	key := t.Key(id)
	tag := uint32(HashBytes(key) >> 32)
	mask := uint32(len(t.slots) - 1)
	at := tag & mask
	for uint32(t.slots[at]) != id+1 {
		at = (at + 1) & mask
	}
	// A later key moves into the emptied slot if the search for it, which starts at its home, would otherwise end there.
	for next := (at + 1) & mask; t.slots[next] != 0; next = (next + 1) & mask {
		home := uint32(t.slots[next]>>32) & mask
		if (next-home)&mask >= (next-at)&mask {
			t.slots[at], at = t.slots[next], next
		}
	}
	t.slots[at] = 0
	e := t.entries[int(id)<<entryBits:][:entrySize]
	if e[entrySize-1] == inArena {
		t.arena.Remove(Ref(binary.LittleEndian.Uint32(e)), len(key))
	}
	clear(e)
	t.free = append(t.free, id)
	t.Touch(id)
}

// Checkpoint writes the Table.
func (t *Table) Checkpoint(w *Writer) {
	WriteWords(w, t.slots)
	w.Bytes(t.entries)
	WriteWords(w, t.free)
	t.arena.Checkpoint(w)
}

// Restore reads what Checkpoint wrote, and checks that every reference in it is within bounds.
func (t *Table) Restore(r *Reader) {
	const maxSlots = 1 << 33 // enough for maxIDs keys
	*t = Table{slots: ReadWords[uint64](r, maxSlots)}
	t.entries = r.Bytes(maxIDs * entrySize)
	t.free = ReadWords[uint32](r, maxIDs)
	t.arena.Restore(r)
	if r.Err() != nil {
		return
	}
	if len(t.slots)&(len(t.slots)-1) != 0 {
		r.fail("a table of %d slots", len(t.slots))
		return
	}
	if len(t.entries)%entrySize != 0 {
		r.fail("a table's entries are truncated")
		return
	}
	used := 0
	for id := range uint32(t.IDs()) {
		e := t.entries[int(id)<<entryBits:][:entrySize]
		switch n := e[entrySize-1]; {
		case n == 0:
			continue
		case n > entrySize && n != inArena,
			n == inArena && !t.arena.Valid(Ref(binary.LittleEndian.Uint32(e)), int(binary.LittleEndian.Uint32(e[4:]))):
			r.fail("key %d of a table is outside its arena", id)
			return
		}
		used++
	}
	seen := 0
	for _, s := range t.slots {
		if s == 0 {
			continue
		}
		seen++
		if uint32(s) == 0 || !t.Has(uint32(s)-1) {
			r.fail("a hash table slot refers to no key")
			return
		}
	}
	for _, id := range t.free {
		if int(id) >= t.IDs() || t.Has(id) {
			r.fail("a free id of a table is in use")
			return
		}
	}
	lacksEmptySlot := used > 0 && used >= len(t.slots) // Probing for an absent key ends only at an empty slot.
	if seen != used || used+len(t.free) != t.IDs() || lacksEmptySlot {
		r.fail("a table's slots, keys and free ids do not add up")
	}
}
