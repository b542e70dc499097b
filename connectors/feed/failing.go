package feed

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// While a view has faults, its stored rows lack the failing ones, and are not the result of its query. No subscriber is sent those states.
// All changes during such an outage are sent as one transaction, at the Position that ends it. The changes that a reader still lacks at an
// erasure are merged in the same way, because the states before the erasure have the erased rows.

// outage is an interval in which a view could not be read. from is the last Position at which it could, or the reader's start, and to is the
// first at which it can again.
type outage struct{ from, to log.Position }

func (o outage) covers(at log.Position) bool { return o.from.Less(at) && at.Less(o.to) }

// findErasure returns the last Position between after and the version at which an erasure has computed the view again. It ignores erasures at
// which the view was stopped, and returns after if there is no other.
func (r *reader) findErasure(v *version.Version, after log.Position) (log.Position, error) {
	if r.rel.Kind != catalog.MaterializedView || r.rel.AppendOnly {
		return after, nil
	}
	_, later := r.o.Catalog.SplitErasures(after)
	for _, e := range slices.Backward(later) {
		if v.At.Less(e.At) || !slices.Contains(e.Views, r.rel.ID) {
			continue
		}
		if _, unknown, err := r.o.findUnknown(r.rel, e.At); err != nil || !unknown {
			return e.At, err
		}
	}
	return after, nil
}

// outages returns the periods in which the view had faults that end after a Position. The view must be readable in the version v.
func (r *reader) outages(v *version.Version, after log.Position) (list []outage, err error) {
	if r.rel.Kind != catalog.MaterializedView {
		return nil, nil
	}
	key, from := version.FailingKey(r.rel.ID), after
	err = r.o.Views.History(r.snapshot(v), version.Failures, after, func(at log.Position, d heap.Difference) error {
		switch {
		case !bytes.Equal(d.Key, key):
		case d.Old == nil:
			from = log.Position{Epoch: at.Epoch, Sequence: at.Sequence - 1}
		case d.New == nil:
			list = append(list, outage{from, at})
		}
		return nil
	})
	return list, err
}

// snapshotAt returns the Position at which to read a snapshot that was requested for at. That is at itself, or a later Position whose state
// may be sent, such as the end of a period in which the view had faults.
func (r *reader) snapshotAt(v *version.Version, at log.Position) (log.Position, error) {
	at, err := r.findErasure(v, later(at, v.Restarted(r.rel)))
	if err != nil {
		return at, err
	}
	list, err := r.outages(v, at)
	if err == nil && len(list) > 0 {
		var failed bool
		if failed, err = r.failedAt(v, at); failed {
			at = list[0].to
		}
	}
	isUnknown := false
	if err == nil && r.rel.Kind == catalog.MaterializedView { // A view that is behind takes several ticks in one step.
		_, isUnknown, err = r.o.findUnknown(r.rel, at)
	}
	if err != nil || !r.atCuts(v) && !isUnknown {
		return at, err
	}
	return r.nextCut(v, at, list)
}

func (r *reader) failedAt(v *version.Version, at log.Position) (bool, error) {
	then, err := r.snapshot(v).AsOf(at)
	if err != nil {
		return false, err
	}
	defer func() { _ = then.Close() }()
	failing, err := version.FailingOf(then, r.rel.ID)
	return failing.Origin != 0, err
}

// storedHistory is like heap.Store.History, but merges the changes of several Positions until it reaches a state that may be sent to a
// subscriber. If from is inside such a merged range, from.Within says where the range ends. That cannot be computed again, because the
// range may have begun before an erasure, or on a cluster member that has skipped other Positions.
func (r *reader) storedHistory(v *version.Version, from Place, fn func(log.Position, heap.Difference) error) error {
	outages, err := r.outages(v, from.After)
	if err != nil {
		return err
	}
	erased, err := r.findErasure(v, from.After)
	if err != nil {
		return err
	}
	return r.store().HistoryInSpans(r.snapshot(v), r.rel.ID, from.After, func(at log.Position) (log.Position, error) {
		if from.Skip > 0 && !from.Within.Less(at) {
			return from.Within, nil
		}
		at = later(at, erased)
		if r.atCuts(v) {
			return r.nextCut(v, at, outages)
		}
		if i := slices.IndexFunc(outages, func(o outage) bool { return o.covers(at) }); i >= 0 {
			return outages[i].to, nil
		}
		return at, nil
	}, fn)
}

// readableFrom returns the Position of a version at or after another, and fails unless the relation can be read there.
func (r *reader) readableFrom(ctx context.Context, at log.Position) (log.Position, error) {
	held, err := r.o.acquire(ctx, r.rel, at)
	if err != nil {
		return at, err
	}
	at, err = held.Value.At, r.running(held.Value)
	return at, errors.Join(err, held.Release())
}
