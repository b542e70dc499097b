package columnar

import (
	"math/bits"
	"time"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
)

// Replicas and replays must expire the same rows, although they group the rows differently into ticks and segments. Rows expire in whole
// ranges, called arrivals (expire.go), so no arrival may have rows on both sides of an expiry cutoff.
//
// This file ensures that by dividing time into cells, which are aligned intervals whose lengths are powers of two. Each arrival stays within
// one cell, and a cutoff is rounded down to the start of a cell. Both use larger cells for older rows. At any age, the cell of an arrival is
// no larger than the cell of a cutoff, so a cutoff never falls inside an arrival.
const (
	// finestCell gives the length of the smallest cell, which is 2^17 microseconds, or 131 ms.
	finestCell = 17
	// expiryCells limits how far an expiry cutoff is rounded down. A row outlives its retention period by at most 1/expiryCells of that
	// period, or by the smallest cell if that is longer.
	expiryCells = 16
	// arrivalCells limits the merging of arrivals to cells of at most 1/arrivalCells of the rows' age. It exceeds expiryCells, so these cells
	// are never larger than the cells of a cutoff.
	arrivalCells = expiryCells + 1
)

// cellExponent returns the largest n for which 2^n microseconds do not exceed the given duration, but at least finestCell.
func cellExponent(most int64) int { return max(finestCell, bits.Len64(uint64(max(most, 1)))-1) }

// AlignedExpiry rounds the expiry cutoff until down to the last microsecond before an interval boundary, so that all replicas expire the same
// rows. The intervals grow with the age of the cutoff, which is now minus until. All times are in Unix microseconds.
func AlignedExpiry(until, now int64) int64 {
	size := cellExponent((now - until) / expiryCells)
	return until>>size<<size - 1
}

// StartOfCell returns the start, in Unix microseconds, of the aligned interval of time (the cell) that contains t. Rows that arrive within
// that interval expire together, provided that their retention period is at least the given one.
func StartOfCell(t time.Time, retention time.Duration) int64 {
	size := cellExponent(retention.Microseconds() / expiryCells)
	return t.UnixMicro() >> size << size
}

// Expirable returns the expiry cutoff until, lowered if necessary so that the rows which some reader has not read yet (see Hold) do not
// expire. due reports whether a RelationChange with the result as its Expire, and now as its Time, would have any effect.
func (s *Store) Expirable(id delta.RelationID, until, now int64) (_ int64, due bool) {
	s.apply.Lock()
	defer s.apply.Unlock()
	r := s.apply.relations[id]
	if r == nil {
		return until, false
	}
	held := s.expiryHold(id)
	// The callback sees each range of live rows that has arrived by now. If a range has an unread append, the cutoff moves before that range.
	r.eachExpired(now, func(_ *deadRows, _ int64, a arrival) {
		if held.Less(a.Through) {
			until = min(until, a.First-1)
		}
	})
	return until, r.hasRowsToExpire(AlignedExpiry(until, now))
}

// add appends a range of rows with their arrival times to the list. It merges neighboring ranges to keep the list short, but only if their
// times lie in one aligned interval (a cell), so that no expiry cutoff falls inside a range. Once the list exceeds maxArrivals, older ranges
// are merged within larger intervals.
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
	// The list is compacted in place. The interval within which two neighbors may merge grows with their age, measured from the newest time.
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

// sharesCell reports whether all times of a and b lie in one aligned interval of 2^size microseconds.
func (a arrival) sharesCell(b arrival, size int) bool {
	return min(a.First, b.First)>>size == max(a.Last, b.Last)>>size
}

// recordArrivals records when the rows of c arrived, so that they can expire later. It divides them into ranges whose times each lie in one
// aligned interval of 131 ms (finestCell). first is the number that the first row gets in the tail, and through is the Position of the rows'
// last append.
func (t *tail) recordArrivals(c *RelationChange, first int64, through delta.Position) {
	note := func(rows arrow.Record, end int64, from, to Append) {
		t.arrivals = t.arrivals.add(arrival{first + end, from.Time, to.Time, to.At, newestOf(rows)})
	}
	// c.Rows may be only a part of a single append, so the count of rows comes from the record and not from Append.End.
	if len(c.Appends) <= 1 {
		only := Append{At: through, Time: c.Time}
		if len(c.Appends) == 1 {
			only.Time = c.Appends[0].Time
		}
		note(c.Rows, c.Rows.NumRows(), only, only)
		return
	}
	// Consecutive appends in the same cell become one range. begin is the index of the range's first append, and start is its first row.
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
