package follow

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/vfs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// follower steps everything behind the tables' heap. It belongs to one goroutine.
type follower struct {
	o   *options
	pos log.Position
	// saved is the Position of the newest checkpoint.
	saved   log.Position
	time    timekeeping
	cuts    cutting
	merging merging
	// checks are the versions that are kept for DigestsAt, the oldest first.
	checks []check
	// torn is set when a tick was interrupted: circuits may have parts of it, so no checkpoint must be written.
	torn bool
	// together is the highest Position at Open of any store but the tables' heap. A tick that ends before it has a past that cannot be
	// queried: one store may have rows of later ticks already.
	together log.Position
	// replayEnd is the log's end at Open, and tablesAt the Position of the tables' heap then.
	replayEnd, tablesAt log.Position
	// views are in dependency order: a view comes after the views that it reads.
	views []*view
	// levels groups the views. The views of one level read only those of the levels before it.
	levels    [][]*view
	backfills []*backfill
	retries   map[delta.RelationID]retry
	// stopped are the views whose checkpoints are still to be invalidated.
	stopped []delta.RelationID
	mirrors mirrors
	records int64                             // since the last checkpoint
	changed map[delta.RelationID]log.Position // when each view changed last
	status  status
	// history tells down to which Position the past is kept when a checkpoint stands at the one given.
	history func(log.Position) log.Position
	catalog *catalog.Snapshot
}

// step takes one tick through columnar store, circuits and views' heap.
func (f *follower) step(ctx context.Context, t *tick.Tick) (err error) {
	if t.To.Compare(f.pos) <= 0 {
		return nil
	}
	writes := f.o.Views.Position().Less(t.To) && !f.o.WithoutViews
	if f.mirrors.byID == nil && writes {
		if err := f.mirrors.resume(f.catalog); err != nil {
			return err
		}
	}
	f.mark()
	if t.Records > 0 {
		f.merging.grow()
	}
	defer f.status.stale.Store(true)
	f.catalog, f.time.moment, f.time.began = t.Catalog, t.Moment, f.o.Clock.Now()
	var b *heap.Batch
	if writes {
		if b, err = f.o.Views.Begin(t.To); err != nil {
			return err
		}
	}
	if err = f.apply(ctx, t, b); err == nil {
		err = f.o.Patient(ctx, vfs.Scarce, f.invalidate)
	}
	switch {
	case b != nil && err == nil:
		err = b.Commit()
	case b != nil:
		b.Discard()
	}
	if f.torn = err != nil; f.torn {
		return err
	}
	f.pos, f.time.ended = t.To, f.o.Clock.Now()
	f.records += t.Records
	f.cuts.stepped(t, f.time.ended.Sub(f.time.began))
	return nil
}

// apply is the work of a tick. b is nil when the heap of views has the tick already.
func (f *follower) apply(ctx context.Context, t *tick.Tick, b *heap.Batch) error {
	if err := f.endAnnounced(t); err != nil {
		return err
	}
	if err := f.redefine(ctx, t, b); err != nil {
		return err
	}
	if err := f.redefineStored(ctx, t, b); err != nil {
		return err
	}
	readable := b != nil && f.present(t)
	if !readable {
		f.loosen(t)
	} else if f.o.Replicated {
		f.reopen(t)
	}
	if b == nil {
		if err := f.recall(t); err != nil {
			return err
		}
	}
	if err := f.parts(ctx, t, b); err != nil {
		return err
	}
	if err := f.rebuildColumns(ctx, t); err != nil {
		return err
	}
	err := f.applyColumns(ctx, t, func() error { return f.circuits(ctx, t, t.To, b) })
	if err == nil {
		err = f.settleFaults(t, b)
	}
	switch {
	case err != nil || b == nil:
	case f.o.Replicated:
		m := f.markOf(t)
		f.stopOverStale(m.Stale)
		err = b.Mark(m)
	case readable:
		err = b.Mark(heap.Mark{})
	}
	return err
}

// redefine starts and ends views. A view with another query takes the circuit of its backfill, or else an empty one.
func (f *follower) redefine(ctx context.Context, t *tick.Tick, b *heap.Batch) error {
	var ended []*view
	for _, d := range t.Changed {
		rel := cmp.Or(d.After, d.Before)
		if rel.Kind != catalog.MaterializedView {
			continue
		}
		if last, _ := t.Catalog.ByID(rel.ID); last != d.After {
			continue // the same append changes it again
		}
		old := f.find(rel.ID)
		if d.After != nil && old != nil && old.broken == nil && old.computes(rel) {
			old.rel = rel
			continue
		}
		f.views = slices.DeleteFunc(f.views, func(v *view) bool { return v == old })
		if old != nil {
			old.release()
			ended = append(ended, old)
		}
		var err error
		if d.After != nil {
			err = f.start(ctx, rel, cmp.Or(old, predecessor(rel, ended)), t, b)
		} else if delete(f.changed, rel.ID); b != nil {
			delete(f.retries, rel.ID)
			f.mirrors.drop(rel.ID)
			err = b.Drop(rel.ID)
		}
		if err != nil {
			return err
		}
	}
	if len(t.Changed) > 0 {
		f.arrange()
	}
	return nil
}

// start gives a definition a view, in the place of old; nil: of none.
func (f *follower) start(ctx context.Context, rel *catalog.Relation, old *view, t *tick.Tick, b *heap.Batch) error {
	v, err := f.adopt(rel, b)
	if err != nil {
		return err
	}
	if v == nil {
		v = f.open(new(view), rel)
		v.origin, v.defined, v.hadFaults = f.originOf(rel, old, t), t.To, old != nil && !old.rel.SkipsFaults() && f.hasFaults(old)
		if old != nil && old.rel.ID != rel.ID && old.history && b != nil {
			if err := f.inherit(ctx, v, old.rel, b); err != nil {
				return err
			}
		}
	}
	if old == nil || !old.computes(rel) {
		v.agreed = t.To
	}
	f.computed(v, t)
	f.views = append(f.views, v)
	return nil
}

// open gives v an empty circuit for a definition. finish computes it in the next tick that is present.
func (f *follower) open(v *view, rel *catalog.Relation) *view {
	if err := f.withheld(rel); err != nil {
		v.reset(f.o, rel)
		f.breaks(v, err)
	} else if v.open(f.o, rel, f.catalog).broken != nil {
		f.breaks(v, v.broken)
	}
	return v
}

func (f *follower) find(id delta.RelationID) *view {
	if i := slices.IndexFunc(f.views, func(v *view) bool { return v.rel.ID == id }); i >= 0 {
		return f.views[i]
	}
	return nil
}

// arrange sorts the views into levels. Ids do not tell the order: a replaced view may read one that is younger.
func (f *follower) arrange() {
	f.levels = nil
	left := map[delta.RelationID]*view{}
	for _, v := range f.views {
		left[v.rel.ID] = v
	}
	above := map[delta.RelationID]int{} // the lowest level that may read a relation
	var place func(id delta.RelationID) int
	place = func(id delta.RelationID) int {
		if v := left[id]; v != nil {
			delete(left, id)
			level := 0
			for _, in := range v.inputs {
				level = max(level, place(in))
			}
			if level == len(f.levels) {
				f.levels = append(f.levels, nil)
			}
			f.levels[level], above[id] = append(f.levels[level], v), level+1
		}
		return above[id]
	}
	for _, v := range f.views {
		place(v.rel.ID)
	}
	f.views = slices.Concat(f.levels...)
	f.arrangeTiers()
	for _, v := range f.views {
		v.history = f.preserves(v)
		v.account.Spared = f.spared(v)
	}
}

// close ends the backfills, and frees what an interrupted tick has left.
func (f *follower) close() {
	f.endChecks(0)
	for len(f.backfills) > 0 {
		_ = f.abandon(f.backfills[0]) // the next start removes what stays
	}
	for _, v := range f.views {
		v.releaseMemory() // the last checkpoint needs the store
	}
}

// present reports whether every store is at the end of a tick, so that its relations can be read as of then.
func (f *follower) present(t *tick.Tick) bool { return t.Tables != nil && !t.To.Less(f.together) }

// errNotComputed is why a view cannot be read on a follower that has started without its state.
var errNotComputed = errs.New(errs.Unavailable, "this node has just started, and computes the view with the next append")

// uncomputed returns the views without state whose stored rows may be out of date, in a version that a start publishes without a new append.
func (f *follower) uncomputed() (stale []*view, err error) {
	if !f.o.MayFollow() || f.replayEnd.Less(f.pos) {
		return nil, nil
	}
	m, found, err := f.o.Views.Marked(f.pos)
	return slices.DeleteFunc(slices.Clone(f.views), func(v *view) bool { return v.synced || f.o.Replicated && found && m.Covers(v.rel.ID) }), err
}

// publish makes the follower's Position readable; the version owns tables.
func (f *follower) publish(tables *heap.Snapshot) error {
	v := &version.Version{At: f.pos, Time: f.time.moment.Now, Catalog: f.catalog, Tables: tables, Changed: maps.Clone(f.changed), Replicated: f.o.Replicated}
	uncomputed, err := f.uncomputed()
	if err == nil && f.mirrors.byID == nil && !f.o.WithoutViews {
		err = f.mirrors.resume(f.catalog)
	}
	if err != nil {
		return errors.Join(err, tables.Close())
	}
	for _, view := range f.views { // a view comes after those that it reads
		err := view.broken
		if err == nil && slices.Contains(uncomputed, view) {
			err = errNotComputed
		}
		for _, id := range view.inputs {
			if cause := v.Broken[id]; err == nil && cause != nil {
				err = errs.New(errs.Unavailable, "it reads a view that has stopped: %w", cause)
			}
		}
		if err != nil {
			if v.Broken == nil {
				v.Broken, v.Readable = map[delta.RelationID]error{}, map[delta.RelationID]bool{}
			}
			v.Broken[view.rel.ID], v.Readable[view.rel.ID] = err, f.readable(view, v)
		}
	}
	var err1, err2 error
	v.Views, err1 = f.o.Views.Snapshot()
	v.Columnar, err2 = f.o.Columnar.Snapshot()
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	f.mirrors.publish(v)
	if f.o.Replicated && !f.time.moment.Shared {
		return f.o.Versions.PublishLocal(v)
	}
	return f.o.Versions.Publish(v)
}
