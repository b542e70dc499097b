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
func threadTime() time.Duration {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) // it fails only for an unknown clock
	return time.Duration(t.Nano())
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
		f.workingSince.Store(&began)
	}
	return circuit.WithStopwatch(ctx, read), func() {
		used := read()
		f.usage = f.usage.Add(used)
		f.steps++
		f.lastStepTime = used.Elapsed
		f.workingSince.Store(nil)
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
