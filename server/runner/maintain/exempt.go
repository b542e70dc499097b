package maintain

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/schedule"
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
	// No view is exempted while the cluster may have members of earlier releases, which ignore exemptions.
	mayExempt := log.LevelOf(s.o.Log) > log.LevelChecked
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
		found := map[delta.RelationID]bool{}
		if mayExempt && s.addWithReaders(found, k) {
			slow = append(slow, slowView{k.id, step, found})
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

// addWithReaders adds the view of the task k, and all views that read it directly or indirectly, to set. It returns false if one of them
// cannot be exempted from ending its steps where other views do, because its rows may depend on where its steps end. The caller holds the
// mutex, as for the methods below.
func (s *scheduler) addWithReaders(set map[delta.RelationID]bool, k *task) bool {
	if set[k.id] {
		return true
	}
	set[k.id] = true
	rel, ok := s.mu.newest.Catalog.ByID(k.id)
	if !ok {
		return false
	}
	// Three kinds of view cannot be exempted:
	//
	//   - A view that depends on the order of its input: it has emit = 'on_window_close' (Final) or a temporal join, or it is append-only.
	//   - A view that depends on its past: it keeps the rows of an earlier query (KeepsRows), or it has a retention.
	//   - A view that merges (Staged) or computes (PartOf) the partial results of shards.
	//
	// Nor can a view that inspects the operator state of an input view (Holds).
	dependsOnOrder := rel.Final || rel.Temporal || rel.AppendOnly
	dependsOnPast := rel.KeepsRows || rel.Expires()
	usesPartialResults := rel.Staged() || rel.PartOf != 0
	if dependsOnOrder || dependsOnPast || usesPartialResults || k.scheduled.Holds() {
		return false
	}
	// Spread is set for a sharded view. Package exchange, which merges the shards' results, may read such a view at any shared cut, so the view
	// must not skip one.
	if rel.Spread != nil && s.o.Versions.Keep > 0 {
		return false
	}
	for reader := range s.mu.plan.Readers(k.id) {
		if !s.addWithReaders(set, reader.Value) {
			return false
		}
	}
	return true
}

// findExemptTasks returns the tasks of the views in exempt, which the leader has exempted from ending a step at the newest tick.
// Definitions may have changed since the leader decided, so it checks the list again. It returns nil if any listed view can no longer be
// exempted, or is read by a view that is not listed.
func (s *scheduler) findExemptTasks(exempt []delta.RelationID) (exemptTasks []*task) {
	found := map[delta.RelationID]bool{}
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
	return found && slices.Contains(s.mu.boundaries[i].exemptTasks, k)
}
