package view

import (
	"context"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/processors"
	"github.com/miracledb/miracledb/processors/circuit"
)

// This file measures the CPU time and the duration of a view's steps, for its status. A running step can be measured from other goroutines.

// threadTime returns the CPU time of the calling thread.
func threadTime() time.Duration { return readClock(unix.CLOCK_THREAD_CPUTIME_ID) }

// readClock returns the time of a CPU clock, or zero if its thread has ended.
func readClock(id int32) time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(id, &t)
	return time.Duration(t.Nano())
}

// runningStep lets other goroutines see the time of a step before it ends.
type runningStep struct {
	began time.Time
	// earlierCPU is the CPU time of the view's earlier steps. threadAtStart is what the CPU clock of the step's thread showed when the step
	// began.
	earlierCPU, threadAtStart time.Duration
	// threadClock is the ID of the CPU clock of the step's thread. It is valid only if hasThreadClock is set.
	threadClock    int32
	hasThreadClock bool
	// workersCPU is the CPU time, in nanoseconds, of the other goroutines that have run parts of the step in parallel.
	workersCPU atomic.Int64
}

// readCPU returns the CPU time of all of the view's steps, including this one so far.
func (s *runningStep) readCPU() time.Duration {
	if !s.hasThreadClock {
		return s.earlierCPU
	}
	return s.earlierCPU + s.spentBy(readClock(s.threadClock))
}

// spentBy returns the CPU time of the step, given the present reading of its thread's clock.
func (s *runningStep) spentBy(threadNow time.Duration) time.Duration {
	return threadNow - s.threadAtStart + time.Duration(s.workersCPU.Load())
}

// readCPU returns the CPU time of all steps, including the running one. Any goroutine may call it.
func (f *stepStats) readCPU() time.Duration {
	if step := f.running.Load(); step != nil {
		// The reading is valid only if the step is still running, because its thread does other work afterwards.
		if cpu := step.readCPU(); f.running.Load() == step {
			return cpu
		}
	}
	return time.Duration(f.endedCPU.Load())
}

// startTiming measures the view's work until stop is called, and returns a context under which the circuit times its operators. The
// operating system accounts CPU time by thread, so the goroutine is locked to its thread until then.
func (v *view) startTiming(ctx context.Context) (_ context.Context, stop func()) {
	runtime.LockOSThread()
	f := v.stats
	step := &runningStep{began: v.o.Clock.Now(), earlierCPU: f.usage.CPU, threadAtStart: threadTime()}
	ctx = processors.WithWorkers(ctx, timedWorkers(&step.workersCPU), minParallelRows)
	read := func() circuit.Usage {
		return circuit.Usage{CPU: step.spentBy(threadTime()), Elapsed: v.o.Clock.Now().Sub(step.began)}
	}
	// Only a view that serves queries publishes its running step, whose duration counts as lag. No query waits for a backfill's rows.
	if v.role == serving {
		step.threadClock, step.hasThreadClock = findThreadClock()
		f.running.Store(step)
	}
	return circuit.WithStopwatch(ctx, read), func() {
		used := read()
		f.usage = f.usage.Add(used)
		f.steps++
		f.lastStepTime, f.steppedAt = used.Elapsed, step.began.Add(used.Elapsed)
		f.endedCPU.Store(int64(f.usage.CPU))
		f.running.Store(nil)
		runtime.UnlockOSThread()
	}
}

// timedWorkers returns a function that runs tasks in parallel, and adds the CPU time of the goroutines that it uses to cpu, in
// nanoseconds.
func timedWorkers(cpu *atomic.Int64) processors.Workers {
	return func(tasks int, do func(int) error) error {
		if workers.Count(tasks) == 1 {
			return processors.InTurn(tasks, do)
		}
		return workers.Each(tasks, func(task int) error {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			began := threadTime()
			defer func() { cpu.Add(int64(threadTime() - began)) }()
			return do(task)
		})
	}
}
