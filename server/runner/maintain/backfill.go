package maintain

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
)

const (
	// releasePatience is how long a statement waits for the source to clean up after its backfill.
	releasePatience = time.Second
	// catchUpSteps is the number of steps after which a backfill counts as caught up, even if more ticks have come.
	catchUpSteps = 8
)

// backfill is the task that computes a view before the view's definition is in the log. Its first step reads a version, and its later steps
// take the ticks after that version. The view's own task adopts the result in the tick that contains the definition. Nothing depends on the
// backfill until then, so a crash loses only work.
type backfill struct {
	task *task
	view *view
	rel  *catalog.Relation
	// replaces is set when a running view has the same id. The difference from that view's rows is then collected in
	// view.pending. Otherwise the rows are staged in the heap.
	replaces bool
	// donor is the view whose state the backfill may reuse, or nil.
	donor *task
	// from is the version of the first step, until that step has ended, and since its Position.
	from  held
	since log.Position
	// outdated is set when rows have left its inputs without a change since it began.
	outdated bool
	// staged counts the rows of an append-only view that are in the column store.
	staged int64
	steps  int
	// ended is set once the view has been adopted or discarded.
	ended bool

	ctx    context.Context
	cancel context.CancelFunc
	err    error
	// ready gets err when the backfill has caught up or has failed.
	ready chan error
}

// Backfill computes the materialized view rel in the background, for a transaction that holds the catalog's lock and is
// about to commit rel. snap is that transaction's catalog, and old is the view whose state may be reused. Backfill
// returns when the view has caught up with the log. The caller must call release once the definition is published or
// will never be. An error of the view's query on its data is returned.
//
// Without a backfill, a view is computed in the step of its definition.
func (r *Views) Backfill(ctx context.Context, rel *catalog.Relation, snap *catalog.Snapshot, old delta.RelationID) (release func(), err error) {
	var fill *backfill
	release = func() { r.release(fill) }
	if r.o.WithoutViews { // in this mode no view is even compiled
		return release, nil
	}
	v := new(view).open(&r.o, rel, snap)
	if v.broken != nil || v.isRecomputed() { // a recomputed view runs its query in the step anyway
		return release, v.broken
	}
	if committed, ok := r.o.Catalog.Current().ByID(rel.ID); ok && v.computes(committed) { // a REVOKE must not wait for a slow view
		return release, nil
	}
	v.beside, v.ahead = true, true
	return release, r.Try(ctx, old, func(ctx context.Context) error {
		current, err := r.o.Versions.AcquireFor(ctx, views.Need{At: r.o.Log.End(), Views: []delta.RelationID{old}})
		if err != nil {
			return err
		}
		err = errors.Join(current.Release(), r.do(ctx, func(context.Context) (err error) {
			fill, err = r.source.startBackfill(v, old)
			return err
		}))
		if fill == nil {
			return err
		}
		select {
		case err := <-fill.ready:
			return err
		case <-r.stopped:
			return errStopped
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	})
}

// release abandons a backfill unless its definition has been committed. If the source is busy for longer than releasePatience, release
// returns and the cleanup happens later.
func (r *Views) release(fill *backfill) {
	if fill == nil {
		return
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		// Errors are ignored: the next start removes any staged rows that remain.
		_ = r.do(context.Background(), func(context.Context) error { return r.o.scheduler.abandon(fill) })
	}()
	select {
	case <-done:
	case <-time.After(releasePatience):
	}
}

// startBackfill starts computing a view from the newest version. It returns nil when the view must be computed in the step of its definition.
func (c *source) startBackfill(v *view, old delta.RelationID) (*backfill, error) {
	s := c.o.scheduler
	current, donor := s.find(v.rel.ID), s.find(old)
	if c.mustComputeInStep(v, current, donor) {
		return nil, nil
	}
	// A failed transaction may have left a backfill of the same view.
	if err := s.abandon(s.findBackfill(v.rel.ID)); err != nil {
		return nil, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.last == nil || s.mu.last.Value.At != c.pos {
		return nil, nil
	}
	fill := &backfill{task: s.newTask(), view: v, rel: v.rel, replaces: current != nil, from: s.mu.last.Retain(), since: c.pos, ready: make(chan error, 1)}
	fill.ctx, fill.cancel = context.WithCancel(s.ctx)
	k := fill.task
	k.fill, k.v, v.task = fill, v, k
	k.describe()
	inputs := s.inputsOf(v.rel, c.catalog, v.definitions)
	// Inherited state would give its rows in another order than the input has.
	if donor != nil && !v.rel.AppendOnly && (donor == current || !donor.place.Awake()) {
		fill.donor = donor
		inputs = append(inputs, schedule.Input[*task]{Relation: old, Producer: donor.place, Held: true})
	}
	if current != nil && current != fill.donor {
		inputs = append(inputs, schedule.Input[*task]{Relation: v.rel.ID, Producer: current.place})
	}
	s.endGroup()
	s.mu.plan.SetInputs(k.place, inputs)
	s.mu.backfills = append(s.mu.backfills, fill)
	s.listTasks()
	s.repeatFrame(&visit{}, []*task{k})
	c.group = group{}
	s.dispatch()
	return fill, nil
}

func (s *scheduler) findBackfill(id delta.RelationID) *backfill {
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := slices.IndexFunc(s.mu.backfills, func(b *backfill) bool { return b.rel.ID == id }); i >= 0 {
		return s.mu.backfills[i]
	}
	return nil
}

// takeBackfill ends the backfill of a view whose definition the next tick has, and returns it. The caller holds the mutex.
func (s *scheduler) takeBackfill(rel *catalog.Relation) *backfill {
	i := slices.IndexFunc(s.mu.backfills, func(b *backfill) bool { return b.rel.ID == rel.ID })
	if i < 0 {
		return nil
	}
	fill := s.mu.backfills[i]
	if !fill.rel.SameRows(rel) {
		fill.cancel()
	}
	s.mu.backfills = slices.Delete(s.mu.backfills, i, i+1)
	s.mu.plan.EndWith(fill.task.place, s.mu.plan.Newest())
	return fill
}

// abandon stops a backfill and removes its staged rows. It ignores nil, and a backfill that was already taken or abandoned.
func (s *scheduler) abandon(fill *backfill) error {
	if fill == nil || s.findBackfill(fill.rel.ID) != fill {
		return nil
	}
	fill.cancel()
	if err := s.claim(context.Background(), fill.task); err != nil {
		return err
	}
	err := fill.discard()
	s.mu.Lock()
	s.mu.backfills = slices.DeleteFunc(s.mu.backfills, func(b *backfill) bool { return b == fill })
	s.mu.plan.Abandon(fill.task.place)
	s.listTasks()
	s.mu.Unlock()
	s.unclaim(fill.task)
	return err
}

// discard frees the view and removes its staged rows, unless that was adopted. b may be nil.
func (b *backfill) discard() error {
	if b == nil || b.ended {
		return nil
	}
	b.end()
	b.view.release()
	if b.replaces {
		return nil
	}
	b.task.o.Columnar.Discard(b.rel.ID)
	return b.task.o.Views.Unstage(b.rel.ID)
}

func (b *backfill) end() {
	b.cancel()
	release(b.from)
	b.ended, b.from, b.task.v = true, nil, nil
}

// adopt returns the view of the backfill of the step's definition, or nil when there is none with the same rows that computing the definition
// now would produce.
func (k *task) adopt(ctx context.Context, t *step, b *heap.Batch) (*view, error) {
	fill, rel := t.definition.fill, t.definition.after
	if fill == nil || fill.err != nil || fill.steps == 0 || fill.outdated || b == nil ||
		!fill.view.computes(rel) || fill.rel.AppendOnly != rel.AppendOnly || fill.rel.KeepsRows != rel.KeepsRows {
		return nil, fill.discard()
	}
	fill.end()
	fill.view.rel, fill.view.beside, fill.view.ahead = rel, false, false
	if rel.AppendOnly {
		return fill.view, k.streams.adopt(ctx, b, fill, t.frame.arrival)
	}
	return fill.view, b.Adopt(rel.ID)
}

// take takes a step. An error ends the backfill alone.
func (b *backfill) take(t *step) {
	if b.err != nil || b.ended {
		return
	}
	b.err = errs.Guard(func() error {
		if err := context.Cause(b.ctx); err != nil {
			return err
		}
		if b.steps == 0 {
			return b.fill(t)
		}
		return b.step(t)
	})
	s := b.task.s
	s.mu.Lock()
	s.mu.plan.LetGo(b.task.place)
	isNewest := t.ticks.To == s.mu.plan.Newest()
	s.mu.Unlock()
	if b.steps++; b.err != nil {
		b.view.program.Discard(b.err)
		b.view.account.Close()
	}
	if b.err != nil || isNewest || b.steps > catchUpSteps {
		select {
		case b.ready <- b.err:
		default:
		}
	}
}

// fill is the first step.
func (b *backfill) fill(t *step) error {
	from, v, s := b.from, b.view, b.task.s
	b.from = nil
	defer release(from)
	if err := t.prepare(b.ctx, v, from.Value); err != nil {
		return err
	}
	if err := b.inheritState(); err != nil {
		return err
	}
	s.mu.Lock()
	s.mu.plan.LetGo(b.task.place)
	s.dispatch()
	s.mu.Unlock()
	v.settle()
	v.strict = !b.rel.SkipsFaults() // a failing row makes the statement that creates the view fail
	defer func() { v.strict = false }()
	if !b.replaces {
		return v.compute(b.ctx, readingOf(from.Value), b.keep)
	}
	if err := v.compare(b.ctx, readingOf(from.Value)); err != nil {
		return err
	}
	return v.pending.compact(b.ctx)
}

// inheritState copies the state that the view shares with the donor, which waits for this step.
func (b *backfill) inheritState() error {
	if b.donor == nil {
		return nil
	}
	old, o := b.donor.v, b.task.o
	if !old.isRunning() || o.hasFaults(old.rel.ID) || o.Replicated && old.hasPast(b.donor.catalog) || !b.view.account.SetState(old.account.State()) {
		return nil
	}
	return b.view.program.Inherit(old.program)
}

// step applies later ticks.
func (b *backfill) step(t *step) error {
	v := b.view
	for _, in := range t.inputs {
		if f := in.filledAt(t); f != nil && f.restarted && slices.Contains(v.inputs, in.relation) {
			b.outdated = true
		}
	}
	if b.outdated = b.outdated || t.expiresInputs(v); b.outdated {
		return nil
	}
	if len(t.findChanged(v)) > 0 {
		if err := t.feed(b.ctx, v, false, func(bool) error { return b.keepResult() }); err != nil {
			return err
		}
	}
	if !b.replaces {
		return nil
	}
	chunks := b.task.s.changes.Range(b.rel.ID, t.ticks.From, t.ticks.To)
	for i := range chunks {
		j, err := b.task.s.changes.Join(chunks[i : i+1])
		if err != nil {
			return err
		}
		if err := v.pending.add(j.Deltas[b.rel.ID], -1); err != nil {
			return err
		}
	}
	return nil
}

// keepResult follows a step of the circuit.
func (b *backfill) keepResult() error {
	v := b.view
	if v.failed != nil {
		return v.failed
	}
	d := v.out
	v.out = delta.Delta{}
	defer d.Release()
	if err := b.keepChange(d); err != nil {
		return err
	}
	if !v.settle() && v.program.Evictable() > 0 {
		if err := v.program.Evict(); err != nil {
			return err
		}
	}
	if !v.settle() && !v.program.MayExceed() {
		return v.o.Memory.Exhausted("the view's state", v.account.State())
	}
	return nil
}

// keepChange is keep for the result of a step, together with what has overflowed during that step.
func (b *backfill) keepChange(d delta.Delta) error {
	v := b.view
	if b.replaces || v.pending == nil {
		return v.o.splitIntoPieces(b.ctx, d, b.keep)
	}
	overflowed := v.pending
	v.pending = nil
	defer overflowed.close()
	if err := overflowed.add(d, 1); err != nil {
		return err
	}
	return overflowed.emitPieces(func(piece delta.Delta, _ bool) error {
		defer piece.Release()
		return b.keep(piece)
	})
}

// keep stores a change of the view's result: in view.pending for a replacement, and otherwise as staged rows in the
// heap or the column store.
func (b *backfill) keep(d delta.Delta) error {
	switch {
	case d.Len() == 0:
		return nil
	case b.replaces:
		return b.view.pending.add(d, 1)
	case b.rel.AppendOnly:
		return b.stage(b.ctx, d)
	}
	return b.view.o.Views.Stage(b.rel.ID, b.since, b.view.encode(d))
}
