package maintain

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/processors/schedule"
)

// A view that is behind takes each SQL commit in a step of its own, so that its subscribers and time-travel queries (miracledb.as_of) see
// every committed state. It begins to merge commits into one step when it would not catch up otherwise. This file records where commits
// end, and measures how fast each view catches up. Backfills and views without an incremental form always merge commits.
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
	// backlog is how many ticks the task was behind when the measurement began, at the time since. steps counts the task's steps from then
	// on.
	backlog schedule.Tick
	steps   int
	// isTooSlow makes the task merge several SQL commits into one step. It stays set until the task has caught up.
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
		// gained is how many ticks the backlog has shrunk by. At that pace, catching up takes elapsed*backlog/gained.
		gained := float64(c.backlog) - float64(backlog)
		c.isTooSlow = gained <= 0 || elapsed.Seconds()*float64(backlog)/gained > longestCatchUp.Seconds()
	}
	c.since, c.backlog, c.steps = now, backlog, 0
}

// addPreferredEnd records f, the end of a tick just before or just after a SQL commit. Views that are behind end a step there, so that
// each commit gets a step of its own. The exception is a view that merges commits (see mergesCommits). The caller holds the mutex.
func (s *scheduler) addPreferredEnd(f *frame) {
	if s.mu.plan.IsIdle() {
		return
	}
	if len(s.mu.commits) == maxCommits {
		s.mu.commits = slices.Delete(s.mu.commits, 0, maxCommits/2)
	}
	kept := *f
	// The copy does not point to the tick's snapshot, because the pointer would keep its memory alive after it has been closed.
	kept.version = nil
	s.mu.commits = append(s.mu.commits, &kept)
}

// findCommit returns the first tick after the given one that ends just before or just after a SQL commit. It implements
// schedule.Options.PreferredAfter.
func (s *scheduler) findCommit(after schedule.Tick) (schedule.Tick, bool) {
	i, _ := findFrame(s.mu.commits, after+1)
	if i == len(s.mu.commits) {
		return 0, false
	}
	return s.mu.commits[i].number, true
}

// mergesCommits reports whether one step of the task may cover several SQL commits. It implements schedule.Options.Merges. A view without
// an incremental form always merges, because its query needs a snapshot of the database at the step's end, and the snapshot at an earlier
// commit may be closed already.
func (k *task) mergesCommits() bool { return k.catchUp.isTooSlow || k.isRecomputed || k.isBackfill() }
