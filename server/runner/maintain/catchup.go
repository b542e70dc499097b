package maintain

import (
	"slices"
	"time"

	"github.com/miracledb/miracledb/processors/schedule"
)

// A view that is behind takes each commit in a step of its own, so that its subscribers and miracledb.as_of see every state. It merges them
// only when it would not catch up otherwise.
const (
	// After its first step a view is judged by trialSteps steps, or by those of trialTime.
	// It must promise to catch up within longestCatchUp.
	trialSteps     = 32
	trialTime      = time.Second
	longestCatchUp = 5 * time.Second
	// maxCommits bounds the commits that are kept apart.
	maxCommits = 1 << 16
)

// catchingUp measures how fast a task that is awake gains on the log.
type catchingUp struct {
	since time.Time
	// backlog is how many ticks the task was behind then, and steps counts its steps since.
	backlog schedule.Tick
	steps   int
	// isTooSlow lasts until the task is idle.
	isTooSlow bool
}

// noteStep follows a step after which the task is some ticks behind.
func (c *catchingUp) noteStep(now time.Time, backlog schedule.Tick) {
	if backlog == 0 {
		*c = catchingUp{}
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

// keepApart makes a frame one at which the tasks that are behind prefer to end a step. The caller holds the mutex.
func (s *scheduler) keepApart(f *frame) {
	if s.mu.plan.IsIdle() {
		return
	}
	if len(s.mu.commits) == maxCommits {
		s.mu.commits = slices.Delete(s.mu.commits, 0, maxCommits/2)
	}
	kept := *f
	kept.version = nil // a closed version would keep its memory
	s.mu.commits = append(s.mu.commits, &kept)
}

// findCommit is schedule.Options.PreferredAfter.
func (s *scheduler) findCommit(after schedule.Tick) (schedule.Tick, bool) {
	i, _ := findFrame(s.mu.commits, after+1)
	if i == len(s.mu.commits) {
		return 0, false
	}
	return s.mu.commits[i].number, true
}

// merges is schedule.Options.Merges. The query of a recomputed view needs a version, which a commit may not have any more.
func (k *task) merges() bool { return k.catchingUp.isTooSlow || k.isRecomputed || k.Fill != nil }
