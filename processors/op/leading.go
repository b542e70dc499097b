package op

import (
	"slices"

	"github.com/miracledb/miracledb/processors/state"
)

// A Sequence stores the rows of each partition until the watermark has passed them. With a RankBound, as for row_number() <= k, it needs
// only the leading rows. This file removes the other rows as they arrive, so that they take no state while the partition waits for the
// watermark.
//
// s.rows has the rows of partition g in a sorted set. An entry of that set is a row's sort key followed by the encoded row.

// RankBound says that only the rows of a partition up to a rank are wanted.
type RankBound struct {
	Ranking Ranking
	Limit   int64
}

// arrivalBytes is the size of the arrival counter that SequenceSpec.ByArrival appends to each row's sort key to break ties. Rows whose sort
// keys differ only in that counter have the same rank() and dense_rank().
const arrivalBytes = 8

// dropBeyondBound removes the rows of a partition whose rank exceeds the bound. No row is ever retracted, so they cannot qualify later.
func (s *Sequence) dropBeyondBound(g uint32) {
	from, found := s.findBound(g)
	if !found {
		return
	}
	var beyond []change
	s.rows.rows.AscendFrom(s.rows.roots[g], from, func(n uint32, count int64) bool {
		beyond = append(beyond, change{entry: s.rows.entry(n), weight: -count})
		return true
	})
	s.rows.apply(g, beyond)
}

// findBound returns the least key that follows the wanted rows of a partition. It skips a row's peers (rows of equal rank) with a search,
// because there may be many.
func (s *Sequence) findBound(g uint32) (from []byte, found bool) {
	bound := s.spec.Bound
	for left := bound.Limit; left > 0; {
		last := uint32(0)
		isAtEnd := s.rows.rows.AscendFrom(s.rows.roots[g], from, func(n uint32, count int64) bool {
			last = n
			if bound.Ranking == DenseRank {
				left--
				return false
			}
			left -= count
			return left > 0
		})
		if isAtEnd {
			return nil, false
		}
		from = s.keyAfter(s.rows.entry(last))
	}
	return from, true
}

// keyAfter returns the least key that has a higher rank than an entry.
func (s *Sequence) keyAfter(entry []byte) []byte {
	if s.spec.Bound.Ranking == RowNumber {
		return append(slices.Clip(entry), 0)
	}
	order := orderOf(entry)
	if s.spec.ByArrival {
		order = order[:len(order)-arrivalBytes]
	}
	return state.After(order)
}
