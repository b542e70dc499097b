package columnar

import "math/bits"

// tailKeys has the key of each row of a tail, the unflushed rows of a relation. Its hash table is brought up to date by the first search,
// so new rows do not pay for it.
type tailKeys struct {
	hashes []keyHash // by row
	// slots is a hash table with linear probing, which covers hashes[:indexed]. A slot has the number of a key's newest row plus one, or 0
	// if it is free. At most half of the slots are used.
	slots   []uint32
	indexed int
}

// tailKeyBytes is about what tailKeys takes for a row.
const tailKeyBytes = 32

// newest returns the last row that has a key.
func (k *tailKeys) newest(h keyHash) (row uint32, found bool) {
	if len(k.slots) <= 2*len(k.hashes) {
		k.slots, k.indexed = make([]uint32, 4<<bits.Len(uint(len(k.hashes)/2))), 0
	}
	for ; k.indexed < len(k.hashes); k.indexed++ {
		*k.slot(k.hashes[k.indexed]) = uint32(k.indexed) + 1
	}
	slot := *k.slot(h)
	return slot - 1, slot != 0
}

// slot returns the slot that has a key, or else the free slot for it.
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
