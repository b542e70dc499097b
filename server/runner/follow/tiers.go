package follow

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/server/runner/tick"
	"github.com/miracledb/miracledb/views/catalog"
)

// errStateLost stops a view that cannot be computed again. Its rows stay readable, since they may exist nowhere else.
var errStateLost = errs.New(errs.Unavailable, "its checkpoint is lost and rows that it stands on have expired, so it keeps its rows and follows no more: restore a backup")

// arrangeTiers finds the streams that expire, and tells each tier the one that it stands on.
func (f *follower) arrangeTiers() {
	f.time.expiring = slices.DeleteFunc(slices.Clone(f.catalog.Relations()), func(r *catalog.Relation) bool {
		return r.Kind != catalog.Stream || r.Retention == 0
	})
	for _, v := range f.views {
		if finer := f.finer(v); finer != nil {
			v.program.StandOn(finer.program)
		}
	}
}

// finer is the view that a tier puts into buckets; nil when there is none at work.
func (f *follower) finer(v *view) *view {
	if v.broken != nil {
		return nil
	}
	if id, ok := v.program.Tier(); ok {
		if finer := f.find(id); finer != nil && finer.broken == nil {
			return finer
		}
	}
	return nil
}

// prepare readies a view for being computed from its inputs.
func (f *follower) prepare(ctx context.Context, v *view) error {
	if finer := f.finer(v); finer != nil {
		return v.program.TakeHidden(ctx, finer.program)
	}
	return nil
}

// rebase empties the tiers over one with a retention that was just computed from all its rows. They are computed from it in the same
// tick, because the difference of its stored rows does not tell what has happened to its expired buckets.
func (f *follower) rebase(finer *view) {
	if _, ok := finer.program.Tier(); !ok {
		return
	}
	defer f.arrangeTiers()
	if !finer.rel.Expires() || !finer.rebased && f.catalog.Outlived(finer.rel) != nil {
		return
	}
	otherExpires := func(id delta.RelationID) bool {
		in, ok := f.catalog.ByID(id)
		return ok && id != finer.rel.ID && in.Expires()
	}
	for _, v := range f.views {
		if f.finer(v) == finer && !slices.ContainsFunc(v.inputs, otherExpires) {
			f.open(v, v.rel).rebased = true
		}
	}
}

// lost reports whether computing a view would replace rows that its inputs can give no more.
func (f *follower) lost(v *view) bool {
	return !v.fresh && !v.rebased && f.preserves(v) && f.o.Views.Stats(v.rel.ID).Rows > 0
}

// irreplaceable reports whether a tick has defined something after which a start must not compute views from their inputs. A
// checkpoint follows such a tick before it is published.
func (f *follower) irreplaceable(t *tick.Tick) bool {
	return slices.ContainsFunc(t.Changed, func(d tick.Definition) bool {
		if d.After == nil {
			return false
		}
		v := f.find(d.After.ID)
		return d.Before != nil && d.Before.Timing != d.After.Timing ||
			v != nil && v.broken == nil && (v.program.Windowed() || f.catalog.Outlived(v.rel) != nil)
	})
}
