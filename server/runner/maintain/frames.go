package maintain

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/checkpoint"
	"github.com/miracledb/miracledb/server/runner/view"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/version"
)

// A query needs all its views at one Position, although each view advances by itself: its task takes steps over ranges of ticks (batches
// of appends). The schedule, s.mu.plan, chooses each range. A task with k.Fill set is a backfill, whose view queries cannot see yet.
//
// This file keeps a frame, the record of a tick's end, for each tick at which a step can end. A new tick enters through advance and
// addVersion. For each step, findStop limits the range, prepare builds the step and complete records its results. forgetPassed then frees
// what all tasks have passed. A step must not run past two kinds of frame, unless its view is exempt because it is slow (exempt.go):
//
//   - A boundary ends a group, which is a series of ticks that may be merged into one step (groups.go).
//   - A stop is a tick whose version is open, so that a query may read it. A version is the snapshot of the database at one Position.
//
// A version is open while anybody holds a counted reference to it:
//
//   - Queries hold the versions that they read, and views.Latest holds the newest version.
//   - A task that is awake (behind the newest tick) holds the last version that has its view, so that there is always one to read. It
//     also holds the version at the end of its running step.
//   - A task holds each version that it will have to read, such as the version at its definition. Such a reference is called a pin.
//
// A query that waits for several views therefore always gets a version with all of them: the slowest view holds a version at which the
// others end a step too.

// versionRef is a counted reference that keeps a version, the snapshot of the database at one Position, open. It may be nil.
type versionRef = *views.Held[*version.Version]

func release(list ...versionRef) {
	for _, h := range list {
		if h != nil {
			_ = h.Release() // The error is ignored, because Release only closes snapshots.
		}
	}
}

// frame is what the scheduler remembers about the end of a tick, so that a step can end there later.
type frame struct {
	number schedule.Tick
	view.Frame
	// records is the number of log records in this tick and all earlier ticks.
	records int64
	// hasCommits says that the tick has more than events from producers, such as a SQL commit.
	hasCommits bool
	// group has the size of the consecutive ticks up to this one that a view may merge into one step. isProvisional is set if steps must end
	// at this frame only because the next tick would have made that group too large. widenGroup may then lift the requirement later.
	group         group
	isProvisional bool
	// exemptTasks are the tasks of slow views that need not end a step at this frame, although all other tasks must: see exempt.go.
	exemptTasks []*task
	// orderFree is set if steps must end at this frame only to keep the next tick's changes apart from the earlier ones, as a temporal join
	// needs. It has the tasks to which that does not matter.
	orderFree taskSet
	// version is the snapshot of the database at this tick. It is nil if the relations cannot be read at the tick, or if the snapshot has
	// been closed. The field does not keep the snapshot open.
	version versionRef
	// visit is the function that every view runs at this frame, as for a checkpoint, or nil. Such a frame comes from repeatFrame: it has no
	// changes, and the same Position as the frame before it.
	visit *visit
	// saved is the checkpoint that each view loads in its step to restoringTick. It is nil in all other frames.
	saved *checkpoint.Checkpoint
}

// forgetClosed reports whether the frame's snapshot (f.version) has been closed, and if so clears the pointer. That frees memory: a
// closed snapshot still references the rows that the column store had in memory, and a view that is behind keeps many frames.
func (f *frame) forgetClosed() bool {
	if !f.version.IsOpen() {
		f.version = nil
	}
	return f.version == nil
}

// pin is a reference that keeps a snapshot of the database open for a task that is behind. It is released once the tick in the field
// until has been processed.
type pin struct {
	until schedule.Tick
	held  versionRef
}

// frames has the records of those tick ends at which a view's step can end.
type frames struct {
	newest *frame
	// stops has the frames whose snapshots were open, so that queries could read them, when last checked. boundaries has the frames whose
	// ticks must not be merged with the next tick. commits has the frames just before or after a SQL commit (see catchup.go). All three lists
	// are sorted by tick.
	stops, boundaries, commits []*frame
	// newestVersion keeps the newest snapshot of the database open. candidateVersion keeps open the snapshot at the tick that findStop has
	// last proposed as the end of a step.
	newestVersion, candidateVersion versionRef
	// pins keep snapshots open on behalf of all tasks. Each pin is released when every task has passed its tick.
	pins []pin
}

func findFrame(list []*frame, number schedule.Tick) (int, bool) {
	return slices.BinarySearchFunc(list, number, func(f *frame, number schedule.Tick) int { return cmp.Compare(f.number, number) })
}

// findStop returns the tick at which the next step of the task k must end at the latest. That is the first tick after the given one whose
// snapshot of the database is open, or else the newest tick. It keeps a reference to the snapshot in s.mu.candidateVersion, because the
// snapshot could otherwise close before the step begins. It implements schedule.Options.StopAfter.
func (s *scheduler) findStop(k *task, after schedule.Tick) schedule.Tick {
	s.releaseCandidate()
	s.widenGroup(after)
	i, _ := findFrame(s.mu.stops, after+1)
	for _, f := range s.mu.stops[i:] {
		// A view that is exempt at this tick passes it, provided that no query is reading its snapshot (TrySkip).
		if slices.Contains(f.exemptTasks, k) && f.version.TrySkip() {
			continue
		}
		if f.version.TryRetain() {
			s.mu.candidateVersion = f.version
			return f.number
		}
	}
	return s.mu.newest.number
}

func (s *scheduler) releaseCandidate() {
	release(s.mu.candidateVersion)
	s.mu.candidateVersion = nil
}

// endsGroup reports whether the newest tick is marked as one that no step may merge with the next tick. The caller holds the mutex, as
// for all methods in this file.
func (s *scheduler) endsGroup() bool {
	n := len(s.mu.boundaries)
	return n > 0 && s.mu.boundaries[n-1] == s.mu.newest
}

// endGroup marks the newest tick as a boundary, which means that no step may merge it with the next tick.
func (s *scheduler) endGroup() {
	f := s.mu.newest
	f.exemptTasks, f.orderFree = nil, nil
	s.endLinger()
	if s.endsGroup() {
		return
	}
	s.pinForQueries(false, nil)
	s.mu.plan.EndGroup()
	s.mu.boundaries = append(s.mu.boundaries, f)
}

// pinForQueries keeps the newest snapshot of the database open for the views that are behind and will need it when they get there. isCut
// is true if the tick had to end at this Position, as at a shared cut of a cluster. Two kinds of view need the snapshot:
//
//   - A view without an incremental form runs its whole query on a snapshot. It normally skips ahead to the next open snapshot, but must
//     not skip this one if isCut is true, or if a view that reads it depends on the order of changes.
//   - A slow view that was exempt from the previous cut needs the snapshot for its subscribers, if isCut is true.
//
// The tasks in exemptTasks are exempt from this cut, and keep nothing open.
func (s *scheduler) pinForQueries(isCut bool, exemptTasks []*task) {
	f := s.mu.newest
	for k := range s.eachAwake {
		// A definition that is not compiled yet may turn out to have no incremental form.
		mayRunWholeQuery := k.isRecomputed || k.uncompiledDefinitions > 0
		switch {
		case slices.Contains(exemptTasks, k):
			k.wasExempt = true
		case isCut && k.wasExempt, mayRunWholeQuery && (isCut || f.Ordered[k.id]):
			k.pin(f, s.mu.newestVersion)
			k.wasExempt = false
		}
	}
}

// pin keeps the snapshot of the frame f open until the task has passed f. newest is an existing reference to that snapshot. pin does
// nothing if f has no snapshot.
func (k *task) pin(f *frame, newest versionRef) {
	if n := len(k.pins); f.version != nil && (n == 0 || k.pins[n-1].until != f.number) {
		k.pins = append(k.pins, pin{f.number, newest.Retain()})
	}
}

// advance adds f as the newest tick. It wakes the tasks that must process the tick: those that read a relation in changed, and those in
// wanted.
func (s *scheduler) advance(f *frame, changed []delta.RelationID, wanted []*task) {
	if s.mu.newest.hasCommits || f.hasCommits {
		s.addPreferredEnd(s.mu.newest)
	}
	places := make([]*schedule.Task[*task], len(wanted))
	for i, k := range wanted {
		places[i] = k.scheduled
	}
	// Advance returns the tasks that were idle until now. Each starts from the previous tick, whose snapshot it keeps open for queries.
	for _, place := range s.mu.plan.Advance(changed, places, (*task).output) {
		k := place.Value
		k.from, k.behindSince = s.mu.newest, f.Moment.Now
		if s.mu.newestVersion != nil && !k.isBackfill() {
			k.servedVersion = s.mu.newestVersion.Retain()
		}
	}
	f.number, s.mu.newest = s.mu.plan.Newest(), f
}

// addVersion makes v the snapshot of the database at the newest tick. It adds snapshots of the stores to v, and marks the views that have
// yet to process the tick as missing. past is true if some store is ahead of the tick, as happens in a replay. addVersion returns the
// reference to the previous snapshot, which the caller must release.
func (s *scheduler) addVersion(v *version.Version, past bool) (previous versionRef, err error) {
	v.Missing = map[delta.RelationID]struct{}{}
	for k := range s.eachAwake {
		// Backfills and the tasks of dropped views are awake too, but are not in byID.
		if s.mu.byID[k.id] == k {
			v.Missing[k.id] = struct{}{}
		}
	}
	rows, err := s.o.Views.SnapshotAt(v.At)
	if err != nil {
		return nil, err
	}
	// While a store is ahead, Snapshot may fail, whereas DerivedSnapshot also succeeds during a replay.
	snapshot := s.o.Columnar.Snapshot
	if past {
		snapshot = s.o.Columnar.DerivedSnapshot
	}
	columns, err := snapshot()
	if err != nil {
		_ = rows.Close() // The first error is the one worth reporting.
		return nil, err
	}
	v.Stores = version.StoresOf(rows, columns)
	v.States, s.mu.statesShared = s.mu.states, true
	s.o.Store.AddIdleMirrors(v)
	previous, s.mu.newestVersion = s.mu.newestVersion, s.o.Versions.Prepare(v, maps.Clone(v.Missing))
	s.mu.newest.version = s.mu.newestVersion
	s.mu.stops = append(slices.DeleteFunc(s.mu.stops, (*frame).forgetClosed), s.mu.newest)
	return previous, nil
}

// setState sets the State with which a view appears in later snapshots of the database, or removes it if state is nil. It copies the map
// of states first if an existing snapshot shares it.
func (s *scheduler) setState(id delta.RelationID, state *version.State) {
	if s.mu.states[id] == state {
		return
	}
	if s.mu.statesShared {
		s.mu.states, s.mu.statesShared = maps.Clone(s.mu.states), false
	}
	if state == nil {
		delete(s.mu.states, id)
	} else {
		s.mu.states[id] = state
	}
}

// findEnd returns the frame at which a step ends.
func (s *scheduler) findEnd(ticks schedule.Step[*task]) *frame {
	for _, list := range [][]*frame{s.mu.stops, s.mu.boundaries, s.mu.commits} {
		if i, ok := findFrame(list, ticks.To); ok {
			return list[i]
		}
	}
	return s.mu.newest
}

// prepare fills in the task's step for the range of ticks that the schedule has chosen.
func (s *scheduler) prepare(ticks schedule.Step[*task]) *step {
	k, end := ticks.Task.Value, s.findEnd(ticks)
	t := &k.step
	t.planned, t.end = ticks, end
	t.visitDue, k.visitDue = k.visitDue, nil
	t.Step = view.Step{Ticks: view.Ticks{From: ticks.From, To: ticks.To}, Frame: &end.Frame, From: k.from.At, To: end.At, Inputs: t.Inputs[:0],
		Records: end.records - k.from.records, IsQuick: ticks.Queue.Class == schedule.Quick, HasWritten: k.wroteAt >= ticks.To}
	if end.version == s.mu.candidateVersion { // The step takes over the reference to the snapshot that findStop has acquired.
		t.Version, s.mu.candidateVersion = s.mu.candidateVersion, nil
	}
	for in := range s.mu.plan.InputsOf(ticks) {
		one := view.Input{Relation: in.Relation, Held: in.Held}
		if in.Producer != nil {
			one.Outcome = in.Producer.Value.outcomeAt(ticks.To)
		}
		t.Inputs = append(t.Inputs, one)
	}
	// A step applies at most one new definition of the view, which is the definition in its last tick.
	if len(k.definitions) > 0 && k.definitions[0].tick == ticks.To {
		t.Definition, k.definitions = k.definitions[0].Definition, k.definitions[1:]
	}
	for len(k.expiredInputs) > 0 && k.expiredInputs[0].tick <= ticks.To {
		t.ExpiredInputs = append(t.ExpiredInputs, k.expiredInputs[0].id)
		k.expiredInputs = k.expiredInputs[1:]
	}
	// IsRead tells the step whether another view needs its output. RelationAfter is the view's id after any new definition in the step.
	if !k.isBackfill() {
		t.IsRead = s.mu.plan.IsRead(k.RelationAfter(&t.Step), ticks.To)
	} else if k.Fill.IsStaged() {
		t.IsRead = s.mu.plan.IsRead(k.output(), ticks.To)
	}
	return t
}

// complete records the results of a successful step, and wakes the queries that wait for the view. It returns the references to snapshots
// that are no longer needed, which the caller releases after unlocking.
func (s *scheduler) complete(t *step) (unused []versionRef) {
	k := t.planned.Task.Value
	// The Outcome describes the view to the views that read it, and the State below describes it to queries.
	if t.Outcome != nil {
		k.addOutcome(t.Outcome, s.mu.plan.Passed())
		// If the view was computed from all its input rows, the views that read it may have to be computed from the same snapshot. That snapshot
		// therefore stays open until all tasks have passed it.
		if t.Outcome.ConcernsReaders() && t.IsRead && t.Version != nil {
			s.mu.pins = append(s.mu.pins, pin{t.Ticks.To, t.Version.Retain()})
		}
	}
	if t.Wrote {
		k.wroteAt = s.mu.plan.Newest()
	}
	// If the step has dropped the view or has given it a new id, the State under the previous id (Before) is removed.
	if d := t.Definition; d != nil && d.Before != d.ID() {
		s.setState(d.Before, nil)
	}
	if t.State != nil {
		s.setState(k.RelationAfter(&t.Step), t.State)
	}
	// The definition needs no checkpoint (IsSaved), so the rows of the view's inputs may expire again.
	if t.IsSaved && k.unsavedDefinition == t.Ticks.To {
		s.noteSaved(k)
	}
	k.from, k.behindSince = t.end, t.Frame.Moment.Now
	k.noteDuration(time.Since(t.began), t.rows+t.BackfilledRows)
	if t.Wrote {
		k.nextRecomputeAt = time.Now().Add(recomputePauseFactor * time.Since(t.began))
	}
	if t.Frame.Moment.Shared && t.Wrote {
		k.lastStepTimes = [2]time.Duration{k.lastStepTimes[1], time.Since(t.began)}
	}
	k.catchUp.noteStep(time.Now(), s.mu.plan.Newest()-t.Ticks.To)
	// A Timed view must also take a step in ticks that change none of its inputs. If it needs no such step for the duration Quiet, those ticks
	// do not wake it, and an alarm does so after that duration.
	s.mu.plan.SetTimed(k.scheduled, t.Timed && t.Quiet == 0)
	s.mu.alarms.set(k, t.Frame.Moment.Now, t.Quiet)
	s.mu.plan.Finish(t.planned)
	// The snapshot at the step's end now has the view. Announce wakes the queries that wait for it, and the task keeps it open instead of the
	// previous snapshot.
	if t.Version != nil {
		t.Announce()
		unused = append(unused, k.servedVersion)
		k.servedVersion = t.Version
	}
	if !k.scheduled.Awake() {
		unused = append(unused, k.dropVersions()...)
	}
	for len(k.pins) > 0 && k.pins[0].until <= t.Ticks.To {
		unused = append(unused, k.pins[0].held)
		k.pins = k.pins[1:]
	}
	k.passVisit(t.Ticks.To)
	return unused
}

// forgetPassed frees the tick records, the references to snapshots and the buffered changes that no task needs any more. It returns those
// references, which the caller must release.
func (s *scheduler) forgetPassed() (unused []versionRef) {
	before := s.mu.plan.Passed()
	complete := s.mu.plan.Complete()
	// All views have passed another tick, so the limit on the records that one step may merge is raised.
	if complete > before {
		s.o.Merging.Grow()
	}
	passed, _ := findFrame(s.mu.boundaries, complete+1)
	clear(s.mu.boundaries[:passed])
	s.mu.boundaries = s.mu.boundaries[passed:]
	passed, _ = findFrame(s.mu.commits, complete+1)
	clear(s.mu.commits[:passed])
	s.mu.commits = s.mu.commits[passed:]
	s.mu.pins = slices.DeleteFunc(s.mu.pins, func(p pin) bool {
		if p.until <= complete {
			unused = append(unused, p.held)
		}
		return p.until <= complete
	})
	s.o.Changes.Trim(s.mu.plan.Consumed)
	return unused
}

// dropVersions removes all of the scheduler's references to snapshots after its last step, and returns them for the caller to release.
func (s *scheduler) dropVersions() []versionRef {
	unused := []versionRef{s.mu.newestVersion}
	for k := range s.eachAwake {
		unused = append(unused, k.dropVersions()...)
	}
	for _, p := range s.mu.pins {
		unused = append(unused, p.held)
	}
	s.mu.newestVersion, s.mu.pins = nil, nil
	return unused
}

// dropVersions removes the references to snapshots from a task that has caught up or was abandoned, and returns them for the caller to
// release.
func (k *task) dropVersions() []versionRef {
	unused := []versionRef{k.servedVersion}
	for _, p := range k.pins {
		unused = append(unused, p.held)
	}
	k.servedVersion, k.pins = nil, nil
	return unused
}

// findComplete returns the Position that all views have reached.
func (s *scheduler) findComplete() log.Position {
	at := s.mu.newest.At
	for k := range s.eachAwake {
		if !k.isBackfill() && k.from.At.Less(at) {
			at = k.from.At
		}
	}
	return at
}

// repeatFrame adds a tick without changes at the newest Position, and wakes the tasks in wanted. No step merges this tick with its
// neighbours. Such a tick gives tasks a step of their own in which to run v, as for a checkpoint, to begin a backfill, or to load their
// state at startup.
func (s *scheduler) repeatFrame(v *visit, wanted []*task) {
	s.endGroup()
	before := s.mu.newest
	same := view.Frame{At: before.At, Catalog: before.Catalog, Moment: before.Moment, Ordered: before.Ordered}
	s.advance(&frame{Frame: same, records: before.records, visit: v}, nil, wanted)
	s.endGroup()
}
