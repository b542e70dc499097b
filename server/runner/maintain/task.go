package maintain

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/sql/ivm"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// task maintains one materialized view, or runs one backfill. It has one owner at a time: the worker that takes its step, or whoever has
// claimed it.
type task struct {
	o *options
	s *scheduler
	// fill is set in the task of a backfill.
	fill *backfill

	// The owner alone uses these fields. v is nil before the view's definition and after its end.
	v       *view
	catalog *catalog.Snapshot
	step    step
	streams streamStore
	// changed is the Position of the view's last change, and unknown the interval that the heap has open for it.
	changed log.Position
	unknown *heap.Unknown
	// batch is open between the division of a shard and the first step.
	batch   *heap.Batch
	retry   retry
	resumed bool // see resumeMirror
	// unreported says that the view has stopped since its last step.
	unreported bool

	// Any goroutine may load these.
	newest atomic.Pointer[outcome]
	memory memoryUse
	status status

	// The scheduler's mutex guards the rest.
	scheduled
}

// scheduled is what the scheduler knows of a task.
type scheduled struct {
	place *schedule.Task[*task]
	// id is the view's in the newest catalog, and 0 for a backfill.
	id delta.RelationID
	// from is the frame at which the next step begins, and behindSince the time of the oldest change that the view lacks.
	from        *frame
	behindSince time.Time
	// definitions are those that the task has yet to reach. uncompiled counts them, and the one that it is compiling.
	// isRecomputed says that the last one which it has compiled has no incremental form.
	definitions  []*definition
	uncompiled   int
	isRecomputed bool
	// outcomes has each different outcome that a reader may still ask for.
	outcomes []*outcome
	shown    held
	pins     []pin
	visits   []*visit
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
	// rested is the time from which the clock alone may cause the next step of a view that is recomputed whole.
	rested time.Time
}

func (s *scheduler) newTask() *task {
	k := &task{o: s.o, s: s}
	k.place, k.streams = schedule.NewTask(k), newStreamStore(s.o)
	k.addOutcome(&outcome{}, 0)
	return k
}

// outcome is what the readers of a view know of it, from the end of a step on.
type outcome struct {
	tick schedule.Tick
	rel  *catalog.Relation
	// program is nil if the view has stopped, and compiled only if its query does not compile. Only a task that holds this one may look at
	// their state.
	program, compiled *ivm.Program
	// running says that the circuit has its state.
	running bool
	// gap is 0 if the stored rows are up to date.
	gap heap.Cause
	// unrecorded says that the changes which a replay reads from the heap do not suffice for the readers.
	unrecorded bool
	// broken and readable are those of version.State.
	broken   error
	readable bool
	// filled is set if the step has computed the view in a way that concerns its readers.
	filled *filled
}

// latest returns the outcome of the task's last step.
func (k *task) latest() *outcome { return k.newest.Load() }

func (k *task) outcomeAt(tick schedule.Tick) *outcome {
	for _, o := range slices.Backward(k.outcomes) {
		if o.tick <= tick {
			return o
		}
	}
	return k.outcomes[0]
}

// addOutcome adds an outcome, and forgets those that ended before a tick which all tasks have passed.
func (k *task) addOutcome(o *outcome, passed schedule.Tick) {
	for len(k.outcomes) > 1 && k.outcomes[1].tick <= passed {
		k.outcomes = k.outcomes[1:]
	}
	k.outcomes = append(k.outcomes, o)
	k.newest.Store(o)
}

// input is a relation that a step reads.
type input struct {
	relation delta.RelationID
	// outcome is that of a view at the end of the step, and nil for other relations. held is schedule.Input.Held.
	outcome *outcome
	held    bool
}

// step is the work of a task on the changes between two Positions.
type step struct {
	task     *task
	ticks    schedule.Step[*task]
	frame    *frame
	From, To log.Position
	Catalog  *catalog.Snapshot
	Records  int64
	// version is a hold on the version at To, or nil if there is none.
	version held
	inputs  []input
	// definition is nil unless the step changes the view's definition.
	definition *definition
	// isRead says that other tasks need the view's changes. hasWritten says that the snapshots of version may lack writes of earlier steps.
	isRead, hasWritten bool
	began              time.Time

	// reprieve is the same in all parts of the step, so that buckets of a tier expire in the first.
	reprieve    time.Time
	hasReprieve bool

	// output is the part of the view's change that is not in the changes.Buffer yet.
	output changes.Deltas
	filled *filled
	// hasNewFaults says that the step has changed the view's faults.
	hasNewFaults bool
	// lostState says that the circuit was emptied although the view has not stopped, so that an older checkpoint of it must not be used.
	lostState bool

	// These are the results for the scheduler. outcome and state are nil if they have not changed.
	outcome               *outcome
	state                 *version.State
	wrote, timed, isSaved bool
	// quiet is for how long a timed view needs only the ticks that concern it.
	quiet time.Duration
}

// relation returns the id that the view has after the step, or had before it is dropped.
func (t *step) relation() delta.RelationID {
	switch d := t.definition; {
	case d == nil:
		return t.task.v.rel.ID
	case d.after == nil:
		return d.before
	}
	return t.definition.after.ID
}

// isReadable reports whether all relations can be read as of the end of the step, with their indexes.
func (t *step) isReadable() bool { return t.version != nil && !t.frame.past }

// expires reports whether the step expires rows or faults of a view.
func (t *step) expires(v *view) bool {
	return t.frame.orders.Faults[v.rel.ID] != 0 || slices.ContainsFunc(t.frame.expirations, func(c columnar.RelationChange) bool { return c.Relation == v.rel.ID })
}

// isMerged reports whether several appends may have brought the step's rows.
func (t *step) isMerged() bool { return t.frame.merged || t.ticks.To > t.ticks.From+1 }

func (t *step) outcomeOf(id delta.RelationID) *outcome {
	for _, in := range t.inputs {
		if in.relation == id {
			return in.outcome
		}
	}
	return nil
}

// take takes a step. An error concerns all views.
func (k *task) take(ctx context.Context, t *step) error {
	if k.fill != nil {
		k.fill.take(t)
		return nil
	}
	k.catalog = t.Catalog
	if visit := t.frame.visit; visit != nil {
		if visit.do != nil {
			visit.do(k)
		}
		t.timed = k.isTimed()
		return nil
	}
	if k.o.BeforeStep != nil {
		k.o.BeforeStep(ctx, t.relation())
	}
	if k.v != nil {
		k.sampleFlow()
	}
	if err := k.advance(ctx, t); err != nil {
		return err
	}
	if err := k.copyStreams(ctx, t.To); err != nil {
		return err
	}
	k.fitState(t.ticks.Heavy)
	k.status.stale.Store(true)
	if t.definition != nil {
		t.isSaved = !k.needsCheckpoint()
		k.o.noteDefined(!t.isSaved)
	}
	if k.v == nil {
		return nil
	}
	return k.conclude(t)
}

// advance brings the circuit and the stored rows to the end of a step.
func (k *task) advance(ctx context.Context, t *step) (err error) {
	writes := !k.o.WithoutViews && k.o.Views.PositionOf(t.relation()).Less(t.To)
	if writes {
		k.resumeMirror()
	}
	if skips, err := k.skips(t, writes); skips || err != nil {
		return err
	}
	b := k.batch
	if k.batch = nil; b == nil && writes {
		owners := []delta.RelationID{t.relation()}
		if d := t.definition; d != nil && d.before != 0 && d.before != owners[0] {
			owners = append(owners, d.before)
		}
		if b, err = k.o.Views.BeginFor(t.To, owners...); err != nil {
			return err
		}
	}
	err = k.apply(ctx, t, b)
	switch {
	case b == nil:
		return err
	case err != nil:
		b.Discard()
		return err
	}
	t.wrote = true
	if t.isMerged() {
		k.o.merging.noteBatch(b.Fullness(), t.Records)
	}
	return b.Commit()
}

// skips passes a step that has nothing for the view, without a write.
func (k *task) skips(t *step, writes bool) (bool, error) {
	v := k.v
	if t.definition != nil || k.batch != nil || t.expires(v) || k.isReopenedBy(t) || k.mayChangeFailure(t) {
		return false, nil
	}
	if writes && k.findGap(t) != k.openGap() {
		return false, nil
	}
	if v.broken != nil {
		return writes || k.o.WithoutViews, nil // in a replay its readers may need its stored changes
	}
	if !v.synced || v.isRecomputed() {
		return false, nil
	}
	if !v.isDue(t.To) {
		return true, nil
	}
	if idle, err := k.hasNoInput(t, v); !idle || err != nil {
		return false, err
	}
	k.linkFinerTiers(t, v)
	m := t.moment(t.To)
	return v.skip(&m, t.To), nil
}

// apply does the work of advance inside the batch b. b is nil when the heap is not to be written: it already contains the step, or the
// server runs without views.
func (k *task) apply(ctx context.Context, t *step, b *heap.Batch) error {
	if t.definition != nil {
		if err := k.redefine(ctx, t, b); err != nil || k.v == nil {
			return err
		}
	}
	k.adapt(t, b)
	wasRunning := k.v.isRunning()
	if err := k.stepCircuit(ctx, t, b); err != nil {
		return err
	}
	if b == nil && t.isRead && !k.o.WithoutViews && !(wasRunning && k.v.isRunning()) {
		if err := k.recall(t); err != nil {
			return err
		}
	}
	for again := true; again; {
		if err := k.compute(ctx, t, b); err != nil {
			return err
		}
		var err error
		if again, err = k.settleFaults(t, b); err != nil {
			return err
		}
	}
	if err := k.flushOutput(t); err != nil || b == nil {
		return err
	}
	if err := k.expire(ctx, t, b); err != nil {
		return err
	}
	if err := k.noteFailing(t, b); err != nil {
		return err
	}
	return k.noteGap(t, b)
}

// findGap returns why the stored rows are out of date at the end of a step, or 0.
func (k *task) findGap(t *step) (gap heap.Cause) {
	switch v := k.v; {
	case v.broken != nil:
		return heap.Lost
	case !v.synced && v.isRecomputed():
		gap = heap.Passed
	case !v.synced && !v.awaitsParts:
		return heap.Lost
	}
	for _, in := range t.inputs {
		if in.outcome != nil && slices.Contains(k.v.inputs, in.relation) {
			gap = max(gap, min(in.outcome.gap, heap.Stale))
		}
	}
	return gap
}

func (k *task) openGap() heap.Cause {
	if k.unknown == nil {
		return 0
	}
	return k.unknown.Cause
}

// noteGap records, with the rows, the Positions at which the heap does not know the view.
func (k *task) noteGap(t *step, b *heap.Batch) error {
	if k.findGap(t) == heap.Stale && k.o.Replicated && k.v.rel.Final && k.v.isRunning() {
		k.stopView(errDiverges) // the other members have read other rows
	}
	id, gap, u := k.v.rel.ID, k.findGap(t), heap.Unknown{After: t.From}
	if k.unknown != nil {
		u = *k.unknown
	} else if t.ticks.To > t.ticks.From+1 {
		u.Cause = heap.Passed
	}
	if u.Cause = max(u.Cause, gap); t.lostState {
		u.Cause = heap.Lost
	}
	switch {
	case gap != 0 && (k.unknown == nil || u != *k.unknown):
		k.unknown = &u
		return b.BeginUnknown(id, u)
	case gap == 0 && k.unknown != nil:
		k.unknown = nil
		return b.EndUnknown(id, u)
	case gap == 0 && u.Cause != 0:
		return b.NoteUnknown(id, u)
	}
	return nil
}

// conclude describes the view after a step, and adds it to the step's version.
func (k *task) conclude(t *step) error {
	o, err := k.describeOutcome(t)
	if err != nil {
		return err
	}
	if last := *k.latest(); last.tick != 0 {
		last.tick = o.tick
		if last.broken != nil && o.broken != nil && last.broken.Error() == o.broken.Error() {
			o.broken = last.broken
		}
		if last == *o {
			o = k.latest()
		}
	}
	if o != k.latest() {
		t.outcome = o
	}
	k.unreported = false
	t.timed, t.state = k.isTimed() || !k.o.replayEnd.Less(t.To), k.describeState(o, t.frame.moment.Now)
	if v := k.v; v.isRunning() && !v.rel.Staged() && !v.showsSeenTimes() && k.o.replayEnd.Less(t.To) {
		t.quiet = v.program.Quiet(t.frame.moment.Now)
	}
	if t.version == nil {
		return nil
	}
	return k.arrive(t)
}

// isTimed reports whether the view needs the ticks that change none of its inputs.
func (k *task) isTimed() bool {
	switch v := k.v; {
	case v == nil || k.fill != nil:
		return false
	case v.broken != nil:
		return k.unreported || v.retries
	}
	return !k.v.synced || k.v.rel.Staged() || k.v.program.Timed()
}

func (k *task) describeOutcome(t *step) (*outcome, error) {
	v := k.v
	o := &outcome{tick: t.ticks.To, rel: v.rel, compiled: v.program, running: v.isRunning(), gap: k.findGap(t), broken: v.broken, filled: t.filled}
	if v.broken == nil {
		o.program = v.program
	}
	o.unrecorded = !o.running && (v.rel.Expires() && !v.rel.AppendOnly || t.readsUnrecorded(v))
	uncomputed, err := k.isUncomputed(t.To)
	if uncomputed {
		o.broken = errNotComputed
	}
	hidden := false
	for _, id := range v.inputs {
		if in := t.outcomeOf(id); in != nil && in.broken != nil {
			if hidden = hidden || !in.readable; o.broken == nil {
				o.broken = errReadsStopped(in.broken)
			}
		}
	}
	if o.broken != nil && o.broken != errNotComputed && v.broken != errWithoutViews {
		// The rows of a view that preserves history may exist nowhere else.
		o.readable = k.preservesHistory(v) || v.rel.KeepsRows || v.broken == nil && !hidden
	}
	return o, err
}

// showsSeenTimes reports whether other shards read how far the view's time has come.
func (v *view) showsSeenTimes() bool { return v.rel.SharedTime || v.rel.Final && v.rel.Spread != nil }

// describeState returns the view's State, which is the same object for as long as it does not change.
func (k *task) describeState(o *outcome, now time.Time) *version.State {
	v, state := k.v, version.State{Changed: k.changed, Broken: o.broken, Readable: o.readable}
	timed := false
	if v.isRunning() {
		state.Watermarks, state.Exported = v.program.InputWatermarks(), v.program.Exported()
		timed = v.showsSeenTimes()
		if timed {
			state.Closing = v.program.SeenTimes(now)
		}
	}
	last := v.state
	if last == nil || timed || last.Changed != state.Changed || last.Broken != state.Broken || last.Readable != state.Readable ||
		!slices.Equal(last.Watermarks, state.Watermarks) || !maps.Equal(last.Exported, state.Exported) {
		v.state = new(state)
	}
	return v.state
}

// arrive adds the view to the version at the end of a step.
func (k *task) arrive(t *step) error {
	to, rel := t.version.Value, k.v.rel
	if _, missing := to.Missing[rel.ID]; !missing {
		return nil
	}
	var own version.Stores
	if t.wrote || t.hasWritten || !k.o.replayEnd.Less(t.To) {
		var err error
		if own, err = k.takeSnapshots(t, to); err != nil {
			return err
		}
	}
	to.Add(rel.ID, t.state, own)
	if !k.o.WithoutViews && !t.To.Less(k.o.Views.PositionOf(rel.ID)) {
		k.resumeMirror()
		k.o.mirrors.add(rel.ID, to)
	}
	return nil
}

// announce wakes the readers that wait for the view. Those of a view that is gone must look again too.
func (t *step) announce() {
	if d := t.definition; d != nil && d.before != d.id() {
		t.version.Arrive(d.before)
	}
	if k := t.task; k.fill == nil && k.v != nil {
		t.version.Arrive(k.v.rel.ID)
	}
}
