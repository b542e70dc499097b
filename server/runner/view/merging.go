package view

import (
	"math"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/sql/exec"
)

// During a replay, and when a view is behind, several appends to the log are merged into one step. That saves time, but must not stop a view
// for lack of memory if each append alone would fit. mergeLimiter therefore limits the number of log records in a step, and recoverFromMerge
// handles a merged step that runs out of memory nevertheless.
const (
	// A step that merges several appends should use at most 1/mergedShare of the memory pool that all views share.
	mergedShare = 8
	// minMergedRecords is the number of records that may always be merged, because some steps need as much memory for one
	// record as for many.
	minMergedRecords = 256
	// assumedRecordBytes is the memory that is allowed for each record until a step has been measured.
	assumedRecordBytes = 256 * limit.KiB
)

// mergeLimiter limits the number of log records that one step of a view may merge, based on the memory that recent steps used. The limit
// starts low and grows as the views process ticks. Its methods may be called from any goroutine.
type mergeLimiter struct {
	records atomic.Int64
	initial int64
	// smallStepViews counts the views that need small steps (view.needsSmallTicks). While there are any, the limit does not grow beyond initial.
	smallStepViews atomic.Int32
}

func (m *mergeLimiter) start(pool *limit.Pool) {
	m.initial = math.MaxInt32
	if pool != nil {
		m.initial = int64(pool.Size / assumedRecordBytes)
		m.records.Store(m.initial)
	}
}

// Limit returns the number of records that one step may merge.
func (m *mergeLimiter) Limit() int64 {
	records := m.records.Load()
	if m.smallStepViews.Load() > 0 {
		records = min(records, m.initial)
	}
	return max(records, minMergedRecords)
}

// SafeLimit is Limit without the growth beyond its initial value. It is for a step in which a single view reads all records, because
// Limit may have grown on records that no view reads.
func (m *mergeLimiter) SafeLimit() int64 { return min(m.Limit(), max(m.initial, minMergedRecords)) }

// Grow raises the limit by an eighth. It is called whenever all views have passed another tick.
func (m *mergeLimiter) Grow() { m.records.Store(min(m.Limit()+m.Limit()/8, math.MaxInt32)) }

// countSmall adds one to the count of views that need small steps if more is true, and subtracts one otherwise.
func (m *mergeLimiter) countSmall(more bool) {
	if more {
		m.smallStepViews.Add(1)
	} else {
		m.smallStepViews.Add(-1)
	}
}

// noteStep lowers the limit if necessary, given the peak working memory of a step and the number of records in its ticks.
func (m *mergeLimiter) noteStep(pool *limit.Pool, work limit.Bytes, records int64) {
	if pool != nil && work > 0 && records > 0 {
		m.records.Store(min(m.Limit(), int64(pool.Size/mergedShare)/max(int64(work)/records, 1)))
	}
}

// noteBatch lowers the limit so that a step's write batch does not overflow, because the rows of an overflowing batch are written twice.
// fullness says how full the batch was in a step with the given number of records, where 1 is full.
func (m *mergeLimiter) noteBatch(fullness float64, records int64) {
	const bestFullness = 0.8
	if fullness > bestFullness/2 {
		m.records.Store(min(m.Limit(), int64(float64(records)*bestFullness/fullness)))
	}
}

// recoverFromMerge handles a step that ran out of memory because it merged several appends. It empties the view's circuit, so that the
// view is computed from its inputs instead of being stopped, and returns true.
//
// It returns false for any other failure, and if that computation could give this view, or a view that reads it, other rows. It also
// returns false in a cluster, where retryLater handles the failure.
func (k *Task) recoverFromMerge(t *Step) bool {
	v := k.v
	if !t.isMerged() || !exec.OutOfMemory(v.stepErr) || v.isRecomputed() || k.o.Replicated {
		return false
	}
	k.o.Merging.records.Store(0) // The next steps merge only minMergedRecords.
	if v.isIrreplaceable() || v.hasOrderedReader && !t.isReadable() {
		return false
	}
	v.program.Discard(v.stepErr)
	t.lostState = true
	k.open(v.rel)
	return true
}

// isIrreplaceable reports whether computing the view again from its inputs may give other rows.
func (v *view) isIrreplaceable() bool {
	return v.keepsHistory || v.rel.Final || v.rel.Temporal || v.rel.KeepsRows || v.rel.Expires()
}
