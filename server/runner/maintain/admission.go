package maintain

import (
	"cmp"
	"time"

	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/view"
)

// This file decides when a step may begin. Each step is classified in advance, and waits only for steps of its own class:
//
//   - Quick steps run one after the other in one goroutine, because most take less time than waking another goroutine would.
//   - Medium steps run in parallel, and so do slow steps. The steps of one origin, which is the table or stream that has caused them, get
//     one slot for each core, or a single slot while memory is short. The class has twice as many, so one origin never fills it.
//   - Within a queue, a cheap step passes the costly ones that have not waited for long (rank).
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
	// passedFactor bounds how long cheaper steps may pass a step in its queue, in multiples of that step's expected duration.
	passedFactor = 8
)

// classify implements schedule.Options.Classify. It also updates the task's origin.
func (s *scheduler) classify(next schedule.Step[*task]) schedule.Queue {
	k := next.Task.Value
	rows, most := 0, -1
	for in := range s.mu.plan.InputsOf(next) {
		count := s.o.Changes.CountRows(in.Relation, next.From, next.To)
		rows += count
		if count <= most || in.Relation == view.Arrivals {
			continue
		}
		most, k.origin = count, in.Relation
		if in.Producer != nil {
			k.origin = in.Producer.Value.origin
		}
	}
	return schedule.Queue{Class: s.chooseClass(k, int64(rows)), Origin: k.origin}
}

// chooseClass returns the class of the task's next step, which has the given number of input rows.
func (s *scheduler) chooseClass(k *task, rows int64) schedule.Class {
	// One long step proves little, because a garbage collection or a busy machine can delay any step.
	if k.longSteps >= 2 || len(k.definitions) > 0 {
		return schedule.Slow
	}
	// A view that has no state (Running) and has not stopped (Broken) must first be computed from all its input rows.
	if needsFill := !k.Latest().Running && !k.Latest().Waits && k.Latest().Broken == nil; needsFill {
		return schedule.Slow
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

// rank implements schedule.Options.Rank. The result is the time from which no later step passes this one.
func (s *scheduler) rank(next schedule.Step[*task]) int64 {
	rowTime := cmp.Or(next.Task.Value.rowTime, slowTimeSlice/slowRows)
	expected := time.Duration(s.countRows(next)) * rowTime
	return time.Now().Add(passedFactor * expected).UnixNano()
}

// countRows returns the number of input rows of a step. A quick step has so few that it counts as 0.
func (s *scheduler) countRows(next schedule.Step[*task]) (rows int64) {
	if next.Queue.Class == schedule.Quick {
		return 0
	}
	for in := range s.mu.plan.InputsOf(next) {
		rows += int64(s.o.Changes.CountRows(in.Relation, next.From, next.To))
	}
	return rows
}

// noteDuration records how long a step of the task has taken for the given number of input rows.
func (k *task) noteDuration(took time.Duration, rows int64) {
	if rows >= mediumRows {
		// The first view to take some ticks also prepares their rows for the others. If it ranked last for that, it would fall behind them and
		// have to prepare each later step again. So the shorter of two steps counts.
		each := max(took/time.Duration(rows), 1)
		k.rowTime, k.lastRowTime = min(each, cmp.Or(k.lastRowTime, k.rowTime, each)), each
	}
	k.wasSlow = took > 2*quickTimeSlice
	k.longSteps++
	if took < slowTimeSlice {
		k.longSteps = 0
	}
}

// hasRoom reports whether a step from the given queue may begin. The caller holds the mutex.
func (s *scheduler) hasRoom(queue schedule.Queue, now time.Time, isMemoryShort bool) bool {
	timeSlice, slots := slowTimeSlice, workers.Cores()
	if queue.Class == schedule.Quick {
		timeSlice, slots = quickTimeSlice, 1
	} else if isMemoryShort {
		timeSlice, slots = lowMemoryTimeSlice, 1
	}
	ofQueue, ofClass := 0, 0
	for _, t := range s.mu.running {
		if t.planned.Queue.Class != queue.Class || now.Sub(t.began) >= timeSlice {
			continue
		}
		ofClass++
		if t.planned.Queue == queue {
			ofQueue++
		}
	}
	return ofQueue < slots && ofClass < 2*slots
}
