package maintain

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/processors/schedule"
	"github.com/miracledb/miracledb/views/catalog"
)

// A view whose every step is slow would never catch up if it had to end a step at each shared cut, a Position at which all members of a
// cluster end a tick. The leader therefore exempts the view, and the views that read it (its readers), from most cuts. No member gives a
// subscriber a resume token for the view at such a cut, so each member can decide by itself whether the view ends a step there.
//
// On the leader, findSlowViews and exemptFromNext choose the views. On every member, findExemptTasks applies that choice. Each node also
// exempts slow views from the step ends that only other views need (groups.go).

// slowView is a view that is behind and whose steps are too slow to end one at every shared cut of the cluster. The leader may exempt it
// from some cuts. step is the duration of its latest step.
type slowView struct {
	id   delta.RelationID
	step time.Duration
	// withReaders has the view itself and all views that read it, directly or indirectly.
	withReaders map[delta.RelationID]bool
}

type taskSet map[*task]bool

// ids returns the ids of the tasks' views.
func (set taskSet) ids() map[delta.RelationID]bool {
	ids := map[delta.RelationID]bool{}
	for k := range set {
		ids[k.id] = true
	}
	return ids
}

// Exempt returns the views that are too slow to end a step at every shared cut, together with the views that read them. It is for other
// components that append a cut, which list these views as exempt.
func (r *Views) Exempt() []delta.RelationID {
	slow, _ := r.o.scheduler.findSlowViews(cutEvery)
	return listWithReaders(slow)
}

func listWithReaders(slow []slowView) []delta.RelationID {
	all := map[delta.RelationID]bool{}
	for _, v := range slow {
		maps.Copy(all, v.withReaders)
	}
	return slices.Sorted(maps.Keys(all))
}

// findSlowViews finds the views that cannot keep up if they must end a step once per interval. The result slow lists those that can be
// exempted from doing so, the quickest first. The remaining ones delay the shared cuts for all views, and the result blocking is the
// longest step duration among them. For that duration, each view counts with the shorter of its last two steps, so that a single slow
// step delays nothing.
func (s *scheduler) findSlowViews(interval time.Duration) (slow []slowView, blocking time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := range s.eachAwake {
		step := k.lastStepTimes[1] // This is the duration of the latest step.
		if slices.Contains(s.mu.running, &k.step) {
			step = max(step, time.Since(k.step.began))
		}
		// An append-only view costs the same for each event wherever its steps end, so it would gain nothing from fewer and larger steps.
		if rel, ok := s.mu.newest.Catalog.ByID(k.id); !ok || rel.AppendOnly || cutSpacingFactor*step < interval {
			continue
		}
		found := taskSet{}
		isExemptible := s.addWithReaders(found, k)
		// A backfill exists only on this member, so it cannot be in the list that all members share.
		isReadByBackfill := slices.ContainsFunc(s.mu.backfills, func(backfill *task) bool { return found[backfill] })
		if isExemptible && !isReadByBackfill {
			slow = append(slow, slowView{k.id, step, found.ids()})
		} else {
			blocking = max(blocking, min(k.lastStepTimes[0], k.lastStepTimes[1]))
		}
	}
	slices.SortStableFunc(slow, func(a, b slowView) int { return cmp.Compare(a.step, b.step) })
	return slow, blocking
}

// exemptFromNext chooses the views that need not end a step at the shared cut which is submitted at the time now, and records that cut.
// slow must be sorted with the quickest view first. Each slow view takes part in cuts at its own pace, but only in a cut in which all
// quicker views take part too. Otherwise a view that reads two slow views might never find a cut at which both end a step.
func (c *sharedCutState) exemptFromNext(slow []slowView, now time.Time) []delta.RelationID {
	lastCutOf := func(v slowView) time.Time { return cmp.Or(c.exemptSince[v.id], c.submittedAt) }
	// The views whose next cut is due are removed from the front of the list. Those that remain are exempt.
	for len(slow) > 0 && now.Sub(lastCutOf(slow[0])) >= cutSpacingFactor*slow[0].step {
		slow = slow[1:]
	}
	since := map[delta.RelationID]time.Time{}
	for _, v := range slow {
		since[v.id] = lastCutOf(v)
	}
	c.exemptSince, c.submittedAt = since, now
	if len(slow) == 0 {
		c.lastFullCutAt = now
	}
	return listWithReaders(slow)
}

// dependsOnStepEnds reports whether the rows of the view rel, which has the given inputs, may depend on where its steps end. Such a view is
// never exempt from ending a step, and neither are the views that it reads.
func dependsOnStepEnds(rel *catalog.Relation, inputs []schedule.Input[*task]) bool {
	// Final is set for a view with emit = 'on_window_close', and Temporal for a view with a temporal join.
	dependsOnOrder := rel.Final || rel.Temporal || rel.AppendOnly
	// The view keeps the rows of an earlier query, or has a retention.
	dependsOnPast := rel.KeepsRows || rel.Expires()
	// The view merges the partial results of shards, or computes such a result.
	usesPartialResults := rel.Staged() || rel.PartOf != 0
	// Package exchange, which merges the shards' results, may read a sharded view at any shared cut.
	isReadAtCuts := rel.Spread != nil
	inspectsState := slices.ContainsFunc(inputs, func(in schedule.Input[*task]) bool { return in.Held })
	return dependsOnOrder || dependsOnPast || usesPartialResults || isReadAtCuts || inspectsState
}

// addWithReaders adds the task k, and all tasks that read its view directly or indirectly, to set. It returns false if the rows of one of
// them may depend on where its steps end. The caller holds the mutex, as for the methods below.
func (s *scheduler) addWithReaders(set taskSet, k *task) bool {
	if set[k] {
		return true
	}
	set[k] = true
	if k.dependsOnStepEnds {
		return false
	}
	for reader := range s.mu.plan.Readers(k.output()) {
		if !s.addWithReaders(set, reader.Value) {
			return false
		}
	}
	return true
}

// findOrderFree returns the tasks that may end their steps anywhere, because neither their rows nor those of their readers depend on it.
// The result is cached until a task's inputs change, and must not be modified.
func (s *scheduler) findOrderFree() taskSet {
	if s.mu.orderFree != nil {
		return s.mu.orderFree
	}
	s.mu.orderFree = taskSet{}
	var ordered []*task
	for _, k := range *s.tasks.Load() {
		s.mu.orderFree[k] = true
		if k.dependsOnStepEnds {
			ordered = append(ordered, k)
		}
	}
	for _, k := range s.withProducers(ordered) {
		delete(s.mu.orderFree, k)
	}
	return s.mu.orderFree
}

// findExemptTasks returns the tasks of the views in exempt, which the leader has exempted from ending a step at the newest tick.
// Definitions may have changed since the leader decided, so it checks the list again. It returns nil if any listed view can no longer be
// exempted, or is read by a view that is not listed.
func (s *scheduler) findExemptTasks(exempt []delta.RelationID) (exemptTasks []*task) {
	found := taskSet{}
	for _, id := range exempt {
		k := s.mu.byID[id]
		if k == nil || !s.addWithReaders(found, k) {
			return nil
		}
		exemptTasks = append(exemptTasks, k)
	}
	if len(found) != len(exempt) {
		return nil
	}
	return exemptTasks
}

// isExemptAt reports whether a task is exempt from ending a step at a tick at which other tasks must end theirs. It implements
// schedule.Options.Passes.
func (s *scheduler) isExemptAt(k *task, boundary schedule.Tick) bool {
	i, found := findFrame(s.mu.boundaries, boundary)
	return found && (s.mu.boundaries[i].orderFree[k] || slices.Contains(s.mu.boundaries[i].exemptTasks, k))
}
