package feed

import (
	"bytes"
	"context"
	"errors"

	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/heap"
	"github.com/miracledb/miracledb/views/version"
)

// While a view has faults its stored rows lack the failing ones, and are not the result of its query. Nobody is sent those states: the
// changes of such a time count as one transaction, which is the one that ends it.

// outage is a time in which a view could not be read: it could at from, or the reader starts there, and it can again at to.
type outage struct{ from, to log.Position }

// outages returns those of the relation that end after a Position. The view can be read at the version.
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

// snapshotAt returns where the rows of a snapshot that was asked for at a Position are read: there, or at the end of the outage that it is in.
func (r *reader) snapshotAt(v *version.Version, at log.Position) (log.Position, error) {
	if restarted := restartedAt(v, r.rel); at.Less(restarted) {
		at = restarted
	}
	list, err := r.outages(v, at)
	if err == nil && len(list) > 0 {
		var failed bool
		if failed, err = r.failedAt(v, at); failed {
			at = list[0].to
		}
	}
	if err != nil || !r.atCuts(v) {
		return at, err
	}
	return r.nextCut(v, at, list)
}

func (r *reader) failedAt(v *version.Version, at log.Position) (bool, error) {
	then, err := r.snapshot(v).AsOf(at)
	if err != nil {
		return false, err
	}
	failing, err := version.FailingOf(then, r.rel.ID)
	return failing.Origin != 0, err
}

var errOutage = errors.New("the history has reached an outage")

// storedHistory is heap.Store.History with each outage as one change.
func (r *reader) storedHistory(v *version.Version, from log.Position, fn func(log.Position, heap.Difference) error) error {
	list, err := r.outages(v, from)
	if err != nil {
		return err
	}
	for _, o := range list {
		err := r.store().History(r.snapshot(v), r.rel.ID, from, func(at log.Position, d heap.Difference) error {
			if o.from.Less(at) {
				return errOutage
			}
			return fn(at, d)
		})
		if err == nil || errors.Is(err, errOutage) {
			err = r.store().Changes(r.rel.ID, o.from, o.to, func(d heap.Difference) error { return fn(o.to, d) })
		}
		if err != nil {
			return err
		}
		from = o.to
	}
	return r.store().History(r.snapshot(v), r.rel.ID, from, fn)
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
