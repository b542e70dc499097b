package heap

import (
	"bytes"
	"context"
	"encoding/binary"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/delta"
)

// This file is the row cache, which serves reads by key without a search in Pebble. It is divided into shards, each with its own mutex. A
// shard packs its entries into byte slices (chunks), and finds them through a hash table. An epoch in this file is the cache's counter of
// writes, not the epoch of a Position. getCached is the path of a read, and rowCache.write that of a write.

const (
	cacheShards = 256
	// cacheChunk is the unit in which a shard grows, and in which it looks for entries to evict. An entry takes at most half a chunk.
	cacheChunk = 8 << 10
	// slotBytes is the approximate memory that an entry takes in its shard's hash table.
	slotBytes = 32
	// slotSlack is spare room in an entry, so that a row whose numbers grow can be updated in place.
	slotSlack = 4
)

// rowCache has the newest committed values of the rows and index entries that were read by key, and remembers the keys that were absent. It
// saves a read from Pebble, which searches the memtables and a block of every level. The cache holds few pointers, so it costs the garbage
// collector little.
//
// A write hides the entries of its keys before Pebble shows it, and updates them afterwards, so the write becomes visible all at once. The
// epoch is a counter that each write advances. Each entry records the epoch since which its value is unchanged, so the entry also serves
// the snapshots that were taken since then.
type rowCache struct {
	limit int // the size of one shard in bytes; 0 disables the cache
	// epoch is odd during a write. A reader loads it before it reads Pebble or takes a snapshot.
	epoch       atomic.Uint64
	shards      [cacheShards]cacheShard
	hidden      []Edit // the cached keys of the running write, with their new values
	emptyRanges emptyRangeCache
}

// hiddenEpoch marks an entry whose key is being written. newestEpoch is that of a reader without a snapshot.
const hiddenEpoch, newestEpoch = math.MaxUint64, math.MaxUint64 - 1

// cacheShard evicts by the clock algorithm: its hand moves from chunk to chunk, and keeps the entries that were read since its last visit.
type cacheShard struct {
	sync.Mutex
	slots  cacheSlots
	chunks [][]byte
	hand   int // the chunk that takes new entries
}

// cacheEntry begins with the fields below. The Pebble key and the room for its value follow.
type cacheEntry []byte

const (
	entryEpoch  = 0  // uint64
	entrySize   = 8  // uint16: of the whole entry
	entryKey    = 10 // uint16: the key's length
	entryValue  = 12 // uint16: the value's length plus one, or 0 if the key is absent
	entryRead   = 14 // byte: 1 if the entry was read since the hand's last visit
	entryHeader = 15
)

func (e cacheEntry) field(at int) int   { return int(binary.LittleEndian.Uint16(e[at:])) }
func (e cacheEntry) setField(at, n int) { binary.LittleEndian.PutUint16(e[at:], uint16(n)) }
func (e cacheEntry) epoch() uint64      { return binary.LittleEndian.Uint64(e[entryEpoch:]) }
func (e cacheEntry) key() []byte        { return e[entryHeader:][:e.field(entryKey)] }
func (e cacheEntry) valueBuffer() []byte {
	return e[entryHeader+e.field(entryKey) : e.field(entrySize)]
}

// set stores a value, which must fit. A nil value records that the key is absent.
func (e cacheEntry) set(epoch uint64, value []byte) {
	binary.LittleEndian.PutUint64(e[entryEpoch:], epoch)
	e.setField(entryValue, 0)
	if value != nil {
		e.setField(entryValue, 1+copy(e.valueBuffer(), value))
	}
}

// lock locks the shard of a key, and returns the key's hash and its entry, which may be nil.
func (c *rowCache) lock(key []byte) (*cacheShard, uint32, cacheEntry) {
	shard, h := cacheHash(key)
	s := &c.shards[shard]
	s.Lock()
	if place := s.slots.get(h); place != 0 { // place-1 is the entry's chunk times cacheChunk, plus its offset.
		if e := cacheEntry(s.chunks[(place-1)/cacheChunk][(place-1)%cacheChunk:]); bytes.Equal(e.key(), key) {
			return s, h, e
		}
	}
	return s, h, nil
}

// get appends to dst the value that a key has for a reader that sees the writes up to an epoch. value is nil if the key is known to be
// absent.
func (c *rowCache) get(dst, key []byte, epoch uint64) (value []byte, known bool) {
	if c.limit == 0 {
		return nil, false
	}
	s, _, e := c.lock(key)
	defer s.Unlock()
	if e == nil || e.epoch() > epoch {
		return nil, false
	}
	e[entryRead] = 1
	n := e.field(entryValue)
	if n == 0 {
		return nil, true
	}
	return append(nonNil(dst), e.valueBuffer()[:n-1]...), true
}

// nonNil keeps a value of no bytes apart from an absent value.
func nonNil(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}

// add caches what a reader has found in Pebble, unless a write has run since the reader loaded epoch. It reports whether it has added an
// entry and the shard is still less than half full.
func (c *rowCache) add(epoch uint64, key, value []byte) (hasRoom bool) {
	if c.limit == 0 || epoch%2 == 1 {
		return false
	}
	s, h, e := c.lock(key)
	defer s.Unlock()
	before := s.slots.used
	if e == nil && c.epoch.Load() == epoch {
		s.insert(c.limit, h, epoch, key, value)
	}
	return s.slots.used > before && len(s.chunks)*cacheChunk+s.slots.used*slotBytes < c.limit/2
}

// insert adds an entry unless it is too large. The shard may grow to limit bytes.
func (s *cacheShard) insert(limit int, hash uint32, epoch uint64, key, value []byte) {
	size, chunkSize := entryHeader+len(key)+len(value)+slotSlack, min(cacheChunk, limit)
	if size > chunkSize/2 {
		return
	}
	for visited := 0; len(s.chunks) == 0 || len(s.chunks[s.hand])+size > chunkSize; visited++ {
		if (len(s.chunks)+1)*chunkSize+s.slots.used*slotBytes <= limit {
			s.hand, s.chunks = len(s.chunks), append(s.chunks, make([]byte, 0, chunkSize))
		} else if visited == 2 { // all entries are in use, and one read must not pay for a sweep of the whole shard
			return
		} else {
			s.hand = (s.hand + 1) % len(s.chunks)
			s.evict()
		}
	}
	at := len(s.chunks[s.hand])
	s.slots.set(hash, cachePlace(s.hand, at))
	s.chunks[s.hand] = s.chunks[s.hand][:at+size]
	e := cacheEntry(s.chunks[s.hand][at:])
	e.setField(entrySize, size)
	e.setField(entryKey, copy(e[entryHeader:], key))
	e[entryRead] = 0
	e.set(epoch, value)
}

// evict removes the unread entries of the chunk under the hand, and moves the other entries to its front.
func (s *cacheShard) evict() {
	chunk, kept := s.chunks[s.hand], 0
	for at := 0; at < len(chunk); {
		e := cacheEntry(chunk[at:])
		size := e.field(entrySize)
		switch _, h := cacheHash(e.key()); {
		case s.slots.get(h) != cachePlace(s.hand, at): // the key has a newer entry, or none
		case e[entryRead] == 0:
			s.slots.remove(h)
		default:
			e[entryRead] = 0
			s.slots.set(h, cachePlace(s.hand, kept))
			kept += copy(chunk[kept:], e[:size])
		}
		at += size
	}
	s.chunks[s.hand] = chunk[:kept]
}

// maxHiddenKeys is the number of keys above which a write empties the cache. Looking each one up would keep other writes waiting for too long.
const maxHiddenKeys = 100_000

// write calls apply, which makes the keys of b visible in Pebble, and keeps the cache consistent with it. A nil b means that apply may
// write any key. Only one write runs at a time.
func (c *rowCache) write(b *pebble.Batch, apply func() error) error {
	if c.limit == 0 {
		return apply()
	}
	next := c.epoch.Add(1) + 1 // The epoch is odd until the write has ended, and is then next.
	defer c.epoch.Add(1)
	if b == nil || b.Count() > maxHiddenKeys || !c.hide(b) {
		c.clear()
	}
	err := apply()
	for _, changed := range slices.Backward(c.hidden) { // backwards, so that the last value of a key wins
		s, h, e := c.lock(changed.Key)
		switch {
		case e == nil || e.epoch() != hiddenEpoch || err != nil:
		case len(changed.Row) <= len(e.valueBuffer()):
			e.set(next, changed.Row)
		default:
			s.slots.remove(h)
			s.insert(c.limit, h, next, changed.Key, changed.Row)
		}
		s.Unlock()
	}
	clear(c.hidden)
	c.hidden = c.hidden[:0]
	return err
}

// hide hides the entries of the keys that b writes. It reports false if b does not list those keys one by one.
func (c *rowCache) hide(b *pebble.Batch) bool {
	for r := b.Reader(); ; {
		kind, key, value, ok, err := r.Next()
		switch {
		case !ok:
			return err == nil
		case key[0] != spaceRow && key[0] != spaceIndex:
			continue
		case kind == pebble.InternalKeyKindSet:
			value = nonNil(value)
			c.emptyRanges.excludeKey(key)
		case kind != pebble.InternalKeyKindDelete:
			return false
		}
		s, _, e := c.lock(key)
		if e != nil {
			e.set(hiddenEpoch, nil)
			c.hidden = append(c.hidden, Edit{Key: key, Row: value})
		}
		s.Unlock()
	}
}

func (c *rowCache) clear() {
	c.emptyRanges.clear()
	for i := range c.shards {
		s := &c.shards[i]
		s.Lock()
		s.slots, s.chunks = cacheSlots{}, nil
		s.Unlock()
	}
}

// getCached appends the value of a row or an index entry to dst. snap is nil for the newest state.
func (s *Store) getCached(snap *Snapshot, dst []byte, space byte, id delta.RelationID, key []byte) (value []byte, found bool, err error) {
	if snap == nil {
		err = s.Await(context.Background(), id)
	} else {
		snap, err = snap.snapshotFor(id)
	}
	if err != nil {
		return nil, false, err
	}
	var stack [128]byte
	pebbleKey := appendKey(stack[:0], space, id, key)
	// readEpoch dates what is read from Pebble. A cached entry serves this reader if it is no newer than maxEpoch.
	from := getter(s.db)
	readEpoch, maxEpoch := s.rowCache.epoch.Load(), uint64(newestEpoch)
	if snap != nil {
		from = snap.s
		readEpoch, maxEpoch = snap.epoch, snap.epoch
	}
	if value, known := s.rowCache.get(dst, pebbleKey, maxEpoch); known {
		return value, value != nil, nil
	}
	absent, isInEmptyRange := s.rowCache.emptyRanges.check(pebbleKey, maxEpoch)
	if absent {
		return nil, false, nil
	}
	value, found, err = get(from, dst, bytes.Clone(pebbleKey)) // Without the clone, stack would escape to the Go heap.
	switch {
	case err != nil:
	case found:
		hasRoom := s.rowCache.add(readEpoch, pebbleKey, value[len(dst):])
		if hasRoom && space == spaceRow {
			s.readAhead(readEpoch, id, key)
		}
	default:
		s.rowCache.add(readEpoch, pebbleKey, nil)
		if !isInEmptyRange {
			s.findEmptyRange(space, id, key)
		}
	}
	return value, found, err
}
