package op

import (
	"bytes"
	"slices"

	"github.com/miracledb/miracledb/processors/state"
)

// rankBoundary marks where a LIMIT or an OFFSET ends in a group's sorted rows. The rows up to that point are "inside" it.
// It points to the unit that has the last row inside. With RowNumber a unit is one distinct row with its duplicates, and otherwise it is
// all rows with the same sort key. After deletions the unit may be empty, but only if no row follows it.
//
// An entry is a row's sort key followed by the encoded row, and its count is the number of duplicates.
type rankBoundary struct {
	ranking Ranking
	// maxRank is the greatest rank inside the boundary.
	maxRank int64
	unit    []byte
	// ranksBefore is the number of ranks that precede the unit, so the unit's rank is ranksBefore+1.
	// rows is the number of rows in the unit.
	ranksBefore, rows int64
}

func (b *rankBoundary) unitOf(entry []byte) []byte {
	if b.ranking == RowNumber {
		return entry
	}
	return orderOf(entry)
}

// compare orders the unit of an entry against that of the boundary.
func (b *rankBoundary) compare(entry []byte) int { return bytes.Compare(b.unitOf(entry), b.unit) }

// ranks returns how many ranks the unit takes.
func (b *rankBoundary) ranks() int64 {
	if b.ranking == DenseRank {
		return min(b.rows, 1)
	}
	return b.rows
}

// isFull reports whether all later units are outside.
func (b *rankBoundary) isFull() bool { return b.ranksBefore+b.ranks() >= b.maxRank }

// countInside returns how many of the count rows of an entry are inside the boundary.
func (b *rankBoundary) countInside(entry []byte, count int64) int64 {
	switch order := b.compare(entry); {
	case order > 0:
		return 0
	case order == 0 && b.ranking == RowNumber:
		return min(count, b.maxRank-b.ranksBefore)
	}
	return count
}

// next returns a key between the unit and the following unit, or nil if no unit can follow.
func (b *rankBoundary) next() []byte {
	if b.ranking == RowNumber {
		return append(slices.Clip(b.unit), 0)
	}
	return state.After(b.unit)
}

// advance moves the boundary over the next entry in order, unless that entry is outside.
func (b *rankBoundary) advance(entry []byte, count int64) (moved bool) {
	if b.compare(entry) != 0 {
		if b.isFull() {
			return false
		}
		b.ranksBefore += b.ranks()
		b.unit, b.rows = append(b.unit[:0], b.unitOf(entry)...), 0
	}
	b.rows += count
	return true
}

// retreat moves the boundary back over the previous entry in order, unless it has reached a unit that is inside.
func (b *rankBoundary) retreat(entry []byte, count int64) (moved bool) {
	if b.compare(entry) != 0 {
		if b.ranksBefore < b.maxRank {
			return false
		}
		b.unit, b.rows = append(b.unit[:0], b.unitOf(entry)...), 0
	}
	after := b.ranksBefore + b.ranks()
	b.rows += count
	b.ranksBefore = after - b.ranks()
	return true
}

// restoreRank moves the boundary forwards or backwards to the rank b.maxRank, after insertions or deletions have shifted the ranks.
func (b *rankBoundary) restoreRank(rows *state.Ordered, root uint32) {
	// Each scan is called with retreat or advance as its loop body, so it ends when the boundary stops moving.
	switch {
	case b.maxRank == 0:
	case b.ranksBefore >= b.maxRank:
		rows.ScanBelow(root, slices.Clone(b.unit))(b.retreat)
	case len(b.unit) == 0 && b.rows == 0: // The boundary has not met a row yet.
		rows.Scan(root, nil)(b.advance)
	case !b.isFull():
		if from := b.next(); from != nil {
			rows.Scan(root, from)(b.advance)
		}
	}
}
