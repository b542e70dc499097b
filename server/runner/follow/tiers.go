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
var errStateLost = errs.New(errs.Unavailable, "its state is lost, rows that it was computed from have expired, and its rows are neither groups nor events that can be continued: "+
	"restore a backup, or copy its rows with CREATE TABLE AS and create it again")

// arrangeTiers finds the streams that expire, and tells each tier the ones that it stands on.
func (f *follower) arrangeTiers() {
	f.time.expiring = slices.DeleteFunc(slices.Clone(f.catalog.Relations()), func(r *catalog.Relation) bool {
		return r.Kind != catalog.Stream || r.Retention == 0
	})
	for _, v := range f.views {
		f.standOn(v)
	}
}

// standOn tells a view the running views whose expired rows it keeps.
func (f *follower) standOn(v *view) {
	for _, id := range v.inputs {
		if v.broken != nil || !v.program.Keeps(id) {
			continue
		}
		if finer := f.find(id); finer != nil && finer.broken == nil {
			v.program.StandOn(id, finer.program)
		} else {
			v.program.StandOn(id, nil)
		}
	}
}

// coarser are the running views that keep the expired rows of one.
func (f *follower) coarser(finer *view) []*view {
	return slices.DeleteFunc(slices.Clone(f.views), func(v *view) bool { return v.broken != nil || !v.program.Keeps(finer.rel.ID) })
}

// prepare readies a view for being computed from its inputs.
func (f *follower) prepare(ctx context.Context, v *view) error {
	f.standOn(v)
	return v.program.TakeHidden(ctx)
}

// rebase empties the tiers over one that was just computed, where the difference of its stored rows does not tell them enough: it does
// not show what has happened to expired buckets, and states that should only grow may have shrunk. They are computed in the same tick.
func (f *follower) rebase(finer *view) {
	defer f.arrangeTiers()
	changed := finer.origin == replaced || finer.origin == replacedStopped
	if !(finer.rel.Expires() && !finer.continued || changed && finer.rel.Growing()) {
		return
	}
	otherExpires := func(id delta.RelationID) bool {
		in, ok := f.catalog.ByID(id)
		return ok && id != finer.rel.ID && in.Expires()
	}
	for _, v := range f.coarser(finer) {
		if v.synced && (v.program.Continuable() || !finer.continued && !slices.ContainsFunc(v.inputs, otherExpires)) {
			if f.open(v, v.rel).origin = rebased; changed {
				v.origin = replaced
			}
			v.missed, v.agreed = finer.missed, finer.agreed
		}
	}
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
			v != nil && v.broken == nil && (v.program.Windowed() || v.rel.Temporal || f.catalog.Outlived(v.rel) != nil)
	})
}
