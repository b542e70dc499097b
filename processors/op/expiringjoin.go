package op

import (
	"context"
	"io"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors"
)

// This file joins two streams under a time bound, as in ON a.time BETWEEN b.time AND b.time + interval '1 minute'. Once one side's
// watermark has passed the last time that a stored row of the other side could match, that row has expired. Expired rows are removed by
// occasional scans, called sweeps: one over the rows in memory, and an incremental one over the rows that were evicted to disk.

// Expiry says when the rows of one side of an ExpiringJoin can match no further row of the other side.
type Expiry struct {
	// Own and Other are the time columns of this side and of the other side. Own must be a key column or a kept column.
	Own, Other int
	// Slack bounds the times of a matching pair: the other side's time is at most this side's time plus Slack.
	Slack int64
	// Watermark is the other side's watermark. Open returns the least time that a row of the other side can have after a watermark.
	Watermark *Watermark
	Open      func(watermark int64) int64

	// rowsAfterSweep is the number of rows that the last scan for expired rows has left in memory, and medianTime is their median time.
	rowsAfterSweep int
	medianTime     int64
	// evicted bounds the times of the rows on disk. A scan that is spread over many steps removes the expired rows there.
	// surviving bounds the times of the rows that this scan has kept or that were evicted since it began, and replaces evicted at its end.
	evicted, surviving timeRange
	// cursor is the key at which the scan continues, or nil if no scan is in progress.
	cursor []byte
	// sweepBudget is the number of rows that the scan may examine next. Each new input row adds to it.
	sweepBudget int
}

const (
	// sweptPerRow is how many evicted rows are examined for each new row. It bounds the share of expired rows on disk.
	sweptPerRow = 3
	// minSweepRows is how many evicted rows are examined at a time. A read from disk for fewer rows is not worthwhile.
	minSweepRows = 1024
)

// timeRange bounds a set of times. The zero timeRange is empty.
type timeRange struct {
	oldest, newest int64
	nonEmpty       bool
}

func (r *timeRange) add(t int64) {
	if !r.nonEmpty {
		*r = timeRange{t, t, true}
	}
	r.oldest, r.newest = min(r.oldest, t), max(r.newest, t)
}

// isBefore reports whether there are times, and all are before t.
func (r *timeRange) isBefore(t int64) bool { return r.nonEmpty && r.newest < t }

// minLiveTime is the least own time of a row that may still find a partner at a watermark.
func (x *Expiry) minLiveTime(watermark int64) int64 {
	open := x.Open(watermark)
	if open == Before {
		return Before
	}
	return open - x.Slack
}

// ExpiringJoin is a Join of inputs without retractions that forgets the rows which cannot match any future row. It drops late rows that might
// match a forgotten one, so its output does not depend on when it removes the expired rows. Its checkpoint is the Join's.
type ExpiringJoin struct {
	*Join
	// Expiry is that of the left and the right side; nil for a side that keeps its rows.
	Expiry [2]*Expiry
	// parts holds the state while it is divided by key for parallel steps, and is otherwise nil.
	parts *Partitioned
}

func (j *Join) side(input int) *side { return []*side{&j.left, &j.right}[input] }

// eachSide yields the sides that forget rows, each with its Expiry.
func (j *ExpiringJoin) eachSide(yield func(*Expiry, *side) bool) {
	for i, x := range j.Expiry {
		if x != nil && !yield(x, j.side(i)) {
			return
		}
	}
}

// Step implements processors.Operator.
func (j *ExpiringJoin) Step(ctx context.Context, to delta.Position, in []processors.Batch) (processors.Batch, error) {
	onTime := slices.Clone(in)
	for i, x := range j.Expiry {
		if x == nil {
			continue
		}
		x.sweepBudget += sweptPerRow * in[i].Len()
		if other := in[1-i]; other.Len() > 0 {
			open, times := x.Open(x.Watermark.Old), other.Rows.Column(x.Other)
			onTime[1-i] = Where(other, func(k int) bool { return TimeAt(times, k) >= open })
			defer onTime[1-i].Release()
		}
	}
	return j.Join.Step(ctx, to, onTime)
}

// Release implements Waiting. It only frees state.
func (j *ExpiringJoin) Release(ctx context.Context, _ int) (_ processors.Batch, more bool, _ error) {
	for x, s := range j.eachSide {
		limit := x.minLiveTime(x.Watermark.New)
		if x.isWorthSweeping(s, limit) {
			x.sweep(s, limit)
		}
		if !x.evicted.nonEmpty || x.evicted.oldest >= limit { // No row on disk has expired.
			x.sweepBudget = 0
		} else if x.sweepBudget >= minSweepRows || x.evicted.isBefore(limit) {
			x.sweepEvicted(s, limit)
			more = true
		}
	}
	return processors.Batch{}, more, context.Cause(ctx)
}

// Due reports whether Release would remove expired rows of an input if the other input had the given watermark.
func (j *ExpiringJoin) Due(input int, watermark int64) bool {
	if j.parts != nil {
		return anyPartition(j.parts, func(part *ExpiringJoin) bool { return part.Due(input, watermark) })
	}
	x := j.Expiry[input]
	limit := x.minLiveTime(watermark)
	return x.isWorthSweeping(j.side(input), limit) || x.evicted.isBefore(limit)
}

// isWorthSweeping reports whether the rows in memory have grown by half since the last sweep, or half of them have expired. Removing the
// expired rows means reading all rows, so it must not run in every step.
func (x *Expiry) isWorthSweeping(s *side, limit int64) bool {
	rows := s.rows.Len()
	hasGrown := rows > x.rowsAfterSweep+x.rowsAfterSweep/2
	isHalfExpired := rows > 0 && limit > x.medianTime
	return limit != Before && (hasGrown || isHalfExpired)
}

// sweep removes the rows in memory before a time, and returns the times of the others in order.
func (x *Expiry) sweep(s *side, limit int64) (left []int64) {
	_ = inChunks(s.rows.Entries(), func(e uint32) bool { return s.rows.Weight(e) != 0 }, func(entries []uint32) error {
		key := func(i int) []byte { return s.rows.Key(entries[i]) }
		row := func(i int) []byte { return s.rows.Row(entries[i]) }
		for i, t := range x.timesOf(s, len(entries), key, row) {
			if t < limit {
				s.rows.Drop(entries[i])
			} else {
				left = append(left, t)
			}
		}
		return nil
	})
	s.rows.Sweep()
	x.rowsAfterSweep = len(left)
	if x.rowsAfterSweep > 0 {
		slices.Sort(left)
		x.medianTime = left[(x.rowsAfterSweep-1)/2]
	}
	return left
}

// sweepEvicted examines the next rows on disk, and removes those before a time.
func (x *Expiry) sweepEvicted(s *side, limit int64) {
	x.cursor = s.rows.FilterEvicted(x.cursor, minSweepRows, func(keys, rows [][]byte) []bool {
		keep := make([]bool, len(keys))
		for i, t := range x.timesOf(s, len(keys), func(i int) []byte { return keys[i] }, func(i int) []byte { return rows[i] }) {
			if keep[i] = t >= limit; keep[i] {
				x.surviving.add(t)
			}
		}
		x.sweepBudget = max(x.sweepBudget-len(keys), 0)
		return keep
	})
	if x.cursor == nil {
		x.evicted, x.surviving = x.surviving, timeRange{}
	}
}

// timesOf returns the times of n entries of a side, given their keys and rows. A null matches nothing, and is Before.
func (x *Expiry) timesOf(s *side, n int, key, row func(i int) []byte) []int64 {
	codec, bytes, at := s.keyCodec, key, slices.Index(s.keys, x.Own)
	if at < 0 {
		codec, bytes, at = s.rowCodec, row, slices.Index(s.cols, x.Own)
	}
	cols := codec.Decode(n, bytes)
	defer releaseColumns(cols)
	times := make([]int64, n)
	for i := range times {
		times[i] = TimeAt(cols[at], i)
		if cols[at].IsNull(i) {
			times[i] = Before
		}
	}
	return times
}

// Attach implements Evictor.
func (j *ExpiringJoin) Attach(d Disk) {
	j.parts = nil
	j.Join.Attach(d)
	for x, s := range j.eachSide {
		x.evicted = timeRange{oldest: Before, newest: Never, nonEmpty: s.rows.HasEvicted()} // The times on disk are unknown.
	}
}

// Evict implements Evictor. More rows of the running step may follow, so it removes only the rows that had expired at the watermark from
// before the step.
func (j *ExpiringJoin) Evict() {
	for x, s := range j.eachSide {
		for _, t := range x.sweep(s, x.minLiveTime(x.Watermark.Old)) {
			x.evicted.add(t)
			if x.cursor != nil {
				x.surviving.add(t)
			}
		}
		x.rowsAfterSweep = 0
	}
	j.Join.Evict()
}

// Replays implements processors.Replayer.
func (j *ExpiringJoin) Replays() bool { return false }

// Restore implements processors.Stateful.
func (j *ExpiringJoin) Restore(r io.Reader) error {
	for x := range j.eachSide {
		x.rowsAfterSweep = 0
	}
	return j.Join.Restore(r)
}
