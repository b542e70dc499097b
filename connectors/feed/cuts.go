package feed

import (
	"context"
	"slices"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// Each member of a cluster divides the log into ticks in its own way, so members agree on a view's rows only at shared cuts: Positions at
// which all of them compute all views. For a subscriber to resume on any member, a view's changes therefore go from one cut to another, and
// its tokens and places are cuts. Tables and streams are known at every Position.

// acquire returns a version at or after a Position, up to which the changes of a relation may be sent.
func (o *Options) acquire(ctx context.Context, rel *catalog.Relation, at log.Position) (*views.Held[*version.Version], error) {
	shared := rel.Kind == catalog.MaterializedView || o.Catalog.Current().Sharded(rel)
	return o.Versions.AcquireFor(ctx, views.Need{At: at, Views: version.IDs(rel), Shared: shared})
}

// findUnknown reports whether a Position is the end of a tick (marked), and whether the view's rows there are unknown, because the view was
// stopped or has passed the Position within a step.
func (o *Options) findUnknown(view *catalog.Relation, at log.Position) (marked, unknown bool, err error) {
	m, marked, err := o.Views.Marked(at)
	if err != nil {
		return false, false, err
	}
	interval, err := o.Views.FindUnknown(view.ID, at, m)
	return marked, interval != nil, err
}

// atCuts reports whether the relation's past is read only at the Positions where all members of the cluster compute all views (shared
// cuts).
func (r *reader) atCuts(v *version.Version) bool {
	return v.Replicated && r.rel.Kind == catalog.MaterializedView
}

// notKnown is the error for a Position at which the view was stopped or not computed on this node.
func (r *reader) notKnown(at log.Position) error {
	return errs.New(errs.NotFound, "%w: this node does not know what materialized view %q held at %v", log.ErrHistoryRemoved, r.rel.Name, at)
}

// Continues fails with NotFound if this node cannot read a relation's changes from a place that another member of the cluster has reached.
func (f *Feed) Continues(rel *catalog.Relation, from Place) error {
	if rel.Kind != catalog.MaterializedView || from.Snapshot && from.Skip == 0 {
		return nil
	}
	needed := []log.Position{from.After}
	if from.Skip > 0 || from.Sent > 0 {
		needed = append(needed, from.Within)
	}
	for _, at := range needed {
		if _, unknown, err := f.o.findUnknown(rel, at); err != nil {
			return err
		} else if unknown {
			return (&reader{o: &f.o, rel: rel}).notKnown(at)
		}
	}
	return nil
}

// BeginningOf returns the place from which a new reader gets all changes of a relation after a Position. If a view has passed that Position
// within a step, the reader gets the whole step.
func (f *Feed) BeginningOf(rel *catalog.Relation, after log.Position) (Place, error) {
	if rel.Kind != catalog.MaterializedView {
		return Place{After: after}, nil
	}
	m, _, err := f.o.Views.Marked(after)
	if err != nil {
		return Place{}, err
	}
	interval, err := f.o.Views.FindUnknown(rel.ID, after, m)
	if interval != nil && interval.Cause == heap.Passed {
		after = interval.After
	}
	return Place{After: after}, err
}

// nextCut returns the first Position from at on at which all members compute all views (a shared cut), and at which this view has its
// complete result. v.At is such a Position.
func (r *reader) nextCut(v *version.Version, at log.Position, outages []outage) (log.Position, error) {
	if created := r.o.Catalog.Created(r.rel); at.Less(created) { // a backfill's rows are older than their view
		at = created
	}
	for {
		cut, m, err := r.snapshot(v).NextMark(at)
		if err != nil || cut.IsZero() {
			return v.At, err
		}
		unknown, err := r.snapshot(v).FindUnknown(r.rel.ID, cut, m)
		if err != nil {
			return v.At, err
		}
		if unknown == nil && !slices.Contains(m.Exempt, r.rel.ID) && !slices.ContainsFunc(outages, func(o outage) bool { return o.covers(cut) }) {
			return cut, nil
		}
		at = log.Position{Epoch: cut.Epoch, Sequence: cut.Sequence + 1}
	}
}

// KnowsAt fails with NotFound unless this node knows which rows a view had at a Position.
func (f *Feed) KnowsAt(view *catalog.Relation, at log.Position) error {
	isMarked, isUnknown, err := f.o.findUnknown(view, at)
	if err == nil && (isUnknown || !isMarked || at.Less(f.o.Catalog.Created(view))) {
		return (&reader{o: &f.o, rel: view}).notKnown(at)
	}
	return err
}

// CommonCuts returns a function that finds the first Position from a given one on at which all of some views have their complete results,
// on every member. The given Positions lie between after and the version, which must be such a Position.
func (f *Feed) CommonCuts(v *version.Version, views []*catalog.Relation, after log.Position) (func(log.Position) (log.Position, error), error) {
	readers, outages := make([]reader, len(views)), make([][]outage, len(views))
	for i, view := range views {
		readers[i] = reader{o: &f.o, rel: view}
		var err error
		if outages[i], err = readers[i].outages(v, after); err != nil {
			return nil, err
		}
	}
	return func(at log.Position) (log.Position, error) {
		for i, agreed := 0, 0; agreed < len(views) && at.Less(v.At); i = (i + 1) % len(views) {
			cut, err := readers[i].nextCut(v, at, outages[i])
			if err != nil {
				return at, err
			}
			if cut != at {
				at, agreed = cut, 0
			}
			agreed++
		}
		return earlier(at, v.At), nil
	}, nil
}
