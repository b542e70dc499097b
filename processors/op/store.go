package op

import (
	"encoding/binary"
	"slices"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// Evictor is an operator that can move its state to disk. A step reads back the keys that it touches.
type Evictor interface {
	processors.Stateful
	// Evicts reports whether this operator can.
	Evicts() bool
	// Attach tells the operator where its evicted state is. It comes before the first Evict, and after a Restore of state that was evicted in part.
	Attach(cold state.Cold)
	// Evict moves the state to disk, between steps. A group of more than large bytes stays, since each change would read it whole.
	Evict(large int)
}

var (
	_ Evictor = (*Join)(nil)
	_ Evictor = (*Aggregate)(nil)
	_ Evictor = (*Buckets)(nil)
	_ Evictor = (*Multiplicity)(nil)
	_ Evictor = (*TopK)(nil)
	_ Evictor = (*Regroup)(nil)
	_ Evictor = (*AsOf)(nil)
)

// grouped is an operator whose state is a record for each key of a Table: docs/internals/format/circuit.md.
type grouped interface {
	table() *state.Table
	// appendGroup appends the record of a group.
	appendGroup(dst []byte, g uint32) []byte
	// readGroup fills a group that was just added to the table.
	readGroup(g uint32, r *record)
	// clearGroups frees all groups.
	clearGroups()
}

// coldGroups is the evicted groups of an operator.
type coldGroups struct {
	state.Cold
	of grouped
	// times, when set, returns a time for each key. Groups are then stored in its order.
	times func(keys [][]byte) []int64
	// evictions counts how often the ids of groups have become invalid.
	evictions int

	one state.Rows
}

// timeBytes is the length of what appendTime appends.
const timeBytes = 8

// stored returns the keys under which groups are on disk.
func (c *coldGroups) stored(keys [][]byte) [][]byte {
	if c.times == nil || len(keys) == 0 {
		return keys
	}
	out := make([][]byte, len(keys))
	for i, t := range c.times(keys) {
		out[i] = append(appendTime(nil, t), keys[i]...)
	}
	return out
}

// keyOf is the inverse of stored.
func (c *coldGroups) keyOf(stored []byte) []byte {
	if c.times == nil {
		return stored
	}
	return stored[timeBytes:]
}

// fetch moves the evicted groups among keys into memory. It overwrites ids.
func (c *coldGroups) fetch(keys *state.Rows, ids []uint32) {
	if !c.Used() {
		return
	}
	c.of.table().Lookup(keys, ids)
	var missing [][]byte
	for i, id := range ids[:keys.Len()] {
		if id == state.None {
			missing = append(missing, keys.Row(i))
		}
	}
	c.Take(c.stored(missing), func(key, b []byte) { c.install(c.keyOf(key), b) })
}

func (c *coldGroups) install(key, b []byte) uint32 {
	var id [1]uint32
	c.of.table().Upsert(c.one.Set(key), id[:])
	c.of.readGroup(id[0], &record{b})
	return id[0]
}

func (c *coldGroups) evict(large int) {
	t := c.of.table()
	var kept [][2][]byte
	var b []byte
	_ = inChunks(t.IDs(), t.Has, func(groups []uint32) error {
		keys := make([][]byte, len(groups))
		for i, g := range groups {
			keys[i] = t.Key(g)
		}
		for i, key := range c.stored(keys) {
			if b = c.of.appendGroup(b[:0], groups[i]); len(b) > large {
				kept = append(kept, [2][]byte{slices.Clone(keys[i]), slices.Clone(b)})
			} else {
				c.Put(key, b)
			}
		}
		return nil
	})
	c.Commit()
	c.of.clearGroups()
	c.evictions++
	for _, k := range kept {
		c.install(k[0], k[1])
	}
}

// replay calls emit for all groups, in memory or not, in chunks. emit may cause an eviction, so a group may come several times: first is
// set in one of them at most, before the others.
func (c *coldGroups) replay(t *state.Table, emit func(groups []uint32, first bool) error) (err error) {
	for from, first := 0, true; from < t.IDs(); {
		var groups []uint32
		for ; from < t.IDs() && len(groups) < chunkRows; from++ {
			if t.Has(uint32(from)) {
				groups = append(groups, uint32(from))
			}
		}
		evictions := c.evictions
		if err := emit(groups, first); err != nil {
			return err
		}
		if c.evictions != evictions {
			from, first = 0, false
		}
	}
	if !c.Used() {
		return nil
	}
	var keys state.Rows
	flush := func() {
		ids := make([]uint32, keys.Len())
		keys.Hash()
		c.fetch(&keys, ids)
		t.Lookup(&keys, ids)
		err = emit(slices.DeleteFunc(ids, func(g uint32) bool { return g == state.None }), false)
		keys.Reset(0)
	}
	keys.Reset(0)
	c.Keys(func(key []byte) bool {
		if keys.Append(c.keyOf(key)); keys.Len() == replayGroups {
			flush()
		}
		return err == nil
	})
	if err == nil {
		flush()
	}
	return err
}

// replayGroups is how many evicted groups a replay reads at once.
const replayGroups = 128

// record reads what the append functions below have written. The Backing's checksums protect it.
type record struct{ rest []byte }

func (r *record) int() int64 {
	v, n := binary.Varint(r.rest)
	r.rest = r.rest[n:]
	return v
}

func appendBytes(dst, b []byte) []byte { return append(binary.AppendVarint(dst, int64(len(b))), b...) }

func (r *record) bytes() []byte { return r.next(r.int()) }

func (r *record) next(n int64) []byte {
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

// appendPlace appends the bytes of a place. One without bytes keeps its length, which may be a mark.
func appendPlace(dst []byte, arena *state.Arena, p place) []byte {
	if p.ref == 0 {
		return binary.AppendVarint(dst, -1-int64(p.length))
	}
	return appendBytes(dst, arena.At(p.ref, int(p.length)))
}

func (r *record) place(arena *state.Arena) place {
	n := r.int()
	if n < 0 {
		return place{length: uint32(-1 - n)}
	}
	return place{arena.Add(r.next(n)), uint32(n)}
}

// appendSet appends the counts and strings of a multiset, and a zero.
func appendSet(dst []byte, o *state.Ordered, root uint32) []byte {
	o.Each(root, func(n uint32, count int64) {
		dst = o.AppendKey(binary.AppendVarint(binary.AppendVarint(dst, count), int64(o.KeyLen(n))), n)
	})
	return append(dst, 0)
}

func (r *record) set(o *state.Ordered) (root uint32) {
	for count := r.int(); count != 0; count = r.int() {
		root = o.Add(root, r.bytes(), count)
	}
	return root
}

// appendSpellings appends the counts and bytes of a group's other spellings, and a zero.
func appendSpellings(dst []byte, s *spellings, g uint32) []byte {
	for spelling, count := range s.others[g] {
		dst = appendBytes(binary.AppendVarint(dst, count), []byte(spelling))
	}
	return append(dst, 0)
}

func (r *record) spellings(s *spellings, g uint32) {
	for count := r.int(); count != 0; count = r.int() {
		s.add(g, string(r.bytes()), count)
	}
}
