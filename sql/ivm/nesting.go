package ivm

import (
	"sort"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/plan"
)

// A view that rolls up the time buckets of another view is exact only if each fine bucket lies within one coarse bucket: hours nest in
// days, but weeks do not nest in months. This file checks that. Nesting is tested on sample dates, and not derived from the expressions.
// One rule thus covers all widths, origins, offsets and time zones.
const (
	// The sample times are every other Wednesday of two years, each at another time of day. That avoids the changes to and from daylight
	// saving time, which fall on weekends.
	nestingSamples = 53
	nestingStride  = 14*24*time.Hour + 11*time.Minute
	// longestBucket bounds the search for the end of a bucket.
	longestBucket = 1 << 52
	// roundedSecond is half a second in microseconds. A bucket begins that much early if its expression casts the epoch to an integer,
	// because the cast rounds.
	roundedSecond = 500_000
)

var firstSample = time.Date(2024, 1, 3, 1, 7, 0, 0, time.UTC)

// Splits reports whether the view rolls up the time buckets of an input view inexactly, because a bound of its own buckets falls inside a
// bucket of the input. For example, months split weeks. id and finer are the id and the Program of the input view.
func (p *Program) Splits(id delta.RelationID, finer *Program) (splits bool) {
	if p.node == nil || finer.node == nil {
		return false
	}
	visitNodes(p.node, func(n plan.Node) {
		for _, g := range groupsOf(n) {
			coarse := timelineOf(n.Inputs()[0], g)
			if coarse == nil || !coarse.bucketed || coarse.fromSeveralScans || coarse.relation.ID != id {
				continue
			}
			if fine := finer.bucketOf(coarse.column); fine != nil && !fine.unordered {
				splits = splits || !nests(fine, finer.Settings(), coarse, p.Settings())
			}
		}
	})
	return splits
}

// bucketOf describes how a column of the view is computed from a time, if it is a time bucket by which the view groups. It returns nil for
// other columns.
func (p *Program) bucketOf(column int) *timeline {
	if t := columnTimeline(p.node, column); t != nil && t.grouped {
		return t
	}
	return nil
}

// nests reports whether each fine time bucket lies within one coarse bucket, at all sample times. It also reports true if no coarse bucket
// combines two fine buckets, because the coarse buckets then only rename them, and if the buckets cannot be evaluated. Each timeline has the
// expression that maps a time to its bucket (lowerBound).
func nests(fine *timeline, fineSettings expr.Settings, coarse *timeline, coarseSettings expr.Settings) bool {
	fineOf, err1 := fine.bucketFunc(fineSettings)
	coarseOf, err2 := coarse.bucketFunc(coarseSettings)
	if err1 != nil || err2 != nil || len(columnsOf(nil, coarse.lowerBound)) != 1 {
		return true
	}
	merges, splits := false, false
	for i := range nestingSamples {
		t := fine.inUnit(firstSample.Add(time.Duration(i) * nestingStride).UnixMicro())
		// first is the fine bucket that contains the sample time, and next is the fine bucket after it.
		first, next := fineOf(t), fineOf(nextChange(fineOf, t))
		isTimeValue := first.Kind() == row.KindTimestamp || first.Kind() == row.KindDate
		if first.IsNull() || next.IsNull() || !isTimeValue {
			return true
		}
		merges = merges || row.Equal(coarseOf(first.Int()), coarseOf(next.Int()))
		// The next coarse bucket begins at bound. The first fine bucket from there on must begin exactly there too.
		bound := nextChange(coarseOf, first.Int())
		reaching := t + leastStep(func(d int64) bool { v := fineOf(t + d); return v.IsNull() || v.Int() >= bound })
		// The sample is skipped if the search has found no end of the coarse bucket.
		if next = fineOf(reaching); bound-first.Int() < longestBucket && !next.IsNull() {
			early := next.Int() - bound
			isAligned := early == 0 || (coarse.approximate && early == roundedSecond)
			splits = splits || !isAligned
		}
	}
	return !merges || !splits
}

// nextChange is the first time after t at which f has another value.
func nextChange(f func(int64) row.Value, t int64) int64 {
	now := f(t)
	return t + leastStep(func(d int64) bool { v := f(t + d); return v.IsNull() || now.IsNull() || !row.Equal(v, now) })
}

// leastStep returns the least positive d for which far(d) is true, or longestBucket if there is none below that. Once far is true, it must
// stay true for all greater arguments.
func leastStep(far func(int64) bool) int64 {
	high := int64(1)
	for high < longestBucket && !far(high) {
		high *= 2
	}
	low := high / 2
	return low + 1 + int64(sort.Search(int(high-low-1), func(d int) bool { return far(low + 1 + int64(d)) }))
}

// lastBucketFunc is like bucketFunc, but maps a time to the latest of the overlapping windows that contain it.
func (t *timeline) lastBucketFunc(settings expr.Settings) (func(int64) row.Value, error) {
	last := *t
	last.lowerBound = lastBucket(t.lowerBound)
	return last.bucketFunc(settings)
}

// bucketFunc returns a function that maps a time, in the unit of the relation's column, to its bucket. The function returns NULL on an error.
func (t *timeline) bucketFunc(settings expr.Settings) (func(int64) row.Value, error) {
	least, err := expr.Compile(t.lowerBound)
	return func(time int64) row.Value {
		at := row.NewTimestamp(time)
		if t.isDate() {
			at = row.NewDate(time)
		}
		v, err := least(settings.Ctx(), row.Row{at})
		if err != nil {
			return row.Null
		}
		return v
	}, err
}
