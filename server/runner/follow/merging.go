package follow

import (
	"math"
	"slices"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/exec"
)

// A replay, and a server that is behind, merge appends into one tick. That saves time, and should not stop a view that each append fits.
const (
	// mergedShare of the views' memory is what one view's step of a merged tick should take.
	mergedShare = 8
	// leastMerged records may always be merged: some steps take as much for one record as for many.
	leastMerged = 256
	// unknownRecord is how much of the views' memory each record has before a step was measured.
	unknownRecord = 256 * limit.KiB
)

// merging bounds the records of a merged tick by the memory that the latest steps took. The bound starts low and grows with each tick.
type merging struct{ records atomic.Int64 }

// MergeLimit is how many records the appends of one tick may have. A single append is never split.
func (r *Views) MergeLimit() int64 { return r.follower.merging.limit() }

func (m *merging) start(pool *limit.Pool) {
	if pool != nil {
		m.records.Store(int64(pool.Size / unknownRecord))
	}
}

func (m *merging) limit() int64 { return max(m.records.Load(), leastMerged) }

func (m *merging) grow() { m.records.Store(min(m.limit()+m.limit()/8, math.MaxInt32)) }

// note takes the peak working memory of one view's step of some records.
func (m *merging) note(pool *limit.Pool, work limit.Bytes, records int64) {
	if pool != nil && work > 0 && records > 0 {
		m.records.Store(min(m.limit(), int64(pool.Size/mergedShare)/max(int64(work)/records, 1)))
	}
}

// outlastMerge empties a view whose step has lacked memory in a tick of several appends, so that finish computes it from its inputs. It
// reports false for any other failure, and where that would lose history. Members of a cluster use retryLater.
func (f *follower) outlastMerge(v *view, t *tick.Tick, readable bool) bool {
	if !t.Merged || !exec.OutOfMemory(v.failed) || v.recomputed() || f.o.Replicated {
		return false
	}
	f.merging.records.Store(0)
	emptied := []*view{v}
	for _, r := range f.views { // a view comes after those that it reads, and gets no changes from them until they are computed
		reads := func(id delta.RelationID) bool { return slices.Contains(emptied, f.find(id)) }
		if !readable && r.synced && r.broken == nil && slices.ContainsFunc(r.inputs, reads) {
			emptied = append(emptied, r)
		}
	}
	if slices.ContainsFunc(emptied, func(e *view) bool { return e.history || e.rel.Final || e.rel.Temporal || e.rel.Expires() }) {
		return false
	}
	v.program.Discard(v.failed)
	for _, e := range emptied {
		f.stopped = append(f.stopped, e.rel.ID)
		f.open(e, e.rel)
	}
	f.arrangeTiers()
	return true
}
