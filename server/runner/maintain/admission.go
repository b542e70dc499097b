package maintain

import (
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/processors/schedule"
)

// This file decides when a step may begin. Each step is classified in advance, and waits only for steps of its own class:
//
//   - Quick steps run one after the other in one goroutine, because most take less time than waking another goroutine would.
//   - Medium steps run in parallel, one on each core, or one at a time while memory is short.
//   - Slow steps do the same, beside the medium ones. A pipeline with a moderate load therefore never queues behind a heavy one.
//
// A step cannot be preempted. Once it has run for longer than its time slice, it therefore no longer counts against these limits, and the
// next step begins beside it.
const (
	quickTimeSlice = 5 * time.Millisecond
	// slowTimeSlice is the time slice of medium and slow steps. lowMemoryTimeSlice replaces it while the running steps have taken much of the
	// memory.
	slowTimeSlice      = 100 * time.Millisecond
	lowMemoryTimeSlice = 2 * time.Second
	// mediumRows and slowRows are the numbers of input rows from which a step has at least that class.
	mediumRows = 512
	slowRows   = 32 << 10
)

// classify implements schedule.Options.Classify.
func (s *scheduler) classify(next schedule.Step[*task]) schedule.Class {
	k := next.Task.Value
	// One long step proves little, because a garbage collection or a busy machine can delay any step.
	if k.longSteps >= 2 || len(k.definitions) > 0 {
		return schedule.Slow
	}
	// A view that has no state (Running) and has not stopped (Broken) must first be computed from all its input rows.
	if needsFill := !k.Latest().Running && k.Latest().Broken == nil; needsFill {
		return schedule.Slow
	}
	var rows int64
	for in := range s.mu.plan.InputsOf(next) {
		rows += int64(s.o.Changes.CountRows(in.Relation, next.From, next.To))
	}
	if rows >= min(slowRows, s.o.LargeTick) {
		return schedule.Slow
	}
	// When memory is short, no step of a view with a large or evicted state is quick, because even a few rows can read or release much of that
	// state. If such steps counted as quick, more and more of them would begin while they all wait for memory.
	pool := s.o.Memory
	mayNeedMemory := pool.Busy() && (k.Memory.Evicted.Load() || limit.Bytes(k.Memory.State.Load()) > pool.Size/smallShare)
	if k.wasSlow || rows >= mediumRows || mayNeedMemory {
		return schedule.Medium
	}
	return schedule.Quick
}

// noteDuration records how long a step of the task has taken.
func (k *task) noteDuration(took time.Duration) {
	k.wasSlow = took > 2*quickTimeSlice
	k.longSteps++
	if took < slowTimeSlice {
		k.longSteps = 0
	}
}

// findFullClasses reports, for each class, whether as many of its steps are running as it allows. The caller holds the mutex.
func (s *scheduler) findFullClasses(now time.Time) (isFull schedule.ByClass[bool]) {
	slice, slots := slowTimeSlice, workers.Cores()
	if s.isMemoryShort() {
		slice, slots = lowMemoryTimeSlice, 1
	}
	timeSlices := schedule.ByClass[time.Duration]{quickTimeSlice, slice, slice}
	free := schedule.ByClass[int]{1, slots, slots}
	for _, t := range s.mu.running {
		if class := t.planned.Class; now.Sub(t.began) < timeSlices[class] {
			free[class]--
			isFull[class] = free[class] <= 0
		}
	}
	return isFull
}
