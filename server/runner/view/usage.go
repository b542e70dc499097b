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
	// readCPU returns the CPU time of all of the view's steps, including this one so far.
	readCPU func() time.Duration
}

// readCPU returns the CPU time of all steps, including the running one. Any goroutine may call it.
func (f *stepStats) readCPU() time.Duration {
	if step := f.running.Load(); step != nil {
		if cpu := step.readCPU(); f.running.Load() == step { // After the step, its thread does other work.
			return cpu
		}
	}
	return time.Duration(f.endedCPU.Load())
}

// startTiming measures the view's work until stop is called, and returns a context under which the circuit times its operators. The operating
// system accounts CPU time by thread, so the goroutine keeps its thread meanwhile.
func (v *view) startTiming(ctx context.Context) (_ context.Context, stop func()) {
	runtime.LockOSThread()
	f, began, cpu := v.stats, v.o.Clock.Now(), threadTime()
	var ofWorkers atomic.Int64
	ctx = processors.WithWorkers(ctx, timedWorkers(&ofWorkers), minParallelRows)
	read := func() circuit.Usage {
		return circuit.Usage{CPU: threadTime() - cpu + time.Duration(ofWorkers.Load()), Elapsed: v.o.Clock.Now().Sub(began)}
	}
	if v.role == serving { // nobody waits for a backfill's rows
		before := f.usage.CPU
		clock, isReadable := findThreadClock()
		f.running.Store(&runningStep{began: began, readCPU: func() time.Duration {
			if !isReadable {
				return before
			}
			return before + readClock(clock) - cpu + time.Duration(ofWorkers.Load())
		}})
	}
	return circuit.WithStopwatch(ctx, read), func() {
		used := read()
		f.usage = f.usage.Add(used)
		f.steps++
		f.lastStepTime, f.steppedAt = used.Elapsed, began.Add(used.Elapsed)
		f.endedCPU.Store(int64(f.usage.CPU))
		f.running.Store(nil)
		runtime.UnlockOSThread()
	}
}

// timedWorkers returns workers that add their CPU time to a count of nanoseconds.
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
