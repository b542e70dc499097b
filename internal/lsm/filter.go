package lsm

import (
	"bytes"
	"math/bits"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/zeebo/xxh3"

	"github.com/miracledb/miracledb/internal/limit"
)

// Pebble has a Bloom filter for each file, so the search for a missing key costs a read in each level, and those filters soon outgrow the
// cache. The Maps of a Cache therefore share one filter of a fixed size in memory, which rules out most missing keys with one access.
//
// The filter is not stored. It covers each section of a Map (the keys that share their first Layout.Section bytes) up to a cursor:
//
//   - A commit adds its keys below the cursor.
//   - A search that misses above the cursor moves the cursor by scanning, for about the time that the search has taken. A section whose
//     searches all succeed is never covered, and takes no room in the filter.
//   - A filter cannot forget deleted keys. Once it has taken many, an empty filter replaces it, and all cursors begin again.

// filter is a Bloom filter in which all bits of a key are in one word.
type filter struct {
	words      []atomic.Uint64
	generation uint64
	// written and scanned count the keys that commits and scans have added.
	written, scanned atomic.Int64
}

const (
	// keysPerWord is the load at which a filter is replaced. It then lets about a sixth of the missing keys pass.
	keysPerWord = 16
	// scannedPerMiss is about how many keys a scan reads in the time of one search.
	scannedPerMiss = 8
	// leastScanned is the number of keys that is worth opening an iterator.
	leastScanned = 256
)

func newFilter(size limit.Bytes, generation uint64) *filter {
	return &filter{words: make([]atomic.Uint64, max(size/8, 1)), generation: generation}
}

// locate returns the word and the four bits of a key of the Map with a seed.
func (f *filter) locate(key []byte, seed uint64) (*atomic.Uint64, uint64) {
	hash := xxh3.HashSeed(key, seed)
	index, _ := bits.Mul64(hash, uint64(len(f.words)))
	return &f.words[index], 1<<(hash&63) | 1<<(hash>>6&63) | 1<<(hash>>12&63) | 1<<(hash>>18&63)
}

func (f *filter) add(key []byte, seed uint64) {
	word, mask := f.locate(key, seed)
	word.Or(mask)
}

// isWorn reports whether the filter is overloaded and most of its keys come from commits, which bounds the cost of scanning again.
func (f *filter) isWorn() bool {
	written, scanned := f.written.Load(), f.scanned.Load()
	return written > scanned && written+scanned > keysPerWord*int64(len(f.words))
}

// coverage says which keys of one Map are in the filter. It belongs to the goroutine that writes.
type coverage struct {
	cache      *Cache
	seed       uint64
	generation uint64
	sections   map[string]*section
}

// section is the coverage of the keys with one prefix.
type section struct {
	// cursor is the first key that is not covered. It is nil once all are.
	cursor []byte
	// credit is how many keys the next scan may read.
	credit int
}

func (s *section) covers(key []byte) bool {
	return s != nil && (s.cursor == nil || bytes.Compare(key, s.cursor) < 0)
}

// filter returns the filter that the sections refer to.
func (c *coverage) filter() *filter {
	f := c.cache.filter.Load()
	if f.generation != c.generation {
		c.generation = f.generation
		clear(c.sections)
	}
	return f
}

// lacks reports whether a key certainly does not exist, nor any other of its group. c may be nil.
func (c *coverage) lacks(key []byte) bool {
	if c == nil {
		return false
	}
	f, prefix := c.filter(), c.cache.layout.prefixOf(key)
	if !c.sections[string(c.cache.layout.sectionOf(key))].covers(prefix) {
		return false
	}
	word, mask := f.locate(prefix, c.seed)
	return word.Load()&mask != mask
}

// noteMiss records that a search has not found a key. If the key is not covered, its section earns credit for a scan. c may be nil.
func (c *coverage) noteMiss(key []byte) {
	if c == nil || len(key) < c.cache.layout.Section {
		return
	}
	name := c.cache.layout.sectionOf(key)
	s := c.sections[string(name)]
	if s == nil {
		s = &section{cursor: bytes.Clone(name)}
		c.sections[string(name)] = s
	}
	if !s.covers(key) {
		s.credit += scannedPerMiss
	}
}

// addBatch adds the covered keys of a batch to the filter, and replaces a worn filter. It must precede the batch's commit. c may be nil.
func (c *coverage) addBatch(b *pebble.Batch) error {
	if c == nil || len(c.sections) == 0 {
		return nil
	}
	f, added := c.filter(), int64(0)
	for entries := b.Reader(); ; {
		kind, key, _, ok, err := entries.Next()
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		if kind != pebble.InternalKeyKindSet && kind != pebble.InternalKeyKindMerge {
			continue
		}
		if prefix := c.cache.layout.prefixOf(key); c.sections[string(c.cache.layout.sectionOf(key))].covers(prefix) {
			f.add(prefix, c.seed)
			added++
		}
	}
	f.written.Add(added)
	if f.isWorn() {
		c.cache.filter.CompareAndSwap(f, newFilter(limit.Bytes(8*len(f.words)), f.generation+1))
	}
	return nil
}

// extendCoverage moves the cursor of each section that has enough credit, by scanning that many keys into the filter.
func (m *Map) extendCoverage() error {
	c := m.coverage
	if c == nil || m.run.ingested != nil { // A scan might not see that run.
		return nil
	}
	f := c.filter()
	for name, s := range c.sections {
		if s.credit < leastScanned {
			continue
		}
		it, err := m.db.NewIter(&pebble.IterOptions{LowerBound: s.cursor, UpperBound: appendEnd(nil, []byte(name))})
		if err != nil {
			return mapError(err)
		}
		next := c.addScanned(f, it, s.credit)
		if err := it.Close(); err != nil {
			return mapError(err)
		}
		*s = section{cursor: next}
	}
	return nil
}

// addScanned adds the first keys of an iterator, and returns the last of them, or nil if the iterator has ended. The next scan reads that
// key again, so the cursor never passes a key that is not in the filter.
func (c *coverage) addScanned(f *filter, it *pebble.Iterator, most int) (last []byte) {
	count := 0
	for it.First(); it.Valid(); it.Next() {
		f.add(c.cache.layout.prefixOf(it.Key()), c.seed)
		count++
		if count == most {
			last = bytes.Clone(it.Key())
			break
		}
	}
	f.scanned.Add(int64(count))
	return last
}
