package view

import (
	"context"
	"math"
	"slices"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/version"
)

// This file makes a replay stop a view where it stopped in the original run. When a stopped view is replaced, the new query processes the
// events that the view has missed. But the cause of the stop, such as a lack of memory, need not recur in a replay. The old query would
// then process those events, and compute other rows than those that were published. The catalog record of the replacement therefore says
// where the view had stopped (FindStop), and a replay stops it there too (ReadStops, repeatStop). A member of a cluster does not do this,
// because it copies a stopped view from the other members.

// recordedStop tells a replay where a view stopped in the original run. The field after is the last Position whose input the view
// processed. The stop applies only while the catalog version of the view's definition is less than belowVersion.
type recordedStop struct {
	after        log.Position
	belowVersion uint64
}

// FindStop returns the last Position whose input a stopped view has processed, for catalog.Record.StoppedAfter. It returns zero on a
// replicated node, and unless the view has stopped and can resume from its stored rows. Any goroutine may call it.
func (o *Env) FindStop(id delta.RelationID) (log.Position, error) {
	// The task must confirm the stop, because the stored mark of an interruption does not prove it. That mark is still there while a view
	// resumes, and such a view may process its missed events before the replacement commits.
	k := o.Neighbours.Find(id)
	if o.Replicated || k == nil || !k.Latest().isStopped() {
		return log.Position{}, nil
	}
	snap, err := o.Views.Snapshot()
	if err != nil {
		return log.Position{}, err
	}
	defer func() { _ = snap.Close() }()
	// A view with aggregates stores the Position in its Pause (missed.go). A view that only adds rows stores it with its watermarks.
	if last := k.Latest(); last.readable && !last.Rel.AppendOnly && last.compiled != nil && last.compiled.MergesMissedEvents() {
		pause, err := viewstore.ReadPause(snap, id)
		if pause == nil {
			return log.Position{}, err
		}
		return pause.After, err
	}
	p, err := viewstore.ReadTimes(snap, id, currentProgress)
	if p == nil || !p.Interrupted {
		return log.Position{}, err
	}
	return p.At, nil
}

// ReadStops prepares a replay: it reads from the catalog's topic where views had stopped before they were replaced. It returns those
// Positions, at which the replay must end its ticks.
func (o *Env) ReadStops() (ends []log.Position, _ error) {
	if o.Replicated {
		return nil, nil
	}
	ctx := context.Background()
	o.stops, o.replayEnd = map[delta.RelationID][]recordedStop{}, o.Log.End()
	reader := catalog.FollowTopic(ctx, o.Log, 0)
	for reader.Next(ctx) {
		for _, r := range reader.Records {
			if r.StoppedAfter.IsZero() {
				continue
			}
			id, stop := r.ID, recordedStop{r.StoppedAfter, r.Version}
			// If the replacement has a new id, the stop belongs to the old id, and applies to every version of that definition.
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
		k.stopView(version.ErrSuperseded)
	}
}

// hasStoppedOnlyInReplay reports whether the replayed step t replaces a view that has missed events which it took in the original run, as
// it may with less memory. The new query would get them instead.
func (k *Task) hasStoppedOnlyInReplay(t *Step, old *view) bool {
	rel := k.v.rel
	isReplayed := !k.o.replayEnd.Less(t.To) && !k.o.repaired && !k.o.WithoutViews // A repair has not run the view either.
	hasMissed := old.stopCause != nil && k.pause != nil && k.pause.After.Less(t.From)
	if !isReplayed || !hasMissed || !rel.Final && !rel.KeepsRows || rel.Semantics < catalog.WatermarkSemantics || old.hasSameRowsAs(rel) {
		return false
	}
	return !slices.ContainsFunc(k.o.stops[old.rel.ID], func(s recordedStop) bool { return !k.pause.After.Less(s.after) && old.rel.Version < s.belowVersion })
}
