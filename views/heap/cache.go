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
	// cacheChunk is the size of the byte slices (chunks) into which a shard of the row cache packs its entries. A shard grows and evicts a
	// chunk at a time. An entry takes at most half a chunk.
	cacheChunk = 8 << 10
	// slotBytes is the approximate memory that an entry takes in its shard's hash table.
	slotBytes = 32
	// slotSlack is the number of spare bytes in a cache entry, so that a row that grows slightly can be updated in place.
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
	// epoch is advanced at the start and at the end of each write, so it is odd during a write. A reader loads it before it reads Pebble or
	// takes a snapshot.
	epoch       atomic.Uint64
	shards      [cacheShards]cacheShard
	hidden      []Edit // the keys whose entries the current write has hidden from readers, with their new values
	emptyRanges emptyRangeCache
}

// These are two special values of the row cache's write counter, its epoch. hiddenEpoch marks an entry whose key is being written. It is
// above every reader's epoch, so no reader uses the entry. newestEpoch is the epoch of a reader without a snapshot, which accepts every other
// entry.
const hiddenEpoch, newestEpoch = math.MaxUint64, math.MaxUint64 - 1

// cacheShard is one independently locked part of the row cache. It evicts by the clock algorithm: the hand moves from chunk to chunk, and
// keeps only the entries that were read since its last visit.
type cacheShard struct {
	sync.Mutex
	slots  cacheSlots
	chunks [][]byte
	hand   int // the chunk that takes new entries
}

// cacheEntry is the encoding of one entry of the row cache. It begins with a header, whose fields are at the offsets below. The Pebble key
// and the room for the value follow.
type cacheEntry []byte

const (
	entryEpoch  = 0  // uint64: the value of rowCache.epoch since which the cached value is unchanged
	entrySize   = 8  // uint16: the size of the whole entry
	entryKey    = 10 // uint16: the key's length
	entryValue  = 12 // uint16: the value's length plus one, or 0 if the key is absent
	entryRead   = 14 // byte: 1 if the entry was read since the last eviction pass over its chunk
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

// lock locks the shard of a key. It returns the shard, which the caller must unlock, the key's hash, and the key's entry or nil.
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

// get appends the cached value of a key to dst. epoch is the cache's write counter as the reader's snapshot saw it, and an entry that has
// changed since then is not used. known is false on a cache miss. If known is true and value is nil, the key is absent from the store.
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

// nonNil returns an empty slice instead of nil. This package uses nil for an absent value, so an empty value must not be nil.
func nonNil(b []byte) []byte {
	if b == nil {
		return []byte{}
	}
	return b
}

// add caches a value that a reader has found in Pebble, or the key's absence if value is nil. epoch is the cache's write counter from before
// that read. Nothing is cached if a write has run since, because the value may be stale. add reports whether it has added an entry and the
// shard is still less than half full.
func (c *rowCache) add(epoch uint64, key, value []byte) (hasRoom bool) {
	// An odd epoch means that a write was running when the reader began.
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
	// Until the chunk at the hand has room, the shard gets a new chunk if its limit allows that, and otherwise sweeps the next chunk.
	for visited := 0; len(s.chunks) == 0 || len(s.chunks[s.hand])+size > chunkSize; visited++ {
		if (len(s.chunks)+1)*chunkSize+s.slots.used*slotBytes <= limit {
			s.hand, s.chunks = len(s.chunks), append(s.chunks, make([]byte, 0, chunkSize))
			// Two chunks were swept without making room, so their entries are in use. The new entry is dropped, because one read must not pay for
			// a sweep of the whole shard.
		} else if visited == 2 {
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

// evict sweeps the chunk at which the clock hand points. It removes the entries that were not read since the last sweep, and moves the other
// entries to the front of the chunk.
func (s *cacheShard) evict() {
	chunk, kept := s.chunks[s.hand], 0
	for at := 0; at < len(chunk); {
		e := cacheEntry(chunk[at:])
		size := e.field(entrySize)
		switch _, h := cacheHash(e.key()); {
		case s.slots.get(h) != cachePlace(s.hand, at): // The entry is obsolete, because the hash table no longer points to it.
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

// maxHiddenKeys is the number of keys above which a write empties the row cache instead of updating it. Looking each key up would keep other
// writes waiting for too long.
const maxHiddenKeys = 100_000

// write calls apply, which makes the writes of b visible in Pebble, and keeps the cache consistent with Pebble. A nil b means that apply may
// write any key, so the cache is emptied. The caller ensures that only one write runs at a time.
func (c *rowCache) write(b *pebble.Batch, apply func() error) error {
	if c.limit == 0 {
		return apply()
	}
	next := c.epoch.Add(1) + 1 // The counter is odd until the write has ended. The variable next is its value after that.
	defer c.epoch.Add(1)
	if b == nil || b.Count() > maxHiddenKeys || !c.hide(b) {
		c.clear()
	}
	err := apply()
	for _, changed := range slices.Backward(c.hidden) { // backwards, so that the last value of a key wins
		s, h, e := c.lock(changed.Key)
		switch {
		// Nothing is updated if the entry was evicted, or already has the key's last value. After a failed write, the entry stays hidden.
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

// hide makes readers ignore the cached entries of the keys that b writes, and lists those keys in c.hidden. It returns false if b has an
// operation whose keys it cannot enumerate, such as a range deletion.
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
			// The key is about to exist, so no cached range of absent keys may contain it.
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

// getCached appends the value of a row or an index entry to dst. It tries the row cache before Pebble, and caches what it reads from Pebble.
// snap is nil for a read of the newest state.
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
	// Both epochs are values of the cache's write counter. A value that is read from Pebble is cached as of readEpoch. A cached entry serves
	// this reader only if the entry is no newer than maxEpoch.
	from := getter(s.db)
	readEpoch, maxEpoch := s.rowCache.epoch.Load(), uint64(newestEpoch)
	if snap != nil {
		from = snap.s
		readEpoch, maxEpoch = snap.epoch, snap.epoch
	}
	if value, known := s.rowCache.get(dst, pebbleKey, maxEpoch); known {
		return value, value != nil, nil
	}
	// The cache also knows ranges of absent keys. A key may lie in such a range without being absent for this reader, if its snapshot is older.
	absent, isInEmptyRange := s.rowCache.emptyRanges.check(pebbleKey, maxEpoch)
	if absent {
		return nil, false, nil
	}
	value, found, err = get(from, dst, bytes.Clone(pebbleKey)) // Without the clone, the array named stack would escape to the Go heap.
	switch {
	case err != nil:
	case found:
		hasRoom := s.rowCache.add(readEpoch, pebbleKey, value[len(dst):])
		// While the cache is less than half full, the rows that follow this one are cached too.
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
