package op

import (
	"encoding/binary"
	"slices"

	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/state"
)

// Most stateful operators keep their state by key, and the state of one key is called a group. This file has the store that they share. It
// evicts all groups to disk at once, and reads a group back when a row with its key arrives. An operator that waits for a watermark also
// has timers (timers.go), which give each group the event time at which it is due, so that the due groups can be found on disk too.

// Evictor is an operator that can move its state to disk. A step reads back the keys that it touches.
type Evictor interface {
	processors.Stateful
	// Attach tells the operator where its evicted state is. It comes before the first Evict, and after a Restore of state that was evicted in part.
	Attach(d Disk)
	// Evict moves the state to disk, between steps.
	Evict()
}

var (
	_ Evictor = (*Join)(nil)
	_ Evictor = (*ExpiringJoin)(nil)
	_ Evictor = (*Aggregate)(nil)
	_ Evictor = (*Closing)(nil)
	_ Evictor = (*Multiplicity)(nil)
	_ Evictor = (*TopK)(nil)
	_ Evictor = (*Regroup)(nil)
	_ Evictor = (*AsOf)(nil)
	_ Evictor = (*Sessions)(nil)
	_ Evictor = (*Sequence)(nil)
	_ Evictor = (*Threshold)(nil)
	_ Evictor = (*Running)(nil)
	_ Evictor = (*Derivations)(nil)
	_ Evictor = (*Recompute)(nil)
)

// These number the key ranges of an operator's evicted state (state.Cold.Part). An aggregate has one range for each function with DISTINCT.
const (
	groupsPart = iota
	groupsByTimePart
	firstDistinctPart

	pagesPart       = 0xf000
	directoryPart   = pagesPart - 1
	firstTimersPart = pagesPart + 1
)

// Disk is the evicted state of one operator.
type Disk struct {
	state.Cold
	pages *state.Pages
}

// NewDisk opens the evicted state of an operator.
func NewDisk(c state.Cold) Disk { return Disk{c, state.NewPages(c.Part(pagesPart))} }

// groupedOperator is an operator that can encode the state of each key (a group) as one record, for eviction and for incremental checkpoints.
// docs/internals/format/circuit.md specifies the records.
type groupedOperator interface {
	table() *state.Table
	// appendGroup appends the record of a group.
	appendGroup(dst []byte, g uint32) []byte
	// readGroup fills a group that was just added to the table.
	readGroup(g uint32, r *recordReader)
	// freeGroup frees what a group has beside its key.
	freeGroup(g uint32)
	// clearGroups frees all groups.
	clearGroups()
}

// store keeps the groups of an operator in memory or on disk, and finds those that are due. The embedded Cold has the groups on disk.
type store struct {
	state.Cold
	operator groupedOperator
	timers   []*timers
	// directory finds a group on disk by its key. It is nil unless the groups are stored under a time that the key does not determine.
	directory *directory
	// evictions counts the evictions, each of which invalidates the ids of all groups.
	evictions int

	keyBuffer state.Rows
}

// timeBytes is the length of what AppendTime appends.
const timeBytes = 8

// isByTime reports whether each group is stored on disk under the time at which it is due, followed by its key. The first of the store's
// timers then needs no keys of its own.
func (c *store) isByTime() bool {
	return c.directory != nil || len(c.timers) > 0 && c.timers[0].ofKeys != nil
}

// attach opens the key ranges on disk of the groups and of their timers. If the groups are stored by time, the first timers share their
// range. Groups that are already stored by key stay that way, so a directory is used only if there are none.
func (c *store) attach(d Disk) {
	c.Cold = d.Part(groupsPart)
	if len(c.timers) > 0 && c.timers[0].followsWatermark && !c.Used() {
		c.directory = &directory{Cold: d.Part(directoryPart)}
	}
	if c.isByTime() {
		c.Cold = d.Part(groupsByTimePart)
	}
	for i, t := range c.timers {
		t.cold = &c.Cold
		if i > 0 || !c.isByTime() {
			t.cold = new(d.Part(firstTimersPart + i))
		}
		if t.cold.Used() { // The earliest timer on disk is unknown, so the first search begins before all times.
			t.next = AppendTime(nil, Before)
		}
	}
}

// diskKeys returns the keys under which groups are on disk.
func (c *store) diskKeys(keys [][]byte) [][]byte {
	if !c.isByTime() {
		return keys
	}
	if c.directory != nil {
		return c.directory.locate(keys, timeOf(c.timers[0].next))
	}
	return withTimes(c.timers[0].ofKeys(keys), keys)
}

// keyOf is the inverse of diskKeys.
func (c *store) keyOf(stored []byte) []byte {
	if !c.isByTime() {
		return stored
	}
	return stored[timeBytes:]
}

func (c *store) keysOf(groups []uint32) [][]byte {
	keys := make([][]byte, len(groups))
	for i, g := range groups {
		keys[i] = c.operator.table().Key(g)
	}
	return keys
}

// updateTimers updates the timers of groups that may have come, changed or gone.
func (c *store) updateTimers(groups []uint32) {
	for _, t := range c.timers {
		t.update(groups)
	}
}

// afterRestore must be called after the groups were restored from a checkpoint. The timers then rebuild their indexes when they need them.
func (c *store) afterRestore() {
	for _, t := range c.timers {
		t.index = nil
	}
}

// memory is what the timers take.
func (c *store) memory() (bytes int64) {
	for _, t := range c.timers {
		bytes += t.index.memory()
	}
	return bytes
}

// fetch moves the evicted groups among keys into memory. It overwrites ids.
func (c *store) fetch(keys *state.Rows, ids []uint32) {
	if !c.Used() {
		return
	}
	c.operator.table().Lookup(keys, ids)
	var missing [][]byte
	for i, id := range ids[:keys.Len()] {
		if id == state.None {
			missing = append(missing, keys.Row(i))
		}
	}
	c.take(missing, nil)
}

// take moves the groups of some keys into memory, and returns their size. taken is nil, or the timers whose keys for these groups the caller
// has already removed from disk.
func (c *store) take(keys [][]byte, taken *timers) (bytes int) {
	var groups []uint32
	c.Take(c.diskKeys(keys), func(key, b []byte) {
		groups, bytes = append(groups, c.install(c.keyOf(key), b)), bytes+len(key)+len(b)
	})
	c.noteTaken(groups, taken)
	return bytes
}

// noteTaken moves the timers of groups that were just read back from disk into memory too. taken is as in take.
func (c *store) noteTaken(groups []uint32, taken *timers) {
	for _, t := range c.timers {
		if t != taken && t.cold != &c.Cold {
			t.remove(groups)
		}
	}
	if c.directory != nil {
		c.directory.sweepBudget += sweptPerGroup * len(groups) // The directory entries of these groups have become stale.
	}
	c.Commit()
	c.updateTimers(groups)
}

// install adds a group to the operator from its key and its record b, and returns its id.
func (c *store) install(key, b []byte) uint32 {
	var id [1]uint32
	c.operator.table().Upsert(c.keyBuffer.Set(key), id[:])
	c.operator.readGroup(id[0], &recordReader{b})
	return id[0]
}

// evict moves all groups to disk. It writes in the order of the keys, which the Backing takes with far less searching and merging.
func (c *store) evict() {
	table := c.operator.table()
	groups := table.Used()
	table.SortIDs(groups)
	var record []byte
	put := func(g uint32, key []byte) {
		record = c.operator.appendGroup(record[:0], g)
		c.Put(key, record)
	}
	for _, t := range c.timers {
		if t.cold == &c.Cold { // The keys of the groups themselves serve as these timers.
			continue
		}
		t.eachInOrder(groups, func(_ uint32, key []byte) {
			if timeOf(key) != Never {
				t.cold.Put(key, nil)
			}
		})
	}
	if c.isByTime() {
		c.timers[0].eachInOrder(groups, put)
	} else {
		for _, g := range groups {
			put(g, table.Key(g))
		}
	}
	if c.directory != nil {
		for _, g := range groups {
			record = AppendTime(record[:0], c.timers[0].index.times[g])
			c.directory.Put(table.Key(g), record)
		}
	}
	c.clear()
}

// sweepDirectory removes some directory entries of groups that have left the disk. It is called once all due groups were read back.
func (c *store) sweepDirectory() {
	next := c.timers[0].next
	switch {
	case c.directory == nil || c.directory.sweepBudget == 0:
	case timeOf(next) == Never && !c.Any(next, nil): // No group is left on disk.
		c.directory.Clear()
		*c.directory = directory{Cold: c.directory.Cold}
	default:
		c.directory.sweep(timeOf(next))
	}
}

// evictSingleGroup is the eviction of an operator with a single group. It moves most of the group's large sorted sets to disk (state.Pages), and keeps
// the rest in memory.
func (c *store) evictSingleGroup() {
	if c.operator.table().Len() == 0 {
		return
	}
	key, b := slices.Clone(c.operator.table().Key(0)), c.operator.appendGroup(nil, 0)
	c.clear()
	c.updateTimers([]uint32{c.install(key, b)})
}

// clear ends an eviction: it commits the writes, and frees the groups in memory.
func (c *store) clear() {
	c.Commit()
	c.operator.clearGroups()
	c.evictions++
	for _, t := range c.timers {
		t.index = &timeIndex{}
	}
}

// replay calls emit with the ids of all groups, in memory or on disk, a batch at a time. fitting returns how many of the given groups fit
// in one batch. emit may cause an eviction, which invalidates the ids, so some groups are then passed a second time. first is set only for
// batches whose groups have certainly not been passed before.
func (c *store) replay(fitting func(groups []uint32) int, emit func(groups []uint32, first bool) error) error {
	t := c.operator.table()
	for from, first := 0, true; from < t.IDs(); {
		var groups []uint32
		for ; from < t.IDs() && len(groups) < chunkRows; from++ {
			if t.Has(uint32(from)) {
				groups = append(groups, uint32(from))
			}
		}
		if n := fitting(groups); n < len(groups) {
			from, groups = int(groups[n]), groups[:n]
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
	return c.replayEvicted(fitting, emit)
}

// replayEvicted is the part of replay that reads the groups on disk back into memory, replayGroups at a time.
func (c *store) replayEvicted(fitting func(groups []uint32) int, emit func(groups []uint32, first bool) error) (err error) {
	var keys state.Rows
	// emitSome emits as many of the groups in keys as fit in one batch. It remembers the others by key, because an eviction during emit
	// would invalidate their ids.
	emitSome := func() error {
		groups := make([]uint32, keys.Len())
		keys.Hash()
		c.fetch(&keys, groups)
		c.operator.table().Lookup(&keys, groups)
		groups = slices.DeleteFunc(groups, func(g uint32) bool { return g == state.None })
		n := fitting(groups)
		keys.Reset(0)
		for _, key := range c.keysOf(groups[n:]) {
			keys.Append(key)
		}
		return emit(groups[:n], false)
	}
	keys.Reset(0)
	c.Peek(nil, nil, func(key, _ []byte) bool {
		keys.Append(c.keyOf(key))
		if keys.Len() == replayGroups {
			err = emitSome()
		}
		return err == nil
	})
	for err == nil && keys.Len() > 0 {
		err = emitSome()
	}
	return err
}

// replayGroups is how many evicted groups a replay reads at once.
const replayGroups = 128

// recordReader reads what the append functions below have written. The Backing's checksums protect it.
type recordReader struct{ rest []byte }

func (r *recordReader) int() int64 {
	v, n := binary.Varint(r.rest)
	r.rest = r.rest[n:]
	return v
}

func appendBytes(dst, b []byte) []byte { return append(binary.AppendVarint(dst, int64(len(b))), b...) }

func (r *recordReader) bytes() []byte { return r.next(r.int()) }

func (r *recordReader) next(n int64) []byte {
	b := r.rest[:n]
	r.rest = r.rest[n:]
	return b
}

// appendSpan appends the bytes that a span refers to in an arena. A span without bytes keeps its length, which its owner may use as a flag.
// That length is written as a negative number.
func appendSpan(dst []byte, arena *state.Arena, p arenaSpan) []byte {
	if p.ref == 0 {
		return binary.AppendVarint(dst, -1-int64(p.length))
	}
	return appendBytes(dst, arena.At(p.ref, int(p.length)))
}

// freeSpan frees the bytes of a span, if it has any.
func freeSpan(arena *state.Arena, p *arenaSpan) {
	if p.ref != 0 {
		arena.Remove(p.ref, int(p.length))
	}
	*p = arenaSpan{}
}

func (r *recordReader) span(arena *state.Arena) arenaSpan {
	n := r.int()
	if n < 0 {
		return arenaSpan{length: uint32(-1 - n)}
	}
	return arenaSpan{arena.Add(r.next(n)), uint32(n)}
}

func (r *recordReader) set(o *state.Ordered) (root uint32) {
	root, r.rest = o.ReadSet(r.rest)
	return root
}

// appendSpellings appends the other spellings of a group's key, such as 1.0 beside 1.00, each after its count. A zero ends the list.
func appendSpellings(dst []byte, s *spellings, g uint32) []byte {
	for spelling, count := range s.others[g] {
		dst = appendBytes(binary.AppendVarint(dst, count), []byte(spelling))
	}
	return append(dst, 0)
}

func (r *recordReader) spellings(s *spellings, g uint32) {
	for count := r.int(); count != 0; count = r.int() {
		s.add(g, string(r.bytes()), count)
	}
}
