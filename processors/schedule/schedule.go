package schedule

import (
	"iter"
	"math"
	"slices"
	"sort"

	"github.com/miracledb/miracledb/internal/delta"
)

// This file has the Schedule, which decides which view runs which step next. The log reaches the views as numbered ticks, and each view is a
// task that processes those ticks in steps. A task is awake while it has ticks to process. An idle task counts as being at the newest tick.
// The tasks that a task reads are its producers, and it is their reader. The driver is the caller of the Schedule: it adds each tick with
// Advance, gets a step from Next, runs it, and calls Finish. doc.go has the rules by which a step ends.

// Tick numbers the ticks from 1.
type Tick uint64

// never is a tick number that is greater than every real tick. It stands for "no end".
const never Tick = math.MaxUint64

// Input is a relation that a task reads.
type Input[T any] struct {
	Relation delta.RelationID
	// Producer is the task that computes the relation, or nil for a table or a stream.
	Producer *Task[T]
	// Held says that the reader inspects the producer's state, so the producer must wait after each step until the reader has caught up.
	Held bool
}

// edge connects a task (reader) to one of its inputs. The task reads that input only in the ticks (after, through], because a view's inputs
// change with its definition.
type edge[T any] struct {
	Input[T]
	reader         *Task[T]
	after, through Tick
}

// Task is the scheduling state of one view: how far it has processed the ticks, what it reads, and which tasks wait for it.
type Task[T any] struct {
	// Value belongs to the caller.
	Value T

	// at is the tick at which the task's last step ended, and is valid only while the task is awake. last is the final tick that the task will
	// process. It has the value never until EndWith sets it.
	at, last Tick
	awake    bool
	// busy is set during a step, and between Claim and Unclaim. queued is set while the task waits in one of the Schedule's queues, or in the
	// list blocked of another task.
	busy, queued bool
	// waitsIn is the queue in which the task waits, or else the zero Queue. rank is the result of Options.Rank for its step there.
	waitsIn Queue
	rank    int64
	// inputs are the relations that this task reads.
	inputs []*edge[T]
	// stateReaders are the edges from the other tasks that inspect this task's state during their own steps (Input.Held).
	stateReaders []*edge[T]
	// blocked are the tasks whose next step waits for this task.
	blocked []*Task[T]
	// mergedSpans has the tick ranges of this task's steps that have continued past a tick at which steps preferably end, such as the end of a
	// SQL commit. The oldest comes first. The task has no output for a tick inside such a range, so its readers cannot end a step there.
	mergedSpans []span
}

// span is the ticks in (from, to].
type span struct{ from, to Tick }

// Awake reports whether the task has steps to take or to finish.
func (t *Task[T]) Awake() bool { return t.awake }

// Step is the work of a task on the ticks in (From, To].
type Step[T any] struct {
	Task     *Task[T]
	From, To Tick
	Queue    Queue
}

// Options are the callbacks by which a Schedule asks its caller where steps should end, and where they wait for their turn. The argument of type T is a
// task's Value.
type Options[T any] struct {
	// StopAfter returns the first tick after the given one at which a query may want to read the task's view (a stop). The argument is
	// never the newest tick.
	StopAfter func(T, Tick) Tick
	// PreferredAfter returns the first tick after the given one at which steps should preferably end, such as the end of a SQL commit, if
	// there is one. A tick must not become a preferred end once a step has passed it.
	PreferredAfter func(Tick) (Tick, bool)
	// Merges reports whether a task's steps may continue past the ticks that PreferredAfter returns.
	Merges func(T) bool
	// Passes, if set, reports whether a task's steps may continue past a tick that EndGroup has made a boundary. If it returns true, it must
	// also do so for the tasks that read this task. The task must neither inspect another task's state nor have its own state inspected
	// (Input.Held).
	Passes func(T, Tick) bool
	// Classify returns the queue in which a step waits for its turn.
	Classify func(Step[T]) Queue
	// Rank, if set, orders the steps within each queue except that of quick steps. The lowest rank comes first, and then the longest wait.
	Rank func(Step[T]) int64
}

// Schedule is the state of all tasks. It is not safe for concurrent use.
type Schedule[T any] struct {
	options Options[T]
	// newest is the number of the last tick. completed is the newest tick that all tasks had processed at the last call of Complete.
	newest, completed Tick
	boundaries        []Tick
	awake             map[*Task[T]]struct{}
	timed             map[*Task[T]]struct{} // the tasks that every tick wakes
	readers           map[delta.RelationID][]*edge[T]
	// ready is the queue of quick steps, which each task enters first. queues has the other queues that are not empty, in the order of their turns.
	ready  []*Task[T]
	queues []waiting[T]
	// pendingTicks has, for each table, the ticks whose changes are not available yet, oldest first. MarkPending adds a tick, and Supply removes it.
	pendingTicks map[delta.RelationID][]Tick
	// withheldFrom is the first tick for which Withhold delays steps, or never if none are delayed.
	withheldFrom Tick
	// parked are the tasks whose next step waits for a table's changes (pendingTicks) or is delayed by Withhold. Supply and Release queue them
	// again.
	parked []*Task[T]
}

// New returns a Schedule without tasks.
func New[T any](o Options[T]) *Schedule[T] {
	return &Schedule[T]{
		options:      o,
		awake:        map[*Task[T]]struct{}{},
		timed:        map[*Task[T]]struct{}{},
		readers:      map[delta.RelationID][]*edge[T]{},
		pendingTicks: map[delta.RelationID][]Tick{},
		withheldFrom: never,
	}
}

// NewTask returns an idle task without inputs.
func NewTask[T any](value T) *Task[T] { return &Task[T]{Value: value, last: never} }

// Newest returns the number of the last tick.
func (s *Schedule[T]) Newest() Tick { return s.newest }

// EndGroup makes the newest tick a boundary: a tick at which steps end, so that it is not merged with later ticks. A group is the ticks
// between two boundaries.
func (s *Schedule[T]) EndGroup() {
	if n := len(s.boundaries); n == 0 || s.boundaries[n-1] != s.newest {
		s.boundaries = append(s.boundaries, s.newest)
	}
}

// DropBoundary undoes EndGroup for a tick, so that steps may continue past it, and reports whether it has done so. It keeps the boundary if an
// awake task is exactly at that tick. That task may be waiting for a reader of its state (Input.Held) to reach the same tick, and would wait
// for ever if the reader no longer stopped there. The caller must not drop a boundary at which a running step will end.
func (s *Schedule[T]) DropBoundary(at Tick) bool {
	i, found := slices.BinarySearch(s.boundaries, at)
	for t := range s.awake {
		found = found && t.at != at
	}
	if found {
		s.boundaries = slices.Delete(s.boundaries, i, i+1)
	}
	return found
}

// SetInputs replaces a task's inputs from the next tick on. The caller must have called EndGroup for the newest tick, so that no step spans
// the change. If an input comes from a task that is ending (see EndWith), it lasts only for the next tick, for which the caller must call
// EndGroup too.
func (s *Schedule[T]) SetInputs(t *Task[T], inputs []Input[T]) {
	for _, e := range t.inputs {
		e.through = min(e.through, s.newest)
	}
	s.dropEdges(t, s.At(t))
	for _, in := range inputs {
		e := &edge[T]{Input: in, reader: t, after: s.newest, through: never}
		if in.Producer != nil && in.Producer.last != never {
			e.through = s.newest + 1
		}
		t.inputs = append(t.inputs, e)
		s.readers[in.Relation] = append(s.readers[in.Relation], e)
		if in.Held {
			in.Producer.stateReaders = append(in.Producer.stateReaders, e)
		}
	}
}

// dropEdges removes the inputs that a task reads only up to the tick at, and no longer needs.
func (s *Schedule[T]) dropEdges(t *Task[T], at Tick) {
	t.inputs = slices.DeleteFunc(t.inputs, func(e *edge[T]) bool {
		if e.through > at {
			return false
		}
		isEdge := func(other *edge[T]) bool { return other == e }
		s.readers[e.Relation] = slices.DeleteFunc(s.readers[e.Relation], isEdge)
		if len(s.readers[e.Relation]) == 0 {
			delete(s.readers, e.Relation)
		}
		if e.Producer != nil {
			e.Producer.stateReaders = slices.DeleteFunc(e.Producer.stateReaders, isEdge)
		}
		return true
	})
}

// SetTimed sets whether every tick wakes a task, even a tick that changes none of the task's inputs.
func (s *Schedule[T]) SetTimed(t *Task[T], timed bool) {
	if timed && t.last == never {
		s.timed[t] = struct{}{}
	} else {
		delete(s.timed, t)
	}
}

// Timed yields the tasks that every tick wakes.
func (s *Schedule[T]) Timed() iter.Seq[*Task[T]] { return keys(s.timed) }

// IsIdle reports whether no task is awake.
func (s *Schedule[T]) IsIdle() bool { return len(s.awake) == 0 }

// Awake yields the tasks that are awake, in no order.
func (s *Schedule[T]) Awake() iter.Seq[*Task[T]] { return keys(s.awake) }

func keys[T any](set map[*Task[T]]struct{}) iter.Seq[*Task[T]] {
	return func(yield func(*Task[T]) bool) {
		for t := range set {
			if !yield(t) {
				return
			}
		}
	}
}

// Advance adds a new tick, which has changed the relations listed in the first argument. It wakes the tasks that read those relations, the
// tasks listed in wanted and the tasks marked by SetTimed. It then wakes all direct and indirect readers of those tasks. wanted must include
// each task that has new inputs. relationOf returns the relation that a task computes. Advance returns the tasks that it has woken, without
// those that were already awake.
func (s *Schedule[T]) Advance(changed []delta.RelationID, wanted []*Task[T], relationOf func(T) delta.RelationID) (woken []*Task[T]) {
	wake := func(t *Task[T]) {
		// s.newest is still the previous tick here. An idle task has processed that tick, and a task that has ended there is not woken.
		if !t.awake && t.last > s.newest {
			t.awake, t.at = true, s.newest
			s.awake[t] = struct{}{}
			woken = append(woken, t)
		}
	}
	wakeReaders := func(id delta.RelationID) {
		for t := range s.Readers(id) {
			wake(t)
		}
	}
	for _, t := range wanted {
		wake(t)
	}
	for t := range s.timed {
		wake(t)
	}
	for _, id := range changed {
		wakeReaders(id)
	}
	for i := 0; i < len(woken); i++ { // wakeReaders appends to woken.
		wakeReaders(relationOf(woken[i].Value))
		s.enqueue(woken[i])
	}
	s.newest++
	return woken
}

// EndWith ends a task after the given tick: the task processes no later tick. Steps must end at that tick, so the caller must call EndGroup
// for it, or have done so.
func (s *Schedule[T]) EndWith(t *Task[T], last Tick) {
	t.last = last
	delete(s.timed, t)
	for _, e := range t.inputs {
		e.through = min(e.through, last)
	}
	if !t.busy && s.At(t) >= last {
		s.requeueOrIdle(t)
	}
}

// Abandon ends a task at its current tick, without processing the remaining ticks. The task must not be running a step or be claimed.
func (s *Schedule[T]) Abandon(t *Task[T]) { s.EndWith(t, s.At(t)) }

// At returns the last tick that a task has processed. An idle task counts as being at the newest tick.
func (s *Schedule[T]) At(t *Task[T]) Tick {
	if t.awake {
		return t.at
	}
	return s.newest
}

// findEnd returns the tick at which the task's next step ends, which is the earliest of these:
//
//   - A tick at which a query may read the view (Options.StopAfter).
//   - A tick that must not be merged with later ticks (see EndGroup).
//   - A tick at which steps preferably end, such as the end of a SQL commit, provided that all views which the task reads have ended a
//     step there.
func (s *Schedule[T]) findEnd(t *Task[T]) Tick {
	end := s.options.StopAfter(t.Value, t.at)
	// The step ends at the first boundary after t.at that it may not pass. Lowering end also ends the loop.
	for i, _ := slices.BinarySearch(s.boundaries, t.at+1); i < len(s.boundaries) && s.boundaries[i] < end; i++ {
		if s.options.Passes == nil || !s.options.Passes(t.Value, s.boundaries[i]) {
			end = s.boundaries[i]
		}
	}
	// If a reader inspects this task's state, the task ignores the ticks at which steps preferably end. The task waits for that reader after
	// each step, and would wait for ever at a tick where the reader cannot end a step.
	if s.options.Merges(t.Value) || len(t.stateReaders) > 0 {
		return end
	}
	for after := t.at; ; {
		preferred, ok := s.options.PreferredAfter(after)
		if !ok || preferred >= end {
			return end
		}
		passedUntil := t.findMerged(preferred)
		if passedUntil == 0 {
			return preferred
		}
		after = passedUntil - 1 // The end of the producer's step may itself be a preferred end.
	}
}

// findMerged checks whether a task that t reads has continued past the given tick within one step. It returns the tick at which that step
// ended, or 0 if there is no such step.
func (t *Task[T]) findMerged(tick Tick) Tick {
	for _, e := range t.inputs {
		if e.Producer == nil {
			continue
		}
		merged := e.Producer.mergedSpans
		i := sort.Search(len(merged), func(i int) bool { return merged[i].to > tick })
		if i < len(merged) && merged[i].from < tick {
			return merged[i].to
		}
	}
	return 0
}

// findBlocker returns a task that must advance before the step can begin, or nil if there is none. That is one of these:
//
//   - A task whose output the step reads, and which has not reached the step's end.
//   - A busy task whose state the step inspects.
//   - A task that inspects the state of step.Task, and which has not reached the step's start.
func (s *Schedule[T]) findBlocker(step Step[T]) *Task[T] {
	for _, e := range step.Task.inputs {
		// Skip tables and streams, and the inputs that the task does not read in this step.
		if e.Producer == nil || step.To <= e.after || step.To > e.through {
			continue
		}
		if s.At(e.Producer) < min(step.To, e.Producer.last) || e.Held && e.Producer.busy {
			return e.Producer
		}
	}
	for _, e := range step.Task.stateReaders {
		// The reader inspects this task's state in each of its own steps in (after, through], so it must reach step.From before this step
		// changes the state. That holds even if the input begins only with this step, because the reader may rely on state that the step
		// discards.
		if at := s.At(e.reader); e.reader.awake && at < min(step.From, e.through) && e.after <= step.From {
			return e.reader
		}
	}
	return nil
}

// FindCause follows the chain of tasks that t waits for, and returns the task at its end. That is t itself if t waits for no other task.
func (s *Schedule[T]) FindCause(t *Task[T]) *Task[T] {
	for t.awake && !t.busy {
		other := s.findBlocker(Step[T]{Task: t, From: t.at, To: t.at + 1})
		if other == nil {
			break
		}
		t = other
	}
	return t
}

// Finish records that a step from Next has ended. The task advances to step.To, and the tasks that waited for it are queued again.
func (s *Schedule[T]) Finish(step Step[T]) {
	t := step.Task
	// The ranges that all tasks have passed are forgotten. This step's range is added if the step has continued past a preferred end.
	for len(t.mergedSpans) > 0 && t.mergedSpans[0].to <= s.completed {
		t.mergedSpans = t.mergedSpans[1:]
	}
	if preferred, ok := s.options.PreferredAfter(step.From); ok && preferred < step.To {
		t.mergedSpans = append(t.mergedSpans, span{step.From, step.To})
	}
	t.at, t.busy = step.To, false
	s.requeueOrIdle(t)
}

// requeueOrIdle is called when a task's step or Claim has ended. It queues the task if it has more ticks to process, and otherwise makes it
// idle. It also queues the tasks that were waiting for this task.
func (s *Schedule[T]) requeueOrIdle(t *Task[T]) {
	s.dropEdges(t, s.At(t))
	if t.awake && t.at < min(s.newest, t.last) {
		s.enqueue(t)
	} else {
		t.awake = false
		delete(s.awake, t)
	}
	s.unblock(t)
}

func (s *Schedule[T]) unblock(t *Task[T]) {
	s.ready = append(s.ready, t.blocked...)
	t.blocked = t.blocked[:0]
}

// LetGo records that t no longer inspects the state of the tasks that it reads (Input.Held). Those tasks then stop waiting for t.
func (s *Schedule[T]) LetGo(t *Task[T]) {
	for _, e := range t.inputs {
		if e.Held {
			e.Held = false
			e.Producer.stateReaders = slices.DeleteFunc(e.Producer.stateReaders, func(other *edge[T]) bool { return other == e })
		}
	}
	s.unblock(t)
}

// IsInUse reports whether the task is running a step or is claimed, or whether that holds for a task that inspects its state.
func (t *Task[T]) IsInUse() bool {
	return t.busy || slices.ContainsFunc(t.stateReaders, func(e *edge[T]) bool { return e.reader.busy })
}

// Claim gives the caller exclusive use of a task between two of its steps, until Unclaim. It reports false if the task is in use.
func (s *Schedule[T]) Claim(t *Task[T]) bool {
	if t.IsInUse() {
		return false
	}
	t.busy = true
	return true
}

// Unclaim ends the exclusive use that Claim has granted, so that the task can run steps again.
func (s *Schedule[T]) Unclaim(t *Task[T]) {
	t.busy = false
	s.requeueOrIdle(t)
}

// IsRead reports whether any task reads the relation id in the given tick, and so needs the relation's changes in that tick.
func (s *Schedule[T]) IsRead(id delta.RelationID, in Tick) bool {
	return slices.ContainsFunc(s.readers[id], func(e *edge[T]) bool { return e.after < in && in <= e.through })
}

// Consumed returns the newest tick up to which all tasks that read a relation are done with its changes, which can therefore be discarded.
func (s *Schedule[T]) Consumed(id delta.RelationID) Tick {
	floor := s.newest
	for _, e := range s.readers[id] {
		// A reader needs no tick up to e.after, because it reads the relation only after that tick.
		floor = min(floor, max(s.At(e.reader), e.after))
	}
	return floor
}

// Complete returns the newest tick that all tasks have processed. It also forgets the marks of EndGroup up to that tick, which no step needs.
func (s *Schedule[T]) Complete() Tick {
	floor := s.newest
	for t := range s.awake {
		floor = min(floor, t.at)
	}
	passed, _ := slices.BinarySearch(s.boundaries, floor+1)
	s.boundaries, s.completed = s.boundaries[passed:], floor
	return floor
}

// Passed returns the newest tick that all tasks had processed at the last call of Complete.
func (s *Schedule[T]) Passed() Tick { return s.completed }

// InputsOf yields the inputs that a task has in a step.
func (s *Schedule[T]) InputsOf(step Step[T]) iter.Seq[Input[T]] {
	return func(yield func(Input[T]) bool) {
		for _, e := range step.Task.inputs {
			if e.after < step.To && step.To <= e.through && !yield(e.Input) {
				return
			}
		}
	}
}

// Readers yields the tasks that read a relation in the next tick.
func (s *Schedule[T]) Readers(id delta.RelationID) iter.Seq[*Task[T]] {
	return func(yield func(*Task[T]) bool) {
		for _, e := range s.readers[id] {
			if e.through == never && !yield(e.reader) {
				return
			}
		}
	}
}

// Producers yields the tasks whose output t reads in the next tick.
func (s *Schedule[T]) Producers(t *Task[T]) iter.Seq[*Task[T]] {
	return func(yield func(*Task[T]) bool) {
		for _, e := range t.inputs {
			if e.through == never && e.Producer != nil && !yield(e.Producer) {
				return
			}
		}
	}
}
