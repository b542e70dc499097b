package maintain

import (
	"maps"
	"slices"
	"time"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/log"
	"github.com/miracledb/miracledb/processors/schedule"
)

// A view whose every step is slow would never catch up if it ended one at each cut. The leader therefore exempts it, with its readers, from
// most cuts. No member gives out a token of a view at such a cut, so each member decides by itself whether the view passes it.

// slowViews describes the views that are at work and slow.
type slowViews struct {
	// exempt are those that can be exempted, with their readers, and step is the duration of their slowest step.
	exempt []delta.RelationID
	step   time.Duration
	// blocking is that duration for the others, for which all cuts wait. One slow step does not count there.
	blocking time.Duration
}

// Exempt returns the views that a cut should exempt if another component appends it.
func (r *Views) Exempt() []delta.RelationID { return r.o.scheduler.findSlowViews().exempt }

func (s *scheduler) findSlowViews() (slow slowViews) {
	// Members of earlier releases ignore exemptions.
	mayExempt := log.LevelOf(s.o.Log) > log.LevelChecked
	s.mu.Lock()
	defer s.mu.Unlock()
	exempt := map[delta.RelationID]bool{}
	for k := range s.eachAwake {
		step := k.took[1]
		if slices.Contains(s.mu.running, &k.step) {
			step = max(step, time.Since(k.step.began))
		}
		// The cost of a view that only adds rows is that of its events, so it would gain nothing from fewer cuts.
		if rel, ok := s.mu.newest.Catalog.ByID(k.id); !ok || rel.AppendOnly || cutPause*step < cutEvery {
			continue
		}
		found := map[delta.RelationID]bool{}
		if mayExempt && s.addWithReaders(found, k) {
			maps.Copy(exempt, found)
			slow.step = max(slow.step, step)
		} else {
			slow.blocking = max(slow.blocking, min(k.took[0], k.took[1]))
		}
	}
	slow.exempt = slices.Sorted(maps.Keys(exempt))
	return slow
}

// addWithReaders adds a view and its readers to a set. It reports false if the rows of one may depend on where its steps end. The caller
// holds the mutex, as for the methods below.
func (s *scheduler) addWithReaders(set map[delta.RelationID]bool, k *task) bool {
	if set[k.id] {
		return true
	}
	set[k.id] = true
	rel, ok := s.mu.newest.Catalog.ByID(k.id)
	if !ok || rel.Final || rel.Temporal || rel.AppendOnly || rel.KeepsRows || rel.Expires() || rel.Staged() || rel.PartOf != 0 || k.place.Holds() {
		return false
	}
	if rel.Spread != nil && s.o.Versions.Keep > 0 { // The exchange reads its state at any cut.
		return false
	}
	for reader := range s.mu.plan.Readers(k.id) {
		if !s.addWithReaders(set, reader.Value) {
			return false
		}
	}
	return true
}

// findPassing returns the views that pass the newest frame, which is a cut. Definitions may have changed since the leader decided.
func (s *scheduler) findPassing(exempt []delta.RelationID) (passing []*task) {
	found := map[delta.RelationID]bool{}
	for _, id := range exempt {
		k := s.mu.byID[id]
		if k == nil || !s.addWithReaders(found, k) {
			return nil
		}
		passing = append(passing, k)
	}
	if len(found) != len(exempt) {
		return nil
	}
	return passing
}

// passes is schedule.Options.Passes.
func (s *scheduler) passes(k *task, boundary schedule.Tick) bool {
	i, found := findFrame(s.mu.boundaries, boundary)
	return found && slices.Contains(s.mu.boundaries[i].passing, k)
}
