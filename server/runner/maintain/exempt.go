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
// cluster end a tick. The leader therefore exempts the view, and the views that read it, from most cuts. No member gives a subscriber a
// resume token for the view at such a cut, so each member can decide by itself whether the view passes the cut, which means that its step
// does not end there. Each node also exempts such a view from the boundaries that only other views need (groups.go).

// slowView is a view that is behind, whose steps are slow, and that can be exempted.
type slowView struct {
	id   delta.RelationID
	step time.Duration
	// withReaders has the view and its direct and indirect readers.
	withReaders map[delta.RelationID]bool
}

// Exempt returns the views that a cut should exempt if another component appends it.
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

// findSlowViews finds the views that cannot keep up with one cut per interval. slow lists the views that can be exempted, the quickest
// first. The other views delay all cuts, and blocking is the longest step among them. For blocking, each view counts with the shorter of
// its last two steps, so that a single slow step delays nothing.
func (s *scheduler) findSlowViews(interval time.Duration) (slow []slowView, blocking time.Duration) {
	// Members of earlier releases ignore exemptions.
	mayExempt := log.LevelOf(s.o.Log) > log.LevelChecked
	s.mu.Lock()
	defer s.mu.Unlock()
	for k := range s.eachAwake {
		step := k.lastStepTimes[1] // the latest
		if slices.Contains(s.mu.running, &k.step) {
			step = max(step, time.Since(k.step.began))
		}
		// An append-only view costs the same for each event however its steps end, so it would gain nothing from fewer cuts.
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

// exemptFromNext chooses the views that the cut at the time now exempts, and records that cut. Each slow view gets cuts at its own pace. A cut
// that it gets counts for all quicker views too, or a reader of two slow views might never find a cut that both have.
func (c *sharedCutState) exemptFromNext(slow []slowView, now time.Time) []delta.RelationID {
	lastCutOf := func(v slowView) time.Time { return cmp.Or(c.exemptSince[v.id], c.submittedAt) }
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

// addWithReaders adds a view and its direct and indirect readers to a set. It reports false if one of them cannot be exempted, because its
// rows may depend on where its steps end. The caller holds the mutex, as for the methods below.
func (s *scheduler) addWithReaders(set map[delta.RelationID]bool, k *task) bool {
	if set[k.id] {
		return true
	}
	set[k.id] = true
	rel, ok := s.mu.newest.Catalog.ByID(k.id)
	if !ok {
		return false
	}
	dependsOnOrder := rel.Final || rel.Temporal || rel.AppendOnly
	dependsOnPast := rel.KeepsRows || rel.Expires()
	usesPartialResults := rel.Staged() || rel.PartOf != 0
	if dependsOnOrder || dependsOnPast || usesPartialResults || k.scheduled.Holds() {
		return false
	}
	if rel.Spread != nil && s.o.Versions.Keep > 0 { // Package exchange may read this view's state at any cut.
		return false
	}
	for reader := range s.mu.plan.Readers(k.id) {
		if !s.addWithReaders(set, reader.Value) {
			return false
		}
	}
	return true
}

// findExemptTasks returns the tasks that need not end a step at the newest tick, a shared cut from which the leader has exempted the given
// views. It checks the list again, because definitions may have changed since the leader decided, and returns nil if the list is no longer
// valid as a whole.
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
