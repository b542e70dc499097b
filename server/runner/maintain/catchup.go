package maintain

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/processors/schedule"
)

// A view that is behind takes each SQL commit in a step of its own, so that its subscribers and miracledb.as_of see every state. It begins
// to merge commits into one step when it would not catch up otherwise. This file measures that. Backfills and views without an incremental
// form always merge.
const (
	// After its first step, a view's pace is measured over trialSteps steps or over trialTime, whichever ends first. The view is too slow if,
	// at that pace, it would not catch up within longestCatchUp.
	trialSteps     = 32
	trialTime      = time.Second
	longestCatchUp = 5 * time.Second
	// maxCommits bounds the number of ticks that are remembered as the ends of commits.
	maxCommits = 1 << 16
)

// catchUpMeter measures how fast a task that is behind gains on the log.
type catchUpMeter struct {
	since time.Time
	// backlog is how many ticks the task was behind at the time since, and steps counts its steps from then on.
	backlog schedule.Tick
	steps   int
	// isTooSlow makes the task merge commits. It stays set until the task is idle.
	isTooSlow bool
}

// noteStep records a step after which the task is still backlog ticks behind.
func (c *catchUpMeter) noteStep(now time.Time, backlog schedule.Tick) {
	if backlog == 0 {
		*c = catchUpMeter{}
		return
	}
	if !c.since.IsZero() {
		c.steps++
		elapsed := now.Sub(c.since)
		if c.isTooSlow || c.steps < trialSteps && elapsed < trialTime {
			return
		}
		gained := float64(c.backlog) - float64(backlog)
		c.isTooSlow = gained <= 0 || elapsed.Seconds()*float64(backlog)/gained > longestCatchUp.Seconds()
	}
	c.since, c.backlog, c.steps = now, backlog, 0
}

// addPreferredEnd records f, the end of a tick just before or just after a SQL commit. Views that are behind end a step there, so that each
// commit gets a step of its own, unless they merge commits (see mergesCommits). The caller holds the mutex.
func (s *scheduler) addPreferredEnd(f *frame) {
	if s.mu.plan.IsIdle() {
		return
	}
	if len(s.mu.commits) == maxCommits {
		s.mu.commits = slices.Delete(s.mu.commits, 0, maxCommits/2)
	}
	kept := *f
	kept.version = nil // The pointer would keep the version's memory alive after it has closed.
	s.mu.commits = append(s.mu.commits, &kept)
}

// findCommit returns the first tick after the given one that addPreferredEnd has recorded. It implements schedule.Options.PreferredAfter.
func (s *scheduler) findCommit(after schedule.Tick) (schedule.Tick, bool) {
	i, _ := findFrame(s.mu.commits, after+1)
	if i == len(s.mu.commits) {
		return 0, false
	}
	return s.mu.commits[i].number, true
}

// mergesCommits reports whether the task's steps ignore the ends of commits. It implements schedule.Options.Merges. A view without an incremental
// form ignores them because its query needs an open version, which the frame of a commit may no longer have.
func (k *task) mergesCommits() bool { return k.catchUp.isTooSlow || k.isRecomputed || k.Fill != nil }
