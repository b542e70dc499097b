// Package workers spreads independent tasks over the cores, and runs ordered jobs in the background.
//
// It deliberately has no pool of goroutines, so a task may itself call Each.
package workers

import (
	"cmp"
	"sync"
	"sync/atomic"

	"github.com/miracledb/miracledb/internal/errs"
)

// Count returns how many workers Each uses for a number of tasks.
func Count(tasks int) int { return min(tasks, Cores()) }

// Each calls do for every task in [0, tasks), and returns the error of the lowest task that failed. A panic counts as an error.
func Each(tasks int, do func(task int) error) error {
	return EachOn(Count(tasks), tasks, func(_, task int) error { return do(task) })
}

// EachOn is Each with a given number of workers. Calls with the same worker do not overlap. A single worker is the calling goroutine.
func EachOn(workers, tasks int, do func(worker, task int) error) error {
	var next atomic.Int64
	failures := make([]error, tasks)
	work := func(worker int) {
		for task := int(next.Add(1) - 1); task < tasks; task = int(next.Add(1) - 1) {
			failures[task] = errs.Guard(func() error { return do(worker, task) })
		}
	}
	if workers <= 1 {
		work(0)
		return cmp.Or(failures...)
	}
	var running sync.WaitGroup
	for worker := range workers {
		running.Go(func() { work(worker) })
	}
	running.Wait()
	return cmp.Or(failures...)
}
