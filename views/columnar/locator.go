package columnar

import (
	"math/bits"
	"slices"
)

// An update or a deletion must find the key's old row to mark it dead. Each Parquet segment has a key file, which maps the hashes of keys
// to rows, but searching all of them gets slow as segments accumulate. The locator is an index in memory that says which key files to try.

const (
	// A locator is a hash table that finds the segment of a key. A slot has a segment's number in its low bits, and a part of a key's hash
	// above them. An unused slot is zero.
	locatorBits = 12
	locatorMask = 1<<locatorBits - 1
	// fewSegments is the number of segments up to which searching each in turn is as fast as using a locator.
	fewSegments = 3
	// rowsPerSearch is how many rows can enter a locator in the time of one search of a key file.
	rowsPerSearch = 8
)

// locator finds the segment that has a key's live row, however many segments there are. It is a hash table in memory, with about seven
// bytes per row. A segment is added to it only once unsuccessful searches have cost as much as adding it does, so a table that only grows
// has no locator.
type locator struct {
	slots []uint32
	used  int64
	// segments are indexed by the numbers in slots, from 1. A segment that a flush has merged into another is nil.
	segments []*segmentState
	// unindexed are the segments that are not in the table, oldest first. misses counts the searches of them that found nothing.
	unindexed []*segmentState
	misses    int64
}

// homeSlot is the first slot to try. It rises with the hash, so the entries of a key file enter the table in order.
func (l *locator) homeSlot(h keyHash) int {
	at, _ := bits.Mul64(h.hi, uint64(len(l.slots)))
	return int(at)
}

func (l *locator) next(at int) int {
	at++
	if at == len(l.slots) {
		return 0
	}
	return at
}

// segment returns the segment of a slot, or nil if the slot is free.
func (l *locator) segment(slot uint32) *segmentState {
	if n := int(slot & locatorMask); n < len(l.segments) {
		return l.segments[n]
	}
	return nil
}

// searchGroup is the number of keys that are searched together.
const searchGroup = 32

// markDead marks the live rows of up to searchGroup keys dead, and returns how many of them the segments had.
func (l *locator) markDead(hashes []keyHash) (marked int) {
	// candidate is a segment that may have the key of hashes[key].
	type candidate struct {
		segment *segmentState
		key     int
	}
	candidates, searches := make([]candidate, 0, searchGroup), make([]keySearch, 0, searchGroup)
	var done [searchGroup]bool
	try := func(g *segmentState, key int) {
		candidates, searches = append(candidates, candidate{g, key}), append(searches, g.index.search(hashes[key]))
	}
	finish := func() {
		findAll(searches)
		for i, c := range candidates {
			if searches[i].found && c.segment.dead.add(searches[i].entry.row) {
				done[c.key], marked = true, marked+1
			}
		}
		candidates, searches = candidates[:0], searches[:0]
	}
	var first [searchGroup]uint32 // read in a separate loop, so that the cache misses overlap
	for i := 0; i < len(hashes) && len(l.slots) > 0; i++ {
		first[i] = l.slots[l.homeSlot(hashes[i])]
	}
	for i, h := range hashes {
		for at, slot := l.homeSlot(h), first[i]; slot != 0; slot = l.slots[at] {
			at = l.next(at)
			if (slot^h.lo)&^locatorMask == 0 && l.segment(slot) != nil {
				try(l.segment(slot), i)
			}
		}
	}
	finish()
	for n := len(l.unindexed) - 1; n >= 0 && marked < len(hashes); n-- {
		for i := range hashes {
			if !done[i] {
				try(l.unindexed[n], i)
			}
		}
		finish()
		l.misses += int64(len(hashes) - marked)
	}
	return marked
}

// setSegments brings the locator in line with a relation's new list of segments.
func (l *locator) setSegments(segments []*segmentState) {
	clear(l.segments)
	l.unindexed = nil
	for _, g := range segments {
		if g.locatorNumber > 0 {
			l.segments[g.locatorNumber] = g
		} else {
			l.unindexed = append(l.unindexed, g)
		}
	}
}

// fits reports whether the hash table, with the given number of further rows, stays sparse enough for short searches.
func (l *locator) fits(rows int64) bool {
	return len(l.segments) <= locatorMask && 8*(l.used+rows) <= 7*int64(len(l.slots))
}

// add enters the live rows of a segment that fits.
func (l *locator) add(g *segmentState) {
	g.locatorNumber, l.segments = len(l.segments), append(l.segments, g)
	var dead []uint64
	if g.dead.rows != nil {
		dead = g.dead.rows.ToDense()
	}
	for i := range g.index.len() {
		e := g.index.at(i)
		if word := int(e.row / 64); word < len(dead) && dead[word]>>(e.row%64)&1 != 0 {
			continue
		}
		at := l.homeSlot(e.hash)
		for l.segment(l.slots[at]) != nil {
			at = l.next(at)
		}
		if l.slots[at] == 0 {
			l.used++
		}
		l.slots[at] = e.hash.lo&^locatorMask | uint32(g.locatorNumber)
	}
}

// markDeadInSegments marks the rows of r.pendingDead dead in the segments. These are the keys that relation.markDead did not find in the
// tails. Caller holds apply.
func (s *Store) markDeadInSegments(r *relation) {
	for group := range slices.Chunk(r.pendingDead, searchGroup) {
		r.live -= int64(r.locator.markDead(group))
		s.growLocator(r)
	}
	r.pendingDead = nil
}

// growLocator enters a segment into a relation's locator if that has become worthwhile. Caller holds apply.
func (s *Store) growLocator(r *relation) {
	l := &r.locator
	for len(r.segments) > fewSegments && len(l.unindexed) > 0 && l.misses*rowsPerSearch >= l.unindexed[0].rows {
		g := l.unindexed[0]
		l.misses -= g.rows/rowsPerSearch + 1
		if !l.fits(g.rows) {
			s.resetLocator(r)
			return
		}
		l.add(g)
		l.unindexed = l.unindexed[1:]
	}
}

// resetLocator replaces a full locator by an empty locator with room to grow. If Options.Locators has no room for all segments, it
// does so only when that frees many slots, and the segments that do not fit are searched in turn.
func (s *Store) resetLocator(r *relation) {
	l := &r.locator
	room := int64(s.opts.Locators) / 4 // in slots, which take 4 bytes each
	var rows, located int64
	for _, other := range s.apply.relations {
		if other != r {
			room -= int64(len(other.locator.slots))
		}
	}
	for _, g := range r.segments {
		rows += g.rows
		if g.locatorNumber > 0 {
			located += g.rows
		}
	}
	l.misses = 0
	allRowsFit := room >= 7*rows/4
	canDouble := room > 2*int64(len(l.slots))
	isMostlyStale := 2*located < l.used
	if !allRowsFit && !canDouble && !isMostlyStale {
		return
	}
	for _, g := range r.segments {
		g.locatorNumber = 0
	}
	*l = locator{slots: make([]uint32, min(room, 7*rows/4+1)), segments: []*segmentState{nil}}
	l.setSegments(r.segments)
}
