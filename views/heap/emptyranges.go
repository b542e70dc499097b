package heap

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"

	"github.com/miracledb/miracledb/internal/delta"
)

const (
	// missesPerRangeSearch is the number of reads of absent keys between two attempts to find a key range in which nothing is stored.
	missesPerRangeSearch = 31
	// maxEmptyRanges limits the number of empty key ranges that a store caches. maxRangeKeyBytes limits the length of the keys that bound a
	// new range.
	maxEmptyRanges, maxRangeKeyBytes = 2048, 512
)

// emptyRangeCache caches key ranges in which nothing is stored. An insert with an ascending key, such as the next value of a sequence or the
// next number of one tenant, then learns that its key is free without a read from Pebble. The ranges are a part of the row cache, and use
// its epoch, a counter of the store's writes.
type emptyRangeCache struct {
	misses atomic.Uint64
	mu     struct {
		sync.RWMutex
		byPrefix map[[prefixSize]byte][]*emptyRange // the ranges of each relation or index, disjoint and in key order
		count    int
	}
}

// emptyRange is a range of Pebble keys in which nothing is stored. It lies strictly between key and end. since is the value of the row
// cache's write counter from which the range is known to be empty, so an older snapshot cannot rely on the range.
type emptyRange struct {
	key, end []byte
	since    uint64
}

// find returns the cached empty ranges of the relation or index to which pebbleKey belongs. i is the index of the first range that ends after
// the key. The result named above is true if the key lies inside that range. The caller holds mu.
func (c *emptyRangeCache) find(pebbleKey []byte) (list []*emptyRange, i int, above bool) {
	list = c.mu.byPrefix[[prefixSize]byte(pebbleKey)]
	i = sort.Search(len(list), func(i int) bool { return bytes.Compare(pebbleKey, list[i].end) < 0 })
	return list, i, i < len(list) && bytes.Compare(pebbleKey, list[i].key) > 0
}

// check looks a Pebble key up in the cached empty ranges. known is true if a range contains the key. absent is true if that range was already
// empty in the reader's state, so that the reader need not ask Pebble. epoch is the row cache's write counter for that state.
func (c *emptyRangeCache) check(pebbleKey []byte, epoch uint64) (absent, known bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	list, i, above := c.find(pebbleKey)
	return above && list[i].since <= epoch, above
}

// excludeKey shrinks the known empty range that contains a Pebble key, if any, so that it begins at that key. It is called before the key is
// written.
func (c *emptyRangeCache) excludeKey(pebbleKey []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if list, i, above := c.find(pebbleKey); above {
		list[i].key = append(list[i].key[:0], pebbleKey...)
	}
}

func (c *emptyRangeCache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.byPrefix, c.mu.count = nil, 0
}

// add records an empty range, shortened so that it overlaps no other. The caller holds mu.
func (c *emptyRangeCache) add(added *emptyRange) {
	if c.mu.count == maxEmptyRanges {
		c.evict()
	}
	list, i, _ := c.find(added.key)
	if i < len(list) && bytes.Compare(list[i].key, added.end) < 0 {
		added.end = bytes.Clone(list[i].key)
	}
	if bytes.Compare(added.key, added.end) >= 0 {
		return
	}
	if c.mu.byPrefix == nil {
		c.mu.byPrefix = map[[prefixSize]byte][]*emptyRange{}
	}
	c.mu.byPrefix[[prefixSize]byte(added.key)] = slices.Insert(list, i, added)
	c.mu.count++
}

// evict forgets about half of the ranges, at random. Random keys create useless ranges, and useful ones are soon found again. The
// caller holds mu.
func (c *emptyRangeCache) evict() {
	for prefix, list := range c.mu.byPrefix {
		kept := slices.Clone(slices.DeleteFunc(list, func(*emptyRange) bool { return rand.IntN(2) == 0 }))
		c.mu.byPrefix[prefix] = kept
		c.mu.count -= len(list) - len(kept)
		if len(kept) == 0 {
			delete(c.mu.byPrefix, prefix)
		}
	}
}

// findEmptyRange is called after a read has found a key absent. It looks for a range without keys that begins at that key, and caches the
// range. Only one call in missesPerRangeSearch searches, and the others return at once.
func (s *Store) findEmptyRange(space byte, id delta.RelationID, key []byte) {
	c, epoch := &s.rowCache.emptyRanges, s.rowCache.epoch.Load()
	isWriteRunning := epoch%2 == 1
	if s.rowCache.limit == 0 || isWriteRunning || len(key) > maxRangeKeyBytes {
		return
	}
	if c.misses.Add(1)%missesPerRangeSearch != 0 {
		return
	}
	lo, hi := bounds(space, id, key, nil)
	if hi = s.nextKeyOrTombstone(lo, hi); bytes.Compare(lo, hi) >= 0 {
		return
	}
	// nextKeyOrTombstone does not report a failed read, so an ordinary iterator confirms that the range is empty.
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return
	}
	if found := it.First(); it.Close() != nil || found {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// The range is cached only if no write has begun meanwhile. Such a write may have put a key into the range, and would not have shrunk a
	// range that was not cached yet.
	if s.rowCache.epoch.Load() == epoch {
		c.add(&emptyRange{lo, hi, epoch})
	}
}

// nextKeyOrTombstone returns the first key or tombstone in [lo, hi), or hi if there is none. It uses ScanInternal, because an ordinary
// iterator would step over any number of tombstones. The caller must verify that the range up to the result is empty, because ScanInternal
// does not report a failed read.
func (s *Store) nextKeyOrTombstone(lo, hi []byte) []byte {
	// Both callbacks, for a single key and for a range deletion, end the scan at their first call. A truncated key only narrows the range.
	stop := func(key []byte) error {
		hi = bytes.Clone(key[:min(len(key), maxRangeKeyBytes)])
		return io.EOF
	}
	_ = s.db.ScanInternal(context.Background(), block.CategoryUnknown, lo, hi,
		func(key *pebble.InternalKey, _ pebble.LazyValue, _ pebble.IteratorLevel) error {
			return stop(key.UserKey)
		},
		func(start, _ []byte, _ pebble.SeqNum) error { return stop(start) }, nil, nil, nil)
	return hi
}
