package columnar

import "math/bits"

// tailKeys finds a row by its key among the unflushed rows of a relation (a tail). Keys enter the hash table only at the next search, so
// inserts that need no search do not pay for the table.
type tailKeys struct {
	hashes []keyHash // the hash of each row's key, by row number
	// slots is a hash table with linear probing, which covers hashes[:indexed]. A slot has the number of a key's newest row plus one, or 0
	// if it is free. At most half of the slots are used.
	slots   []uint32
	indexed int
}

// tailKeyBytes is the approximate memory that tailKeys takes for each row.
const tailKeyBytes = 32

// newest returns the number of the last row with the given key, whether that row is live or dead.
func (k *tailKeys) newest(h keyHash) (row uint32, found bool) {
	// A table that would be half full is replaced by one whose size is a power of two above twice the number of rows. The loop then refills it.
	if len(k.slots) <= 2*len(k.hashes) {
		k.slots, k.indexed = make([]uint32, 4<<bits.Len(uint(len(k.hashes)/2))), 0
	}
	for ; k.indexed < len(k.hashes); k.indexed++ {
		*k.slot(k.hashes[k.indexed]) = uint32(k.indexed) + 1
	}
	slot := *k.slot(h)
	return slot - 1, slot != 0
}

// slot returns the slot that holds the given key, or else the free slot in which the key belongs.
func (k *tailKeys) slot(h keyHash) *uint32 {
	for at := h.hi; ; at++ {
		if slot := &k.slots[at&uint64(len(k.slots)-1)]; *slot == 0 || k.hashes[*slot-1] == h {
			return slot
		}
	}
}

// liveRow returns the live row of a key.
func (t *tail) liveRow(h keyHash) (row uint32, found bool) {
	row, found = t.newest(h)
	return row, found && !t.dead.has(row)
}
