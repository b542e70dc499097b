package heap

import (
	"hash/maphash"
	"sync/atomic"
)

// filterWords make a keyFilter 8 MiB: with five million keys it rules out 98 % of absent ones, and fewer as it fills.
const filterWords = 1 << 20

var hashSeed = maphash.MakeSeed()

// keyFilter is a Bloom filter of fixed size, safe for concurrent use. A key's three bits share a word.
type keyFilter [filterWords]atomic.Uint64

func (f *keyFilter) bits(key []byte) (*atomic.Uint64, uint64) {
	h := maphash.Bytes(hashSeed, key)
	return &f[h>>18%filterWords], 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63)
}

func (f *keyFilter) add(key []byte) {
	word, bits := f.bits(key)
	word.Or(bits)
}

func (f *keyFilter) mayHave(key []byte) bool {
	word, bits := f.bits(key)
	return word.Load()&bits == bits
}
