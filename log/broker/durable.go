package broker

import (
	"slices"
	"sort"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/log/admission"
	"github.com/miracledb/miracledb/log/segment"
)

// durable is the part of the log that readers see: the log's state as of the last durable append, each partition's segments, and the tail. The tail
// is a cache of the newest appends in memory. The committer adds each append to the tail once it is durable in the journal. An append may be
// evicted only after the flusher has written it to segments. Evicted elements are cleared in place, so a reader must copy what it needs before it
// releases mu.
type durable struct {
	damages damages
	keep    int64        // appends that are already in segments are evicted while the tail exceeds this many bytes
	repairs atomic.Int64 // counts the rebuilds of indexes of aborted transactions, so that abortedIn can detect one
	// isReaderBehind is set if the last ReadFrom had to read from the segments.
	isReaderBehind atomic.Bool

	mu struct {
		sync.RWMutex
		state      *state
		tail       []tailEntry // consecutive appends up to state.sequence
		bytes      int64       // the memory that tail takes
		flushed    uint64      // sequence of the last append in segments and commit index
		partitions map[log.Partition]*partitionView
		changed    chan struct{} // closed and replaced when an append becomes durable, or the log stops
		stopped    error         // why the log has stopped, or nil
	}
}

// tailEntry is a durable append that is cached in memory.
type tailEntry struct {
	entry log.Entry
	parts []batchInfo
	size  int64 // bytes of its batches
	// budgeted also counts their decompressed forms.
	budgeted int64
}

// entryMemory and batchMemory estimate the overhead in memory, in bytes, of a cached append and of each of its batches.
const (
	entryMemory = 512
	batchMemory = 320
)

func (e *tailEntry) memory() int64 {
	return e.budgeted + entryMemory + int64(len(e.entry.Batches))*batchMemory
}

// partitionView has the two places from which a partition is read: its segments on disk, and its newest batches, which are cached in memory.
type partitionView struct {
	store *segment.Store
	tail  []tailBatch
}

// tailBatch is one batch of an append that is cached in memory. It has the offsets [base, next).
type tailBatch struct {
	base, next   int64
	bytes        []byte
	maxTimestamp int64
	position     log.Position
}

func newDurable(s *state, keep int64) *durable {
	d := &durable{keep: keep}
	d.mu.state, d.mu.flushed = s, s.sequence
	d.mu.partitions = map[log.Partition]*partitionView{}
	d.mu.changed = make(chan struct{})
	return d
}

// commit applies appends and state changes that have become durable, and makes them visible to readers.
func (d *durable) commit(items []*item) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, it := range items {
		d.mu.state.apply(it)
		if !it.isAppend() {
			continue
		}
		e := tailEntry{it.entry, it.parts, it.size, it.budgeted()}
		d.mu.tail = append(d.mu.tail, e)
		d.mu.bytes += e.memory()
		for i := range it.entry.Batches {
			b := &it.entry.Batches[i]
			v := d.viewLocked(b.Partition)
			v.tail = append(v.tail, tailBatch{
				base: b.BaseOffset, next: b.BaseOffset + int64(b.Records), bytes: b.Batch,
				maxTimestamp: it.parts[i].maxTimestamp, position: it.entry.Position,
			})
		}
	}
	d.evictLocked()
	d.signalLocked()
}

func (d *durable) signalLocked() {
	close(d.mu.changed)
	d.mu.changed = make(chan struct{})
}

// stop makes every reader that waits for a new append fail with cause.
func (d *durable) stop(cause error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.mu.stopped == nil {
		d.mu.stopped = cause
		d.signalLocked()
	}
}

func (d *durable) viewLocked(p log.Partition) *partitionView {
	v := d.mu.partitions[p]
	if v == nil {
		v = &partitionView{}
		d.mu.partitions[p] = v
	}
	return v
}

// evictLocked drops the oldest appends from the cache in memory until it takes at most d.keep bytes. It drops only appends that are in segments.
func (d *durable) evictLocked() { d.evictWhileLocked(func() bool { return d.mu.bytes > d.keep }) }

// evictBelow drops the oldest appends from the cache in memory until it has no record of p below offset. Readers then get those records from the
// segments, and so see the result of compaction. The records must already be in segments.
func (d *durable) evictBelow(p log.Partition, offset int64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	v := d.mu.partitions[p]
	d.evictWhileLocked(func() bool { return v != nil && len(v.tail) > 0 && v.tail[0].base < offset })
}

// evictWhileLocked drops the oldest appends from the cache in memory for as long as the function more returns true. It stops at the first append
// that is not in segments yet.
func (d *durable) evictWhileLocked(more func() bool) {
	n := 0
	for n < len(d.mu.tail) && more() && d.mu.tail[n].entry.Position.Sequence <= d.mu.flushed {
		e := &d.mu.tail[n]
		d.mu.bytes -= e.memory()
		for i := range e.entry.Batches {
			if v := d.mu.partitions[e.entry.Batches[i].Partition]; v != nil && len(v.tail) > 0 {
				v.tail[0] = tailBatch{}
				v.tail = v.tail[1:]
			}
		}
		*e = tailEntry{}
		n++
	}
	d.mu.tail = d.mu.tail[n:]
}

// unflushed returns the oldest durable appends that are not in segments yet, up to about maxBytes.
func (d *durable) unflushed(maxBytes int64) []tailEntry {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if len(d.mu.tail) == 0 {
		return nil
	}
	// from is the index in the tail of the first append after the last flushed one.
	from := int(d.mu.flushed + 1 - d.mu.tail[0].entry.Position.Sequence)
	to, size := from, int64(0)
	for to < len(d.mu.tail) && size < maxBytes {
		size += d.mu.tail[to].size
		to++
	}
	return slices.Clone(d.mu.tail[from:to])
}

// setFlushed records that the segments and the commit index have every append up to sequence, so those appends may leave memory.
func (d *durable) setFlushed(sequence uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.flushed = sequence
	d.evictLocked()
}

// flushedTo returns the sequence up to which all appends are written to the segments, the commit index and the key index.
func (d *durable) flushedTo() uint64 {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.mu.flushed
}

func (d *durable) end() log.Position {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.endLocked()
}

func (d *durable) endLocked() log.Position {
	s := d.mu.state
	if s.sequence == 0 {
		return log.Position{}
	}
	return log.Position{Epoch: s.epochAt(s.sequence), Sequence: s.sequence}
}

func (d *durable) topics() []log.Topic {
	d.mu.RLock()
	defer d.mu.RUnlock()
	out := make([]log.Topic, 0, len(d.mu.state.topics.ByID))
	for _, t := range d.mu.state.topics.ByID {
		out = append(out, *t)
	}
	slices.SortFunc(out, func(a, b log.Topic) int { return strings.Compare(a.Name, b.Name) })
	return out
}

func (d *durable) topic(name string) (log.Topic, bool) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if t := d.mu.state.topics.ByID[d.mu.state.topics.Names[name]]; t != nil {
		return *t, true
	}
	return log.Topic{}, false
}

func (d *durable) topicByID(id log.TopicID) (log.Topic, bool) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if t := d.mu.state.topics.ByID[id]; t != nil {
		return *t, true
	}
	return log.Topic{}, false
}

func (d *durable) bounds(p log.Partition) (log.Bounds, error) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	ps := d.mu.state.partitions[p]
	if ps == nil {
		return log.Bounds{}, admission.UnknownPartition(p)
	}
	// Records may be missing below the clean offset. A restore sets ps.clean, and store.Whole is the end of the last rewritten segment.
	clean := max(ps.clean, ps.start)
	if v := d.mu.partitions[p]; v != nil && v.store != nil {
		clean = max(clean, v.store.Whole())
	}
	return log.Bounds{Start: ps.start, End: ps.next, Clean: clean, Stable: max(ps.stable(), ps.start), Withheld: ps.withheld()}, nil
}

// store returns the segments of a partition, nil when there are none.
func (d *durable) store(p log.Partition) *segment.Store {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if v := d.mu.partitions[p]; v != nil {
		return v.store
	}
	return nil
}

// stores returns the segments of every partition that has some.
func (d *durable) stores() (all []*segment.Store) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	for _, v := range d.mu.partitions {
		if v.store != nil {
			all = append(all, v.store)
		}
	}
	return all
}

// find returns the index in v.tail of the batch that holds offset, or -1 if the offset precedes all batches in memory.
func (v *partitionView) find(offset int64) int {
	return sort.Search(len(v.tail), func(i int) bool { return v.tail[i].base > offset }) - 1
}

// tailForTime searches the batches of p that are cached in memory, from the offset from on. It returns the first batch whose header has a maximum
// timestamp of at least ms. next is the offset at which the caller continues the search:
//   - the end of the returned batch, if there is one;
//   - from, if that offset has been evicted from memory and must be searched in the segments;
//   - -1, if no batch matches.
func (d *durable) tailForTime(p log.Partition, from, ms int64) (batch []byte, next int64) {
	d.mu.RLock()
	defer d.mu.RUnlock()
	v, ps := d.mu.partitions[p], d.mu.state.partitions[p]
	if v == nil || ps == nil || from >= ps.next {
		return nil, -1
	}
	i := v.find(from)
	if i < 0 {
		return nil, from
	}
	for ; i < len(v.tail); i++ {
		if t := &v.tail[i]; t.maxTimestamp >= ms && t.next > from {
			return t.bytes, t.next
		}
	}
	return nil, -1
}

func unixNano(ns int64) time.Time { return time.Unix(0, ns).UTC() }
