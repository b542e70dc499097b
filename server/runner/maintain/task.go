package maintain

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/view"
	"github.com/miracledb/miracledb/sql/ivm"
)

// task is a view.Task with its place in the schedule. The scheduler's mutex guards the other fields. It implements view.Place.
type task struct {
	*view.Task
	s *scheduler
	// step is reused for each step.
	step  step
	place *schedule.Task[*task]
	// id is the view's in the newest catalog, and 0 for a backfill.
	id delta.RelationID
	// needsOrder says that the view depends on the order of its inputs' changes. listedIn numbers the last list that has the task.
	needsOrder bool
	listedIn   int
	// from is the frame at which the next step begins, and behindSince the time of the oldest change that the view lacks.
	from        *frame
	behindSince time.Time
	// definitions are those that the task has yet to reach. uncompiled counts them, and the one that it is compiling.
	// isRecomputed says that the last one which it has compiled has no incremental form.
	definitions  []pendingDefinition
	uncompiled   int
	isRecomputed bool
	// outcomes has each different outcome that a reader may still ask for.
	outcomes []*view.Outcome
	shown    held
	pins     []pin
	// visitAhead is a visit that the task has yet to reach, and visitDue one that must precede its next step.
	visitAhead, visitDue *visit
	// claimants wait for the task, and get it by the closing of their channel.
	claimants []chan struct{}
	// unsaved is the tick of a definition that no checkpoint has yet, or 0.
	unsaved schedule.Tick
	// wroteAt is the tick that was newest when the task last finished a write. Later versions have that write in their own snapshots.
	wroteAt schedule.Tick
	// wasSlow describes the last step, and took has the durations of the last two steps to a shared cut.
	wasSlow    bool
	took       [2]time.Duration
	catchingUp catchingUp
	// hasPassed says that the view was exempt from the last cut. It keeps the version of its next cut open for its subscribers.
	hasPassed bool
	// rested is the time from which the clock alone may cause the next step of a view that is recomputed whole.
	rested time.Time
}

func (s *scheduler) newTask() *task {
	k := &task{s: s}
	k.Task, k.place = s.o.NewTask(k), schedule.NewTask(k)
	k.addOutcome(k.Latest(), 0)
	return k
}

func (k *task) outcomeAt(tick schedule.Tick) *view.Outcome {
	for _, o := range slices.Backward(k.outcomes) {
		if o.Tick <= tick {
			return o
		}
	}
	return k.outcomes[0]
}

// addOutcome adds an outcome, and forgets those that ended before a tick which all tasks have passed.
func (k *task) addOutcome(o *view.Outcome, passed schedule.Tick) {
	for len(k.outcomes) > 1 && k.outcomes[1].Tick <= passed {
		k.outcomes = k.outcomes[1:]
	}
	k.outcomes = append(k.outcomes, o)
	k.SetLatest(o)
}

// pendingDefinition is a definition that a task has yet to reach. filler is the task of its backfill, or nil.
type pendingDefinition struct {
	*view.Definition
	tick   schedule.Tick
	filler *task
}

// step is a view.Step that is running.
type step struct {
	view.Step
	planned  schedule.Step[*task]
	end      *frame
	began    time.Time
	visitDue *visit
}

// take takes a step. An error concerns all views.
func (t *step) take(ctx context.Context) error {
	k := t.planned.Task.Value
	if t.visitDue != nil {
		k.doVisit(t.visitDue)
		t.visitDue = nil
	}
	if visit := t.end.visit; visit != nil && k.Fill == nil {
		if visit.do != nil {
			visit.do(k)
		}
		t.Timed = k.IsTimed()
		return nil
	}
	began := time.Now()
	if err := k.Take(ctx, &t.Step); err != nil {
		return err
	}
	k.s.o.unsavedSteps.Add(int64(time.Since(began)))
	k.s.o.noteDefined(t.Definition != nil && !t.IsSaved)
	return nil
}

func (k *task) NoteCompiled(isRecomputed bool) {
	k.s.mu.Lock()
	defer k.s.mu.Unlock()
	k.uncompiled--
	k.isRecomputed = isRecomputed
}

func (k *task) LetGo() {
	k.s.mu.Lock()
	defer k.s.mu.Unlock()
	k.s.mu.plan.LetGo(k.place)
	k.s.dispatch()
}

func (k *task) IsNewest(t schedule.Tick) bool {
	k.s.mu.Lock()
	defer k.s.mu.Unlock()
	return t == k.s.mu.plan.Newest()
}

// stepInPlace returns a step of an idle task that goes nowhere. The views that it reads must be idle too.
func (k *task) stepInPlace() *view.Step {
	s := k.s
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.mu.newest
	t := &view.Step{Ticks: view.Ticks{From: f.number, To: f.number}, Frame: &f.Frame, From: f.At, To: f.At}
	for producer := range s.mu.plan.Producers(k.place) {
		t.Inputs = append(t.Inputs, view.Input{Relation: producer.Value.id, Outcome: producer.Value.Latest(), Held: true})
	}
	return t
}

// settle makes the view known before its first step. It must follow the views that the view reads.
func (k *task) settle() error {
	t := k.stepInPlace()
	if err := k.SettleStart(t); err != nil {
		return err
	}
	k.s.mu.Lock()
	defer k.s.mu.Unlock()
	k.outcomes = nil
	k.addOutcome(t.Outcome, 0)
	k.isRecomputed = t.Outcome.Program != nil && t.Outcome.Program.Class == ivm.Recompute
	k.s.setState(k.id, t.State)
	return nil
}
