package maintain

import (
	"context"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/limit"
	"github.com/miracledb/miracledb/internal/workers"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/view"
	"github.com/miracledb/miracledb/sql/ivm"
)

// A task maintains one materialized view. It advances in steps, each of which takes the changes of a range of ticks (batches of appends)
// and ends at a frame, the record of a tick's end. Package view computes the step. This file has what the scheduler remembers about each
// task, and the function that runs a step in a worker.
//
// A step can leave an Outcome, which describes the view to the views that read it, and a State, which describes it to queries. A visit is a
// function that a checkpoint has every task run at one tick. A task with Fill set is a backfill, which computes a view before its definition
// commits.

// task wraps a view.Task with what the scheduler tracks about it. The scheduler's mutex guards all fields except the embedded Task. task
// implements view.Place.
type task struct {
	*view.Task
	s *scheduler
	// step describes the task's running or last step. The same struct is reused for every step.
	step      step
	scheduled *schedule.Task[*task]
	// id is the view's id in the newest catalog, and 0 for a backfill.
	id delta.RelationID
	// from is the end of the last tick that the task has processed, where its next step begins. behindSince is the time of the oldest change
	// that the view has yet to process.
	from        *frame
	behindSince time.Time
	// definitions has the view's new definitions in ticks that the task has yet to reach. uncompiledDefinitions counts those, plus any
	// definition that is being compiled. isRecomputed is set if the last compiled definition has no incremental form.
	definitions           []pendingDefinition
	uncompiledDefinitions int
	isRecomputed          bool
	// outcomes describes the view as it was after each of its recent steps, oldest first. An entry is kept for as long as a view that reads
	// this view and is behind may need it.
	outcomes []*view.Outcome
	// While the task is behind, servedVersion keeps open the last snapshot of the database that has the view, so that queries always have one
	// to read. pins keep open the later snapshots that the task itself will have to read.
	servedVersion versionRef
	pins          []pin
	// visitAhead and visitDue are work that a checkpoint has asked of the view (visit.go), or nil. visitAhead is set if the task has yet to
	// reach the tick for that work. visitDue is set if the task is already there, and must do the work before its next step.
	visitAhead, visitDue *visit
	// claimants has a channel for each caller of claim that waits for the task. Closing the channel grants the claim.
	claimants []chan struct{}
	// unsavedDefinition is the tick of the view's newest definition if no checkpoint has that definition yet, and 0 otherwise.
	unsavedDefinition schedule.Tick
	// wroteAt is the tick that was newest when the task last finished writing the view's rows. The snapshots of later ticks include that
	// write, whereas those up to wroteAt may lack it.
	wroteAt schedule.Tick
	// wasSlow is set if the last step took too long to count as quick. longSteps counts the latest steps in a row that outlasted slowTimeSlice.
	wasSlow   bool
	longSteps int
	// lastRowTime is how long the last step with many input rows took for each of them, or 0 if there was no such step. rowTime is the
	// estimate for the next.
	rowTime, lastRowTime time.Duration
	// origin is the table or stream from which the largest input of the latest step comes, directly or through other views.
	origin delta.RelationID
	// lastStepTimes has the durations of the last two steps that wrote rows and ended at a shared cut, where all members of a cluster end a
	// tick. The later step comes last.
	lastStepTimes [2]time.Duration
	catchUp       catchUpMeter
	// dependsOnStepEnds is set if the view's rows may depend on where its steps end, as those of a temporal join do.
	dependsOnStepEnds bool
	// wasExempt is set if the view was too slow to end a step at the cluster's last shared cut (exempt.go). The task then keeps open the
	// snapshot at the next cut that applies to it, for the view's subscribers.
	wasExempt bool
	// passedRows counts the input rows that a slow view has accumulated while findUnconcernedTasks has let it skip the ticks at which other
	// views end their steps.
	passedRows int64
	// expiredInputs has the ticks ahead of the task in which rows of its inputs expire, oldest first.
	expiredInputs []expiredInput
	// nextRecomputeAt is the earliest time at which the passing of time alone may cause another step of a view without an incremental form.
	nextRecomputeAt time.Time
}

func (s *scheduler) newTask() *task {
	k := &task{s: s}
	k.Task, k.scheduled = s.o.NewTask(k), schedule.NewTask(k)
	k.addOutcome(k.Latest(), 0)
	return k
}

func (k *task) isBackfill() bool { return k.Fill != nil }

// output returns the relation under whose id other tasks read this one, or 0.
func (k *task) output() delta.RelationID {
	if k.isBackfill() && k.Fill.IsStaged() {
		return k.Fill.Rel.ID
	}
	return k.id
}

// outcomeAt returns the outcome that the view had at the end of a tick.
func (k *task) outcomeAt(tick schedule.Tick) *view.Outcome {
	for _, o := range slices.Backward(k.outcomes) {
		if o.Tick <= tick {
			return o
		}
	}
	return k.outcomes[0]
}

// addOutcome records o as the view's newest Outcome. The parameter passed is a tick that all tasks have processed. The outcomes that were
// superseded by that tick are dropped, because no task can ask for them any more.
func (k *task) addOutcome(o *view.Outcome, passed schedule.Tick) {
	for len(k.outcomes) > 1 && k.outcomes[1].Tick <= passed {
		k.outcomes = k.outcomes[1:]
	}
	k.outcomes = append(k.outcomes, o)
	k.SetLatest(o)
}

// pendingDefinition is a definition that a task has yet to reach. backfillTask is the task of its backfill, or nil.
type pendingDefinition struct {
	*view.Definition
	tick         schedule.Tick
	backfillTask *task
}

// step is a view.Step that is running.
type step struct {
	view.Step
	planned  schedule.Step[*task]
	end      *frame
	began    time.Time
	visitDue *visit
	// rows is the result of countRows.
	rows int64
	// buffers is the estimated memory that the step uses outside the memory pool: see estimateBuffers.
	buffers limit.Bytes
}

// run runs the step in a worker, after any work for a checkpoint that is due. An error stops all views.
func (t *step) run(ctx context.Context) error {
	k := t.planned.Task.Value
	// A step that computes for long is registered as long work until run returns. The Go runtime then gets spare threads, so that client
	// requests need not wait for a thread. BeginRare, which is for definitions and backfills, takes effect sooner than BeginLong.
	if t.Definition != nil || k.isBackfill() {
		defer workers.BeginRare()()
	} else if !t.IsQuick {
		defer workers.BeginLong()()
	}
	if t.visitDue != nil {
		k.doVisit(t.visitDue)
		t.visitDue = nil
	}
	if t.end.number == restoringTick {
		return t.restore(k)
	}
	// A step to a tick without changes (repeatFrame) only runs the visit's function, if there is one, and leaves the circuit alone.
	if visit := t.end.visit; visit != nil && !k.isBackfill() {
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
	// A restart would repeat this step, so its duration counts toward the next checkpoint. A new definition asks for a checkpoint at once,
	// unless a replay would get the same rows by computing the view at any later tick (IsSaved).
	k.s.o.unsavedSteps.Add(int64(estimateReplay(time.Since(began), k.Memory.Evicted.Load())))
	k.s.o.requestCheckpointIf(t.Definition != nil && !t.IsSaved || t.HasResumed)
	return nil
}

// restore loads the view's state from the checkpoint, and describes the restored view in the step's Result for the views that read it.
func (t *step) restore(k *task) error {
	if err := k.Restore(t.end.saved); err != nil {
		return err
	}
	t.Timed = k.IsTimed()
	return k.SettleStart(&t.Step)
}

// NoteCompiled records that the task has compiled one of its pending definitions. Like LetGo and IsNewest, it implements view.Place.
func (k *task) NoteCompiled(isRecomputed bool) {
	k.s.mu.Lock()
	defer k.s.mu.Unlock()
	k.uncompiledDefinitions--
	k.isRecomputed = isRecomputed
}

// LetGo lets the input views whose state the task has inspected take their next steps.
func (k *task) LetGo() {
	k.s.mu.Lock()
	defer k.s.mu.Unlock()
	k.s.mu.plan.LetGo(k.scheduled)
	k.s.dispatch()
}

func (k *task) IsNewest(t schedule.Tick) bool {
	k.s.mu.Lock()
	defer k.s.mu.Unlock()
	return t == k.s.mu.plan.Newest()
}

// stepInPlace returns an empty step of an idle task, which begins and ends at the newest tick. The views that the task reads must be idle
// too.
func (k *task) stepInPlace() *view.Step {
	s := k.s
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.mu.newest
	t := &view.Step{Ticks: view.Ticks{From: f.number, To: f.number}, Frame: &f.Frame, From: f.At, To: f.At}
	for producer := range s.mu.plan.Producers(k.scheduled) {
		t.Inputs = append(t.Inputs, view.Input{Relation: producer.Value.id, Outcome: producer.Value.Latest(), Held: true})
	}
	return t
}

// publishInitialState publishes the view's Outcome and State before its first step. It must be called for the view's inputs first.
func (k *task) publishInitialState() error {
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
