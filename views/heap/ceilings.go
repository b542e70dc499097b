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
	// ceilingMisses is the number of reads of absent keys between two attempts to find a key range in which nothing is stored.
	ceilingMisses = 31
	// maxCeilings limits the number of a store's ranges, and ceilingKeyBytes the length of a new range's bounds.
	maxCeilings, ceilingKeyBytes = 2048, 512
)

// ceilings caches key ranges in which nothing is stored. An insert with an ascending key, such as the next value of a sequence or the
// next number of one tenant, then learns that its key is free without a read from Pebble. The ranges are a part of the row cache, and use
// its epoch, a counter of the store's writes.
type ceilings struct {
	misses atomic.Uint64
	mu     struct {
		sync.RWMutex
		byPrefix map[[prefixSize]byte][]*ceiling // disjoint and in key order
		count    int
	}
}

// ceiling is a range of Pebble keys in which nothing is stored: above key and below end. since is the row cache's epoch (its count of
// writes) from which that is known, so an older snapshot cannot rely on it.
type ceiling struct {
	key, end []byte
	since    uint64
}

// find returns the known empty ranges of the relation or index to which the Pebble key full belongs. i is the index of the first range that
// ends above the key, and above reports whether the key lies inside that range. The caller holds mu.
func (c *ceilings) find(full []byte) (list []*ceiling, i int, above bool) {
	list = c.mu.byPrefix[[prefixSize]byte(full)]
	i = sort.Search(len(list), func(i int) bool { return bytes.Compare(full, list[i].end) < 0 })
	return list, i, i < len(list) && bytes.Compare(full, list[i].key) > 0
}

// check looks a Pebble key up in the cached empty ranges. known says that a range contains the key. absent says that the range was already
// empty at the reader's epoch, so that the reader need not ask Pebble.
func (c *ceilings) check(full []byte, epoch uint64) (absent, known bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	list, i, above := c.find(full)
	return above && list[i].since <= epoch, above
}

// raise shrinks the known empty range that contains a Pebble key, if any, so that it begins at that key. It is called before the key is
// written.
func (c *ceilings) raise(full []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if list, i, above := c.find(full); above {
		list[i].key = append(list[i].key[:0], full...)
	}
}

func (c *ceilings) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.byPrefix, c.mu.count = nil, 0
}

// add records an empty range, shortened so that it overlaps no other. The caller holds mu.
func (c *ceilings) add(top *ceiling) {
	if c.mu.count == maxCeilings {
		c.evict()
	}
	list, i, _ := c.find(top.key)
	if i < len(list) && bytes.Compare(list[i].key, top.end) < 0 {
		top.end = bytes.Clone(list[i].key)
	}
	if bytes.Compare(top.key, top.end) >= 0 {
		return
	}
	if c.mu.byPrefix == nil {
		c.mu.byPrefix = map[[prefixSize]byte][]*ceiling{}
	}
	c.mu.byPrefix[[prefixSize]byte(top.key)] = slices.Insert(list, i, top)
	c.mu.count++
}

// evict forgets about half of the ranges, at random. Random keys create useless ranges, and useful ones are soon found again. The
// caller holds mu.
func (c *ceilings) evict() {
	for prefix, list := range c.mu.byPrefix {
		kept := slices.Clone(slices.DeleteFunc(list, func(*ceiling) bool { return rand.IntN(2) == 0 }))
		c.mu.byPrefix[prefix] = kept
		c.mu.count -= len(list) - len(kept)
		if len(kept) == 0 {
			delete(c.mu.byPrefix, prefix)
		}
	}
}

// findCeiling looks for an empty range that begins at an absent key, and records it. Only one call in ceilingMisses does so.
func (s *Store) findCeiling(space byte, id delta.RelationID, key []byte) {
	c, epoch := &s.rows.ceilings, s.rows.epoch.Load()
	isWriteRunning := epoch%2 == 1
	if s.rows.limit == 0 || isWriteRunning || len(key) > ceilingKeyBytes {
		return
	}
	if c.misses.Add(1)%ceilingMisses != 0 {
		return
	}
	lo, hi := bounds(space, id, key, nil)
	if hi = s.nextKeyOrTombstone(lo, hi); bytes.Compare(lo, hi) >= 0 {
		return
	}
	it, err := s.db.NewIter(&pebble.IterOptions{LowerBound: lo, UpperBound: hi})
	if err != nil {
		return
	}
	if found := it.First(); it.Close() != nil || found {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.rows.epoch.Load() == epoch { // otherwise a write may have called excludeKey already, and missed this range
		c.add(&ceiling{lo, hi, epoch})
	}
}

// nextKeyOrTombstone guesses how far a range is empty. An iterator would step over any number of tombstones to find that out. The result must
// be verified, because ScanInternal does not report a failed read.
func (s *Store) nextKeyOrTombstone(lo, hi []byte) []byte {
	stop := func(key []byte) error {
		hi = bytes.Clone(key[:min(len(key), ceilingKeyBytes)])
		return io.EOF
	}
	_ = s.db.ScanInternal(context.Background(), block.CategoryUnknown, lo, hi,
		func(key *pebble.InternalKey, _ pebble.LazyValue, _ pebble.IteratorLevel) error {
			return stop(key.UserKey)
		},
		func(start, _ []byte, _ pebble.SeqNum) error { return stop(start) }, nil, nil, nil)
	return hi
}
