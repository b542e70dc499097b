package view

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/apache/arrow/go/v17/arrow"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/server/runner/viewstore"
	"github.com/miracledb/miracledb/views/catalog"
	"github.com/miracledb/miracledb/views/columnar"
	"github.com/miracledb/miracledb/views/heap"
)

// This file lets a view catch up on the events that arrived while it had no state, as when it was stopped. The view stores a Pause, which has
// the Position up to which its rows include their input, and keeps its inputs' rows from expiring (Hold). If its stored aggregates cannot be
// computed again, its next circuit adds the later events to them. Whatever it cannot add is a loss (loss.go).

// minHold is the least time for which a view without state keeps the rows of an input from expiring. A longer retention extends it.
const minHold = 7 * 24 * time.Hour

// Hold says that a view without state needs the rows that its inputs have got after a Position. The zero value needs none.
type Hold struct {
	After log.Position
	Until time.Time
}

// findHold returns the view's Hold.
func (k *Task) findHold() (h Hold) {
	v := k.v
	if k.pause == nil || v.stopCause == nil && v.phase != waiting || v.stopCause == ErrStateLost {
		return h
	}
	var longest time.Duration
	for _, in := range AppendDefinitionsRead(nil, v.rel, k.catalog) {
		if in.OnlyAdds() {
			longest = max(longest, in.Retention)
		}
	}
	if longest == 0 {
		return h
	}
	// Other views build their state from the events that they have already taken, so they need those too.
	if p := v.program; p != nil && !k.pause.IsNew && (p.Stateless || p.GroupsSingleEvents() && p.MergesExactly()) {
		h.After = k.pause.After
	}
	h.Until = time.UnixMicro(k.pause.Since).Add(max(longest, minHold))
	return h
}

// mergesMissedEvents reports whether the view can add the events that arrive while it is stopped to its stored aggregates when it
// resumes.
func (v *view) mergesMissedEvents() bool {
	return !v.rel.AppendOnly && v.program != nil && v.program.MergesMissedEvents()
}

// holdOutput makes the view buffer its output in v.pending until the step ends, if its stored aggregates may not be computable again. It is
// called when a large input is fed to the circuit in several calls. If a later call fails, the stored aggregates then include none of the
// step's events, instead of an unknown share.
func (v *view) holdOutput() {
	if v.pending == nil && v.mayKeepGroups() {
		v.pending = v.newDifference()
	}
}

func (v *view) mayKeepGroups() bool {
	return (v.keepsHistory || v.role == serving && v.dependsOnPast(v.task.catalog)) && v.mergesMissedEvents()
}

// needsPause reports whether it matters to the view what it misses. It does not if each step runs its whole query.
func (v *view) needsPause() bool { return v.program == nil || !v.isRecomputed() }

// checkHeld sets v.lossInFill if events have expired that came during the view's pause.
func (k *Task) checkHeld(from *viewstore.Reading) {
	if k.pause == nil || k.pause.IsNew {
		return
	}
	for _, in := range k.v.program.Events() {
		if of, ok := from.ColumnsOf(in.ID); ok && k.pause.After.Less(of.History.Expired) {
			k.v.lossInFill = lostExpired
		}
	}
}

// savePause stores the Pause of a view that is not running, in the first step that the view has not completed.
func (k *Task) savePause(t *Step, b *viewstore.Batch) error {
	v := k.v
	if !v.needsPause() {
		return nil
	}
	p := viewstore.Pause{After: t.From, IsNew: v.fillReason == created && !v.hasRun, Waits: t.beginsWait}
	if k.pause != nil {
		p = *k.pause
		p.Waits = v.stopCause == nil && (p.Waits || t.beginsWait && k.o.Replicated)
	} else if t.emittedRows > t.expiredRows && v.mayKeepGroups() {
		// Some groups already include the step's events, so none of them may be added later.
		p.After = t.To
		k.lose(lostPartOfStep)
	}
	if p.Since == 0 {
		p.Since = t.Frame.Moment.Now.UnixMicro()
	}
	if k.pause != nil && *k.pause == p && t.Definition == nil {
		return nil
	}
	k.pause = &p
	return viewstore.WritePause(b, v.rel.ID, k.pause)
}

// takeMissed gives the view's new circuit, which keeps stored groups, the numbers of the events that arrived while the view had no state. It
// sets v.lossInFill if the groups may lack other input.
func (k *Task) takeMissed(ctx context.Context, t *Step, from *viewstore.Reading) error {
	v, after := k.v, t.From
	// In a replay, the stored rows may already include this step, and then lack nothing. Windows are computed from their events.
	if !k.o.Views.PositionOf(v.rel.ID).Less(t.To) || v.rel.Final {
		return nil
	}
	if k.pause != nil {
		after = k.pause.After
	}
	// since is earlier than after if an input view had stopped, whose missed events the groups lack too.
	since := after
	if k.gapInterval != nil && k.gapInterval.After.Less(since) {
		since = k.gapInterval.After
	}
	// The inputs of a view that was running may have been computed again, and only a change of their own sources is news.
	if v.fillReason == replaced || v.fillReason == finerTierRefilled {
		if !slices.ContainsFunc(k.catalog.WithSources(v.rel), func(in *catalog.Relation) bool {
			return in.Kind != catalog.MaterializedView && k.mayHaveChanged(ctx, from, in, since)
		}) {
			return nil
		}
	}
	merges, missed := v.mergesMissedEvents(), map[delta.RelationID]int{}
	for _, in := range k.listInputs() {
		switch {
		case merges && v.takesEventsOf(in.ID):
			count, lost, err := from.CountAfter(ctx, in, after)
			if err != nil {
				return err
			}
			if in.AppendOnly {
				h, err := from.HeadOf(in.ID)
				if err != nil {
					return err
				}
				if after.Less(h.Birth) { // The rows of a new input view repeat those that the groups have.
					count, lost = 0, true
				}
			}
			missed[in.ID] = count
			if lost {
				v.lossInFill = lostExpired
			}
		case !v.program.LooksUp(in.ID) && k.mayHaveChanged(ctx, from, in, since):
			v.lossInFill = lostChanges
		}
	}
	if merges {
		k.checkLookupTime(ctx, t, from, after, missed)
		v.program.TakeMissed(missed, t.IsRead)
	}
	return nil
}

// checkLookupTime sets v.lossInFill if the events that the view has missed since a Position would find other rows by lookup() than at their
// arrival. The events of the step t itself do not, and those that have waited for a failing view are meant to.
func (k *Task) checkLookupTime(ctx context.Context, t *Step, from *viewstore.Reading, after log.Position, missed map[delta.RelationID]int) {
	events := 0
	for _, count := range missed {
		events += count
	}
	if events > 0 && after != t.From && !k.hasWaited() && k.mayLookUpOthers(ctx, from, after) {
		k.v.lossInFill = lostLookupTime
	}
}

// mayLookUpOthers reports whether a relation that the view looks up may have changed since a Position.
func (k *Task) mayLookUpOthers(ctx context.Context, from *viewstore.Reading, after log.Position) bool {
	return slices.ContainsFunc(k.listInputs(), func(in *catalog.Relation) bool {
		return !k.v.takesEventsOf(in.ID) && k.mayHaveChanged(ctx, from, in, after)
	})
}

// findsOtherRows returns the ivm.Resumption.FindsOtherRows of the view.
func (k *Task) findsOtherRows(ctx context.Context, from *viewstore.Reading) func(delta.RelationID, int) bool {
	return func(input delta.RelationID, first int) bool {
		// The newest rows of a view are not in the column store yet, and count as having come with the last row that is.
		var arrival log.Position
		if of, ok := from.ColumnsOf(input); ok {
			err := of.VisitLive(ctx, log.Position{}, from.At, func(o columnar.Origin, _ arrow.Record, _ int) error {
				if first >= 0 {
					arrival = o.At
				}
				first--
				return nil
			})
			if err != nil {
				return true
			}
		}
		return k.mayLookUpOthers(ctx, from, arrival)
	}
}

func (k *Task) listInputs() (list []*catalog.Relation) {
	for _, id := range k.v.inputs {
		if in, ok := k.catalog.ByID(id); ok {
			list = append(list, in)
		}
	}
	return list
}

var errChanged = errors.New("the relation has changed")

// mayHaveChanged reports whether a relation may have changes between a Position and that of from. It may if they cannot be read.
func (k *Task) mayHaveChanged(ctx context.Context, from *viewstore.Reading, rel *catalog.Relation, after log.Position) bool {
	store := k.o.Tables
	switch {
	case rel.Kind == catalog.View:
		return false
	case rel.OnlyAdds():
		count, lost, err := from.CountAfter(ctx, rel, after)
		return count > 0 || lost || err != nil
	case rel.Kind == catalog.MaterializedView:
		store = k.o.Views
	}
	to := slices.MinFunc([]log.Position{from.At, store.Position()}, log.Position.Compare)
	return after.Less(to) && store.Writes(rel.ID, after, to, func(heap.Difference) error { return errChanged }) != nil
}
