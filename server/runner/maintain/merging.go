package maintain

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/exec"
)

// During a replay, and when the server is behind, several appends are merged into one tick. That saves time, but must
// not stop a view for lack of memory if each append alone would fit.
const (
	// One view's step of a merged tick should use at most 1/mergedShare of the views' memory.
	mergedShare = 8
	// leastMerged is the number of records that may always be merged, because some steps need as much memory for one
	// record as for many.
	leastMerged = 256
	// unknownRecord is the memory that is allowed for each record until a step has been measured.
	unknownRecord = 256 * limit.KiB
	// mergedTime is how long a tick that is merged from queued ticks should take at most. It is well below slowStep.
	mergedTime = 400 * time.Millisecond
)

// merging limits the number of records in a merged tick, based on the memory that recent steps used. The limit starts
// low and grows with each tick.
type merging struct {
	records atomic.Int64
	// affordable is how many records, at the cost of the last tick, take mergedTime or fill most of a batch of the heap.
	affordable int64
	// most is the number up to which the limit may grow.
	most int64
}

// findMergeLimit returns the number of records up to which queued ticks may be merged.
func (m *merging) findMergeLimit() int64 { return min(m.limit(), m.affordable) }

// noteCost notes the duration of a tick, and how full its batch of the heap was.
func (m *merging) noteCost(records int64, took time.Duration, fullness float64) {
	if records > 0 {
		m.affordable = int64(float64(records) / max(float64(took)/float64(mergedTime), 1.25*fullness, 1.0/8))
	}
}

// MergeLimit returns the number of records up to which appends may be merged into one tick. A single append is never
// split.
func (r *Views) MergeLimit() int64 { return r.maintainer.merging.limit() }

func (m *merging) start(pool *limit.Pool) {
	if pool != nil {
		m.records.Store(int64(pool.Size / unknownRecord))
	}
}

func (m *merging) limit() int64 { return max(m.records.Load(), leastMerged) }

func (m *merging) grow() { m.records.Store(min(m.limit()+m.limit()/8, m.most)) }

// bound keeps the limit from growing beyond its initial value, or with small unset lets it grow again.
func (m *merging) bound(pool *limit.Pool, small bool) {
	if m.most = math.MaxInt32; small && pool != nil {
		m.most = int64(pool.Size / unknownRecord)
		m.records.Store(min(m.limit(), m.most))
	}
}

// note lowers the limit if necessary, given the peak working memory of a step and the number of records in its tick.
func (m *merging) note(pool *limit.Pool, work limit.Bytes, records int64) {
	if pool != nil && work > 0 && records > 0 {
		m.records.Store(min(m.limit(), int64(pool.Size/mergedShare)/max(int64(work)/records, 1)))
	}
}

// recoverFromMerge handles a step that ran out of memory in a merged tick: it empties the view's circuit, so that
// finish computes the view from its inputs. It reports false for any other failure, if computing the view again would
// lose history, and in a replicated database, which uses retryLater instead.
func (mt *maintainer) recoverFromMerge(v *view, t *tick.Tick, readable bool) bool {
	if !t.Merged || !exec.OutOfMemory(v.failed) || v.isRecomputed() || mt.o.Replicated {
		return false
	}
	mt.merging.records.Store(0)
	emptied := []*view{v}
	// If the tick is not readable, the emptied views are computed later and emit no changes until then, so their
	// readers must be emptied too. The views are in dependency order.
	for _, r := range mt.views {
		reads := func(id delta.RelationID) bool { return slices.Contains(emptied, mt.find(id)) }
		if !readable && r.synced && r.broken == nil && slices.ContainsFunc(r.inputs, reads) {
			emptied = append(emptied, r)
		}
	}
	if slices.ContainsFunc(emptied, (*view).isIrreplaceable) {
		return false
	}
	v.program.Discard(v.failed)
	for _, e := range emptied {
		mt.stopped = append(mt.stopped, e.rel.ID)
		mt.open(e, e.rel)
	}
	mt.arrangeTiers()
	return true
}

// isIrreplaceable reports whether computing the view again from its inputs may give other rows.
func (v *view) isIrreplaceable() bool {
	return v.history || v.rel.Final || v.rel.Temporal || v.rel.KeepsRows || v.rel.Expires()
}
