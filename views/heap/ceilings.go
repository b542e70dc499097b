package heap

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
)

// ceilingMisses is after how many reads of absent keys the store looks for another ceiling.
const ceilingMisses = 31

// ceilings know, for some tables and indexes, a key above which nothing is stored. An insert with a rising key, such as that of a
// sequence, then learns without Pebble that its key is free. They are a part of the row cache, and follow its epochs.
type ceilings struct {
	misses atomic.Uint64
	mu     struct {
		sync.RWMutex
		byPrefix map[[prefixSize]byte]*ceiling
	}
}

// ceiling is a full key that no key of its prefix has exceeded since an epoch.
type ceiling struct {
	key   []byte
	since uint64
}

// check reports whether a full key is absent for a reader of an epoch, and whether its prefix has a ceiling.
func (c *ceilings) check(full []byte, epoch uint64) (absent, known bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	top := c.mu.byPrefix[[prefixSize]byte(full)]
	return top != nil && top.since <= epoch && bytes.Compare(full, top.key) > 0, top != nil
}

// raise comes before the write of a full key.
func (c *ceilings) raise(full []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if top := c.mu.byPrefix[[prefixSize]byte(full)]; top != nil && bytes.Compare(full, top.key) > 0 {
		top.key = append(top.key[:0], full...)
	}
}

func (c *ceilings) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.byPrefix = nil
}

// findCeiling makes an absent key the ceiling of its table or index, if no key follows it. It tries only for some of its calls.
func (s *Store) findCeiling(space byte, id delta.RelationID, key []byte) {
	c, epoch := &s.rows.ceilings, s.rows.epoch.Load()
	if s.rows.limit == 0 || epoch%2 == 1 || c.misses.Add(1)%ceilingMisses != 0 {
		return
	}
	p, err := s.newProbe(space, id)
	if err != nil {
		return
	}
	if p.find(key); p.close() != nil || !p.ended {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.byPrefix == nil {
		c.mu.byPrefix = map[[prefixSize]byte]*ceiling{}
	}
	if full := appendKey(nil, space, id, key); s.rows.epoch.Load() == epoch { // else a write may have passed raise already
		c.mu.byPrefix[[prefixSize]byte(full)] = &ceiling{full, epoch}
	}
}
