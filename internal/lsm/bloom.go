package lsm

import (
	"encoding/binary"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"
	"github.com/zeebo/xxh3"
)

// plainBloom is Pebble's Bloom filter, with ten bits for each key.
const plainBloom = bloom.FilterPolicy(10)

// digestBloom is plainBloom over the XXH3 digests of keys. Pebble's own hash function reads four bytes at a time, and runs for every file
// that a search or a merge touches. For keys of hundreds of bytes that is a sixth of a compaction's time.
type digestBloom struct{}

// Name is stored in the files. Pebble ignores a filter whose name it does not know.
func (digestBloom) Name() string { return "miracledb.xxh3-bloom" }

// MayContain implements pebble.FilterPolicy.
func (digestBloom) MayContain(t pebble.FilterType, filter, key []byte) bool {
	var digest [8]byte
	binary.LittleEndian.PutUint64(digest[:], xxh3.Hash(key))
	return plainBloom.MayContain(t, filter, digest[:])
}

// NewWriter implements pebble.FilterPolicy.
func (digestBloom) NewWriter(t pebble.FilterType) pebble.FilterWriter {
	return &digestWriter{FilterWriter: plainBloom.NewWriter(t)}
}

type digestWriter struct {
	pebble.FilterWriter
	digest [8]byte
}

// AddKey implements pebble.FilterWriter.
func (w *digestWriter) AddKey(key []byte) {
	binary.LittleEndian.PutUint64(w.digest[:], xxh3.Hash(key))
	w.FilterWriter.AddKey(w.digest[:])
}
