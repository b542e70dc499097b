package columnar

import (
	"maps"
	"math"
	"slices"

	"github.com/apache/arrow/go/v17/arrow"
	"github.com/apache/arrow/go/v17/arrow/array"

	"github.com/miracledb/miracledb/internal/delta"
)

// Rows of streams expire by the time at which they arrived. That time is not stored per row: each segment, and each tail of unflushed rows,
// has a short list of arrivals, each of which covers a range of rows. An arrival expires as a whole, by marking its rows dead.

// arrival is a range of rows in a tail or segment that expire together. The rows arrived between the times First and Last, in Unix
// microseconds. The range begins at the End of the previous arrival in the list, and stops before End.
type arrival struct {
	End   int64 `json:"end"`
	First int64 `json:"first"`
	Last  int64 `json:"last"`
	// Through is the Position of the last append that brought some of the rows.
	Through delta.Position `json:"through,omitzero"`
	// Newest has the greatest value of each timestamp or date column in the rows. It is nil for rows from an earlier release, which did not
	// record those values.
	Newest newestTimes `json:"newest,omitzero"`
}

// newestTimes has the greatest value of each timestamp or date column, by column number. It is immutable.
type newestTimes map[int]int64

func newestOf(rec arrow.Record) newestTimes {
	newest := newestTimes{}
	for c, col := range rec.Columns() {
		switch col := col.(type) {
		case *array.Timestamp:
			noteNewest(newest, c, col, col.TimestampValues())
		case *array.Date32:
			noteNewest(newest, c, col, col.Date32Values())
		}
	}
	return newest
}

func noteNewest[T arrow.Timestamp | arrow.Date32](newest newestTimes, c int, col arrow.Array, values []T) {
	greatest, nulls := int64(math.MinInt64), col.NullN()
	for i, v := range values {
		if int64(v) > greatest && (nulls == 0 || col.IsValid(i)) {
			greatest = int64(v)
		}
	}
	if nulls < col.Len() {
		newest[c] = greatest
	}
}

// mergedWith returns a new map that has, for each column, the greater of the values in n and other.
func (n newestTimes) mergedWith(other newestTimes) newestTimes {
	both := newestTimes{}
	maps.Copy(both, n)
	for c, t := range other {
		if have, ok := both[c]; !ok || have < t {
			both[c] = t
		}
	}
	return both
}

// arrivals lists when the rows of one segment or tail of a stream arrived, as consecutive ranges in the order of the rows.
type arrivals []arrival

// maxArrivals is the length above which a list of arrival times is shortened by merging its older ranges of rows (see arrivals.add).
const maxArrivals = 64

// mergedWith returns one range of rows that covers both a and next, which must directly follow a.
func (a arrival) mergedWith(next arrival) arrival {
	both := arrival{next.End, min(a.First, next.First), max(a.Last, next.Last), maxPosition(a.Through, next.Through), nil}
	if a.Newest != nil && next.Newest != nil {
		both.Newest = a.Newest.mergedWith(next.Newest)
	}
	return both
}

// arrivalsOf returns the arrival times for the segment that a flush writes from the live rows of sources. Rows whose time is unknown get the
// time of the rows that follow them.
func arrivalsOf(sources []flushInput) (list arrivals) {
	// base is the number that the input's first live row gets in the new segment, and covered is the End of the last range in list. Each End
	// is lowered by the number of dead rows before it, and a range that has no live row is left out.
	var base, covered int64
	for _, c := range sources {
		for _, a := range c.arrivals {
			if c.dead != nil {
				a.End -= int64(c.dead.Rank(uint32(a.End - 1)))
			}
			if a.End += base; a.End > covered {
				list, covered = list.add(a), a.End
			}
		}
		base += c.liveRows()
	}
	return list
}

// eachExpired calls f for each arrival (a range of rows that expire together) that still has live rows, and whose last row arrived no later
// than until. f receives the bitmap of dead rows of the arrival's segment or tail, and the number of the arrival's first row.
func (r *relation) eachExpired(until int64, f func(dead *deadRows, from int64, a arrival)) {
	visit := func(list arrivals, dead *deadRows) {
		from := int64(0)
		for _, a := range list {
			if a.Last <= until && !dead.hasAll(from, a.End) {
				f(dead, from, a)
			}
			from = a.End
		}
	}
	for _, g := range r.segments {
		visit(g.arrivals, &g.dead)
	}
	for _, t := range r.tails() {
		visit(t.arrivals, &t.dead)
	}
}

// expire marks the rows that arrived no later than until as dead. A later flush removes them from the disk. Rows that an earlier release
// stored have no arrival time, and get the time now.
func (r *relation) expire(until, now int64) {
	for _, g := range r.segments {
		if g.lacksArrivalTimes() {
			g.arrivals = slices.Clone(g.arrivals).add(arrival{End: g.rows, First: now, Last: now})
		}
	}
	r.eachExpired(until, r.expireArrival)
}

// expireArrival marks the rows [from, a.End) dead, and records in the relation's History that they have expired.
func (r *relation) expireArrival(dead *deadRows, from int64, a arrival) {
	h := &r.history
	h.Untimed = h.hasUnknownTimes() || a.Newest == nil
	h.Expired, h.Newest = maxPosition(h.Expired, a.Through), h.Newest.mergedWith(a.Newest)
	r.live += dead.count() // Some of the rows may be dead already, so live falls by the growth of the bitmap.
	dead.add(uint32(from)) // Unlike AddRange, add creates the bitmap if necessary, and discards the copy cached for snapshots.
	dead.rows.AddRange(uint64(from), uint64(a.End))
	r.live -= dead.count()
}

func (g *segmentState) lacksArrivalTimes() bool {
	return len(g.arrivals) == 0 || g.arrivals[len(g.arrivals)-1].End < g.rows
}

// hasAll reports whether all rows in [from, to) are dead.
func (d *deadRows) hasAll(from, to int64) bool {
	// Rank counts the dead rows up to and including its argument, so the difference counts those after from.
	return d.has(uint32(from)) && int64(d.rows.Rank(uint32(to-1))-d.rows.Rank(uint32(from))) == to-from-1
}

func (r *relation) hasRowsToExpire(until int64) (due bool) {
	r.eachExpired(until, func(*deadRows, int64, arrival) { due = true })
	return due || slices.ContainsFunc(r.segments, (*segmentState).lacksArrivalTimes)
}

// Hold registers a function that keeps unread rows from expiring (see Expirable). The function returns the Position up to which all readers
// have read a relation, or false if the relation has no readers.
func (s *Store) Hold(read func(delta.RelationID) (_ delta.Position, ok bool)) {
	s.apply.Lock()
	defer s.apply.Unlock()
	s.apply.hold = read
}

// expiryHold returns the Position up to which all readers have read a relation. Later rows must not expire. The result is endOfLog if the
// relation has no readers. The caller holds Store.apply.
func (s *Store) expiryHold(id delta.RelationID) delta.Position {
	if s.apply.hold != nil {
		if at, ok := s.apply.hold(id); ok {
			return at
		}
	}
	return endOfLog
}

// endOfLog is after every Position.
var endOfLog = delta.Position{Epoch: math.MaxUint32}
