package heap

import (
	"bytes"
	"cmp"
	"slices"
	"sort"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/miracledb/miracledb/internal/iolock"
)

// A table that is used as a queue has many deleted keys at its front, and each scan from the start would step over all their tombstones
// again. This file remembers such empty key ranges, called gaps, so that a scan can seek past them. Each gap records since which write it
// has been empty, because an older snapshot may still have rows in it.

const (
	// maxGaps bounds the number of gaps (remembered ranges of deleted keys) of a store. Beyond it the older half is forgotten, and found
	// again by the scans that need it.
	maxGaps = 4096
	// maxEarlierExtents is the number of its earlier, narrower key ranges that a gap remembers as it grows. Snapshots from before the growth
	// can skip only those ranges.
	maxEarlierExtents = 4
)

// gaps remembers key ranges (gaps) that have no live key, but many tombstones or old versions. Pebble steps over each of those until a
// compaction removes it, which cannot happen in a memtable or under a snapshot. Scans find gaps (walker.go), and later scans jump over them.
// A write shrinks the gaps that contain its keys before the write becomes visible. The gaps are kept in memory only.
type gaps struct {
	// writing is held during a write, and while a gap is added.
	writing iolock.Mutex
	// version counts the completed writes. A reader must load version before it takes its snapshot or iterator, and must load the list of
	// gaps (known) after that. The list then excludes every key that the reader can see.
	version atomic.Uint64
	known   atomic.Pointer[[]*gap] // disjoint and in key order; never changed in place
}

// extent is a key range without live keys. It has been empty ever since the store's write counter, gaps.version, had the value since.
type extent struct {
	span
	since uint64
}

// gap is a key range that has many tombstones but no live key, so that scans can jump over it. A reader whose snapshot is older than the
// current extent can jump only over one of the earlier extents.
type gap struct {
	extent
	earlier []extent // narrower extents that the gap had before, the newest first
	steps   int      // about how many steps of Pebble a jump over the gap saves
}

// emptySpanAt returns the widest part of the gap that was already empty when the store's write counter had the given value, or false if there
// is none. A reader of that state of the store may skip the part.
func (g *gap) emptySpanAt(version uint64) (span, bool) {
	if g.since <= version {
		return g.span, true
	}
	for _, e := range g.earlier {
		if e.since <= version {
			return e.span, true
		}
	}
	return span{}, false
}

func (s span) empty() bool { return bytes.Compare(s.lo, s.hi) >= 0 }

func (s span) intersect(t span) span {
	return span{slices.MaxFunc([][]byte{s.lo, t.lo}, bytes.Compare), slices.MinFunc([][]byte{s.hi, t.hi}, bytes.Compare)}
}

// successor appends to dst the smallest key that is greater than key.
func successor(dst, key []byte) []byte { return append(append(dst, key...), 0) }

// appendPart appends to list a copy of the gap that is narrowed to the key range s, which must lie within the gap. It appends nothing if s is
// empty.
func (g *gap) appendPart(list []*gap, s span) []*gap {
	if s.empty() {
		return list
	}
	part := &gap{extent: extent{s, g.since}, steps: g.steps}
	for _, e := range g.earlier {
		e.span = e.intersect(s)
		if !e.empty() {
			part.earlier = append(part.earlier, e)
		}
	}
	return append(list, part)
}

func (g *gaps) all() []*gap {
	if list := g.known.Load(); list != nil {
		return *list
	}
	return nil
}

// firstAbove is the index of the first gap that ends above key.
func firstAbove(list []*gap, key []byte) int {
	return sort.Search(len(list), func(i int) bool { return bytes.Compare(list[i].hi, key) > 0 })
}

// firstFrom is the index of the first gap that begins at or above key.
func firstFrom(list []*gap, key []byte) int {
	return sort.Search(len(list), func(i int) bool { return bytes.Compare(list[i].lo, key) >= 0 })
}

// within returns the gaps that overlap a range.
func (g *gaps) within(s span) []*gap {
	list := g.all()
	list = list[firstAbove(list, s.lo):]
	return list[:firstFrom(list, s.hi)]
}

// write takes the keys of b out of the ranges that are remembered as empty, and then calls apply, which makes those keys visible. A nil b
// means that apply may write any key. Every write of rows or index entries goes through this function.
func (g *gaps) write(b *pebble.Batch, apply func() error) error {
	g.writing.Lock()
	defer g.writing.Unlock()
	defer g.version.Add(1)
	// If the written keys are unknown or cannot be read, all gaps are forgotten.
	if b == nil || g.shrink(b) != nil {
		g.known.Store(nil)
	}
	return apply()
}

// apply applies a Pebble batch, and keeps the store's caches consistent with it.
func (s *Store) apply(b *pebble.Batch) error {
	return s.write(b, func() error { return s.db.Apply(b) })
}

// write calls apply, which makes the writes of b visible in Pebble. It keeps the row cache and the remembered ranges of tombstones (gaps)
// consistent with those writes. A nil b means that apply may write any key.
func (s *Store) write(b *pebble.Batch, apply func() error) error {
	return s.gaps.write(b, func() error { return s.rowCache.write(b, apply) })
}

// shrink splits each remembered empty range (gap) in which b sets keys. It keeps the part below the lowest of those keys and the part above
// the highest.
func (g *gaps) shrink(b *pebble.Batch) error {
	list := g.all()
	if len(list) == 0 {
		return nil
	}
	type extremes struct{ least, greatest []byte }
	filled := map[int]extremes{}
	for r := b.Reader(); ; {
		kind, key, _, ok, err := r.Next()
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		// Only a new row or index entry can fill a gap. A deletion leaves it empty.
		if kind != pebble.InternalKeyKindSet || key[0] != spaceRow && key[0] != spaceIndex {
			continue
		}
		if i := firstAbove(list, key); i < len(list) && bytes.Compare(list[i].lo, key) <= 0 {
			e, had := filled[i]
			if !had || bytes.Compare(key, e.least) < 0 {
				e.least = key
			}
			if bytes.Compare(key, e.greatest) > 0 {
				e.greatest = key
			}
			filled[i] = e
		}
	}
	if len(filled) == 0 {
		return nil
	}
	next := make([]*gap, 0, len(list)+len(filled))
	for i, old := range list {
		if e, ok := filled[i]; ok {
			next = old.appendPart(next, span{old.lo, bytes.Clone(e.least)})
			next = old.appendPart(next, span{successor(nil, e.greatest), old.hi})
		} else {
			next = append(next, old)
		}
	}
	g.publish(next)
	return nil
}

// publish replaces the list of gaps that readers see. If there are more than maxGaps, it keeps only the newest half of that number.
func (g *gaps) publish(list []*gap) {
	if len(list) > maxGaps {
		slices.SortFunc(list, func(a, b *gap) int { return cmp.Compare(b.since, a.since) })
		list = slices.Clone(list[:maxGaps/2])
		slices.SortFunc(list, func(a, b *gap) int { return bytes.Compare(a.lo, b.lo) })
	}
	g.known.Store(&list)
}

// add remembers a key range that has no live key in the newest state, and merges it with the gaps that it touches. steps is the number of
// internal Pebble steps that crossing the range has cost. The caller holds g.writing.
func (g *gaps) add(s span, steps int) {
	list := g.all()
	from := sort.Search(len(list), func(i int) bool { return bytes.Compare(list[i].hi, s.lo) >= 0 })
	to := sort.Search(len(list), func(i int) bool { return bytes.Compare(list[i].lo, s.hi) > 0 })
	joined := &gap{extent: extent{s, g.version.Load()}, steps: steps}
	if touched := list[from:to]; len(touched) > 0 {
		joined.lo = slices.MinFunc([][]byte{s.lo, touched[0].lo}, bytes.Compare)
		joined.hi = slices.MaxFunc([][]byte{s.hi, touched[len(touched)-1].hi}, bytes.Compare)
		// The merged gap inherits the earlier extents of only one gap, the one that saves the most steps. If it equals that gap, nothing is new.
		costliest := slices.MaxFunc(touched, func(a, b *gap) int { return cmp.Compare(a.steps, b.steps) })
		if bytes.Equal(joined.lo, costliest.lo) && bytes.Equal(joined.hi, costliest.hi) {
			return
		}
		joined.earlier = append([]extent{costliest.extent}, costliest.earlier[:min(len(costliest.earlier), maxEarlierExtents-1)]...)
		joined.steps += costliest.steps
	}
	g.publish(slices.Concat(list[:from], []*gap{joined}, list[to:]))
}
