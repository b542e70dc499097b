package view

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/changes"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/sql/backfill"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// A backfill is the first computation of a new or replaced view. It runs in a task of its own before the definition commits, and builds
// the state of the view's circuit (its incremental operators). The rows of a new view are staged: they are stored, but hidden from
// queries. For a replacement, the backfill instead collects in view.pending the new result minus the old view's rows.
//
// NewBackfill compiles the view. FindDrafts and MustComputeInStep say whether a backfill is ruled out, and Begin starts it. takeStep then calls fill
// once, to read all input rows, and step for the later ticks (a tick is the changes of consecutive appends to the log). When the
// definition commits, the task that maintains the view takes over the circuit, and the staged rows or the difference, with adopt.

// catchUpSteps is the number of steps after which a backfill counts as caught up, even if more ticks have come.
const catchUpSteps = 8

// Backfill computes a view before the view's definition is in the log. Its first step reads all input rows from a snapshot of the
// database (a version.Version), and its later steps apply the ticks after that snapshot. The task that maintains the view takes over the
// result in the tick that contains the definition. Nothing depends on the backfill until then, so a crash loses only work.
type Backfill struct {
	task    *Task
	view    *view
	Rel     *catalog.Relation
	request backfill.Request
	// readsRedefined is set if the transaction has redefined an input.
	readsRedefined bool
	// replaces is set when a running view has the same id. The backfill then stores no rows, and collects in view.pending the difference
	// between its result and the running view's rows.
	replaces bool
	// donor is the task of an existing view whose operator state the backfill may copy instead of computing it, or nil.
	donor *Task
	// from keeps open the snapshot of the database that the first step reads, until that step has ended. since is the snapshot's Position.
	from  *views.Held[*version.Version]
	since log.Position
	// outdated is set when an input has lost rows without retracting them since the backfill began. That happens when rows expire, and when
	// all rows of an append-only input are replaced. The backfill's result is then discarded.
	outdated bool
	// staged has the computed rows, which are hidden from queries until the definition commits. It is nil if replaces is set.
	staged viewstore.Rows
	steps  int
	// ended is set once the result has been discarded, or has been handed over to the view's task (isAdopted).
	ended, isAdopted bool

	ctx    context.Context
	Cancel context.CancelFunc
	err    error
	// Ready receives nil when the backfill has caught up with the log, or the error with which it has failed.
	Ready chan error
}

// NewBackfill compiles the view of a request. It returns nil if the view needs no backfill. The caller must call Begin or Forgo.
func (o *Env) NewBackfill(request backfill.Request) (*Backfill, error) {
	// With --without-views, no view is even compiled.
	if o.WithoutViews {
		return nil, nil
	}
	rel := request.View
	v := new(view).open(o, rel, request.Catalog)
	// A view without an incremental form needs no backfill, because each of its steps runs the whole query anyway.
	if v.stopCause != nil || v.isRecomputed() {
		return nil, v.stopCause
	}
	// A definition that leaves the rows unchanged needs no backfill. A statement such as REVOKE must not wait for a slow view.
	if committed, ok := o.Catalog.Current().ByID(rel.ID); ok && v.hasSameRowsAs(committed) {
		return nil, nil
	}
	v.role = backfilling
	return &Backfill{view: v, Rel: rel, request: request, Ready: make(chan error, 1)}, nil
}

// Forgo frees a backfill that will not begin.
func (b *Backfill) Forgo() { b.view.releaseDrafts() }

// MayInherit reports whether the state of the replaced view may be copied. That of an append-only view would yield the rows in another order
// than the input has, and that over a redefined input is of other rows.
func (b *Backfill) MayInherit() bool { return !b.Rel.AppendOnly && !b.readsRedefined }

// IsStaged reports whether the backfill stores its rows, so that the backfills of the views above it can read them.
func (b *Backfill) IsStaged() bool { return !b.replaces }

func (b *Backfill) isComplete() bool { return b.err == nil && b.steps > 0 && !b.outdated && !b.ended }

// Begin starts the backfill in the new task k. The parameter from is the snapshot of the database that the first step reads, and Begin
// takes over the caller's reference to it. donor is the task of a view whose operator state may be copied, or nil. The parameter replaces
// is true if a running view has the same id.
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

// Definitions returns the relations that the view's query reads, as the transaction that creates the view sees them.
func (b *Backfill) Definitions() []*catalog.Relation { return b.view.definitions }

// Discard frees the backfill's circuit and removes the rows that it has stored. It does nothing if b is nil, or if the result has already
// been handed over or discarded.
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
		_ = b.from.Release() // Release only closes snapshots, so its error is ignored.
	}
	b.view.releaseDrafts()
	b.ended, b.from, b.task.v, b.view.drafts = true, nil, nil, nil
}

// adopt takes over the circuit and the rows that a backfill has computed for the definition in the step t. If there is no backfill, or if
// computing the definition in this step might give other rows, adopt discards the backfill and returns nil.
func (k *Task) adopt(ctx context.Context, t *Step, b *viewstore.Batch) (*view, error) {
	fill, rel := t.Definition.Fill, t.Definition.After
	// b is nil in a replayed step that writes nothing, and so cannot take over the backfill's rows.
	if fill == nil || !fill.isComplete() || b == nil {
		return nil, fill.Discard()
	}
	hasSameRows := fill.view.hasSameRowsAs(rel) && fill.Rel.AppendOnly == rel.AppendOnly && fill.Rel.KeepsRows == rel.KeepsRows
	if !hasSameRows || !fill.fitsDrafts(t) {
		return nil, fill.Discard()
	}
	fill.end()
	fill.isAdopted = true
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
	// The waiting statement is told once the backfill has failed or counts as caught up. Later steps get here too, so the send must not block.
	if b.err != nil || b.task.scheduler.IsNewest(t.Ticks.To) || b.steps > catchUpSteps {
		select {
		case b.Ready <- b.err:
		default:
		}
	}
}

// fill is the backfill's first step, which computes the view from all input rows in the snapshot b.from.
func (b *Backfill) fill(t *Step) error {
	from, v := b.from, b.view
	b.from = nil
	defer func() { _ = from.Release() }()
	defer func() { t.BackfilledRows = v.stats.read.Load() }()
	defer v.releaseDrafts()
	if areComplete, err := b.openSources(); !areComplete {
		b.outdated = true
		return err
	}
	if err := t.prepareFill(b.ctx, v, from.Value); err != nil {
		return err
	}
	if err := b.inheritState(); err != nil {
		return err
	}
	v.program.DetachFinerTiers()
	// The view whose state was copied and the input views may advance again, so they do not wait for the long computation below.
	b.task.scheduler.LetGo()
	v.updateAccount()
	// A row on which the query fails makes the statement that creates the view fail, unless the view skips such rows.
	v.failsOnFault = !b.Rel.SkipsFaults() && !b.request.IsTentative
	defer func() { v.failsOnFault = false }()
	if !b.replaces {
		return v.compute(b.ctx, viewstore.ReadingOf(from.Value), func(d delta.Delta) error { return b.storeDelta(t, d) })
	}
	if err := v.compare(b.ctx, viewstore.ReadingOf(from.Value)); err != nil {
		return err
	}
	return v.pending.Compact(b.ctx)
}

// inheritState copies the state of the sub-plans that the new view shares with the running view b.donor, so that they need not be
// computed. The scheduler runs no step of b.donor meanwhile. The copy is only an optimization, and is skipped if it could change the
// result or does not fit into memory.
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

// step applies ticks that came after the backfill's first step. If the backfill replaces a running view, step also subtracts that view's
// changes in those ticks, so that view.pending remains the new result minus the stored rows.
func (b *Backfill) step(t *Step) error {
	v := b.view
	// The result is outdated if an input has lost rows without retracting them: all its rows were replaced (restarted), or some expire.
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
		if err := t.feed(b.ctx, v, func(bool) error { return b.storeResult(t) }); err != nil {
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
func (b *Backfill) storeResult(t *Step) error {
	v := b.view
	if v.stepErr != nil {
		return v.stepErr
	}
	d := v.out
	v.out = delta.Delta{}
	defer d.Release()
	if err := b.storeOutput(t, d); err != nil {
		return err
	}
	// updateAccount reports whether the state of all views fits into memory. If it still does not after the eviction, the backfill fails,
	// unless the part of its state that cannot be evicted is small (MayExceed).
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

// storeOutput passes the output d of a step to storeDelta. If the step's output was too large for memory, the circuit has moved some of
// it to view.pending, and storeOutput passes that part on too.
func (b *Backfill) storeOutput(t *Step, d delta.Delta) error {
	v := b.view
	if b.replaces || v.pending == nil {
		return b.storeDelta(t, d)
	}
	overflowed := v.pending
	v.pending = nil
	defer overflowed.Close()
	if err := overflowed.Add(d, 1); err != nil {
		return err
	}
	return overflowed.EmitPieces(func(piece delta.Delta, _ bool) error {
		defer piece.Release()
		return b.storeDelta(t, piece)
	})
}

// storeDelta stores a change of the view's result. For a replacement it adds the change to view.pending. For a new view it writes the
// rows to the view's store, where they are hidden from queries until the definition commits, and passes them to the backfills that read it.
func (b *Backfill) storeDelta(t *Step, d delta.Delta) error {
	if b.replaces {
		return b.view.pending.Add(d, 1)
	}
	if err := b.staged.Stage(b.ctx, b.since, d); err != nil || !t.IsRead || d.Len() == 0 {
		return err
	}
	o, id := b.view.o, b.Rel.ID
	d.Relation, d.From, d.To = id, t.From, t.To
	passOn := func(piece delta.Delta, _ bool) error {
		return o.Changes.Add(id, changes.Chunk{Tick: t.Ticks.To}, changes.Deltas{id: piece})
	}
	if b.Rel.AppendOnly {
		return viewstore.EachUnweighted(&o.Options, d, passOn)
	}
	d.Rows.Retain()
	return passOn(d, true)
}

// MustComputeInStep reports whether a view cannot be backfilled in the background, and must instead be computed in the step whose tick
// commits its definition. The parameter same is the task of the existing view with the same id, and old is the task of the view that is
// being replaced, whatever its id. Either may be nil. A backfill is ruled out in these cases, which the code tests in this order:
//   - The stored rows must be kept (KeepsRows), have a fixed order, or have another number of columns. They cannot be compared with the
//     result in the background.
//   - The view has a temporal join, whose rows depend on the Position at which it begins.
//   - The view has a state machine that processes rows once the watermark has passed them (FillsByTime). A backfill cannot advance the
//     watermark, because rows that arrive meanwhile must not count as late, so the state machine would hold all stored rows.
//   - The view reads a downsampling view with a retention. Followers and replays must agree on which time buckets had expired.
//   - The view is new, and closes session windows, which would likewise hold all stored rows. No old rows could serve meanwhile.
//   - Both views have emit = 'on_window_close' and the new view is append-only, so it needs to know how much input the old one has
//     processed, unless it is reprocessed.
//   - The replaced view keeps the results of expired input, so the new view needs its stored rows.
//   - Downsampling views read the replaced view, and may have to be computed again in the same tick: see resetAfterInputFill.
func (b *Backfill) MustComputeInStep(snap *catalog.Snapshot, same, old *Task) bool {
	v, o := b.view, b.view.o
	if v.rel.KeepsRows {
		return true
	}
	// Final stands for emit = 'on_window_close'.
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
		return v.program.ClosesSessionsByTime()
	}
	was := old.Latest()
	if was.Rel.Final && v.rel.Final && v.rel.AppendOnly && v.rel.Reprocessed == was.Rel.Reprocessed {
		return true
	}
	if o.preservesHistory(was.Rel, was.compiled, snap) {
		return true
	}
	// A tier is a downsampling view. A coarser tier is affected if its input's time buckets expire, or if it relies on the input's partial
	// aggregates never shrinking (Growing).
	mayBeTier := was.Rel.Expires() || was.Rel.Growing()
	isCoarserTier := func(k *Task) bool { return k.Latest().Program != nil && k.Latest().Program.Keeps(was.Rel.ID) }
	return mayBeTier && slices.ContainsFunc(o.Neighbours.List(), isCoarserTier)
}
