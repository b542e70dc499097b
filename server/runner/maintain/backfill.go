package maintain

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/server/runner/view"
	"github.com/miracledb/miracledb/server/runner/watchdog"
	"github.com/miracledb/miracledb/sql/backfill"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// A backfill computes a new or replaced view in a task of its own, before the definition commits, so that the computation holds up no other
// work. A task is what the scheduler runs for one view. It advances in steps, each of which processes some ticks (batches of appends).
//
// The defining transaction calls Views.Backfill, which has startBackfill create the task, and awaits the task's catching up. The tick with
// the definition hands the result to the view's own task (takeBackfill). If the transaction fails instead, Release calls abandon. A
// view that gets no backfill may get a dry run instead (tryFill). Try and FindStop serve statements that replace a view.

const (
	// releaseTimeout is how long a statement waits for the cleanup after its backfill.
	releaseTimeout = time.Second
	// replaceTimeout is how long a statement that replaces a view waits for a running step of that view before it goes on without a backfill.
	replaceTimeout = 5 * time.Second
)

// backfillRun implements backfill.Run. task is nil if the view gets no backfill.
type backfillRun struct {
	views *Views
	task  *task
	old   delta.RelationID
}

// Backfill begins to compute a materialized view in the background, for a transaction that holds the catalog's lock and is about to commit
// the view. The result must be released after an error too.
//
// Some views get no backfill, and are computed after the commit, in the step that applies their definition.
func (r *Views) Backfill(ctx context.Context, request backfill.Request) (backfill.Run, error) {
	s, run := r.o.scheduler, &backfillRun{views: r, old: request.Old}
	fill, err := r.o.NewBackfill(request)
	if fill == nil {
		return run, err
	}
	isPossible := true
	if request.IsTentative {
		isPossible, err = fill.FindDrafts(ctx, s.findStaged)
	}
	if isPossible && err == nil {
		err = r.Try(ctx, run.old, func(ctx context.Context) error { return run.begin(ctx, fill) })
	}
	if run.task == nil {
		fill.Forgo()
	}
	return run, err
}

func (b *backfillRun) begin(ctx context.Context, fill *view.Backfill) error {
	r := b.views
	// A failed transaction may have left a backfill of the same view.
	if err := r.abandon(ctx, r.o.scheduler.findBackfill(fill.Rel.ID)); err != nil {
		return err
	}
	// The snapshot is acquired only in order to wait until the ticks and the replaced view have reached the end of the log.
	current, err := r.o.Versions.AcquireFor(ctx, views.Need{At: r.o.Log.End(), Views: []delta.RelationID{b.old}})
	if err != nil {
		return err
	}
	err = errors.Join(current.Release(), r.runInSource(ctx, func(context.Context) (err error) {
		b.task, err = r.source.startBackfill(fill, b.old)
		return err
	}))
	// A new query without a backfill may get a dry run, so that its errors still fail the statement.
	if err == nil && b.task == nil && fill.NeedsTrial(r.o.scheduler.Find(b.old)) {
		return r.tryFill(ctx, fill)
	}
	return err
}

func (b *backfillRun) Await(ctx context.Context) error {
	if b.task == nil {
		return nil
	}
	return b.views.Try(ctx, b.old, func(ctx context.Context) error {
		select {
		case err := <-b.task.Fill.Ready:
			return err
		case <-b.views.stopped:
			return errStopped
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
}

// tryFill computes the view once at the end of the log and discards the result, to find errors before the definition commits.
func (r *Views) tryFill(ctx context.Context, fill *view.Backfill) error {
	current, err := r.o.Versions.AcquireFor(ctx, views.Need{At: r.o.Log.End(), Views: version.IDs(fill.Definitions()...)})
	if err != nil {
		return err
	}
	defer release(current)
	return fill.Try(ctx, current.Value)
}

// Release abandons the backfill unless its definition has been committed. If that takes longer than releaseTimeout, Release returns and the
// cleanup happens later.
func (b *backfillRun) Release() {
	if b.task == nil {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		// The error is ignored, because the next start removes any rows of the backfill that remain.
		_ = b.views.abandon(context.Background(), b.task)
	}()
	select {
	case <-done:
	case <-time.After(releaseTimeout):
	}
}

// startBackfill creates the task of a backfill, which computes a view from the newest snapshot of the database and may reuse the state of
// the view old. It returns nil if the view must instead be computed in the step that applies its definition.
func (c *source) startBackfill(fill *view.Backfill, old delta.RelationID) (*task, error) {
	s := c.o.scheduler
	// current is the task of the existing view with the same id, and donor is the task of the view whose state may be reused. They may be the
	// same task, and either may be nil.
	current, donor := s.find(fill.Rel.ID), s.find(old)
	if fill.MustComputeInStep(c.catalog, s.Find(fill.Rel.ID), s.Find(old)) {
		return nil, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// A backfill needs a snapshot at the last applied tick, which a replay may not have.
	if s.mu.newestVersion == nil || s.mu.newestVersion.Value.At != c.pos {
		return nil, nil
	}
	k := s.newTask()
	var inherited *view.Task
	inputs := s.inputsOf(fill.Rel, c.catalog, fill.Definitions())
	// A source waits only until the first step has taken a snapshot of its rows.
	for _, source := range fill.Sources() {
		i := slices.IndexFunc(inputs, func(in schedule.Input[*task]) bool { return in.Relation == source.Rel.ID })
		producer := s.findBackfillLocked(source.Rel.ID)
		if i < 0 || producer == nil {
			return nil, nil
		}
		inputs[i].Producer, inputs[i].Held = producer.scheduled, true
	}
	k.dependsOnStepEnds = dependsOnStepEnds(fill.Rel, inputs)
	s.mu.orderFree = nil
	// The donor's state is reused if the donor has the same id or has no ticks left to process. Held makes the donor wait while its state is
	// copied.
	if donor != nil && fill.MayInherit() && (donor == current || !donor.scheduled.Awake()) {
		inherited = donor.Task
		inputs = append(inputs, schedule.Input[*task]{Relation: old, Producer: donor.scheduled, Held: true})
	}
	if current != nil && current.Task != inherited {
		// The backfill keeps the difference between its result and the rows of the view that it replaces, so it needs that view's changes too.
		inputs = append(inputs, schedule.Input[*task]{Relation: fill.Rel.ID, Producer: current.scheduled})
	}
	fill.Begin(s.ctx, k.Task, inherited, s.mu.newestVersion.Retain(), current != nil)
	s.endGroup()
	s.mu.plan.SetInputs(k.scheduled, inputs)
	s.mu.backfills = append(s.mu.backfills, k)
	s.addTask(k)
	// A tick without changes wakes the task for its first step. No step may merge that tick with others, so a new group of ticks begins.
	s.repeatFrame(&visit{}, []*task{k})
	c.group = group{}
	s.dispatch()
	return k, nil
}

func (s *scheduler) findBackfill(id delta.RelationID) *task {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.findBackfillLocked(id)
}

func (s *scheduler) findBackfillLocked(id delta.RelationID) *task {
	if i := slices.IndexFunc(s.mu.backfills, func(k *task) bool { return k.Fill.Rel.ID == id }); i >= 0 {
		return s.mu.backfills[i]
	}
	return nil
}

// findStaged returns the backfill of a view that is not committed, or nil.
func (s *scheduler) findStaged(id delta.RelationID) *view.Backfill {
	if k := s.findBackfill(id); k != nil {
		return k.Fill
	}
	return nil
}

// takeBackfill ends the backfill of the view rel, whose definition is in the next tick, so that the view's own task can take over the
// result. It returns the backfill's task, or nil if there is none. The caller holds the mutex.
func (s *scheduler) takeBackfill(rel *catalog.Relation) *task {
	i := slices.IndexFunc(s.mu.backfills, func(k *task) bool { return k.Fill.Rel.ID == rel.ID })
	if i < 0 {
		return nil
	}
	k := s.mu.backfills[i]
	// The result is of no use if the committed definition is not computed in the same way as the definition of the backfill.
	if !k.Fill.Rel.SameRows(rel) {
		k.Fill.Cancel()
	}
	s.mu.backfills = slices.Delete(s.mu.backfills, i, i+1)
	s.removeTask(k)
	s.mu.plan.EndWith(k.scheduled, s.mu.plan.Newest())
	return k
}

// abandon stops the backfill that the task k runs, and removes the rows that it has stored. It does nothing if k is nil, or if the
// backfill has already been handed over to its view or abandoned.
func (r *Views) abandon(ctx context.Context, k *task) error {
	s := r.o.scheduler
	if k == nil || s.findBackfill(k.Fill.Rel.ID) != k {
		return nil
	}
	// A step may be slow to notice its cancellation, so the wait for it happens here, where it holds up no ticks. Later steps do nothing.
	k.Fill.Cancel()
	if err := s.await(ctx, func() bool { return !slices.Contains(s.mu.running, &k.step) }); err != nil {
		return err
	}
	return r.runInSource(ctx, func(context.Context) error { return s.discardBackfill(k) })
}

// discardBackfill removes a canceled backfill and its rows. It runs between two ticks, so that no view with the same id begins meanwhile.
func (s *scheduler) discardBackfill(k *task) error {
	if s.findBackfill(k.Fill.Rel.ID) != k {
		return nil
	}
	if err := s.claim(context.Background(), k); err != nil {
		return err
	}
	err := k.Fill.Discard()
	s.mu.Lock()
	s.mu.backfills = slices.DeleteFunc(s.mu.backfills, func(other *task) bool { return other == k })
	s.mu.plan.Abandon(k.scheduled)
	s.mu.orderFree = nil
	s.removeTask(k)
	unused := k.dropVersions()
	s.mu.Unlock()
	release(unused...)
	s.unclaim(k)
	return err
}

// FindStop returns the last Position whose input a stopped view has processed. The catalog record that replaces the view stores this
// Position, so that a replay stops the view at the same place. The result is zero on a replicated node, and for a view that has not stopped
// or cannot resume from its stored rows. FindStop implements schemachange.Circuits.
func (r *Views) FindStop(id delta.RelationID) (log.Position, error) { return r.o.FindStop(id) }

// Try calls the function wait, which may block until views have advanced, on behalf of a transaction that replaces the view old. If a
// step of that view stalls, Try cancels wait and returns nil, because only the transaction's own commit would cancel the step. With
// --without-views, Try does not call wait.
func (r *Views) Try(ctx context.Context, old delta.RelationID, wait func(context.Context) error) error {
	if r.o.WithoutViews {
		return nil
	}
	err := r.o.Watch.WaitUnlessStalled(ctx, replaceTimeout, func(rel *catalog.Relation) bool { return rel.ID == old }, wait)
	if _, stalled := err.(watchdog.StallError); stalled {
		return nil
	}
	return err
}
