package op

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"math"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/processors/state"
)

// This file has event-time timers, by which an operator finds the keys that a watermark makes due without reading all its state. They cover
// both the keys in memory and the keys that were evicted to disk.

// Before and Never are below and above every time.
const (
	Before int64 = math.MinInt64
	Never  int64 = math.MaxInt64
)

// TimeAt is entry i of a column of timestamps or dates, in the column's unit. A null is Never.
func TimeAt(col arrow.Array, i int) int64 {
	if col.IsNull(i) {
		return Never
	}
	if dates, ok := col.(*array.Date32); ok {
		return int64(dates.Value(i))
	}
	return int64(col.(*array.Timestamp).Value(i))
}

// AppendTime appends eight bytes whose order is that of the times; timeOf reads them.
func AppendTime(dst []byte, t int64) []byte {
	return binary.BigEndian.AppendUint64(dst, uint64(t)^1<<63)
}
func timeOf(b []byte) int64 { return int64(binary.BigEndian.Uint64(b) ^ 1<<63) }

// timers orders the groups of a store, which are the states of an operator's keys, by the event time at which each is due. For example, the
// group of a window is due when the window closes. Each evicted group has a key on disk: that time, followed by the group's own key.
type timers struct {
	store *store
	// One of these computes the time at which a group is due: ofKeys from its key, or ofGroup from its state. The time may be Never.
	ofKeys  func(keys [][]byte) []int64
	ofGroup func(g uint32) int64
	// byKey says that groups with the same time must come in the order of their keys.
	byKey bool
	// followsWatermark says that the method earliestDue is called with ever later times. The groups can then be stored on disk in the order in which
	// they are due (see directory).
	followsWatermark bool
	// index has the groups in memory. It is nil until it is needed.
	index *timeIndex
	// cold has the timers on disk. None of their keys is less than next, so a search can begin there.
	cold *state.Cold
	next []byte
}

// addTimers registers timers with the store, which keeps them up to date from then on.
func (c *store) addTimers(t timers) *timers {
	t.store, t.next = c, AppendTime(nil, Never)
	c.timers = append(c.timers, &t)
	return &t
}

// withTimes returns the keys that timers have on disk: each time, followed by the key of its group.
func withTimes(times []int64, keys [][]byte) [][]byte {
	out := make([][]byte, len(keys))
	var block scratch
	for i, key := range keys {
		out[i] = append(AppendTime(block.take(timeBytes+len(key)), times[i]), key...)
	}
	return out
}

func (t *timers) timesOf(groups []uint32) []int64 {
	if t.ofKeys != nil {
		return t.ofKeys(t.store.keysOf(groups))
	}
	times := make([]int64, len(groups))
	for i, g := range groups {
		times[i] = t.ofGroup(g)
	}
	return times
}

// update brings the index up to date for groups that may have come, changed or gone.
func (t *timers) update(groups []uint32) {
	if t.index == nil {
		return
	}
	var changed []uint32
	for _, g := range groups {
		if !t.store.operator.table().Has(g) {
			t.index.remove(g)
		} else if t.ofKeys == nil || !t.index.has(g) { // A time that follows from the key never changes.
			changed = append(changed, g)
		}
	}
	for i, time := range t.timesOf(changed) {
		t.index.set(changed[i], time)
	}
}

// remove deletes the timers on disk of groups that are in memory.
func (t *timers) remove(groups []uint32) {
	for _, key := range withTimes(t.timesOf(groups), t.store.keysOf(groups)) {
		if timeOf(key) != Never {
			t.cold.Delete(key)
		}
	}
}

// eachInOrder calls fn with each group and the key that its timer has on disk, sorted by due time and then by the group's key. groups must
// already be sorted by key.
func (t *timers) eachInOrder(groups []uint32, fn func(g uint32, key []byte)) {
	type entry struct {
		time  int64
		place int
	}
	t.buildIndex()
	entries := make([]entry, len(groups))
	for i, g := range groups {
		entries[i] = entry{t.index.times[g], i}
	}
	slices.SortFunc(entries, func(a, b entry) int { return cmp.Or(cmp.Compare(a.time, b.time), a.place-b.place) })
	var key []byte
	for _, e := range entries {
		g := groups[e.place]
		key = append(AppendTime(key[:0], e.time), t.store.operator.table().Key(g)...)
		if bytes.Compare(key, t.next) < 0 {
			t.next = slices.Clone(key)
		}
		fn(g, key)
	}
}

// loadedKeys is the most timers that are read before their groups.
const loadedKeys = 256

// load moves evicted groups into memory in the order of their timers, from the key from on. It stops at the time to, or after about size
// bytes, and returns the key of the next timer.
func (t *timers) load(from []byte, to int64, size int) []byte {
	c, most := t.store, FirstSlice
	for size > 0 && timeOf(from) < to {
		var groups []uint32
		var keys [][]byte
		from = t.cold.TakeRange(from, AppendTime(nil, to), func(key, record []byte) bool {
			size -= dueGroupBytes + len(key) + len(record)
			if t.cold == &c.Cold { // The groups are stored under their timers' keys, so this record is the group itself.
				groups = append(groups, c.install(key[timeBytes:], record))
			} else {
				keys = append(keys, slices.Clone(key[timeBytes:]))
			}
			return size > 0 && len(keys) < most
		})
		c.noteTaken(groups, t)
		// The size of a group is known only once it is read, so the number of keys follows the size of the last groups.
		if read := c.take(keys, t); len(keys) > 0 {
			size -= read
			most = min(NextSlice(len(keys), read, size), loadedKeys)
		}
		if from == nil {
			from = AppendTime(nil, Never)
		}
	}
	return from
}

func (t *timers) buildIndex() {
	if t.index == nil {
		t.index = &timeIndex{}
		for groups := range slices.Chunk(t.store.operator.table().Used(), chunkRows) {
			t.update(groups)
		}
	}
}

// inMemory returns the first of the groups in memory that are due in [from, to).
func (t *timers) inMemory(from, to int64, most int) []uint32 {
	t.buildIndex()
	return t.index.between(from, to, most)
}

// dueBetween returns the groups that are due in [from, to), and moves them into memory.
func (t *timers) dueBetween(from, to int64) []uint32 {
	if from <= timeOf(t.next) {
		t.next = t.load(t.next, to, math.MaxInt)
	} else {
		t.load(AppendTime(nil, from), to, math.MaxInt)
	}
	return t.inMemory(from, to, math.MaxInt)
}

// hasDue reports whether a group may be due in [from, to). It moves nothing into memory, so it may be called between steps.
func (t *timers) hasDue(from, to int64) bool {
	if t.index == nil && t.ofKeys == nil { // Building the index would call ofGroup, which may read from disk.
		return true
	}
	return len(t.inMemory(from, to, 1)) > 0 || t.hasEvicted(from, to)
}

// hasEvicted is hasDue for the groups on disk.
func (t *timers) hasEvicted(from, to int64) bool {
	from = max(from, timeOf(t.next))
	return from < to && t.cold.Any(AppendTime(nil, from), AppendTime(nil, to))
}

// dueGroupBytes is about the working memory that an operator needs for a due group, beside the group's state.
const dueGroupBytes = 128

// earliestDue returns the earliest groups that are due before a time, for about size bytes of work, and moves them into memory. Each of them is due
// before until. No other group is due before until - 1, so only groups with the same time can be divided between two calls. more says that
// further groups may be due before the given time.
func (t *timers) earliestDue(before int64, size int) (groups []uint32, until int64, more bool) {
	most := max(size/dueGroupBytes, 1)
	// Groups in memory count only up to the first timer on disk. One more group than fits shows where this call must stop.
	groups = t.inMemory(Before, min(before, timeOf(t.next)), most+1)
	if len(groups) <= most && timeOf(t.next) < before {
		t.next = t.load(t.next, before, size)
		if timeOf(t.next) >= before {
			t.store.sweepDirectory()
		}
		groups = t.inMemory(Before, min(before, timeOf(t.next)), most+1)
	}
	until = min(before, timeOf(t.next))
	if len(groups) > most {
		until = t.index.times[groups[most]]
		groups = t.keepBefore(groups, until)
	}
	if len(groups) > 0 || until == before {
		return groups, until, until < before
	}
	return t.dueAt(until, most), until + 1, true
}

// keepBefore removes the groups that are not due before a time.
func (t *timers) keepBefore(groups []uint32, time int64) []uint32 {
	return slices.DeleteFunc(groups, func(g uint32) bool { return t.index.times[g] >= time })
}

// dueAt returns up to most of the groups that are due at the earliest time, when there are too many for one call of earliestDue.
func (t *timers) dueAt(time int64, most int) []uint32 {
	if !t.byKey {
		return t.inMemory(time, time+1, most)
	}
	table, groups := t.store.operator.table(), t.inMemory(time, time+1, math.MaxInt)
	if timeOf(t.next) == time {
		groups = slices.DeleteFunc(groups, func(g uint32) bool { return bytes.Compare(table.Key(g), t.next[timeBytes:]) >= 0 })
	}
	table.SortIDs(groups)
	return groups[:min(most, len(groups))]
}
