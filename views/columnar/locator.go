package columnar

import (
	"math/bits"
	"slices"
)

// An update or a deletion must find the key's old row to mark it dead. Each Parquet segment has a key file, which maps the hashes of keys
// to rows, but searching all of them gets slow as segments accumulate. The locator is an index in memory that says which key files to try.

const (
	// A slot of the locator's hash table has a segment's number in its low locatorBits bits, and a part of a key's hash above them. An unused
	// slot is zero.
	locatorBits = 12
	locatorMask = 1<<locatorBits - 1
	// fewSegments is the number of segments up to which searching the key file of each is as fast as using the locator's hash table.
	fewSegments = 3
	// rowsPerSearch is the number of rows that can be added to the locator's hash table in the time that one search of a key file takes.
	rowsPerSearch = 8
)

// locator finds the segment that has a key's live row, however many segments there are. It is a hash table in memory, with about seven bytes
// per row. A segment is added to the table only once unsuccessful searches of key files have cost as much as adding the segment would. A
// relation that only gets keys which are known to be new needs no search, and so has no hash table.
type locator struct {
	slots []uint32
	used  int64
	// segments maps the segment numbers in slots, which begin at 1, to segments. An element is nil once a flush has merged its segment into
	// another.
	segments []*segmentState
	// unindexed has the segments that are not in the hash table, oldest first. Their key files are searched one by one, and misses counts
	// those searches that found nothing.
	unindexed []*segmentState
	misses    int64
}

// homeSlot returns the first slot to probe for a hash. The slot's index rises with the hash, so adding a key file, which is sorted by hash,
// passes over the table sequentially.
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

// searchGroup is the number of keys that are looked up together, so that their cache misses overlap.
const searchGroup = 32

// markDead finds the live row of each key in the segments, and marks it dead. It takes the hashes of at most searchGroup keys, and returns
// the number of rows that it has marked.
func (l *locator) markDead(hashes []keyHash) (marked int) {
	// candidate is a segment that may have the key of hashes[key].
	type candidate struct {
		segment *segmentState
		key     int
	}
	candidates, searches := make([]candidate, 0, searchGroup), make([]keySearch, 0, searchGroup)
	var done [searchGroup]bool
	// try queues the search for one key in one segment's key file. finish runs the queued searches, and marks the rows that they find. A key
	// is done only if its row was still live, because older segments may have dead rows with the same key.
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
	var first [searchGroup]uint32 // The first slots are read in a loop of their own, so that the cache misses overlap.
	for i := 0; i < len(hashes) && len(l.slots) > 0; i++ {
		first[i] = l.slots[l.homeSlot(hashes[i])]
	}
	// A slot names a candidate if its part of the hash matches, and its segment still exists.
	for i, h := range hashes {
		for at, slot := l.homeSlot(h), first[i]; slot != 0; slot = l.slots[at] {
			at = l.next(at)
			if (slot^h.lo)&^locatorMask == 0 && l.segment(slot) != nil {
				try(l.segment(slot), i)
			}
		}
	}
	finish()
	// The remaining keys are searched in the segments that are not in the hash table, newest first.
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

// setSegments updates the locator after a relation's list of segments has changed. Removed segments are forgotten, and new ones start outside
// the hash table.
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
	// A new segment's number must fit into locatorBits bits, and the table may be at most seven eighths full.
	return len(l.segments) <= locatorMask && 8*(l.used+rows) <= 7*int64(len(l.slots))
}

// add adds the keys of a segment's live rows to the hash table. The caller must have checked with fits that there is room.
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
		// A slot whose segment has been merged away is reused, and is already counted in l.used.
		for l.segment(l.slots[at]) != nil {
			at = l.next(at)
		}
		if l.slots[at] == 0 {
			l.used++
		}
		l.slots[at] = e.hash.lo&^locatorMask | uint32(g.locatorNumber)
	}
}

// markDeadInSegments looks up the keys of r.pendingDead in the segments, and marks their rows dead. Those are the replaced or deleted keys
// that relation.markDead did not find among the unflushed rows. The caller holds Store.apply.
func (s *Store) markDeadInSegments(r *relation) {
	for group := range slices.Chunk(r.pendingDead, searchGroup) {
		r.live -= int64(r.locator.markDead(group))
		s.growLocator(r)
	}
	r.pendingDead = nil
}

// growLocator adds a relation's oldest unindexed segments to the hash table that finds the segment of a key. It adds a segment once the
// unsuccessful searches of key files have cost as much as adding it does. The caller holds Store.apply.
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

// resetLocator replaces a relation's full hash table of keys by an empty one with room to grow. The memory limit, Options.Locators, may leave
// too little room for all rows. The table is then replaced only if it can double in size, or if most of its entries are stale. The segments
// that do not fit are searched one by one.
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
	// A table of full size has 7/4 slots for each row. located counts the rows of the segments that are in the table and still exist.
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
