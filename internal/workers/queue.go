package workers

import (
	"context"

	"golang.org/x/sync/semaphore"

	"github.com/miracledb/miracledb/internal/errs"
)

// Queue runs jobs in the background, one at a time and in their order. Its methods belong to one goroutine, which waits for the last job
// before it ends.
type Queue struct {
	capacity int64
	room     *semaphore.Weighted
	last     *Job
}

// Job is the outcome of a job of a Queue.
type Job struct {
	done chan struct{}
	err  error
}

// NewQueue returns a Queue whose waiting jobs have at most a total size.
func NewQueue(capacity int64) *Queue {
	q := &Queue{capacity: capacity, room: semaphore.NewWeighted(capacity), last: &Job{done: make(chan struct{})}}
	close(q.last.done)
	return q
}

// Add waits for room, and adds a job. After a job has failed, the later ones fail with its error and do not run. end is always called.
func (q *Queue) Add(size int64, run func() error, end func(error)) *Job {
	size = min(size, q.capacity)
	_ = q.room.Acquire(context.Background(), size) // That context never ends.
	earlier, job := q.last, &Job{done: make(chan struct{})}
	q.last = job
	go func() {
		defer close(job.done)
		job.err = earlier.Wait(context.Background())
		q.room.Release(size)
		if job.err == nil {
			defer BeginLong()()
			job.err = errs.Guard(run)
		}
		end(job.err)
	}()
	return job
}

// Last returns the job that ends last.
func (q *Queue) Last() *Job { return q.last }

// HasSucceeded reports whether the job has ended without an error.
func (j *Job) HasSucceeded() bool {
	select {
	case <-j.done:
		return j.err == nil
	default:
		return false
	}
}

// Wait returns the error of the job. It may be called from any goroutine.
func (j *Job) Wait(ctx context.Context) error {
	if j.HasSucceeded() {
		return nil
	}
	select {
	case <-j.done:
		return j.err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
