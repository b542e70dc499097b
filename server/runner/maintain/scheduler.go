package maintain

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/view"
	"github.com/miracledb/miracledb/views/version"
)

// Each view has a task, which advances in steps over ranges of ticks (batches of appends). The scheduler runs these steps on worker
// goroutines: dispatch hands the steps from beginNextStep to workers, and a worker calls finish after each step. Between two steps, another
// goroutine can claim a task, which gives it exclusive use of the task (claim, tryClaim and unclaim).
// admission.go decides when a step may begin.

// scheduler runs the steps that a schedule.Schedule chooses. The goroutine that applies the ticks adds them to the schedule: see
// frames.go.
type scheduler struct {
	o *options
	// restoredAt is when the views began to load their state after the start.
	restoredAt time.Time
	// tasks lists the tasks of the views and of the backfills, oldest first. The list is replaced, never changed.
	tasks atomic.Pointer[[]*task]
	// ctx is the context of all steps, and canceling it interrupts them. Its cause is the first error that concerns all views.
	ctx     context.Context
	cancel  context.CancelCauseFunc
	workers sync.WaitGroup
	// handoff passes a step to an idle worker. idleWorkers counts the idle workers.
	handoff     chan *step
	idleWorkers atomic.Int32

	mu struct {
		sync.Mutex
		plan *schedule.Schedule[*task]
		frames
		alarms alarms
		burst  burst
		// byID has the task of each view in the newest catalog.
		byID map[delta.RelationID]*task
		// orderFree caches the result of findOrderFree, or is nil.
		orderFree taskSet
		// states has the State of each view after its last step. statesShared is set while a snapshot of the database references the same map,
		// which must then be copied before a change.
		states       map[delta.RelationID]*version.State
		statesShared bool
		running      []*step
		backfills    []*task
		// unsaved has the tasks whose newest definition is in no checkpoint yet, each with the Position before that definition's tick.
		unsaved map[*task]log.Position
		// claims counts the tasks of which some goroutine has taken exclusive use between two steps (tryClaim). stepsAwaitingMemory counts the
		// running steps that wait for memory.
		claims, stepsAwaitingMemory int
		// ended is closed when the next step ends, or when a goroutine next gives up its exclusive use of a task. It is nil unless somebody is
		// waiting for that.
		ended chan struct{}
		timer *time.Timer
		// due is when the timer next calls dispatch, or zero if the timer is not set.
		due time.Time
		// started is set while steps may begin. wasInterrupted is set once a step was interrupted, after which no checkpoint may be written.
		started, wasInterrupted bool
		// isEvicting is set while a goroutine frees memory on behalf of small views: see FitStateAfterStep.
		isEvicting bool
	}
}

func newScheduler(o *options) *scheduler {
	s := &scheduler{o: o, handoff: make(chan *step)}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	s.mu.plan = schedule.New(schedule.Options[*task]{StopAfter: s.findStop, PreferredAfter: s.findCommit, Merges: (*task).mergesCommits, Passes: s.isExemptAt,
		Classify: s.classify, Rank: s.rank})
	s.mu.byID, s.mu.states = map[delta.RelationID]*task{}, map[delta.RelationID]*version.State{}
	s.mu.unsaved = map[*task]log.Position{}
	s.tasks.Store(new([]*task))
	return s
}

// beginNextStep begins a step, or returns nil if none may begin now. The caller holds the mutex.
func (s *scheduler) beginNextStep() *step {
	if quick, other := s.mu.plan.Waiting(); !quick && !other || !s.mu.started {
		return nil
	}
	now, isMemoryShort := time.Now(), s.isMemoryShort()
	defer s.releaseCandidate()
	ticks, ok := s.mu.plan.Next(func(queue schedule.Queue) bool { return s.hasRoom(queue, now, isMemoryShort) })
	if !ok {
		return nil
	}
	t := s.prepare(ticks)
	t.began, t.rows, t.buffers = now, s.countRows(ticks), s.estimateBuffers(ticks)
	s.mu.running = append(s.mu.running, t)
	return t
}

// dispatch gives each step that may begin to a worker, and sets the timer if others have to wait. The caller holds the mutex.
func (s *scheduler) dispatch() {
	for t := s.beginNextStep(); t != nil; t = s.beginNextStep() {
		select {
		case s.handoff <- t:
		default:
			s.workers.Go(func() { s.work(t) })
		}
	}
	quick, other := s.mu.plan.Waiting()
	if !quick && !other || !s.mu.started {
		return
	}
	// The waiting steps may begin once the running steps have used up their time slices. No event marks that moment, so a timer checks again.
	wait := slowTimeSlice / 2
	if quick {
		wait = quickTimeSlice
	}
	if due := time.Now().Add(wait); s.mu.due.IsZero() || due.Before(s.mu.due) {
		s.mu.due = due
		s.setTimer(wait)
	}
}

func (s *scheduler) setTimer(wait time.Duration) {
	if s.mu.timer != nil {
		s.mu.timer.Reset(wait)
		return
	}
	s.mu.timer = time.AfterFunc(wait, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.mu.due = time.Time{}
		s.dispatch()
	})
}

// work is the loop of a worker goroutine. It runs the step t and further steps until none is left. Up to one worker per core then waits
// for more, because a new goroutine would first have to grow its stack.
func (s *scheduler) work(t *step) {
	for t != nil {
		if t = s.finish(t, t.run(s.ctx)); t != nil {
			continue
		}
		if int(s.idleWorkers.Add(1)) <= workers.Cores() {
			select {
			case t = <-s.handoff:
			case <-s.ctx.Done():
			}
		}
		s.idleWorkers.Add(-1)
	}
}

// finish records the end of a step, and returns the next step for the same worker, or nil.
func (s *scheduler) finish(t *step, err error) *step {
	s.mu.Lock()
	s.mu.running = slices.DeleteFunc(s.mu.running, func(other *step) bool { return other == t })
	var unused []versionRef
	if err != nil {
		s.fail(err)
		unused = append(unused, t.Version)
	} else {
		unused = s.complete(t)
	}
	// The task keeps its step struct while it is idle. The pointer is cleared because even a closed snapshot references the unflushed rows of
	// all relations.
	t.Version = nil
	s.noteEnded(t.planned.Task.Value)
	wasQuick := t.IsQuick
	next := s.beginNextStep()
	// The cleanup is left out between consecutive quick steps, and is done when the series ends.
	if next == nil || !wasQuick {
		unused = append(unused, s.forgetPassed()...)
	}
	s.dispatch()
	s.mu.Unlock()
	release(unused...)
	s.o.Changes.RemoveFiles()
	return next
}

// fail stops all steps after an error that concerns all views. The caller holds the mutex.
func (s *scheduler) fail(err error) {
	s.mu.started, s.mu.wasInterrupted = false, true
	s.cancel(err)
}

// noteEnded is called when the task k becomes free, because its step has ended or a goroutine has called unclaim. It hands the task to
// the first goroutine that waits for it in claim, and wakes the other waiters. The caller holds the mutex.
func (s *scheduler) noteEnded(k *task) {
	if len(k.claimants) > 0 && s.claimLocked(k) {
		close(k.claimants[0])
		k.claimants = k.claimants[1:]
	}
	s.wakeWaiters()
}

// wakeWaiters closes the channel that nextEnd has returned. The caller holds the mutex.
func (s *scheduler) wakeWaiters() {
	if s.mu.ended != nil {
		close(s.mu.ended)
		s.mu.ended = nil
	}
}

// nextEnd returns a channel that is closed when any task next becomes free, at the end of a step or in unclaim. The caller holds the
// mutex.
func (s *scheduler) nextEnd() <-chan struct{} {
	if s.mu.ended == nil {
		s.mu.ended = make(chan struct{})
	}
	return s.mu.ended
}

// await waits until the given condition is true. It tests the condition with the mutex held, at first and whenever a task becomes free.
func (s *scheduler) await(ctx context.Context, holds func() bool) error {
	for {
		s.mu.Lock()
		if holds() {
			s.mu.Unlock()
			return nil
		}
		ended := s.nextEnd()
		s.startLingeringSteps()
		s.mu.Unlock()
		select {
		case <-ended:
		case <-s.ctx.Done():
			return errStopped
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// areViewsCaughtUp reports whether all views are at the newest tick, and none is being evicted. Backfills (k.Fill), which compute views
// whose definitions have not committed, do not count. The caller holds the mutex.
func (s *scheduler) areViewsCaughtUp() bool {
	for k := range s.eachAwake {
		if !k.isBackfill() {
			return false
		}
	}
	return !s.mu.isEvicting
}

// tryClaim gives the caller exclusive use of the task k until unclaim, and reports whether it has done so. It fails if the task is in a
// step or otherwise in use.
func (s *scheduler) tryClaim(k *task) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.claimLocked(k)
}

func (s *scheduler) claimLocked(k *task) bool {
	if s.ctx.Err() != nil || !s.mu.plan.Claim(k.scheduled) {
		return false
	}
	s.mu.claims++
	return true
}

// claim waits until the task k is between two steps, and gives the caller exclusive use of it until unclaim.
func (s *scheduler) claim(ctx context.Context, k *task) error {
	s.mu.Lock()
	if s.claimLocked(k) {
		s.mu.Unlock()
		return nil
	}
	granted := make(chan struct{})
	k.claimants = append(k.claimants, granted)
	s.mu.Unlock()
	var err error
	select {
	case <-granted:
		return nil
	case <-s.ctx.Done():
		err = errStopped
	case <-ctx.Done():
		err = context.Cause(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	i := slices.Index(k.claimants, granted)
	// noteEnded has granted the claim in the meantime, so the caller has the task despite the error.
	if i < 0 {
		return nil
	}
	k.claimants = slices.Delete(k.claimants, i, i+1)
	return err
}

// unclaim ends the caller's exclusive use of the task k. It also tells the schedule again whether every tick must wake the task (IsTimed).
func (s *scheduler) unclaim(k *task) {
	timed := k.IsTimed()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.claims--
	s.mu.plan.SetTimed(k.scheduled, timed)
	s.mu.plan.Unclaim(k.scheduled)
	s.noteEnded(k)
	s.dispatch()
}

// start lets steps begin.
func (s *scheduler) start() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.started = true
	s.dispatch()
}

// stop interrupts the running steps and waits for them to end. It reports whether all views have reached the newest tick, and no step was
// interrupted or has failed.
func (s *scheduler) stop() (isCaughtUp bool) {
	s.mu.Lock()
	s.mu.started = false
	s.cancel(context.Canceled)
	s.endLinger()
	if s.mu.timer != nil {
		s.mu.timer.Stop()
	}
	s.mu.Unlock()
	s.workers.Wait()
	s.mu.Lock()
	for s.mu.claims > 0 {
		ended := s.nextEnd()
		s.mu.Unlock()
		<-ended
		s.mu.Lock()
	}
	isCaughtUp = !s.mu.wasInterrupted && s.areViewsCaughtUp()
	unused := s.dropVersions()
	s.mu.Unlock()
	release(unused...)
	s.o.Changes.Close()
	return isCaughtUp
}

// find returns the task of a view in the newest catalog, or nil.
func (s *scheduler) find(id delta.RelationID) *task {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.byID[id]
}

// Find implements view.Neighbours.
func (s *scheduler) Find(id delta.RelationID) *view.Task {
	if k := s.find(id); k != nil {
		return k.Task
	}
	return nil
}

// sortTasks returns all tasks, each after the tasks of the views that it reads.
func (s *scheduler) sortTasks() []*task {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.withProducers(*s.tasks.Load())
}

// List implements view.Neighbours.
func (s *scheduler) List() (list []*view.Task) {
	for _, k := range s.sortTasks() {
		list = append(list, k.Task)
	}
	return list
}
