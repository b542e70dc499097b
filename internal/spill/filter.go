package spill

import (
	"hash/maphash"
	"sync/atomic"
)

var hashSeed = maphash.MakeSeed()

func hashKey(key []byte) uint64 { return maphash.Bytes(hashSeed, key) }

// KeyFilter is a Bloom filter, safe for concurrent use. A key's three bits share a word.
type KeyFilter []atomic.Uint64

// NewKeyFilter makes a filter of about size bytes. It rules out 96 % of absent keys with one byte for each key, and 99 % with two.
func NewKeyFilter(size int) KeyFilter { return make(KeyFilter, size/8+1) }

func (f KeyFilter) bits(h uint64) (*atomic.Uint64, uint64) {
	return &f[(h>>32)*uint64(len(f))>>32], 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63)
}

// Add notes a key.
func (f KeyFilter) Add(key []byte) {
	word, bits := f.bits(hashKey(key))
	word.Or(bits)
}

// MayHave is true for every key that was added, and for few others.
func (f KeyFilter) MayHave(key []byte) bool { return f.mayHaveHash(hashKey(key)) }

func (f KeyFilter) mayHaveHash(h uint64) bool {
	word, bits := f.bits(h)
	return word.Load()&bits == bits
}
