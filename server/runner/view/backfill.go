package view

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// A Backfill is the first computation of a new or replaced view, in a task of its own, before the definition commits. The rows of a new
// view are staged: they are stored, but hidden from queries. A replacement instead collects its difference from the old view's rows. When
// the definition commits, the view's own task adopts the circuit and those rows.

// catchUpSteps is the number of steps after which a backfill counts as caught up, even if more ticks have come.
const catchUpSteps = 8

// Backfill computes a view before the view's definition is in the log. Its first step reads a version, and its later steps
// take the ticks after that version. The view's own task adopts the result in the tick that contains the definition. Nothing depends on the
// backfill until then, so a crash loses only work.
type Backfill struct {
	task *Task
	view *view
	Rel  *catalog.Relation
	// replaces is set when a running view has the same id. The difference from that view's rows is then collected in
	// view.pending.
	replaces bool
	// donor is the view whose state the backfill may reuse, or nil.
	donor *Task
	// from holds the version that the first step reads, until that step has ended. since is that version's Position.
	from  *views.Held[*version.Version]
	since log.Position
	// outdated is set when an input has lost rows without a retraction since the backfill began, because they expired or because all rows of
	// an append-only input were replaced. The result is then not adopted.
	outdated bool
	// staged has the computed rows, which queries do not see until they are adopted. It is nil if replaces is set.
	staged viewstore.Rows
	steps  int
	// ended is set once the view has been adopted or discarded.
	ended bool

	ctx    context.Context
	Cancel context.CancelFunc
	err    error
	// Ready gets err when the backfill has caught up or has failed.
	Ready chan error
}

// NewBackfill compiles the definition rel in a transaction's catalog. It returns nil if the view needs no backfill.
func (o *Env) NewBackfill(rel *catalog.Relation, snap *catalog.Snapshot) (*Backfill, error) {
	if o.WithoutViews { // In this mode no view is even compiled.
		return nil, nil
	}
	v := new(view).open(o, rel, snap)
	if v.stopCause != nil || v.isRecomputed() { // Without an incremental form, each step runs the whole query anyway.
		return nil, v.stopCause
	}
	if committed, ok := o.Catalog.Current().ByID(rel.ID); ok && v.hasSameRowsAs(committed) { // A REVOKE must not wait for a slow view.
		return nil, nil
	}
	v.role = backfilling
	return &Backfill{view: v, Rel: rel, Ready: make(chan error, 1)}, nil
}

// Begin starts the backfill in the new task k. Its first step reads the version from, and Begin takes over the caller's reference to it.
// donor is the view whose state may be reused, or nil. replaces says that a running view has the same id.
func (b *Backfill) Begin(ctx context.Context, k, donor *Task, from *views.Held[*version.Version], replaces bool) {
	b.ctx, b.Cancel = context.WithCancel(ctx)
	b.task, b.donor, b.replaces = k, donor, replaces
	b.from, b.since = from, from.Value.At
	if !replaces {
		b.staged = k.o.Store.Rows(b.Rel)
	}
	k.Fill, k.v, b.view.task = b, b.view, k
	k.Describe()
}

// Definitions returns the relations that the view's query reads in its transaction.
func (b *Backfill) Definitions() []*catalog.Relation { return b.view.definitions }

// Discard frees the view and removes its staged rows, unless it was adopted. b may be nil.
func (b *Backfill) Discard() error {
	if b == nil || b.ended {
		return nil
	}
	b.end()
	b.view.release()
	if b.replaces {
		return nil
	}
	return b.staged.Unstage()
}

func (b *Backfill) end() {
	b.Cancel()
	if b.from != nil {
		_ = b.from.Release() // It only closes snapshots.
	}
	b.ended, b.from, b.task.v = true, nil, nil
}

// adopt takes over the view that the backfill of the step's definition has computed. It returns nil, and discards the backfill, unless the
// backfill has exactly the rows that computing the definition now would produce.
func (k *Task) adopt(ctx context.Context, t *Step, b *viewstore.Batch) (*view, error) {
	fill, rel := t.Definition.Fill, t.Definition.After
	isComplete := fill != nil && fill.err == nil && fill.steps > 0 && !fill.outdated
	if !isComplete || b == nil {
		return nil, fill.Discard()
	}
	hasSameRows := fill.view.hasSameRowsAs(rel) && fill.Rel.AppendOnly == rel.AppendOnly && fill.Rel.KeepsRows == rel.KeepsRows
	if !hasSameRows {
		return nil, fill.Discard()
	}
	fill.end()
	fill.view.rel, fill.view.role = rel, serving
	if fill.replaces {
		return fill.view, nil
	}
	k.rows = fill.staged
	return fill.view, k.rows.Adopt(ctx, b)
}

// takeStep runs one step of the backfill. An error ends only the backfill, and is sent to b.Ready.
func (b *Backfill) takeStep(t *Step) {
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
	b.task.scheduler.LetGo()
	b.steps++
	if b.err != nil {
		b.view.program.Discard(b.err)
		b.view.account.Close()
	}
	if b.err != nil || b.task.scheduler.IsNewest(t.Ticks.To) || b.steps > catchUpSteps {
		select {
		case b.Ready <- b.err:
		default:
		}
	}
}

// fill is the backfill's first step, which computes the view from the version b.from.
func (b *Backfill) fill(t *Step) error {
	from, v := b.from, b.view
	b.from = nil
	defer func() { _ = from.Release() }()
	if err := t.prepareFill(b.ctx, v, from.Value); err != nil {
		return err
	}
	if err := b.inheritState(); err != nil {
		return err
	}
	v.program.DetachFinerTiers()
	b.task.scheduler.LetGo() // The donor and the input views need not wait for the long computation.
	v.updateAccount()
	v.failsOnFault = !b.Rel.SkipsFaults() // a failing row makes the statement that creates the view fail
	defer func() { v.failsOnFault = false }()
	if !b.replaces {
		return v.compute(b.ctx, viewstore.ReadingOf(from.Value), b.storeDelta)
	}
	if err := v.compare(b.ctx, viewstore.ReadingOf(from.Value)); err != nil {
		return err
	}
	return v.pending.Compact(b.ctx)
}

// inheritState copies the state of the sub-plans that the new view shares with the running view b.donor, which takes no step meanwhile.
func (b *Backfill) inheritState() error {
	if b.donor == nil {
		return nil
	}
	old, o := b.donor.v, b.task.o
	if !old.isRunning() || o.hasFaults(old.rel.ID) {
		return nil
	}
	if old.dependsOnPast(b.donor.catalog) { // Followers and replays reuse no state, so they would compute other rows.
		return nil
	}
	if fits := b.view.account.SetState(old.account.State()); !fits {
		return nil
	}
	return b.view.program.Inherit(old.program)
}

// step applies the ticks that came after the first step. For a replacement it also subtracts the changes of the replaced view, so that
// view.pending stays the difference from the stored rows.
func (b *Backfill) step(t *Step) error {
	v := b.view
	for _, in := range t.Inputs {
		if f := in.filledAt(t); f != nil && f.restarted && slices.Contains(v.inputs, in.Relation) {
			b.outdated = true
		}
	}
	b.outdated = b.outdated || t.expiresInputs(v)
	if b.outdated {
		return nil
	}
	if len(t.findChanged(v)) > 0 {
		if err := t.feed(b.ctx, v, func(bool) error { return b.storeResult() }); err != nil {
			return err
		}
	}
	if !b.replaces {
		return nil
	}
	chunks := b.task.o.Changes.Range(b.Rel.ID, t.Ticks.From, t.Ticks.To)
	for i := range chunks {
		j, err := b.task.o.Changes.Join(chunks[i : i+1])
		if err != nil {
			return err
		}
		if err := v.pending.Add(j.Deltas[b.Rel.ID], -1); err != nil {
			return err
		}
	}
	return nil
}

// storeResult stores the output of the circuit's last step, and evicts the state if it does not fit into memory.
func (b *Backfill) storeResult() error {
	v := b.view
	if v.stepErr != nil {
		return v.stepErr
	}
	d := v.out
	v.out = delta.Delta{}
	defer d.Release()
	if err := b.storeOutput(d); err != nil {
		return err
	}
	if !v.updateAccount() && v.program.Evictable() > 0 {
		if err := v.program.Evict(); err != nil {
			return err
		}
	}
	if !v.updateAccount() && !v.program.MayExceed() {
		return v.o.Memory.Exhausted("the view's state", v.account.State())
	}
	return nil
}

// storeOutput passes the output d of a step to storeDelta, together with the output that has overflowed into view.pending during that step.
func (b *Backfill) storeOutput(d delta.Delta) error {
	v := b.view
	if b.replaces || v.pending == nil {
		return b.storeDelta(d)
	}
	overflowed := v.pending
	v.pending = nil
	defer overflowed.Close()
	if err := overflowed.Add(d, 1); err != nil {
		return err
	}
	return overflowed.EmitPieces(func(piece delta.Delta, _ bool) error {
		defer piece.Release()
		return b.storeDelta(piece)
	})
}

// storeDelta stores a change of the view's result: in view.pending for a replacement, and otherwise as staged rows in the
// heap or the column store.
func (b *Backfill) storeDelta(d delta.Delta) error {
	if b.replaces {
		return b.view.pending.Add(d, 1)
	}
	return b.staged.Stage(b.ctx, b.since, d)
}

// MustComputeInStep reports whether a view must be computed in the step of its definition instead of by a backfill. same is the task of the
// view with its id, and old that of the view which it replaces; either may be nil. The reasons are:
//   - The rows of a temporal join depend on the Position at which it begins.
//   - Followers and replays must agree on which buckets of a finer tier (a downsampling view that this view reads) had expired.
//   - A view that keeps the results of expired input needs the stored rows of old. A final view (emit = 'on_window_close') needs to know
//     how much input old has taken.
//   - Stored rows that are kept, or that are in an order or have fewer columns, cannot be compared in the background.
//   - A state machine behind the watermark would keep all stored rows, since the rows that come meanwhile may not be late.
//   - The coarser tiers that read old may have to be computed again in the same tick: see resetAfterInputFill.
func (b *Backfill) MustComputeInStep(snap *catalog.Snapshot, same, old *Task) bool {
	v, o := b.view, b.view.o
	if v.rel.KeepsRows {
		return true
	}
	hasOrderedRows := v.rel.AppendOnly || v.rel.Final
	if same != nil && (hasOrderedRows || len(same.Latest().Rel.Columns) != len(v.rel.Columns)) {
		return true
	}
	if v.rel.Temporal || v.program.FillsByTime() {
		return true
	}
	if v.readsExpiringTier(snap) {
		return true
	}
	if old == nil {
		return false
	}
	was := old.Latest()
	if was.Rel.Final && v.rel.Final && v.rel.AppendOnly {
		return true
	}
	if o.preservesHistory(was.Rel, was.compiled, snap) {
		return true
	}
	mayBeTier := was.Rel.Expires() || was.Rel.Growing()
	isCoarserTier := func(k *Task) bool { return k.Latest().Program != nil && k.Latest().Program.Keeps(was.Rel.ID) }
	return mayBeTier && slices.ContainsFunc(o.Neighbours.List(), isCoarserTier)
}
