package heap

import (
	"sync"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/limit"
)

// This file lets the size of Pebble's block cache follow the server's needs. SetExtraCache adds spare memory to the cache (a loan), and
// FreezeCacheSize keeps the cache from growing during a large scan whose blocks will not be read again.

// minFrozenCacheSize is the size to which the block cache may still grow under Store.FreezeCacheSize.
const minFrozenCacheSize = 64 * limit.MiB

// blockCache is a Pebble block cache whose size can change. Pebble's cache has a fixed size, so it is created at the largest size needed, and
// the part that must stay unused is blocked with Cache.Reserve.
type blockCache struct {
	*pebble.Cache
	// baseSize is Options.Cache. memTables is the most that Pebble takes out of the cache for its memtables.
	baseSize, memTables limit.Bytes
	mu                  struct {
		sync.Mutex
		loan limit.Bytes
		// freezes counts the unreleased calls of Store.FreezeCacheSize. While there are any, frozenSize bounds the size.
		freezes    int
		frozenSize limit.Bytes
		unreserve  func()
	}
}

func newBlockCache(o *Options) *blockCache {
	c := &blockCache{Cache: pebble.NewCache(int64(o.Cache + o.MaxLoan + 2*o.MemTable)), baseSize: o.Cache, memTables: 2 * o.MemTable}
	c.mu.unreserve = c.Reserve(int(o.MaxLoan))
	return c
}

// resize calls change under the mutex, and gives the cache the size that follows from it.
func (c *blockCache) resize(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
	size := c.baseSize + c.mu.loan
	if c.mu.freezes > 0 {
		size = min(size, c.mu.frozenSize)
	}
	c.mu.unreserve()
	c.mu.unreserve = c.Reserve(int(limit.Bytes(c.MaxSize()) - c.memTables - size))
}

// FreezeCacheSize keeps the block cache from growing beyond its current size, or minFrozenCacheSize if that is greater, until release is
// called. It is for a caller that reads a large part of the store once, and so would fill the cache with blocks that are not read again.
func (s *Store) FreezeCacheSize() (release func()) {
	c := s.cache
	c.resize(func() {
		c.mu.freezes++
		if c.mu.freezes == 1 {
			// resize leaves room for the size plus the memtables, so their share is subtracted here.
			c.mu.frozenSize = max(minFrozenCacheSize, s.Cached()-c.memTables)
		}
	})
	return func() { c.resize(func() { c.mu.freezes-- }) }
}

// Cached returns the size of the blocks in the cache.
func (s *Store) Cached() limit.Bytes { return limit.Bytes(s.cache.Size()) }

// SetExtraCache lets the block cache exceed Options.Cache by loan bytes, but by no more than Options.MaxLoan. The amount replaces that of the
// previous call.
func (s *Store) SetExtraCache(loan limit.Bytes) {
	s.cache.resize(func() { s.cache.mu.loan = min(loan, s.opts.MaxLoan) })
}

// EmptyCache evicts all blocks. Evicting only some would free few whole pages of memory, because the other blocks lie scattered among them.
func (s *Store) EmptyCache() {
	unreserve := s.cache.Reserve(int(s.cache.MaxSize())) // Reserving the whole cache evicts every block.
	unreserve()
}
