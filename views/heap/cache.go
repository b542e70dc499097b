package heap

import (
	"bytes"
	"hash/maphash"
	"sync"
	"sync/atomic"
)

const (
	// cacheShards is how many parts a rowCache has. A part that is full is emptied.
	cacheShards = 256
	// cachedBytes bounds a row, with its key, that is cached.
	cachedBytes = 4 << 10
	// slotBytes is about what the index takes for a row.
	slotBytes = 32
	// slotSlack lets a row's numbers grow in place.
	slotSlack = 4
)

// rowCache has the newest committed version of rows that were read by key. A read from Pebble searches the memtables and a block of every
// level, which is a third of the cost of a SELECT by key. The cache holds no pointers for the garbage collector to follow.
type rowCache struct {
	limit int // bytes of one shard
	// epoch is odd while a batch commits. The cache is bypassed then, so the batch becomes visible all at once.
	epoch  atomic.Uint64
	shards [cacheShards]cacheShard
}

type cacheShard struct {
	sync.Mutex
	slots map[uint64]slot // by the hash of the full key
	data  []byte
}

// slot is where a key and its row are in a shard's data; room is how long the row may become there.
type slot struct {
	at       uint32
	key, row uint16
	room     uint16
}

func (s *cacheShard) keyOf(l slot) []byte { return s.data[l.at:][:l.key] }
func (s *cacheShard) rowOf(l slot) []byte { return s.data[l.at+uint32(l.key):][:l.row] }

// get appends a cached row to dst.
func (c *rowCache) get(dst, key []byte) (row []byte, found bool) {
	h := maphash.Bytes(hashSeed, key)
	s := &c.shards[h%cacheShards]
	s.Lock()
	defer s.Unlock()
	l, ok := s.slots[h]
	if !ok || c.epoch.Load()%2 == 1 || !bytes.Equal(s.keyOf(l), key) {
		return nil, false
	}
	return append(dst, s.rowOf(l)...), true
}

// add keeps a row that was read from Pebble, unless a commit has run since the epoch was loaded.
func (c *rowCache) add(epoch uint64, key, row []byte) {
	size := len(key) + len(row) + slotSlack
	if epoch%2 == 1 || len(row) == 0 || size > min(cachedBytes, c.limit) {
		return
	}
	h := maphash.Bytes(hashSeed, key)
	s := &c.shards[h%cacheShards]
	s.Lock()
	defer s.Unlock()
	if c.epoch.Load() != epoch {
		return
	}
	if s.slots == nil || len(s.data)+size+slotBytes*len(s.slots) > c.limit {
		s.slots, s.data = map[uint64]slot{}, s.data[:0]
	}
	s.slots[h] = slot{uint32(len(s.data)), uint16(len(key)), uint16(len(row)), uint16(len(row) + slotSlack)}
	s.data = append(append(append(s.data, key...), row...), make([]byte, slotSlack)...)
}

// replace gives a cached key its new row, or forgets it. The epoch is odd.
func (c *rowCache) replace(key string, row []byte) {
	h := maphash.String(hashSeed, key)
	s := &c.shards[h%cacheShards]
	s.Lock()
	defer s.Unlock()
	switch l, ok := s.slots[h]; {
	case !ok:
	case len(row) == 0 || len(row) > int(l.room) || string(s.keyOf(l)) != key:
		delete(s.slots, h)
	default:
		l.row = uint16(len(row))
		copy(s.rowOf(l), row)
		s.slots[h] = l
	}
}

// commit runs apply, which makes b visible in Pebble, and brings the cache in line with it.
func (c *rowCache) commit(b *Batch, apply func() error) error {
	if c.limit == 0 {
		return apply()
	}
	for rel := range b.runs {
		b.overlayRun(rel)
	}
	c.epoch.Add(1)
	defer c.epoch.Add(1)
	err := apply()
	if err == nil && b.spilled == nil && !b.drops {
		for key, w := range b.overlay {
			c.replace(key, w.value)
		}
		return nil
	}
	for i := range c.shards {
		s := &c.shards[i]
		s.Lock()
		s.slots, s.data = nil, nil
		s.Unlock()
	}
	return err
}
