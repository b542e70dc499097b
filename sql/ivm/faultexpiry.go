package ivm

import (
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/op"
	"github.com/miracledb/miracledb/views/catalog"
)

// A fault is the stored error of a row that a view could not compute. The fault of a computed row, such as a group's aggregate, becomes
// obsolete once the view's retention has removed that row. The caller gets a timestamp for such a fault from DateResults, and later passes
// it to HasOutlived to learn whether the fault can be deleted.

// maxBucketLead bounds how far into the future DateResults searches for the view's newest time bucket.
const maxBucketLead = 100 * 365 * 24 * time.Hour

// FindResultOperators reports which operators compute or read rows that outlast their events, such as groups: see
// circuit.Circuit.FindResultOperators.
func (p *Program) FindResultOperators(hasResults func(delta.RelationID) bool) map[int]bool {
	return p.graph.FindResultOperators(hasResults)
}

// DateResults returns a timestamp, in Unix microseconds, for the rows that the view has now. Once HasOutlived is true for that timestamp,
// all of those rows have expired. It is later than now if the view has time buckets in the future.
func (p *Program) DateResults(now time.Time) int64 {
	t, date := p.timed.tier, now.UnixMicro()
	// t is nil unless the view has time buckets that can expire. The date moves ahead, twice as far each time, until the view has no later bucket.
	for lead := time.Second; t != nil && lead < maxBucketLead; lead *= 2 {
		if !t.buckets.Has(t.bucketAt(date)+1, op.Never) {
			break
		}
		date = now.Add(lead).UnixMicro()
	}
	return date
}

// HasOutlived reports whether the view's own retention has, by now, removed all results for which DateResults returned date.
func (p *Program) HasOutlived(view *catalog.Relation, date int64, now time.Time) bool {
	if t := p.timed.tier; t != nil {
		return t.bucketAt(date) < t.horizonAt(view.Timing, now)
	}
	return view.AppendOnly && view.Expires() && date <= view.Horizon(now)
}

// bucketAt returns the earliest time bucket that has not ended at a time in Unix microseconds.
func (tr *tier) bucketAt(micros int64) int64 { return tr.firstOpenBucket(tr.timeline.inUnit(micros)) }
