package heap

import "hash/maphash"

// cacheSlots finds the entries of one shard of the row cache by their hashes. It is a hash table with linear probing that is at most half
// full. A lookup costs one CPU cache miss, where a Go map costs three or four, and lookups of consecutive hashes share that miss.
type cacheSlots struct {
	table []cacheSlot // its length is a power of two
	used  int
}

// cacheSlot locates an entry in a shard of the row cache, which packs its entries into chunks. place is the chunk's index times cacheChunk,
// plus the entry's offset in the chunk, plus one. A free slot has place 0.
type cacheSlot struct{ hash, place uint32 }

func cachePlace(chunk, offset int) uint32 { return uint32(chunk*cacheChunk + offset + 1) }

// search returns the index of the slot that holds the hash, or else of the free slot in which the hash belongs.
func (s *cacheSlots) search(hash uint32) uint32 {
	mask := uint32(len(s.table) - 1)
	at := hash & mask
	for s.table[at].place != 0 && s.table[at].hash != hash {
		at = (at + 1) & mask
	}
	return at
}

// get returns the location (cacheSlot.place) of the entry with the given hash, or 0 if there is none.
func (s *cacheSlots) get(hash uint32) uint32 {
	if s.used == 0 {
		return 0
	}
	return s.table[s.search(hash)].place
}

func (s *cacheSlots) set(hash, place uint32) {
	if old := s.table; 2*s.used >= len(old) {
		s.table = make([]cacheSlot, max(2*len(old), 8))
		for _, slot := range old {
			if slot.place != 0 {
				s.table[s.search(slot.hash)] = slot
			}
		}
	}
	slot := &s.table[s.search(hash)]
	if slot.place == 0 {
		s.used++
	}
	*slot = cacheSlot{hash, place}
}

// remove frees the slot of a hash, which must be in the table. It moves later slots back into the free slot where necessary, because a search
// stops at the first free slot.
func (s *cacheSlots) remove(hash uint32) {
	gap, mask := s.search(hash), uint32(len(s.table)-1)
	for at := (gap + 1) & mask; s.table[at].place != 0; at = (at + 1) & mask {
		// An entry may move into the gap only if the gap does not precede its home slot. The left side is its distance from the home slot, and
		// the right side is its distance from the gap.
		if (at-s.table[at].hash)&mask >= (at-gap)&mask {
			s.table[gap], gap = s.table[at], at
		}
	}
	s.table[gap], s.used = cacheSlot{}, s.used-1
}

// cacheHash returns the row cache's shard for a Pebble key, and the key's hash within the shard. Eight consecutive keys share a shard and
// have consecutive hashes, so reading them in order causes few CPU cache misses.
func cacheHash(key []byte) (shard, hash uint32) {
	const spread = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
	last := key[len(key)-1]
	h := maphash.Bytes(hashSeed, key[:len(key)-1]) + uint64(last/8)*spread
	return uint32(h>>32) % cacheShards, uint32(h) + uint32(last%8)
}

var hashSeed = maphash.MakeSeed()
