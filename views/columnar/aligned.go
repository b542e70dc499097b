package columnar

import (
	"math/bits"
	"time"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
)

// Replicas and replays must expire the same rows, although their ticks and segments differ. The store therefore
// divides time into cells whose sizes are powers of two. An arrival (a group of rows that expire together: see expire.go) stays within one
// cell, and rows expire only up to the start of a cell. Older rows use larger cells, but the cells of arrivals grow more slowly than the
// cells of expiry. So no arrival has rows on both sides of an instant up to which rows may expire.
const (
	// finestCell is the size of the smallest cell as a power of two of microseconds: 131 ms.
	finestCell = 17
	// A row outlives its retention by at most 1/expiryCells of it, or by the finest cell.
	expiryCells = 16
	// Arrivals are joined within cells of at most 1/arrivalCells of their age, which is less than the cells of expiry may have.
	arrivalCells = expiryCells + 1
)

// cellExponent returns the exponent of the largest cell that is no larger than a duration in microseconds.
func cellExponent(most int64) int { return max(finestCell, bits.Len64(uint64(max(most, 1)))-1) }

// AlignedExpiry rounds until, the instant up to which rows may expire at the time now, down to just before the start of its cell.
func AlignedExpiry(until, now int64) int64 {
	size := cellExponent((now - until) / expiryCells)
	return until>>size<<size - 1
}

// StartOfCell returns the start of the cell that contains t, in Unix microseconds. Rows with a retention of at least the given one that
// arrive in that cell expire together.
func StartOfCell(t time.Time, retention time.Duration) int64 {
	size := cellExponent(retention.Microseconds() / expiryCells)
	return t.UnixMicro() >> size << size
}

// Expirable lowers until, the instant up to which rows would expire, so that the rows which readers still need (Hold) stay. It also reports
// whether a RelationChange with that Expire and the Time now would have any effect.
func (s *Store) Expirable(id delta.RelationID, until, now int64) (_ int64, due bool) {
	s.apply.Lock()
	defer s.apply.Unlock()
	r := s.apply.relations[id]
	if r == nil {
		return until, false
	}
	held := s.expiryHold(id)
	r.eachExpired(now, func(_ *deadRows, _ int64, a arrival) {
		if held.Less(a.Through) {
			until = min(until, a.First-1)
		}
	})
	return until, r.hasRowsToExpire(AlignedExpiry(until, now))
}

// add notes more rows. It joins two arrivals only if they lie in one cell of time.
func (list arrivals) add(a arrival) arrivals {
	if last := len(list) - 1; last >= 0 && list[last].sharesCell(a, finestCell) {
		list[last] = list[last].mergedWith(a)
		return list
	}
	if list = append(list, a); len(list) <= maxArrivals {
		return list
	}
	newest := a.Last
	for _, each := range list {
		newest = max(newest, each.Last)
	}
	joined := list[:1]
	for _, next := range list[1:] {
		if last := &joined[len(joined)-1]; last.sharesCell(next, cellExponent((newest-max(last.Last, next.Last))/arrivalCells)) {
			*last = last.mergedWith(next)
		} else {
			joined = append(joined, next)
		}
	}
	return joined
}

func (a arrival) sharesCell(b arrival, size int) bool {
	return min(a.First, b.First)>>size == max(a.Last, b.Last)>>size
}

// recordArrivals records when the rows of c arrived, in ranges that each lie in one cell of time. The rows enter the tail at row first.
// through is their last append.
func (t *tail) recordArrivals(c *RelationChange, first int64, through delta.Position) {
	note := func(rows arrow.Record, end int64, from, to Append) {
		t.arrivals = t.arrivals.add(arrival{first + end, from.Time, to.Time, to.At, newestOf(rows)})
	}
	if len(c.Appends) <= 1 { // the rows may be only a part of the append
		only := Append{At: through, Time: c.Time}
		if len(c.Appends) == 1 {
			only.Time = c.Appends[0].Time
		}
		note(c.Rows, c.Rows.NumRows(), only, only)
		return
	}
	begin, start := 0, int64(0)
	for i, a := range c.Appends {
		if i+1 < len(c.Appends) && c.Appends[i+1].Time>>finestCell == a.Time>>finestCell {
			continue
		}
		rows := c.Rows.NewSlice(start, int64(a.End))
		note(rows, int64(a.End), c.Appends[begin], a)
		rows.Release()
		begin, start = i+1, int64(a.End)
	}
}
