package op

import (
	"bytes"
	"encoding/binary"
	"iter"
	"math"
	"slices"

	"github.com/miracledb/miracledb/processors/state"
)

// A TopK stores a group's output as a list of rows only while that list is short. For a long output, as with LIMIT 100000, it stores two
// positions in the group's sorted rows instead, called boundaries: the end of the OFFSET and the end of the LIMIT. A step then reads the
// changed rows and the rows that a boundary moves over, so the other rows can stay on disk.
//
// An entry is a stored row with its sort key, and peers are rows with equal sort keys. A boundary points to the "unit" that has the last
// row before it: one entry for row_number(), and otherwise a set of peers (rankboundary.go).

// boundaries mark where a group's OFFSET ends (index 0) and where its LIMIT ends (index 1). The output is the rows between them.
type boundaries [2]rankBoundary

// boundariesTag begins stored boundaries. A stored list begins with the length of an entry, which is never 0.
const boundariesTag = 0

func (t *TopK) newBoundaries() boundaries {
	offset := t.spec.Offset
	return boundaries{{maxRank: offset}, {ranking: t.spec.Ranking, maxRank: offset + min(t.spec.Limit, math.MaxInt64-offset)}}
}

func (s *boundaries) countInOutput(entry []byte, count int64) int64 {
	return s[1].countInside(entry, count) - s[0].countInside(entry, count)
}

// isLong reports whether the stored output of a group has the form of boundaries.
func (t *TopK) isLong(emitted arenaSpan) bool {
	return emitted.ref != 0 && t.bytes.At(emitted.ref, int(emitted.length))[0] == boundariesTag
}

func (t *TopK) loadBoundaries(g uint32) boundaries {
	s := t.newBoundaries()
	r := recordReader{t.bytes.At(t.emitted[g].ref, int(t.emitted[g].length))[1:]}
	for i := range s {
		s[i].unit = slices.Clone(r.bytes())
		s[i].ranksBefore = r.int()
		s[i].rows = r.int()
	}
	return s
}

func (t *TopK) storeBoundaries(g uint32, s boundaries) {
	t.list = append(t.list[:0], boundariesTag)
	for _, b := range s {
		t.list = appendBytes(t.list, b.unit)
		t.list = binary.AppendVarint(t.list, b.ranksBefore)
		t.list = binary.AppendVarint(t.list, b.rows)
	}
	t.storeList(g)
}

// makeLong replaces the list of a group, which is in t.old, by boundaries.
func (t *TopK) makeLong(g uint32) {
	in := t.inputs[0]
	if t.spec.AppendOnly { // So far the list has been the only copy of the group's rows.
		for _, r := range t.old.list {
			in.roots[g] = in.rows.Add(in.roots[g], r.entry, r.count)
		}
	}
	s := t.newBoundaries()
	for i := range s {
		for entry, count := range in.scan(g) {
			if !s[i].advance(entry, count) {
				break
			}
		}
	}
	t.storeBoundaries(g, s)
}

// countChange is an entry with its counts before and after a step.
type countChange struct {
	entry    []byte
	old, now int64
}

// longStep is the step of one group that has boundaries.
type longStep struct {
	top      *TopK
	rows     *state.Ordered
	root     *uint32
	old, now boundaries
	changed  []countChange // in order
}

// stepLong applies sorted changes to a group that has boundaries, and emits the change of its output.
func (t *TopK) stepLong(g uint32, changes []change) error {
	in := t.inputs[0]
	s := longStep{top: t, rows: &in.rows, root: &in.roots[g], old: t.loadBoundaries(g), now: t.loadBoundaries(g)}
	for _, c := range changes {
		s.apply(c)
	}
	for i := range s.now {
		s.now[i].restoreRank(s.rows, *s.root)
	}
	if err := s.emit(); err != nil {
		return err
	}
	if t.spec.AppendOnly {
		s.dropOutside()
	}
	t.storeBoundaries(g, s.now)
	if *s.root == 0 {
		freeSpan(&t.bytes, &t.emitted[g])
	}
	return nil
}

// apply applies one change to the group's sorted rows, and updates the row counts in s.now. It does not move the boundaries: restoreRank
// does that after the last change.
func (s *longStep) apply(c change) {
	last := &s.now[1]
	if s.top.spec.AppendOnly && last.isFull() && last.compare(c.entry) > 0 {
		return
	}
	count := s.rows.Count(*s.root, c.entry)
	r := countChange{c.entry, max(count, 0), max(count+c.weight, 0)}
	s.changed = append(s.changed, r)
	hadPeers := last.ranking == DenseRank && s.hasOrder(orderOf(c.entry))
	*s.root = s.rows.Add(*s.root, c.entry, c.weight)
	for i := range s.now {
		b := &s.now[i]
		switch order := b.compare(c.entry); {
		case order == 0:
			b.rows += r.now - r.old
		case order < 0 && b.ranking == DenseRank:
			b.ranksBefore += b2i(s.hasOrder(orderOf(c.entry))) - b2i(hadPeers)
		case order < 0:
			b.ranksBefore += r.now - r.old
		}
	}
}

// hasOrder reports whether the group has a row with the sort key order.
func (s *longStep) hasOrder(order []byte) bool {
	for entry := range s.rows.Scan(*s.root, order) {
		return bytes.HasPrefix(entry, order)
	}
	return false
}

func (s *longStep) findChange(entry []byte) (index int, found bool) {
	return slices.BinarySearchFunc(s.changed, entry, func(r countChange, entry []byte) int { return bytes.Compare(r.entry, entry) })
}

// emit emits the change of the group's output. If the output has ranks, it reads only the rows whose ranks may have changed.
func (s *longStep) emit() error {
	old, now := &s.old[1], &s.now[1]
	switch {
	case len(s.changed) == 0:
		return nil
	case !s.top.spec.Numbered:
		return s.emitCounts(0) // The rank is not shown.
	case old.compare(s.changed[0].entry) < 0: // A row before the LIMIT's unit has changed, so the walk begins at the first row.
		return s.emitRanks(s.top.newBoundaries()[1])
	case old.ranking != RowNumber && bytes.Equal(old.unit, now.unit):
		// Only the rows that tie for the last rank have changed. They may be many, so they are not all read.
		return s.emitCounts(old.ranksBefore + 1)
	}
	return s.emitRanks(*old)
}

// emitCounts emits the rows that enter or leave the output, either because they have changed or because a boundary has moved over them. All
// get the given rank, so it serves only if the output has no rank column or those rows are tied.
func (s *longStep) emitCounts(rank int64) error {
	put := func(r countChange) error {
		return s.top.put(rankedRow{r.entry, s.now.countInOutput(r.entry, r.now) - s.old.countInOutput(r.entry, r.old), rank})
	}
	for _, r := range s.changed {
		if err := put(r); err != nil {
			return err
		}
	}
	for entry, count := range s.entriesMovedOver {
		if _, found := s.findChange(entry); found {
			continue
		}
		if err := put(countChange{entry, count, count}); err != nil {
			return err
		}
	}
	return nil
}

// entriesMovedOver yields each entry between the old and the new place of a boundary once.
func (s *longStep) entriesMovedOver(yield func(entry []byte, count int64) bool) {
	var done []byte // The entries before this key were yielded for the previous boundary.
	for i := range s.old {
		low, high := &s.old[i], &s.now[i]
		order := bytes.Compare(low.unit, high.unit)
		if order > 0 {
			low, high = high, low
		}
		if order == 0 && (low.ranking != RowNumber || low.ranksBefore == high.ranksBefore) {
			continue
		}
		from := low.unit
		if low.ranking != RowNumber && len(from) > 0 { // Those peers are inside both boundaries.
			from = low.next()
		}
		if bytes.Compare(from, done) < 0 {
			from = done
		}
		for entry, count := range s.rows.Scan(*s.root, from) {
			if high.compare(entry) > 0 {
				break
			}
			if !yield(entry, count) {
				return
			}
		}
		done = high.next()
	}
}

// emitRanks walks the group's old and new rows together from start on, and emits the rows whose rank or count differs. No row before
// start.unit may have changed.
func (s *longStep) emitRanks(start rankBoundary) error {
	start.rows = 0
	old, now := start, start
	old.unit, now.unit = slices.Clone(start.unit), slices.Clone(start.unit)
	lastChange := s.changed[len(s.changed)-1].entry
	for r := range s.countChanges(start.unit) {
		wasInside := old.advance(r.entry, r.old)
		isInside := now.advance(r.entry, r.now)
		if !wasInside && !isInside {
			break
		}
		was := rankedRow{r.entry, old.countInside(r.entry, r.old), old.ranksBefore + 1}
		is := rankedRow{r.entry, now.countInside(r.entry, r.now), now.ranksBefore + 1}
		if err := s.top.replace(was, is); err != nil {
			return err
		}
		// Once both walks agree and no change is left, all later rows keep their ranks.
		doWalksAgree := wasInside == isInside && old.ranksBefore == now.ranksBefore && old.rows == now.rows
		if doWalksAgree && bytes.Compare(r.entry, lastChange) >= 0 {
			break
		}
	}
	return nil
}

// countChanges yields the group's entries in order, each with its counts before and after the step. It includes the entries that the step has
// deleted. It starts at the key from, which must not follow any changed entry.
func (s *longStep) countChanges(from []byte) iter.Seq[countChange] {
	return func(yield func(countChange) bool) {
		changed := s.changed
		for entry, count := range s.rows.Scan(*s.root, from) {
			isChanged := false
			for ; len(changed) > 0 && bytes.Compare(changed[0].entry, entry) <= 0; changed = changed[1:] {
				isChanged = changed[0].now > 0
				if !yield(changed[0]) {
					return
				}
			}
			if !isChanged && !yield(countChange{entry, count, count}) {
				return
			}
		}
		for _, r := range changed {
			if !yield(r) {
				return
			}
		}
	}
}

// dropOutside removes the rows beyond the limit, which an append-only input never brings back.
func (s *longStep) dropOutside() {
	from := s.now[1].next()
	var entry []byte
	var count int64
	takeFirst := func(node uint32, n int64) bool {
		entry, count = s.rows.AppendKey(entry[:0], node), n
		return false
	}
	for from != nil && !s.rows.AscendFrom(*s.root, from, takeFirst) {
		*s.root = s.rows.Add(*s.root, entry, -count)
	}
}

// replayLong emits the whole output of a group that has boundaries.
func (t *TopK) replayLong(g uint32) error {
	s := t.newBoundaries()
	for entry, count := range t.inputs[0].scan(g) {
		s[0].advance(entry, count)
		if !s[1].advance(entry, count) {
			break
		}
		if err := t.replace(rankedRow{}, rankedRow{entry, s.countInOutput(entry, count), s[1].ranksBefore + 1}); err != nil {
			return err
		}
	}
	return nil
}

// replace emits the change from the old output rows of an entry to its new ones. With RowNumber, rank is that of the first of those rows.
func (t *TopK) replace(was, is rankedRow) error {
	if t.spec.Numbered && t.spec.Ranking == RowNumber {
		if err := t.putNumbers(was, is, -1); err != nil {
			return err
		}
		return t.putNumbers(is, was, 1)
	}
	if was.rank == is.rank {
		return t.put(rankedRow{is.entry, is.count - was.count, is.rank})
	}
	if err := t.put(rankedRow{was.entry, -was.count, was.rank}); err != nil {
		return err
	}
	return t.put(is)
}

// putNumbers emits the numbered rows of r that are not among those of except.
func (t *TopK) putNumbers(r, except rankedRow, weight int64) error {
	for rank := r.rank; rank < r.rank+r.count; rank++ {
		if rank >= except.rank && rank < except.rank+except.count {
			continue
		}
		if err := t.put(rankedRow{r.entry, weight, rank}); err != nil {
			return err
		}
	}
	return nil
}

// put adds a copy of a row to the output, and passes the output on if it has become large.
func (t *TopK) put(r rankedRow) error {
	if r.count == 0 {
		return nil
	}
	r.entry = append(t.copies.take(len(r.entry)), r.entry...)
	t.addOutput(r)
	t.copiedBytes += len(r.entry) + listedRowBytes
	if t.overflow.Take == nil || t.copiedBytes < t.overflow.Bytes {
		return nil
	}
	return yieldAndRelease(t.takeOutput(), t.overflow.Take)
}
