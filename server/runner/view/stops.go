package view

import (
	"context"
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/server/runner/watchdog"
	"github.com/miracledb/miracledb/views/catalog"
)

// When a stopped view is replaced, the events that it has missed get the new query. The cause of a stop, such as a lack of memory, need not
// recur in a replay, which would then give those events to the old query, and so compute other rows than those that were published. The
// record of the replacement therefore says where the view had stopped, and a replay stops it there too. Only a single node does this: a
// member of a cluster copies a stopped view from the others.

// recordedStop tells a replay where a view stopped in the original run. The view took no input beyond the Position after, for as long as
// the version of its definition was less than belowVersion.
type recordedStop struct {
	after        log.Position
	belowVersion uint64
}

// FindStop returns the Position after which a view that goes on from its stored rows has stopped, for catalog.Record.StoppedAfter. It is
// zero for any other view. Any goroutine may call it.
func (o *Env) FindStop(id delta.RelationID) (log.Position, error) {
	// The stored progress alone does not prove a stop. It is still marked as interrupted while a view resumes, and that view may process
	// its missed events before the replacement commits.
	k := o.Neighbours.Find(id)
	if o.Replicated || k == nil || !k.Latest().isStopped() {
		return log.Position{}, nil
	}
	snap, err := o.Views.Snapshot()
	if err != nil {
		return log.Position{}, err
	}
	defer func() { _ = snap.Close() }()
	if after, found, err := viewstore.ReadGapStart(snap, id); found && k.Latest().readable || err != nil {
		return after, err
	}
	p, err := viewstore.ReadTimes(snap, id, currentProgress)
	if p == nil || !p.Interrupted {
		return log.Position{}, err
	}
	return p.At, nil
}

// ReadStops reads the recorded stops from the catalog's topic, before a replay. It returns their Positions, at which ticks must end.
func (o *Env) ReadStops() (ends []log.Position, _ error) {
	if o.Replicated {
		return nil, nil
	}
	ctx := context.Background()
	o.stops = map[delta.RelationID][]recordedStop{}
	reader := catalog.FollowTopic(ctx, o.Log, 0)
	for reader.Next(ctx) {
		for _, r := range reader.Records {
			if r.StoppedAfter.IsZero() {
				continue
			}
			id, stop := r.ID, recordedStop{r.StoppedAfter, r.Version}
			if r.Relation.Replaces != 0 {
				id, stop.belowVersion = r.Relation.Replaces, math.MaxUint64
			}
			o.stops[id] = append(o.stops[id], stop)
			ends = append(ends, stop.after)
		}
	}
	return ends, reader.Err()
}

// repeatStop stops the view before a replayed step that it did not take originally.
func (k *Task) repeatStop(t *Step) {
	v := k.v
	if v == nil || v.stopCause != nil {
		return
	}
	isPassed := func(s recordedStop) bool { return s.after.Less(t.To) && v.rel.Version < s.belowVersion }
	if slices.ContainsFunc(k.o.stops[v.rel.ID], isPassed) {
		k.stopView(watchdog.ErrSuperseded)
	}
}
