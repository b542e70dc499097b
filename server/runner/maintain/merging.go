package maintain

import (
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/sql/exec"
)

// During a replay, and when a view is behind, several appends are merged into one step. That saves time, but must
// not stop a view for lack of memory if each append alone would fit.
const (
	// One view's merged step should use at most 1/mergedShare of the views' memory.
	mergedShare = 8
	// leastMerged is the number of records that may always be merged, because some steps need as much memory for one
	// record as for many.
	leastMerged = 256
	// unknownRecord is the memory that is allowed for each record until a step has been measured.
	unknownRecord = 256 * limit.KiB
)

// merging limits the number of records that are merged, based on the memory that recent steps used. The limit starts low and grows as the
// views take ticks. Its methods may be called from any goroutine.
type merging struct {
	records atomic.Int64
	initial int64
	// small counts the views that keep the limit from growing beyond initial.
	small atomic.Int32
}

// MergeLimit returns the number of records up to which appends may be merged into one tick. A single append is never
// split.
func (r *Views) MergeLimit() int64 { return r.o.merging.limit() }

func (m *merging) start(pool *limit.Pool) {
	if m.initial = math.MaxInt32; pool != nil {
		m.initial = int64(pool.Size / unknownRecord)
		m.records.Store(m.initial)
	}
}

func (m *merging) limit() int64 {
	records := m.records.Load()
	if m.small.Load() > 0 {
		records = min(records, m.initial)
	}
	return max(records, leastMerged)
}

func (m *merging) grow() { m.records.Store(min(m.limit()+m.limit()/8, math.MaxInt32)) }

// countSmall says that one more view needs small steps, or one less.
func (m *merging) countSmall(more bool) {
	if more {
		m.small.Add(1)
	} else {
		m.small.Add(-1)
	}
}

// note lowers the limit if necessary, given the peak working memory of a step and the number of records in its ticks.
func (m *merging) note(pool *limit.Pool, work limit.Bytes, records int64) {
	if pool != nil && work > 0 && records > 0 {
		m.records.Store(min(m.limit(), int64(pool.Size/mergedShare)/max(int64(work)/records, 1)))
	}
}

// noteBatch lowers the limit if necessary, given the heap.Batch.Fullness of a step. A batch that overflows is written twice.
func (m *merging) noteBatch(fullness float64, records int64) {
	const bestFullness = 0.8
	if fullness > bestFullness/2 {
		m.records.Store(min(m.limit(), int64(float64(records)*bestFullness/fullness)))
	}
}

// group describes consecutive ticks that a view may take as one.
type group struct {
	span           tick.Span
	records, bytes int64
}

// extend adds the following ticks, which end at a time, if the applier could have merged their appends. It reports whether it has.
func (g *group) extend(o *options, next group, now time.Time) bool {
	if g.records+next.records > o.merging.limit() || g.bytes+next.bytes > o.queueBytes()/2 || !g.span.Extend(next.span, now) {
		return false
	}
	g.records, g.bytes = g.records+next.records, g.bytes+next.bytes
	return true
}

// widenGroup joins the group after a tick with the following ones, as far as the limit has grown while they waited. The caller holds the mutex.
func (s *scheduler) widenGroup(after schedule.Tick) {
	i, _ := findFrame(s.mu.boundaries, after+1)
	for i+1 < len(s.mu.boundaries) && s.mu.boundaries[i].isProvisional {
		end, next := s.mu.boundaries[i], s.mu.boundaries[i+1]
		both := end.group
		isTarget := func(t *step) bool { return t.frame == end }
		if !both.extend(s.o, next.group, next.moment.Now) || slices.ContainsFunc(s.mu.running, isTarget) || !s.mu.plan.DropBoundary(end.number) {
			return
		}
		next.group = both
		s.mu.boundaries = slices.Delete(s.mu.boundaries, i, i+1)
	}
}

// recoverFromMerge handles a merged step that ran out of memory: it empties the view's circuit, so that the view is computed from its
// inputs. It reports false for any other failure, if the view or a reader would lose history by that, and in a replicated database, which
// uses retryLater instead.
func (k *task) recoverFromMerge(t *step) bool {
	v := k.v
	if !t.isMerged() || !exec.OutOfMemory(v.failed) || v.isRecomputed() || k.o.Replicated {
		return false
	}
	k.o.merging.records.Store(0)
	if v.isIrreplaceable() || v.hasOrderedReader && !t.isReadable() {
		return false
	}
	v.program.Discard(v.failed)
	t.lostState = true
	k.open(v.rel)
	return true
}

// isIrreplaceable reports whether computing the view again from its inputs may give other rows.
func (v *view) isIrreplaceable() bool {
	return v.history || v.rel.Final || v.rel.Temporal || v.rel.KeepsRows || v.rel.Expires()
}
