package op

import (
	"bytes"
	"slices"

	"github.com/miracledb/miracledb/processors/state"
)

// rankBoundary separates the first rows of a group from the others. It rests on a unit, which is one entry with RowNumber, and all entries of
// one order otherwise. That unit has the last row inside the boundary. It may have no rows if no unit follows it.
type rankBoundary struct {
	ranking Ranking
	// most is the greatest rank inside the boundary.
	most int64
	unit []byte
	// before is the rank of the unit minus 1, and rows is the number of its rows.
	before, rows int64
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
func (b *rankBoundary) isFull() bool { return b.before+b.ranks() >= b.most }

// inside returns how many of the count rows of an entry are inside the boundary.
func (b *rankBoundary) inside(entry []byte, count int64) int64 {
	switch order := b.compare(entry); {
	case order > 0:
		return 0
	case order == 0 && b.ranking == RowNumber:
		return min(count, b.most-b.before)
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
		b.before += b.ranks()
		b.unit, b.rows = append(b.unit[:0], b.unitOf(entry)...), 0
	}
	b.rows += count
	return true
}

// retreat moves the boundary back over the previous entry in order, unless it has reached a unit that is inside.
func (b *rankBoundary) retreat(entry []byte, count int64) (moved bool) {
	if b.compare(entry) != 0 {
		if b.before < b.most {
			return false
		}
		b.unit, b.rows = append(b.unit[:0], b.unitOf(entry)...), 0
	}
	after := b.before + b.ranks()
	b.rows += count
	b.before = after - b.ranks()
	return true
}

// restoreRank moves the boundary to its rank again, after its counts have changed.
func (b *rankBoundary) restoreRank(rows *state.Ordered, root uint32) {
	switch {
	case b.most == 0:
	case b.before >= b.most:
		rows.ScanBelow(root, slices.Clone(b.unit))(b.retreat)
	case len(b.unit) == 0 && b.rows == 0: // The boundary has not met a row yet.
		rows.Scan(root, nil)(b.advance)
	case !b.isFull():
		if from := b.next(); from != nil {
			rows.Scan(root, from)(b.advance)
		}
	}
}
