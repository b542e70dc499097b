package schedule

import (
	"iter"
	"math"
	"slices"
	"sort"

	"github.com/miracledb/miracledb/internal/delta"
)

// The log reaches the views as numbered ticks, and each view is a task that takes those ticks in steps. A task is awake while it has ticks to
// take. An idle task counts as being at the newest tick. The tasks that a task reads are its producers, and it is their reader. The driver is
// the caller of the Schedule, which runs the steps. doc.go has the rules by which a step ends.

// Tick numbers the ticks from 1.
type Tick uint64

// never is after all ticks.
const never Tick = math.MaxUint64

// Input is a relation that a task reads.
type Input[T any] struct {
	Relation delta.RelationID
	// Producer is the task that computes the relation, or nil for a table or a stream.
	Producer *Task[T]
	// Held says that the reader inspects the producer's state, so the producer must wait after each step until the reader has caught up.
	Held bool
}

// edge is an input of a task, which the task reads during the ticks in (after, through].
type edge[T any] struct {
	Input[T]
	reader         *Task[T]
	after, through Tick
}

// Task is the place of one view in the schedule.
type Task[T any] struct {
	// Value belongs to the caller.
	Value T

	// at is the tick at which the last step ended, and is valid only while the task is awake. last is the final tick that the task will take,
	// or never until EndWith sets it.
	at, last Tick
	awake    bool
	// busy is set during a step and between Claim and Unclaim, and queued while the task is in a queue or among the blocked tasks of
	// another task.
	busy, queued bool
	// inputs are the relations that this task reads.
	inputs []*edge[T]
	// stateReaders are the inputs of other tasks that inspect this task's state (Input.Held).
	stateReaders []*edge[T]
	// blocked are the tasks whose next step waits for this task.
	blocked []*Task[T]
	// mergedSpans has the tick ranges of the task's steps that have passed a preferred end, such as the end of a SQL commit, oldest first. Its
	// readers cannot end a step inside such a range.
	mergedSpans []span
}

// span is the ticks in (from, to].
type span struct{ from, to Tick }

// Awake reports whether the task has steps to take or to finish.
func (t *Task[T]) Awake() bool { return t.awake }

// Holds reports whether the task inspects the state of a producer (Input.Held) for which EndWith has not been called.
func (t *Task[T]) Holds() bool {
	return slices.ContainsFunc(t.inputs, func(e *edge[T]) bool { return e.Held && e.Producer.last == never })
}

// Step is the work of a task on the ticks in (From, To].
type Step[T any] struct {
	Task     *Task[T]
	From, To Tick
	Slow     bool
}

// Options connect a Schedule to its driver.
type Options[T any] struct {
	// StopAfter returns the first tick after the given one at which a query may want to read the task's view (a stop). The argument is
	// never the newest tick.
	StopAfter func(T, Tick) Tick
	// PreferredAfter returns the first tick after the given one at which steps should preferably end, such as the end of a SQL commit, if
	// there is one. A tick must not become a preferred end once a step has passed it.
	PreferredAfter func(Tick) (Tick, bool)
	// Merges reports whether a task's steps ignore the preferred ends.
	Merges func(T) bool
	// Passes, if set, reports whether a task's steps may continue past a tick that EndGroup has made a boundary. The task's readers must
	// then ignore it too, and the task must be on neither side of an Input with Held.
	Passes func(T, Tick) bool
	// IsSlow reports whether a step is expected to be slow.
	IsSlow func(Step[T]) bool
}

// Schedule is the state of all tasks. It is not safe for concurrent use.
type Schedule[T any] struct {
	options Options[T]
	// completed is the last result of Complete.
	newest, completed Tick
	boundaries        []Tick
	awake             map[*Task[T]]struct{}
	timed             map[*Task[T]]struct{} // the tasks that every tick wakes
	readers           map[delta.RelationID][]*edge[T]
	// ready are the tasks whose next step has yet to be examined, and slow those whose step is expected to be slow.
	ready, slow []*Task[T]
	// pendingTicks has, for each table, the ticks whose changes are not available yet, oldest first. MarkPending adds a tick, and Supply removes it.
	pendingTicks map[delta.RelationID][]Tick
	// withheldFrom is the first tick for which Withhold delays slow steps, or never if none are delayed.
	withheldFrom Tick
	// parked are the tasks whose next step is delayed for one of those two reasons. Supply and Release queue them again.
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

// DropBoundary lets steps continue past a tick that EndGroup has marked, and reports whether it has done so. It keeps the boundary if an
// awake task is exactly there, because a task that waits for a reader (Input.Held) would wait there for ever. The caller must not drop a
// boundary at which a running step will end.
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

// SetInputs replaces a task's inputs from the next tick on. The newest tick must be a boundary (see EndGroup). If EndWith has been called
// for a producer, that input lasts only for the next tick, which must become a boundary too.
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

// dropEdges forgets the inputs that a task no longer has after a tick.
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

// SetTimed says whether every tick wakes a task, whatever it has changed.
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

// Advance adds a tick in which the relations in changed have changed. It wakes their readers, the tasks in wanted and those marked by
// SetTimed, and then all direct and indirect readers of those tasks. wanted must include each task that has new inputs. relationOf returns
// the relation that a task computes. Advance returns the tasks that it has woken, without those that were already awake.
func (s *Schedule[T]) Advance(changed []delta.RelationID, wanted []*Task[T], relationOf func(T) delta.RelationID) (woken []*Task[T]) {
	wake := func(t *Task[T]) {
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

// EndWith makes a tick the last that a task takes. That tick must be, or become, a boundary (see EndGroup).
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

// Abandon ends a task that is not busy, wherever it is.
func (s *Schedule[T]) Abandon(t *Task[T]) { s.EndWith(t, s.At(t)) }

// At returns the last tick that a task has taken.
func (s *Schedule[T]) At(t *Task[T]) Tick {
	if t.awake {
		return t.at
	}
	return s.newest
}

func (s *Schedule[T]) enqueue(t *Task[T]) {
	if !t.queued {
		t.queued = true
		s.ready = append(s.ready, t)
	}
}

// Waiting reports whether Next may return a quick step, and whether it may return a step that is expected to be slow.
func (s *Schedule[T]) Waiting() (quick, slow bool) { return len(s.ready) > 0, len(s.slow) > 0 }

// Next begins a step, if one can run now. quick and slow say which kinds of steps are allowed, and quick steps come first. If the
// step ends at a tick that Options.StopAfter has returned, that tick must remain a stop until the caller calls Finish.
func (s *Schedule[T]) Next(quick, slow bool) (Step[T], bool) {
	for {
		queue := &s.ready
		if !quick || len(s.ready) == 0 {
			queue = &s.slow
		}
		if len(*queue) == 0 || queue == &s.slow && !slow {
			return Step[T]{}, false
		}
		t := (*queue)[0]
		*queue = (*queue)[1:]
		if !t.awake || t.busy { // Unclaim queues a claimed task again.
			t.queued = false
			continue
		}
		step := Step[T]{Task: t, From: t.at, To: s.findEnd(t), Slow: queue == &s.slow}
		if other := s.findBlocker(step); other != nil {
			other.blocked = append(other.blocked, t)
		} else if s.findPendingTable(step) != 0 || s.isWithheld(step) {
			s.parked = append(s.parked, t)
		} else if !step.Slow && s.options.IsSlow(step) {
			s.slow = append(s.slow, t)
		} else {
			t.busy, t.queued = true, false
			return step, true
		}
	}
}

// findEnd returns the tick at which the task's next step ends, which is the first of these: a tick at which a query may read the view, a
// boundary (see EndGroup), or a preferred end, such as that of a SQL commit, which no producer has passed within a step.
func (s *Schedule[T]) findEnd(t *Task[T]) Tick {
	end := s.options.StopAfter(t.Value, t.at)
	for i, _ := slices.BinarySearch(s.boundaries, t.at+1); i < len(s.boundaries) && s.boundaries[i] < end; i++ {
		if s.options.Passes == nil || !s.options.Passes(t.Value, s.boundaries[i]) {
			end = s.boundaries[i]
		}
	}
	// A task whose state a reader inspects ignores the preferred ends: that reader may be unable to end a step there, and the task would
	// then wait for ever.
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

// findMerged returns the end of a step in which one of the task's producers has passed the tick without stopping, or 0 if there is none.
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

// findBlocker returns a task that must advance before the step can begin, or nil. That is a producer which has not reached the step's end,
// a busy producer whose state this task inspects, or a reader that inspects this task's state and has not reached the step's start.
func (s *Schedule[T]) findBlocker(step Step[T]) *Task[T] {
	for _, e := range step.Task.inputs {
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

// FindCause returns the task that a task waits for, directly or not. That is the task itself if it waits for no other.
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

// Finish ends a step.
func (s *Schedule[T]) Finish(step Step[T]) {
	t := step.Task
	for len(t.mergedSpans) > 0 && t.mergedSpans[0].to <= s.completed {
		t.mergedSpans = t.mergedSpans[1:]
	}
	if preferred, ok := s.options.PreferredAfter(step.From); ok && preferred < step.To {
		t.mergedSpans = append(t.mergedSpans, span{step.From, step.To})
	}
	t.at, t.busy = step.To, false
	s.requeueOrIdle(t)
}

// requeueOrIdle follows a step or a claim. It queues the task if it has more ticks to take, and otherwise makes it idle. It also queues the tasks
// that were blocked by it.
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

// LetGo records that the task no longer inspects the state of its producers (Input.Held), which then no longer wait for it.
func (s *Schedule[T]) LetGo(t *Task[T]) {
	for _, e := range t.inputs {
		if e.Held {
			e.Held = false
			e.Producer.stateReaders = slices.DeleteFunc(e.Producer.stateReaders, func(other *edge[T]) bool { return other == e })
		}
	}
	s.unblock(t)
}

// IsInUse reports whether the task is busy, or a reader that inspects its state is.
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

// Unclaim ends a claim.
func (s *Schedule[T]) Unclaim(t *Task[T]) {
	t.busy = false
	s.requeueOrIdle(t)
}

// IsRead reports whether a task needs the changes that a relation has in a tick.
func (s *Schedule[T]) IsRead(id delta.RelationID, in Tick) bool {
	return slices.ContainsFunc(s.readers[id], func(e *edge[T]) bool { return e.after < in && in <= e.through })
}

// Consumed returns the tick up to which no task needs the changes of a relation.
func (s *Schedule[T]) Consumed(id delta.RelationID) Tick {
	floor := s.newest
	for _, e := range s.readers[id] {
		floor = min(floor, max(s.At(e.reader), e.after))
	}
	return floor
}

// Complete returns the newest tick that all tasks have taken, and forgets the boundaries (see EndGroup) up to that tick.
func (s *Schedule[T]) Complete() Tick {
	floor := s.newest
	for t := range s.awake {
		floor = min(floor, t.at)
	}
	passed, _ := slices.BinarySearch(s.boundaries, floor+1)
	s.boundaries, s.completed = s.boundaries[passed:], floor
	return floor
}

// Passed returns the last result of Complete.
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

// Producers yields the tasks that a task reads in the next tick.
func (s *Schedule[T]) Producers(t *Task[T]) iter.Seq[*Task[T]] {
	return func(yield func(*Task[T]) bool) {
		for _, e := range t.inputs {
			if e.through == never && e.Producer != nil && !yield(e.Producer) {
				return
			}
		}
	}
}
