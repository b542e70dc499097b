package heap

import "hash/maphash"

// cacheSlots finds the entries of one shard of the row cache by their hashes. It is a hash table with linear probing, of which at most half
// is used. A search costs one miss of the processor's cache, where a Go map costs three or four, and consecutive hashes share that miss.
type cacheSlots struct {
	table []cacheSlot // its length is a power of two
	used  int
}

// cacheSlot locates an entry. place is the entry's chunk times cacheChunk, plus its offset, plus one. A free slot has place 0.
type cacheSlot struct{ hash, place uint32 }

func cachePlace(chunk, offset int) uint32 { return uint32(chunk*cacheChunk + offset + 1) }

// search returns the index of the slot with a hash, or else of the free slot for it.
func (s *cacheSlots) search(hash uint32) uint32 {
	mask := uint32(len(s.table) - 1)
	at := hash & mask
	for s.table[at].place != 0 && s.table[at].hash != hash {
		at = (at + 1) & mask
	}
	return at
}

// get returns the place for a hash, or 0.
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

// remove frees the slot of a hash that the table has. Later slots move into the gap if a search for them would end there.
func (s *cacheSlots) remove(hash uint32) {
	gap, mask := s.search(hash), uint32(len(s.table)-1)
	for at := (gap + 1) & mask; s.table[at].place != 0; at = (at + 1) & mask {
		if (at-s.table[at].hash)&mask >= (at-gap)&mask {
			s.table[gap], gap = s.table[at], at
		}
	}
	s.table[gap], s.used = cacheSlot{}, s.used-1
}

// cacheHash returns the shard of a Pebble key, and its hash there. Eight consecutive keys share a shard and have consecutive hashes.
func cacheHash(key []byte) (shard, hash uint32) {
	const spread = 0x9e3779b97f4a7c15 // 2^64 divided by the golden ratio
	last := key[len(key)-1]
	h := maphash.Bytes(hashSeed, key[:len(key)-1]) + uint64(last/8)*spread
	return uint32(h>>32) % cacheShards, uint32(h) + uint32(last%8)
}

var hashSeed = maphash.MakeSeed()
