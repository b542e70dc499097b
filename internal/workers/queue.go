package workers

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/miracledb/miracledb/internal/errs"
)

// These bound the jobs of a Queue that run at once, because each has buffers of its own. A short job never waits for the place of a long one.
const (
	mostLong  = 4
	mostShort = 2
)

// Queue runs jobs in the background. Each job names one or more keys that it works on. Jobs with a key in common run one at a time and in their
// order, and the others side by side. One goroutine calls Add, and waits for All before it ends. Any may call the other methods.
type Queue[K comparable] struct {
	capacity int64
	// room bounds the total size of the waiting jobs, and long and short the number of running jobs of each kind.
	room, long, short *semaphore.Weighted
	waiting           atomic.Int64

	mu struct {
		sync.Mutex
		// last has the last job of each key, until that job has succeeded.
		last map[K]*Job
	}
}

// Job is the outcome of a job of a Queue.
type Job struct {
	hasBegun atomic.Bool
	done     chan struct{}
	err      error
}

// NewQueue returns a Queue whose waiting jobs have at most a total size.
func NewQueue[K comparable](capacity int64) *Queue[K] {
	q := &Queue[K]{capacity: capacity, room: semaphore.NewWeighted(capacity), long: semaphore.NewWeighted(mostLong), short: semaphore.NewWeighted(mostShort)}
	q.mu.last = map[K]*Job{}
	return q
}

// Add adds a job. If the job cannot begin at once, Add waits for room. After a job has failed, the later jobs of its keys fail with its error
// and do not run. end is always called, before any of those later jobs begins.
func (q *Queue[K]) Add(keys []K, size int64, isLong bool, run func() error, end func(error)) *Job {
	forever := context.Background()
	job := &Job{done: make(chan struct{})}
	earlier := q.follow(keys, job)
	size = min(size, q.capacity)
	running := q.short
	if isLong {
		running = q.long
	}
	waits := len(earlier) > 0 || !running.TryAcquire(1)
	job.hasBegun.Store(!waits)
	if waits {
		q.waiting.Add(size)
		_ = q.room.Acquire(forever, size)
	}
	go func() {
		if waits {
			job.err = WaitAll(forever, earlier)
			_ = running.Acquire(forever, 1)
			q.room.Release(size)
			q.waiting.Add(-size)
			job.hasBegun.Store(true)
		}
		if job.err == nil {
			defer BeginRare()()
			job.err = errs.Guard(run)
		}
		end(job.err)
		running.Release(1)
		q.finish(job)
	}()
	return job
}

// follow makes a job the last one of its keys, and returns those that it must wait for.
func (q *Queue[K]) follow(keys []K, job *Job) (earlier []*Job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, key := range keys {
		if last := q.mu.last[key]; last != nil && last != job {
			earlier = append(earlier, last)
		}
		q.mu.last[key] = job
	}
	return earlier
}

func (q *Queue[K]) finish(job *Job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if job.err == nil {
		maps.DeleteFunc(q.mu.last, func(_ K, last *Job) bool { return last == job })
	}
	close(job.done)
}

// Last returns the last job of a key, or nil if all its jobs have succeeded.
func (q *Queue[K]) Last(key K) *Job {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.last[key]
}

// Find returns the result of Last for each selected key that has one.
func (q *Queue[K]) Find(selects func(K) bool) (jobs []*Job) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for key, job := range q.mu.last {
		if selects(key) && !slices.Contains(jobs, job) {
			jobs = append(jobs, job)
		}
	}
	return jobs
}

// All is Find for all keys. Once these jobs have ended, all jobs so far have.
func (q *Queue[K]) All() []*Job { return q.Find(func(K) bool { return true }) }

// Waiting returns the total size of the jobs that have not begun.
func (q *Queue[K]) Waiting() int64 { return q.waiting.Load() }

// HasBegun reports whether the job is running or has ended.
func (j *Job) HasBegun() bool { return j.hasBegun.Load() }

// Done returns a channel that is closed when the job has ended.
func (j *Job) Done() <-chan struct{} { return j.done }

// Wait returns the error of the job, or that of ctx if the job has not ended.
func (j *Job) Wait(ctx context.Context) error {
	select {
	case <-j.done:
	case <-ctx.Done():
	}
	select {
	case <-j.done:
		return j.err
	default:
		return context.Cause(ctx)
	}
}

// WaitAll waits for every job, and returns the first error.
func WaitAll(ctx context.Context, jobs []*Job) (first error) {
	for _, job := range jobs {
		err := job.Wait(ctx)
		first = cmp.Or(first, err)
	}
	return first
}
